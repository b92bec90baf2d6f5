"""What a CIB configures, as far as a proof needs to know it: nodes, services, their monitors, the cluster's policy."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from lxml import etree

from quorate.cib.duration import milliseconds
from quorate.cib.scheduler.synthetic_status import is_true, meta

_PROMOTED = ("Promoted", "Master")
_CONTAINERS = ("group", "clone", "master", "bundle")
BOOTSTRAP = "cib-bootstrap-options"


@dataclass(frozen=True)
class Monitor:
    """A recurring monitor: its *interval* in milliseconds, and whether it is one of promoted instances only."""

    interval: int
    promoted: bool
    on_fail: str = ""


@dataclass(frozen=True)
class Resource:
    """A primitive. *owner* is the outermost clone, group or bundle around it (or itself), *group* the inner group."""

    id: str
    owner: str
    group: str
    fencing: bool
    monitors: tuple[Monitor, ...]

    def monitor(self, role: str) -> Monitor | None:
        """The most frequent monitor of an instance in *role*; None when nothing watches it."""
        fit = [monitor for monitor in self.monitors if monitor.promoted == (role in _PROMOTED)]
        return min(fit, key=lambda monitor: monitor.interval, default=None)


@dataclass(frozen=True)
class Service:
    """What is promised something: an outermost resource. *kind* is primitive, group, clone, promotable or bundle.

    *promoted_max* is 0 unless it is promotable.
    """

    id: str
    kind: str
    resources: tuple[str, ...]
    fencing: bool
    unique: bool = False
    per_node: int = 1
    promoted_max: int = 0


@dataclass(frozen=True)
class Inventory:
    """The configuration. *nodes* are the full members, which have the votes, in the CIB's order."""

    root: etree._Element
    nodes: tuple[str, ...]
    remotes: tuple[str, ...]
    resources: Mapping[str, Resource]
    services: Mapping[str, Service]
    properties: Mapping[str, str]

    @property
    def fencing(self) -> str:
        """Why a lost node is not cut off, or nothing when the cluster is made to."""
        if not is_true(self.properties.get("stonith-enabled", self.properties.get("stonith_enabled", "true"))):
            return "stonith-enabled is false"
        watchdog = self.properties.get("stonith-watchdog-timeout", "0") not in ("", "0", "0s")
        if not watchdog and not any(resource.fencing for resource in self.resources.values()):
            return "no fencing device is configured"
        return ""

    @property
    def policy(self) -> str:
        """What a partition without quorum does: stop, freeze, ignore, demote or suicide."""
        return self.properties.get("no-quorum-policy", "stop")

    def quorate(self, present: int) -> bool | None:
        """Whether *present* members, one vote each, hold quorum; None for exactly one half."""
        return None if 2 * present == len(self.nodes) else 2 * present > len(self.nodes)

    def meta(self, resource: str, name: str) -> str | None:
        """The meta attribute *name* of a primitive, its own or inherited, rules aside."""
        element = next((item for item in self.root.iter("primitive") if item.get("id") == resource), None)
        while element is not None and element.tag != "resources":
            value = meta(element, name)
            if value is not None:
                return value
            element = element.getparent()
        defaults = self.root.find("configuration/rsc_defaults")
        return None if defaults is None else meta(defaults, name)


def read_inventory(root: etree._Element) -> Inventory:
    """The inventory of a whole ``<cib>``."""
    nodes = [node for node in root.iterfind("configuration/nodes/node") if node.get("uname")]
    section = root.find("configuration/resources")
    tops = [] if section is None else [top for top in section if top.tag in (*_CONTAINERS, "primitive")]
    templates = {} if section is None else {item.get("id", ""): item for item in section.iterfind("template")}
    resources = {resource.id: resource for top in tops for resource in _resources(top, templates)}
    services = [_service(top, [item for item in resources.values() if item.owner == top.get("id")]) for top in tops]
    return Inventory(
        root=root,
        nodes=tuple(node.get("uname", "") for node in nodes if node.get("type", "member") in ("member", "normal")),
        remotes=tuple(node.get("uname", "") for node in nodes if node.get("type") in ("remote", "ping")),
        resources=resources,
        services={service.id: service for service in services},
        properties=_properties(root),
    )


def _properties(root: etree._Element) -> dict[str, str]:
    sets = root.findall("configuration/crm_config/cluster_property_set")
    sets.sort(key=lambda item: item.get("id") != BOOTSTRAP)
    found: dict[str, str] = {}
    for item in sets:
        for pair in item.iterfind("nvpair"):
            found.setdefault(pair.get("name", ""), pair.get("value", ""))
    return found


def _resources(top: etree._Element, templates: Mapping[str, etree._Element]) -> Iterator[Resource]:
    for primitive in top.iter("primitive"):
        parent = primitive.getparent()
        template = templates.get(primitive.get("template", ""))
        kind = primitive.get("class") or (template.get("class") if template is not None else None)
        group = parent.get("id", "") if parent is not None and parent.tag == "group" else ""
        yield Resource(
            id=primitive.get("id", ""),
            owner=top.get("id", ""),
            group=group,
            fencing=kind == "stonith",
            monitors=tuple(_monitors(primitive)) or tuple(_monitors(template) if template is not None else ()),
        )


def _monitors(primitive: etree._Element) -> Iterator[Monitor]:
    for operation in primitive.iterfind("operations/op"):
        interval = milliseconds(operation.get("interval", "0")) or 0
        role = operation.get("role", "Started")
        if operation.get("name") == "monitor" and interval and role != "Stopped":
            enabled = operation.get("enabled")
            if enabled is None or is_true(enabled):
                yield Monitor(interval, role in _PROMOTED, operation.get("on-fail", ""))


def _service(top: etree._Element, resources: list[Resource]) -> Service:
    promotable = top.tag == "master" or (top.tag == "clone" and is_true(meta(top, "promotable")))
    inner = top.find("primitive") if top.tag == "bundle" else None
    kind = "promotable" if promotable else "clone" if top.tag == "clone" else str(top.tag)
    unique = is_true(meta(top, "globally-unique"))
    return Service(
        id=top.get("id", ""),
        kind=kind,
        resources=tuple(item.id for item in resources) if inner is None else (inner.get("id", ""),),
        fencing=any(item.fencing for item in resources),
        unique=unique,
        per_node=_number(meta(top, "clone-node-max"), 1) if unique else 1,
        promoted_max=_number(meta(top, "promoted-max") or meta(top, "master-max"), 1) if promotable else 0,
    )


def _number(text: str | None, default: int) -> int:
    try:
        return default if text is None else int(text)
    except ValueError:
        return default
