"""Keep a sick or lost peer away from this node with nftables, which needs nothing from that peer.

A broker that loses a live peer before the other brokers do sees a partial partition, and exits. So all nodes first
block a banned member, which closes nothing. Only then do they close their connections to it.

A lost node, which has left Corosync uncleanly, is blocked in the same way. Brokers try to reconnect to a lost peer, and
senders block for 7 s if it does not respond. And if two nodes cannot reach each other but a third reaches both,
Corosync drops one of the two. The other's broker would see a partial partition, and pause until the lost node is back.

Every block is a lease in the kernel, so it ends by itself if the sentinel is killed.
"""

from __future__ import annotations

import errno
import re
import time
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

from quorate.agents.common.engine import Engine
from quorate.agents.sentinel.background import Tasks
from quorate.agents.sentinel.decide.reports import Situation
from quorate.agents.sentinel.observe.probes import PROBE_MARK
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.lib.ocf import Log
from quorate.lib.probes.tcp import HealthCheckError, NotConnectedError, ProbeConnection
from quorate.lib.system.addresses import bracketed, is_ipv6
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

TABLE = "inet quorate_bans"
LEASE = 15
"""Seconds until a block expires. A restarted sentinel can renew the block within that time."""
LOST_NODE_BLOCK = 60.0
"""Seconds for which a lost node is blocked, unless it rejoins earlier. Fencing should have completed by then."""
LIST_BLOCKS = ("sh", "-c", f"nft list table {TABLE} 2>/dev/null; exit 0")
COMMAND_TIMEOUT = 3.0
FLUSH_TIMEOUT = 0.5
FLUSH_INTERVAL = 1.0

Endpoints = frozenset[tuple[str, int]]


@dataclass(frozen=True, kw_only=True)
class Blocks:
    """Pairs of a peer's IP address and a TCP port.

    Attributes:
        members: The peer's replication ports, which are blocked in both directions.
        lost: The ports of the parameter ``isolated_ports`` on a lost node, which are blocked in the same way.
        caches: The peer's cache, which is refused to all but root.
        clients: This node's ports that are refused to the peer's services.
    """

    members: Endpoints = frozenset()
    lost: Endpoints = frozenset()
    caches: Endpoints = frozenset()
    clients: Endpoints = frozenset()


@dataclass(frozen=True)
class Sessions:
    """Selects the TCP connections between this node and the peer at *address*.

    A connection matches if its local port is in *own_ports*, or its remote port is in *its_ports*.
    """

    address: str
    own_ports: tuple[int, ...] = ()
    its_ports: tuple[int, ...] = ()


def ruleset(blocks: Blocks) -> str:
    """Return the nft commands that replace the table, or remove it if nothing is blocked."""
    removal = f"add table {TABLE}\ndelete table {TABLE}\n"
    if blocks == Blocks():
        return removal
    # The name of a lost node can have addresses of both families.
    families = {is_ipv6(address) for endpoints in vars(blocks).values() for address, _ in endpoints}
    return removal + "".join(_family_rules(blocks, ipv6=ipv6) for ipv6 in sorted(families))


def _family_rules(blocks: Blocks, *, ipv6: bool) -> str:
    ip, kind = ("ip6", "ipv6_addr") if ipv6 else ("ip", "ipv4_addr")
    sets = ""
    for name, endpoints in vars(blocks).items():
        elements = ", ".join(f"{address} . {port}" for address, port in sorted(endpoints) if is_ipv6(address) == ipv6)
        content = f"elements = {{ {elements} }};" if elements else ""
        sets += f"set {name}_{ip} {{ type {kind} . inet_service; flags timeout; timeout {LEASE}s; {content} }}\n"
    both_directions = "".join(
        f"{ip} daddr . tcp dport @{name} tcp flags & (syn | ack) == syn reject with tcp reset\n"
        f"{ip} daddr . tcp dport @{name} tcp flags & rst == 0 drop\n"
        f"{ip} daddr . tcp sport @{name} tcp flags & rst == 0 drop\n"
        for name in (f"members_{ip}", f"lost_{ip}")
    )
    return f"""table {TABLE} {{
        {sets}
        chain output_{ip} {{
            type filter hook output priority -10
            meta mark {PROBE_MARK} accept
            {both_directions}
            {ip} daddr . tcp dport @caches_{ip} meta skuid != 0 reject with tcp reset
        }}
        chain input_{ip} {{
            type filter hook input priority -10
            {ip} saddr . tcp dport @clients_{ip} tcp flags & rst == 0 reject with tcp reset
        }}
    }}
    """


def lost_addresses(listing: str) -> set[str]:
    """Return the addresses of the lost nodes that a sentinel blocks, given the output of LIST_BLOCKS on its node."""
    elements = re.findall(r"set lost_\w+ \{[^}]*elements = \{([^}]*)", listing)
    return set(re.findall(r"(\S+) \. ", " ".join(elements)))


