"""Keep the readings of :mod:`quorate.agents.capacity` for the metrics."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import TYPE_CHECKING

from quorate.agents.capacity import Reading, Unmeasured, measure
from quorate.agents.sentinel.background import Tasks
from quorate.lib.ocf import Log
from quorate.lib.ocf.agent import Agent
from quorate.lib.ocf.watch_records import WatchRecord

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

# Seconds for which the readings are cached.
LIFETIME = 120.0


class Capacity:
    """Caches the capacity readings for the metrics.

    A thread renews the readings after a scrape, so that a hung disk cannot block the event loop.
    """

    def __init__(self, host: Host, log: Log, create_agent: Callable[[WatchRecord, str], Agent | None]) -> None:
        self._host = host
        self._create_agent = create_agent
        self._readings: list[Reading | Unmeasured] = []
        self._instances: set[str] = set()
        self._expires = 0.0
        self._tasks = Tasks(log)

    def readings(self, records: Iterable[WatchRecord]) -> list[Reading | Unmeasured]:
        """Return the last readings. If they are old or lack one of *records*, begin to renew them."""
        readings = self._readings
        ours = {record.instance: record for record in records if record.agent}
        if self._host.clock.monotonic() >= self._expires or not self._instances.issuperset(ours):
            self._tasks.start("measure the capacity", partial(self._read, ours))
        return readings

    def _read(self, records: Mapping[str, WatchRecord]) -> None:
        self._instances = set(records)
        self._expires = self._host.clock.monotonic() + LIFETIME
        agents = (self._create_agent(record, "metrics") for record in records.values())
        self._readings = list(measure([agent for agent in agents if agent]))
