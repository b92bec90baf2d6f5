"""Describe an existing CIB as a topology, and list what the topology does not cover."""

from __future__ import annotations

import copy
import re
import textwrap
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property
from itertools import product
from typing import Any

import yaml
from lxml import etree

from quorate.agents import registry
from quorate.agents.openstack.generic import NO_DATABASE
from quorate.cib.canonical.values import PACEMAKER_MANAGED_PROPERTIES
from quorate.cib.formats import secret
from quorate.cib.formats.yaml_source import suggest
from quorate.cib.lint.graph import reachable
from quorate.cib.pacemaker import options
from quorate.cib.pacemaker.agent_equivalents import Translation, translate
from quorate.cib.plan.update_resources import CLONE_STRUCTURE
from quorate.cib.query.cluster import CibView, read_cib
from quorate.cib.query.fencing import Device
from quorate.cib.query.nvpairs import Pairs, value
from quorate.cib.query.placement import all_colocations, is_paired, permitted_nodes, start_orders
from quorate.cib.query.resources import Primitive, ResourceKind
from quorate.cib.query.values import INFINITY, number
from quorate.cib.scheduler.result import Simulation
from quorate.cib.scheduler.runner import cold_start
from quorate.cib.scheduler.synthetic_status import remove_element
from quorate.cib.topology import ndb
from quorate.cib.topology.cluster_tls import tls_of_cluster
from quorate.cib.topology.declaration_conflicts import APACHE_UNITS
from quorate.cib.topology.declaration_keys import FACTS, NO_CATALOG
from quorate.cib.topology.model import TlsMode
from quorate.cib.topology.reader import parse_topology
from quorate.lib.errors import Problem
from quorate.lib.system.addresses import numeric

UNKNOWN_ADDRESS = "UNKNOWN"

_OPERATOR_STATE = ("target-role", "is-managed", "maintenance", "maintenance-mode", "stop-all-resources")
"""Temporary settings. They are not imported, because every load of the topology would restore them."""
_RETRY_LIMITS = ("migration-threshold", "failure-timeout", "start-failure-is-fatal")
"""Settings that were chosen for the old agents, and would override what the clustered agents need."""
_MAX_LISTED = 20
"""The most items of one kind that the notes name."""
_SIMULATED_ALIKE = 3
"""How many remote nodes with the same permitted resources are simulated."""
_STORAGE_AGENTS = re.compile(r"Filesystem|LVM.*|drbd.*|iscsi|Raid1|mdraid|rbd|ZFS|crypt|.*\.mount")


@dataclass(frozen=True)
class Imported:
    """A topology as YAML *text*, which begins with the *notes* as comments. Neither contains a secret.

    *without_address* names the nodes whose address is unknown. The topology is valid only if all addresses are known.
    """

    text: str
    notes: tuple[str, ...]
    without_address: tuple[str, ...]


def import_cib(root: etree._Element, addresses: Mapping[str, str], resolve: Callable[[str], str]) -> Imported:
    """Return the topology for the ``<cib>`` element *root*.

    Args:
        root: The CIB. Its status section is not needed.
        addresses: IP addresses by node name. They take precedence over those in the resources' parameters.
        resolve: Returns the IP address of a host name, or an empty string.

    Raises:
        Problem: The CIB has no nodes, or *addresses* has an unknown node or an invalid address. Also the errors of
            :func:`~quorate.cib.scheduler.runner.simulate`, which shows where services with dependencies run.
    """
    cib = read_cib(root)
    if not cib.members:
        raise Problem("the CIB has no cluster nodes; use the complete output of `cibadmin --query`")
    for name, address in addresses.items():
        if name not in cib.members:
            raise Problem(f"--address: the CIB has no cluster node {name!r}{suggest(name, cib.members)}")
        if not numeric(address):
            raise Problem(f"--address: {address!r} is not an IP address; use {name}=ADDRESS")
    importer = _Importer(cib)
    importer.run()
    for name, node in importer.nodes.items():
        host = addresses.get(name) or importer.hosts.get(name, name)
        node["address"] = numeric(host) or resolve(host) or UNKNOWN_ADDRESS
    missing = tuple(name for name, node in importer.nodes.items() if node["address"] == UNKNOWN_ADDRESS)
    notes = tuple(" ".join(note.split()) for note in importer.notes)
    text = "".join(map(_comment, notes)) + _dump(importer.topology)
    if not missing:
        parse_topology(text, "imported topology")
    return Imported(text, notes, missing)


