"""Effects on a node's interfaces, and on one kind of its traffic in one or both directions."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from enum import StrEnum
from functools import partial
from typing import NamedTuple

from quorate.agents.ndb.config import DATA_PORT
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.faults.composed.effect import CorosyncLink, Effect, EffectAction, Guarded, Hit, Scale
from quorate.lab.guard.mechanism import Mechanism
from quorate.lab.guard.network import LimitBandwidth, RemoveInterface
from quorate.lab.guard.switch import DropPackets, PullCable
from quorate.lab.layout import layout_of
from quorate.lab.networks import SERVICE_INTERFACE

_LOSS = Scale("pct", lowest=0.1, highest=100, default=100, drawn=(5, 25, 60, 100))
_BANDWIDTH = Scale("kbit", lowest=8, highest=1_000_000, default=200, drawn=(50, 200))
_PACKET_SIZE = Scale("bytes", lowest=100, highest=1499, default=1400, drawn=(600, 1400))
_DIRECTIONS = {"": "", "-in": "incoming ", "-out": "outgoing "}
"""The end of an effect's name, and the adjective for the packets that it drops."""


class FaultNetwork(StrEnum):
    SERVICE = "service"
    PUBLIC = "public"
    RING = "ring"


_TITLES = {
    FaultNetwork.SERVICE: "the service network",
    FaultNetwork.PUBLIC: "the public network",
    FaultNetwork.RING: "Corosync's second network",
}


class NodeLink(NamedTuple):
    """The *interface* of a node, and its own *address* there."""

    interface: str
    address: str


def find_link(cluster: ClusterUnderTest, node: str, network: FaultNetwork) -> NodeLink | None:
    """Return the link of *node* to *network*, or None if the lab lacks that network."""
    if network == FaultNetwork.SERVICE:
        return NodeLink(SERVICE_INTERFACE, cluster.address(node))
    member = cluster.client_address if network == FaultNetwork.PUBLIC else cluster.topology.nodes[0].ring1_address
    for candidate in layout_of(cluster.name, cluster.topology).further_networks:
        if member and candidate.contains(member):
            return NodeLink(candidate.interface, candidate.addresses[node])
    return None


def _missing_network_reason(network: FaultNetwork, cluster: ClusterUnderTest) -> str:
    if find_link(cluster, cluster.nodes[0], network):
        return ""
    return f"the lab lacks {_TITLES[network]}: start it with --topology lab/topologies/vip.yaml"


def _effect(network: FaultNetwork, name: str, clause: str, mechanism: Callable[[NodeLink, float], Mechanism]) -> Effect:
    def for_hit(hit: Hit) -> Mechanism:
        link = find_link(hit.cluster, hit.node, network)
        assert link, "unavailable_reason() has checked that"
        return mechanism(link, hit.severity)

    guarded = Guarded(for_hit, partial(_missing_network_reason, network))
    return Effect(
        name=name,
        clause=clause,
        occupies=frozenset({f"{network}-link"}),
        hold=guarded.hold,
        unavailable_reason=guarded.unavailable_reason,
        disturbs_corosync=frozenset(link for link in CorosyncLink if link.value == network.value),
    )


@dataclass(frozen=True)
class Traffic:
    """The packets on *network* that fit one of the nftables expressions *matches*.

    If the traffic *is_optional*, a healthy cluster may have none of it.
    """

    title: str
    matches: tuple[str, ...]
    network: FaultNetwork = FaultNetwork.SERVICE
    includes_corosync: bool = False
    is_optional: bool = False


def _ports(protocol: str, *ports: int) -> tuple[str, ...]:
    listed = ", ".join(map(str, ports))
    return tuple(f"{protocol} {end} {{ {listed} }}" for end in ("dport", "sport"))


