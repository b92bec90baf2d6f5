"""Close a withdrawn broker's connections to the clients that it cannot reach.

Such a client moves to another broker, but cannot tell this one. The broker would keep the client's consumers, and send
them their share of each queue's messages until its own timeout. When the connection ends, it requeues those messages.
"""

from __future__ import annotations

from collections.abc import Collection

from quorate.agents.sentinel.observe.retransmissions import list_sockets
from quorate.agents.sentinel.pacemaker import Cluster

INTERVAL = 0.5
COMMAND_TIMEOUT = 3.0
_BATCH = 500
"""The kernel limits the size of a filter."""


def close(cluster: Cluster, ports: Collection[int]) -> None:
    """Close the connections on the local *ports* that wait in a backoff. Raises OSError.

    Their clients are unreachable or have stopped reading. The others stay open. They include the peers' probes, which
    would count a closed connection as a failure.
    """
    on_ports = " or ".join(f"sport = :{port}" for port in ports)
    stalled = [remote for (_, remote), counters in list_sockets(cluster, on_ports).items() if counters.is_stalled]
    for start in range(0, len(stalled), _BATCH):
        clients = " or ".join(f"dst {remote}" for remote in stalled[start : start + _BATCH])
        selection = f"( {on_ports} ) and ( {clients} )"
        cluster.output(["ss", "--tcp", "--kill", "--numeric", selection], COMMAND_TIMEOUT)
