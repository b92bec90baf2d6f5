"""Decide which database server all proxies prefer. There is no I/O here.

With two writers, one table lock stops the whole Galera cluster: it blocks the applier of the other server's writes,
and flow control follows. Open sessions cannot be moved safely, so a server that returns does not get its clients back.

The choice is only a preference. When that server fails, HAProxy by itself takes the first usable one in its
configuration, which is also what these rules choose next.

Invariants:
    1. A proxy chooses only a server that it can use.
    2. A usable server that most proxies have chosen stays the writer when another server or proxy returns.
    3. Proxies that can use the same servers agree as soon as they know each other's choices.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.lib.probes.haproxy import MAJORITY, WRITER

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from quorate.lib.probes.haproxy import BackendServer

BACKEND_ID = 1000
"""The id of the backend that marks the preferred server. HAProxy warns if its state file has another id."""


def usable_nodes(servers: Sequence[BackendServer]) -> list[str]:
    """Return the nodes to which HAProxy could send a client of the database with these *servers*, in its order."""
    usable = [server for server in servers if server.is_up and server.weight]
    in_majority = [server for server in usable if server.backend.endswith(MAJORITY)]
    return [server.name for server in in_majority or usable]


def choose(usable: Sequence[str], own: str, peers: Collection[str | None] | None) -> str:
    """Return the node to prefer, or "" for the order of the configuration.

    Args:
        usable: See :func:`usable_nodes`.
        own: This proxy's choice so far, or "".
        peers: The choices of the other proxies, with None for one whose version or configuration cannot follow a
            choice. Without a sentinel, the argument itself is None.
    """
    if peers is None:
        # Without a sentinel, choose no new server, because the other proxies would not learn of the choice.
        return own if own in usable else ""
    if None in peers:
        return ""
    # Of several servers with the same number of votes, max() returns the first.
    return max(usable, key=[own, *peers].count, default="")


def state_file(service: str, node: str) -> bytes:
    """Return the server state file with which a new HAProxy process prefers *node*, or no server if that is "".

    Root parses the file, so it is not a copy of the unprivileged worker's reply. The format is version 1 of
    https://docs.haproxy.org/2.6/management.html#9.3-show%20servers%20state: running, weight 1, configured weight 0.
    """
    line = f"{BACKEND_ID} {service}{WRITER} 0 {node} - 2 0 1 0 0 1 0 2 0 0 0 0 - 0 -\n" if node else ""
    return f"1\n{line}".encode()
