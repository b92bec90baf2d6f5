"""The part of the traffic loop that keeps a node with a lossy link from breaking Corosync's ring.

Corosync drops a silent node safely. But a node that gets only a few of its packets through can declare one healthy peer
failed, and the other healthy peer believes it. The healthy nodes then lose their quorum, and stop all services. That
takes the consensus timeout of almost 7 s after the ring has broken. :mod:`.decide.majority` decides before that to
*exclude* the node: all peers drop its Corosync packets, so that it is only silent.

The evidence is knet's own traffic: the share of its pings that get a pong. The pings of both sides continue during an
exclusion, so the number of dropped packets shows when the link has recovered.

Only a cluster with one link is measured. With a second link, knet moves away from the lossy link by itself.
"""

from __future__ import annotations

import math
import re
from collections import deque
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from time import monotonic
from typing import NamedTuple

from quorate.agents.common.engine import Request
from quorate.agents.sentinel.act.bans import COMMAND_TIMEOUT, LEASE
from quorate.agents.sentinel.background import Tasks
from quorate.agents.sentinel.decide.reports import RING, Target
from quorate.agents.sentinel.decide.rule import WINDOW
from quorate.agents.sentinel.observe.cmap import Cmap, MapName
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.lib.system.addresses import is_ipv6, lookup

TABLE = "inet quorate_ring"
DEFAULT_PORT = 5405
READING_INTERVAL = 0.9
MIN_PINGS = 8
"""Two intervals must have this many pings. The rendered ``knet_ping_interval`` gives ten."""
LOSSY = 0.4
RECOVERED = 0.8
"""A link is lossy if at most LOSSY of the pings are answered, and an excluded link until RECOVERED of them are."""
STALLED = 2.0
"""The ring is broken if Corosync has begun to form a new membership, and has had no token for this many seconds."""


class Pings(NamedTuple):
    """The counters of one link: the pings *sent*, the *pongs* for them, and all pings and pongs *received*."""

    sent: int
    pongs: int
    received: int


@dataclass(frozen=True, kw_only=True)
class Reading:
    """Corosync's counters at the monotonic time *at*. *gathers* counts its attempts to form a membership."""

    at: float
    gathers: int
    token_age: float
    links: Mapping[str, Pings]


def is_lossy(earlier: Pings, later: Pings, *, is_excluded: bool) -> bool:
    """Return whether a link has lost most packets between two readings. A silent link is lossy only if excluded."""
    sent, pongs, received = (new - old for new, old in zip(later, earlier, strict=True))
    if is_excluded:
        # The dropped packets cannot be told apart. The peer sends as many pings as this node, and the rest are pongs.
        return sent < MIN_PINGS or received - sent < RECOVERED * sent
    return sent >= MIN_PINGS and received > 0 and pongs <= LOSSY * sent


def ruleset(address: str, port: int) -> str:
    """Return the nft commands that drop and count the packets from *address* to UDP *port* for another LEASE."""
    ip, kind = ("ip6", "ipv6_addr") if is_ipv6(address) else ("ip", "ipv4_addr")
    return f"""add table {TABLE}
        add counter {TABLE} dropped
        add set {TABLE} excluded {{ type {kind}; flags timeout; timeout {LEASE}s; }}
        add chain {TABLE} input {{ type filter hook input priority -10; }}
        flush set {TABLE} excluded
        flush chain {TABLE} input
        add element {TABLE} excluded {{ {address} }}
        add rule {TABLE} input {ip} saddr @excluded udp dport {port} counter name dropped drop
    """


