"""Close this host's TCP connections to nodes that leave the cluster unexpectedly, and tell the DNS aliases.

A node that loses power sends no FIN or RST. Its peers would wait for a TCP or heartbeat timeout, which takes a minute
with RabbitMQ's defaults.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Collection, Iterable, Mapping
from xml.etree import ElementTree

from quorate.agents.sentinel.act import aliases
from quorate.agents.sentinel.act.isolation import RULE_LIFETIME, Isolation
from quorate.agents.sentinel.observe.membership import MembershipView
from quorate.agents.sentinel.observe.membership import views as corosync_views
from quorate.agents.sentinel.pacemaker import Cluster, node_names, unclean_nodes
from quorate.lib.ocf import Log
from quorate.lib.system.addresses import bracketed, lookup
from quorate.lib.system.cib import unmanaged_reason

COMMAND_TIMEOUT = 5.0
# Seconds before retrying after an error from Corosync or iptables.
RETRY_INTERVAL = 10.0
# The surviving node with the lowest id updates the DNS aliases at once. The other nodes wait for this many seconds, and
# repeat the update only if it has failed.
ALIAS_BACKUP_DELAY = 2.0


class LostNodeHandler:
    """Follows the Corosync membership and disconnects lost *peers* (``{node: address}``).

    *isolation* blocks a lost node until it rejoins. Nothing is done while the sentinel's own resource, *instance*, is
    unmanaged on this node or on the lost one. *avoid* receives the names of all lost nodes whenever they change.
    Without quorum, there are none. *on_absence* receives those of all nodes that have left, cleanly or not.
    *await_peers* receives the ids of the nodes that have just left. It returns when the other sentinels have blocked
    them too, because a broker that loses a live peer before the others do sees a partial partition, and exits.

    Attributes:
        connected: The ids of the members, and of the nodes that have left but may not be blocked yet.
    """

    def __init__(
        self,
        peers: Mapping[str, str],
        isolation: Isolation,
        cluster: Cluster,
        log: Log,
        instance: str = "",
        *,
        avoid: Callable[[Collection[str]], None] = lambda _: None,
        on_absence: Callable[[Collection[str]], None] = lambda _: None,
        await_peers: Callable[[frozenset[int]], None] = lambda _: None,
    ) -> None:
        self.connected: frozenset[int] = frozenset()
        self._await_peers = await_peers
        self._on_absence = on_absence
        self._absent: dict[int, str] = {}
        self._avoid = avoid
        # The names of the lost nodes, by node id.
        self._lost: dict[int, str] = {}
        self._instance = instance
        self._peers = peers
        self._isolation = isolation
        self._cluster = cluster
        self._log = log
        self._lock = threading.Lock()
        # Node ids in the last quorate membership.
        self._members: frozenset[int] = frozenset()
        # The members that are known not to be blocked.
        self._unblocked: frozenset[int] = frozenset()
        self._last_error = ""
        self._last_unblock_error = ""

    def start(self) -> None:
        """Start following the membership in a background thread."""
        threading.Thread(target=self._run, name="lost-nodes", daemon=True).start()

    def set_peers(self, peers: Mapping[str, str]) -> None:
        """Replace the peers. This does not wait for the lock, which is held while commands run."""
        self._peers = peers

    def _run(self) -> None:
        while True:
            self.follow(corosync_views())
            time.sleep(RETRY_INTERVAL)

    def follow(self, views: Iterable[MembershipView]) -> None:
        """Handle each quorate membership from *views*. Return when it ends or after an error, which is logged once."""
        try:
            for view in views:
                if view.quorate:
                    with self._lock:
                        self._on_membership(view.nodes)
                else:
                    self._set_lost({})
                self._last_error = ""
        except (OSError, ElementTree.ParseError) as error:
            if str(error) != self._last_error:
                self._last_error = str(error)
                self._log.error(f"Cannot handle membership changes, will retry: {error}")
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
        self._set_lost({number: name for number, name in self._lost.items() if number not in members})
        self._set_absent({number: name for number, name in self._absent.items() if number not in members})
        if gone := self._members - members:
            cib = ElementTree.fromstring(self._cluster.query())
            self._set_absent(self._absent | {number: name for number in gone for name in node_names(cib, [number])})
            is_first = self._cluster.known_node in node_names(cib, sorted(members)[:1])
            aliases.notify_of_loss(self._cluster, cib, node_names(cib, gone), 0.0 if is_first else ALIAS_BACKUP_DELAY)
            self._disconnect(cib, gone)
        self._members = members
        self.connected = members
        self._unblocked &= members
        if members - self._unblocked:
            self._unblock_members(members)

    def close(self) -> None:
        """Remove all firewall rules for lost nodes."""
        try:
            self._isolation.unblock(self._isolation.blocked_addresses())
        except OSError as error:
            self._log.warning(f"Cannot unblock lost nodes; the rules expire within {RULE_LIFETIME:g} s: {error}")

    def _unblock_members(self, members: frozenset[int], until: float = 0.0) -> None:
        """Remove the firewall rules that block nodes which have rejoined the Corosync membership (*members*).

        After an error, a timer repeats the attempt, so that this thread is free to handle the next lost node. The
        attempts end at the monotonic time *until*, when the rules have expired anyway.
        """
        until = until or time.monotonic() + RULE_LIFETIME
        try:
            if self._isolation.blocked_addresses():
                names = node_names(ElementTree.fromstring(self._cluster.query()), members)
                self._isolation.unblock(
                    [address for name in names if name in self._peers for address in self._addresses(name)]
                )
            self._unblocked = members
            self._last_unblock_error = ""
        except (OSError, ElementTree.ParseError) as error:
            if str(error) != self._last_unblock_error:
                self._last_unblock_error = str(error)
                self._log.warning(
                    f"Cannot unblock rejoined nodes; the rules expire within {RULE_LIFETIME:g} s: {error}"
                )
            if time.monotonic() < until:
                _call_later(RETRY_INTERVAL, lambda: self._retry_unblock(until))

    def _retry_unblock(self, until: float) -> None:
        with self._lock:
            if self._members - self._unblocked:
                self._unblock_members(self._members, until)

    def _disconnect(self, cib: ElementTree.Element, gone: frozenset[int]) -> None:
        lost = [node for node in unclean_nodes(cib, gone) if node in self._peers and self._is_managed(cib, node)]
        self._set_lost(
            self._lost | {number: name for number in gone for name in node_names(cib, [number]) if name in lost}
        )
        targets = [(node, address) for node in lost for address in self._addresses(node)]
        has_blocked = False
        for node, address in targets:
            has_blocked |= self._isolation.block(node, address)
        self.connected -= gone
        if has_blocked:
            self._await_peers(gone)
        for node, address in targets:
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


def _call_later(seconds: float, function: Callable[[], None]) -> None:
    timer = threading.Timer(seconds, function)
    timer.daemon = True
    timer.start()
