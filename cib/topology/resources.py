"""Read the ``resources`` section of a topology. Agents that are installed locally are checked against metadata."""

from __future__ import annotations

import re
from collections.abc import Collection

from quorate.agents import registry
from quorate.cib.formats import duration
from quorate.cib.formats.yaml_source import Entry, suggest
from quorate.cib.generate.model import GeneratedOperation, GeneratedPrimitive, OrderKind, Pairs
from quorate.cib.pacemaker import options
from quorate.cib.pacemaker.agent_metadata import Metadata, query_metadata
from quorate.cib.query.values import boolean
from quorate.cib.topology import keys, order
from quorate.cib.topology.model import SENTINEL, Resource
from quorate.cib.topology.names import identifier
from quorate.cib.topology.nodes import attribute_pairs
from quorate.cib.topology.placement import Nodes, read_placement
from quorate.cib.topology.services import read_operations, read_ordering, read_parameters

ADDRESS_AGENT = "ocf:heartbeat:IPaddr2"

_DECLARED = ("ocf:quorate:haproxy", "ocf:quorate:memcached")
"""The agents whose parameters and operations come from their declarations, like those of a service."""
_AGENT = re.compile(
    r"(?P<ocf>ocf):(?P<provider>[A-Za-z0-9_.-]+):(?P<type>[A-Za-z0-9_.-]+)"
    r"|(?P<standard>systemd|service|lsb):(?P<unit>[A-Za-z0-9_.@\\-]+)"
)
_OPERATION = re.compile(r"(monitor)(?:-[A-Za-z0-9_]+)?|[a-z][a-z_-]*")
_DEFAULT_MONITOR_INTERVAL = "10s"
_DEFAULT_TIMEOUTS = {"start": 60_000, "stop": 60_000}
_FALLBACK_TIMEOUT = 20_000
"""Default timeouts in milliseconds.

They are not taken from metadata, so that the CIB does not depend on the agents installed where it is generated. A
longer advised timeout causes a warning.
"""

_UNIT_TIMEOUTS = dict.fromkeys(("start", "stop", "monitor"), 100_000)
"""The timeouts that Pacemaker advises for every systemd unit (lib/services/systemd.c).

systemd itself waits 90 s before it kills a unit.
"""


def read_resources(
    entry: Entry, nodes: Nodes, services: Collection[str], ordering: OrderKind
) -> tuple[tuple[Resource, ...], tuple[str, ...]]:
    """Return the resources sorted by name, and warnings about missing agents and short timeouts."""
    items = entry.mapping()
    names = sorted(items)
    for name in names:
        if name in services:
            raise items[name].place.problem(f"the name {name!r} is already used by a service")
    warnings: list[str] = []
    present = (*services, *names)
    resources: list[Resource] = []
    for name in names:
        resource = _read_resource(name, items[name], nodes=nodes, present=present, ordering=ordering, warnings=warnings)
        resources.append(resource)
    _check_promoted_references(items, resources)
    cycle = order.find_cycle({resource.name: tuple(other for other, _ in resource.after) for resource in resources})
    if cycle:
        place = items[cycle[0]].items["after"].place
        raise place.problem(f"the start order is circular: {' after '.join((*cycle, cycle[0]))}")
    return tuple(resources), tuple(warnings)


def _read_resource(
    name: str, entry: Entry, *, nodes: Nodes, present: Collection[str], ordering: OrderKind, warnings: list[str]
) -> Resource:
    items = keys.RESOURCE.read(entry)
    identifier(Entry(entry.place, "str", text=name))
    if ("agent" in items) == ("group" in items):
        raise entry.place.problem("must have either the key 'agent' or the key 'group'")
    if "group" in items:
        for key in ("parameters", "operations"):
            if key in items:
                raise items[key].place.problem("must be set on the group's members, not on the group")
        primitives = []
        for element in items["group"].sequence("a list of primitives"):
            primitives.append(_read_group_member(element, warnings))
        if not primitives:
            raise items["group"].place.problem("must list at least one primitive")
    else:
        primitives = [read_primitive(name, items, entry, warnings)]
    clone = _read_clone_meta(items)
    meta = options.read_options(items.get("meta"), options.RESOURCE_META) if "group" in items else ()
    return Resource(
        name=name,
        primitives=tuple(primitives),
        grouped="group" in items,
        meta=meta,
        clone=clone,
        placement=read_placement(items, nodes),
        after=_read_references(items.get("after"), name, present),
        ordering=read_ordering(items["ordering"]) if "ordering" in items else ordering,
        colocated_with=_read_references(items.get("with"), name, present),
    )


