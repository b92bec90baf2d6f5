"""From a file to a checked :class:`Topology`. Every complaint is one sentence with file, line and key."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from quorate.cib import options, secret, yaml_source
from quorate.cib.generate.model import Pairs
from quorate.cib.topology import keys, overlay
from quorate.cib.topology.alerts import read_alerts, read_tags
from quorate.cib.topology.defaults import read_defaults
from quorate.cib.topology.extra import Fragment, read_extra
from quorate.cib.topology.fencing import NO_FENCING, Fencing, read_fencing
from quorate.cib.topology.fencing_levels import read_levels
from quorate.cib.topology.fencing_templates import WATCHDOG_TIMEOUT
from quorate.cib.topology.frontend import read_frontend
from quorate.cib.topology.ids import refuse_duplicate_ids
from quorate.cib.topology.interleave import refuse_unpaired
from quorate.cib.topology.invariants import read_invariants
from quorate.cib.topology.model import Invariants, Node, Resource, Service, Topology
from quorate.cib.topology.names import identifier
from quorate.cib.topology.nodes import read_nodes, read_remotes
from quorate.cib.topology.placement import Nodes, matching
from quorate.cib.topology.resources import read_resources
from quorate.cib.topology.services import read_ordering, read_services
from quorate.cib.yaml_source import Entry, suggest

DEFAULT_NAME = "quorate"


def read_topology(path: str | Path, overlays: Iterable[str | Path] = ()) -> Topology:
    """The topology in the YAML file at *path*, under *overlays*. Raises :class:`quorate.lib.errors.Problem`."""
    return _topology(overlay.load(path, overlays))


def parse_topology(text: str, file: str = "topology") -> Topology:
    """The topology in the YAML *text*; *file* is the name used in complaints, and its ``base`` is relative to it."""
    return _topology(overlay.stacked(yaml_source.parse(text, file), (file,)))


def _topology(root: Entry) -> Topology:
    items = root.mapping(keys.TOPOLOGY)
    for key, item in items.items():
        if key != "extra":  # XML, which is checked after parsing
            secret.refuse_embedded(item, key)
    for key in ("nodes", "services"):
        if key not in items:
            raise root.place.problem(f"the key {key!r} is missing")
    if "fencing" not in items:
        raise root.place.problem(
            "the key 'fencing' is missing: list the devices that can cut a node's power, "
            "or write 'fencing: none' to do without on your own risk"
        )
    cluster = keys.CLUSTER.read(items["cluster"]) if "cluster" in items else {}
    members = read_nodes(items["nodes"])
    remotes = read_remotes(items["remotes"], members) if "remotes" in items else ()
    nodes: Nodes = (*members, *remotes)
    member_names, remote_names = (tuple(node.name for node in some) for some in (members, remotes))
    fencing = read_fencing(items["fencing"], member_names, remote_names)
    ordering = read_ordering(items["ordering"]) if "ordering" in items else "Optional"
    defaults = _pairs(cluster.get("resource-defaults"), options.RESOURCE_META, "meta attribute")
    services = read_services(items["services"], nodes, ordering, dict(defaults))
    resources, doubts = _resources(items, nodes, services, ordering)
    refuse_unpaired(items, nodes, services, resources)
    extra = read_extra(items["extra"]) if "extra" in items else ()
    _refuse_shared_ids(items, fencing, services, resources)
    known = _ids(fencing, services, resources, remote_names, extra)
    _refuse_dangling(extra, (*member_names, *remote_names), known)
    topology = Topology(
        name=identifier(cluster["name"]) if "name" in cluster else DEFAULT_NAME,
        options=_options(cluster.get("options"), fencing),
        resource_defaults=defaults,
        operation_defaults=_pairs(cluster.get("operation-defaults"), options.OPERATION, "operation attribute"),
        nodes=members,
        fencing=fencing.devices,
        services=services,
        extra=extra,
        remotes=remotes,
        levels=read_levels(items["levels"], (*member_names, *remote_names), fencing) if "levels" in items else (),
        resources=resources,
        defaults=read_defaults(items["defaults"]) if "defaults" in items else (),
        tags=read_tags(items["tags"], known) if "tags" in items else (),
        alerts=read_alerts(items["alerts"]) if "alerts" in items else (),
        invariants=_invariants(items.get("invariants"), nodes, services, resources),
        fenced=fencing.enabled,
        warnings=(*_warnings(items, members, fencing, cluster.get("options")), *doubts),
    )
    refuse_duplicate_ids(topology, root.place.file)
    return topology


def _resources(
    items: dict[str, Entry], nodes: Nodes, services: tuple[Service, ...], ordering: str
) -> tuple[tuple[Resource, ...], tuple[str, ...]]:
    """The resources of other providers, the front end's first, and warnings about them."""
    names = tuple(service.name for service in services)
    front: tuple[Resource, ...] = ()
    doubts: tuple[str, ...] = ()
    if "frontend" in items:
        front, doubts = read_frontend(items["frontend"], nodes, names)
    if "resources" not in items:
        return front, doubts
    taken = (*names, *(each.name for each in front))
    others, more = read_resources(items["resources"], nodes, taken, ordering)
    return (*front, *others), (*doubts, *more)


