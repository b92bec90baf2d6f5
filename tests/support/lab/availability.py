"""Poll a service's client port to find out when it starts responding."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.services import Service


class Availability:
    """For each node, the time since which the service has responded without interruption."""

    def __init__(self, nodes: Sequence[str]) -> None:
        self._since: dict[str, float | None] = dict.fromkeys(nodes)

    def record(self, node: str, responded: bool) -> None:
        if not responded:
            self._since[node] = None
        elif self._since[node] is None:
            self._since[node] = time.time()

    def unresponsive_nodes(self) -> list[str]:
        return [node for node, since in self._since.items() if since is None]

    def available_since(self) -> float:
        """Return the Unix time at which the last node started responding, or 0 if none has."""
        return max((since or 0.0 for since in self._since.values()), default=0.0)


@contextmanager
def poll_service(
    lab: ClusterUnderTest,
    service: Service,
    nodes: Sequence[str],
    interval: float,
    timeout: float,
    *,
    until_up: bool = False,
) -> Iterator[Availability]:
    """Connect to *service* on each node every *interval* seconds, in background threads.

    Each attempt may take *timeout* seconds. With *until_up*, polling of a node stops at its first response.
    """
    availability = Availability(nodes)
    stopped = threading.Event()

    def poll(node: str, address: str) -> None:
        while not stopped.wait(interval):
            responded = not service.connection_problem(address, timeout, lab.ca_file)
            availability.record(node, responded)
            if responded and until_up:
                return

    with ThreadPoolExecutor(len(nodes)) as pool:
        try:
            for node in nodes:
                pool.submit(poll, node, lab.address(node))
            yield availability
        finally:
            stopped.set()
