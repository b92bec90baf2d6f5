"""Nodes that the cluster has lost: this host's connections to them are closed.

A machine without power never says that its connections have ended. Whoever uses them would wait for the kernel or for a
heartbeat: a minute, with RabbitMQ's own settings.
"""

from __future__ import annotations

import threading
import time
from xml.etree import ElementTree

from quorate.lib.sentinel.isolation import LASTING
from quorate.lib.sentinel.pacemaker import crashed, named_nodes, unmanaged_reason

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping

    from quorate.lib.ocf.log import Log
    from quorate.lib.sentinel.isolation import Isolation
    from quorate.lib.sentinel.membership import View
    from quorate.lib.sentinel.pacemaker import Cluster

TIMEOUT = 5.0
# Seconds within which every other node has been told of a loss too, and keeps the lost one out.
AGREED = 0.3
# Seconds until Corosync or the packet filter is asked again after it did not do what it should.
AGAIN = 10.0


class Lost:
    """Closes the connections to the address of each of *peers* (``{node: address}``) that the cluster has lost.

    *isolation* keeps it from coming back to some services before it is in the cluster again. Nothing is done while
    the sentinel's own resource, *instance*, is unmanaged on this node or on the lost one.
    """

    __slots__ = (
        "_cluster",
        "_free",
        "_instance",
        "_isolation",
        "_lock",
        "_log",
        "_members",
        "_peers",
        "_said",
        "_unfiltered",
    )

    def __init__(
        self, peers: Mapping[str, str], isolation: Isolation, cluster: Cluster, log: Log, instance: str = ""
    ) -> None:
        self._instance = instance
        self._peers = peers
        self._isolation = isolation
        self._cluster = cluster
        self._log = log
        self._lock = threading.Lock()
        # As this node saw them when it was last in a quorate cluster.
        self._members: frozenset[int] = frozenset()
        # Those of them that are kept out of nothing.
        self._free: frozenset[int] = frozenset()
        self._said = ""
        self._unfiltered = ""

    def start(self) -> None:
        """Begin, in a thread of its own."""
        threading.Thread(target=self._run, name="lost", daemon=True).start()

    def _run(self) -> None:
        # Corosync's library is loaded only where it is needed.
        from quorate.lib.sentinel.membership import views

        while True:
            self.follow(views)
            time.sleep(AGAIN)

    def follow(self, views: Callable[[], Iterator[View]]) -> None:
        """Deal with each of *views*, until there are no more."""
        try:
            for view in views():
                if view.quorate:
                    with self._lock:
                        self._follow(view.nodes)
                self._said = ""
        except (OSError, ElementTree.ParseError) as error:
            if str(error) != self._said:
                self._said = str(error)
                self._log.error(f"lost and returned nodes are not dealt with, and tried again: {error}")

    def _follow(self, members: frozenset[int]) -> None:
        if gone := self._members - members:
            self._part(gone)
        self._members = members
        self._free &= members
        if members - self._free:
            self._take_back(members)

    def close(self) -> None:
        """Leave nothing behind."""
        try:
            self._isolation.end(self._isolation.kept_out())
        except OSError as error:
            self._log.warning(f"lost nodes may be kept out for a while: {error}")

    def _take_back(self, members: frozenset[int], until: float = 0.0) -> None:
        """Keep nobody out who is in the cluster.

        Where the packet filter cannot be used that is tried again, until its rules have ended by themselves: the next
        loss is not to wait for it.
        """
        until = until or time.monotonic() + LASTING
        try:
            if self._isolation.kept_out():
                names = named_nodes(ElementTree.fromstring(self._cluster.query()), members)
                self._isolation.end([self._peers[name] for name in names if name in self._peers])
            self._free = members
            self._unfiltered = ""
        except (OSError, ElementTree.ParseError) as error:
            if str(error) != self._unfiltered:
                self._unfiltered = str(error)
                self._log.warning(f"returned nodes may be kept out for up to {LASTING:g} s: {error}")
            if time.monotonic() < until:
                again = threading.Timer(AGAIN, self._try_again, [until])
                again.daemon = True
                again.start()

    def _try_again(self, until: float) -> None:
        with self._lock:
            if self._members - self._free:
                self._take_back(self._members, until)

    def _part(self, gone: frozenset[int]) -> None:
        cib = ElementTree.fromstring(self._cluster.query())
        lost = [node for node in crashed(cib, gone) if node in self._peers and self._is_managed(cib, node)]
        if [node for node in lost if self._isolation.begin(node, self._peers[node])]:
            time.sleep(AGREED)
        for node in lost:
            self._hang_up(node, self._peers[node])

    def _is_managed(self, cib: ElementTree.Element, lost: str) -> bool:
        for node in (lost, self._cluster.known_node):
            if reason := unmanaged_reason(cib, self._instance, node):
                self._log.info(f"connections to lost node {lost} stay open: {reason}")
                return False
        return True

    def _hang_up(self, node: str, address: str) -> None:
        look = ["ss", "--tcp", "--no-header"]
        closed = self._cluster.run([*look, "--kill", "dst", address], TIMEOUT)
        # What the kernel does not close is left out without a word.
        left = self._cluster.run([*look, "state", "established", "dst", address], TIMEOUT)
        if left.rc or left.out:
            why = left.last_line() if left.rc else "the kernel does not do it (CONFIG_INET_DIAG_DESTROY)"
            self._log.warning(f"the connections to {node} ({address}), which was lost, are not closed: {why}")
        else:
            self._log.info(f"{len(closed.out.splitlines())} connections to {node}, which was lost, are closed")
