"""The agent's Erlang code in a real Erlang VM that has no RabbitMQ."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from quorate.agents.rabbitmq.server import erlang
from tests.support.erlang import SCRIPTS, evaluate

pytestmark = pytest.mark.skipif(not shutil.which("erl"), reason="needs erlang-base")


def test_every_function_is_still_valid_on_one_line(tmp_path: Path) -> None:
    functions = [erlang.function(path.stem) for path in SCRIPTS.glob("*.erl") if not path.name.startswith("quorate_")]
    assert evaluate(f"lists:usort([is_function(Each) || Each <- [{', '.join(functions)}]])", tmp_path) == "[true]"


@pytest.mark.parametrize("has_mirroring", [True, False])
def test_modules_are_loaded_only_where_queues_can_be_mirrored(tmp_path: Path, has_mirroring: bool) -> None:
    if has_mirroring:
        (tmp_path / "rabbit_mirror_queue_master.beam").touch()
    modules = ",".join(path.stem for path in SCRIPTS.glob("quorate_*.erl"))
    loaded = evaluate(f"[Name || Name <- [{modules}], erlang:module_loaded(Name)]", tmp_path, erlang.boot_flags())
    assert loaded == (f"[{modules}]" if has_mirroring else "[]")


@pytest.mark.parametrize(
    ("source", "cause"),
    [(None, "enoent"), ("-module(quorate_failover). (.", "syntax error"), ("-module(quorate_failover).", "undef")],
)
def test_a_module_that_fails_to_load_is_reported_and_the_next_one_starts(
    tmp_path: Path, source: str | None, cause: str
) -> None:
    for name in ("quorate_repairs.erl", "quorate_mirrors.erl", "quorate_minority_guard.erl", "quorate_routes.erl"):
        shutil.copy(SCRIPTS / name, tmp_path)
    # The guard starts only if this module is in the code path.
    (tmp_path / "rabbit_mirror_queue_master.beam").touch()
    if source:
        (tmp_path / "quorate_failover.erl").write_text(source)
    flags = erlang.boot_flags().replace(str(SCRIPTS), str(tmp_path))
    errors = f"maps:get(errors, ({erlang.function('check_injection')})())"
    result = evaluate(f"{{is_pid(whereis(quorate_minority_guard)), {errors}}}", tmp_path, flags)
    assert result.startswith('{true,<<"quorate_failover: ')
    assert cause in result
