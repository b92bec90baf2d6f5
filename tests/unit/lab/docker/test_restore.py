"""Health checks of a lab, and restoring or recreating it between scenarios."""

from __future__ import annotations

import random
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import pytest

from quorate.admin.workstation.progress import Progress
from quorate.lab import services
from quorate.lab.audits import runner
from quorate.lab.audits.runner import AuditFinding
from quorate.lab.chaos import runner as run
from quorate.lab.chaos import suite
from quorate.lab.chaos.scenario import Scenario
from quorate.lab.checkers.base import INVALID, UNKNOWN, VALID, Verdict
from quorate.lab.cluster import health
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.docker import restore
from quorate.lab.faults.base import Injected
from quorate.lib.errors import Failed, Problem
from tests.support import chaos_runs as runs
from tests.support.lab.fake_cluster import answer_healthy, crm_mon_xml, fake_cluster
from tests.support.remote import FakeRemote

DIFFERS = AuditFinding("galera data", INVALID, "table a differs")
PASSED = AuditFinding("resources", VALID, "all active")
UNREACHABLE = AuditFinding("cib copies", UNKNOWN, "n1 is unreachable")


class World:
    """A cluster on a fake Remote, what its audits find, and a log of what was done to it."""

    def __init__(self, folder: Path) -> None:
        self.calls: list[str] = []
        self.quorate = True
        self.found: tuple[AuditFinding, ...] = (PASSED,)
        self.audited_cibs: list[str] = []
        """The reference CIB passed to each audit run."""
        self.remote = answer_healthy(FakeRemote(("n1", "n2"), default=""), "galera-clone")
        self.remote.on("mariadb", "WSREP_LOCAL_STATE_COMMENT\tSynced\nWSREP_READY\tON\n")
        self.remote.on("quorate-recover --cleanup", lambda call: self.calls.append("cleanup"))
        self.remote.on("crm_mon", lambda call: None if self.quorate else self._without_quorum())
        self.cluster = fake_cluster(self.remote, folder=folder)

    def _without_quorum(self) -> str:
        return crm_mon_xml(self.remote.nodes, [("galera-clone", node) for node in self.remote.nodes], quorate=False)

    def recreate(self) -> None:
        self.calls.append("recreated")
        self.quorate = True
        self.found = (PASSED,)

    def run_all(self, selected: list[Scenario], folder: Path, progress: Progress | None = None) -> list[run.Outcome]:
        restorer = restore.LabRestorer(self.cluster, self.recreate, progress)
        return list(suite.run_all(selected, self.cluster, folder, restorer))


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> World:
    created = World(tmp_path / "state")

    def audited(cluster: ClusterUnderTest, cib_before: str = "", timeout: float = 0.0) -> Iterator[AuditFinding]:
        created.audited_cibs.append(cib_before)
        yield from created.found

    monkeypatch.setattr(runner, "audit", audited)
    monkeypatch.setattr(services.Service, "connection_problem", lambda self, address, timeout=2.0, ca_file="": "")
    monkeypatch.setattr(health, "RECOVERY_TIMEOUT", 0.0)
    return created


class RecordingProgress(Progress):
    def __init__(self) -> None:
        self.steps: list[str] = []

    @contextmanager
    def step(self, title: str) -> Iterator[None]:
        self.steps.append(title)
        yield


# -- health and restoring ---------------------------------------------------------------------------------------------


