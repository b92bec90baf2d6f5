"""The part of the traffic loop that measures Corosync's links, and keeps a lossy node from breaking the ring.

Corosync drops a silent node safely. But a node that gets only a few of its packets through can declare one healthy peer
failed, and the other healthy peer believes it. The healthy nodes then lose their quorum, and stop all services. That
takes the consensus timeout of almost 7 s after the ring has broken. :mod:`.decide.majority` decides before that to
*exclude* the node: all peers drop its Corosync packets, so that it is only silent.

The evidence is knet's own traffic: the share of its pings that get a pong. The pings of both sides continue during an
exclusion, so the number of dropped packets shows when the link has recovered.

Only a cluster with one link excludes a node. With a second link, knet moves away from the lossy link by itself.
"""

from __future__ import annotations

import math
import re
from collections import deque
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from time import monotonic
from typing import NamedTuple

from quorate.agents.common.engine import Request
from quorate.agents.sentinel.act.bans import COMMAND_TIMEOUT
from quorate.agents.sentinel.background import Tasks
from quorate.agents.sentinel.decide.reports import NEVER, RING, Target
from quorate.agents.sentinel.decide.rule import WINDOW
from quorate.agents.sentinel.observe.cmap import Cmap, MapName
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.lib.system.addresses import is_ipv6, lookup

TABLE = "inet quorate_ring"
DEFAULT_PORT = 5405
LEASE = 5
"""Seconds until the kernel ends an exclusion. The peers of a killed sentinel end theirs after about the same time."""
READING_INTERVAL = 0.9
ENDPOINTS_INTERVAL = 10.0
MIN_PINGS = 8
"""Two intervals must have this many pings. The rendered ``knet_ping_interval`` gives ten."""
LOSSY = 0.4
RECOVERED = 0.8
"""A link is lossy if at most LOSSY of the pings are answered, and an excluded link until RECOVERED of them are."""
STALLED = 2.0
"""The ring is broken if Corosync has begun to form a new membership, and has had no token for this many seconds."""
_REMOVAL = f"add table {TABLE}\ndelete table {TABLE}\n"


class Pings(NamedTuple):
    """The counters for one peer: the pings *sent*, the *pongs* for them, and all pings and pongs *received*.

    With two links, only the pongs are counted.
    """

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


def recent_periods(readings: Sequence[Reading], node: str, now: float) -> list[tuple[Pings, Pings]]:
    """Return the counters of *node* at the start and the end of each period by which its link is to be judged.

    That is normally the last period of two intervals. But Corosync answers no request while its services synchronise,
    and the ring can break at that time. For WINDOW, the link then keeps a fault that it had in each of the last three
    periods. A single lossy period says nothing, because a node's Corosync may just have started.
    """
    age = now - readings[-1].at if readings else math.inf
    counters = [reading.links[node] for reading in readings if node in reading.links]
    needed = 3 if age < 2 * READING_INTERVAL else 5
    if age >= WINDOW or len(counters) < needed:
        return []
    return list(zip(counters[-needed:-2], counters[2 - needed :], strict=True))


def is_broken(readings: Sequence[Reading], now: float) -> bool:
    """Return whether Corosync is trying in vain to form a membership, or to synchronise its services."""
    if not readings:
        return False
    first, last = readings[0], readings[-1]
    has_no_token = last.gathers > first.gathers and last.token_age >= STALLED
    return has_no_token or now - last.at >= READING_INTERVAL + STALLED


def is_silent(earlier: Pings, later: Pings) -> bool:
    """Return whether a peer that has once answered has answered no ping between two readings."""
    return 0 < earlier.pongs == later.pongs


