"""The services that a topology declares have scenarios and clients."""

from __future__ import annotations

from pathlib import Path

import pytest

from quorate.cib.topology.reader import parse_topology
from quorate.lab import paths
from quorate.lab.chaos import scenarios
from quorate.lab.chaos.scenario import adapt_to_topology
from quorate.lab.faults.process import Processes
from quorate.lab.logs import files, run_logs
from quorate.lab.services import Owner, service
from tests.support.cib.declared import with_guide_services
from tests.support.lab.fake_cluster import fake_cluster
from tests.support.remote import FakeRemote

TOPOLOGY = parse_topology(with_guide_services(paths.DEFAULT_TOPOLOGY.read_text()))


@pytest.mark.parametrize("verb", ["kill", "term", "hang"])
@pytest.mark.parametrize(("name", "api"), [("barbican-api", "barbican-api"), ("aodh-notifier", "aodh-api")])
def test_a_scenario_has_a_client_of_the_project(verb: str, name: str, api: str) -> None:
    scenario = scenarios.find(f"{verb}-{name}", TOPOLOGY)
    assert f"ping-{api}" in adapt_to_topology(scenario, TOPOLOGY).workloads
    assert scenario.fails_over
    assert scenario in scenarios.select(["services"], TOPOLOGY)


def test_a_signal_spares_the_other_services_of_the_project() -> None:
    selected = Processes.of(service("aodh-notifier", TOPOLOGY))
    assert selected == Processes("aodh", (), owner=Owner(pid_files=("/run/quorate/aodh-notifier.pid",)))


def test_a_run_saves_the_logs_of_the_project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(files, "read", lambda _lab, _node, folders, _start: {f"{path}/a.log": "x" for path in folders})
    lab = fake_cluster(FakeRemote(("n1", "n2", "n3"), default=""))
    monkeypatch.setattr(lab, "topology", TOPOLOGY)
    assert run_logs.collect_run(lab, tmp_path, {}, 0) == []
    assert (tmp_path / "logs/n1/aodh/a.log").exists()