class RingKeeper:
    """Measures Corosync's links, and carries out an exclusion. Not thread-safe. All I/O is in the background.

    Corosync answers no request while its services synchronise after a change of the membership. If the ring breaks at
    that time, the last readings stay in force for WINDOW.
    """

    def __init__(self, cluster: Cluster, tasks: Tasks) -> None:
        self._cluster = cluster
        self._tasks = tasks
        self._statistics = Cmap(MapName.STATISTICS)
        self._configuration = Cmap(MapName.CONFIGURATION)
        self._readings: deque[Reading] = deque(maxlen=round(WINDOW) + 1)
        self._endpoints: Mapping[str, tuple[str, int]] = {}
        self._excluded = ""

    def delays(self, node_ids: Mapping[str, str]) -> dict[Target, float]:
        """Return infinity for each peer with a lossy link, and 0 for the others. *node_ids* are the peers' ids."""
        self._tasks.start("read Corosync's counters", partial(self._read, node_ids), interval=READING_INTERVAL)
        lossy = {self._excluded: True} if self._excluded else {}
        if readings := self._recent_readings():
            earlier, later = readings[-3].links, readings[-1].links
            for node in earlier.keys() & later.keys():
                lossy[node] = is_lossy(earlier[node], later[node], is_excluded=node == self._excluded)
        return {Target(node, RING, Request.REPLICATION): math.inf if lossy[node] else 0.0 for node in lossy}

    def is_broken(self) -> bool:
        """Return whether Corosync is trying in vain to form a membership."""
        if not (readings := self._recent_readings()):
            return False
        first, last = readings[0], readings[-1]
        has_no_token = last.gathers > first.gathers and last.token_age >= STALLED
        return has_no_token or monotonic() - last.at >= READING_INTERVAL + STALLED

    def exclude(self, node: str) -> None:
        """Drop the Corosync packets of *node*, or of no node if it is "". Call this at least once a second."""
        if node or self._excluded:
            interval = LEASE / 5 if node == self._excluded else 0.1
            self._tasks.start(
                f"exclude {node or 'no node'} from Corosync", partial(self._load, node), interval=interval
            )

    def _recent_readings(self) -> list[Reading]:
        readings = list(self._readings)
        return readings if len(readings) >= 3 and monotonic() - readings[-1].at < WINDOW else []

    def _read(self, node_ids: Mapping[str, str]) -> None:
        number = self._statistics.number
        # The thread that follows the membership already logs an absent Corosync.
        with suppress(OSError):
            links = {}
            for node, node_id in node_ids.items():
                if number(f"stats.knet.node{node_id}.link1.enabled"):
                    return
                link = f"stats.knet.node{node_id}.link0"
                pongs = number(f"{link}.rx_pong_packets")
                received = self._dropped() if node == self._excluded else pongs + number(f"{link}.rx_ping_packets")
                links[node] = Pings(number(f"{link}.tx_ping_packets"), pongs, received)
            gathers = number("stats.srp.gather_entered")
            token_age = number("stats.srp.time_since_token_last_received") / 1000
            self._readings.append(Reading(at=monotonic(), gathers=gathers, token_age=token_age, links=links))
            if self._endpoints.keys() != node_ids.keys():
                self._endpoints = self._read_endpoints(node_ids)

    def _read_endpoints(self, node_ids: Mapping[str, str]) -> dict[str, tuple[str, int]]:
        """Return the IP address and the UDP port of each peer's Corosync."""
        configuration = self._configuration
        port = configuration.number("totem.interface.0.mcastport") or DEFAULT_PORT
        addresses: dict[str, str] = {}
        while address := configuration.text(f"nodelist.node.{len(addresses)}.ring0_addr"):
            addresses[str(configuration.number(f"nodelist.node.{len(addresses)}.nodeid"))] = address
        return {node: (lookup(addresses[each])[0], port) for node, each in node_ids.items() if each in addresses}

    def _dropped(self) -> int:
        listing = self._cluster.output(["nft", "list", "counter", *TABLE.split(), "dropped"], COMMAND_TIMEOUT)
        return sum(map(int, re.findall(r"packets (\d+)", listing)))

    def _load(self, node: str) -> None:
        self._cluster.load_rules(
            ruleset(*self._endpoints[node]) if node else f"add table {TABLE}\ndelete table {TABLE}"
        )
        if node != self._excluded:
            self._excluded = node
            self._readings.clear()
