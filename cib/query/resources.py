"""Read resources with their effective settings, after applying templates, parent resources and defaults."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass
from enum import StrEnum

from lxml import etree

from quorate.cib.formats.duration import milliseconds
from quorate.cib.query.nvpairs import Pairs, Resolver, value
from quorate.cib.query.values import boolean, number

DEFAULT_TIMEOUT = 20_000
"""Pacemaker's default operation timeout in milliseconds."""

CONTAINERS = ("group", "clone", "master", "bundle")
PROMOTED_ROLES = ("Promoted", "Master")
UNPROMOTED_ROLES = ("Unpromoted", "Slave")

STATEFUL_AGENTS = ("galera", "mariadb", "mysql", "pgsql", "rabbitmq", "redis", "mongodb", "drbd", "ndb", "etcd", "ceph")
"""Substrings that identify the agents of services with persistent data."""

_INSTANCE_NUMBER = re.compile(r":\d+$")


def base_id(instance: str) -> str:
    """Strip the clone instance number from a resource id: ``galera:1`` becomes ``galera``."""
    return _INSTANCE_NUMBER.sub("", instance)


class ResourceKind(StrEnum):
    """The kinds of resource. Only a :class:`TopLevelResource` distinguishes PROMOTABLE from CLONE."""

    PRIMITIVE = "primitive"
    GROUP = "group"
    CLONE = "clone"
    PROMOTABLE = "promotable"
    BUNDLE = "bundle"


@dataclass(frozen=True)
class CibOperation:
    """An operation of a primitive. Durations are in milliseconds, or None if invalid.

    Attributes:
        configured_timeout: From the operation or op_defaults; None if neither sets it.
        values: The operation's meta attributes.
        inherited: The operation is defined in the primitive's template.
    """

    element: etree._Element
    name: str
    interval: int | None
    role: str
    configured_timeout: int | None
    enabled: bool
    on_fail: str
    values: Pairs
    parameters: Pairs
    inherited: bool

    @property
    def id(self) -> str:
        """The id of the ``op`` element."""
        return self.element.get("id", "")

    @property
    def timeout(self) -> int:
        """The effective timeout."""
        return DEFAULT_TIMEOUT if self.configured_timeout is None else self.configured_timeout

    @property
    def recurring(self) -> bool:
        """Whether this is an enabled recurring monitor."""
        return self.name == "monitor" and self.enabled and bool(self.interval)

    @property
    def level(self) -> int:
        """The OCF_CHECK_LEVEL, 0 by default."""
        return number(value(self.parameters, "OCF_CHECK_LEVEL") or value(self.values, "OCF_CHECK_LEVEL")) or 0


@dataclass(frozen=True)
class ParentResource:
    """A group, clone (including the legacy ``master``) or bundle. *members* are the ids of all its descendants."""

    id: str
    kind: ResourceKind
    element: etree._Element
    meta: Pairs
    own_meta: Pairs
    members: tuple[str, ...]
    parent: str | None

    @property
    def promotable(self) -> bool:
        """Whether instances can be promoted."""
        if self.element.tag == "master":
            return True
        if self.kind == ResourceKind.BUNDLE:
            return bool(number(container_option(self.element, "promoted-max", "masters")))
        return boolean(value(self.meta, "promotable")) is True

    @property
    def promoted_max(self) -> int:
        """The maximum number of promoted instances; 0 unless promotable."""
        if self.kind == ResourceKind.BUNDLE:
            return number(container_option(self.element, "promoted-max", "masters")) or 0
        if not self.promotable:
            return 0
        configured = number(value(self.meta, "promoted-max", "master-max"))
        return 1 if configured is None else configured

    @property
    def unique(self) -> bool:
        """Whether the clone is globally unique."""
        return boolean(value(self.meta, "globally-unique")) is True

    @property
    def interleave(self) -> bool:
        """Whether an instance depends only on the other clone's instance on the same node."""
        return boolean(value(self.meta, "interleave")) is True

    @property
    def per_node(self) -> int:
        """The maximum number of instances per node."""
        return number(value(self.meta, "clone-node-max")) or 1


