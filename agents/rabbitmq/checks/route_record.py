"""Remember the route of the sentinel's test messages beyond its connection and its process.

After a broker has lost its tables, new bindings work, but OpenStack's older bindings stay lost. So the check detects
the loss only with a route that was declared earlier, and only until that route's queue expires.
"""

from __future__ import annotations

from contextlib import suppress

from quorate.agents.rabbitmq.server.cluster_status import is_probe_queue
from quorate.agents.rabbitmq.state import Marker
from quorate.lib.ocf.supervised import Processes

DECLARED = "declared"
LOST = "lost"


def recorded_queue(marker: Marker) -> str:
    """Return the name of the queue that is stored in *marker*, or ""."""
    queue, _, _ = _read_record(marker)
    return queue


def _read_record(marker: Marker) -> tuple[str, str, str]:
    """Return the queue's name, the start time of the broker that declared it, and the route's state."""
    with suppress(OSError, ValueError):
        queue, process_start, state = marker.read().split()
        if is_probe_queue(queue):
            return queue, process_start, state
    return "", "", DECLARED


class RouteRecord:
    """The last route, which is stored in *marker*. The main one of *processes* is the broker's Erlang VM.

    Attributes:
        queue: The name of the route's queue, or "" if none is known.
    """

    def __init__(self, marker: Marker, processes: Processes) -> None:
        self._marker = marker
        self._processes = processes
        self.queue, self._process_start, self._state = _read_record(marker)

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
        process = self._processes.main()
        return str(process.start) if process else "unknown"

    def _store(self, state: str) -> None:
        self._state = state
        # A full /run must not end the checks. This object still has the values.
        with suppress(OSError):
            self._marker.write(f"{self.queue} {self._process_start} {state}")
