"""What a CIB's configuration holds, as values. No XML, no crmsh, no pcs: the renderers decide how it is written.

Ids follow the ones crmsh gives to its own text form, so that every form leads to the same cluster content.
"""

from __future__ import annotations

from dataclasses import dataclass

Pairs = tuple[tuple[str, str], ...]
"""Names with values, in the order in which they are written."""


@dataclass(frozen=True)
class ClusterNode:
    """A node: *id* is a member's corosync node id, or the name of a pacemaker_remote node (*remote*)."""

    id: str
    name: str
    remote: bool = False
    attributes: Pairs = ()
    utilization: Pairs = ()


@dataclass(frozen=True)
class Operation:
    """One operation of a primitive. *interval* and *timeout* are canonical times (``10s``)."""

    name: str
    interval: str
    timeout: str
    attributes: Pairs = ()
    parameters: Pairs = ()


@dataclass(frozen=True)
class Primitive:
    """One resource. *standard* is ``ocf`` (with a *provider*), ``stonith``, ``systemd``, ``service`` or ``lsb``."""

    id: str
    standard: str
    provider: str
    type: str
    parameters: Pairs = ()
    meta: Pairs = ()
    operations: tuple[Operation, ...] = ()
    utilization: Pairs = ()

    @property
    def agent(self) -> str:
        """``ocf:heartbeat:IPaddr2``, ``stonith:fence_ipmilan``, ``systemd:haproxy``."""
        return ":".join(part for part in (self.standard, self.provider, self.type) if part)


@dataclass(frozen=True)
class Group:
    """Primitives that run on one node, started in this order."""

    id: str
    primitives: tuple[Primitive, ...]
    meta: Pairs = ()


@dataclass(frozen=True)
class Clone:
    """A primitive or group with several instances."""

    id: str
    child: Primitive | Group
    meta: Pairs


Resource = Primitive | Group | Clone


@dataclass(frozen=True)
class Expression:
    """A condition on a node attribute: *operation* is ``eq``, ``ne``, ``defined`` or ``not_defined``."""

    attribute: str
    operation: str
    value: str = ""


@dataclass(frozen=True)
class ForResource:
    """The condition that a resource has this *standard*, *provider* and *type* (each may be empty: any)."""

    standard: str
    provider: str = ""
    type: str = ""


@dataclass(frozen=True)
class ForOperation:
    """The condition that an operation has this *name* and, unless it is empty, *interval*."""

    name: str
    interval: str = ""


@dataclass(frozen=True)
class Calendar:
    """The condition that now matches *spec* (``hours`` = ``9-16``, ...: the attributes of a ``date_spec``)."""

    spec: Pairs


@dataclass(frozen=True)
class Period:
    """The condition that now lies between *start* and *end* (ISO 8601, either may be empty)."""

    start: str
    end: str


Condition = Expression | ForResource | ForOperation | Calendar | Period


@dataclass(frozen=True)
class Rule:
    """All *conditions* hold, or one of them (*any*). *score* is empty where the rule only switches values on."""

    conditions: tuple[Condition, ...]
    score: str = ""
    any: bool = False


@dataclass(frozen=True)
class Order:
    """*first* starts before *then*; *kind* is ``Optional`` or ``Mandatory``."""

    id: str
    kind: str
    first: str
    then: str
    first_action: str = ""
    then_action: str = ""


@dataclass(frozen=True)
class Colocation:
    """*resource* runs where *with_resource* runs (in *with_role*, if given)."""

    id: str
    score: str
    resource: str
    with_resource: str
    with_role: str = ""


@dataclass(frozen=True)
class Location:
    """*resource* prefers *node* by *score*, or the nodes that *rule* matches.

    *discovery* is ``exclusive`` where it may run, and is looked for, on no other node.
    """

    id: str
    resource: str
    node: str = ""
    score: str = ""
    rule: Rule | None = None
    discovery: str = ""


Constraint = Order | Colocation | Location


@dataclass(frozen=True)
class Defaults:
    """Values for every resource or operation, or for those that *rule* matches; the highest *score* goes first."""

    id: str
    pairs: Pairs
    score: str = ""
    rule: Rule | None = None


@dataclass(frozen=True)
class Level:
    """*devices* are used together, after those of a lower *index* have failed.

    The target is a node's name (``node``), a pattern of names (``pattern``), or an attribute's value (``attribute``,
    then *attribute* is its name).
    """

    kind: str
    target: str
    index: int
    devices: tuple[str, ...]
    attribute: str = ""


@dataclass(frozen=True)
class Tag:
    """A name for several resources."""

    id: str
    resources: tuple[str, ...]


@dataclass(frozen=True)
class Recipient:
    """Where an alert goes: a file, an address, whatever its program understands."""

    value: str
    attributes: Pairs = ()


@dataclass(frozen=True)
class Alert:
    """A program that is told of events of the kinds in *select* (empty: all but attributes).

    *select* holds ``nodes``, ``fencing``, ``resources`` and ``attributes``; *attributes* are then the only ones told.
    """

    id: str
    path: str
    parameters: Pairs = ()
    meta: Pairs = ()
    select: tuple[str, ...] = ()
    attributes: tuple[str, ...] = ()
    recipients: tuple[Recipient, ...] = ()


@dataclass(frozen=True)
class Cib:
    """The whole configuration. *extra_* are XML elements that we do not model, one string each."""

    nodes: tuple[ClusterNode, ...]
    properties: Pairs
    resource_defaults: tuple[Defaults, ...]
    operation_defaults: tuple[Defaults, ...]
    resources: tuple[Resource, ...]
    constraints: tuple[Constraint, ...]
    levels: tuple[Level, ...] = ()
    tags: tuple[Tag, ...] = ()
    alerts: tuple[Alert, ...] = ()
    extra_resources: tuple[str, ...] = ()
    extra_constraints: tuple[str, ...] = ()
