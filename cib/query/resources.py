"""The resources of a CIB: primitives with what holds for them after templates, containers and defaults."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from lxml import etree

from quorate.cib.duration import milliseconds
from quorate.cib.query.nvpairs import Pairs, References, merged, value
from quorate.cib.query.values import boolean, number

DEFAULT_TIMEOUT = 20_000
"""Milliseconds that an operation has when nothing says otherwise."""

CONTAINERS = ("group", "clone", "master", "bundle")


@dataclass(frozen=True)
class Operation:
    """One operation of a primitive. Times are milliseconds; None is no valid time.

    *given_timeout* is what the operation or the defaults say, None where neither does. *inherited* says that it is
    a template's.
    """

    element: etree._Element
    name: str
    interval: int | None
    role: str
    given_timeout: int | None
    enabled: bool
    on_fail: str
    values: Pairs
    parameters: Pairs
    inherited: bool

    @property
    def timeout(self) -> int:
        """The time that Pacemaker gives it."""
        return DEFAULT_TIMEOUT if self.given_timeout is None else self.given_timeout

    @property
    def recurring(self) -> bool:
        """Whether it is a monitor that is run again and again."""
        return self.name == "monitor" and self.enabled and bool(self.interval)

    @property
    def level(self) -> int:
        """Its OCF check level; 0 where none is given."""
        return number(value(self.parameters, "OCF_CHECK_LEVEL") or value(self.values, "OCF_CHECK_LEVEL")) or 0


@dataclass(frozen=True)
class Container:
    """A group, a clone (also the old ``master``) or a bundle. *members* are the ids inside it, at any depth."""

    id: str
    kind: str
    element: etree._Element
    meta: Pairs
    own_meta: Pairs
    members: tuple[str, ...]
    parent: str | None

    @property
    def promotable(self) -> bool:
        """Whether its instances have roles."""
        if self.element.tag == "master":
            return True
        if self.kind == "bundle":
            return bool(number(container_option(self.element, "promoted-max", "masters")))
        return boolean(value(self.meta, "promotable")) is True

    @property
    def unique(self) -> bool:
        """Whether its instances are distinct."""
        return boolean(value(self.meta, "globally-unique")) is True

    @property
    def interleave(self) -> bool:
        """Whether an instance waits only for the other clone's instance on its own node."""
        return boolean(value(self.meta, "interleave")) is True

    @property
    def per_node(self) -> int:
        """Instances on one node."""
        return number(value(self.meta, "clone-node-max")) or 1


@dataclass(frozen=True)
class Primitive:
    """One primitive. *meta* is what holds in the end, *own_meta* what it or its template says itself.

    *containers* are the ids of what it is in, from the inside out.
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
    operations: tuple[Operation, ...]
    containers: tuple[str, ...]

    @property
    def agent(self) -> str:
        """``class:provider:type``."""
        return ":".join(part for part in (self.standard, self.provider, self.type) if part)

    @property
    def fences(self) -> bool:
        """Whether it is a fencing device."""
        return self.standard == "stonith"

    @property
    def top(self) -> str:
        """The id of the outermost resource that it is part of."""
        return self.containers[-1] if self.containers else self.id

    def operation(self, name: str) -> Iterator[Operation]:
        """Its operations of that name."""
        return (each for each in self.operations if each.name == name)

    @property
    def monitored(self) -> bool:
        """Whether any recurring monitor looks at it."""
        return any(each.recurring for each in self.operations)


def container_option(bundle: etree._Element, *names: str) -> str | None:
    """An option of a bundle's container (``image``, ``replicas``)."""
    for child in bundle:
        if child.tag in ("docker", "podman", "rkt"):
            return next((child.get(name) for name in names if child.get(name) is not None), None)
    return None


