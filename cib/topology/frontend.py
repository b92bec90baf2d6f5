"""Read the ``frontend`` section of a topology: HAProxy, and the addresses through which clients reach it.

It is shorthand for ``ocf:heartbeat:IPaddr2`` resources colocated with an HAProxy clone, and produces the same
:class:`quorate.cib.topology.model.Resource` values as the ``resources`` section.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterator, Mapping

from quorate.cib.formats.yaml_source import Entry, suggest
from quorate.cib.generate.model import GeneratedOperation, GeneratedPrimitive, OrderKind, Pairs
from quorate.cib.pacemaker import options
from quorate.cib.pacemaker.agent_metadata import query_metadata
from quorate.cib.topology import keys
from quorate.cib.topology.carrier import carrier_check
from quorate.cib.topology.model import SENTINEL, Frontend, Node, Placement, Resource
from quorate.cib.topology.names import plain_value, valid_id
from quorate.cib.topology.nodes import attribute_pairs
from quorate.cib.topology.placement import Nodes, read_placement
from quorate.cib.topology.resources import ADDRESS_AGENT, check_parameter_names, read_primitive, with_address_defaults
from quorate.lib.ocf.agent import Agent

HAPROXY = "haproxy"
_AGENT = "ocf:quorate:haproxy"
_HOME_NODE_SCORE = "200"
"""Location score of a round-robin address for its own node. It exceeds the default stickiness, to allow failback."""

_ADDRESS_KEYS = {"ip": "address", "cidr_netmask": "prefix", "nic": "interface"}
_ADDRESS_META = (
    # Pacemaker begins actions in the order of their resources' priority, and runs only a few at once on each node.
    # An action that is still queued when the transition is aborted has to wait until the fencing attempt has ended.
    ("priority", "1"),
    # The address holds no data, and a node without power cannot be fenced through its own BMC.
    ("requires", "quorum"),
)
_ADDRESS_FAILURE_META = (
    # If the interface is missing, IPaddr2's start returns OCF_ERR_CONFIGURED, which stops the address on every node. So
    # the first failed monitor moves the address. When that failure expires, the carrier check keeps the address off the
    # node. With on-fail=ignore instead, Pacemaker would ignore the threshold too, and repeat the start without a pause.
    ("failure-timeout", "20s"),
    ("migration-threshold", "1"),
)


def read_frontend(
    entry: Entry, nodes: Nodes, services: Mapping[str, type[Agent]]
) -> tuple[Frontend, tuple[Resource, ...], tuple[str, ...]]:
    """Return the front end, its resources and any warnings. *services* are the names of the topology's services."""
    items = keys.FRONTEND.read(entry)
    kind = items["kind"].string("local, virtual-ip or round-robin")
    if kind not in keys.FRONTEND_KINDS:
        raise items["kind"].place.problem(f"unknown front end {kind!r}{suggest(kind, keys.FRONTEND_KINDS)}")
    placement = read_placement(items, nodes)
    warnings: list[str] = []
    proxy = _read_proxy(items.get("haproxy"), entry, warnings)
    _check_keys(entry, kind, proxied=proxy is not None)
    serves = _read_served_services(items.get("serves"), services, proxied=proxy is not None)
    needs = tuple((name, "") for name in ((HAPROXY,) if proxy else serves))
    addresses = {} if kind == "local" else _address_resources(items, kind, nodes, placement, needs)
    resources = list(addresses.values())
    if proxy is not None:
        clients = tuple(name for name, agent in services.items() if agent.project)
        meta = (("interleave", "true"),)
        resources.append(
            Resource(
                name=HAPROXY,
                primitives=(proxy,),
                grouped=False,
                meta=(),
                clone=meta,
                placement=placement,
                after=(),
                ordering=OrderKind.OPTIONAL,
                colocated_with=(),
                before=clients,
            )
        )
    if addresses:
        resources.append(carrier_check(list(addresses.values()), placement))
    names = items["names"].sequence("a list of DNS names") if "names" in items else ()
    frontend = Frontend(
        proxy=placement if proxy else None,
        addresses=tuple((name, dict(resource.primitives[0].parameters)["ip"]) for name, resource in addresses.items()),
        ports=_read_ports(items["ports"], services) if "ports" in items else (),
        names=tuple(_matching(name, r"[A-Za-z0-9.-]+", "a DNS name") for name in names),
        certificate=_certificate(items["certificate"]) if "certificate" in items else "",
        serves=serves,
    )
    return frontend, tuple(resources), tuple(warnings)


