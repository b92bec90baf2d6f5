"""The checker that compares ``quorate status`` with the clients' results."""

from __future__ import annotations

import pytest

from quorate.lab.checkers.base import INVALID, UNKNOWN, VALID
from quorate.lab.checkers.false_green import FalseGreen
from quorate.lab.history import FAIL, OK, STATUS, History, Mark
from tests.support.histories import HistoryBuilder


@pytest.mark.parametrize(
    ("failing", "unhealthy_at", "expected"),
    [
        (range(10, 33), None, INVALID),
        (range(10, 24), None, VALID),
        (range(47, 72), 60, VALID),
        (range(45, 76), 60, INVALID),
    ],
)
def test_one_node_fails_while_the_others_work(failing: range, unhealthy_at: int | None, expected: str) -> None:
    built = HistoryBuilder()
    for second in range(120):
        built.op(OK, "get", at=second, node="n1").op(FAIL if second in failing else OK, "get", at=second, node="n2")
    marks = tuple(Mark(STATUS, t, 0, {"healthy": t != unhealthy_at}) for t in range(0, 121, 5))
    assert FalseGreen().check(History(built.header, tuple(built.ops), marks)).value == expected


def test_without_samples_the_verdict_is_unknown() -> None:
    assert FalseGreen().check(History({}, (), ())).value == UNKNOWN


def test_two_failures_of_a_node_without_traffic_in_between_are_not_one_outage() -> None:
    built = HistoryBuilder()
    for second in range(120):
        built.op(OK, "get", at=second, node="n1")
    built.op(FAIL, "get", at=10, node="n2").op(FAIL, "get", at=100, node="n2")
    marks = tuple(Mark(STATUS, t, 0, {"healthy": True}) for t in range(0, 121, 5))
    assert FalseGreen().check(History(built.header, tuple(built.ops), marks)).value == VALID