def _comment(note: str) -> str:
    lines = textwrap.wrap(note, 116, subsequent_indent="  ", break_long_words=False, break_on_hyphens=False)
    return "".join(f"# {line}\n" for line in lines)


def _dump(topology: Mapping[str, Any]) -> str:
    return yaml.safe_dump(topology, sort_keys=False, width=10_000)


class _Importer:
    """Builds the topology one value at a time, keeping only values that the topology reader accepts."""

    def __init__(self, cib: CibView) -> None:
        self.cib = cib
        self.notes: list[str] = []
        self.hosts: dict[str, str] = {}
        names = sorted(cib.members, key=lambda name: cib.node_by_name[name].id.zfill(10))
        # Temporary addresses keep the topology valid while it is built.
        self.nodes: dict[str, dict[str, Any]] = {
            name: {"name": name, "address": f"192.0.2.{number}"} for number, name in enumerate(names, start=1)
        }
        self.topology: dict[str, Any] = {
            "cluster": {},
            "nodes": list(self.nodes.values()),
            "fencing": "existing" if cib.fencing_enabled else "none",
            "tls": tls_of_cluster(cib.root, without_services=TlsMode.SST).value,
            "services": {},
        }

    def run(self) -> None:
        parse_topology(_dump(self.topology), "imported topology")
        self._import_cluster()
        imported = self._import_services() | self._import_fencing()
        self.notes += (f"not imported, stays in the cluster: {other}" for other in self._not_imported(imported))

    def _set_if_valid(self, parent: dict[str, Any], key: str, item: object) -> str:
        """Set *key* in a part of the topology.

        If the topology becomes invalid, undo the change and return the reason.
        """
        before = dict(parent)
        parent[key] = item
        try:
            parse_topology(_dump(self.topology))
        except Problem as problem:
            parent.clear()
            parent.update(before)
            return re.sub(r"^topology:\d+: ", "", str(problem))
        return ""

    def _set_values(self, parent: dict[str, Any], key: str, values: Mapping[str, str], label: str) -> None:
        for name, text in values.items():
            if secret.refusal_reason(name, text):
                self.notes.append(f"{label} {name} contains a secret, and is not imported")
                continue
            error = self._set_if_valid(parent, key, {**parent.get(key, {}), name: text})
            if error:
                self.notes.append(f"{label} {name} is not valid in a topology, and is not imported")

    def _import_cluster(self) -> None:
        cib = self.cib
        cluster = self.topology["cluster"]
        if name := value(cib.properties, "cluster-name"):
            self._set_if_valid(cluster, "name", name)
        skipped = (*PACEMAKER_MANAGED_PROPERTIES, *options.RESERVED_PROPERTIES, "stonith-watchdog-timeout")
        for key, label, pairs in (
            ("options", "property", cib.properties),
            ("resource-defaults", "resource default", cib.rsc_defaults),
            ("operation-defaults", "operation default", cib.op_defaults),
        ):
            self._set_values(cluster, key, _settings(pairs, *skipped, *_RETRY_LIMITS), label)

    def _import_services(self) -> set[str]:
        """Import at most one resource per service, and return their ids."""
        translated = [(service, result) for service in self.cib.services if (result := translate(service))]
        self._import_ndb_commits({result.service: result.parameters for _, result in translated})
        imported: dict[str, str] = {}
        for resource, result in sorted(translated, key=lambda pair: pair[1].assumed):
            other = imported.get(result.service)
            if other:
                reason = f"{other} is already imported as that service"
            else:
                reason = self._import_service(resource, result)
            if reason:
                self.notes.append(f"{resource.id}: cannot become {result.service}: {reason}")
            else:
                imported[result.service] = resource.id
        return set(imported.values())

    def _import_ndb_commits(self, parameters: Mapping[str, Mapping[str, str]]) -> None:
        """Set ``config.ndb-commits`` if NDB is among the services. The keys of *parameters* are the services' names."""
        if any(name in parameters for name in ndb.SERVICES):
            commits = ndb.suitable_commits(parameters.get("ndb-mgmd", {}))
            self.topology["config"] = {ndb.KEY: commits.value}
            self.notes.append(f"config.{ndb.KEY}: a CIB does not show how the services commit; check '{commits}'")

    def _import_service(self, resource: Primitive, result: Translation) -> str:
        """Add the service for *resource*, or return why that is not possible."""
        clone = self.cib.clone_of(resource.id)
        nodes = permitted_nodes(self.cib, resource.id)
        if result.hosts and {*result.hosts, *nodes} <= self.nodes.keys():
            # The old agent fails on a node that is not in its list of members.
            nodes = [name for name in nodes if name in result.hosts]
        limit = number(value(clone.meta, "clone-max")) if clone else 1
        instances = len(nodes[:limit])
        if reason := next(self._obstacles(resource, result, nodes, instances), ""):
            return reason
        service: dict[str, Any] = {} if resource.id == result.service else {"id": resource.id}
        if result.generic:
            service |= _take_declaration(result)
        if clone and clone.id != f"{resource.id}-clone":
            service["clone_id"] = clone.id
        if limit is not None or "clone-max" in dict(registry.load(result.generic or result.service).meta):
            service["meta"] = {"clone-max": str(instances)}
        error = self._set_if_valid(self.topology["services"], result.service, service)
        if error:
            return error
        if len(nodes) < len(self.nodes):
            service["on"] = [result.service]
            for name in nodes:
                self.nodes[name].setdefault("roles", []).append(result.service)
        self.hosts = result.hosts | self.hosts
        self._import_service_settings(service, resource, result, clone.own_meta if clone else {})
        if not clone:
            result.notes.append(f"must be in the clone {resource.id}-clone, with clone-max=1, before you switch")
        if result.assumed:
            result.notes.append(f"{resource.agent} is assumed to run {result.service}; if not, delete that service")
        result.notes += (f"parameter {name} has no equivalent" for name in result.remaining)
        self.notes += (f"{resource.id}: {note}" for note in result.notes)
        return ""

    def _obstacles(self, resource: Primitive, result: Translation, nodes: list[str], instances: int) -> Iterator[str]:
        """Yield why the service would not have the same *nodes*, number of *instances* and storage as *resource*."""
        cib = self.cib
        clone = self.cib.clone_of(resource.id)
        if result.obstacle:
            yield result.obstacle
        if clone and (clone.kind == ResourceKind.BUNDLE or clone.unique):
            yield "bundles and globally unique clones are not supported"
        if resource.element.xpath("instance_attributes/rule | ../instance_attributes/nvpair"):
            yield "its parameters depend on rules or on its parent"
        if resource.group:
            yield f"it is a member of the group {resource.group}; give it a clone of its own, and import again"
        if remote := [name for name in nodes if name not in self.nodes]:
            yield f"it may run on the remote node {remote[0]}, and only cluster nodes are imported"
        if not instances:
            yield "its permanent location constraints and clone-max allow no instance on a cluster node"
        names = cib.constraint_names(resource.id)
        orders = [order for order in start_orders(cib) if order.then in names and order.score]
        for other in self._colocated_with(resource):
            if _STORAGE_AGENTS.fullmatch(other.type) and (not cib.clone_of(other.id) or cib.is_promotable(other.id)):
                yield f"its storage {other.id} moves between nodes"
        if resource.has_data:
            yield from self._member_obstacles(resource, result, nodes, instances)
        # Quorate's clones are interleaved. An instance therefore starts only on a node that also runs each clone that
        # it is ordered after.
        for order in orders if not (clone and clone.interleave) else ():
            parts = cib.primitive_ids(order.first) if is_paired(cib, order) else ()
            if any(set(nodes) - set(self._cold_start.where(part)) for part in parts):
                yield f"as an interleaved clone it would run only beside {order.first}; make {order.id} optional"

    def _colocated_with(self, resource: Primitive) -> list[Primitive]:
        """Return the resources that must run on the node of *resource*, through groups and mandatory colocations."""
        cib = self.cib
        beside: dict[str, set[str]] = defaultdict(set)
        for colocation in (candidate for candidate in all_colocations(cib) if candidate.score >= INFINITY):
            for dependent, primary in product(
                cib.primitive_ids(colocation.dependent), cib.primitive_ids(colocation.primary)
            ):
                beside[dependent].add(primary)
                # A colocation with an uncloned resource ties both resources together. A clone also runs without its
                # dependents.
                if not cib.clone_of(primary):
                    beside[primary].add(dependent)
        colocated = reachable(beside, resource.id)
        return [primitive for primitive in cib.primitives if primitive.id in colocated]

    def _member_obstacles(
        self, resource: Primitive, result: Translation, nodes: list[str], instances: int
    ) -> Iterator[str]:
        """Yield why a database or broker cannot be imported.

        Each of *nodes* must already have a member with its own data.
        """
        clone = self.cib.clone_of(resource.id)
        listed = ", ".join(nodes)
        if clone is None:
            yield "it is not cloned, so it is a single server and not a cluster"
        elif (active := min(instances, clone.promoted_max if clone.promotable else instances)) < len(nodes):
            yield f"it runs {active} server(s), but would have a member on each of {listed}"
        known = result.hosts.keys() & self.cib.node_names
        if result.hosts and (len(result.hosts) != len(nodes) or not known <= set(nodes)):
            yield f"its members are {', '.join(result.hosts)}, but it runs on {listed}"
        if missing := [name for name in nodes if name not in self._cold_start.where(resource.id)]:
            yield f"it would have a member on {missing[0]}, where it does not start in a simulated cold start"

    @cached_property
    def _cold_start(self) -> Simulation:
        return cold_start(_with_few_remotes(self.cib))

    def _import_service_settings(
        self, service: dict[str, Any], resource: Primitive, result: Translation, clone: Pairs
    ) -> None:
        declared = dict(registry.load(result.generic or result.service).meta)
        replaced = {*CLONE_STRUCTURE, *declared}
        for key, label, values in (
            ("parameters", "parameter", result.parameters),
            ("meta", "meta attribute", _settings({**clone, **resource.own_meta}, *replaced)),
        ):
            self._set_values(service, key, values, f"{resource.id}: {label}")
        for action, old_actions in (("start", ("start", "promote")), ("stop", ("stop", "demote"))):
            # The old timeouts may have been raised for a long SST. The heartbeat agent starts the server in promote.
            timeouts = [operation.timeout for operation in resource.operations if operation.name in old_actions]
            longest = max(timeouts, default=0) // 1000
            if longest > registry.load(result.generic or result.service).action_timeout(action, 0):
                self._set_if_valid(
                    service, "operations", {**service.get("operations", {}), action: {"timeout": f"{longest}s"}}
                )

    def _import_fencing(self) -> set[str]:
        """Import all fencing devices or none, so that a load cannot change which nodes they fence. Return their ids."""
        cib = self.cib
        if not cib.fencing_enabled:
            return set()
        if obstacle := next(filter(None, (_device_obstacle(device, cib) for device in cib.devices)), ""):
            self.notes.append(f"fencing is set to 'existing', because {obstacle}")
            return set()
        devices = [_device(device) for device in cib.devices]
        if cib.watchdog:
            timeout = value(cib.properties, "stonith-watchdog-timeout")
            devices.append({"name": "watchdog", "template": "watchdog", "timeout": timeout})
        if error := self._set_if_valid(self.topology, "fencing", devices):
            self.notes.append(f"fencing is set to 'existing', because the topology would be invalid: {error}")
            return set()
        for device in cib.devices:
            for name, pair in device.primitive.parameters.items():
                if secret.refusal_reason(name, pair.value):
                    self.notes.append(f"{device.id}: parameter {name} is a secret, and stays only in the cluster")
        return {device.id for device in cib.devices}

    def _not_imported(self, imported: set[str]) -> Iterator[str]:
        cib = self.cib
        by_agent: dict[str, list[str]] = defaultdict(list)
        for primitive in cib.primitives:
            if primitive.id not in imported:
                by_agent[primitive.agent].append(primitive.id)
        for agent, ids in by_agent.items():
            yield f"{'resource' if len(ids) == 1 else 'resources'} {_listed(ids)} ({agent})"
        for label, path in (
            ("bundles", "resources/bundle/@id"),
            ("constraints", "constraints/*/@id"),
            ("fencing levels", "fencing-topology/*/@id"),
            ("node attributes", "nodes/node/instance_attributes/nvpair/@name"),
            ("utilization of", "nodes/node[utilization]/@uname | resources//*[utilization]/@id"),
            ("rule-based settings", "(crm_config | rsc_defaults | op_defaults)/*[rule]/@id"),
            *((name, f"{name}/*/@id") for name in ("tags", "alerts", "acls")),
        ):
            if names := dict.fromkeys(cib.configuration.xpath(path)):
                yield f"{label} {_listed(names)}"


