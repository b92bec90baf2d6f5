"""Measure Keystone's downtime when the active database server, on the same node, is killed."""

from __future__ import annotations

import statistics
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import pairwise

from quorate.lab.cluster import health
from quorate.lab.cluster.clients import Endpoint
from quorate.lab.docker.lab import Lab
from quorate.lab.faults.process import Processes, SignalName
from quorate.lab.faults.roles import Role
from quorate.lab.faults.selection import node_at
from quorate.lab.services import service
from quorate.lab.workloads.http import Http
from quorate.lab.workloads.identity import PORT, admin_token
from tests.support.lab import sentinels

ROUNDS = 5
OBSERVATION_PERIOD = 8.0
"""Seconds of requests around each kill. Longer than Galera's default evs.suspect_timeout."""


def measure_keystone(lab: Lab, database: str) -> float:
    """Kill the service *database* several times. Return the median of the longest gaps between responses (s)."""
    killed = service(database)
    token = admin_token(lab)
    gaps = []
    for _ in range(ROUNDS):
        node = node_at(lab, Role.WRITER)
        endpoint = Endpoint.of(lab, node)
        sentinels.await_watching(lab, instances=[database])
        _longest_gap(endpoint, token, 2.0)  # a worker's first requests are slow
        with ThreadPoolExecutor(1) as pool:
            gap = pool.submit(_longest_gap, endpoint, token, OBSERVATION_PERIOD)
            time.sleep(1)
            Processes(killed.user, killed.commands).send_signal(lab, node, SignalName.KILL, respawn_window=0)
        gaps.append(gap.result())
        health.wait_serving(lab)
        lab.cleanup()
        health.wait_serving(lab)
    print(f"keystone without {database}: no answer for {', '.join(f'{gap:.2f}' for gap in gaps)} s")
    return statistics.median(gaps)


def _longest_gap(endpoint: Endpoint, token: str, seconds: float) -> float:
    """List roles continuously, which Keystone does not cache. Return the longest gap between responses (s)."""
    answered = [time.monotonic()]
    while time.monotonic() < answered[0] + seconds:
        # Keystone closes the connection without a response if its query is interrupted.
        with suppress(ConnectionError):
            if Http(PORT).request(endpoint, "GET", "/v3/roles", 30, headers={"X-Auth-Token": token}).status == 200:
                answered.append(time.monotonic())
    return max(later - earlier for earlier, later in pairwise([*answered, time.monotonic()]))