class Blocker:
    """Carries out this node's part in the bans, withdrawals and losses of its peers. Commands run in the background.

    Attributes:
        attempted: The blocks that it has last loaded, or failed to load. Any thread may read it.
    """

    def __init__(self, host: Host, cluster: Cluster, log: Log, tasks: Tasks) -> None:
        self._host = host
        self._cluster = cluster
        self._log = log
        self._tasks = tasks
        # Blocks from an earlier run of the sentinel need no removal, because they expire.
        self._loaded = self.attempted = Blocks()
        self._renew_at = 0.0
        self._unflushed: set[tuple[str, int]] = set()
        self._disconnected: dict[str, str] = {}
        self._closed: frozenset[Sessions] = frozenset()

    def update(self, blocks: Blocks) -> None:
        """Replace the loaded blocks with *blocks*, and renew their lease."""
        is_changed = blocks != self._loaded or blocks != self.attempted
        if is_changed or (blocks != Blocks() and time.monotonic() >= self._renew_at):
            self._tasks.start(
                "change the blocks of sick or lost nodes", partial(self._load, blocks), interval=0.1, then_wake=True
            )

    def retry_flushes(self, peers: Collection[str]) -> None:
        """Empty the caches that did not answer when their blocks ended, if *peers* still has their IP addresses."""
        for cache in self._unflushed - self._loaded.caches:
            if cache[0] in peers:
                self._tasks.start(f"empty the cache {cache}", partial(self._flush, cache), interval=FLUSH_INTERVAL)

    def is_blocked(self, address: str, engine: Engine) -> bool:
        """Return whether the member of *engine* at *address* is blocked. An SQL node of NDB has nothing to block."""
        return all((address, port) in self._loaded.members for port in engine.replication_ports)

    def cut_off(
        self,
        situation: Situation,
        banned: Mapping[str, str],
        engines: Mapping[str, Engine],
        addresses: Mapping[str, str],
    ) -> None:
        """Disconnect the *banned* member of each service, once all other members report that they have blocked it.

        If the ban of a disconnected member has ended, allow that member to rejoin.
        """
        for service, engine in engines.items():
            node = banned.get(service, "")
            if (
                not node
                and service in self._disconnected
                and self._tasks.start(f"readmit to {service}", engine.readmit)
            ):
                del self._disconnected[service]
            others = [name for name in engine.nodes if name != node]
            is_agreed = all(name in situation.reports and service in situation.reports[name].blocks for name in others)
            if node in addresses and is_agreed and self._disconnected.get(service) != node:
                members = (situation.member(name, service) for name in others)
                remaining = [each.confirmation.identity for each in members if each and each.confirmation]
                disconnect = partial(self._disconnect, engine, node, addresses[node], remaining)
                if self._tasks.start(f"cut off {service}", disconnect):
                    self._disconnected[service] = node

    def close_sessions(self, sessions: Collection[Sessions]) -> None:
        """Close the TCP connections of those *sessions* that the previous call has not closed."""
        self._closed = frozenset(
            each
            for each in sessions
            if each in self._closed or self._tasks.start(f"close {each}", partial(self._close, each))
        )

    def _load(self, blocks: Blocks) -> None:
        for cache in self._loaded.caches - blocks.caches:
            self._unflushed.add(cache)
            self._flush(cache)
            if cache in self._unflushed:
                self._log.warning(f"The cache on {cache[0]} may have stale entries. It is emptied once it answers.")
        try:
            self._cluster.load_rules(ruleset(blocks))
        finally:
            self.attempted = blocks
        self._loaded = blocks
        self._renew_at = time.monotonic() + LEASE / 5

    def _flush(self, cache: tuple[str, int]) -> None:
        """Try to empty a peer's memcached. After a failure, the cache stays due for :meth:`retry_flushes`.

        That cache has missed this node's invalidations, so it could confirm a revoked token.
        """
        try:
            with ProbeConnection(self._host, cache, Deadline(time, FLUSH_TIMEOUT)) as connection:
                connection.send(b"flush_all\r\n")
                is_empty = connection.receive(256).startswith(b"OK")
        except HealthCheckError as error:
            # A memcached that is not running starts empty.
            is_empty = isinstance(error, NotConnectedError) and error.code == errno.ECONNREFUSED
        if is_empty:
            self._unflushed.discard(cache)

    def _disconnect(self, engine: Engine, node: str, address: str, remaining: Collection[str]) -> None:
        self._close(Sessions(address, engine.replication_ports, engine.replication_ports))
        engine.cut_off(node, remaining)

    def _close(self, sessions: Sessions) -> None:
        ends = [f"sport = :{port}" for port in sessions.own_ports] + [f"dport = :{port}" for port in sessions.its_ports]
        if ends:
            selection = f"dst {bracketed(sessions.address)} and ( {' or '.join(ends)} )"
            self._cluster.run(["ss", "--tcp", "--kill", selection], COMMAND_TIMEOUT)