def _check_keys(entry: Entry, kind: str, *, proxied: bool) -> None:
    """Raise Problem for a key that this kind of front end lacks or cannot use."""
    if kind != "local" and "addresses" not in entry.items:
        raise entry.place.problem("the key 'addresses' is missing")
    for key, item in entry.items.items():
        if kind == "local" and key in ("addresses", "prefix", "interface", "parameters", "certificate"):
            raise item.place.problem("requires the kind virtual-ip or round-robin")
        if (key, kind) == ("dns", "virtual-ip"):
            raise item.place.problem("requires the kind round-robin or local; a virtual IP needs only a static record")
        if not proxied and (key in ("ports", "certificate") or (key, kind) == ("kind", "local")):
            raise item.place.problem("requires HAProxy; remove 'haproxy: false'")


def _certificate(entry: Entry) -> str:
    path = _matching(entry, r"/.+", "an absolute path")
    if other := re.search(r"[^\w./+@-]", path):
        raise entry.place.problem(f"contains {other[0]!r}; use a path with only letters, digits and _-./+@")
    return path


def _matching(entry: Entry, pattern: str, expected: str) -> str:
    if re.fullmatch(pattern, entry.string(expected)) is None:
        raise entry.type_error(expected)
    return entry.text


def _read_ports(entry: Entry, services: Mapping[str, type[Agent]]) -> tuple[tuple[str, int], ...]:
    ports = {}
    known = dict.fromkeys((*keys.PORTS, *(name for name, agent in services.items() if keys.is_proxied(agent))))
    for name, item in sorted(entry.mapping(known, keys.PORTS.label).items()):
        ports[name] = int(options.COUNT.check(item))
        if not 0 < ports[name] < 65536:
            raise item.type_error("a port from 1 to 65535")
    return tuple(ports.items())


def _address_resources(
    items: dict[str, Entry], kind: str, nodes: Nodes, placement: Placement, needs: Pairs
) -> dict[str, Resource]:
    """Return a resource for each of ``addresses``, colocated with the clones in *needs*."""
    given = items["addresses"].mapping()
    if not given:
        raise items["addresses"].place.problem("must list at least one address")
    members = {node.name: node for node in nodes if isinstance(node, Node)}
    used_addresses = {node.address for node in nodes} | {node.ring1_address for node in members.values()}
    # Both halves of a two-node cluster have quorum, so only fencing prevents the address from running on both nodes.
    meta = () if len(members) == 2 else _ADDRESS_META
    resources = {}
    for key, name, item in _numbered(given):
        parameters = _address_parameters(item, items)
        if parameters["ip"] in used_addresses:
            raise item.place.problem(f"{parameters['ip']} is already used by a node or another front end address")
        used_addresses.add(parameters["ip"])
        home: Pairs = ()
        if kind == "round-robin":
            if key not in members:
                raise item.place.problem(f"unknown node {key!r}{suggest(key, members)}")
            home = ((key, _HOME_NODE_SCORE),)
        identifier = f"{'alias' if home else 'vip'}-{name}"
        if not valid_id(identifier):
            raise item.place.problem(f"{name!r} may contain only letters, digits, '_', '-' and '.'")
        resources[name] = Resource(
            name=identifier,
            primitives=(_address_primitive(identifier, parameters, meta),),
            grouped=False,
            meta=(),
            clone=None,
            placement=Placement(placement.on, home),
            after=needs,
            # Restarting an instance on another node must not restart the address.
            ordering=OrderKind.OPTIONAL,
            colocated_with=needs,
            fails_back=bool(home),
            starts_at_once=not home,
        )
    return resources


def _address_primitive(identifier: str, parameters: dict[str, str], meta: Pairs) -> GeneratedPrimitive:
    """Return an IPaddr2 resource that can start while an unfenced node still has the address."""
    refresh: Pairs = ()
    if ":" in parameters["ip"]:
        # Duplicate address detection would fail the start while the kernel of the previous node still answers for the
        # address.
        parameters = {"nodad": "true"} | parameters
    elif "arp_count_refresh" not in parameters:
        # Each monitor corrects the clients' ARP caches. Set arp_count_refresh only on the monitor. As a resource
        # parameter, it would make the probe on a returning node announce an outdated address, and adding the parameter
        # would restart the resource.
        refresh = (("arp_count_refresh", "3"),)
    return GeneratedPrimitive(
        id=identifier,
        standard="ocf",
        provider="heartbeat",
        type="IPaddr2",
        parameters=with_address_defaults(ADDRESS_AGENT, tuple(parameters.items())),
        meta=tuple(sorted((*meta, *_ADDRESS_FAILURE_META))),
        operations=(
            GeneratedOperation("monitor", "5s", "20s", parameters=refresh),
            GeneratedOperation("start", "0s", "20s"),
            # A stop that times out gets the node fenced, but a node that only lacks CPU time needs no reboot.
            GeneratedOperation("stop", "0s", "120s"),
        ),
    )


