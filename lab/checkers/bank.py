"""Check that bank transfers conserve the total and that all nodes end with the same balances."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise

from quorate.lab.checkers.base import Verdict
from quorate.lab.checkers.subset import Move, explain
from quorate.lab.checkers.violations import LATE_EFFECT_WINDOW, Violations, conclude, low_traffic_reason, nodes_to_read
from quorate.lab.history import FAIL, INFO, OK, History, Op


@dataclass(frozen=True)
class BankChecker:
    """Checks ``transfer`` [from, to, amount] and ``read``, which returns {account: balance}.

    The accounts start with equal shares of *total*. Every node needs a final read.

    Violations:
        total: A read does not sum to *total*.
        accounts: A read has missing or unknown accounts.
        negative: A balance is below zero and *overdraft* is false.
        diverged: Final reads differ between nodes.
        unexplained: No subset of the indeterminate transfers produces the final balances.
    """

    workload: str
    total: int
    accounts: int
    overdraft: bool = False
    late_effect_window: float = LATE_EFFECT_WINDOW

    @property
    def name(self) -> str:
        return self.workload

    def check(self, history: History) -> Verdict:
        if self.total % self.accounts:
            raise ValueError(f"total balance {self.total} is not divisible by the number of accounts ({self.accounts})")
        ops = history.of(self.workload)
        transfers = [op for op in ops if op.f == "transfer" and op.outcome != FAIL]
        reads = [op for op in ops if op.f == "read" and op.outcome == OK]
        violations = Violations(
            {
                "total": f"reads do not sum to {self.total}",
                "accounts": "reads have missing or unknown accounts",
                "negative": "reads have a negative balance",
                "diverged": "final reads differ from another node's",
                "unexplained": "final balances do not match the transfers",
            }
        )
        used = {target for op in transfers for target in _move(op)[:2]}
        complete = (op.result.keys() for op in reads if len(op.result) == self.accounts and op.result.keys() >= used)
        names = next(complete, None)
        plausible: list[Op] = []
        for op in reads:
            if op.result.keys() != names:
                violations.add("accounts", f"its {len(op.result)} accounts are not the expected ones", op)
            elif sum(op.result.values()) != self.total:
                violations.add("total", f"the sum is {sum(op.result.values())}", op)
            elif not self.overdraft and min(op.result.values()) < 0:
                violations.add("negative", f"{min(op.result.values())} in an account", op)
            else:
                plausible.append(op)
        # The last final read of each node, in time order.
        final = sorted({op.node: op for op in plausible if op.final}.values(), key=lambda op: op.began)
        undecided = 0
        for earlier, later in pairwise(final):
            late = [op for op in transfers if op.ended + self.late_effect_window >= earlier.began]
            if earlier.result != later.result:
                undecided += 1
                if explain(_difference(earlier, later), [_move(op) for op in late]) is False:
                    undecided -= 1
                    violations.add("diverged", f"{earlier.node} and {later.node} differ", earlier, later)
        for op in {tuple(sorted(op.result.items())): op for op in final}.values():
            explained = self._explained(op, transfers)
            undecided += explained is None
            if explained is False:
                violations.add("unexplained", f"the balances on {op.node}", op)
        succeeded = sum(op.outcome == OK for op in transfers)
        unread = [node for node in nodes_to_read(history, final) if node not in {op.node for op in final}]
        metrics = {
            "transfers": succeeded,
            "indeterminate transfers": len(transfers) - succeeded,
            "reads": len(reads),
            "nodes read": len(final),
        }
        inconclusive = (
            low_traffic_reason(history, self.workload),
            "" if succeeded else "no transfer succeeded",
            "" if final and not unread else f"no final read from {', '.join(unread) or 'any node'}",
            f"{undecided} final reads cannot be verified: indeterminate transfers may explain them"
            if undecided
            else "",
        )
        success_message = (
            f"{len(reads)} reads sum to {self.total}; {len(final)} nodes agree after {succeeded} transfers"
        )
        return conclude(self.name, violations, inconclusive, success_message, metrics)

    def _explained(self, read: Op, transfers: Sequence[Op]) -> bool | None:
        """Return whether the transfers can produce *read*, or None if the search is too expensive."""
        delta = {account: balance - self.total // self.accounts for account, balance in read.result.items()}
        optional: list[Move] = []
        for op in transfers:
            source, target, amount = _move(op)
            if op.outcome == INFO or op.ended >= read.began:
                if op.began <= read.ended:
                    optional.append((source, target, amount))
            else:
                delta[source] += amount
                delta[target] -= amount
        return explain(delta, optional)


def _move(op: Op) -> Move:
    # Accounts are strings in read results, because they are JSON object keys.
    source, target, amount = op.value
    return str(source), str(target), amount


def _difference(earlier: Op, later: Op) -> dict[str, int]:
    return {account: balance - earlier.result[account] for account, balance in later.result.items()}
