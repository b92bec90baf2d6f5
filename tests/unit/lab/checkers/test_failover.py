"""A scenario on one node passes only if every client works again while the fault lasts, and no cast is lost."""

from __future__ import annotations

import pytest

from quorate.lab import workloads
from quorate.lab.chaos import runner, scenarios
from quorate.lab.checkers.availability import FAILOVER_TIME
from quorate.lab.checkers.base import INVALID, UNKNOWN, VALID, Verdict
from quorate.lab.checkers.rpc import RpcChecker
from quorate.lab.history import HEALING
from tests.support.histories import HistoryBuilder

ALL_DONE = ["cast", "fanout", "call"]


def availability(history: HistoryBuilder, scenario: str = "power-off") -> Verdict:
    checker = runner.checkers(scenarios.find(scenario), [workloads.make(history.workload)])[-1]
    return checker.check(history.history)


@pytest.mark.parametrize(("outage", "hold", "value"), [(5, 20, VALID), (17, 20, INVALID), (5, 5, INVALID)])
def test_clients_must_return_in_time_and_before_the_healing(outage: int, hold: int, value: str) -> None:
    history = HistoryBuilder("keystone").warm().fault()
    for second in range(hold):
        (history.fail if second < outage else history.ok)("issue").wait(1)
    assert availability(history.mark(HEALING).ok("issue").recovered()).value == value


@pytest.mark.parametrize(
    ("workload", "stranded", "value"), [("rpc", "hv2", INVALID), ("rpc", "n1", VALID), ("rpc-stock", "hv2", VALID)]
)
def test_working_host_does_not_hide_a_stranded_one(workload: str, stranded: str, value: str) -> None:
    history = HistoryBuilder(workload).warm().fault()
    for _ in range(20):
        history.ok("exchange", node="hv1").info("exchange", node=stranded, direct_to=stranded).wait(1)
    verdict = availability(history.mark(HEALING))
    assert verdict.value == value
    assert (verdict.metrics[FAILOVER_TIME] is None) == (stranded == "hv2")


@pytest.mark.parametrize(
    ("received", "value"),
    [
        ({"cast": [1, 3], "fanout": [3]}, VALID),
        ({"cast": [3], "fanout": [1, 3]}, INVALID),
        ({"cast": [1, 3], "fanout": [1]}, INVALID),
        (None, UNKNOWN),
    ],
)
def test_confirmed_casts_and_later_fanouts_must_arrive(received: object, value: str) -> None:
    history = HistoryBuilder("rpc").warm().fault()
    history.info("exchange", 1, {"peer": "hv2", "done": ["cast", "fanout"]})
    history.info("exchange", 2, {"peer": "hv2", "done": []})
    history.recovered().ok("exchange", 3, {"peer": "hv2", "done": ALL_DONE})
    history.ok("received", None, received, node="hv2", final=True)
    assert RpcChecker("rpc").check(history.history).value == value


@pytest.mark.parametrize(("outage", "value"), [(10, VALID), (19, INVALID)])
@pytest.mark.parametrize("name", ["disk-full-rabbitmq", "disk-full-galera", "partition-isolate-tcp-25672"])
def test_rabbitmqs_alarm_and_net_tick_are_no_exemption(name: str, outage: int, value: str) -> None:
    history = HistoryBuilder("keystone").warm().fault()
    for second in range(30):
        (history.fail if second < outage else history.ok)("issue").wait(1)
    assert availability(history.mark(HEALING).ok("issue").recovered(), name).value == value
