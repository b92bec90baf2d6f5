"""Find the instances that work for their own node, but to which the other nodes cannot connect.

Each sentinel tells its peers which of their instances it reaches. Only an instance's own sentinel draws the conclusion.
"""

from __future__ import annotations

import errno
import select
import socket
import time
from collections.abc import Collection, Iterable, Mapping
from contextlib import ExitStack
from typing import TYPE_CHECKING

from quorate.lib.ocf.declare import NodeAttribute
from quorate.lib.probes.tcp import LOCAL_ERRORS
from quorate.lib.system.addresses import is_ipv6

if TYPE_CHECKING:
    from quorate.lib.probes.haproxy import Server

View = dict[tuple[str, str], bool]
"""Whether one node can connect to each (agent, node). A pair that it has not tried is absent."""

UNREACHABLE = NodeAttribute(
    "quorate-unreachable",
    purpose="An instance on this node is withdrawn because the peers cannot connect to it. This attribute is in the "
    "CIB, where a location rule makes the floating addresses prefer the other nodes.",
    lifetime="Until the instance is back in service, or the sentinel starts again.",
    if_lost="A floating address may move to this node.",
)
MIN_WITNESSES = 2
# See check_status in https://docs.haproxy.org/2.6/management.html#9.1.
_NOT_CONNECTED, _CONNECTED = ("L4TOUT", "L4CON"), ("L4OK", "L6", "L7")


def witnesses(agent: str, node: str, views: Mapping[str, View]) -> list[str]:
    """Return the peers whose *views* show that the instance of *agent* on *node* is unreachable, or an empty list.

    Invariants:
        1. An instance that any peer reaches is reachable.
        2. One peer alone proves nothing, because the fault may be its own.
        3. One of the peers reaches the same service on a third node, so the instances are never all unreachable.
        4. It is not unreachable if its own node cannot connect either, as with a full accept queue.
    """
    if not views.get(node, {}).get((agent, node), True):
        return []
    peers = {peer: view for peer, view in views.items() if peer != node and (agent, node) in view}
    if len(peers) < MIN_WITNESSES or any(view[agent, node] for view in peers.values()):
        return []
    for peer, view in peers.items():
        if any(connects and service == agent and target != peer for (service, target), connects in view.items()):
            return sorted(peers)
    return []


def seen_by_proxy(servers: Iterable[Server]) -> View:
    """Return what HAProxy's last checks of the databases and brokers show. Those of HTTP services are too rare."""
    view: View = {}
    for server in servers:
        check, pair = server.check.removeprefix("* "), (server.service, server.name)
        if not server.is_http and check.startswith(_NOT_CONNECTED + _CONNECTED):
            view[pair] = view.get(pair, True) and check.startswith(_CONNECTED)
    return view


def accepting(endpoints: Collection[tuple[str, int]], timeout: float) -> set[tuple[str, int]]:
    """Connect to all (IP address, port) *endpoints* at once, and return those that accept within *timeout* seconds.

    Raises OSError if this process lacks descriptors, ports or memory.
    """
    accepted, pending, poll = set(), {}, select.poll()
    with ExitStack() as stack:
        for endpoint in endpoints:
            client = stack.enter_context(socket.socket(socket.AF_INET6 if is_ipv6(endpoint[0]) else socket.AF_INET))
            client.setblocking(False)
            code = client.connect_ex(endpoint)
            if code in LOCAL_ERRORS:
                raise OSError(code, errno.errorcode[code])
            if code in (0, errno.EINPROGRESS):
                pending[client.fileno()] = endpoint
                poll.register(client, select.POLLOUT)
        end = time.monotonic() + timeout
        while pending and (events := poll.poll(max(0.0, end - time.monotonic()) * 1000)):
            for descriptor, flags in events:
                poll.unregister(descriptor)
                endpoint = pending.pop(descriptor)
                if not flags & select.POLLERR:
                    accepted.add(endpoint)
    return accepted