def _listed(names: Iterable[str]) -> str:
    shown = list(names)
    if len(shown) <= _MAX_LISTED:
        return ", ".join(shown)
    return f"{', '.join(shown[:_MAX_LISTED])} and {len(shown) - _MAX_LISTED} more"


def _with_few_remotes(cib: CibView) -> etree._Element:
    """Return the CIB with only a few remote nodes of each kind, and without the others' own fence devices.

    The scheduler's time grows faster than the number of nodes, and further nodes that may run the same resources do
    not change what starts on the cluster nodes.
    """
    # These attributes can refer to any element, including one inside a remote node's resource.
    if cib.configuration.xpath(".//@id-ref | acls//@reference"):
        return cib.root
    connections = {name for name, primitive in cib.remotes.items() if primitive.id == name and not primitive.containers}
    permitted: dict[str, list[str]] = {name: [] for name in cib.remotes if name in connections}
    for service in cib.services:
        if service.id not in connections:
            for node in connections.intersection(permitted_nodes(cib, service.id)):
                permitted[node].append(service.id)
    alike: dict[tuple[str, ...], list[str]] = defaultdict(list)
    for node, services in permitted.items():
        alike[tuple(services)].append(node)
    # A resource stays if anything but its own location constraint refers to it.
    references = "constraints/*[not(self::rsc_location)]/@* | .//resource_ref/@id | .//obj_ref/@id"
    needed = set(cib.configuration.xpath(references))
    dropped = {node for nodes in alike.values() for node in nodes[_SIMULATED_ALIKE:]} - needed
    dropped |= {device.id for device in cib.devices if device.hosts and device.hosts <= dropped} - needed
    root = copy.deepcopy(cib.root)
    for path, attributes in (
        ("resources/primitive", ("id",)),
        ("nodes/node", ("uname",)),
        ("constraints/rsc_location", ("rsc", "node")),
        ("fencing-topology/fencing-level", ("target",)),
    ):
        for element in root.findall(f"configuration/{path}"):
            if any(element.get(attribute) in dropped for attribute in attributes):
                remove_element(element)
    return root


