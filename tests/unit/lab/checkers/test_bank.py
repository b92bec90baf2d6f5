"""The bank checker and its subset sum search."""

from __future__ import annotations

from itertools import product
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.lab.checkers import subset
from quorate.lab.checkers.bank import BankChecker
from quorate.lab.checkers.base import INVALID, UNKNOWN, VALID, Verdict, run_checker
from quorate.lab.checkers.subset import MAX_MOVES, explain
from quorate.lab.checkers.violations import LATE_EFFECT_WINDOW
from tests.support.histories import LOAD, NODES, HistoryBuilder
from tests.unit.lab.checkers.test_checkers import kinds


def check(builder: HistoryBuilder, **options: Any) -> Verdict:
    return run_checker(BankChecker(LOAD, 30, 3, **options), builder.history)


def base_history() -> HistoryBuilder:
    """A history that ends with the balances 7, 11 and 12."""
    return (
        HistoryBuilder().warm().ok("transfer", [0, 1, 3]).ok("transfer", [1, 2, 2]).fault().fail("transfer", [0, 1, 9])
    )


def read(run: HistoryBuilder, *balances: int, node: str = "n1", final: bool = True) -> HistoryBuilder:
    return run.ok("read", None, {str(i): balance for i, balance in enumerate(balances)}, node=node, final=final)


def read_all(run: HistoryBuilder, *balances: int) -> HistoryBuilder:
    for node in NODES:
        read(run, *balances, node=node)
    return run


def test_correct_balances_are_valid() -> None:
    verdict = check(read_all(read(base_history(), 10, 10, 10, final=False), 7, 11, 12))
    assert (verdict.value, verdict.offending) == (VALID, ())
    assert verdict.metrics["transfers"] == 2
    assert verdict.metrics["reads"] == 4


def test_wrong_total_in_any_read_is_invalid() -> None:
    verdict = check(read_all(read(base_history(), 10, 11, 10, final=False), 7, 11, 12))
    assert (verdict.value, kinds(verdict)) == (INVALID, {"total"})


def test_missing_or_unknown_account_is_invalid() -> None:
    for balances in ({"0": 10, "1": 20}, {"0": 10, "1": 10, "2": 5, "3": 5}, {"0": 10, "1": 10, "9": 10}):
        run = read_all(base_history().ok("read", None, balances), 7, 11, 12)
        verdict = check(run)
        assert (verdict.value, verdict.metrics["accounts"]) == (INVALID, 1)


def test_the_same_account_is_missing_in_every_read() -> None:
    verdict = check(read_all(base_history(), 10, 20))
    assert (verdict.value, verdict.metrics["accounts"]) == (INVALID, 3)


def test_negative_balance_is_invalid_without_overdraft() -> None:
    run = read_all(read(base_history(), -1, 21, 10, final=False), 7, 11, 12)
    assert (check(run).value, kinds(check(run))) == (INVALID, {"negative"})
    assert check(run, overdraft=True).value == VALID


def test_lost_transfer_is_invalid() -> None:
    verdict = check(read_all(base_history(), 10, 8, 12))
    assert (verdict.value, verdict.metrics["unexplained"]) == (INVALID, 1)


def test_balances_without_a_matching_transfer_are_invalid() -> None:
    assert check(read_all(base_history(), 6, 12, 12)).value == INVALID
    assert check(read_all(base_history(), 7, 11, 12)).value == VALID


def test_indeterminate_transfer_may_take_effect() -> None:
    for balances in ((7, 11, 12), (6, 12, 12)):
        assert check(read_all(base_history().info("transfer", [0, 1, 1]), *balances)).value == VALID
    assert check(read_all(base_history().info("transfer", [0, 1, 1]), 5, 13, 12)).value == INVALID
    # All accounts must be explained by the same subset of transfers.
    run = base_history().info("transfer", [0, 1, 1]).info("transfer", [1, 2, 1])
    assert check(read_all(run, 7, 10, 13)).value == VALID
    assert check(read_all(run, 6, 10, 14)).value == INVALID


def test_nodes_that_disagree() -> None:
    run = base_history().info("transfer", [0, 1, 1]).wait(LATE_EFFECT_WINDOW + 1)
    verdict = check(read(read(read(run, 7, 11, 12), 6, 12, 12, node="n2"), 6, 12, 12, node="n3"))
    assert (verdict.value, kinds(verdict)) == (INVALID, {"diverged"})


def test_late_transfer_between_final_reads_is_unknown() -> None:
    run = base_history().info("transfer", [0, 1, 1])
    assert check(read(read(read(run, 7, 11, 12), 6, 12, 12, node="n2"), 6, 12, 12, node="n3")).value == UNKNOWN
    run = base_history().info("transfer", [0, 1, 1])
    assert check(read(read(read(run, 6, 12, 12), 7, 11, 12, node="n2"), 6, 12, 12, node="n3")).value == INVALID


