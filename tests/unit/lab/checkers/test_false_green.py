"""The checker that compares ``quorate status`` with the clients' results."""

from __future__ import annotations

import pytest

from quorate.lab.chaos.status_sampler import keeps_failing
from quorate.lab.checkers.base import INVALID, VALID
from quorate.lab.checkers.false_green import FalseGreen
from quorate.lab.history import FAIL, OK, REBOOTED, STATUS
from tests.support.histories import LOAD, HistoryBuilder

RATE = 20


def load(start, end, *, every=1, outcome=FAIL, took=0.01, node="n1", built=None):
    """A minute of requests, of which each *every*-th one from second *start* to *end* is bad."""
    built = built or HistoryBuilder()
    for number in range(60 * RATE):
        is_bad = start * RATE <= number < end * RATE and number % every == 0
        built.op(outcome if is_bad else OK, "get", at=number / RATE, took=took if is_bad else 0.01, node=node)
    return built


def verdict(built, *, healthy=True, per_node=()):
    built.mark(STATUS, at=31, began=30, healthy=healthy)
    return FalseGreen((LOAD,), frozenset(per_node)).check(built.history)


@pytest.mark.parametrize(
    ("start", "end", "every", "expected"),
    [
        pytest.param(19, 40, 1, INVALID, id="all fail"),
        pytest.param(19, 40, 10, INVALID, id="a tenth fails"),
        pytest.param(19, 40, 12, VALID, id="less than a tenth fails"),
        pytest.param(21, 40, 1, VALID, id="for less than 10 s"),
        pytest.param(5, 30.5, 1, VALID, id="the failure ended during the sample"),
    ],
)
def test_an_ok_status_is_false_after_ten_seconds_with_a_tenth_of_bad_requests(start, end, every, expected):
    assert verdict(load(start, end, every=every)).value == expected


def test_a_late_success_is_bad_too():
    assert verdict(load(10, 40, outcome=OK, took=5.5)).value == INVALID


def test_a_status_that_shows_the_problem_is_valid():
    assert verdict(load(10, 40), healthy=False).value == VALID


def test_each_machine_is_a_client_of_its_own():
    def two_machines():
        return load(10, 40, every=8, node="n2", built=load(0, 0))

    assert verdict(two_machines()).value == VALID
    assert f"{LOAD} on n2" in verdict(two_machines(), per_node=[LOAD]).message


def test_the_client_on_a_rebooted_node_has_ended():
    built = load(10, 60, node="n2").mark(REBOOTED, at=60, nodes=["n2"])
    assert verdict(built, per_node=[LOAD]).value == VALID


@pytest.mark.parametrize(("start", "end", "expected"), [(19, 30, True), (22, 30, False), (5, 20, False), (0, 0, False)])
def test_the_status_is_sampled_once_a_failure_has_lasted_and_while_it_lasts(start, end, expected):
    assert keeps_failing(load(start, end).ops[: 30 * RATE], now=30, deadline=5) == expected
