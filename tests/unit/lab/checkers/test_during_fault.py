"""The checkers of the scenario group ``health``."""

from __future__ import annotations

import pytest

from quorate.lab.checkers.base import INVALID, UNKNOWN, VALID
from quorate.lab.checkers.during_fault import ClientsRecover, GivesVerdict, NamesCause
from quorate.lab.checkers.sets import SetChecker
from quorate.lab.history import FAIL, FAULT, HEALING, INJECTED, OK, SET_ASIDE, STATUS
from tests.support.histories import LOAD, NODES, HistoryBuilder


def held(**failing: range) -> HistoryBuilder:
    """A fault on n1 from second 10 to 35, and one request per second and node, which fails in the given seconds."""
    built = HistoryBuilder().mark(FAULT, at=10).mark(INJECTED, at=10.5, nodes=["n1"]).mark(HEALING, at=35)
    for second in range(50):
        for node in NODES:
            built.op(FAIL if second in failing.get(node, ()) else OK, "get", at=second, took=0.5, node=node)
    return built


def test_recovery_time_ignores_the_affected_node_and_the_healing() -> None:
    verdict = ClientsRecover().check(held(n1=range(10, 35), n2=range(10, 13), n3=range(35, 40)).history)
    assert (verdict.value, verdict.metrics) == (VALID, {"load recovered (s)": 2.5})


def test_clients_that_wait_for_the_healing_have_not_recovered() -> None:
    assert ClientsRecover().check(held(n2=range(10, 35)).history).value == INVALID
    assert ClientsRecover().check(held().ok("get", at=28, took=8, node="n2").history).value == INVALID
    assert ClientsRecover(everywhere=True).check(held(n1=range(10, 35)).history).value == INVALID


def test_stall_counts_although_it_succeeds() -> None:
    verdict = ClientsRecover().check(held().ok("get", at=11, took=6, node="n2").history)
    assert verdict.metrics == {"load recovered (s)": 7}


def test_silence_is_no_recovery() -> None:
    built = held()
    built.ops = [op for op in built.ops if not 10 <= op.began < 35]
    assert ClientsRecover().check(built.history).value == INVALID


def test_aborted_run_is_unknown() -> None:
    history = HistoryBuilder().fault().history
    assert [each.check(history).value for each in (ClientsRecover(), NamesCause(("disk",)))] == [UNKNOWN] * 2


def test_every_sample_needs_a_verdict() -> None:
    built = held().mark(STATUS, at=12, verdict="WARNING", summary="slow")
    assert GivesVerdict().check(built.history).value == VALID
    verdict = GivesVerdict().check(built.mark(STATUS, at=16, verdict="UNKNOWN", summary="no answer").history)
    assert (verdict.value, verdict.offending) == (INVALID, ("no answer",))


def test_status_must_name_every_cause() -> None:
    built = held().mark(STATUS, at=12, problems=[]).mark(STATUS, at=16, problems=["WARNING: galera on n1: The Disk"])
    assert NamesCause(("galera on n1: .*disk",)).check(built.history).metrics == {"fault to cause named (s)": 6}
    verdict = NamesCause(("disk", "lock")).check(built.history)
    assert (verdict.value, verdict.offending) == (INVALID, ("WARNING: galera on n1: The Disk",))


@pytest.mark.parametrize(
    ("delay", "copy", "expected"), [(1, [1, 2], VALID), (1, [1], INVALID), (20, [1, 2], INVALID), (-1, [2], INVALID)]
)
def test_missing_row_must_be_in_the_kept_copy_and_precede_the_detection(
    delay: int, copy: list[int], expected: str
) -> None:
    built = HistoryBuilder().warm().ok("add", 1).wait(5).fault()
    built.ok("add", 2, at=built.now + delay).wait(30).mark(SET_ASIDE, workload=LOAD, elements=copy)
    for node in NODES:
        built.ok("read", [0, 10], [1], node=node, final=True)
    verdict = SetChecker(LOAD, "add", "read").check(built.history)
    assert (verdict.value, verdict.metrics.get("only in the kept copy")) == (expected, 1 if expected == VALID else None)
