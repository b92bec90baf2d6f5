"""The failover time, on histories whose result can be calculated by hand. Times count from the fault."""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from quorate.lab.checkers.availability import FAILOVER_TIME, RETURN_TIME, Availability
from quorate.lab.checkers.base import INVALID, UNKNOWN, VALID, Verdict
from quorate.lab.checkers.failover import Grade, judged_requests
from quorate.lab.history import FAIL, FAULT, HEALING, INJECTED, MISSED, OK, SATURATED
from tests.support.histories import LOAD, HistoryBuilder

LIMIT = 15.0
HOLD = 45.0
START = -40.0
END = 90.0
MACHINES = ("hv1", "hv2", "hv3")
RATES = (0.7, 1, 4, 30)
When = Callable[[float], bool]


def never(t: float) -> bool:
    return False


def between(*periods: tuple[float, float]) -> When:
    return lambda t: any(start <= t < end for start, end in periods)


def fault(*, hold: float | None = HOLD, injection: float = 0.0, nodes: tuple[str, ...] = ("n1",)) -> HistoryBuilder:
    builder = HistoryBuilder().mark(FAULT, at=0.0).mark(INJECTED, at=injection, nodes=list(nodes))
    return builder if hold is None else builder.mark(HEALING, at=injection + hold)


def schedule(rate: float = 4, end: float = END) -> list[float]:
    return [number / rate for number in range(round(START * rate), round(end * rate))]


def load(
    builder: HistoryBuilder, fails: When = never, *, rate: float = 4, end: float = END, node: str = "n2", **more: Any
) -> HistoryBuilder:
    for t in schedule(rate, end):
        builder.op(FAIL if fails(t) else OK, "get", at=t, node=node, **more)
    return builder


def judge(builder: HistoryBuilder, **options: Any) -> Verdict:
    return Availability(LOAD, max_failover=LIMIT, fails_over=True, **options).check(builder.history)


def times(verdict: Verdict) -> tuple[float | None, float | None]:
    return verdict.metrics[FAILOVER_TIME], verdict.metrics[RETURN_TIME]


# -- failed requests ---------------------------------------------------------------------------------------


@pytest.mark.parametrize(("outage", "value"), [(0, VALID), (4, VALID), (15, VALID), (15.25, INVALID)])
def test_failover_time_ends_with_the_first_good_request(outage: float, value: str) -> None:
    verdict = judge(load(fault(), between((0, outage))))
    assert verdict.value == value
    assert times(verdict) == (outage, 0)


def test_failover_time_counts_from_the_fault_and_not_from_the_first_error() -> None:
    verdict = judge(load(fault(), between((12, 16))))
    assert verdict.value == INVALID
    assert times(verdict) == (16, 0)


def test_nine_requests_in_ten_fail_for_five_minutes() -> None:
    verdict = judge(load(fault(hold=300), lambda t: 0 < t < 300 and t % 10 != 0, rate=1, end=340))
    assert verdict.value == INVALID
    assert verdict.metrics[FAILOVER_TIME] is None
    assert "no failover" in verdict.message


@pytest.mark.parametrize("rate", RATES)
@pytest.mark.parametrize("period", [3, 10], ids=["one in three", "one in ten"])
def test_a_share_of_the_requests_keeps_failing(period: int, rate: float) -> None:
    for phase in range(period):
        builder = fault()
        for number, t in enumerate(schedule(rate, end=60)):
            builder.op(FAIL if 0 <= t < HOLD and number % period == phase else OK, "get", at=t)
        assert judge(builder).value == INVALID, f"phase {phase}"


def test_errors_that_are_far_apart_are_not_stray_if_they_keep_coming() -> None:
    verdict = judge(load(fault(), lambda t: 0 < t < HOLD and t % 12 == 0, rate=1))
    assert verdict.value == INVALID
    assert verdict.metrics["stray"] == 0


def test_requests_recover_and_fail_again_twenty_seconds_later() -> None:
    verdict = judge(load(fault(), between((0, 4), (24, 27))))
    assert verdict.value == INVALID
    assert times(verdict) == (27, 0)


@pytest.mark.parametrize("rate", RATES)
def test_a_single_stray_error_is_tolerated_and_counted(rate: float) -> None:
    stray = next(t for t in schedule(rate) if t >= 30)
    verdict = judge(load(fault(), lambda t: t == stray, rate=rate))
    assert verdict.value == VALID
    assert times(verdict) == (0, 0)
    assert verdict.metrics["stray"] == 1
    assert verdict.metrics["bad"] == 1


