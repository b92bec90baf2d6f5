"""How long keystone has no answer when the database on its own node, the one that takes all queries, is killed."""

from __future__ import annotations

import statistics
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import pairwise

from quorate.lab.cluster import health, sentinels
from quorate.lab.cluster.lab import Lab
from quorate.lab.faults.process import Processes
from quorate.lab.services import service
from quorate.lab.workloads.base import Endpoint
from quorate.lab.workloads.http import Http
from quorate.lab.workloads.identity import PORT, admin_token

ROUNDS = 5
WATCHED = 8.0
"""Seconds of requests around a kill: more than Galera's own patience with a dead member."""


def of_keystone(lab: Lab, database: str) -> float:
    """The longest time (s) between two answers around a kill of the service *database*: the median of some kills."""
    node, killed, token = lab.nodes[0], service(database), admin_token(lab)
    place = Endpoint(node, lab.address(node))
    gaps = []
    for _ in range(ROUNDS):
        sentinels.await_watching(lab, instances=[database])
        _longest_gap(place, token, 2.0)  # a worker's first requests are slow
        with ThreadPoolExecutor(1) as pool:
            gap = pool.submit(_longest_gap, place, token, WATCHED)
            time.sleep(1)
            Processes(killed.user, killed.commands).send_signal(lab, node, "KILL", respawn_window=0)
        gaps.append(gap.result())
        health.wait_serving(lab)
        lab.cleanup()
        health.wait_serving(lab)
        # Its pool keeps the connections that went to another node meanwhile, where the next kill would not hurt.
        lab.exec(node, ["crm_resource", "--restart", "--resource", "keystone-clone", "--node", node], timeout=120)
        health.wait_serving(lab)
    print(f"keystone without {database}: no answer for {', '.join(f'{gap:.2f}' for gap in gaps)} s")
    return statistics.median(gaps)


def _longest_gap(place: Endpoint, token: str, seconds: float) -> float:
    """Asked without a pause, for a list: keystone keeps none in its cache."""
    answered = [time.monotonic()]
    while time.monotonic() < answered[0] + seconds:
        # To a request whose query is cut short keystone says nothing at all.
        with suppress(ConnectionError):
            if Http(PORT).request(place, "GET", "/v3/roles", 30, {"X-Auth-Token": token}).status == 200:
                answered.append(time.monotonic())
    return max(later - earlier for earlier, later in pairwise([*answered, time.monotonic()]))
