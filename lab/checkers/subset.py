"""Decide whether a subset of transfers produces a given change of balances.

This is a multi-dimensional subset sum problem. The search is exact for small inputs and reports "undecided" when it has
to be truncated.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import islice

Move = tuple[str, str, int]
"""A transfer of the bank workload: source account, destination account, amount."""

MAX_MOVES = 400
"""With more transfers than this, the search is not attempted."""
MAX_STATES = 50_000
"""Number of balance vectors to examine before the search is truncated."""


def explain(delta: Mapping[str, int], moves: Sequence[Move]) -> bool | None:
    """Return whether a subset of *moves* changes the balances by exactly *delta*, or None if undecided."""
    accounts = sorted({*delta, *(end for start, to, _ in moves for end in (start, to))})
    index = {account: i for i, account in enumerate(accounts)}
    target = tuple(delta.get(account, 0) for account in accounts)
    # Finish one account after another, so that impossible states are pruned early.
    steps = sorted((min(index[a], index[b]), max(index[a], index[b]), index[a], index[b], n) for a, b, n in moves)
    all_sums = [_SubsetSums() for _ in accounts]
    for *_, start, end, amount in steps:
        all_sums[start], all_sums[end] = all_sums[start].plus(-amount), all_sums[end].plus(amount)
    if not all(sums.has(value) for sums, value in zip(all_sums, target, strict=True)):
        return False
    if len(steps) > MAX_MOVES:
        return None
    # remaining[i]: the changes that the moves after step i can still make to the two accounts of step i.
    sums, remaining = [_SubsetSums() for _ in accounts], []
    for *_, start, end, amount in reversed(steps):
        remaining.append((sums[start], sums[end]))
        sums[start], sums[end] = sums[start].plus(-amount), sums[end].plus(amount)
    remaining.reverse()
    limit = max(1, MAX_STATES // (len(steps) + 1))
    states, exhaustive = {target}, True
    for (*_, start, end, amount), (source_sums, destination_sums) in zip(steps, remaining, strict=True):
        next_states: set[tuple[int, ...]] = set()
        for state in states:
            applied = list(state)
            applied[start] += amount
            applied[end] -= amount
            for after in (state, tuple(applied)):
                if source_sums.has(after[start]) and destination_sums.has(after[end]):
                    next_states.add(after)
        if len(next_states) > limit:
            next_states, exhaustive = set(islice(next_states, limit)), False
        states = next_states
    # After the last step, pruning leaves only states in which no difference remains.
    if states:
        return True
    return False if exhaustive else None


class _SubsetSums:
    """The subset sums of some amounts, as a bit set: bit ``sum + offset`` is set if *sum* is possible."""

    __slots__ = ("_bits", "_offset")

    def __init__(self, bits: int = 1, offset: int = 0) -> None:
        self._bits, self._offset = bits, offset

    def plus(self, amount: int) -> _SubsetSums:
        """Return the sums that are possible with *amount* as an additional element."""
        return _SubsetSums(self._bits | self._bits << abs(amount), self._offset + max(0, -amount))

    def has(self, total: int) -> bool:
        index = total + self._offset
        return index >= 0 and bool(self._bits >> index & 1)
