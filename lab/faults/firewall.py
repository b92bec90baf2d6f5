"""Drop packets between nodes with iptables rules in a dedicated chain.

Packets are dropped on the receiving node. A rule on the sender would return ``EPERM`` to the application, unlike a real
network failure. Established connections are affected too.
"""

from __future__ import annotations

import json
import re
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

from quorate.lab.cluster.iptables import CHAIN, REMOVE
from quorate.lab.cluster.power import RUNNING, BootState
from quorate.lab.faults import helpers
from quorate.lab.faults.base import NotInjected
from quorate.lab.faults.partitions import Pair
from quorate.lab.healing import healed_by
from quorate.lib.cluster.parallel import call_each
from quorate.lib.errors import Failed
from quorate.lib.scripts import read_script
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from quorate.lab.cluster.under_test import ClusterUnderTest

_COUNTER_LINE = re.compile(rf"\[(\d+):\d+\] -A {CHAIN} -s ([\d.]+)/32 (.*)")
_POLL_INTERVAL = 0.5
_COMMAND_TIMEOUT = 10.0
"""Seconds allowed for a command on a node."""


@dataclass(frozen=True)
class Port:
    """A port of *protocol* (``tcp`` or ``udp``)."""

    protocol: str
    number: int

    def __str__(self) -> str:
        return f"{self.protocol} {self.number}"


COROSYNC = Port("udp", 5405)
"""The port of Corosync's first link. A fault for this port applies to the second link too."""


@dataclass(frozen=True)
class Drops:
    """The traffic to drop: (source, destination) *pairs*, optionally one *port*, and a *share* from 0 to 1."""

    pairs: frozenset[Pair]
    port: Port | None = None
    share: float = 1.0

    def rules(self, node: str, addresses: Mapping[str, Sequence[str]]) -> tuple[str, ...]:
        """Return the iptables rules for *node*. *addresses* has each node's addresses on all links of Corosync."""
        sampling = f"-m statistic --mode random --probability {self.share} " if self.share < 1 else ""
        sources = sorted(source for source, destination in self.pairs if destination == node)
        return tuple(
            f"-A {CHAIN} -s {address}/32 {match}{sampling}-j DROP"
            for source in sources
            for link, address in enumerate(addresses[source])
            for match in self._port_matches(link)
        )

    def _port_matches(self, link: int) -> list[str]:
        """Return the options of iptables that select the port in each direction, on Corosync's *link*."""
        if self.port is None:
            return [""]
        # Each further link uses the next port: see mcastport in corosync.conf(5).
        number = self.port.number + link if self.port == COROSYNC else self.port.number
        return [f"-p {self.port.protocol} --{end} {number} " for end in ("dport", "sport")]

    def disconnects(self, node: str, other: str) -> bool:
        """Return whether all packets between the two nodes are dropped in at least one direction."""
        return self.share == 1 and bool({(node, other), (other, node)} & self.pairs)


def install_script(rules: Sequence[str]) -> str:
    """Return a shell script that atomically installs *rules* ahead of all other INPUT rules."""
    lines = ["*filter", f":{CHAIN} - [0:0]", *rules, f"-I INPUT 1 -j {CHAIN}", "COMMIT"]
    body = "\n".join(lines)
    return f"{REMOVE}iptables-restore -w --noflush <<'EOF'\n{body}\nEOF\n"


def dropped_packets(saved: str) -> dict[str, int]:
    """Parse the output of ``iptables-save -c`` into the number of dropped packets per source address."""
    counts: dict[str, int] = defaultdict(int)
    for line in saved.splitlines():
        if match := _COUNTER_LINE.match(line):
            counts[match[2]] += int(match[1])
    return dict(counts)


_CONNECTIVITY_SCRIPT = read_script(__name__, "check_connectivity.py")
_CLOSED_PORT = 9
"""The discard port, on which no node listens."""
_CONNECT_TIMEOUT = 1.0
_FIRST_DROP_TIMEOUT = 3.0


