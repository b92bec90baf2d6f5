"""Remember the route of the sentinel's test messages beyond its connection and its process.

A broker that has lost its tables routes a new binding well, while OpenStack's older bindings stay lost. So only a
route that is older than the loss shows it, and only until that route's queue expires.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress

from quorate.agents.rabbitmq.server.cluster_status import is_probe_queue
from quorate.agents.rabbitmq.state import Marker
from quorate.lib.system.process import Process

DECLARED = "declared"
LOST = "lost"


def recorded_queue(marker: Marker) -> str:
    """Return the name of the queue that *marker* has, or ""."""
    return RouteRecord(marker, lambda: None).queue


class RouteRecord:
    """The last route, which is stored in *marker*. *main_process* returns the broker's Erlang VM.

    Attributes:
        queue: The name of the route's queue, or "" if none is known.
    """

    def __init__(self, marker: Marker, main_process: Callable[[], Process | None]) -> None:
        self._marker = marker
        self._main_process = main_process
        self.queue = ""
        self._process_start = ""
        self._state = DECLARED
        with suppress(OSError, ValueError):
            queue, process_start, state = marker.read().split()
            if is_probe_queue(queue):
                self.queue, self._process_start, self._state = queue, process_start, state

    def is_from_running_broker(self) -> bool:
        """Return whether the broker has not restarted since the route was declared. A restart loads new tables."""
        return bool(self.queue) and self._process_start == self._running_process_start()

    def is_lost(self) -> bool:
        """Return whether the running broker has lost the route."""
        return self._state == LOST and self.is_from_running_broker()

    def record_declaration(self, queue: str) -> None:
        self.queue = queue
        self._process_start = self._running_process_start()
        self._store(DECLARED)

    def record_loss(self) -> None:
        self._store(LOST)

    def _running_process_start(self) -> str:
        process = self._main_process()
        return str(process.start) if process else "unknown"

    def _store(self, state: str) -> None:
        self._state = state
        # A full /run must not end the checks. This object still has the values.
        with suppress(OSError):
            self._marker.write(f"{self.queue} {self._process_start} {state}")
