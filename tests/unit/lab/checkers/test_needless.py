"""The checkers for reboots and removals that no fault and no client has called for."""

from __future__ import annotations

import pytest

from quorate.lab.checkers.base import INVALID, UNKNOWN, VALID
from quorate.lab.checkers.needless import NoNeedlessReboot, NoNeedlessRemoval
from quorate.lab.history import FAULT, INJECTED, OUT_OF_RING, REBOOTED, RESTARTS
from tests.support.histories import HistoryBuilder


def fault_on_n1(workload="rpc", **facts):
    return HistoryBuilder(workload).mark(FAULT, at=10).mark(INJECTED, at=10, nodes=["n1"], facts=facts)


@pytest.mark.parametrize(
    ("rebooted", "out_of_ring", "expected"),
    [([], [], VALID), (["n1"], [], INVALID), (["n1"], ["n1"], VALID), (["n1", "n2"], ["n1"], INVALID)],
)
def test_only_a_node_that_left_the_ring_may_be_rebooted(rebooted, out_of_ring, expected):
    built = fault_on_n1(**{OUT_OF_RING: out_of_ring}).mark(REBOOTED, nodes=rebooted)
    assert NoNeedlessReboot().check(built.history).value == expected


def test_fencing_counts_even_if_the_boot_looks_unchanged():
    built = fault_on_n1().event("fenced", "n2").mark(REBOOTED, nodes=[])
    assert NoNeedlessReboot().check(built.history).value == INVALID


def test_an_aborted_run_says_nothing_about_reboots():
    assert NoNeedlessReboot().check(fault_on_n1().history).value == UNKNOWN


@pytest.mark.parametrize(
    ("workload", "began", "took", "expected"),
    [
        pytest.param("rpc", 26, 0.1, INVALID, id="no client waits"),
        pytest.param("rpc", 26, 4, VALID, id="its client waits"),
        pytest.param("sql-proxy", 26, 4, INVALID, id="a client waits for another service"),
        pytest.param("rpc", 29.5, 4, INVALID, id="the removal makes the client wait"),
        pytest.param("rpc", 11, 2, INVALID, id="the wait ended long before"),
    ],
)
def test_a_member_may_be_removed_only_for_a_waiting_client(workload, began, took, expected):
    built = fault_on_n1(workload).ok("call", at=began, took=took)
    built.event("failed", "n3", "monitor of rabbitmq: not running", at=30).event(
        "stop", "n3", "stop of rabbitmq", at=35
    )
    assert NoNeedlessRemoval().check(built.history).value == expected


@pytest.mark.parametrize(
    ("node", "text", "expected"),
    [("n1", "stop of galera", VALID), ("n2", "stop of galera", INVALID), ("n2", "stop of sentinel", VALID)],
)
def test_the_events_own_restart_and_other_services_are_no_removal(node, text, expected):
    built = fault_on_n1(**{RESTARTS: [["n1", "galera"]]}).event("stop", node, text, at=12)
    assert NoNeedlessRemoval().check(built.history).value == expected
