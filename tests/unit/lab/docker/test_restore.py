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

from quorate.lab import services
from quorate.lab.audits import runner
from quorate.lab.audits.runner import Finding
from quorate.lab.chaos import runner as run
from quorate.lab.chaos import suite
from quorate.lab.chaos.scenario import Scenario
from quorate.lab.checkers.base import INVALID, UNKNOWN, VALID, Verdict
from quorate.lab.cluster import health
from quorate.lab.docker import restore, state
from quorate.lab.faults.base import Injected
from quorate.lab.progress import Progress
from quorate.lib.errors import Failed, Problem
from quorate.lib.system.host import Result
from tests.support import chaos_runs as runs

DIFFERS = Finding("galera data", INVALID, "table a differs")
PASSED = Finding("resources", VALID, "all active")
UNREACHABLE = Finding("cib copies", UNKNOWN, "n1 is unreachable")


class FakeLab:
    """A lab with configurable health that records the calls made to it."""

    name = "fake"
    ca_file = ""
    nodes = ("n1", "n2")

    def __init__(self) -> None:
        self.calls: list[str] = []
        self.problems: tuple[str, ...] = ()
        self.found: tuple[Finding, ...] = (PASSED,)
        self.states: dict[str, str] = {}
        self.audited_cibs: list[str] = []
        """The reference CIB passed to each audit run."""

    def health_problems(self) -> tuple[str, ...]:
        return self.problems

    def clones(self) -> dict[str, int]:
        return {"galera-clone": 0}

    def address(self, node: str) -> str:
        return node

    def exec(self, node: str, argv: list[str], **arguments: object) -> Result:
        """Return the Galera status of *node*."""
        wsrep_state = self.states.get(node, "Synced")
        ready = "ON" if wsrep_state == "Synced" else "OFF"
        return Result(0, f"WSREP_LOCAL_STATE_COMMENT\t{wsrep_state}\nWSREP_READY\t{ready}\n", "")

    def cleanup(self) -> None:
        self.calls.append("cleanup")

    def diagnostics(self) -> str:
        return ""

    def recreate(self) -> None:
        self.calls.append("recreated")
        self.problems, self.found = (), (PASSED,)


