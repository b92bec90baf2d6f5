"""Find the replication links on which the kernel has to send segments again.

Lost packets delay the commits of all members alike, so timing cannot show which node's link loses them.
"""

from __future__ import annotations

import re
import time
from collections import Counter, deque
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from pathlib import Path

from quorate.agents.common.engine import Request
from quorate.agents.sentinel.decide.reports import Target
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.lib.system.addresses import split_port

PERIOD = 1.2
"""Seconds over which the segments are counted."""
LOSSY = 0.1
"""The fraction of retransmitted segments from which a link counts as late."""
MIN_REPEATED = 3
"""Fewer retransmissions than this within PERIOD are normal.

TCP also retransmits a segment whose receiver was only busy.
"""
COMMAND_TIMEOUT = 2.0


@dataclass(frozen=True)
class SocketCounters:
    """How many segments with data a TCP socket has *sent* and *repeated*. It *is_stalled* during a backoff."""

    sent: int = 0
    repeated: int = 0
    is_stalled: bool = False


def parse_sockets(listing: str) -> dict[tuple[str, str], SocketCounters]:
    """Return the counters by local and remote endpoint, from ``ss --tcp --info --numeric --oneline --no-header``."""
    sockets = {}
    for line in listing.splitlines():
        state, _, _, local, remote, *_ = line.split()
        sent = re.search(r" data_segs_out:(\d+)", line)
        repeated = re.search(r" retrans:\d+/(\d+)", line)
        if state == "ESTAB":
            counts = (int(match[1]) if match else 0 for match in (sent, repeated))
            sockets[local, remote] = SocketCounters(next(counts), next(counts), is_stalled=" backoff:" in line)
    return sockets


def list_sockets(cluster: Cluster, selection: str) -> dict[tuple[str, str], SocketCounters]:
    """Return the counters of the sockets that match *selection*, which is a filter of ``ss``. Raises OSError."""
    argv = ["ss", "--tcp", "--info", "--numeric", "--oneline", "--no-header", selection]
    return parse_sockets(cluster.output(argv, COMMAND_TIMEOUT))


def repeated_segments() -> int:
    """Return how many TCP segments this network namespace has retransmitted because they were lost. Raises OSError.

    Needless retransmissions are subtracted: a receiver that was only busy reports the second copy with a D-SACK (RFC
    2883).
    """
    return _counter("snmp", "Tcp:", "RetransSegs") - _counter("netstat", "TcpExt:", "TCPDSACKRecv")


def _counter(file: str, group: str, name: str) -> int:
    lines = Path("/proc/thread-self/net", file).read_text().splitlines()
    names, values = (line.split() for line in lines if line.startswith(group))
    return int(values[names.index(name)])


class Retransmissions:
    """Follows the counters of the sockets between this node's members and their peers.

    Attributes:
        lossy: The links that the last :meth:`measure` has found late.
    """

    def __init__(self, cluster: Cluster) -> None:
        self.lossy: frozenset[Target] = frozenset()
        self._cluster = cluster
        self._totals: deque[tuple[float, int]] = deque()
        self._readings: deque[tuple[float, dict[tuple[str, str], SocketCounters]]] = deque()

    def needs_measuring(self, now: float) -> bool:
        """Return whether the host has retransmitted enough segments for any link to be lossy. Raises OSError.

        This test is far cheaper than :meth:`measure`, which lists the sockets.
        """
        if self.lossy and now - self._readings[-1][0] > COMMAND_TIMEOUT:
            # No measurement can start, as on a node that is short of threads.
            self.lossy = frozenset()
        self._totals.append((now, repeated_segments()))
        while now - self._totals[0][0] > PERIOD:
            self._totals.popleft()
        return bool(self.lossy) or self._totals[-1][1] - self._totals[0][1] >= MIN_REPEATED

    def measure(self, ports: Mapping[str, Collection[int]], nodes: Mapping[str, str]) -> None:
        """Update *lossy*, given each service's *ports* and the peers' *nodes* by IP address. Raises OSError."""
        services = {port: service for service, own_ports in ports.items() for port in own_ports}
        sockets = self._list_sockets(services) if services else {}
        now = time.monotonic()
        self._readings.append((now, sockets))
        while now - self._readings[0][0] > PERIOD:
            self._readings.popleft()
        sent, repeated = Counter[Target](), Counter[Target]()
        stalled = set()
        for (local, remote), counters in sockets.items():
            address, remote_port = split_port(remote)
            if node := nodes.get(address.removeprefix("::ffff:")):
                service = services.get(int(remote_port)) or services[int(split_port(local)[1])]
                target = Target(node, service, Request.REPLICATION)
                earlier = self._readings[0][1].get((local, remote), counters)
                sent[target] += counters.sent - earlier.sent
                repeated[target] += counters.repeated - earlier.repeated
                if counters.is_stalled:
                    stalled.add(target)
        lossy = {target for target, count in repeated.items() if count >= max(MIN_REPEATED, LOSSY * sent[target])}
        self.lossy = frozenset(stalled | lossy)

    def _list_sockets(self, ports: Collection[int]) -> dict[tuple[str, str], SocketCounters]:
        on_ports = " or ".join(f"sport = :{port} or dport = :{port}" for port in ports)
        try:
            return list_sockets(self._cluster, on_ports)
        except OSError:
            self.lossy = frozenset()
            raise