def _take_declaration(result: Translation) -> dict[str, Any]:
    """Move the parameters of a generic agent that are keys of a declaration out of *result*, and return those keys."""
    facts = FACTS[result.generic]
    layout = {"binary", "options"}
    if result.parameters.get("unit", "").removesuffix(".service") in APACHE_UNITS:
        layout.add("unit")
    declaration: dict[str, Any] = {"agent": result.generic}
    for name in facts:
        if name in result.parameters and name not in layout:
            declaration[name] = result.parameters.pop(name)
    if sections := declaration.get("database_sections"):
        declaration["database_sections"] = [section for section in sections.split() if section != NO_DATABASE]
    unknown: dict[str, Any] = {"packages": [], "migrations": []}
    if "catalog_type" in facts:
        unknown["catalog_type"] = NO_CATALOG
    result.notes.append(f"a CIB does not show its {', '.join(unknown)} and settings; add them before `quorate deploy`")
    return declaration | unknown


def _settings(pairs: Pairs, *skipped: str) -> dict[str, str]:
    omitted = (*skipped, *_OPERATOR_STATE)
    return {name: pair.value for name, pair in pairs.items() if name not in omitted and not pair.conditional}


def _device_obstacle(device: Device, cib: CibView) -> str:
    """Return what the topology's entry for *device* would lose, or ""."""
    resource = device.primitive
    if not device.hosts:
        return f"{device.id} has no static list of the nodes that it can fence"
    if remotes := sorted(name for name in device.hosts if name in cib.remotes):
        return f"{device.id} fences the remote node {remotes[0]}, and only cluster nodes are imported"
    if resource.element.find("instance_attributes/rule") is not None:
        return f"the parameters of {device.id} depend on rules"
    for operation in resource.operations:
        # A topology gives each operation of a device on-fail=ignore.
        if operation.on_fail not in ("", "ignore") or operation.parameters or not operation.enabled:
            return f"the {operation.name} operation of {device.id} is disabled, or has its own on-fail or parameters"
    return ""


def _device(device: Device) -> dict[str, Any]:
    resource = device.primitive
    parameters = _settings(resource.parameters, "pcmk_host_list")
    operations = {
        operation.name: {
            "timeout": f"{operation.timeout // 1000}s",
            **({"interval": f"{operation.interval // 1000}s"} if operation.interval else {}),
        }
        for operation in resource.operations
        if operation.recurring or operation.name == "start"
    }
    entry = {
        "name": device.id,
        "agent": resource.type,
        "nodes": sorted(device.hosts or ()),
        "parameters": {name: text for name, text in parameters.items() if not secret.refusal_reason(name, text)},
        "operations": operations,
    }
    return {key: item for key, item in entry.items() if item}
