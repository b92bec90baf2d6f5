"""Record the answers of the hypervisors, and their errors. The clock is ``time.monotonic``."""

from __future__ import annotations

import re
import traceback
from collections import Counter, defaultdict
from collections.abc import Sequence
from pathlib import Path

_IDENTIFIER = re.compile(r"[0-9a-f-]{32,}|hv\d+|<[\d.]+>")


class EventLog:
    """Everything recorded during a run.

    Attributes:
        answers: For each hypervisor, the time at which each answer arrived, by the time at which its call was due.
        casts: By the token of a cast, the hypervisors that received it.
        disconnections: How often a simulated hypervisor or a conductor lost a connection.
        errors: The clients' connection errors. These are expected.
        defects: Errors of the benchmark itself.
        lag: For each load generator, the most seconds by which a timer was late.
    """

    def __init__(self) -> None:
        self.answers: dict[int, dict[float, float]] = defaultdict(dict)
        self.casts: dict[str, set[int]] = defaultdict(set)
        self.disconnections = 0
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

    def silent(self, hosts: Sequence[int], since: float) -> list[int]:
        """Return the *hosts* that have no answer to any call that was due after *since*."""
        return [host for host in hosts if max(self.answers[host], default=0.0) < since]
