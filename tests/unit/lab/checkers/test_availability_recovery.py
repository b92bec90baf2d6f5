"""The availability and recovery checkers, on histories whose metrics can be calculated by hand."""

from __future__ import annotations

from typing import Any

import pytest

from quorate.lab.checkers.availability import FAILOVER_TIME, Availability
from quorate.lab.checkers.base import INVALID, UNKNOWN, VALID, Verdict
from quorate.lab.checkers.recovery import Recovery
from quorate.lab.history import FAULT, GAVE_UP, HARNESS_ERROR, HEALED, HEALING, INJECTED, RECOVERED
from tests.support.histories import LOAD, HistoryBuilder


def available(builder: HistoryBuilder, **limits: Any) -> Verdict:
    return Availability(LOAD, **limits).check(builder.history)


def steady(until: float = 20.0, took: float = 0.02) -> HistoryBuilder:
    """Ten operations per second. The injection lasts from 5.0 to 5.2 s and the cluster recovers at 12 s."""
    builder = HistoryBuilder().mark(FAULT, at=5.0).mark(INJECTED, at=5.2, nodes=["n1"]).mark(RECOVERED, at=12.0)
    for tick in range(round(until * 10)):
        builder.ok("get", tick, at=tick / 10, took=took)
    return builder


def without(builder: HistoryBuilder, start: float, end: float) -> HistoryBuilder:
    """Remove the operations that started between *start* and *end*."""
    builder.ops = [op for op in builder.ops if not start <= op.began < end]
    return builder


def test_nothing_failed() -> None:
    verdict = available(steady())
    assert verdict.value == VALID
    assert verdict.offending == ()
    metrics = verdict.metrics
    assert metrics["operations"] == 200
    assert metrics["failed"] == 0
    assert metrics[FAILOVER_TIME] == 0.0
    assert metrics["rate (/s)"] == pytest.approx(10, rel=0.02)
    assert metrics["ok before"] == 50
    assert metrics["ok during"] == 70
    assert metrics["ok after"] == 80


def test_failures_are_counted_by_kind_and_node() -> None:
    builder = without(steady(), 5.1, 8.0).fail("get", at=5.1, took=0.05, node="n1")
    builder.info("get", at=5.15, took=1.0, node="n2").ok("get", at=6.5).fail("get", at=7.5, took=0.25, node="n1")
    verdict = available(builder)
    metrics = verdict.metrics
    assert verdict.value == VALID
    assert metrics["failed"] == 3
    assert metrics["indeterminate"] == 1
    assert metrics[FAILOVER_TIME] == pytest.approx(2.9)
    assert metrics["failed in flight"] == 2
    assert metrics["failed late"] == 1
    assert metrics["failed at n1"] == 2
    assert metrics["failed at n2"] == 1
    assert len(verdict.offending) == 3
    assert verdict.offending[-1].endswith("at n1, 7.500-7.750 s: fail")


def test_a_failure_that_overlaps_the_fault_counts_and_one_before_it_does_not() -> None:
    builder = steady().fail("get", at=1.0).fail("get", at=4.9, took=0.2)
    metrics = available(builder).metrics
    assert metrics["failed"] == 1
    assert metrics["failed before the fault"] == 1
    assert metrics["bad"] == 1


def test_requests_that_fail_until_the_end_have_no_failover_time() -> None:
    dead = without(steady(), 5.0, 99)
    for tick in range(50, 200):
        dead.fail("get", at=tick / 10, took=0.01)
    metrics = available(dead).metrics
    assert metrics[FAILOVER_TIME] is None
    assert metrics["ok during"] == 0
    assert metrics["ok after"] == 0
    assert "p50 during (s)" not in metrics


def test_last_operation_that_hangs_is_a_stray_error() -> None:
    verdict = available(steady().info("get", at=19.95, took=10.0), max_failover=1)
    assert verdict.value == VALID
    assert verdict.metrics["stray"] == 1


