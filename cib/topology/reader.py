"""Read and validate a topology file. Every error is a single line that names the file, line and key."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

from quorate.cib.formats import secret, yaml_source
from quorate.cib.formats.yaml_source import Entry, Place, suggest
from quorate.cib.generate.model import OrderKind, Pairs
from quorate.cib.pacemaker import options
from quorate.cib.pacemaker.quorum import VOTING_SERVICES, no_majority_message
from quorate.cib.topology import keys, ndb, overlay
from quorate.cib.topology.addresses import check_addresses
from quorate.cib.topology.compute import read_compute
from quorate.cib.topology.config import check_nova_purge, read_config
from quorate.cib.topology.declaration_conflicts import check_declarations
from quorate.cib.topology.dns import read_dns
from quorate.cib.topology.extra import Fragment, read_extra
from quorate.cib.topology.fencing import NO_FENCING_WARNING, Fencing, read_fencing
from quorate.cib.topology.fencing_checks import check_fencing
from quorate.cib.topology.fencing_levels import read_levels
from quorate.cib.topology.fencing_templates import WATCHDOG_TIMEOUT
from quorate.cib.topology.frontend import read_frontend
from quorate.cib.topology.ids import check_unique_ids
from quorate.cib.topology.interleave import check_interleaved_orders
from quorate.cib.topology.invariants import read_invariants
from quorate.cib.topology.model import Compute, Config, Frontend, Invariants, Node, Resource, Service, TlsMode, Topology
from quorate.cib.topology.names import identifier
from quorate.cib.topology.nodes import read_nodes, read_remotes
from quorate.cib.topology.placement import Nodes, allowed_nodes
from quorate.cib.topology.resources import read_resources
from quorate.cib.topology.services import read_ordering, read_services
from quorate.cib.topology.tls import missing_tls_warnings, read_tls, services_with_tls
from quorate.cib.topology.workers import read_workers
from quorate.lib.errors import Problem

DEFAULT_NAME = "quorate"
DefaultTls = TlsMode | Callable[[Topology], TlsMode]


def read_topology(
    path: str | Path, overlays: Iterable[str | Path] = (), *, default_tls: DefaultTls = TlsMode.SERVICES
) -> Topology:
    """Read the YAML file *path* with *overlays* merged in. Raises :class:`quorate.lib.errors.Problem`.

    *default_tls* applies if the topology lacks the key ``tls``. For an existing cluster, pass the cluster's TLS mode,
    or a function that finds that mode. The function gets the topology with an arbitrary TLS mode, and is called only if
    the key is missing.
    """
    return _read(overlay.load(path, overlays), default_tls)


def parse_topology(text: str, file: str = "topology", *, default_tls: DefaultTls = TlsMode.SERVICES) -> Topology:
    """Parse a topology from YAML *text*. *file* is used in error messages and to resolve a relative ``base``."""
    return _read(overlay.resolve_base(yaml_source.parse(text, file), (file,)), default_tls)


def _read(root: Entry, default_tls: DefaultTls) -> Topology:
    if isinstance(default_tls, TlsMode):
        return _read_root(root, default_tls)
    try:
        topology = _read_root(root, TlsMode.SERVICES)
    except Problem:
        # TLS changes some ports, so the topology of an existing cluster may be valid only without TLS.
        topology = _read_root(root, TlsMode.SST)
    if "tls" in root.items:
        return topology
    mode = default_tls(topology)
    return topology if mode is topology.tls else _read_root(root, mode)


def _read_root(root: Entry, default_tls: TlsMode) -> Topology:
    items = keys.TOPOLOGY.read_partial(root)
    for key, item in items.items():
        if key != "extra":  # XML, which is checked after parsing
            secret.refuse_embedded(item, key)
    for key in ("nodes", "services"):
        if key not in items:
            raise root.place.problem(f"the key {key!r} is missing")
    if "fencing" not in items:
        raise root.place.problem(
            "the key 'fencing' is missing: list the fencing devices, or write 'fencing: none' to disable fencing at "
            "your own risk"
        )
    cluster = keys.CLUSTER.read(items["cluster"]) if "cluster" in items else {}
    members = read_nodes(items["nodes"])
    remotes = read_remotes(items["remotes"], members) if "remotes" in items else ()
    nodes: Nodes = (*members, *remotes)
    member_names, remote_names = (tuple(node.name for node in group) for group in (members, remotes))
    fencing = read_fencing(items["fencing"], member_names, remote_names)
    ordering = read_ordering(items["ordering"]) if "ordering" in items else OrderKind.OPTIONAL
    defaults = options.read_options(cluster.get("resource-defaults"), options.RESOURCE_META)
    tls = read_tls(items.get("tls"), default_tls)
    services = read_services(items["services"], nodes, ordering, dict(defaults))
    if tls.encrypts_services:
        services = services_with_tls(services)
    config = read_config(items["config"]) if "config" in items else Config()
    ndb.require_commits(items, config)
    check_nova_purge(items, config)
    services = tuple(ndb.with_gcp_interval(service, config.ndb_commits) for service in services)
    frontend, resources, resource_warnings = _read_all_resources(items, nodes, services, ordering)
    if "frontend" in items and "dns" in items["frontend"].items:
        frontend, aliases = read_dns(items["frontend"].items["dns"], frontend, nodes, services, resources)
        resources += aliases
    compute, clones = read_compute(items["compute"], nodes) if "compute" in items else (Compute(), ())
    resources = (*clones, *resources)
    check_interleaved_orders(items, nodes, services, resources)
    extra = read_extra(items["extra"]) if "extra" in items else ()
    _check_resource_ids(items, fencing, services, resources)
    known = _resource_ids(fencing, services, resources, remote_names, extra)
    _check_references(extra, (*member_names, *remote_names), known)
    topology = Topology(
        name=identifier(cluster["name"]) if "name" in cluster else DEFAULT_NAME,
        options=_read_cluster_options(cluster.get("options"), fencing),
        resource_defaults=defaults,
        operation_defaults=options.read_options(
            cluster.get("operation-defaults"), options.OPERATION, "operation attribute"
        ),
        nodes=members,
        fencing=fencing.devices,
        services=services,
        extra=extra,
        remotes=remotes,
        levels=read_levels(items["levels"], (*member_names, *remote_names), fencing) if "levels" in items else (),
        resources=resources,
        invariants=_invariants(items.get("invariants"), nodes, services, resources),
        frontend=frontend,
        config=config,
        compute=compute,
        tls=tls,
        workers=read_workers(items["workers"], services) if "workers" in items else (),
        fencing_enabled=fencing.enabled,
        implied=_implied_settings(cluster) | _default_orders(items, services, resources),
        warnings=(
            *_warnings(items, members, fencing, cluster.get("options")),
            *_majority_warnings(items["services"], nodes, services),
            *ndb.interval_warnings(items["services"], services, config.ndb_commits),
            *ndb.unused_key_warnings(items, config),
            *resource_warnings,
            *missing_tls_warnings(root, tls),
        ),
        places=dict(_places({key: items[key] for key in ("services", "frontend", "config") if key in items})),
    )
    check_addresses(topology, items)
    check_fencing(topology, items["fencing"])
    check_declarations(topology, items)
    check_unique_ids(topology, root.place.file)
    return topology


def _places(items: dict[str, Entry], prefix: str = "") -> Iterator[tuple[str, Place]]:
    for key, item in items.items():
        yield f"{prefix}{key}", item.place
        yield from _places(item.items, f"{prefix}{key}.")


def _read_all_resources(
    items: dict[str, Entry], nodes: Nodes, services: tuple[Service, ...], ordering: OrderKind
) -> tuple[Frontend, tuple[Resource, ...], tuple[str, ...]]:
    """Return the front end, the resources of ``frontend`` and ``resources`` in that order, and their warnings."""
    agents = {service.name: service.agent for service in services}
    frontend, resources, warnings = (
        read_frontend(items["frontend"], nodes, agents) if "frontend" in items else (Frontend(), (), ())
    )
    if "resources" not in items:
        return frontend, resources, warnings
    taken = (*agents, *(resource.name for resource in resources))
    others, other_warnings = read_resources(items["resources"], nodes, taken, ordering)
    return frontend, (*resources, *others), (*warnings, *other_warnings)


def _read_cluster_options(entry: Entry | None, fencing: Fencing) -> Pairs:
    for name, item in (entry.mapping() if entry else {}).items():
        if name in options.RESERVED_PROPERTIES:
            raise item.place.problem(options.RESERVED_PROPERTIES[name])
    given = options.read_options(entry, options.CLUSTER, "cluster option")
    if not fencing.watchdog:
        return options.merge(options.CLUSTER_DEFAULTS, given)
    if entry is not None and WATCHDOG_TIMEOUT in entry.items:
        raise entry.items[WATCHDOG_TIMEOUT].place.problem(
            "is set automatically; use the watchdog's 'timeout' under 'fencing'"
        )
    return options.merge(options.CLUSTER_DEFAULTS, (*given, (WATCHDOG_TIMEOUT, fencing.watchdog)))


def _implied_settings(cluster: dict[str, Entry]) -> frozenset[str]:
    stated = {name for key in ("options", "resource-defaults") if key in cluster for name in cluster[key].mapping()}
    unnamed = () if "name" in cluster else ("cluster-name",)
    return frozenset({*options.CLUSTER_DEFAULTS, *options.RESOURCE_DEFAULTS, *unnamed} - stated)


def _default_orders(
    items: dict[str, Entry], services: tuple[Service, ...], resources: tuple[Resource, ...]
) -> set[str]:
    """Return the ids of the order constraints that no ``after`` key asks for, for any selection of services."""
    unordered = [service for service in services if "after" not in items["services"].items[service.name].items]
    ids = {f"{first.id}-then-{then.id}" for first in services for then in unordered}
    stated = items["resources"].items if "resources" in items else {}
    for resource in resources:
        if resource.name not in stated:
            ids.update(f"{name}-then-{resource.name}" for name in (*dict(resource.after), *resource.waits_for))
            ids.update(f"{resource.name}-then-{name}" for name in resource.before)
            if resource.starts_at_once:
                ids.update(f"{resource.name}-stops-before-{name}" for name, _ in resource.after)
    return ids


def _majority_warnings(entry: Entry, nodes: Nodes, services: tuple[Service, ...]) -> Iterator[str]:
    for service in services:
        members = len(allowed_nodes(service.placement, nodes))
        # A cluster of fewer than three nodes has its own warning.
        if service.name in VOTING_SERVICES and members < 3 <= len(nodes):
            yield f"{entry.items[service.name].place}: {no_majority_message(service.name, members)}; use three nodes"


def _invariants(
    entry: Entry | None, nodes: Nodes, services: tuple[Service, ...], resources: tuple[Resource, ...]
) -> Invariants:
    instance_counts = {service.name: len(allowed_nodes(service.placement, nodes)) for service in services}
    instance_counts |= {
        resource.name: 1 if resource.clone is None else len(allowed_nodes(resource.placement, nodes))
        for resource in resources
    }
    return read_invariants(entry, instance_counts) if entry is not None else Invariants()


def _check_resource_ids(
    items: dict[str, Entry], fencing: Fencing, services: tuple[Service, ...], resources: tuple[Resource, ...]
) -> None:
    owners = {device.name: f"fencing device {device.name!r}" for device in fencing.devices}
    for service in services:
        for resource_id in (service.id, service.clone_id):
            if resource_id in owners:
                entry = items["services"].items[service.name]
                place = entry.items["id"].place if "id" in entry.items else entry.place
                raise place.problem(f"the id {resource_id!r} is already used by {owners[resource_id]}")
            owners[resource_id] = f"service {service.name!r}"
    for resource in resources:
        ids = {resource.name, resource.top_id, *(primitive.id for primitive in resource.primitives)}
        for resource_id in sorted(ids):
            if resource_id in owners:
                section = items.get("resources", items.get("frontend"))
                place = section.items.get(resource.name, section).place if section else items["services"].place
                raise place.problem(f"the id {resource_id!r} is already used by {owners[resource_id]}")
            owners[resource_id] = f"resource {resource.name!r}"


def _resource_ids(
    fencing: Fencing,
    services: tuple[Service, ...],
    resources: tuple[Resource, ...],
    remotes: tuple[str, ...],
    extra: tuple[Fragment, ...],
) -> dict[str, None]:
    """Return the ids that a constraint may refer to, as an ordered set."""
    known = [identifier for service in services for identifier in (service.id, service.clone_id)]
    known += [device.name for device in fencing.devices]
    known += [
        resource_id
        for resource in resources
        for resource_id in (*(primitive.id for primitive in resource.primitives), resource.top_id)
    ]
    known += [resource.name for resource in resources if resource.grouped]
    known += remotes
    known += [resource for fragment in extra for resource in fragment.resources]
    return dict.fromkeys(known)


def _check_references(extra: tuple[Fragment, ...], nodes: tuple[str, ...], known: dict[str, None]) -> None:
    for fragment in extra:
        for reference in fragment.refers_to:
            if reference not in known:
                raise fragment.place.problem(f"refers to an unknown resource {reference!r}{suggest(reference, known)}")
        for name in fragment.nodes:
            if name not in nodes:
                raise fragment.place.problem(f"refers to an unknown node {name!r}{suggest(name, nodes)}")


def _warnings(
    items: dict[str, Entry], nodes: tuple[Node, ...], fencing: Fencing, cluster_options: Entry | None
) -> tuple[str, ...]:
    warnings = []
    if not fencing.enabled:
        warnings.append(f"{items['fencing'].place}: {NO_FENCING_WARNING}")
    if len(nodes) < 3:
        warnings.append(
            f"{items['nodes'].place}: a cluster of {len(nodes)} node(s) has no majority after one node fails; use at "
            "least three nodes"
        )
    policy = cluster_options.items.get("no-quorum-policy") if cluster_options else None
    if policy is not None and policy.text == "ignore":
        warnings.append(f"{policy.place}: 'ignore' risks split brain, because every partition will run all resources")
    return tuple(warnings)