def _check_promoted_references(items: dict[str, Entry], resources: Collection[Resource]) -> None:
    promotable = {
        resource.name for resource in resources if resource.clone and ("promotable", "true") in resource.clone
    }
    for resource in resources:
        for key, others in (("after", resource.after), ("with", resource.colocated_with)):
            for other, role in others:
                if role and other not in promotable:
                    raise items[resource.name].items[key].place.problem(f"{other!r} is not promotable")


def _read_group_member(entry: Entry, warnings: list[str]) -> GeneratedPrimitive:
    items = keys.GROUP_MEMBER.read(entry)
    if "agent" not in items:
        raise entry.place.problem("the key 'agent' is missing")
    return read_primitive(identifier(items["name"]), items, entry, warnings)


def read_primitive(name: str, items: dict[str, Entry], entry: Entry, warnings: list[str]) -> GeneratedPrimitive:
    """Read the primitive *name* from *items* and append to *warnings*. Missing keys are reported at *entry*."""
    text = items["agent"].string("an agent such as ocf:heartbeat:IPaddr2")
    match = _AGENT.fullmatch(text)
    if match is None:
        raise items["agent"].place.problem(
            f"invalid agent {text!r}; use ocf:PROVIDER:TYPE, systemd:UNIT, service:NAME or lsb:NAME"
        )
    standard = match["ocf"] or match["standard"]
    agent_type = match["type"] or match["unit"]
    if text in _DECLARED:
        agent = registry.load(agent_type)
        parameters = read_parameters(agent, entry, items.get("parameters"), ())
        operations = read_operations(agent, items.get("operations"), with_sentinel=False)
    else:
        # Only OCF agents have metadata of their own. Pacemaker generates it for the other classes.
        metadata = query_metadata(text) if standard == "ocf" else None
        if standard != "ocf" and "parameters" in items and items["parameters"].mapping():
            warnings.append(f"{items['parameters'].place}: ignored, because {standard} resources take no parameters")
        if standard == "ocf" and metadata is None:
            warnings.append(f"{items['agent'].place}: {text} is not installed here, so its parameters are not checked")
        parameters = with_address_defaults(text, _read_parameters(text, items, entry, metadata))
        operations = _read_operations(items["agent"], items.get("operations"), metadata, warnings)
    return GeneratedPrimitive(
        id=name,
        standard=standard,
        provider=match["provider"] or "",
        type=agent_type,
        parameters=parameters,
        meta=options.read_options(items.get("meta"), options.RESOURCE_META),
        operations=operations,
    )


def with_address_defaults(agent: str, parameters: Pairs) -> Pairs:
    """Return the sorted *parameters*, with ``preferred_lft=0`` for a floating IPv6 address unless they say otherwise.

    Linux would make the newest address the source of the node's own connections, which break when the address moves. A
    deprecated address is avoided (RFC 6724, rule 3). See https://bugs.launchpad.net/bugs/1686357.
    """
    given = dict(parameters)
    if agent == ADDRESS_AGENT and ":" in given.get("ip", "") and not boolean(given.get("lvs_ipv6_addrlabel")):
        given.setdefault("preferred_lft", "0")
    return tuple(sorted(given.items()))


def check_parameter_names(agent: str, entry: Entry, metadata: Metadata | None) -> None:
    """Raise Problem if the mapping *entry* has a parameter that the *metadata* of *agent*, if known, lacks."""
    for key, item in entry.mapping().items():
        if metadata is not None and key not in metadata.parameters:
            raise item.place.problem(f"{agent} has no parameter {key!r}{suggest(key, sorted(metadata.parameters))}")


def _read_parameters(agent: str, items: dict[str, Entry], entry: Entry, metadata: Metadata | None) -> Pairs:
    pairs = attribute_pairs(items.get("parameters"))
    if metadata is None:
        return pairs
    if pairs:
        check_parameter_names(agent, items["parameters"], metadata)
    for key, parameter in sorted(metadata.parameters.items()):
        if parameter.required and parameter.default is None and key not in dict(pairs):
            raise items.get("parameters", entry).place.problem(f"the required parameter {key!r} of {agent} is missing")
    return pairs