def test_latencies_are_those_of_successes_in_their_phase() -> None:
    builder = HistoryBuilder().mark(FAULT, at=10.0).mark(INJECTED, at=10.1).mark(RECOVERED, at=20.0)
    for n in range(1, 101):
        builder.ok("get", at=n * 0.09, took=n / 1000)
    builder.fail("get", at=3.0, took=5.0)
    for _ in range(3):
        builder.ok("get", at=11.0, took=0.5)
    builder.ok("get", at=9.9, took=0.7).ok("get", at=20.0, took=0.01).ok("get", at=19.9, took=0.9)
    metrics = available(builder).metrics
    assert [metrics[f"p{p} before (s)"] for p in (50, 95, 99)] == pytest.approx([0.05, 0.095, 0.099])
    assert [metrics[f"p{p} during (s)"] for p in (50, 95, 99)] == pytest.approx([0.5, 0.9, 0.9])
    assert metrics["p99 after (s)"] == pytest.approx(0.01)
    assert metrics["ok before"] == 100
    assert metrics["ok during"] == 5
    assert metrics["ok after"] == 1


def test_run_without_recovery_has_no_after_phase() -> None:
    builder = steady()
    builder.marks = [mark for mark in builder.marks if mark.name != RECOVERED]
    metrics = available(builder).metrics
    assert metrics["ok during"] == 150
    assert metrics["ok after"] == 0


def test_final_reads_are_ignored() -> None:
    builder = steady().ok("get", at=60.0, final=True).fail("get", at=61.0, final=True)
    metrics = available(builder).metrics
    assert metrics["operations"] == 200
    assert metrics["failed"] == 0
    assert metrics["bad"] == 0


def test_limits() -> None:
    builder = without(steady(), 6.0, 8.0).fail("get", at=6.0).fail("get", at=7.0)
    assert available(builder, max_failover=2.9, max_failed=2).value == VALID
    verdict = available(builder, max_failover=2.0)
    assert verdict.value == INVALID
    assert "the failover time of 2.8 s is above the limit of 2 s" in verdict.message
    verdict = available(builder, max_failed=1)
    assert verdict.value == INVALID
    assert "more than 1 operations failed" in verdict.message
    assert available(steady(), max_failover=0.2, max_failed=0).value == VALID


def test_too_little_traffic() -> None:
    few = without(steady(), 0.0, 3.1)
    assert available(few).value == UNKNOWN
    assert available(without(steady(), 5.0, 99)).value == UNKNOWN
    quiet = steady()
    quiet.marks = []
    assert available(quiet).value == UNKNOWN


def test_no_failure_is_late_without_a_confirmed_injection() -> None:
    builder = steady().fail("get", at=9.0)
    builder.marks = [mark for mark in builder.marks if mark.name != INJECTED]
    assert available(builder).metrics["failed late"] == 0
    assert available(builder).metrics["failed in flight"] == 1