def test_a_stray_error_does_not_prolong_an_earlier_failover() -> None:
    verdict = judge(load(fault(), between((0, 4), (30, 30.25))))
    assert verdict.value == VALID
    assert times(verdict) == (4, 0)


def test_errors_before_the_fault_do_not_count() -> None:
    assert times(judge(load(fault(), between((-20, -1))))) == (0, 0)


def test_requests_that_still_fail_when_a_short_run_ends_have_not_failed_over() -> None:
    builder = load(fault(hold=None), lambda t: t > 0 and t % 2.5 != 0, end=12.75)
    assert judge(builder).value != VALID


def test_requests_that_begin_to_hang_soon_after_a_kill_belong_to_its_failover() -> None:
    builder = fault(hold=None)
    for t in schedule():
        builder.ok("get", at=t, took=9 if 6 <= t < 20 else 0.01)
    assert times(judge(builder)) == (20, 0)


def test_a_stray_error_before_the_healing_does_not_turn_the_return_into_a_failed_failover() -> None:
    verdict = judge(load(fault(), between((HOLD - 2, HOLD - 1.9), (HOLD, HOLD + 2))))
    assert verdict.value == VALID
    assert times(verdict) == (0, 4)


def test_a_slow_success_during_a_long_injection_does_not_start_the_clock() -> None:
    builder = load(fault(injection=14), between((14, 18))).ok("get", at=0.1, took=1.2)
    assert times(judge(builder)) == (4, 0)


# -- late, missed and absent requests ----------------------------------------------------------------------


def slow(took: float) -> HistoryBuilder:
    builder = fault()
    for t in schedule():
        builder.ok("get", at=t, took=took if 0 <= t < HOLD else 0.01)
    return builder


def test_all_requests_succeed_but_after_eight_seconds() -> None:
    verdict = judge(slow(8))
    assert verdict.value == INVALID
    assert verdict.metrics["failed"] == 0
    assert verdict.metrics["bad"] == 4 * HOLD
    assert judge(slow(8), deadline=9).value == VALID


@pytest.mark.parametrize(("took", "grade"), [(1, Grade.GOOD), (1.25, Grade.SLOW), (5, Grade.SLOW), (5.25, Grade.BAD)])
def test_a_success_is_graded_by_its_duration(took: float, grade: Grade) -> None:
    (request,) = judged_requests(fault(hold=None).ok("get", at=1, took=took).history, LOAD)[""]
    assert request.grade == grade


def test_slow_requests_that_meet_their_deadline_are_good() -> None:
    verdict = judge(slow(3))
    assert verdict.value == VALID
    assert verdict.metrics["slow"] == 4 * HOLD


def test_requests_that_only_the_healing_rescues_have_not_failed_over() -> None:
    """The last bad request starts within the limit, and the later ones wait for the healing in their deadline."""
    builder = fault(hold=18)
    for t in schedule():
        builder.ok("get", at=t, took=18.1 - t if 0 <= t < 18 else 0.01)
    verdict = judge(builder)
    assert verdict.value == INVALID
    assert verdict.metrics[FAILOVER_TIME] is None
    assert Availability(LOAD, max_failover=LIMIT).check(builder.history).value == VALID


@pytest.mark.parametrize(("workload", "value"), [(LOAD, INVALID), ("another", VALID)])
def test_requests_that_could_not_start_are_bad(workload: str, value: str) -> None:
    builder = load(fault())
    for second in range(20):
        builder.mark(MISSED, at=second + 0.1, workload=workload)
    verdict = judge(builder)
    assert verdict.value == value
    assert verdict.metrics["failed"] == 0


@pytest.mark.parametrize("resumes_at", [30, math.inf])
def test_silence_is_no_failover(resumes_at: float) -> None:
    builder = load(fault())
    builder.ops = [op for op in builder.ops if not 2 <= op.began < resumes_at]
    assert judge(builder).value == INVALID


# -- several client machines -------------------------------------------------------------------------------


def test_one_client_machine_of_three_keeps_failing() -> None:
    builder = fault()
    for machine in MACHINES:
        load(builder, between((0, HOLD if machine == "hv2" else 3)), node=machine)
    verdict = judge(builder, per_node=True)
    assert verdict.value == INVALID
    assert [verdict.metrics[f"failover time of {machine} (s)"] for machine in MACHINES] == [3, None, 3]
    assert "no failover on hv2" in verdict.message


