"""Find the node that has a certain role. Roles move with every fault, so they are looked up each time."""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping
from enum import StrEnum
from typing import TYPE_CHECKING

from quorate.admin.workstation.deploy import shell
from quorate.lab.healing import healed_by
from quorate.lib.cluster.parallel import call_each
from quorate.lib.errors import Failed
from quorate.lib.probes.haproxy import MAJORITY

if TYPE_CHECKING:
    from quorate.cib.topology.model import Topology
    from quorate.lab.cluster.under_test import ClusterUnderTest

_MOVE_TIMEOUT = 60.0
_AGREEMENT_TIME = 3.0
"""Seconds for the other proxies to follow the first proxy to a new writer."""


class Role(StrEnum):
    """A role that a node can have.

    With DNS aliases, no node holds the clients' address, so the role HOLDER means the node with the active database
    server.
    """

    HOLDER = "holder"
    WRITER = "writer"
    DC = "dc"
    OTHER = "other"


TITLES = {
    Role.HOLDER: "the holder of the address",
    Role.WRITER: "the node of the active database server",
    Role.DC: "the DC",
    Role.OTHER: "a node that is not the holder, the writer or the DC",
}


def node_in_role(cluster: ClusterUnderTest, role: Role) -> str:
    """Return the node that has *role* now. Raises Failed.

    If every node has a role, OTHER is the DC: see :func:`vacate_one_node`.
    """
    if role == Role.WRITER:
        return cluster.writer()
    if role == Role.DC:
        return cluster.health().dc
    if role == Role.HOLDER:
        return _holder(cluster)
    taken = _taken_roles(cluster)
    return min(reversed(cluster.nodes), key=lambda node: [holder == node for holder in taken.values()])


def vacate_one_node(cluster: ClusterUnderTest) -> None:
    """Move the floating addresses away from a node that is neither the writer nor the DC. Raises Failed.

    This interrupts the clients for a moment, so this function does nothing on a real cluster.
    """
    if not cluster.disposable:
        return
    taken = _taken_roles(cluster)
    writer = taken[Role.WRITER]
    candidates = [node for node in reversed(cluster.nodes) if node not in (writer, taken[Role.DC])]
    if not candidates:
        return
    node = min(candidates, key=lambda candidate: candidate == taken[Role.HOLDER])
    for resource, address in virtual_ips(cluster.topology):
        if node in holders(cluster, address):
            _move(cluster, resource, address, destination=writer)


def gather_on_first_node(cluster: ClusterUnderTest) -> None:
    """Move the active database server and all virtual IPs to the first node. Raises Failed.

    This interrupts the clients for a moment, so this function does nothing on a real cluster.
    """
    if not cluster.disposable:
        return
    first = cluster.nodes[0]
    if (writer := cluster.writer()) != first:
        _drain_writer(cluster, writer)
    _close_sessions_of_former_writers(cluster)
    for resource, address in virtual_ips(cluster.topology):
        if holders(cluster, address) != [first]:
            _move(cluster, resource, address, destination=first)


def _drain_writer(cluster: ClusterUnderTest, writer: str) -> None:
    """Drain the active database server. The proxies then choose their first server, and stay with that server."""
    server = f"ndb-sql/{writer}" if _has_ndb(cluster) else f"galera{MAJORITY}/{writer}"

    def on_all_proxies(*arguments: str) -> None:
        call_each(lambda node: shell.run(cluster.remote, node, "haproxy", *arguments), cluster.nodes)

    def problems() -> tuple[str, ...]:
        return () if cluster.writer() == cluster.nodes[0] else (f"{cluster.nodes[0]} has not become the writer",)

    with healed_by(lambda: on_all_proxies("undrain")):
        on_all_proxies("drain", server)
        cluster.wait_for(problems, _MOVE_TIMEOUT)
        time.sleep(_AGREEMENT_TIME)


def _close_sessions_of_former_writers(cluster: ClusterUnderTest) -> None:
    """Close the services' sessions on the servers that are no longer active.

    The connection pools would otherwise stay on those servers, avoid the fault, and read another replica.
    """
    backends = ("ndb-sql",) if _has_ndb(cluster) else ("galera", f"galera{MAJORITY}")
    commands = [f"shutdown sessions server {backend}/{node}" for backend in backends for node in cluster.nodes[1:]]
    # A proxy that lacks one of the backends only prints a message.
    script = 'for command; do echo "$command" | socat - UNIX-CONNECT:/run/haproxy/admin.sock || exit; done'
    call_each(lambda node: cluster.exec(node, ["sh", "-c", script, "sh", *commands]), cluster.nodes)


def _has_ndb(cluster: ClusterUnderTest) -> bool:
    return any(service.name == "ndb-sql" for service in cluster.topology.services)


def virtual_ips(topology: Topology) -> Iterator[tuple[str, str]]:
    """Yield the resource id and the address of each virtual IP. Omit round-robin addresses, which would move back."""
    for resource in topology.resources:
        address = dict(resource.primitives[0].parameters).get("ip", "")
        if address in dict(topology.frontend.addresses).values() and not resource.fails_back:
            yield resource.name, address


def _move(cluster: ClusterUnderTest, resource: str, address: str, *, destination: str) -> None:
    def problems() -> tuple[str, ...]:
        return () if holders(cluster, address) == [destination] else (f"{resource} has not moved to {destination}",)

    command = ["crm_resource", "--resource", resource]
    with healed_by(lambda: cluster.exec(destination, [*command, "--clear"])):
        cluster.exec(destination, [*command, "--move", "--node", destination])
        cluster.wait_for(problems, _MOVE_TIMEOUT)


def _taken_roles(cluster: ClusterUnderTest) -> Mapping[Role, str]:
    """Return the node of each role, beginning with the most important role."""
    return {role: node_in_role(cluster, role) for role in (Role.WRITER, Role.HOLDER, Role.DC)}


def _holder(cluster: ClusterUnderTest) -> str:
    if not cluster.client_address:
        return cluster.writer()
    nodes = holders(cluster, cluster.client_address)
    if len(nodes) != 1:
        raise Failed(f"{len(nodes)} nodes have the address {cluster.client_address}, instead of one")
    return nodes[0]


def holders(cluster: ClusterUnderTest, address: str) -> list[str]:
    argv = ["ip", "-oneline", "address", "show", "to", address]
    outputs = call_each(lambda node: cluster.exec(node, argv, timeout=20).out, cluster.nodes)
    return [node for node, output in outputs.items() if output.strip()]
