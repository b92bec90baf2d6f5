"""When each RPC call is due, and how the lab grades it. The clock is ``time.monotonic``, which containers share.

A call counts from the time at which it was due. So a hypervisor that cannot send, because it is still reconnecting,
makes bad calls too.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from quorate.lab.checkers.failover import DEADLINE, SLOW, Grade, GradedRequest
from tests.bench.amqp_scale.settings import Settings

REAL_INTERVAL = 2 * DEADLINE
"""Seconds between the calls of a real hypervisor. A call blocks its thread, so it must be decided before the next."""

Answers = Mapping[int, Mapping[float, float]]
"""For each hypervisor, the time at which each answer arrived, by the time at which its call was due."""


@dataclass(frozen=True)
class Schedule:
    """The *hosts* take turns to make *rate* calls a second in all. Call number n is due at the time n / rate."""

    hosts: range
    rate: float

    def calls(self, since: float, until: float = math.inf) -> Iterator[tuple[int, float]]:
        """Yield the host and the due time of each call in that period."""
        number = math.ceil(since * self.rate)
        while (due := number / self.rate) < until:
            yield self.hosts[number % len(self.hosts)], due
            number += 1

    def latencies(self, answers: Answers, since: float, until: float) -> list[tuple[float, float]]:
        """Return the due time and the duration of each call in that period. An unanswered call lasts forever."""
        return [(due, answers[host].get(due, math.inf) - due) for host, due in self.calls(since, until)]

    def graded(self, answers: Answers, since: float, now: float) -> list[GradedRequest]:
        """Grade the calls since that time, except for those whose deadline has not passed yet."""
        return [_graded(due, seconds) for due, seconds in self.latencies(answers, since, now - DEADLINE)]


def schedules(settings: Settings) -> dict[str, Schedule]:
    """Return the schedule of each kind of hypervisor."""
    result = {"simulated": Schedule(range(settings.simulated), settings.rate)}
    if settings.real:
        result["real"] = Schedule(range(settings.simulated, settings.hypervisors), settings.real / REAL_INTERVAL)
    return result


def _graded(due: float, seconds: float) -> GradedRequest:
    if seconds > DEADLINE:
        return GradedRequest(due, due + DEADLINE, Grade.BAD)
    return GradedRequest(due, due + seconds, Grade.SLOW if seconds > SLOW else Grade.GOOD)
