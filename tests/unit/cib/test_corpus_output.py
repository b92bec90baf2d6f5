"""No command passes on the scheduler's own errors for Pacemaker's regression tests. QUORATE_CORPUS=all selects all."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from quorate.cib.query.cluster import read_cib
from quorate.cib.sources.document import load_document
from tests.support.cib.commands import run_cib
from tests.support.cib.corpus import PORTIONS, sample

RAW = re.compile(
    r"crm_simulate (failed|printed)|invalid transition|Transition failed|Traceback|\(\w+\) \s*(error|crit)"
)


def outputs(path: Path, folder: Path) -> Iterator[tuple[str, int, str]]:
    """Yield (command, exit code, output) for each command that can run the scheduler."""
    cib = read_cib(load_document(str(path)).root)
    topology = folder / f"{path.stem}.yaml"
    addresses = [f"--address={name}=10.0.0.{number}" for number, name in enumerate(cib.members, start=1)]
    # A partition without quorum is where transitions stall most often.
    cases = "split*" if len(cib.members) > 1 else "*"
    commands: list[tuple[str | Path, ...]] = [
        ("prove", path, "--only", cases, "--limit=4", "--samples=0", "--jobs=1", "--quiet"),
        ("plan", path, "--against", path),
        ("verify", path),
        ("import", path, "-o", topology, *addresses),
        ("generate", topology, "--against", path),
    ]
    for command in commands:
        yield str(command[0]), *run_cib(*command)


@pytest.mark.slow
@pytest.mark.parametrize("portion", PORTIONS)
def test_no_command_prints_a_raw_scheduler_error(portion: int, tmp_path: Path) -> None:
    results = [(path.name, *each) for path in sample(10, portion) for each in outputs(path, tmp_path)]
    assert {command for _, command, code, _ in results if code == 0} >= {"plan", "import", "generate"}
    assert [each for each in results if RAW.search(each[-1])] == []
