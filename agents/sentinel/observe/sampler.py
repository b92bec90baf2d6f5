"""Collect all of this node's measurements, four times a second."""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Mapping
from functools import partial
from typing import Any

from quorate.agents.common.engine import Engine, Request
from quorate.agents.sentinel.background import Tasks
from quorate.agents.sentinel.decide.reports import NEVER, Lateness, Target
from quorate.agents.sentinel.decide.rule import LATE, Window, tolerated
from quorate.agents.sentinel.observe.probes import INTERVAL, Probes
from quorate.agents.sentinel.observe.retransmissions import Retransmissions
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.lib.ocf import Log

RECORDED_SAMPLES = 480
"""The number of samples in a recording, which covers two minutes."""


class Sampler:
    """Takes the samples. Only :meth:`recording` is thread-safe. *scale* is the parameter ``time_scale``.

    Attributes:
        probes: The probes, to which the caller passes the plans.
    """

    def __init__(self, cluster: Cluster, log: Log, scale: float) -> None:
        self.probes = Probes(log)
        self._scale = scale
        self._tasks = Tasks(log)
        self._window = Window(scale)
        self._retransmissions = Retransmissions(cluster)
        self._recorded: deque[tuple[float, float, Mapping[Target, float]]] = deque(maxlen=RECORDED_SAMPLES)
        self._sampled_at = NEVER
        self._counts_from = NEVER

    def sample(
        self,
        now: float,
        engines: Mapping[str, Engine],
        addresses: Mapping[str, str],
        further: Mapping[Target, float],
        tolerances: Mapping[str, float],
    ) -> dict[Target, Lateness]:
        """Take one sample, and return the lateness of all targets.

        Args:
            engines: The engines of the local members, by service.
            addresses: The IP address of each peer.
            further: The delays that no probe measures.
            tolerances: The result of :func:`.rule.tolerances`.
        """
        elapsed = now - self._sampled_at
        self._sampled_at = now
        if elapsed > INTERVAL + LATE * self._scale:
            # This sentinel itself has stalled. Ignore the time until now, in which its requests would wrongly seem
            # late.
            self._counts_from = now
            elapsed = 0.0
        if self._retransmissions.needs_measuring(now):
            ports = {service: engine.replication_ports for service, engine in engines.items()}
            nodes = {address: node for node, address in addresses.items()}
            measure = partial(self._retransmissions.measure, ports, nodes)
            # A busy host retransmits all the time, and listing its sockets for every sample would add to its load.
            interval = 0.0 if self._retransmissions.lossy else 1.5 * INTERVAL
            self._tasks.start("count the retransmissions", measure, interval=interval)
        delays = tolerated({**further, **self.probes.delays(now, self._counts_from)}, tolerances)
        for service, engine in engines.items():
            for node in addresses.keys() & engine.nodes if engine.replication_ports else ():
                link = Target(node, service, Request.REPLICATION)
                delays[link] = math.inf if link in self._retransmissions.lossy else delays.get(link, 0.0)
        self._recorded.append((now, elapsed, delays))
        return self._window.add(now, elapsed, delays)

    def recording(self) -> dict[str, Any]:
        """Return the recent samples as JSON data, from which the rule can be run again.

        ``targets`` has the fields of each target. Each of the ``samples`` has its time, the seconds that it stands for,
        and each target's delay in milliseconds, divided by its service's tolerance. That is null if it is unknown, and
        9999 for a failure.
        """
        recorded = list(self._recorded)
        targets = sorted({target for _, _, delays in recorded for target in delays})
        return {
            "targets": [[node, service, request.name, address] for node, service, request, address in targets],
            "samples": [
                [round(at, 2), round(elapsed, 2), [_milliseconds(delays.get(target)) for target in targets]]
                for at, elapsed, delays in recorded
            ],
        }


def _milliseconds(delay: float | None) -> int | None:
    return None if delay is None else round(min(1000 * delay, 9999))
