"""Fixtures for the CIB tests."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from functools import cache, lru_cache
from pathlib import Path

import pytest

from quorate.cib.crmsh import reader
from quorate.cib.scheduler.runner import _CrmSimulate
from tests.support.cib.fixture_types import Write

_simulate_once = lru_cache(maxsize=500)(_CrmSimulate.run)


@pytest.fixture
def write(tmp_path: Path) -> Write:
    """Return a function that writes a file in the test's temporary directory and returns its path."""

    def write_file(text: str | bytes, name: str = "topology.yaml") -> Path:
        path = tmp_path / name
        path.write_bytes(text.encode() if isinstance(text, str) else text)
        return path

    return write_file


@pytest.fixture(scope="session", autouse=True)
def _shared_converter(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Send all crmsh text to one converter process, because starting crmsh takes far longer than a conversion."""
    command = [*reader.crmsh_python(), str(reader.CONVERTER)]
    environment = {"PATH": os.defpath, "HOME": str(tmp_path_factory.mktemp("crmsh"))}
    with (
        subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=environment) as process,
        pytest.MonkeyPatch.context() as monkeypatch,
    ):

        @cache
        def run_converter(request: str) -> str:
            print(request, file=process.stdin, flush=True)
            return process.stdout.readline()

        monkeypatch.setattr(reader, "run_converter", run_converter)
        yield
        process.kill()


@pytest.fixture(autouse=True)
def _shared_simulations(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """Run crm_simulate once for the same input, because many tests start from the same cluster.

    The runner's own tests are exempt. They check that the result depends on nothing else.
    """
    if request.path.name != "test_runner.py":
        monkeypatch.setattr(
            _CrmSimulate, "run", lambda tool, cib, events, *options: _simulate_once(tool, cib, tuple(events), *options)
        )
