"""Read the ``frontend`` section of a topology: floating addresses (virtual-ip) or one per node (round-robin).

It is shorthand for ``ocf:heartbeat:IPaddr2`` resources colocated with an HAProxy clone, and produces the same
:class:`quorate.cib.topology.model.Resource` values as the ``resources`` section.
"""

from __future__ import annotations

import ipaddress

from quorate.cib import options
from quorate.cib.generate.model import Operation, Pairs, Primitive
from quorate.cib.topology import keys
from quorate.cib.topology.model import SENTINEL, Node, Placement, Resource
from quorate.cib.topology.names import plain_value, valid_id
from quorate.cib.topology.placement import Nodes, read_placement
from quorate.cib.topology.resources import read_primitive
from quorate.cib.yaml_source import Entry, suggest

HAPROXY = "haproxy"
_AGENT = "systemd:haproxy"
_KINDS = ("virtual-ip", "round-robin")
_HOME_NODE_SCORE = "200"
"""Location score of a round-robin address for its own node. It exceeds the default stickiness, to allow failback."""

_ADDRESS_OPERATIONS = (
    Operation("monitor", "10s", "20s"),
    Operation("start", "0s", "20s"),
    Operation("stop", "0s", "20s"),
)


def read_frontend(
    entry: Entry, nodes: Nodes, services: tuple[str, ...]
) -> tuple[tuple[Resource, ...], tuple[str, ...]]:
    """Return the front end's resources and any warnings. *services* are the names of the topology's services."""
    items = keys.FRONTEND.read(entry)
    kind = items["kind"].string("virtual-ip or round-robin")
    if kind not in _KINDS:
        raise items["kind"].place.problem(f"unknown front end {kind!r}{suggest(kind, _KINDS)}")
    placement = read_placement(items, nodes)
    warnings: list[str] = []
    proxy = _read_proxy(items.get("haproxy"), entry, warnings)
    serves = _read_served_services(items.get("serves"), services, proxied=proxy is not None)
    colocated_with = ((HAPROXY, ""),) if proxy is not None else tuple((name, "") for name in serves)
    addresses = _address_resources(items, kind, nodes, placement, colocated_with)
    if proxy is None:
        return addresses, tuple(warnings)
    # Start addresses first so that HAProxy can bind them. The order is optional, so moving one restarts nothing.
    after = tuple((address.name, "") for address in addresses)
    cloned = Resource(HAPROXY, (proxy,), False, (), (("interleave", "true"),), placement, after, "Optional", ())
    return (*addresses, cloned), tuple(warnings)


def _address_resources(
    items: dict[str, Entry], kind: str, nodes: Nodes, placement: Placement, colocated_with: tuple[tuple[str, str], ...]
) -> tuple[Resource, ...]:
    given = items["addresses"].mapping()
    if not given:
        raise items["addresses"].place.problem("must list at least one address")
    members = [node.name for node in nodes if isinstance(node, Node)]
    used_addresses = {node.address for node in nodes if node.address}
    resources: list[Resource] = []
    for name, item in sorted(given.items()):
        address = _read_address(item)
        if address in used_addresses:
            raise item.place.problem(f"{address} is already used by a node or another front end address")
        used_addresses.add(address)
        home: Pairs = ()
        if kind == "round-robin":
            if name not in members:
                raise item.place.problem(f"unknown node {name!r}{suggest(name, members)}")
            home = ((name, _HOME_NODE_SCORE),)
        identifier = f"{'alias' if home else 'vip'}-{name}"
        if not valid_id(identifier):
            raise item.place.problem(f"{name!r} may contain only letters, digits, '_', '-' and '.'")
        primitive = Primitive(
            id=identifier,
            standard="ocf",
            provider="heartbeat",
            type="IPaddr2",
            parameters=tuple(sorted([("ip", address), *_network_parameters(items, item, address)])),
            operations=_ADDRESS_OPERATIONS,
        )
        preferred = Placement(placement.on, home)
        resources.append(Resource(identifier, (primitive,), False, (), None, preferred, (), "Optional", colocated_with))
    return tuple(resources)


def _read_address(entry: Entry) -> str:
    text = entry.scalar("an IP address")
    try:
        return str(ipaddress.ip_address(text))
    except ValueError:
        raise entry.place.problem(f"{text!r} is not an IP address") from None


def _network_parameters(items: dict[str, Entry], item: Entry, address: str) -> Pairs:
    pairs = []
    if "prefix" in items:
        prefix = int(options.COUNT.check(items["prefix"]))
        if prefix > ipaddress.ip_address(address).max_prefixlen:
            raise items["prefix"].place.problem(f"/{prefix} is too long for {address} (line {item.place.line})")
        pairs.append(("cidr_netmask", str(prefix)))
    if "interface" in items:
        pairs.append(("nic", plain_value(items["interface"])))
    return tuple(pairs)


def _read_proxy(entry: Entry | None, frontend: Entry, warnings: list[str]) -> Primitive | None:
    given: dict[str, Entry] = {}
    place = frontend
    if entry is not None:
        place = entry
        if entry.kind in ("map", "null"):
            given = keys.PROXY.read(entry)
        elif options.FLAG.check(entry) == "false":
            return None
    agent = Entry(place.place, "str", text=_AGENT)
    return read_primitive(HAPROXY, {"agent": agent, **given}, place, warnings if "agent" in given else [])


def _read_served_services(entry: Entry | None, services: tuple[str, ...], *, proxied: bool) -> tuple[str, ...]:
    served: list[str] = []
    for item in entry.sequence("a list of services") if entry else ():
        if proxied and entry is not None:
            raise entry.place.problem("requires 'haproxy: false', because HAProxy reaches services on any node")
        name = item.string("the name of a service")
        if name not in services or name == SENTINEL:
            raise item.place.problem(f"the topology has no service {name!r} to serve{suggest(name, services)}")
        if name in served:
            raise item.place.problem(f"{name!r} is listed twice")
        served.append(name)
    return tuple(sorted(served))
