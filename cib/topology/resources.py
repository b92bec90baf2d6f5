"""The ``resources`` of a topology: agents of any other provider, judged by their metadata where they are installed."""

from __future__ import annotations

import re
from collections.abc import Collection

from quorate.cib import duration, options, secret
from quorate.cib.generate.model import Operation, Pairs
from quorate.cib.metadata import Metadata, metadata
from quorate.cib.topology import keys, order
from quorate.cib.topology.model import SENTINEL, Part, Resource
from quorate.cib.topology.names import identifier, parameter_name, plain_value
from quorate.cib.topology.nodes import utilization_pairs
from quorate.cib.topology.placement import Nodes, read_placement
from quorate.cib.topology.services import read_ordering
from quorate.cib.yaml_source import Entry, suggest

_AGENT = re.compile(r"(ocf):([A-Za-z0-9_.-]+):([A-Za-z0-9_.-]+)|(systemd|service|lsb):([A-Za-z0-9_.@\\-]+)")
_OPERATION = re.compile(r"(monitor)(?:-[A-Za-z0-9_]+)?|[a-z][a-z_-]*")
_MONITOR = "10s"
_TIMEOUTS = {"start": 60_000, "stop": 60_000}
_TIMEOUT = 20_000
"""Timeouts (ms) where the topology does not say. The same on every machine, whatever is installed on it: where an agent
advises longer ones, a warning says so."""


def read_resources(
    entry: Entry, nodes: Nodes, services: Collection[str], ordering: str
) -> tuple[tuple[Resource, ...], tuple[str, ...]]:
    """The resources under *entry* in the order of their names, and warnings about agents that are not installed."""
    items = entry.mapping()
    names = sorted(items)
    for name in names:
        if name in services:
            raise items[name].place.problem(f"{name!r} is a service of this topology, too")
    warnings: list[str] = []
    resources = tuple(_resource(name, items[name], nodes, (*services, *names), ordering, warnings) for name in names)
    _refuse_unpromotable(items, resources)
    loop = order.cycle({each.name: tuple(other for other, _ in each.after) for each in resources})
    if loop:
        place = items[loop[0]].items["after"].place
        raise place.problem(f"the start order is circular: {' after '.join((*loop, loop[0]))}")
    return resources, tuple(warnings)


def _resource(
    name: str, entry: Entry, nodes: Nodes, present: Collection[str], ordering: str, warnings: list[str]
) -> Resource:
    items = keys.RESOURCE.read(entry)
    identifier(Entry(entry.place, "str", text=name))
    if ("agent" in items) == ("group" in items):
        raise entry.place.problem("must have either the key 'agent' or the key 'group'")
    if "group" in items:
        for key in ("parameters", "operations", "utilization"):
            if key in items:
                raise items[key].place.problem("belongs to the parts of the group")
        parts = tuple(_part(element, warnings) for element in items["group"].sequence("a list of primitives"))
        if not parts:
            raise items["group"].place.problem("lists no primitive")
    else:
        parts = (read_primitive(name, items, entry, warnings),)
    clone = _clone(items)
    meta = _pairs(items.get("meta"), options.RESOURCE_META)
    if "group" not in items:
        parts = (_with_meta(parts[0], meta),)
        meta = ()
    return Resource(
        name=name,
        parts=parts,
        grouped="group" in items,
        meta=meta,
        clone=clone,
        placement=read_placement(items, nodes),
        after=_others(items.get("after"), name, present),
        ordering=read_ordering(items["ordering"]) if "ordering" in items else ordering,
        beside=_others(items.get("with"), name, present),
    )


def _refuse_unpromotable(items: dict[str, Entry], resources: tuple[Resource, ...]) -> None:
    promotable = {each.name for each in resources if each.clone and ("promotable", "true") in each.clone}
    for resource in resources:
        for key, others in (("after", resource.after), ("with", resource.beside)):
            for other, role in others:
                if role and other not in promotable:
                    raise items[resource.name].items[key].place.problem(f"{other!r} is not promotable")


def _part(entry: Entry, warnings: list[str]) -> Part:
    items = keys.GROUP_MEMBER.read(entry)
    if "agent" not in items:
        raise entry.place.problem("the key 'agent' is missing")
    return read_primitive(identifier(items["name"]), items, entry, warnings, meta=True)


def _with_meta(part: Part, meta: Pairs) -> Part:
    return Part(part.id, part.agent, part.parameters, meta, part.operations, part.utilization)


def read_primitive(
    name: str, items: dict[str, Entry], entry: Entry, warnings: list[str], *, meta: bool = False
) -> Part:
    """One primitive from the keys of *entry* in *items*; its ``meta`` too where *meta*."""
    text = items["agent"].string("an agent such as ocf:heartbeat:IPaddr2")
    match = _AGENT.fullmatch(text)
    if match is None:
        raise items["agent"].place.problem(
            f"{text!r} is not an agent: write ocf:PROVIDER:TYPE, systemd:UNIT, service:NAME or lsb:NAME"
        )
    known = metadata(text)
    if known is None:
        warnings.append(f"{items['agent'].place}: {text} is not installed here, so its parameters are not checked")
    return Part(
        id=name,
        agent=(match[1] or match[4], match[2] or "", match[3] or match[5]),
        parameters=_parameters(text, items, entry, known),
        meta=_pairs(items.get("meta"), options.RESOURCE_META) if meta else (),
        operations=_operations(items["agent"], items.get("operations"), known, warnings),
        utilization=utilization_pairs(items.get("utilization")),
    )


