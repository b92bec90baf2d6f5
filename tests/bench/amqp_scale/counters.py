"""Record the answers of the hypervisors, and derive recovery times from them. The clock is ``time.monotonic``."""

from __future__ import annotations

import itertools
import math
import re
import statistics
import traceback
from collections import Counter, defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

_IDENTIFIER = re.compile(r"[0-9a-f-]{32,}|hv\d+|<[\d.]+>")


@dataclass(frozen=True)
class Recovery:
    """How a group of *total* hypervisors recovered. Times are in seconds, or None if too few *answered*.

    Attributes:
        median_s: From the fault until half of them had answered a probe that was sent after the fault.
        all_s: The same, until all had.
        later_gap_s: The longest time without an answer from a hypervisor that had already recovered.
    """

    total: int
    answered: int
    median_s: float | None
    all_s: float | None
    later_gap_s: float | None


class EventLog:
    """Everything recorded during a run.

    Attributes:
        answers: For each hypervisor, when each answered probe was sent and when its answer arrived.
        casts: By the token of a cast, the hypervisors that received it.
        cancelled: How often a broker cancelled a simulated consumer, as it does when it deletes the queue.
        errors: The clients' connection errors. These are expected.
        defects: Errors of the benchmark itself.
        lag: For each load generator, the most seconds by which a timer was late.
    """

    def __init__(self) -> None:
        self.answers: dict[int, list[tuple[float, float]]] = defaultdict(list)
        self.casts: dict[str, set[int]] = defaultdict(set)
        self.cancelled = 0
        self.errors: Counter[str] = Counter()
        self.defects: Counter[str] = Counter()
        self.lag: dict[str, float] = {}

    def error(self, message: str) -> None:
        self.errors[_IDENTIFIER.sub("*", message)[:160]] += 1

    def crashed(self, error: BaseException) -> None:
        places = [f"{Path(each.filename).name}:{each.lineno}" for each in traceback.extract_tb(error.__traceback__)]
        self.defects[f"{type(error).__name__} in the benchmark ({', '.join(places[-3:])}): {error}"] += 1

    def lagged(self, generator: str, seconds: float) -> None:
        self.lag[generator] = max(seconds, self.lag.get(generator, 0.0))

    def answering(self, hosts: Sequence[int], since: float) -> int:
        """Count the *hosts* whose latest answer was to a probe sent after *since*."""
        return sum(sent >= since for host in hosts for sent, _ in self.answers[host][-1:])

    def latencies(self, since: float, until: float) -> list[float]:
        return [at - sent for answers in self.answers.values() for sent, at in answers if since <= sent < until]

    def recovery(self, hosts: Sequence[int], fault: float, since: float, now: float) -> Recovery:
        """Compute the recovery from a fault that began at *fault*, and was certainly in effect at *since*."""
        arrivals = [[at for sent, at in self.answers[host] if sent >= since] for host in hosts]
        first = [times[0] - fault if times else math.inf for times in arrivals]
        median, last = (None if math.isinf(each) else each for each in (statistics.median_low(first), max(first)))
        gaps = (later - earlier for times in arrivals for earlier, later in itertools.pairwise([*times, now]))
        return Recovery(
            total=len(hosts),
            answered=sum(map(bool, arrivals)),
            median_s=median,
            all_s=last,
            later_gap_s=max(gaps, default=None),
        )