class ResourceReader:
    """Reads the resources section, once."""

    def __init__(self, configuration: etree._Element, references: References, rsc: Pairs, op: Pairs) -> None:
        self._references = references
        self._rsc_defaults = rsc
        self._op_defaults = op
        self.primitives: list[Primitive] = []
        self.containers: list[Container] = []
        self._templates = {each.get("id", ""): each for each in configuration.iterfind("resources/template")}
        for element in configuration.iterfind("resources/*"):
            self._read(element, (), ())

    def _read(self, element: etree._Element, above: tuple[str, ...], metas: tuple[Pairs, ...]) -> tuple[str, ...]:
        """Read *element*; the ids in it, itself first."""
        identifier = element.get("id", "")
        if element.tag == "primitive":
            self.primitives.append(self._primitive(element, above, metas))
            return (identifier,)
        if element.tag not in CONTAINERS:
            return ()
        own = merged(element.iterfind("meta_attributes"), self._references)
        inside = (*((own,) if own else ()), *metas)
        place = len(self.containers)
        members: list[str] = []
        for child in element:
            if isinstance(child.tag, str):
                members.extend(self._read(child, (identifier, *above), inside))
        kind = "clone" if element.tag == "master" else str(element.tag)
        meta = merged((), self._references, own, *metas, self._rsc_defaults)
        parent = above[0] if above else None
        self.containers.insert(place, Container(identifier, kind, element, meta, own, tuple(members), parent))
        return (identifier, *members)

    def _primitive(self, element: etree._Element, above: tuple[str, ...], metas: tuple[Pairs, ...]) -> Primitive:
        template = self._templates.get(element.get("template", ""))
        sources = [element] if template is None else [element, template]

        def attribute(name: str) -> str:
            return next((each.get(name, "") for each in sources if each.get(name)), "")

        def sets(tag: str) -> Pairs:
            return merged((each for source in sources for each in source.iterfind(tag)), self._references)

        own = sets("meta_attributes")
        return Primitive(
            id=element.get("id", ""),
            element=element,
            standard=attribute("class"),
            provider=attribute("provider"),
            type=attribute("type"),
            template=element.get("template"),
            parameters=sets("instance_attributes"),
            meta=merged((), self._references, own, *metas, self._rsc_defaults),
            own_meta=own,
            utilization=sets("utilization"),
            operations=tuple(self._operations(element, template)),
            containers=above,
        )

    def _operations(self, element: etree._Element, template: etree._Element | None) -> Iterator[Operation]:
        """A template's operation holds unless the primitive has one of the same name and role."""
        seen = set()
        for each in self._elements(element):
            made = self._operation(each, inherited=False)
            seen.add(_merge_key(made))
            yield made
        for each in self._elements(template) if template is not None else ():
            made = self._operation(each, inherited=True)
            if _merge_key(made) not in seen:
                yield made

    def _elements(self, element: etree._Element) -> Iterator[etree._Element]:
        for holder in element.iterfind("operations"):
            target = self._references.follow(holder)
            others = () if target is None or target is holder else target.iterfind("op")
            for each in (*holder.iterfind("op"), *others):
                found = self._references.follow(each)
                if found is not None:
                    yield found

    def _operation(self, element: etree._Element, inherited: bool) -> Operation:
        meta = merged(element.iterfind("meta_attributes"), self._references)
        parameters = merged(element.iterfind("instance_attributes"), self._references)

        def of(name: str) -> str | None:
            given = element.get(name)
            return given if given is not None else value(meta, name) or value(self._op_defaults, name)

        # Before 1.1 a timeout stood among the parameters; Pacemaker still looks there.
        timeout = of("timeout")
        return Operation(
            element=element,
            name=element.get("name", ""),
            interval=milliseconds(element.get("interval") or value(meta, "interval") or "0"),
            role=element.get("role") or value(meta, "role") or "",
            given_timeout=None if timeout is None else milliseconds(timeout),
            enabled=boolean(of("enabled")) is not False,
            on_fail=(of("on-fail") or "").lower(),
            values=meta,
            parameters=parameters,
            inherited=inherited,
        )


def _merge_key(operation: Operation) -> tuple[str, str]:
    role = operation.role.lower()
    return operation.name, "" if role in ("started", "slave", "unpromoted") else role
