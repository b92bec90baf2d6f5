"""Simulated clusters, each built once by ``quorate deploy`` itself."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.deploy.machines import Machine, State
from tests.support.deploy.workstation import Snapshot, Workstation, described


@pytest.fixture(scope="session")
def unused() -> Snapshot:
    return Snapshot(State({f"n{number}": Machine() for number in range(1, 7)}), {})


@pytest.fixture(scope="session")
def three(unused: Snapshot, tmp_path_factory: pytest.TempPathFactory) -> Snapshot:
    workstation = Workstation(tmp_path_factory.mktemp("three"), unused)
    workstation.run("deploy --yes")
    return workstation.snapshot()


@pytest.fixture(scope="session")
def five(three: Snapshot, tmp_path_factory: pytest.TempPathFactory) -> Snapshot:
    workstation = Workstation(tmp_path_factory.mktemp("five"), three)
    workstation.run("deploy --yes", described(range(1, 6)))
    return workstation.snapshot()


@pytest.fixture
def workstation(three: Snapshot, tmp_path: Path) -> Workstation:
    return Workstation(tmp_path, three)