def test_unresponsive_service_is_detected_before_pacemaker_notices(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert health.health_problems(world.cluster) == ()
    problems = {"172.30.77.12": "does not answer (timed out)"}
    monkeypatch.setattr(
        services.Service, "connection_problem", lambda self, address, timeout=2.0, ca_file="": problems.get(address, "")
    )
    assert health.health_problems(world.cluster) == ("galera on n2 does not answer (timed out)",)
    with pytest.raises(Failed, match="'fake' is not healthy after 0 s: galera on n2 does not answer"):
        health.wait_serving(world.cluster, 0.0)


def test_database_that_rejects_queries_is_unhealthy(world: World) -> None:
    world.remote.on("mariadb", "WSREP_LOCAL_STATE_COMMENT\tInitialized\nWSREP_READY\tOFF\n", node="n1")
    assert health.health_problems(world.cluster) == ("galera on n1 rejects queries (Initialized)",)


def test_failed_cib_query_is_a_health_problem(world: World) -> None:
    answers = iter([None, Failed("node n1: no answer")])
    world.remote.on("cibadmin", lambda call: next(answers))
    assert health.health_problems(world.cluster) == ("node n1: no answer",)


def test_unknown_verdicts_are_not_findings(world: World) -> None:
    world.found = (PASSED, UNREACHABLE, DIFFERS)
    assert restore.findings(world.cluster) == {"galera data": "table a differs"}


def test_healthy_lab_is_not_recreated(world: World) -> None:
    restorer = restore.LabRestorer(world.cluster, world.recreate)
    assert restorer.restore("before") == ""
    assert restorer.restore("before", audited=True) == ""
    assert world.calls == ["cleanup", "cleanup"]
    assert world.audited_cibs == ["before"], "audits must not be repeated without a new fault"


@pytest.mark.parametrize(("audited", "calls"), [(False, ["queues", "user"]), (True, ["queues"])])
def test_queues_of_earlier_runs_are_deleted(
    world: World, monkeypatch: pytest.MonkeyPatch, audited: bool, calls: list[str]
) -> None:
    answer_healthy(world.remote, "rabbitmq-clone")
    monkeypatch.setattr(restore, "delete_old_queues", lambda target: world.calls.append("queues"))
    monkeypatch.setattr(restore, "ensure_amqp_user", lambda target, node: world.calls.append("user"))
    assert restore.LabRestorer(world.cluster, world.recreate).restore(audited=audited) == ""
    assert world.calls == calls


@pytest.mark.parametrize("audited", [False, True])
def test_unhealthy_lab_is_recreated(world: World, audited: bool) -> None:
    world.quorate = False
    progress = RecordingProgress()
    reason = restore.LabRestorer(world.cluster, world.recreate, progress).restore(audited=audited)
    assert reason == "the cluster 'fake' is not healthy after 0 s: no quorum"
    assert world.calls == ["cleanup", "recreated"]
    assert progress.steps == ["checking that the lab is healthy", f"recreating the lab: {reason}"]


def test_lab_that_fails_an_audit_is_recreated(world: World) -> None:
    world.found = (PASSED, DIFFERS)
    restorer = restore.LabRestorer(world.cluster, world.recreate)
    assert restorer.restore() == "galera data: table a differs"
    assert world.calls == ["cleanup", "recreated"]


def test_findings_of_a_new_lab_do_not_trigger_another_rebuild(world: World) -> None:
    stray = AuditFinding("processes", INVALID, "stray process")

    def recreate() -> None:
        world.calls.append("recreated")
        world.found = (stray,)

    world.found = (stray, DIFFERS)
    restorer = restore.LabRestorer(world.cluster, recreate)
    assert restorer.restore() == "processes: stray process; galera data: table a differs"
    assert restorer.restore() == ""
    world.found = (stray, DIFFERS)
    assert restorer.restore() == "galera data: table a differs"
    assert world.calls.count("recreated") == 2


def test_restore_raises_without_a_recreate_function(world: World) -> None:
    world.found = (DIFFERS,)
    with pytest.raises(Failed, match="the cluster 'fake' is not healthy: galera data: table a differs"):
        restore.LabRestorer(world.cluster).restore()


def test_settle_requires_health_but_ignores_audit_findings(world: World) -> None:
    world.found = (DIFFERS,)
    restorer = restore.LabRestorer(world.cluster, world.recreate)
    restorer.settle()
    assert world.calls == ["cleanup"]
    world.quorate = False
    restorer.settle()
    assert world.calls == ["cleanup", "cleanup", "recreated"]


# -- several scenarios ---------------------------------------------------------------------------------------

AUDITED = Verdict("audits", VALID, "11 audits found nothing")


@dataclass
class FakeFault:
    """A fault whose *side_effects* are attributes to set on the World."""

    name: str
    side_effects: dict[str, Any] = field(default_factory=dict)
    audits: Verdict | None = AUDITED
    reason: str = ""
    interrupted: bool = False
    description: str = "something breaks"
    needs_machines = False

    def unavailable_reason(self, lab: object) -> str:
        return self.reason

    @contextmanager
    def inject(self, lab: object, rng: random.Random) -> Iterator[Injected]:
        yield Injected((), "")


@pytest.fixture
def suite_world(world: World, monkeypatch: pytest.MonkeyPatch) -> World:
    """Return a lab on which scenarios finish immediately and apply their fault's side effects."""

    def fake(
        scenario: Scenario, target: ClusterUnderTest, folder: Path, *, seed: int | None, progress: Progress
    ) -> run.Outcome:
        with target.exclusive_lock():
            world.calls.append(scenario.name)
        fault: Any = scenario.fault
        for name, value in fault.side_effects.items():
            setattr(world, name, value)
        outcome = runs.outcome(replace(runs.KILL, name=scenario.name, rate=2.0), folder.parent)
        (folder / "cib-before.xml").write_text(f"before {scenario.name}")
        verdicts = (fault.audits,) if fault.audits else ()
        return replace(outcome, verdicts=verdicts, interrupted=fault.interrupted)

    monkeypatch.setattr(run, "run", fake)
    return world


def scenarios(*faults: FakeFault) -> list[Scenario]:
    return [Scenario(fault.name, fault.description, fault) for fault in faults]


def test_lab_is_recreated_between_scenarios_and_the_reason_is_recorded(suite_world: World, tmp_path: Path) -> None:
    corrupting = FakeFault("a", {"found": (DIFFERS,)}, Verdict("audits", INVALID, "galera data: table a differs"))
    progress = RecordingProgress()
    outcomes = suite_world.run_all(scenarios(corrupting, FakeFault("b"), FakeFault("c")), tmp_path, progress)
    assert [outcome.lab_rebuilt_reason for outcome in outcomes] == ["", "after a: galera data: table a differs", ""]
    assert suite_world.calls == ["cleanup", "a", "cleanup", "recreated", "b", "cleanup", "c", "cleanup"]
    assert suite_world.audited_cibs == ["", "before a", ""], (
        "audited at the start, after the finding, and after the rebuild"
    )
    assert [step for step in progress.steps if "recreating" in step] == [
        "recreating the lab: galera data: table a differs"
    ]


def test_a_run_without_audits_is_audited_before_the_next(suite_world: World, tmp_path: Path) -> None:
    """The run was aborted before its audits."""
    aborted = FakeFault("a", {"found": (DIFFERS,)}, audits=None)
    outcomes = suite_world.run_all(scenarios(aborted, FakeFault("b")), tmp_path)
    assert outcomes[1].lab_rebuilt_reason == "after a: galera data: table a differs"


def test_damaged_lab_is_recreated_before_the_first_scenario(suite_world: World, tmp_path: Path) -> None:
    suite_world.found = (DIFFERS,)
    (outcome,) = suite_world.run_all(scenarios(FakeFault("a")), tmp_path)
    assert outcome.lab_rebuilt_reason == "galera data: table a differs"
    assert suite_world.calls == ["cleanup", "recreated", "a", "cleanup"]


def test_interrupt_ends_the_suite_without_waiting_for_recovery(suite_world: World, tmp_path: Path) -> None:
    broken = FakeFault("a", {"quorate": False}, interrupted=True)
    outcomes = suite_world.run_all(scenarios(broken, FakeFault("b")), tmp_path)
    assert [outcome.interrupted for outcome in outcomes] == [True]
    assert suite_world.calls == ["cleanup", "a"]


def test_unavailable_scenario_is_skipped_in_a_suite_but_rejected_alone(suite_world: World, tmp_path: Path) -> None:
    impossible = FakeFault("a", reason="there is no disk")
    with pytest.raises(Problem, match="scenario a: there is no disk"):
        suite_world.run_all(scenarios(impossible), tmp_path)
    assert suite_world.calls == []
    outcomes = suite_world.run_all(scenarios(impossible, FakeFault("b")), tmp_path)
    assert [outcome.scenario.name for outcome in outcomes] == ["b"]


def test_locked_lab_is_not_touched(suite_world: World, tmp_path: Path) -> None:
    suite_world.found = (DIFFERS,)
    with suite_world.cluster.exclusive_lock(), pytest.raises(Failed, match="is in use by another command"):
        suite_world.run_all(scenarios(FakeFault("a")), tmp_path)
    assert suite_world.calls == []


def test_a_signal_while_logs_are_collected_ends_the_suite(
    world: World, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """The signal is deferred during collection, and no later step of that run would raise it."""

    def collect_run(*arguments: object) -> list[str]:
        signal.raise_signal(signal.SIGTERM)
        return []

    monkeypatch.setattr(run.events, "cluster_events", lambda *arguments: [])
    monkeypatch.setattr(run.run_logs, "collect_run", collect_run)
    monkeypatch.setattr(run.run_logs, "log_offsets", lambda target: {})
    monkeypatch.setattr(health, "wait_serving", lambda *arguments: None)
    faults = [Scenario(name, "", FakeFault(name), workloads=(), steady_load=0, hold=0) for name in "ab"]
    (outcome,) = world.run_all(faults, tmp_path)
    assert outcome.interrupted
    assert outcome.error == ""