def _read_operations(
    agent: Entry, entry: Entry | None, metadata: Metadata | None, warnings: list[str]
) -> tuple[GeneratedOperation, ...]:
    given = entry.mapping() if entry else {}
    advised = (
        {action.name: metadata.advised_timeout(action.name) or 0 for action in metadata.actions} if metadata else {}
    )
    operations = {key: _read_operation(agent.text, key, item, advised) for key, item in sorted(given.items())}
    for name in ("monitor", "start", "stop"):
        if name not in operations:
            timeout = _default_timeout(agent.text, name)
            operations[name] = GeneratedOperation(
                name, _DEFAULT_MONITOR_INTERVAL if name == "monitor" else "0s", duration.canonical(timeout)
            )
    for key, operation in sorted(operations.items()):
        minimum = advised.get(operation.name, 0)
        if (duration.milliseconds(operation.timeout) or 0) < minimum:
            warnings.append(
                f"{agent.place}: {agent.text} advises {duration.canonical(minimum)} for {key}, but the default "
                f"timeout is {operation.timeout}; set it under 'operations'"
            )
    seen: dict[tuple[str, str], str] = {}
    for key, operation in operations.items():
        clash = seen.setdefault((operation.name, operation.interval), key)
        if clash != key:
            item = given.get(key) or given[clash]
            raise item.place.problem(
                f"{key} and {clash} have the same interval ({operation.interval}); Pacemaker requires different "
                "intervals"
            )
    return tuple(operations[key] for key in sorted(operations))


def _default_timeout(agent: str, operation: str) -> int:
    timeouts = _UNIT_TIMEOUTS if agent.startswith(("systemd:", "service:")) else _DEFAULT_TIMEOUTS
    return timeouts.get(operation, _FALLBACK_TIMEOUT)


def _read_operation(agent: str, key: str, entry: Entry, advised: dict[str, int]) -> GeneratedOperation:
    match = _OPERATION.fullmatch(key)
    if match is None:
        raise entry.place.problem(f"invalid operation {key!r}; use a name such as start, monitor or monitor-SUFFIX")
    name = match[1] or key
    items = keys.RESOURCE_OPERATION.read(entry)
    attributes = {}
    parameters: Pairs = ()
    times = {"interval": 10_000 if name == "monitor" else 0, "timeout": _default_timeout(agent, name)}
    for attribute, item in items.items():
        if attribute in times:
            times[attribute] = duration.milliseconds(options.TIME.check(item)) or 0
        elif attribute == "depth":
            parameters = (("OCF_CHECK_LEVEL", options.COUNT.check(item)),)
        elif attribute == "role":
            attributes["role"] = options.ROLE.check(item)
        else:
            attributes[attribute] = options.OPERATION[attribute].check(item)
    if name == "monitor" and times["interval"] < 1000:
        raise (items.get("interval") or entry).place.problem("the interval of a monitor must be at least 1s")
    if name != "monitor" and times["interval"]:
        raise items["interval"].place.problem("only monitor operations can have an interval")
    minimum = advised.get(name, 0)
    if "timeout" in items and times["timeout"] < minimum:
        raise items["timeout"].place.problem(
            f"{items['timeout'].text} is shorter than the {duration.canonical(minimum)} that {agent} advises for {name}"
        )
    return GeneratedOperation(
        name=name,
        interval=duration.canonical(times["interval"]),
        timeout=duration.canonical(times["timeout"]),
        attributes=tuple(sorted(attributes.items())),
        parameters=parameters,
    )


def _read_clone_meta(items: dict[str, Entry]) -> Pairs | None:
    """Return the clone's meta attributes, or None if the resource is not cloned."""
    meta: Pairs | None = None
    for key, kinds in (("clone", options.ANY_CLONE_META), ("promotable", options.PROMOTABLE_META)):
        if key not in items:
            continue
        entry = items[key]
        if entry.kind in ("map", "null"):
            given = options.read_options(entry, kinds)
        elif options.FLAG.check(entry) == "true":
            given = ()
        else:
            continue
        if meta is not None:
            raise entry.place.problem("use either 'clone' or 'promotable', not both")
        meta = options.merge({"interleave": "true", **({"promotable": "true"} if key == "promotable" else {})}, given)
    return meta


def _read_references(entry: Entry | None, name: str, present: Collection[str]) -> tuple[tuple[str, str], ...]:
    """Read ``after`` or ``with`` as (name, role) pairs. The role is ``Promoted`` for ``NAME:promoted``, else empty."""
    roles: dict[str, str] = {}
    for item in entry.sequence("a list of services and resources") if entry else ():
        other, colon, role = item.string("the name of a service or resource").partition(":")
        _check_reference(item, other, name, present)
        if colon and role != "promoted":
            raise item.place.problem(f"unsupported role {role!r}; use {other}:promoted or {other}")
        if other in roles:
            raise item.place.problem(f"{other!r} is listed twice")
        roles[other] = "Promoted" if role else ""
    return tuple(sorted(roles.items()))


def _check_reference(item: Entry, other: str, name: str, present: Collection[str]) -> None:
    if other == name:
        raise item.place.problem(f"{name} cannot refer to itself")
    if other == SENTINEL:
        raise item.place.problem(f"resources cannot depend on {SENTINEL}, which only reports failures")
    if other not in present:
        raise item.place.problem(f"the topology has no service or resource {other!r}{suggest(other, present)}")