def _options(entry: Entry | None, fencing: Fencing) -> Pairs:
    given = _pairs(entry, options.CLUSTER, "cluster option")
    if not fencing.watchdog:
        return options.merge(options.CLUSTER_DEFAULTS, given)
    if entry is not None and WATCHDOG_TIMEOUT in entry.items:
        raise entry.items[WATCHDOG_TIMEOUT].place.problem("is written from the timeout of the watchdog under fencing")
    return options.merge(options.CLUSTER_DEFAULTS, (*given, (WATCHDOG_TIMEOUT, fencing.watchdog)))


def _invariants(
    entry: Entry | None, nodes: Nodes, services: tuple[Service, ...], resources: tuple[Resource, ...]
) -> Invariants:
    most = {service.name: len(matching(service.placement, nodes)) for service in services}
    most |= {each.name: 1 if each.clone is None else len(matching(each.placement, nodes)) for each in resources}
    return read_invariants(entry, most) if entry is not None else Invariants()


def _pairs(entry: Entry | None, kinds: options.Kinds, what: str) -> Pairs:
    given = entry.mapping() if entry else {}
    pairs = []
    for key, item in sorted(given.items()):
        if kinds is options.CLUSTER and key in options.RESERVED_PROPERTIES:
            raise item.place.problem(options.RESERVED_PROPERTIES[key])
        if key not in kinds:
            raise item.place.problem(f"unknown {what} {key!r}{suggest(key, kinds)}")
        pairs.append((key, kinds[key].check(item)))
    return tuple(pairs)


def _refuse_shared_ids(
    items: dict[str, Entry], fencing: Fencing, services: tuple[Service, ...], resources: tuple[Resource, ...]
) -> None:
    owners = {device.name: f"fencing device {device.name!r}" for device in fencing.devices}
    for service in services:
        for taken in (service.id, service.clone_id):
            if taken in owners:
                entry = items["services"].items[service.name]
                place = entry.items["id"].place if "id" in entry.items else entry.place
                raise place.problem(f"the id {taken!r} is taken by the {owners[taken]}")
            owners[taken] = f"service {service.name!r}"
    for resource in resources:
        own = {resource.name, resource.top_id, *(part.id for part in resource.parts)}
        for taken in sorted(own):
            if taken in owners:
                section = items.get("resources", items.get("frontend"))
                place = section.items.get(resource.name, section).place if section else items["services"].place
                raise place.problem(f"the id {taken!r} is taken by the {owners[taken]}")
            owners[taken] = f"resource {resource.name!r}"


def _ids(
    fencing: Fencing,
    services: tuple[Service, ...],
    resources: tuple[Resource, ...],
    remotes: tuple[str, ...],
    extra: tuple[Fragment, ...],
) -> dict[str, None]:
    """The ids of everything that a constraint or tag may refer to."""
    known = [identifier for service in services for identifier in (service.id, service.clone_id)]
    known += [device.name for device in fencing.devices]
    known += [each for resource in resources for each in (*(part.id for part in resource.parts), resource.top_id)]
    known += [resource.name for resource in resources if resource.grouped]
    known += remotes
    known += [resource for fragment in extra for resource in fragment.resources]
    return dict.fromkeys(known)


def _refuse_dangling(extra: tuple[Fragment, ...], nodes: tuple[str, ...], known: dict[str, None]) -> None:
    for fragment in extra:
        for reference in fragment.refers_to:
            if reference not in known:
                raise fragment.place.problem(f"refers to an unknown resource {reference!r}{suggest(reference, known)}")
        for name in fragment.nodes:
            if name not in nodes:
                raise fragment.place.problem(f"refers to an unknown node {name!r}{suggest(name, nodes)}")


def _warnings(
    items: dict[str, Entry], nodes: tuple[Node, ...], fencing: Fencing, given: Entry | None
) -> tuple[str, ...]:
    warnings = []
    if not fencing.enabled:
        warnings.append(f"{items['fencing'].place}: {NO_FENCING}")
    if len(nodes) < 3:
        warnings.append(
            f"{items['nodes'].place}: with {len(nodes)} node(s) the loss of one leaves no majority; "
            "three is the least that survives it"
        )
    policy = given.items.get("no-quorum-policy") if given else None
    if policy is not None and policy.text == "ignore":
        warnings.append(f"{policy.place}: without quorum, both halves of a split cluster will run everything")
    return tuple(warnings)
