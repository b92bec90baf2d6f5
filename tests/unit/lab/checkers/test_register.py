"""The register checker: stale reads, non-monotonic reads, lost updates and concurrent operations."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorate.lab.checkers.base import INVALID, UNKNOWN, VALID, Verdict, run_checker
from quorate.lab.checkers.register import RegisterChecker
from quorate.lab.checkers.violations import LATE_EFFECT_WINDOW
from quorate.lab.history import FAIL, INFO, OK, Op
from tests.support.histories import LOAD, NODES, HistoryBuilder
from tests.support.verdicts import kinds


def check(builder: HistoryBuilder) -> Verdict:
    return run_checker(RegisterChecker(LOAD), builder.history)


def base_history() -> HistoryBuilder:
    return HistoryBuilder().warm().ok("write", ["k", 1]).fault().ok("write", ["k", 2])


def final_reads(run: HistoryBuilder, n: int | None, *nodes: str) -> HistoryBuilder:
    run.now = max(run.now, *(op.ended + 0.01 for op in run.ops))
    for node in nodes or NODES:
        run.ok("read", "k", n, node=node, final=True)
    return run


def test_reading_the_latest_write_is_valid() -> None:
    verdict = check(final_reads(base_history().ok("read", "k", 2).ok("read", "other"), 2))
    assert verdict.value == VALID
    assert verdict.offending == ()
    assert verdict.metrics["writes"] == 2
    assert verdict.metrics["reads"] == 5


@pytest.mark.parametrize("old", [1, None])
def test_stale(old: int | None) -> None:
    verdict = check(final_reads(base_history().ok("read", "k", old, node="n3"), 2))
    assert verdict.value == INVALID
    assert kinds(verdict) == {"stale"}
    assert "write ['k', 2]" in verdict.offending[0]
    assert "at n3" in verdict.offending[0]


def test_a_read_that_overlaps_a_write_may_give_either() -> None:
    for n in (1, 2):
        run = HistoryBuilder().warm().ok("write", ["k", 1]).fault()
        run.ok("write", ["k", 2], at=5.0, took=1.0).ok("read", "k", n, at=5.9, took=0.5)
        assert check(final_reads(run, 2)).value == VALID
    run = HistoryBuilder().warm().ok("write", ["k", 1]).fault()
    run.ok("write", ["k", 2], at=5.0, took=1.0).ok("read", "k", 1, at=6.1)
    assert check(final_reads(run, 2)).value == INVALID


def test_reads_must_be_monotonic() -> None:
    run = HistoryBuilder().warm().ok("write", ["k", 1]).fault().ok("write", ["k", 2], at=5.0, took=1.0)
    run.ok("read", "k", 2, at=5.1, took=0.1, node="n2").ok("read", "k", 1, at=5.3, took=0.1, node="n3")
    verdict = check(final_reads(run, 2))
    assert verdict.value == INVALID
    assert kinds(verdict) == {"backwards"}
    run.ops[-len(NODES) - 1 :] = []
    run.ok("read", "k", 1, at=5.15, took=0.1, node="n3")
    assert check(final_reads(run, 2)).value == VALID


def test_slow_read_of_an_old_value_does_not_lower_the_bound() -> None:
    run = (
        base_history().info("write", ["k", 3]).ok("read", "k", 3, at=9.1, took=0.1).ok("read", "k", 2, at=9.0, took=1.0)
    )
    run.ok("read", "k", 2, at=11.0)
    verdict = check(final_reads(run, 3))
    assert verdict.value == INVALID
    assert verdict.metrics["backwards"] == 1


def test_indeterminate_write_may_take_effect_at_any_time_or_never() -> None:
    assert check(final_reads(base_history().info("write", ["k", 3]).ok("read", "k", 2), 2)).value == VALID
    assert check(final_reads(base_history().info("write", ["k", 3]).ok("read", "k", 3), 3)).value == VALID
    late = base_history().info("write", ["k", 3]).ok("read", "k", 2).wait(60).ok("read", "k", 2).ok("read", "k", 3)
    assert check(final_reads(late, 3)).value == VALID
    assert check(final_reads(late.ok("read", "k", 2), 3)).value == INVALID


def test_indeterminate_write_must_not_overwrite_a_later_write() -> None:
    run = base_history().info("write", ["k", 3]).ok("write", ["k", 4]).ok("read", "k", 3)
    assert kinds(check(final_reads(run, 4))) == {"stale"}


def test_a_lost_update() -> None:
    verdict = check(final_reads(final_reads(base_history().wait(LATE_EFFECT_WINDOW + 1), 2, "n1", "n3"), 1, "n2"))
    assert verdict.value == INVALID
    assert kinds(verdict) == {"lost"}
    assert verdict.metrics["lost"] == 1
    assert verdict.metrics["stale"] == 0


def test_value_that_was_read_but_is_missing_at_the_end_is_lost() -> None:
    run = base_history().info("write", ["k", 3]).ok("read", "k", 3)
    assert kinds(check(final_reads(run, 2))) == {"lost"}
    run = base_history().info("write", ["k", 3]).wait(LATE_EFFECT_WINDOW + 1)
    verdict = check(final_reads(final_reads(run, 3, "n1"), 2, "n2", "n3"))
    assert verdict.metrics["lost"] == 2
    assert kinds(verdict) == {"lost"}


def test_value_that_was_never_written_is_unexpected() -> None:
    assert kinds(check(final_reads(base_history().ok("read", "k", 7), 2))) == {"unexpected"}
    assert kinds(check(final_reads(base_history().fail("write", ["k", 3]).ok("read", "k", 3), 2))) == {"unexpected"}
    assert check(final_reads(base_history().fail("write", ["k", 3]).ok("read", "k", 2), 2)).value == VALID
    # The value of another key.
    assert kinds(check(final_reads(base_history().ok("write", ["l", 9]).ok("read", "k", 9), 2))) == {"unexpected"}


def test_a_value_that_was_not_written_yet() -> None:
    verdict = check(final_reads(base_history().ok("read", "k", 3).ok("write", ["k", 3]), 3))
    assert verdict.value == INVALID
    assert kinds(verdict) == {"unexpected"}


def test_nodes_that_disagree_at_the_end() -> None:
    run = base_history().info("write", ["k", 3]).wait(LATE_EFFECT_WINDOW + 1)
    run.ok("read", "k", 2, node="n1", final=True)
    verdict = check(final_reads(run, 3, "n2", "n3"))
    assert verdict.value == INVALID
    assert kinds(verdict) == {"diverged"}
    hung = base_history().info("write", ["k", 3]).ok("read", "k", 2, node="n1", final=True)
    verdict = check(final_reads(hung, 3, "n2", "n3"))
    assert verdict.value == UNKNOWN
    assert "late write" in verdict.message


def test_a_key_that_was_not_read_on_every_node() -> None:
    assert check(final_reads(base_history(), 2, "n1", "n3")).value == UNKNOWN
    assert check(final_reads(base_history().ok("write", ["l", 1]), 2)).value == UNKNOWN
    assert check(final_reads(base_history().info("write", ["l", 1]), 2)).value == VALID
    bare = base_history().ok("read", "k", 2)
    bare.header = {}
    assert check(bare).value == UNKNOWN


def test_failed_read_is_ignored() -> None:
    assert check(final_reads(base_history().op("fail", "read", "k", 1), 2)).value == VALID


def test_insufficient_traffic_is_unknown() -> None:
    assert check(final_reads(HistoryBuilder().warm().fault(), None)).value == UNKNOWN
    assert check(final_reads(HistoryBuilder().fault().ok("write", ["k", 1]), 1)).value == UNKNOWN
    assert check(final_reads(HistoryBuilder().warm().ok("write", ["k", 1]), 1).fault()).value == UNKNOWN


def test_reused_number_is_unknown() -> None:
    verdict = check(final_reads(base_history().info("write", ["k", 2]), 2))
    assert verdict.value == UNKNOWN
    assert "crashed" in verdict.message


TIMES = st.integers(0, 6)
WRITES = st.lists(st.tuples(st.sampled_from([OK, OK, INFO, FAIL]), TIMES, TIMES), max_size=3)
READS = st.lists(st.tuples(TIMES, TIMES, st.sampled_from([None, 1, 2, 3])), max_size=4)


def is_linearizable(remaining: tuple[Op, ...], current: int) -> bool:
    """Search by brute force for a valid order of the *remaining* operations, starting from the value *current*."""
    if all(op.outcome != OK for op in remaining):
        return True
    for op in remaining:
        rest = tuple(other for other in remaining if other is not op)
        # Respect real-time order. Indeterminate operations have no end.
        if any(other.outcome == OK and other.ended < op.began for other in rest):
            continue
        if op.f == "write" and is_linearizable(rest, max(current, op.value[1])):
            return True
        if op.f == "read" and (op.result or 0) == current and is_linearizable(rest, current):
            return True
    return False


@settings(max_examples=500)
@given(WRITES, READS)
def test_invalid_exactly_when_not_linearizable(
    writes: list[tuple[str, int, int]], reads: list[tuple[int, int, int | None]]
) -> None:
    run = HistoryBuilder()
    for n, (outcome, began, took) in enumerate(sorted(writes, key=lambda write: write[1]), 1):
        run.op(outcome, "write", ["k", n], at=began, took=took)
    for began, took, n in reads:
        run.ok("read", "k", n, at=began, took=took)
    explained = is_linearizable(tuple(op for op in run.ops if op.outcome != FAIL), 0)
    assert (check(run).value == INVALID) is not explained
