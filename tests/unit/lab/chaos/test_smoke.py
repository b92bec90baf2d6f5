"""The scenarios and checks of ``quorate chaos run smoke``."""

from __future__ import annotations

from pathlib import Path
from unittest.mock import MagicMock

import pytest

from quorate.lab import paths, workloads
from quorate.lab.chaos import runner, scenarios, suite
from quorate.lab.chaos.scenario import Scenario, adapt_to_topology
from quorate.lab.checkers.base import INVALID, UNKNOWN, VALID
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.history import FAIL, FAULT, INFO, INJECTED, OK, SATURATED
from quorate.lab.layout import read_topology
from tests.support.histories import HistoryBuilder
from tests.support.lab.fake_cluster import answer_healthy, fake_cluster
from tests.support.remote import FakeRemote

SMOKE = scenarios.select(["smoke"])
COMMON_SERVICES = ["keystone", "nova-api", "dashboard", "rabbitmq"]


def verdicts(scenario: str, builder: HistoryBuilder) -> dict[str, str]:
    checkers = runner.checkers(scenarios.find(scenario), [workloads.make(builder.workload)])
    return {checker.name: checker.check(builder.history).value for checker in checkers}


def running(topology: Path, folder: Path) -> ClusterUnderTest:
    """Return a cluster that runs the services of the file *topology*."""
    described = read_topology(topology)
    remote = answer_healthy(FakeRemote(), *(service.clone_id for service in described.services))
    cluster = fake_cluster(remote, folder=folder)
    cluster.topology = described
    return cluster


@pytest.mark.parametrize(
    ("topology", "database"),
    [(paths.DEFAULT_TOPOLOGY, ["galera"]), (paths.NDB_TOPOLOGY, ["ndb-mgmd", "ndb-data", "ndb-sql"])],
)
def test_faults_and_workloads_follow_the_topology(topology: Path, database: list[str], tmp_path: Path) -> None:
    lab = running(topology, tmp_path)
    selected = suite.without_other_database(SMOKE, lab, ["smoke"])
    assert not suite.skipped(selected, lab)
    kills = [f"smoke-kill-{service}" for service in COMMON_SERVICES + database]
    assert [scenario.name for scenario in selected] == [*kills, "smoke-power-off"]
    for scenario in selected:
        loads = adapt_to_topology(scenario, lab.topology).workloads
        assert {"sql-set", "sql-proxy"} & set(loads)
        assert ("queue-mirrored" in loads) == scenario.name.endswith(("rabbitmq", "power-off"))


def test_a_saturated_host_exempts_a_timeout_but_not_a_lost_row() -> None:
    api, rows = (HistoryBuilder(name).warm().fault() for name in ("ping-nova-api", "sql-set"))
    api.op(FAIL, "ping").ok("ping")
    rows.op(OK, "insert", 7)
    for node in ("n1", "n2", "n3"):
        rows.op(OK, "read", [0, 100], result=[], node=node, final=True)
    assert verdicts("smoke-kill-galera", api)["availability of ping-nova-api"] == INVALID
    assert (
        verdicts("smoke-kill-galera", api.mark(SATURATED, message="busy"))["availability of ping-nova-api"] == UNKNOWN
    )
    assert verdicts("smoke-kill-galera", rows.mark(SATURATED, message="busy"))["sql-set"] == INVALID


@pytest.mark.parametrize(
    ("scenario", "workload", "outcome", "started", "expected"),
    [
        ("smoke-kill-galera", "ping-nova-api", FAIL, 2.2, INVALID),
        ("smoke-kill-galera", "ping-keystone", INFO, 2.2, INVALID),
        ("smoke-kill-galera", "ping-nova-api", FAIL, 2.05, VALID),  # in flight during the kill
        ("smoke-kill-galera", "ping-galera", FAIL, 2.2, VALID),
        ("smoke-power-off", "ping-nova-api", FAIL, 2.2, VALID),
    ],
)
def test_api_requests_that_start_after_a_kill_must_succeed(
    scenario: str, workload: str, outcome: str, started: float, expected: str
) -> None:
    builder = HistoryBuilder(workload).warm().mark(FAULT, at=2.0).mark(INJECTED, at=2.1, nodes=["n1"])
    builder.op(outcome, "ping", at=started, took=0.3)
    for second in range(3, 13):
        builder.ok("ping", at=second)
    assert verdicts(scenario, builder)[f"availability of {workload}"] == expected


def test_powered_off_node_must_be_fenced() -> None:
    builder = HistoryBuilder("ping-keystone").fault()
    assert verdicts("smoke-power-off", builder)["fencing"] == UNKNOWN
    assert verdicts("smoke-power-off", builder.event("fencing", "n1").event("fenced", "n2"))["fencing"] == INVALID
    assert verdicts("smoke-power-off", builder.event("fenced", "n1"))["fencing"] == VALID


def test_only_the_last_scenario_is_audited(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    builder = HistoryBuilder("ping-keystone")
    restorer = MagicMock()
    (tmp_path / runner.CIB_BEFORE).touch()

    def run(scenario: Scenario, *_: object, **__: object) -> runner.Outcome:
        return runner.Outcome(scenario=scenario, seed=0, folder=tmp_path, history=builder.history, verdicts=())

    monkeypatch.setattr(runner, "run", run)
    list(suite.run_all(SMOKE, running(paths.DEFAULT_TOPOLOGY, tmp_path), tmp_path, restorer))
    assert [call.kwargs["audited"] for call in restorer.restore.call_args_list] == [True] * 6
    assert [each.name for each in SMOKE if "audits" in verdicts(each.name, builder)] == ["smoke-power-off"]