class TestRecovery:
    def check(self, builder: HistoryBuilder) -> Verdict:
        return Recovery().check(builder.history)

    def test_metrics(self) -> None:
        builder = HistoryBuilder().event("failed", at=1.0).event("started", at=2.0)
        builder.mark(FAULT, at=10.0).mark(INJECTED, at=10.25, nodes=["n1"])
        builder.event("stop", at=11.0).event("dc", "n2", at=11.5).event("failed", "n1", at=12.0)
        builder.event("failed", "n2", at=13.0).event("started", "n2", at=14.0).event("start", "n1", at=14.5)
        builder.event("started", "n1", at=16.0).event("started", "n1", at=17.0)
        builder.mark(HEALING, at=20.0).mark(HEALED, at=21.0).mark(RECOVERED, at=30.5)
        verdict = self.check(builder)
        assert verdict.value == VALID
        assert verdict.metrics == {
            "injection (s)": 0.25,
            "fault to detected (s)": 2.0,
            "fault to first instance (s)": 6.0,
            "fault to recovered (s)": 20.5,
            "healed to recovered (s)": 9.5,
        }
        message = "detected after 2.0 s, first instance recovered after 6.0 s, fully recovered 20.5 s after the fault"
        assert verdict.message == message

    def test_first_instance_belongs_to_the_failed_resource(self) -> None:
        builder = HistoryBuilder().mark(FAULT, at=0.0).mark(INJECTED, at=0.1, nodes=["n1"])
        builder.event("started", "n1", "nova-api", at=0.5).event(
            "failed", "n1", "monitor of nova-api: not running", at=1.0
        )
        builder.event("started", "n1", "keystone", at=2.0).event("started", "n1", "nova", at=2.5)
        builder.event("started", "n1", "nova-api:1", at=3.0).recovered()
        assert self.check(builder).metrics["fault to first instance (s)"] == 3.0
        builder = HistoryBuilder().mark(FAULT, at=0.0).mark(INJECTED, at=0.1, nodes=["n1"])
        builder.event("failed", "n1", "fencing (off) of n1 by n2: No such device", at=1.0)
        assert (
            self.check(builder.event("started", "n1", "galera", at=2.0)).metrics["fault to first instance (s)"] == 2.0
        )

    @pytest.mark.parametrize("kind", ["failed", "fencing", "membership-lost", "quorum"])
    def test_events_that_count_as_detection(self, kind: str) -> None:
        builder = HistoryBuilder().fault().wait(1).event(kind, "n3").recovered()
        assert self.check(builder).metrics["fault to detected (s)"] == pytest.approx(1.1, abs=0.01)

    def test_other_events_do_not_count_as_detection(self) -> None:
        builder = HistoryBuilder().fault()
        for kind in (
            "membership-joined",
            "dc",
            "start",
            "started",
            "stop",
            "stopped",
            "promote",
            "maintenance",
            "daemon",
        ):
            builder.event(kind)
        metrics = self.check(builder.recovered()).metrics
        assert set(metrics) == {"injection (s)", "fault to recovered (s)"}

    def test_promotable_instance_recovers_when_it_is_promoted(self) -> None:
        builder = HistoryBuilder().mark(FAULT, at=0.0).mark(INJECTED, at=0.1, nodes=["n1"])
        builder.event("failed", "n1", "monitor of galera:0: not running", at=1.0).event(
            "started", "n1", "galera", at=3.0
        )
        assert self.check(builder).metrics["fault to first instance (s)"] == 3.0
        builder.event("promote", "n1", "promote of keystone", at=3.5)
        assert self.check(builder).metrics["fault to first instance (s)"] == 3.0
        builder.event("promote", "n1", "promote of galera", at=4.0)
        assert "fault to first instance (s)" not in self.check(builder).metrics
        builder.event("promoted", "n1", "galera", at=5.0)
        assert self.check(builder).metrics["fault to first instance (s)"] == 5.0

    def test_promotion_on_any_node_counts_if_the_fault_names_no_nodes(self) -> None:
        builder = HistoryBuilder().mark(FAULT, at=0.0).mark(INJECTED, at=0.1).event("fencing", "n1", at=1.0)
        builder.event("promoted", "n3", at=3.0).recovered()
        assert self.check(builder).metrics["fault to first instance (s)"] == 3.0

    def test_unconfirmed_fault_is_unknown(self) -> None:
        assert self.check(HistoryBuilder().mark(RECOVERED)).value == UNKNOWN
        verdict = self.check(
            HistoryBuilder().mark(FAULT).mark(HARNESS_ERROR, message="there was no process").mark(RECOVERED)
        )
        assert verdict.value == UNKNOWN
        assert verdict.message == "the fault was not injected: there was no process"

    def test_recovery_timeout_is_invalid(self) -> None:
        builder = HistoryBuilder().fault().event("failed").mark(HEALED).mark(GAVE_UP, message="recovery timed out")
        verdict = self.check(builder)
        assert verdict.value == INVALID
        assert verdict.message == "recovery timed out"
        assert "fault to detected (s)" in verdict.metrics

    def test_recovery_timeout_is_reported_instead_of_its_consequences(self) -> None:
        builder = HistoryBuilder().fault().mark(HEALED).mark(HARNESS_ERROR, message="a final read timed out")
        verdict = self.check(builder.mark(GAVE_UP, message="recovery timed out"))
        assert verdict.value == INVALID
        assert verdict.message == "recovery timed out"

    def test_aborted_run_is_unknown(self) -> None:
        assert (
            self.check(HistoryBuilder().fault().mark(HEALED).mark(HARNESS_ERROR, message="interrupted")).value
            == UNKNOWN
        )
        assert self.check(HistoryBuilder().fault().mark(HEALED)).value == UNKNOWN