def is_lossy(earlier: Pings, later: Pings, *, is_excluded: bool) -> bool:
    """Return whether a link has lost most packets between two readings. A silent link is lossy only if excluded."""
    sent, pongs, received = (new - old for new, old in zip(later, earlier, strict=True))
    if is_excluded:
        # The count has both pings and pongs. The peer sends as many pings as this node, so the rest are pongs.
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
    """Measures Corosync's links, and carries out an exclusion. Not thread-safe. Only :meth:`close` blocks."""

    def __init__(self, cluster: Cluster, tasks: Tasks) -> None:
        self._cluster = cluster
        self._tasks = tasks
        self._statistics = Cmap(MapName.STATISTICS)
        self._configuration = Cmap(MapName.CONFIGURATION)
        self._readings: deque[Reading] = deque(maxlen=round(WINDOW) + 1)
        self._endpoints: Mapping[str, tuple[str, int]] = {}
        self._excluded = ""
        self._renewed_at = NEVER

    def delays(self, node_ids: Mapping[str, str], members: Collection[int]) -> dict[Target, float]:
        """Return whether each peer's link is lossy (REPLICATION) or silent (HEARTBEAT), as a delay of 0 or infinity.

        *node_ids* are the peers' ids, and *members* are the ids in Corosync's last membership.
        """
        self._tasks.start("read Corosync's counters", partial(self._read, node_ids), interval=READING_INTERVAL)
        self._tasks.start("read Corosync's nodes", partial(self._read_endpoints, node_ids), interval=ENDPOINTS_INTERVAL)
        readings = list(self._readings)
        delays = {}
        for node, node_id in node_ids.items():
            periods = recent_periods(readings, node, monotonic())
            is_excluded = node == self._excluded
            lossy = all(is_lossy(*period, is_excluded=is_excluded) for period in periods) if periods else is_excluded
            silent = bool(periods) and node_id in map(str, members) and all(is_silent(*period) for period in periods)
            delays[Target(node, RING, Request.REPLICATION)] = math.inf if lossy else 0.0
            delays[Target(node, RING, Request.HEARTBEAT)] = math.inf if silent else 0.0
        return delays

    def is_broken(self) -> bool:
        """See :func:`is_broken`."""
        return is_broken(list(self._readings), monotonic())

    def exclude(self, node: str) -> None:
        """Drop the Corosync packets of *node*, or of no node if it is "". Call this at least once a second."""
        if node or self._excluded:
            self._tasks.start("exclude a node from Corosync", partial(self._load, node), interval=0.5)

    def is_excluding(self) -> bool:
        """Return whether the kernel now drops a node's packets."""
        return bool(self._excluded) and monotonic() - self._renewed_at < LEASE

    def close(self) -> None:
        """End this node's part in an exclusion. Raises OSError."""
        if self._excluded:
            self._load("")

    def _read(self, node_ids: Mapping[str, str]) -> None:
        number = self._statistics.number
        # The thread that follows the membership already logs an absent Corosync.
        with suppress(OSError):
            links = {node: self._read_link(node, node_id) for node, node_id in node_ids.items()}
            gathers = number("stats.srp.gather_entered")
            # Before version 3.1.9, Corosync subtracts a time of 32 bits from one of 64 bits.
            token_age = number("stats.srp.time_since_token_last_received") % 2**32 / 1000
            self._readings.append(Reading(at=monotonic(), gathers=gathers, token_age=token_age, links=links))

    def _read_link(self, node: str, node_id: str) -> Pings:
        number = self._statistics.number
        first, second = (f"stats.knet.node{node_id}.link{link}" for link in (0, 1))
        pongs = number(f"{first}.rx_pong_packets")
        if number(f"{second}.enabled"):
            return Pings(sent=0, pongs=pongs + number(f"{second}.rx_pong_packets"), received=0)
        received = pongs + number(f"{first}.rx_ping_packets") + (self._dropped() if node == self._excluded else 0)
        return Pings(sent=number(f"{first}.tx_ping_packets"), pongs=pongs, received=received)

    def _read_endpoints(self, node_ids: Mapping[str, str]) -> None:
        """Find the IP address and the UDP port of each peer's Corosync, which may not answer when they are needed."""
        configuration = self._configuration
        with suppress(OSError):
            port = configuration.number("totem.interface.0.mcastport") or DEFAULT_PORT
            addresses: dict[str, str] = {}
            while address := configuration.text(f"nodelist.node.{len(addresses)}.ring0_addr"):
                addresses[str(configuration.number(f"nodelist.node.{len(addresses)}.nodeid"))] = address
            listed = {node: addresses[node_id] for node, node_id in node_ids.items() if node_id in addresses}
            self._endpoints = {node: (lookup(address)[0], port) for node, address in listed.items()}

    def _dropped(self) -> int:
        listing = self._cluster.output(["nft", "list", "counter", *TABLE.split(), "dropped"], COMMAND_TIMEOUT)
        return sum(map(int, re.findall(r"packets (\d+)", listing)))

    def _load(self, node: str) -> None:
        if node and node not in self._endpoints:
            raise OSError(f"Corosync's address of {node} is unknown")
        self._cluster.load_rules(ruleset(*self._endpoints[node]) if node else _REMOVAL)
        self._excluded, self._renewed_at = node, monotonic()