def _parameters(agent: str, items: dict[str, Entry], entry: Entry, known: Metadata | None) -> Pairs:
    given = items["parameters"].mapping() if "parameters" in items else {}
    pairs = []
    for key, item in sorted(given.items()):
        value = plain_value(item)
        objection = secret.objection(parameter_name(item, key), value)
        if objection:
            raise item.place.problem(objection)
        if known is not None and key not in known.parameters:
            raise item.place.problem(f"{agent} has no parameter {key!r}{suggest(key, sorted(known.parameters))}")
        pairs.append((key, value))
    for key in sorted(known.required if known is not None else ()):
        if key not in given:
            place = items["parameters"].place if "parameters" in items else entry.place
            raise place.problem(f"the required parameter {key!r} of {agent} is missing")
    return tuple(pairs)


def _operations(
    agent: Entry, entry: Entry | None, known: Metadata | None, warnings: list[str]
) -> tuple[Operation, ...]:
    given = entry.mapping() if entry else {}
    advised = dict(known.timeouts) if known else {}
    operations = {key: _operation(agent.text, key, item, advised) for key, item in sorted(given.items())}
    for name in ("monitor", "start", "stop"):
        if name not in operations:
            timeout = _TIMEOUTS.get(name, _TIMEOUT)
            operations[name] = Operation(name, _MONITOR if name == "monitor" else "0s", duration.canonical(timeout))
    for key, operation in sorted(operations.items()):
        least = advised.get(operation.name, 0)
        if (duration.milliseconds(operation.timeout) or 0) < least:
            warnings.append(
                f"{agent.place}: {agent.text} advises {duration.canonical(least)} for {key}, which has "
                f"{operation.timeout} by default"
            )
    seen: dict[tuple[str, str], str] = {}
    for key, operation in operations.items():
        clash = seen.setdefault((operation.name, operation.interval), key)
        if clash != key:
            item = given.get(key) or given[clash]
            raise item.place.problem(
                f"{key} and {clash} have the same interval ({operation.interval}), "
                "which is all that pacemaker tells them apart by"
            )
    return tuple(operations[key] for key in sorted(operations))


def _operation(agent: str, key: str, entry: Entry, advised: dict[str, int]) -> Operation:
    match = _OPERATION.fullmatch(key)
    if match is None:
        raise entry.place.problem(f"{key!r} is not an operation: start, stop, monitor, monitor-WORD, promote, ...")
    name = match[1] or key
    items = keys.RESOURCE_OPERATION.read(entry)
    attributes = {}
    parameters: Pairs = ()
    times = {"interval": 10_000 if name == "monitor" else 0, "timeout": _TIMEOUTS.get(name, _TIMEOUT)}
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
        raise items["interval"].place.problem("only a monitor comes again and again")
    least = advised.get(name, 0)
    if "timeout" in items and times["timeout"] < least:
        raise items["timeout"].place.problem(
            f"{items['timeout'].text} is shorter than the {duration.canonical(least)} that {agent} advises for {name}"
        )
    return Operation(
        name,
        duration.canonical(times["interval"]),
        duration.canonical(times["timeout"]),
        tuple(sorted(attributes.items())),
        parameters,
    )


def _clone(items: dict[str, Entry]) -> Pairs | None:
    """The meta attributes of the clone, or None for a resource that runs once."""
    found: Pairs | None = None
    for key, kinds in (("clone", options.ANY_CLONE_META), ("promotable", options.PROMOTABLE_META)):
        if key not in items:
            continue
        entry = items[key]
        if entry.kind in ("map", "null"):
            given = _pairs(entry, kinds)
        elif options.FLAG.check(entry) == "true":
            given = ()
        else:
            continue
        if found is not None:
            raise entry.place.problem("is a clone already: write 'clone' or 'promotable', not both")
        found = options.merge({"interleave": "true", **({"promotable": "true"} if key == "promotable" else {})}, given)
    return found


def _pairs(entry: Entry | None, kinds: options.Kinds) -> Pairs:
    given = keys.values(kinds, "meta attribute").read(entry) if entry else {}
    return tuple((key, kinds[key].check(item)) for key, item in sorted(given.items()))


def _others(entry: Entry | None, name: str, present: Collection[str]) -> tuple[tuple[str, str], ...]:
    """Names of services and resources, each with a role: ``Promoted`` for ``NAME:promoted``, else empty."""
    found: dict[str, str] = {}
    for item in entry.sequence("a list of services and resources") if entry else ():
        other, colon, role = item.string("the name of a service or resource").partition(":")
        _check_other(item, other, name, present)
        if colon and role != "promoted":
            raise item.place.problem(f"{role!r} is no role of another resource: write {other}:promoted, or {other}")
        if other in found:
            raise item.place.problem(f"{other!r} is listed twice")
        found[other] = "Promoted" if role else ""
    return tuple(sorted(found.items()))


def _check_other(item: Entry, other: str, name: str, present: Collection[str]) -> None:
    if other == name:
        raise item.place.problem(f"{name} cannot refer to itself")
    if other == SENTINEL:
        raise item.place.problem(f"nothing waits for {SENTINEL}: it only makes failures known sooner")
    if other not in present:
        raise item.place.problem(f"the topology has no service or resource {other!r}{suggest(other, present)}")