def test_only_the_last_final_read_of_a_node_counts() -> None:
    run = read_all(
        base_history().info("transfer", [0, 1, 1]).ok("read", None, {"0": 7, "1": 11, "2": 12}, final=True), 6, 12, 12
    )
    assert check(run).value == VALID


def test_transfer_concurrent_with_a_read_is_optional() -> None:
    for balances in ((7, 11, 12), (6, 12, 12)):
        run = base_history().ok("transfer", [0, 1, 1], at=5.0, took=1.0)
        for node in NODES:
            shown = {str(i): balance for i, balance in enumerate(balances)}
            run.ok("read", None, shown, at=5.5, took=0.1, node=node, final=True)
        assert check(run).value == VALID
    run = read_all(base_history(), 6, 12, 12).info("transfer", [0, 1, 1])
    assert check(run).value == INVALID


def test_too_many_indeterminate_transfers_are_unknown() -> None:
    run = base_history()
    for _ in range(MAX_MOVES + 1):
        run.info("transfer", [0, 1, 1])
    verdict = check(read_all(run, 6, 12, 12))
    assert (verdict.value, "cannot be verified" in verdict.message) == (UNKNOWN, True)


def test_missing_final_read_or_traffic_is_unknown() -> None:
    verdict = check(read(read(base_history(), 7, 11, 12), 7, 11, 12, node="n2"))
    assert (verdict.value, verdict.message) == (UNKNOWN, "no final read from n3")
    assert check(base_history()).value == UNKNOWN
    assert check(read_all(HistoryBuilder().warm().fault(), 10, 10, 10)).value == UNKNOWN
    assert check(read_all(HistoryBuilder().fault().ok("transfer", [0, 1, 3]), 7, 13, 10)).value == UNKNOWN


def test_read_under_load_does_not_replace_a_final_read() -> None:
    run = base_history()
    for node in NODES:
        read(run, 7, 11, 12, node=node, final=False)
    assert check(run).value == UNKNOWN


def test_indivisible_total_is_unknown() -> None:
    verdict = run_checker(BankChecker(LOAD, 31, 3), read_all(base_history(), 7, 11, 12).history)
    assert (verdict.value, "crashed" in verdict.message) == (UNKNOWN, True)


MOVES = st.lists(st.tuples(st.sampled_from("abc"), st.sampled_from("abc"), st.integers(1, 4)), max_size=7)


DELTAS = st.dictionaries(st.sampled_from("abc"), st.integers(-6, 6))


def brute_force(moves: list[tuple[str, str, int]], delta: dict[str, int]) -> bool:
    def balances(chosen: tuple[bool, ...]) -> dict[str, int]:
        sums = dict.fromkeys("abc", 0)
        for take, (start, end, amount) in zip(chosen, moves, strict=True):
            if take:
                sums[start] -= amount
                sums[end] += amount
        return sums

    expected = {**dict.fromkeys("abc", 0), **delta}
    return any(balances(chosen) == expected for chosen in product((False, True), repeat=len(moves)))


@given(MOVES, DELTAS)
def test_search_agrees_with_brute_force(moves: list[tuple[str, str, int]], delta: dict[str, int]) -> None:
    assert explain(delta, moves) is brute_force(moves, delta)


def test_truncated_search_without_a_result_is_undecided() -> None:
    moves = [("c", "d", 3), ("a", "b", 1), ("a", "d", 1), ("c", "b", 1), ("d", "c", 1), ("b", "a", 3)]
    delta = {"a": -1, "b": 1, "c": -2, "d": 2}
    assert explain(delta, moves) is True
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(subset, "MAX_STATES", 0)
        assert explain(delta, moves) is None


@given(MOVES, DELTAS)
def test_truncated_search_is_never_wrong(moves: list[tuple[str, str, int]], delta: dict[str, int]) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(subset, "MAX_STATES", 0)
        assert explain(delta, moves) in (brute_force(moves, delta), None)


@given(st.lists(st.tuples(st.integers(0, 9), st.integers(0, 9), st.integers(1, 5)), max_size=120), st.data())
def test_actual_subset_is_never_rejected(moves: list[tuple[int, int, int]], data: st.DataObject) -> None:
    named = [(str(start), str(end), amount) for start, end, amount in moves]
    delta = {str(account): 0 for account in range(10)}
    for (start, end, amount), take in zip(named, data.draw(st.binary(min_size=120, max_size=120)), strict=False):
        if take % 2:
            delta[start] -= amount
            delta[end] += amount
    assert explain(delta, named) is not False