@pytest.fixture
def lab(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Any:
    created = FakeLab()

    def audited(target: FakeLab, cib_before: str = "", timeout: float = 0.0) -> Iterator[Finding]:
        target.audited_cibs.append(cib_before)
        yield from target.found

    monkeypatch.setenv("QUORATE_STATE", str(tmp_path / "state"))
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


def test_unresponsive_service_is_detected_before_pacemaker_notices(lab: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    assert health.health_problems(lab) == ()
    problems = {"n2": "does not answer (timed out)"}
    monkeypatch.setattr(
        services.Service, "connection_problem", lambda self, address, timeout=2.0, ca_file="": problems.get(address, "")
    )
    assert health.health_problems(lab) == ("galera on n2 does not answer (timed out)",)
    with pytest.raises(Failed, match="'fake' is not healthy after 0 s: galera on n2 does not answer"):
        health.wait_serving(lab, 0.0)


def test_database_that_rejects_queries_is_unhealthy(lab: Any) -> None:
    lab.states["n1"] = "Initialized"
    assert health.health_problems(lab) == ("galera on n1 rejects queries (Initialized)",)


def test_failed_cib_query_is_a_health_problem(lab: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    def unreachable(target: FakeLab) -> dict[str, int]:
        raise Failed("node n1: no answer")

    monkeypatch.setattr(FakeLab, "clones", unreachable)
    assert health.health_problems(lab) == ("node n1: no answer",)


def test_unknown_verdicts_are_not_findings(lab: Any) -> None:
    lab.found = (PASSED, UNREACHABLE, DIFFERS)
    assert restore.findings(lab) == {"galera data": "table a differs"}


def test_healthy_lab_is_not_recreated(lab: Any) -> None:
    restorer = restore.LabRestorer(lab, lab.recreate)
    assert restorer.restore("before") == ""
    assert restorer.restore("before", audited=True) == ""
    assert lab.calls == ["cleanup", "cleanup"]
    assert lab.audited_cibs == ["before"], "audits must not be repeated without a new fault"


@pytest.mark.parametrize(("audited", "calls"), [(False, ["queues", "user"]), (True, ["queues"])])
def test_queues_of_earlier_runs_are_deleted(
    lab: Any, monkeypatch: pytest.MonkeyPatch, audited: bool, calls: list[str]
) -> None:
    monkeypatch.setattr(FakeLab, "clones", lambda target: {"rabbitmq-clone": 0})
    monkeypatch.setattr(restore, "delete_old_queues", lambda target: target.calls.append("queues"))
    monkeypatch.setattr(restore.provision, "ensure_amqp_user", lambda target, node: target.calls.append("user"))
    assert restore.LabRestorer(lab, lab.recreate).restore(audited=audited) == ""
    assert lab.calls == ["cleanup", *calls]


@pytest.mark.parametrize("audited", [False, True])
def test_unhealthy_lab_is_recreated(lab: Any, audited: bool) -> None:
    lab.problems = ("node n2 is offline",)
    progress = RecordingProgress()
    reason = restore.LabRestorer(lab, lab.recreate, progress).restore(audited=audited)
    assert reason == "the lab 'fake' is not healthy after 0 s: node n2 is offline"
    assert lab.calls == ["cleanup", "recreated"]
    assert progress.steps == ["checking that the lab is healthy", f"recreating the lab: {reason}"]


def test_lab_that_fails_an_audit_is_recreated(lab: Any) -> None:
    lab.found = (PASSED, DIFFERS)
    restorer = restore.LabRestorer(lab, lab.recreate)
    assert restorer.restore() == "galera data: table a differs"
    assert lab.calls == ["cleanup", "recreated"]


def test_findings_of_a_new_lab_do_not_trigger_another_rebuild(lab: Any) -> None:
    stray = Finding("processes", INVALID, "stray process")

    def recreate() -> None:
        lab.calls.append("recreated")
        lab.found = (stray,)

    lab.found = (stray, DIFFERS)
    restorer = restore.LabRestorer(lab, recreate)
    assert restorer.restore() == "processes: stray process; galera data: table a differs"
    assert restorer.restore() == ""
    lab.found = (stray, DIFFERS)
    assert restorer.restore() == "galera data: table a differs"
    assert lab.calls.count("recreated") == 2


def test_restore_raises_without_a_recreate_function(lab: Any) -> None:
    lab.found = (DIFFERS,)
    with pytest.raises(Failed, match="the lab 'fake' is not healthy: galera data: table a differs"):
        restore.LabRestorer(lab).restore()


def test_settle_requires_health_but_ignores_audit_findings(lab: Any) -> None:
    lab.found = (DIFFERS,)
    restorer = restore.LabRestorer(lab, lab.recreate)
    restorer.settle()
    assert lab.calls == ["cleanup"]
    lab.problems = ("no quorum",)
    restorer.settle()
    assert lab.calls == ["cleanup", "cleanup", "recreated"]


# -- several scenarios ---------------------------------------------------------------------------------------

AUDITED = Verdict("audits", VALID, "11 audits found nothing")


@dataclass
class FakeFault:
    """A fault whose *side_effects* are attributes to set on the fake lab."""

    name: str
    side_effects: dict[str, Any] = field(default_factory=dict)
    audits: Verdict | None = AUDITED
    reason: str = ""
    interrupted: bool = False
    description: str = "something breaks"

    def unavailable_reason(self, lab: object) -> str:
        return self.reason

    @contextmanager
    def inject(self, lab: object, rng: random.Random) -> Iterator[Injected]:
        yield Injected((), "")


@pytest.fixture
def suite_lab(lab: Any, monkeypatch: pytest.MonkeyPatch) -> Any:
    """Return a lab on which scenarios finish immediately and apply their fault's side effects."""

    def fake(scenario: Scenario, target: FakeLab, folder: Path, *, seed: int | None, progress: Progress) -> run.Outcome:
        with state.exclusive_lock(target.name):
            target.calls.append(scenario.name)
        fault: Any = scenario.fault
        for name, value in fault.side_effects.items():
            setattr(target, name, value)
        outcome = runs.outcome(replace(runs.KILL, name=scenario.name, rate=2.0), folder.parent)
        (folder / "cib-before.xml").write_text(f"before {scenario.name}")
        verdicts = (fault.audits,) if fault.audits else ()
        return replace(outcome, verdicts=verdicts, interrupted=fault.interrupted)

    monkeypatch.setattr(run, "run", fake)
    return lab


def scenarios(*faults: FakeFault) -> list[Scenario]:
    return [Scenario(fault.name, fault.description, fault) for fault in faults]


def test_lab_is_recreated_between_scenarios_and_the_reason_is_recorded(suite_lab: Any, tmp_path: Path) -> None:
    corrupting = FakeFault("a", {"found": (DIFFERS,)}, Verdict("audits", INVALID, "galera data: table a differs"))
    progress = RecordingProgress()
    outcomes = list(
        suite.run_all(
            scenarios(corrupting, FakeFault("b"), FakeFault("c")),
            suite_lab,
            tmp_path,
            recreate=suite_lab.recreate,
            progress=progress,
        )
    )
    assert [outcome.lab_rebuilt_reason for outcome in outcomes] == ["", "after a: galera data: table a differs", ""]
    assert suite_lab.calls == ["cleanup", "a", "cleanup", "recreated", "b", "cleanup", "c", "cleanup"]
    assert suite_lab.audited_cibs == ["", "before a", ""], (
        "audited at the start, after the finding, and after the rebuild"
    )
    assert [step for step in progress.steps if "recreating" in step] == [
        "recreating the lab: galera data: table a differs"
    ]


def test_a_run_without_audits_is_audited_before_the_next(suite_lab: Any, tmp_path: Path) -> None:
    """The run was aborted before its audits."""
    aborted = FakeFault("a", {"found": (DIFFERS,)}, audits=None)
    outcomes = list(suite.run_all(scenarios(aborted, FakeFault("b")), suite_lab, tmp_path, recreate=suite_lab.recreate))
    assert outcomes[1].lab_rebuilt_reason == "after a: galera data: table a differs"


def test_damaged_lab_is_recreated_before_the_first_scenario(suite_lab: Any, tmp_path: Path) -> None:
    suite_lab.found = (DIFFERS,)
    (outcome,) = suite.run_all(scenarios(FakeFault("a")), suite_lab, tmp_path, recreate=suite_lab.recreate)
    assert outcome.lab_rebuilt_reason == "galera data: table a differs"
    assert suite_lab.calls == ["cleanup", "recreated", "a", "cleanup"]


def test_interrupt_ends_the_suite_without_waiting_for_recovery(suite_lab: Any, tmp_path: Path) -> None:
    broken = FakeFault("a", {"problems": ("no quorum",)}, interrupted=True)
    outcomes = list(suite.run_all(scenarios(broken, FakeFault("b")), suite_lab, tmp_path, recreate=suite_lab.recreate))
    assert [outcome.interrupted for outcome in outcomes] == [True]
    assert suite_lab.calls == ["cleanup", "a"]


def test_unavailable_scenario_is_skipped_in_a_suite_but_rejected_alone(suite_lab: Any, tmp_path: Path) -> None:
    impossible = FakeFault("a", reason="there is no disk")
    with pytest.raises(Problem, match="scenario a: there is no disk"):
        list(suite.run_all(scenarios(impossible), suite_lab, tmp_path, recreate=suite_lab.recreate))
    assert suite_lab.calls == []
    outcomes = list(
        suite.run_all(scenarios(impossible, FakeFault("b")), suite_lab, tmp_path, recreate=suite_lab.recreate)
    )
    assert [outcome.scenario.name for outcome in outcomes] == ["b"]


def test_locked_lab_is_not_touched(suite_lab: Any, tmp_path: Path) -> None:
    suite_lab.found = (DIFFERS,)
    with state.exclusive_lock(suite_lab.name), pytest.raises(Failed, match="is in use by another command"):
        list(suite.run_all(scenarios(FakeFault("a")), suite_lab, tmp_path, recreate=suite_lab.recreate))
    assert suite_lab.calls == []


def test_a_signal_while_logs_are_collected_ends_the_suite(
    lab: Any, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """The signal is deferred during collection, and no later step of that run would raise it."""

    def collect_evidence(*arguments: object) -> None:
        signal.raise_signal(signal.SIGTERM)

    monkeypatch.setattr(run._Run, "execute", lambda *arguments: None)
    monkeypatch.setattr(run, "_collect_evidence", collect_evidence)
    monkeypatch.setattr(run.collect, "log_offsets", lambda target: {})
    monkeypatch.setattr(health, "wait_serving", lambda *arguments: None)
    monkeypatch.setattr(FakeLab, "cib", lambda target: "<cib/>", raising=False)
    faults = [Scenario(name, "", FakeFault(name), workloads=()) for name in "ab"]
    monkeypatch.setattr(run, "adapt_to_topology", lambda scenario, topology: scenario)
    monkeypatch.setattr(FakeLab, "topology", None, raising=False)
    (outcome,) = suite.run_all(faults, lab, tmp_path)
    assert outcome.interrupted
    assert outcome.error == ""