_DATABASE_REPLICATION = (4567, DATA_PORT)
"""The ports of Galera and of NDB's data nodes."""
_ERLANG_DISTRIBUTION = 25672
_TOTEM_PORT = 5405
_API_PORTS = (5000, 8774)
_ONE_PORT = re.compile(
    rf"{EffectAction.DROP}-(?P<object>(?P<network>{'|'.join(FaultNetwork)})-(?P<protocol>tcp|udp)(?P<port>\d+))"
)
_HIGHEST_PORT = 65535
TRAFFIC = {
    "replication": Traffic("replication packets", _ports("tcp", *_DATABASE_REPLICATION, _ERLANG_DISTRIBUTION)),
    "database-replication": Traffic("packets between the databases", _ports("tcp", *_DATABASE_REPLICATION)),
    "broker-replication": Traffic("packets between the brokers", _ports("tcp", _ERLANG_DISTRIBUTION)),
    "sql": Traffic("SQL packets", _ports("tcp", 3306)),
    "amqp": Traffic("AMQP packets", _ports("tcp", 5671, 5672)),
    "memcached": Traffic("memcached packets", _ports("tcp", 11211)),
    "internal-apis": Traffic("API packets on the service network", _ports("tcp", *_API_PORTS)),
    "public-apis": Traffic("API packets on the public network", _ports("tcp", *_API_PORTS), FaultNetwork.PUBLIC),
    "public-dashboard": Traffic("dashboard packets on the public network", _ports("tcp", 80, 443), FaultNetwork.PUBLIC),
    "totem": Traffic("packets on Corosync's first link", _ports("udp", _TOTEM_PORT), includes_corosync=True),
    "votes": Traffic("packets between the sentinels", _ports("udp", 5404)),
    "pings": Traffic("pings", ("icmp type echo-request",), is_optional=True),
    "new-connections": Traffic("requests for a new connection", ("tcp flags & (syn | ack) == syn",)),
}


def _drop_packets(traffic: Traffic, direction: str, link: NodeLink, percent: float) -> DropPackets:
    return DropPackets(
        link.address,
        traffic.matches,
        percent / 100,
        inbound=direction != "-out",
        outbound=direction != "-in",
        may_be_silent=traffic.is_optional,
    )


def _drop_large_packets(direction: str, link: NodeLink, size: float) -> DropPackets:
    return _drop_packets(Traffic("large packets", (f"ip length > {size:.0f}",)), direction, link, 100)


def _drops(name: str, traffic: Traffic) -> Iterator[Effect]:
    for direction, adjective in _DIRECTIONS.items():
        effect = _effect(
            traffic.network,
            f"{EffectAction.DROP}-{name}{direction}",
            f"{{severity:g}} % of the {adjective}{traffic.title} are dropped",
            partial(_drop_packets, traffic, direction),
        )
        links = effect.disturbs_corosync if traffic.includes_corosync else frozenset()
        needs_clients = traffic.network == FaultNetwork.PUBLIC
        yield replace(effect, scale=_LOSS, survives_reboot=True, needs_clients=needs_clients, disturbs_corosync=links)


def effects_on_port(name: str) -> Iterator[Effect]:
    """Yield the effects on the port in a *name* such as ``drop-public-tcp5000-in``, or none for another name."""
    match = _ONE_PORT.match(name)
    if match and 0 < (port := int(match["port"])) <= _HIGHEST_PORT:
        network, protocol = FaultNetwork(match["network"]), match["protocol"]
        title = f"packets of {protocol.upper()} port {port} on {_TITLES[network]}"
        # Each of Corosync's links has a port of its own.
        is_totem = protocol == "udp" and port in (_TOTEM_PORT, _TOTEM_PORT + 1)
        yield from _drops(match["object"], Traffic(title, _ports(protocol, port), network, is_totem))


def _drops_by_size() -> Iterator[Effect]:
    for direction, adjective in _DIRECTIONS.items():
        effect = _effect(
            FaultNetwork.SERVICE,
            f"{EffectAction.DROP}-large-packets{direction}",
            f"{adjective}packets of over {{severity:g}} bytes are dropped on the service network",
            partial(_drop_large_packets, direction),
        )
        yield replace(effect, scale=_PACKET_SIZE, survives_reboot=True)


def _effects_on(network: FaultNetwork) -> Iterator[Effect]:
    name = f"{network}-link"
    title = _TITLES[network]
    cable = _effect(
        network,
        f"{EffectAction.STOP}-{name}",
        f"the cable of {title} is pulled",
        lambda link, _: PullCable(link.address),
    )
    yield replace(cable, survives_reboot=True)
    bandwidth = _effect(
        network,
        f"{EffectAction.STARVE}-{name}",
        f"only {{severity:g}} kbit/s can be sent to {title}",
        lambda link, kilobits: LimitBandwidth(link.interface, kilobits),
    )
    # Corosync's second link is almost idle, so a bandwidth limit would have no effect there.
    if network != FaultNetwork.RING:
        yield replace(bandwidth, scale=_BANDWIDTH, needs_clients=network == FaultNetwork.PUBLIC)
    yield _effect(
        network,
        f"{EffectAction.REMOVE}-{name}",
        f"the interface of {title} disappears",
        lambda link, _: RemoveInterface(link.interface, link.address),
    )
    yield from _drops(name, Traffic(f"packets on {title}", ("",), network, includes_corosync=True))


LINKS = tuple(effect for network in FaultNetwork for effect in _effects_on(network))
PACKETS = (*(effect for name, traffic in TRAFFIC.items() for effect in _drops(name, traffic)), *_drops_by_size())
