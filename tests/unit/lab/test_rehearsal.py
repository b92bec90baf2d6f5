"""Which topologies ``--lab`` accepts, and what the lab remembers. tests/lab/test_rehearsal.py runs the commands."""

from __future__ import annotations

from pathlib import Path

import pytest

from quorate.admin.workstation.progress import Progress
from quorate.lab import layout, paths
from quorate.lab.docker import bringup, engine, state
from quorate.lab.docker.lab import open_lab
from quorate.lab.docker.rehearsal import Rehearsal
from quorate.lib.errors import Problem


@pytest.fixture(autouse=True)
def _saved_lab(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("QUORATE_STATE", str(tmp_path / "state"))
    monkeypatch.setattr(engine, "connect", lambda: None)
    state.write("test", state.CreationRecord(12, containers=("id",), provisioned=True))
    state.save_topology("test", layout.topology_text(paths.DEFAULT_TOPOLOGY))


@pytest.mark.parametrize("path", ["", str(paths.DEFAULT_TOPOLOGY)])
def test_the_topology_is_the_one_that_the_lab_has_deployed(path: str) -> None:
    deployed = bringup.deployed_topology(open_lab("test", engine.connect()))
    topology = Rehearsal("test", path, ()).cluster(Progress()).topology
    assert (topology.services, topology.workers) == (deployed.services, deployed.workers)
    assert topology.config.options("galera") == deployed.config.options("galera")


def test_the_lab_remembers_an_overlay(tmp_path: Path) -> None:
    change = tmp_path / "change.yaml"
    change.write_text("services: {dashboard: null}\nconfig: {galera: {a: '1e3', b: 12, c: 'on'}}\n")
    change.write_text(change.read_text() + "frontend: {dns: {aliases: {dashboard: null}}}\n")
    rehearsal = Rehearsal("test", "", [str(change)])
    rehearsal.save_topology()
    wanted = rehearsal.cluster(Progress()).topology
    change.unlink()
    saved = Rehearsal("test", "", ()).cluster(Progress()).topology
    assert "dashboard" not in [service.name for service in saved.services]
    assert (saved.services, saved.resources) == (wanted.services, wanted.resources)
    assert saved.config.options("galera") == wanted.config.options("galera")


def test_a_topology_for_other_machines_is_refused(tmp_path: Path) -> None:
    other = tmp_path / "other.yaml"
    other.write_text(layout.topology_text(paths.DEFAULT_TOPOLOGY, "172.30.78.0/24"))
    with pytest.raises(Problem, match=r"has no machine n1 at 172\.30\.78\.11"):
        Rehearsal("test", str(other), ())