class PacketFilter:
    """Applies *drops* to a cluster and keeps the rules in place across node reboots."""

    def __init__(self, cluster: ClusterUnderTest, drops: Drops) -> None:
        self._cluster = cluster
        self._drops = drops
        self._addresses = {node: cluster.address(node) for node in cluster.nodes}
        self._links = {
            node.name: [*filter(None, (self._addresses[node.name], node.ring1_address))]
            for node in cluster.topology.nodes
        }
        self._boots: dict[str, BootState] = {}
        self._ended = threading.Event()
        self._reboot_watcher = threading.Thread(target=self._reapply_after_reboots, daemon=True, name="packet-filter")

    def install(self) -> str:
        """Install the rules on all nodes in parallel and return a summary of the dropped packets.

        Raises :class:`NotInjected` if a node is down or the rules do not have the expected effect.
        """
        cluster = self._cluster
        self._boots = {node: cluster.power.state(node) for node in cluster.nodes}
        off = [node for node, state in self._boots.items() if state.status != RUNNING]
        if off:
            raise NotInjected(f"cannot inject a network fault: {', '.join(off)} is not running")
        self._on_all_nodes(self._apply)
        # A reboot also ends a node's undo timer, so do not reinstall the rules on a real node.
        if cluster.disposable:
            self._reboot_watcher.start()
        return self._verify()

    def remove(self) -> None:
        """Remove the rules from all nodes. Raises Failed, naming the nodes where that failed."""
        self._ended.set()
        if self._reboot_watcher.is_alive():
            self._reboot_watcher.join(_COMMAND_TIMEOUT + 5)
        steps = [
            partial(helpers.retry_while_powered, self._cluster, node, partial(self._clear, node))
            for node in self._cluster.nodes
        ]
        with healed_by(*steps):
            pass

    def _on_all_nodes(self, action: Callable[[str], object]) -> None:
        with ThreadPoolExecutor(len(self._cluster.nodes)) as pool:
            list(pool.map(action, self._cluster.nodes))

    def _apply(self, node: str) -> None:
        rules = self._drops.rules(node, self._links)
        if rules:
            self._cluster.exec(node, ["sh", "-s"], stdin=install_script(rules), timeout=_COMMAND_TIMEOUT)

    def _clear(self, node: str) -> None:
        self._cluster.exec(node, ["sh", "-s"], stdin=REMOVE, timeout=_COMMAND_TIMEOUT)

    def _reapply_after_reboots(self) -> None:
        """Reinstall the rules on rebooted nodes, because fencing does not repair a real network failure."""
        while not self._ended.wait(_POLL_INTERVAL):
            for node in self._cluster.nodes:
                try:
                    now = self._cluster.power.state(node)
                    if now.status == RUNNING and now.boot != self._boots[node].boot:
                        self._apply(node)
                        self._boots[node] = now
                except Failed:
                    continue  # the node is shutting down or booting; retry on the next poll

    # -- verification -------------------------------------------------------------------------------------------------

    def _verify(self) -> str:
        nodes = self._cluster.nodes
        reachability = call_each(self._check_connectivity, nodes)
        counts = call_each(self._count, nodes)
        if self._pairs_without_drops(counts):
            for _ in Deadline(time, _FIRST_DROP_TIMEOUT).polls(0.2):
                counts = call_each(self._count, nodes)
                if not self._pairs_without_drops(counts):
                    break
        problems = [
            f"{a} is still reached by {b}" if cut else f"{a} does not reach {b}"
            for a, b, cut in self._mismatches(reachability)
        ]
        problems += [
            f"nothing from {source} was dropped on {node}" for source, node in self._pairs_without_drops(counts)
        ]
        if problems:
            raise NotInjected(f"the firewall rules did not have the expected effect: {'; '.join(problems)}")
        dropped = ", ".join(
            f"{source}>{node} {counts[node].get(self._addresses[source], 0)}"
            for source, node in sorted(self._drops.pairs)
            if node in counts
        )
        return f"packets dropped: {dropped}"

    def _mismatches(self, reachability: Mapping[str, Mapping[str, bool]]) -> Iterator[tuple[str, str, bool]]:
        """Yield (node, peer, whether they should be disconnected) for each pair with unexpected connectivity."""
        if self._drops.share < 1:
            return  # with random packet loss, either result is possible
        for node, peers in reachability.items():
            for other, reachable in peers.items():
                cut = self._drops.disconnects(node, other)
                # A real node's own firewall may block the port that was tried.
                if reachable == cut and (cut or self._cluster.disposable):
                    yield node, other, cut

    def _pairs_without_drops(self, counts: Mapping[str, Mapping[str, int]]) -> list[Pair]:
        """Return the pairs whose rules have not dropped any packet yet."""
        return [
            (source, node)
            for source, node in sorted(self._drops.pairs)
            if node in counts and not counts[node].get(self._addresses[source])
        ]

    def _check_connectivity(self, node: str) -> dict[str, bool]:
        """Map each peer to whether *node* can reach it. Empty for a UDP port, where a timeout proves nothing."""
        port = self._drops.port
        peers = {name: address for name, address in self._addresses.items() if name != node}
        if port:
            packets = 0
        elif self._drops.share < 1:
            packets = 100
        else:
            packets = 3
        request = {
            "peers": peers,
            "port": port.number if port and port.protocol == "tcp" else _CLOSED_PORT,
            "timeout": _CONNECT_TIMEOUT,
            # Never send to Corosync's port: unauthenticated packets would flood its log.
            "udp_port": _CLOSED_PORT,
            "packets": packets,
        }
        try:
            output = self._cluster.exec(
                node,
                ["/usr/bin/python3", "-I", "-S", "-", json.dumps(request)],
                stdin=_CONNECTIVITY_SCRIPT,
                timeout=_COMMAND_TIMEOUT,
            ).out
        except Failed:
            if self._was_fenced(node):
                return {}
            raise
        return dict(json.loads(output)) if not port or port.protocol == "tcp" else {}

    def _count(self, node: str) -> dict[str, int]:
        try:
            return dropped_packets(
                self._cluster.exec(node, ["iptables-save", "-c", "-t", "filter"], timeout=_COMMAND_TIMEOUT).out
            )
        except Failed:
            if self._was_fenced(node):
                return dict.fromkeys(self._addresses.values(), 1)
            raise

    def _was_fenced(self, node: str) -> bool:
        """Return whether *node* went down or rebooted, which itself confirms that it was disconnected."""
        now = self._cluster.power.state(node)
        return now.status != RUNNING or now.boot != self._boots[node].boot


@contextmanager
def dropping(cluster: ClusterUnderTest, drops: Drops) -> Iterator[str]:
    """Apply *drops* for the duration of the block, and yield a summary of the dropped packets."""
    packet_filter = PacketFilter(cluster, drops)
    with cluster.undo_timer(cluster.nodes, REMOVE), healed_by(packet_filter.remove):
        yield packet_filter.install()