@dataclass(frozen=True)
class Primitive:
    """A primitive resource.

    Attributes:
        meta: The effective meta attributes, including those inherited from parents and rsc_defaults.
        own_meta: The meta attributes set on the primitive or its template.
        containers: The ids of its parents, innermost first.
    """

    id: str
    element: etree._Element
    standard: str
    provider: str
    type: str
    template: str | None
    parameters: Pairs
    meta: Pairs
    own_meta: Pairs
    utilization: Pairs
    operations: tuple[CibOperation, ...]
    containers: tuple[str, ...]

    @property
    def agent(self) -> str:
        """``class:provider:type``."""
        return ":".join(part for part in (self.standard, self.provider, self.type) if part)

    @property
    def is_fence_device(self) -> bool:
        """Whether it is a fencing device."""
        return self.standard == "stonith"

    @property
    def has_data(self) -> bool:
        """Whether it is one of the :data:`STATEFUL_AGENTS`."""
        return any(name in self.type.lower() for name in STATEFUL_AGENTS)

    @property
    def top_level_id(self) -> str:
        """The id of the outermost parent, or the primitive's own id if it has no parent."""
        return self.containers[-1] if self.containers else self.id

    @property
    def group(self) -> str | None:
        """The id of the primitive's group, if any."""
        return next((group.get("id") for group in self.element.iterancestors("group")), None)

    def operations_named(self, name: str) -> Iterator[CibOperation]:
        """Yield the operations for the action *name*."""
        return (operation for operation in self.operations if operation.name == name)

    @property
    def monitored(self) -> bool:
        """Whether the primitive has an enabled recurring monitor."""
        return any(operation.recurring for operation in self.operations)

    def monitor_interval(self, role: str) -> int | None:
        """Return the shortest monitor interval (ms) of an active instance in *role*, or None if it is unmonitored."""
        monitors = [operation for operation in self.operations if operation.recurring and operation.role != "Stopped"]
        matching = [monitor for monitor in monitors if (monitor.role in PROMOTED_ROLES) == (role in PROMOTED_ROLES)]
        return min((monitor.interval for monitor in matching if monitor.interval), default=None)


@dataclass(frozen=True)
class TopLevelResource:
    """A resource without a parent, and the limits on its instances.

    Attributes:
        primitives: The ids of the primitives in it.
        promoted_max: 0 unless the kind is promotable.
    """

    id: str
    kind: ResourceKind
    primitives: tuple[str, ...]
    has_fence_device: bool
    unique: bool = False
    per_node: int = 1
    promoted_max: int = 0

    @classmethod
    def of(cls, resource: Primitive | ParentResource, primitives: list[Primitive]) -> TopLevelResource:
        """Summarise *resource*, which consists of *primitives*."""
        ids = tuple(primitive.id for primitive in primitives)
        has_device = any(primitive.is_fence_device for primitive in primitives)
        if isinstance(resource, Primitive):
            return cls(resource.id, ResourceKind.PRIMITIVE, ids, has_device)
        kind = resource.kind
        promoted_max = 0
        if kind == ResourceKind.CLONE and resource.promotable:
            kind = ResourceKind.PROMOTABLE
            promoted_max = resource.promoted_max
        per_node = resource.per_node if resource.unique else 1
        return cls(
            id=resource.id,
            kind=kind,
            primitives=ids,
            has_fence_device=has_device,
            unique=resource.unique,
            per_node=per_node,
            promoted_max=promoted_max,
        )

    @property
    def is_clone(self) -> bool:
        """Whether this is a clone, promotable or not."""
        return self.kind in (ResourceKind.CLONE, ResourceKind.PROMOTABLE)

    @property
    def is_singleton(self) -> bool:
        """Whether the resource may be active on only one node at a time."""
        return self.kind in (ResourceKind.PRIMITIVE, ResourceKind.GROUP)


def container_option(bundle: etree._Element, *names: str) -> str | None:
    """Return the first of the container options *names* (such as ``replicas``) that *bundle* sets."""
    for child in bundle:
        if child.tag in ("docker", "podman", "rkt"):
            return next((child.get(name) for name in names if child.get(name) is not None), None)
    return None


