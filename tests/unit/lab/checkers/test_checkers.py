"""Behaviour shared by all checkers. An inconclusive history must never be valid."""

from __future__ import annotations

import copy
from dataclasses import dataclass

import pytest

from quorate.lab.checkers.audits import Audits
from quorate.lab.checkers.availability import Availability
from quorate.lab.checkers.base import INVALID, MAX_QUOTED, UNKNOWN, VALID, Checker, Verdict, quote, run_checker, worst
from quorate.lab.checkers.catalogue import CatalogueChecker
from quorate.lab.checkers.queue import QueueChecker
from quorate.lab.checkers.recovery import Recovery
from quorate.lab.checkers.register import RegisterChecker
from quorate.lab.checkers.sets import SetChecker
from quorate.lab.checkers.tokens import TokenChecker
from quorate.lab.checkers.violations import MIN_SUCCESSES, Violations, conclude, index_by_value, low_traffic_reason
from quorate.lab.history import AUDIT, History
from tests.support.histories import LOAD, HistoryBuilder
from tests.support.verdicts import kinds

ALL: tuple[Checker, ...] = (
    Audits(),
    Availability(LOAD),
    CatalogueChecker(LOAD),
    QueueChecker(LOAD),
    Recovery(),
    RegisterChecker(LOAD),
    SetChecker(LOAD, "insert", "read"),
    TokenChecker(LOAD),
)


@pytest.mark.parametrize("checker", ALL, ids=lambda checker: type(checker).__name__)
class TestEveryChecker:
    def test_empty_history_is_unknown(self, checker: Checker) -> None:
        assert checker.check(History({}, (), ())).value == UNKNOWN

    def test_operations_of_other_workloads_are_ignored(self, checker: Checker) -> None:
        builder = HistoryBuilder("other").warm().fault().warm().recovered()
        if not isinstance(checker, Recovery):
            assert checker.check(builder.history).value == UNKNOWN

    def test_checker_is_immutable(self, checker: Checker) -> None:
        assert checker in {copy.copy(checker)}
        with pytest.raises(AttributeError):
            checker.name = "another"  # type: ignore[misc]


def test_worst_orders_verdicts_by_severity() -> None:
    assert worst([VALID, UNKNOWN, INVALID, VALID]) == INVALID
    assert worst([VALID, UNKNOWN]) == UNKNOWN
    assert worst([VALID]) == VALID
    assert worst([]) == UNKNOWN


@dataclass(frozen=True)
class CrashingChecker:
    name: str = "broken"

    def check(self, history: History) -> Verdict:
        raise KeyError("f")


def test_crashing_checker_is_unknown() -> None:
    verdict = run_checker(CrashingChecker(), HistoryBuilder().history)
    assert verdict.value == UNKNOWN
    assert verdict.message == "the checker crashed: KeyError: 'f'"


def test_malformed_result_is_unknown() -> None:
    builder = HistoryBuilder().warm().ok("insert", 1).fault().ok("read", [0, 5], None, final=True)
    assert run_checker(SetChecker(LOAD, "insert", "read"), builder.history).value == UNKNOWN


def test_only_successes_completed_before_the_fault_count_as_traffic() -> None:
    assert low_traffic_reason(HistoryBuilder().warm(MIN_SUCCESSES).fault().history, LOAD) == ""
    assert low_traffic_reason(HistoryBuilder().warm(MIN_SUCCESSES - 1).fault().warm().history, LOAD) != ""
    assert low_traffic_reason(HistoryBuilder().warm().history, LOAD) == "there was no fault"
    builder = HistoryBuilder().warm(MIN_SUCCESSES - 1).fail("x").info("x").ok("x", final=True).ok("x", took=9.0).fault()
    builder.marks[0] = type(builder.marks[0])(builder.marks[0].name, builder.ops[-1].ended - 1, 0.0, {})
    assert "only 19" in low_traffic_reason(builder.history, LOAD)


def test_violations_take_precedence_over_inconclusive_reasons() -> None:
    violations = Violations({"lost": "are lost", "stale": "are stale"})
    good = conclude("c", violations, ["", ""], "passed", {"n": 1})
    assert good.value == VALID
    assert good.message == "passed"
    assert good.metrics == {"n": 1, "lost": 0, "stale": 0}
    assert conclude("c", violations, ["", "not read"], "passed", {}).value == UNKNOWN
    violations.add("stale", "it is old", *HistoryBuilder().ok("read", 1).ops)
    verdict = conclude("c", violations, ["not read"], "passed", {})
    assert verdict.value == INVALID
    assert verdict.message == "1 are stale; not read"
    assert verdict.offending == ("stale: it is old: #1 load read 1 at n1, 0.000-0.010 s: ok",)


def test_every_kind_of_violation_is_quoted() -> None:
    violations = Violations({"lost": "are lost", "stale": "are stale"})
    op = HistoryBuilder().ok("read", 1).ops[0]
    for _ in range(1000):
        violations.add("lost", "gone", op)
    violations.add("stale", "old", op)
    verdict = conclude("c", violations, [], "", {})
    assert kinds(verdict) == {"lost", "stale"}
    assert len(verdict.offending) == MAX_QUOTED
    assert verdict.metrics == {"lost": 1000, "stale": 1}


def test_quoted_operation_is_truncated() -> None:
    (text,) = quote(HistoryBuilder().info("read", [0, 5000], list(range(5000)), node="", error="reset").ops)
    assert text.startswith("#1 load read [0, 5000] at no node, 0.000-0.010 s: info [0, 1,")
    assert len(text) == 300


def test_duplicate_values_are_rejected() -> None:
    with pytest.raises(ValueError, match="insert 5 was tried twice: #1 and #2"):
        index_by_value(HistoryBuilder().ok("insert", 5).fail("insert", 5).ops)


def test_audits() -> None:
    assert Audits().check(HistoryBuilder().history).message == "the cluster was not audited"
    builder = HistoryBuilder().mark(AUDIT, name="galera", value=VALID, message="one primary component")
    assert Audits().check(builder.history).value == VALID
    builder.mark(AUDIT, name="rabbitmq", value=UNKNOWN, message="n2 did not answer")
    assert Audits().check(builder.history).value == UNKNOWN
    builder.mark(AUDIT, name="firewall", value=INVALID, message="a rule is left on n1")
    verdict = Audits().check(builder.history)
    assert verdict.value == INVALID
    assert verdict.offending == ("rabbitmq: n2 did not answer", "firewall: a rule is left on n1")
