"""The topology: what an operator writes down about a cluster, read and checked, as frozen values.

:func:`quorate.cib.topology.reader.read_topology` makes one from a file.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field, replace

from quorate.agents.registry import AGENTS
from quorate.agents.sentinel import Sentinel
from quorate.cib.generate.model import Alert, Defaults, Level, Operation, Pairs, Tag
from quorate.cib.topology.extra import Fragment
from quorate.cib.topology.order import reach
from quorate.cib.yaml_source import suggest
from quorate.lib.errors import Problem

SERVICE_NAMES = tuple(agent.name for agent in AGENTS)
SENTINEL = Sentinel.name


def ordered(names: Iterable[str]) -> tuple[str, ...]:
    """Names of services in the order of the agents' list."""
    return tuple(sorted(names, key=SERVICE_NAMES.index))


@dataclass(frozen=True)
class Node:
    """A member of the cluster; its corosync id is its position in the list, from 1."""

    name: str
    address: str
    roles: tuple[str, ...] = ()
    attributes: Pairs = ()
    utilization: Pairs = ()


@dataclass(frozen=True)
class Remote:
    """A pacemaker_remote node; *address* is empty where the members resolve its name."""

    name: str
    address: str
    roles: tuple[str, ...] = ()
    attributes: Pairs = ()
    utilization: Pairs = ()
    parameters: Pairs = ()
    operations: tuple[Operation, ...] = ()
    meta: Pairs = ()


@dataclass(frozen=True)
class FencingDevice:
    """A device that can cut the power of *nodes*. *avoids* is the node that it must not run on, or empty."""

    name: str
    agent: str
    nodes: tuple[str, ...]
    parameters: Pairs
    meta: Pairs
    operations: tuple[Operation, ...]
    avoids: str = ""


@dataclass(frozen=True)
class Placement:
    """Where something may run: on nodes with one of the roles in *on* (all members, if empty), by the scores *prefers*.

    *on* may also hold ``members`` and ``remotes``.
    """

    on: tuple[str, ...] = ()
    prefers: Pairs = ()


@dataclass(frozen=True)
class Part:
    """One primitive of another provider: *agent* is standard, provider (empty but for ocf) and type."""

    id: str
    agent: tuple[str, str, str]
    parameters: Pairs
    meta: Pairs
    operations: tuple[Operation, ...]
    utilization: Pairs


@dataclass(frozen=True)
class Resource:
    """Resources of another provider: one part, or several as a group named *name*.

    *clone* are the meta attributes of the clone around them, None where they run once. *after* and *beside* are
    names of services and resources; those in *beside* come with a role (``Promoted``, or empty).
    """

    name: str
    parts: tuple[Part, ...]
    grouped: bool
    meta: Pairs
    clone: Pairs | None
    placement: Placement
    after: tuple[tuple[str, str], ...]
    ordering: str
    beside: tuple[tuple[str, str], ...]

    @property
    def top_id(self) -> str:
        """The id that constraints refer to."""
        return self.name if self.clone is None else f"{self.name}-clone"


@dataclass(frozen=True)
class Invariants:
    """What the cluster shall keep after a fault; ``quorate cib prove`` holds it to them.

    *active* are the least numbers of active instances of single services and resources, *default* that of the
    others. *undisturbed*: no healthy instance restarts or moves. *fencing*: no more nodes are fenced than failed.
    *unique*: nothing is active twice. *back*: everything is back when the fault is gone. *even_split*: all this also
    after a split into two equal halves.
    """

    default: int = 1
    active: tuple[tuple[str, int], ...] = ()
    undisturbed: bool = True
    fencing: bool = True
    unique: bool = True
    recovery: bool = True
    even_split: bool = False


@dataclass(frozen=True)
class Service:
    """One of our agents, running on every node once the services named in *after* have started there.

    *watched_operations* are its operations on nodes with a sentinel.
    """

    name: str
    id: str
    parameters: Pairs
    operations: tuple[Operation, ...]
    watched_operations: tuple[Operation, ...]
    meta: Pairs
    after: tuple[str, ...]
    ordering: str
    notify: bool
    placement: Placement = Placement()
    utilization: Pairs = ()

    @property
    def clone_id(self) -> str:
        """The id of the clone around the primitive."""
        return f"{self.id}-clone"


@dataclass(frozen=True)
class Topology:
    """A checked topology. *fenced* is false exactly when the file says ``fencing: none``.

    With a watchdog for fencing there may be no device: then *options* has its timeout.

    *resource_defaults* are those that the file gives; what is chosen for the others depends on the services.
    *options* and *defaults* (those with a rule) are as they are written into the CIB.
    *warnings* are sentences for the operator; they play no part in comparisons.
    """

    name: str
    options: Pairs
    resource_defaults: Pairs
    operation_defaults: Pairs
    nodes: tuple[Node, ...]
    fencing: tuple[FencingDevice, ...]
    services: tuple[Service, ...]
    extra: tuple[Fragment, ...] = ()
    remotes: tuple[Remote, ...] = ()
    levels: tuple[Level, ...] = ()
    resources: tuple[Resource, ...] = ()
    defaults: tuple[tuple[str, Defaults], ...] = ()
    tags: tuple[Tag, ...] = ()
    alerts: tuple[Alert, ...] = ()
    invariants: Invariants = Invariants()
    fenced: bool = True
    warnings: tuple[str, ...] = field(default=(), compare=False)

    @property
    def watched(self) -> bool:
        """Whether a sentinel runs on every node, so that the monitors are only the net below it."""
        return any(service.name == SENTINEL for service in self.services)

    def only(self, names: Iterable[str]) -> Topology:
        """The same topology with the services in *names* alone.

        What started after a service that is left out starts after what that one started after. Extra resources
        stay; an extra constraint stays unless it speaks of a service that is left out.
        Raises :class:`Problem` for a name that the topology does not have.
        """
        wanted = tuple(names)
        present = [service.name for service in self.services]
        for name in wanted:
            if name not in present:
                raise Problem(f"services: the topology has no service {name!r}{suggest(name, present)}")
        edges = {service.name: service.after for service in self.services}
        kept = tuple(
            replace(service, after=ordered(reach(edges, service.name, wanted)))
            for service in self.services
            if service.name in wanted
        )
        gone = {
            identifier
            for service in self.services
            if service.name not in wanted
            for identifier in (service.id, service.clone_id)
        }
        resources = tuple(
            replace(
                each,
                after=tuple(pair for pair in each.after if pair[0] in wanted or pair[0] not in present),
                beside=tuple(pair for pair in each.beside if pair[0] in wanted or pair[0] not in present),
            )
            for each in self.resources
        )
        tags = tuple(
            replace(tag, resources=tuple(each for each in tag.resources if each not in gone)) for tag in self.tags
        )
        return replace(
            self,
            services=kept,
            resources=resources,
            tags=tuple(tag for tag in tags if tag.resources),
            extra=tuple(fragment for fragment in self.extra if not gone.intersection(fragment.refers_to)),
            invariants=replace(
                self.invariants,
                active=tuple(pair for pair in self.invariants.active if pair[0] in wanted or pair[0] not in present),
            ),
        )