class ResourceReader:
    """Reads the resources section into ``primitives`` and ``containers``, in document order."""

    def __init__(
        self, configuration: etree._Element, resolver: Resolver, rsc_defaults: Pairs, op_defaults: Pairs
    ) -> None:
        self._resolver = resolver
        self._rsc_defaults = rsc_defaults
        self._op_defaults = op_defaults
        self.primitives: list[Primitive] = []
        self.containers: list[ParentResource] = []
        for element in configuration.iterfind("resources/*"):
            self._read(element, (), ())

    def _read(
        self, element: etree._Element, parents: tuple[str, ...], parent_meta: tuple[Pairs, ...]
    ) -> tuple[str, ...]:
        """Read a resource recursively. Return its id followed by those of its descendants."""
        identifier = element.get("id", "")
        if element.tag == "primitive":
            self.primitives.append(self._primitive(element, parents, parent_meta))
            return (identifier,)
        if element.tag not in CONTAINERS:
            return ()
        own = self._resolver.effective(element.iterfind("meta_attributes"))
        child_meta = (*((own,) if own else ()), *parent_meta)
        position = len(self.containers)
        members: list[str] = []
        for child in element:
            if isinstance(child.tag, str):
                members.extend(self._read(child, (identifier, *parents), child_meta))
        kind = ResourceKind.CLONE if element.tag == "master" else ResourceKind(str(element.tag))
        meta = self._resolver.effective((), own, *parent_meta, self._rsc_defaults)
        parent = parents[0] if parents else None
        self.containers.insert(
            position,
            ParentResource(
                id=identifier,
                kind=kind,
                element=element,
                meta=meta,
                own_meta=own,
                members=tuple(members),
                parent=parent,
            ),
        )
        return (identifier, *members)

    def _primitive(
        self, element: etree._Element, parents: tuple[str, ...], parent_meta: tuple[Pairs, ...]
    ) -> Primitive:
        sources = self._resolver.with_template(element)

        def attribute(name: str) -> str:
            return next((source.get(name, "") for source in sources if source.get(name)), "")

        def sets(tag: str) -> Pairs:
            return self._resolver.effective(
                attribute_set for source in sources for attribute_set in source.iterfind(tag)
            )

        own = sets("meta_attributes")
        return Primitive(
            id=element.get("id", ""),
            element=element,
            standard=attribute("class"),
            provider=attribute("provider"),
            type=attribute("type"),
            template=element.get("template"),
            parameters=sets("instance_attributes"),
            meta=self._resolver.effective((), own, *parent_meta, self._rsc_defaults),
            own_meta=own,
            utilization=sets("utilization"),
            operations=tuple(self._operations(*sources)),
            containers=parents,
        )

    def _operations(self, element: etree._Element, template: etree._Element | None = None) -> Iterator[CibOperation]:
        """Yield the primitive's operations, then the template's operations that the primitive does not override.

        An operation overrides another that has the same name and role.
        """
        overridden = set()
        for op in self._elements(element):
            operation = self._operation(op, inherited=False)
            overridden.add(_merge_key(operation))
            yield operation
        for op in self._elements(template) if template is not None else ():
            operation = self._operation(op, inherited=True)
            if _merge_key(operation) not in overridden:
                yield operation

    def _elements(self, element: etree._Element) -> Iterator[etree._Element]:
        for holder in element.iterfind("operations"):
            target = self._resolver.follow(holder)
            referenced = () if target is holder else target.iterfind("op")
            for operation in map(self._resolver.follow, (*holder.iterfind("op"), *referenced)):
                if operation.get("id-ref") is None:
                    yield operation

    def _operation(self, element: etree._Element, inherited: bool) -> CibOperation:
        meta = self._resolver.effective(element.iterfind("meta_attributes"))
        parameters = self._resolver.effective(element.iterfind("instance_attributes"))

        def setting(name: str) -> str | None:
            given = element.get(name)
            return given if given is not None else value(meta, name) or value(self._op_defaults, name)

        timeout = setting("timeout")
        return CibOperation(
            element=element,
            name=element.get("name", ""),
            interval=milliseconds(element.get("interval") or value(meta, "interval") or "0"),
            role=element.get("role") or value(meta, "role") or "",
            configured_timeout=None if timeout is None else milliseconds(timeout),
            enabled=boolean(setting("enabled")) is not False,
            on_fail=(setting("on-fail") or "").lower(),
            values=meta,
            parameters=parameters,
            inherited=inherited,
        )


def _merge_key(operation: CibOperation) -> tuple[str, str]:
    role = operation.role.lower()
    return operation.name, "" if role in ("started", "slave", "unpromoted") else role
