"""Measure which share of its segments the kernel has to send again on each replication link.

Lost packets delay the commits of all members alike, so no time shows whose link loses them.
"""

from __future__ import annotations

import re
import time
from collections import Counter, deque
from collections.abc import Collection, Mapping
from dataclasses import dataclass

from quorate.agents.sentinel.decide.reports import Path, Target
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.lib.system.addresses import split_port

WINDOW = 2.25
"""Seconds for which a segment counts. That is too short for one burst of losses to get a member stopped."""
MIN_SEGMENTS = 40
"""A link that has sent fewer within WINDOW counts as having sent these, so that a few lost ones are no high share."""
COMMAND_TIMEOUT = 2.0


@dataclass(frozen=True)
class SocketCounters:
    """How many segments with data a TCP socket has *sent*, and how many of them were *repeated*."""

    sent: int = 0
    repeated: int = 0


def parse_sockets(listing: str) -> dict[tuple[str, str], SocketCounters]:
    """Return the counters by local and remote endpoint, from ``ss --tcp --info --numeric --oneline --no-header``."""
    sockets = {}
    for line in listing.splitlines():
        _, _, _, local, remote, *_ = line.split()
        sent = re.search(r" data_segs_out:(\d+)", line)
        repeated = re.search(r" retrans:\d+/(\d+)", line)
        sockets[local, remote] = SocketCounters(int(sent[1]) if sent else 0, int(repeated[1]) if repeated else 0)
    return sockets


@dataclass(frozen=True)
class _Interval:
    ended_at: float
    sent: Counter[Target]
    repeated: Counter[Target]


class Retransmissions:
    """Follows the counters of the sockets between this node's members and their peers."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._sockets: dict[tuple[str, str], SocketCounters] = {}
        self._measured_at = float("-inf")
        self._intervals: deque[_Interval] = deque(maxlen=32)

    def measure(self, ports: Mapping[str, Collection[int]], nodes: Mapping[str, str]) -> None:
        """Read the counters, given each service's *ports* and the peers' *nodes* by IP address. Raises OSError."""
        services = {port: service for service, own_ports in ports.items() for port in own_ports}
        if not services:
            return
        on_ports = " or ".join(f"sport = :{port} or dport = :{port}" for port in services)
        argv = ["ss", "--tcp", "--info", "--numeric", "--oneline", "--no-header", on_ports]
        result = self._cluster.run(argv, COMMAND_TIMEOUT)
        if result.rc:
            raise OSError(result.last_line())
        sockets = parse_sockets(result.out)
        interval = _Interval(time.monotonic(), Counter(), Counter())
        # The counters of a socket that is seen for the first time, or after a stall, may be of any age.
        previous = self._sockets if interval.ended_at - self._measured_at <= WINDOW else {}
        for local, remote in sockets.keys() & previous.keys():
            address, remote_port = split_port(remote)
            service = services.get(int(remote_port)) or services[int(split_port(local)[1])]
            if node := nodes.get(address.removeprefix("::ffff:")):
                target = Target(node, service, Path.CLUSTER)
                interval.sent[target] += sockets[local, remote].sent - previous[local, remote].sent
                interval.repeated[target] += sockets[local, remote].repeated - previous[local, remote].repeated
        self._sockets = sockets
        self._measured_at = interval.ended_at
        self._intervals.append(interval)

    def shares(self, now: float) -> dict[Target, float]:
        """Return the share of the repeated segments to each peer's member, from 0 to 1. Thread-safe."""
        recent = [interval for interval in list(self._intervals) if now - interval.ended_at < WINDOW]
        sent = sum((interval.sent for interval in recent), Counter[Target]())
        repeated = sum((interval.repeated for interval in recent), Counter[Target]())
        return {target: round(repeated[target] / max(count, MIN_SEGMENTS), 3) for target, count in sent.items()}
