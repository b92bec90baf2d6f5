"""Check that ``quorate status`` was not OK while a client kept failing."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from operator import attrgetter

from quorate.lab.checkers.base import VALID, Verdict, quote, too_slow
from quorate.lab.checkers.failover import DEADLINE, Grade, GradedRequest, judged_requests
from quorate.lab.history import STATUS, History

WINDOW = 10.0
"""Seconds for which a client may fail before the status must show it."""
_BAD_SHARE = 0.1
_MARGIN = 5.0
"""Seconds before and after the window in which a request must be bad too. Otherwise the failure was shorter."""


@dataclass(frozen=True)
class FalseGreen:
    """Invalid if a sample is OK although a tenth of one client's requests has been bad for :data:`WINDOW`.

    The clients on the affected node count too, unless a reboot of that node has ended those clients.

    Attributes:
        workloads: The workloads whose clients are judged.
        per_node, deadline: See :func:`quorate.lab.checkers.failover.judged_requests`.
    """

    workloads: tuple[str, ...]
    per_node: frozenset[str] = frozenset()
    deadline: float = DEADLINE
    name: str = "status"

    def check(self, history: History) -> Verdict:
        samples = history.all(STATUS)
        healthy = [sample for sample in samples if sample.detail["healthy"]]
        metrics = {"samples": len(samples), "healthy samples": len(healthy)}
        for client, requests in self._clients(history) if healthy else ():
            for sample in healthy:
                began = sample.detail["began"]
                window = _between(requests, began - WINDOW, began)
                bad = _bad(window)
                had_begun = _bad(_between(requests, began - WINDOW - _MARGIN, began - WINDOW))
                went_on = _bad(_between(requests, sample.t, sample.t + _MARGIN))
                if bad and len(bad) >= _BAD_SHARE * len(window) and had_begun and went_on:
                    message = (
                        f"the status was OK while {len(bad)} of the {len(window)} requests of {client} "
                        f"in the last {WINDOW:g} s were bad"
                    )
                    offending = quote([request.op for request in bad if request.op])
                    return Verdict(self.name, *too_slow(history, message), metrics, offending)
        if not samples:
            return Verdict(self.name, VALID, "no client failed for long enough to sample the status", metrics)
        return Verdict(self.name, VALID, f"no false OK in {len(samples)} samples", metrics)

    def _clients(self, history: History) -> Iterator[tuple[str, list[GradedRequest]]]:
        """Yield the title and the requests of each client."""
        for workload in self.workloads:
            by_machine = judged_requests(
                history, workload, deadline=self.deadline, per_node=workload in self.per_node, everywhere=True
            )
            for machine, requests in by_machine.items():
                if machine not in (history.rebooted or ()):
                    yield f"{workload} on {machine}" if machine else workload, requests


def _between(requests: Sequence[GradedRequest], start: float, end: float) -> Sequence[GradedRequest]:
    first, last = (bisect_left(requests, edge, key=attrgetter("start")) for edge in (start, end))
    return requests[first:last]


def _bad(requests: Sequence[GradedRequest]) -> list[GradedRequest]:
    return [request for request in requests if request.grade == Grade.BAD]