@pytest.mark.parametrize("resumes_at", [HOLD, math.inf])
def test_one_client_machine_of_three_sends_nothing(resumes_at: float) -> None:
    builder = fault()
    for machine in MACHINES:
        load(builder, node=machine)
    builder.ops = [op for op in builder.ops if op.node != "hv2" or not 0 <= op.began < resumes_at]
    verdict = judge(builder, per_node=True)
    assert verdict.value == INVALID
    assert "no failover on hv2" in verdict.message


def test_one_client_machine_of_three_is_refused_nine_times_in_ten() -> None:
    builder = load(fault(), node="n3", direct_to="n3")
    for number, t in enumerate(schedule(rate=3)):
        is_refused = 0 <= t < HOLD and number % 10 != 0
        builder.ok("get", at=t, node="n3" if is_refused else "n2", direct_to="n2")
    assert judge(builder, per_node=True).value == INVALID


@pytest.mark.parametrize(("everywhere", "value"), [(False, VALID), (True, INVALID)])
def test_clients_on_the_affected_node_count_only_on_request(everywhere: bool, value: str) -> None:
    builder = load(load(fault()), between((0, HOLD)), node="n1", direct_to="n1")
    assert judge(builder, per_node=True, everywhere=everywhere).value == value


# -- the affected node -------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("direct_to", "affected", "everywhere", "value"),
    [
        pytest.param("n1", ("n1",), False, VALID, id="straight to the affected node"),
        pytest.param("n1", ("n1",), True, INVALID, id="every node must serve"),
        pytest.param("", ("n1",), False, INVALID, id="the front end chose the affected node"),
        pytest.param("n1", ("n3",), False, INVALID, id="straight to a healthy node"),
        pytest.param("n1", ("n1", "n3"), False, INVALID, id="several nodes are affected"),
    ],
)
def test_requests_that_fail_at_one_node(
    direct_to: str, affected: tuple[str, ...], everywhere: bool, value: str
) -> None:
    builder = load(load(fault(nodes=affected)), between((0, HOLD)), node="n1", direct_to=direct_to)
    assert judge(builder, everywhere=everywhere).value == value


# -- the return --------------------------------------------------------------------------------------------


@pytest.mark.parametrize(("outage", "value"), [(6, VALID), (16, INVALID)])
def test_return_time_is_reported_and_judged_separately(outage: float, value: str) -> None:
    verdict = judge(load(fault(), between((0, 12), (60, 60 + outage))))
    assert verdict.value == value
    assert times(verdict) == (12, outage)
    assert f"return time of {outage:.1f} s" in verdict.message or value == VALID


def test_outages_during_the_return_add_up() -> None:
    verdict = judge(load(fault(), between((50, 58), (70, 78))))
    assert verdict.value == INVALID
    assert times(verdict) == (0, 16)


def test_requests_that_stay_bad_after_the_return() -> None:
    verdict = judge(load(fault(), between((END - 3, END))))
    assert verdict.value == INVALID
    assert times(verdict) == (0, None)


def test_the_restart_after_a_kill_is_its_return() -> None:
    assert times(judge(load(fault(hold=None), between((0, 4), (24, 27))))) == (4, 3)


# -- the injection and the host ----------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("outage", "failover_time"),
    [
        pytest.param((12, 22), 10, id="effect before the confirmation"),
        pytest.param((0, 22), 22, id="effect at once"),
        pytest.param((23, 27), 7, id="effect after the confirmation"),
    ],
)
def test_a_slow_injection_counts_from_its_effect(outage: tuple[float, float], failover_time: float) -> None:
    assert times(judge(load(fault(injection=20), between(outage)))) == (failover_time, 0)


def test_a_slow_injection_has_one_start_for_all_workloads() -> None:
    builder = load(fault(injection=20), between((18, 22))).fail("get", at=10)
    builder.ops[-1] = replace(builder.ops[-1], workload="another")
    assert times(judge(builder)) == (12, 0)


def test_a_saturated_host_makes_a_missed_limit_unknown() -> None:
    verdict = judge(load(fault(), between((0, 30))).mark(SATURATED, message="the host was busy"))
    assert verdict.value == UNKNOWN
    assert verdict.message.startswith("the host was busy")
    assert judge(load(fault(), between((0, 3))).mark(SATURATED, message="the host was busy")).value == VALID


@pytest.mark.parametrize(("end", "value"), [(8, UNKNOWN), (20, INVALID)])
def test_a_load_that_ends_before_the_limit_proves_nothing(end: float, value: str) -> None:
    assert judge(load(fault(hold=None), between((0, END)), end=end)).value == value
