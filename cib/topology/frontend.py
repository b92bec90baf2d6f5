"""The ``frontend`` of a topology: one address that moves (virtual-ip), or one for each node (round-robin).

Both are other providers' resources (``ocf:heartbeat:IPaddr2`` and, beside every address, a proxy), so they become
:class:`quorate.cib.topology.model.Resource` like those that the operator writes.
"""

from __future__ import annotations

import ipaddress

from quorate.cib import options
from quorate.cib.generate.model import Operation, Pairs
from quorate.cib.topology import keys
from quorate.cib.topology.model import SENTINEL, Node, Part, Placement, Resource
from quorate.cib.topology.names import plain_value, valid_id
from quorate.cib.topology.placement import Nodes, read_placement
from quorate.cib.topology.resources import read_primitive
from quorate.cib.yaml_source import Entry, suggest

HAPROXY = "haproxy"
_AGENT = "systemd:haproxy"
_KINDS = ("virtual-ip", "round-robin")
_HOME = "200"
"""The score of an alias for its own node: above the default stickiness, so that it goes home when the node is back."""

_ADDRESS_OPERATIONS = (
    Operation("monitor", "10s", "20s"),
    Operation("start", "0s", "20s"),
    Operation("stop", "0s", "20s"),
)


def read_frontend(
    entry: Entry, nodes: Nodes, services: tuple[str, ...]
) -> tuple[tuple[Resource, ...], tuple[str, ...]]:
    """The front end under *entry* as resources, and warnings. *services* are those of the topology."""
    items = keys.FRONTEND.read(entry)
    kind = items["kind"].string("virtual-ip or round-robin")
    if kind not in _KINDS:
        raise items["kind"].place.problem(f"unknown front end {kind!r}{suggest(kind, _KINDS)}")
    placement = read_placement(items, nodes)
    warnings: list[str] = []
    proxy = _proxy(items.get("haproxy"), entry, warnings)
    serves = _serves(items.get("serves"), services, proxied=proxy is not None)
    beside = ((HAPROXY, ""),) if proxy is not None else tuple((name, "") for name in serves)
    addresses = _addresses(items, kind, nodes, placement, beside)
    if proxy is None:
        return addresses, tuple(warnings)
    # An address that is there already when its proxy starts can be bound by it; one that moves restarts no proxy.
    after = tuple((address.name, "") for address in addresses)
    cloned = Resource(HAPROXY, (proxy,), False, (), (("interleave", "true"),), placement, after, "Optional", ())
    return (*addresses, cloned), tuple(warnings)


def _addresses(
    items: dict[str, Entry], kind: str, nodes: Nodes, placement: Placement, beside: tuple[tuple[str, str], ...]
) -> tuple[Resource, ...]:
    given = items["addresses"].mapping()
    if not given:
        raise items["addresses"].place.problem("lists no address")
    members = [node.name for node in nodes if isinstance(node, Node)]
    known = {node.address for node in nodes if node.address}
    found: list[Resource] = []
    for name, item in sorted(given.items()):
        address = _address(item)
        if address in known:
            raise item.place.problem(f"{address} is taken: a node's, or listed twice")
        known.add(address)
        home: Pairs = ()
        if kind == "round-robin":
            if name not in members:
                raise item.place.problem(f"unknown node {name!r}{suggest(name, members)}")
            home = ((name, _HOME),)
        identifier = f"{'alias' if home else 'vip'}-{name}"
        if not valid_id(identifier):
            raise item.place.problem(f"{name!r} cannot be part of an id")
        part = Part(
            id=identifier,
            agent=("ocf", "heartbeat", "IPaddr2"),
            parameters=tuple(sorted([("ip", address), *_network(items, item, address)])),
            meta=(),
            operations=_ADDRESS_OPERATIONS,
            utilization=(),
        )
        placed = Placement(placement.on, home)
        found.append(Resource(identifier, (part,), False, (), None, placed, (), "Optional", beside))
    return tuple(found)


def _address(entry: Entry) -> str:
    text = entry.scalar("an IP address")
    try:
        return str(ipaddress.ip_address(text))
    except ValueError:
        raise entry.place.problem(f"{text!r} is not an IP address") from None


def _network(items: dict[str, Entry], item: Entry, address: str) -> Pairs:
    pairs = []
    if "prefix" in items:
        prefix = int(options.COUNT.check(items["prefix"]))
        if prefix > ipaddress.ip_address(address).max_prefixlen:
            raise items["prefix"].place.problem(f"/{prefix} is too long for {address} (line {item.place.line})")
        pairs.append(("cidr_netmask", str(prefix)))
    if "interface" in items:
        pairs.append(("nic", plain_value(items["interface"])))
    return tuple(pairs)


def _proxy(entry: Entry | None, frontend: Entry, warnings: list[str]) -> Part | None:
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


def _serves(entry: Entry | None, services: tuple[str, ...], *, proxied: bool) -> tuple[str, ...]:
    found: list[str] = []
    for item in entry.sequence("a list of services") if entry else ():
        if proxied and entry is not None:
            raise entry.place.problem("goes with 'haproxy: false': a proxy reaches the services of every node")
        name = item.string("the name of a service")
        if name not in services or name == SENTINEL:
            raise item.place.problem(f"the topology has no service {name!r} to serve{suggest(name, services)}")
        if name in found:
            raise item.place.problem(f"{name!r} is listed twice")
        found.append(name)
    return tuple(sorted(found))
