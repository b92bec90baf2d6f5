"""The model of quorum that ``prove``, ``lint`` and ``config render`` share. See votequorum(5)."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator

from quorate.cib.pacemaker.agent_equivalents import translate
from quorate.cib.query.cluster import CibView, replicas
from quorate.cib.query.fencing import nodes_without_device
from quorate.cib.query.nvpairs import value
from quorate.cib.query.placement import permitted_nodes
from quorate.cib.query.resources import Primitive, ResourceKind
from quorate.cib.query.values import boolean, number

VOTING_SERVICES = ("galera", "rabbitmq")
"""The services that work only while a majority of their own members is connected."""

_WITHOUT_POWER = ("fence_watchdog", "fence_kdump")
_SBD_WITH_DISK = ("fence_sbd", "external/sbd")


def two_node(nodes: Collection[str], devices: Iterable[tuple[str, Collection[str] | None]], *, watchdog: bool) -> bool:
    """Return whether Corosync can run with ``two_node``, which lets either of two *nodes* keep quorum alone.

    *devices* holds the agent and the targets (None if unknown) of each fencing device. Both sides of a partition then
    have quorum, which is safe only if each can fence the other. With a *watchdog* and no shared disk, sbd resets a
    node that loses its peer in this mode (``sbd_cpg_membership_health_update()`` in sbd-cluster.c).
    """
    usable = [
        targets
        for agent, targets in devices
        if agent not in _WITHOUT_POWER and (agent in _SBD_WITH_DISK or not watchdog)
    ]
    return len(nodes) == 2 and not nodes_without_device(nodes, usable)


def lacks_third_vote(cib: CibView) -> bool:
    """Return whether *cib* has two nodes, and a watchdog or devices with which :func:`two_node` is not possible."""
    if len(cib.members) != 2 or not (cib.fencing_enabled and cib.has_fencing_method):
        return False
    devices = ((device.primitive.type, device.hosts) for device in cib.devices)
    return not two_node(cib.members, devices, watchdog=cib.watchdog)


def without_spare_member(cib: CibView) -> Iterator[tuple[Primitive, str]]:
    """Yield each database or broker that has no majority after one member is lost, with a message."""
    for resource in cib.services if len(cib.hosts) > 1 else ():
        clone = cib.clone_of(resource.id)
        translation = translate(resource) if clone else None
        if clone is None or translation is None or translation.service not in (*VOTING_SERVICES, "ndb-data"):
            continue
        # The member list can include an arbitrator outside the cluster.
        count = len(translation.hosts)
        if not count:
            limit = replicas(clone) if clone.kind == ResourceKind.BUNDLE else number(value(clone.meta, "clone-max"))
            count = len(permitted_nodes(cib, resource.id)[:limit])
        if translation.service == "ndb-data" and count == 2:
            # NDB's arbitrator is a third vote, unless the arbitrator is lost together with a data node.
            managers = (service.id for service in cib.services if service.type == "ndb-mgmd")
            count = len({node for name in (resource.id, *managers) for node in permitted_nodes(cib, name)})
        # In this mode, ocf:heartbeat:galera restores the primary component after the peer is fenced.
        if count in (1, 2) and not boolean(value(resource.parameters, "two_node_mode")):
            yield resource, no_majority_message(resource.id, count)


def no_majority_message(service: str, members: int) -> str:
    """Say that *service* cannot lose one of its one or two *members*."""
    return f"{service} has only {'one member' if members == 1 else 'two members'}, and no majority if one is lost"
