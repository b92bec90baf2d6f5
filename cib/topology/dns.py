"""Read ``frontend.dns``: round-robin names, each maintained by a clone of ``ocf:quorate:dns-alias``.

An alias is colocated with the clone that accepts its clients, and is ordered to restart with it. A failure of that
clone's instance therefore withdraws the record before the restart. Nothing depends on an alias.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace

from quorate.agents.network.dns_alias import KEY_FILE, DnsAlias, parse_address
from quorate.agents.openstack.rpc import RpcService
from quorate.cib.formats.yaml_source import Entry, suggest
from quorate.cib.generate.model import GeneratedPrimitive, OrderKind, Pairs
from quorate.cib.pacemaker import options
from quorate.cib.pacemaker.agent_metadata import QUORATE_PROVIDER
from quorate.cib.topology import keys
from quorate.cib.topology.frontend import HAPROXY
from quorate.cib.topology.model import SENTINEL, Dns, Frontend, Placement, Resource, Service
from quorate.cib.topology.placement import Nodes, allowed_nodes
from quorate.cib.topology.services import read_operations, read_value
from quorate.lib.probes.dns import parse_name

_PARAMETERS = {parameter.name: parameter for parameter in DnsAlias.parameters}


@dataclass(frozen=True)
class _Target:
    """A clone that an alias can name. *port* is its HTTP port, or 0. HAProxy offers the clone on *proxy_port*.

    Other ports are not checked by default: MariaDB blocks a host whose connections end without a login.
    """

    name: str
    placement: Placement
    port: int = 0
    proxy_port: int = 0


def read_dns(
    entry: Entry, frontend: Frontend, nodes: Nodes, services: tuple[Service, ...], resources: tuple[Resource, ...]
) -> tuple[Frontend, tuple[Resource, ...]]:
    """Return *frontend* with the DNS settings in *entry*, and a clone for each alias. Raises Problem."""
    items = keys.DNS.read(entry)
    common = {key: read_value(_PARAMETERS[key], item) for key, item in items.items() if key in _PARAMETERS}
    common |= {"server": _parse(parse_address, items["server"]), "zone": _parse(parse_name, items["zone"])}
    targets = {
        resource.name: _Target(resource.name, resource.placement)
        for resource in resources
        if resource.clone is not None
    }
    targets |= {
        candidate.name: _Target(
            candidate.name,
            candidate.placement,
            candidate.http_port,
            frontend.proxy_port(candidate.agent, candidate.http_port),
        )
        for candidate in services
    }
    has_sentinel = targets.pop(SENTINEL, None) is not None
    floating = tuple(resource for resource in resources if resource.fails_back)
    daemons = {candidate.name for candidate in services if issubclass(candidate.agent, RpcService)}
    aliases: dict[str, Resource] = {}
    for label, item in sorted(items["aliases"].mapping().items()):
        name = _full_name(label, common["zone"], item)
        if name in aliases:
            raise item.place.problem(f"{name} is listed twice")
        own = keys.ALIAS.read(item) if item.kind == "map" else {"service": item}
        service = own["service"].string("the name of a service")
        if service not in targets:
            raise own["service"].place.problem(f"the topology has no clone {service!r}{suggest(service, targets)}")
        if service in daemons and "port" not in own:
            raise own["service"].place.problem(f"{service} is a daemon without a port; name its API, or set 'port'")
        server = _server(targets[service], own, frontend, floating)
        port = read_value(_PARAMETERS["service_port"], own["port"]) if "port" in own else str(server.port)
        addresses = _addresses(item, server, nodes, floating)
        parameters = common | {"name": name, "addresses": addresses, "service_port": port}
        first = [resource.name for resource in floating] + ([] if service == server.name else [service])
        identifier = f"dns-{name.removesuffix('.' + common['zone'])}"
        aliases[name] = _clone(
            identifier,
            parameters=tuple(sorted(parameters.items())),
            server=server,
            service=service,
            first=tuple(first),
            has_sentinel=has_sentinel,
        )
    if not aliases:
        raise items["aliases"].place.problem("must list at least one alias")
    targets_by_name = tuple((name, alias.alias_of) for name, alias in aliases.items())
    dns = Dns(common["server"], common["zone"], common.get("key_file", KEY_FILE), targets_by_name)
    names = tuple(dict.fromkeys((*frontend.names, *aliases)))
    return replace(frontend, dns=dns, names=names), tuple(aliases.values())


def _parse(parser: Callable[[str], str], entry: Entry) -> str:
    try:
        return parser(entry.scalar("a single value"))
    except ValueError as error:
        raise entry.place.problem(str(error)) from None


def _full_name(label: str, zone: str, entry: Entry) -> str:
    """Qualify *label* with *zone*, unless it is fully qualified already."""
    name = _parse(parse_name, Entry(entry.place, "str", text=label))
    if f".{name}".endswith(f".{zone}"):
        return name
    if label.endswith("."):
        raise entry.place.problem(f"{label} is not in the zone {zone}")
    if zone.partition(".")[0] in name.split(".")[1:]:
        raise entry.place.problem(f"{label} is not in the zone {zone}; if you mean {name}.{zone}, write that in full")
    return _parse(parse_name, Entry(entry.place, "str", text=f"{name}.{zone}"))


def _server(target: _Target, own: dict[str, Entry], frontend: Frontend, floating: tuple[Resource, ...]) -> _Target:
    """Return the clone that accepts the connections for *target* on the published addresses."""
    if not floating or target.name in dict(floating[0].colocated_with):
        return target
    place = own["service"].place
    if frontend.proxy is None:
        raise place.problem(f"the addresses can move to a node without {target.name}; add it to 'serves'")
    if not target.port and "port" not in own:
        raise place.problem(
            f"the rendered HAProxy does not offer {target.name} on the addresses; if yours does, set 'port'"
        )
    return _Target(HAPROXY, frontend.proxy, target.proxy_port)


def _addresses(entry: Entry, server: _Target, nodes: Nodes, floating: tuple[Resource, ...]) -> str:
    """Return the parameter ``addresses``.

    It has each node's round-robin addresses if there are any, or else the node's own address.
    """
    homes = [(resource.placement.prefers[0][0], dict(resource.primitives[0].parameters)["ip"]) for resource in floating]
    pairs = []
    for node in allowed_nodes(server.placement, nodes):
        own = [address for home, address in homes if home == node.name] if floating else [node.address]
        if not any(own):
            raise entry.place.problem(f"{server.name} runs on {node.name}, which has no address to publish")
        try:
            pairs += [f"{node.name}={parse_address(address)}" for address in own]
        except ValueError as error:
            raise entry.place.problem(f"cannot publish the address of {node.name}: {error}") from None
    return " ".join(pairs)


def _clone(
    identifier: str, *, parameters: Pairs, server: _Target, service: str, first: tuple[str, ...], has_sentinel: bool
) -> Resource:
    operations = read_operations(DnsAlias, None, with_sentinel=has_sentinel)
    primitive = GeneratedPrimitive(
        id=identifier,
        standard="ocf",
        provider=QUORATE_PROVIDER,
        type=DnsAlias.name,
        parameters=parameters,
        operations=operations,
    )
    needs = ((server.name, ""),)
    return Resource(
        name=identifier,
        primitives=(primitive,),
        grouped=False,
        meta=(),
        clone=options.merge({"interleave": "true"}, DnsAlias.meta),
        placement=Placement(server.placement.on),
        after=needs,
        ordering=OrderKind.MANDATORY,
        colocated_with=needs,
        waits_for=first,
        alias_of=service,
    )
