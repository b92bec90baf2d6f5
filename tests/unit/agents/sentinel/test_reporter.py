"""The reporter produces exactly one outcome for each incident."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from quorate.agents.sentinel.act.reporter import IncidentOutcome, Reporter
from quorate.agents.sentinel.decide.state_machine import Incident, ProcessKey
from quorate.lib.system.host import Result
from tests.support.calling import RecordingLog
from tests.support.sentinel_node import STARTED, cib, operation


class FakeCluster:
    """Returns *text* as the CIB and records the reported resources."""

    def __init__(self, text: str) -> None:
        self.text = text
        self.queries = 0
        self.reported: list[str] = []
        self.known_node = "n1"
        self.rc = 0
        self.on_query: Callable[[], object] = lambda: None

    def node(self) -> str:
        return self.known_node

    def query(self) -> str:
        self.queries += 1
        self.on_query()
        return self.text

    def report_failure(self, resource: str) -> Result:
        self.reported.append(resource)
        return Result(self.rc, "", "no luck" if self.rc else "")


class Harness:
    """A reporter and its outcomes."""

    def __init__(self, text: str, *, is_current: bool = True) -> None:
        self.cluster = FakeCluster(text)
        self.log = RecordingLog()
        self.outcomes: list[IncidentOutcome] = []
        self.reporter = Reporter(
            self.cluster,  # type: ignore[arg-type]
            self.log,
            is_current=lambda incident: is_current,
            on_outcome=self.outcomes.append,
        )

    def handle(self, *incidents: Incident) -> list[tuple[str, str, bool]]:
        self.reporter.handle(list(incidents))
        assert len(self.outcomes) == len(incidents)
        assert {id(each.incident) for each in self.outcomes} == {id(each) for each in incidents}
        by_incident = {id(each.incident): (each.kind, each.reason, each.retry) for each in self.outcomes}
        self.outcomes.clear()
        return [by_incident[id(each)] for each in incidents]


def incident(name: str = "a", cancelled: bool = False) -> Incident:
    created = Incident(ProcessKey(name, 100, 1), "main process exited", at=0.0, exited=True)
    created.cancelled = cancelled
    return created


def test_batch_shares_one_cib_query() -> None:
    harness = Harness(cib(("a", STARTED), ("b", operation("stop", 3)), ("c", STARTED), ("d", STARTED)))
    answers = harness.handle(incident("a"), incident("b"), incident("c", cancelled=True), incident("d"))
    assert [kind for kind, _, _ in answers] == ["reported", "suppressed", "cancelled", "reported"]
    assert sorted(harness.cluster.reported) == ["a", "d"]
    assert harness.cluster.queries == 1


def test_cancelled_incident_needs_no_query() -> None:
    harness = Harness(cib(("a", STARTED)))
    assert harness.handle(incident(cancelled=True)) == [("cancelled", "", False)]
    assert harness.cluster.queries == 0


def test_incident_cancelled_during_the_query_is_not_reported() -> None:
    harness = Harness(cib(("a", STARTED)))
    created = incident()

    def cancel() -> None:
        created.cancelled = True

    harness.cluster.on_query = cancel
    assert harness.handle(created) == [("cancelled", "", False)]
    assert harness.cluster.reported == []


def test_unregistered_process_is_not_reported() -> None:
    harness = Harness(cib(("a", STARTED)), is_current=False)
    [(kind, _, retry)] = harness.handle(incident())
    assert kind == "suppressed"
    assert retry is False
    assert harness.cluster.reported == []


def test_failed_command_gives_its_error_as_the_reason() -> None:
    harness = Harness(cib(("a", STARTED)))
    harness.cluster.rc = 1
    assert harness.handle(incident()) == [("failed", "no luck", False)]


@pytest.mark.parametrize("text", ["", "<cib", "no xml"])
def test_malformed_cib_is_retried_and_logged_once(text: str) -> None:
    harness = Harness(text)
    for _ in range(3):
        [(kind, _, retry)] = harness.handle(incident())
        assert kind == "suppressed"
        assert retry is True
    assert len(harness.log.lines) == 1


def test_every_incident_gets_an_outcome_after_an_exception() -> None:
    harness = Harness(cib(("a", STARTED)))

    def fail() -> None:
        raise ZeroDivisionError("oh")

    harness.cluster.on_query = fail
    for _ in range(3):
        answers = harness.handle(incident("a"), incident("b", cancelled=True))
        assert answers == [("failed", "ZeroDivisionError: oh", False), ("cancelled", "", False)]
    assert len(harness.log.lines[0].splitlines()) > 1
