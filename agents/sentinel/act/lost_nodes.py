"""Close this host's TCP connections to nodes that leave the cluster unexpectedly, and tell the DNS aliases.

A node that loses power sends no FIN or RST. Its peers would wait for a TCP or heartbeat timeout, which takes a minute
with RabbitMQ's defaults.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Collection, Iterable, Mapping
from itertools import product
from xml.etree import ElementTree

from quorate.agents.sentinel.act import aliases
from quorate.agents.sentinel.act.bans import LOST_NODE_BLOCK, Endpoints
from quorate.agents.sentinel.background import LogOnce
from quorate.agents.sentinel.observe.membership import MembershipView
from quorate.agents.sentinel.observe.membership import views as corosync_views
from quorate.agents.sentinel.pacemaker import Cluster, node_names, unclean_nodes
from quorate.lib.ocf import Log
from quorate.lib.system.addresses import bracketed, lookup
from quorate.lib.system.cib import unmanaged_reason

COMMAND_TIMEOUT = 5.0
# Seconds before retrying after an error from Corosync or Pacemaker.
RETRY_INTERVAL = 10.0
# The surviving node with the lowest id updates the DNS aliases at once. The other nodes wait for this many seconds, and
# repeat the update only if it has failed.
ALIAS_BACKUP_DELAY = 2.0


class LostNodeHandler:
    """Follows the Corosync membership and disconnects lost *peers* (``{node: address}``).

    A lost node is to be blocked on the TCP *ports*, which the traffic loop does. Nothing is done while the sentinel's
    own resource, *instance*, is unmanaged on this node or on the lost one. *avoid* receives the names of all lost nodes
    whenever they change. Without quorum, there are none. *on_absence* receives those of all nodes that have left,
    cleanly or not. *await_blocks* receives the ids of the nodes that have just left. It returns when all sentinels have
    blocked them, because a broker that loses a live peer before the others do sees a partial partition, and exits.

    Attributes:
        members: The node ids in the last quorate membership.
    """

    def __init__(
        self,
        peers: Mapping[str, str],
        ports: Collection[int],
        cluster: Cluster,
        log: Log,
        instance: str = "",
        *,
        avoid: Callable[[Collection[str]], None] = lambda _: None,
        on_absence: Callable[[Collection[str]], None] = lambda _: None,
        await_blocks: Callable[[frozenset[int]], None] = lambda _: None,
    ) -> None:
        self.members: frozenset[int] = frozenset()
        self._await_blocks = await_blocks
        self._on_absence = on_absence
        self._absent: dict[int, str] = {}
        self._avoid = avoid
        # The names of the lost nodes, by node id.
        self._lost: dict[int, str] = {}
        self._instance = instance
        self._peers = peers
        self._ports = ports
        # By node id, what is to be blocked, and until when. The mapping is replaced, so any thread may read it.
        self._blocks: Mapping[int, tuple[Endpoints, float]] = {}
        self._cluster = cluster
        self._log = log
        self._log_once = LogOnce(log.error)

    def start(self) -> None:
        """Start following the membership in a background thread."""
        threading.Thread(target=self._run, name="lost-nodes", daemon=True).start()

    def set_peers(self, peers: Mapping[str, str]) -> None:
        """Replace the peers."""
        self._peers = peers

    def blocks(self) -> Endpoints:
        """Return what must now be blocked: each lost node until it rejoins, or for at most LOST_NODE_BLOCK."""
        now = time.monotonic()
        return frozenset(each for endpoints, until in self._blocks.values() if now < until for each in endpoints)

    def connected(self, blocked: Endpoints) -> frozenset[int]:
        """Return the ids of the members, and of the nodes that have left but are not yet among the *blocked*."""
        members = self.members
        missing = self.blocks() - blocked
        return members.union(number for number, (endpoints, _) in self._blocks.items() if endpoints & missing)

    def _run(self) -> None:
        while True:
            self.follow(corosync_views())
            time.sleep(RETRY_INTERVAL)

    def follow(self, views: Iterable[MembershipView]) -> None:
        """Handle each quorate membership from *views*. Return when it ends or after an error, which is logged once."""
        try:
            for view in views:
                if view.quorate:
                    self._on_membership(view.nodes)
                else:
                    self._set_lost({})
                self._log_once.recent.clear()
        except (OSError, ElementTree.ParseError) as error:
            self._log_once(f"Cannot handle membership changes, will retry: {error}")
        # Without notifications, the return of a node would go unnoticed, so no node stays marked as lost.
        self._set_lost({})
        self._set_absent({})

    def _set_absent(self, absent: dict[int, str]) -> None:
        self._absent = absent
        self._on_absence(list(absent.values()))

    def _set_lost(self, lost: dict[int, str]) -> None:
        if lost != self._lost:
            self._lost = lost
            self._avoid(sorted(lost.values()))

    def _on_membership(self, members: frozenset[int]) -> None:
        self._blocks = {number: block for number, block in self._blocks.items() if number not in members}
        self._set_lost({number: name for number, name in self._lost.items() if number not in members})
        self._set_absent({number: name for number, name in self._absent.items() if number not in members})
        if gone := self.members - members:
            cib = ElementTree.fromstring(self._cluster.query())
            names = {number: name for number in gone for name in node_names(cib, [number])}
            unclean = [node for node in unclean_nodes(cib, gone) if node in self._peers and self._is_managed(cib, node)]
            lost = {number: name for number, name in names.items() if name in unclean}
            # The withdrawal of an absent node ends, so a dead node would get clients unless it already counts as lost.
            self._set_lost(self._lost | lost)
            self._set_absent(self._absent | names)
            is_first = self._cluster.known_node in node_names(cib, sorted(members)[:1])
            aliases.notify_of_loss(self._cluster, cib, names.values(), 0.0 if is_first else ALIAS_BACKUP_DELAY)
            self._disconnect(lost, members)
        self.members = members

    def _disconnect(self, lost: dict[int, str], members: frozenset[int]) -> None:
        addresses = {number: self._addresses(node) for number, node in lost.items()}
        until = time.monotonic() + LOST_NODE_BLOCK
        for number in lost:
            self._blocks = {**self._blocks, number: (frozenset(product(addresses[number], self._ports)), until)}
        # Change the members only now, so that connected() includes a lost node until that node is blocked.
        self.members = members
        if lost and self._ports:
            self._await_blocks(frozenset(lost))
        for number, node in lost.items():
            for address in addresses[number]:
                self._close_connections(node, address)

    def _addresses(self, node: str) -> list[str]:
        # set_peers() may have removed this node in the meantime.
        address = self._peers.get(node)
        try:
            return lookup(address) if address else []
        except OSError as error:
            self._log.warning(f"Cannot resolve {address}, the address of {node}: {error.strerror}")
            return []

    def _is_managed(self, cib: ElementTree.Element, lost: str) -> bool:
        for node in (lost, self._cluster.known_node):
            if reason := unmanaged_reason(cib, self._instance, node):
                self._log.info(f"Not closing connections to lost node {lost}: {reason}")
                return False
        return True

    def _close_connections(self, node: str, address: str) -> None:
        ss = ["ss", "--tcp", "--no-header"]
        closed = self._cluster.run([*ss, "--kill", "dst", bracketed(address)], COMMAND_TIMEOUT)
        # ss --kill silently skips sockets that the kernel cannot close. A frozen node may have accepted new ones.
        remaining = self._cluster.run([*ss, "state", "established", "dst", bracketed(address)], COMMAND_TIMEOUT)
        if remaining.rc or (remaining.out and not closed.out):
            reason = remaining.last_line() if remaining.rc else "ss --kill needs a kernel with CONFIG_INET_DIAG_DESTROY"
            self._log.warning(f"Cannot close connections to lost node {node} ({address}): {reason}")
        else:
            self._log.info(f"Closed {len(closed.out.splitlines())} connections to lost node {node}")
