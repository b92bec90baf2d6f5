"""The AMQP benchmark grades every call that was due, and compares two failover times."""

from __future__ import annotations

from collections import defaultdict

import pytest

from quorate.lab.checkers.failover import FaultPeriod, measure
from tests.bench.amqp_scale.calls import Schedule, schedules
from tests.bench.amqp_scale.report import ratio
from tests.bench.amqp_scale.settings import Settings

FAULT = FaultPeriod(100.0, 140.0, is_held=True)


def measured(answered_at):
    schedule = Schedule(range(1300), 20.0)
    answers = defaultdict(dict)
    for host, due in schedule.calls(90.0, 200.0):
        if (arrived := answered_at(host, due)) is not None:
            answers[host][due] = arrived
    result = measure(schedule.graded(answers, 90.0, 200.0), FAULT)
    return result.failover_time, result.return_time


def test_calls_that_wait_for_the_failover_count_from_when_they_were_due():
    times = measured(lambda host, due: max(due, 117.0) if due >= FAULT.start else due)
    assert times == pytest.approx((12.0, 0.0), abs=0.1)


def test_a_third_of_the_hypervisors_that_sends_nothing_is_an_outage():
    times = measured(lambda host, due: None if host % 3 == 0 and FAULT.start <= due < 123.0 else due)
    assert times == pytest.approx((23.0, 0.0), abs=0.2)


def test_calls_that_are_late_after_the_healing_are_the_return_time():
    times = measured(lambda host, due: due + 6 if 160.0 <= due < 168.0 else due)
    assert times == pytest.approx((0.0, 8.0), abs=0.1)


def test_the_total_load_does_not_depend_on_the_number_of_hypervisors():
    counts = {
        sum(len(list(each.calls(0.0, 60.0))) for each in schedules(Settings(hypervisors=size)).values())
        for size in (325, 650, 1300)
    }
    assert counts == {780}


@pytest.mark.parametrize(
    ("ours", "stock", "expected"),
    [
        (4.0, 10.0, "2.5"),
        (10.0, 4.0, "0.4"),
        (0.0, 30.0, "over 30.0"),
        (0.2, 0.0, "equal"),
        (None, 3.0, "none"),
        (3.0, None, "infinite"),
    ],
)
def test_ratio(ours, stock, expected):
    assert ratio(ours, stock) == expected