def _numbered(given: dict[str, Entry]) -> Iterator[tuple[str, str, Entry]]:
    """Yield (key, name, address). The addresses in a list are named KEY, KEY-2 and so on."""
    for key, entry in sorted(given.items()):
        for number, item in enumerate(entry.elements or (entry,), start=1):
            name = key if number == 1 else f"{key}-{number}"
            if number > 1 and name in given:
                raise item.place.problem(f"this address would be named {name!r}, like another one")
            yield key, name, item


def _address_parameters(entry: Entry, defaults: dict[str, Entry]) -> dict[str, str]:
    """Return IPaddr2's parameters for ``ADDRESS[/PREFIX]`` or ``{address, prefix, interface, parameters}``."""
    own = keys.ADDRESS.read(entry) if entry.kind == "map" else {"address": entry}
    items = defaults | own
    text = own["address"].scalar("an IP address")
    try:
        address = ipaddress.ip_interface(text)
    except ValueError:
        expected = "an IP address with a valid prefix length" if "/" in text else "an IP address"
        raise own["address"].place.problem(f"{text!r} is not {expected}") from None
    parameters = {"ip": str(address.ip)}
    if "/" in text:
        if "prefix" in own:
            raise own["prefix"].place.problem(f"{text} already has a prefix length")
        parameters["cidr_netmask"] = str(address.network.prefixlen)
    elif "prefix" in items:
        prefix = int(options.COUNT.check(items["prefix"]))
        if prefix > address.max_prefixlen:
            raise items["prefix"].place.problem(f"/{prefix} is too long for {address.ip} (line {entry.place.line})")
        parameters["cidr_netmask"] = str(prefix)
    if parameters.get("cidr_netmask") == "0":
        raise own["address"].place.problem(f"a prefix length of 0 would put every address on the link of {address.ip}")
    if address.version == 4 and int(parameters.get("cidr_netmask", 32)) < 31:
        network = ipaddress.ip_interface(f"{address.ip}/{parameters['cidr_netmask']}").network
        if address.ip in (network.network_address, network.broadcast_address):
            raise own["address"].place.problem(f"{address.ip} is the network or broadcast address of {network}")
    if "interface" in items:
        parameters["nic"] = plain_value(items["interface"])
    return parameters | _further_parameters(defaults) | _further_parameters(own)


def _further_parameters(items: dict[str, Entry]) -> dict[str, str]:
    if "parameters" not in items:
        return {}
    for name, item in items["parameters"].mapping().items():
        if name in _ADDRESS_KEYS:
            raise item.place.problem(f"is set automatically; use the key {_ADDRESS_KEYS[name]!r} instead")
    check_parameter_names(ADDRESS_AGENT, items["parameters"], query_metadata(ADDRESS_AGENT))
    return dict(attribute_pairs(items["parameters"]))


def _read_proxy(entry: Entry | None, frontend: Entry, warnings: list[str]) -> GeneratedPrimitive | None:
    given: dict[str, Entry] = {}
    place = frontend
    if entry is not None:
        place = entry
        if entry.kind in ("map", "null"):
            given = keys.PROXY.read(entry)
        elif options.FLAG.check(entry) == "false":
            return None
    agent = Entry(place.place, "str", text=_AGENT)
    return read_primitive(HAPROXY, {"agent": agent, **given}, place, warnings)


def _read_served_services(
    entry: Entry | None, services: Mapping[str, type[Agent]], *, proxied: bool
) -> tuple[str, ...]:
    served: list[str] = []
    for item in entry.sequence("a list of services") if entry else ():
        if proxied and entry is not None:
            raise entry.place.problem("requires 'haproxy: false', because HAProxy reaches services on any node")
        name = item.string("the name of a service")
        if name not in services or name == SENTINEL:
            raise item.place.problem(f"the topology has no service {name!r} to serve{suggest(name, services)}")
        if ("clone-max", "1") in services[name].meta:
            raise item.place.problem(f"{name} runs on only one node, so every address would move there")
        if name in served:
            raise item.place.problem(f"{name!r} is listed twice")
        served.append(name)
    return tuple(sorted(served))
