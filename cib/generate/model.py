"""Immutable model of a CIB configuration, independent of the output format.

Generated ids follow crmsh's conventions, so that loading any of the formats results in the same CIB.
"""

from __future__ import annotations

from dataclasses import dataclass

Pairs = tuple[tuple[str, str], ...]
"""(name, value) pairs in output order."""


@dataclass(frozen=True)
class ClusterNode:
    """A ``<node>``. *id* is the corosync node id or, for a *remote* node, its name."""

    id: str
    name: str
    remote: bool = False
    attributes: Pairs = ()
    utilization: Pairs = ()


@dataclass(frozen=True)
class Operation:
    """An ``<op>``. *interval* and *timeout* are normalized durations such as ``10s``."""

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
        """The full agent name, such as ``ocf:heartbeat:IPaddr2`` or ``systemd:haproxy``."""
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
    """An ``<rsc_expression>``. An empty field matches any resource."""

    standard: str
    provider: str = ""
    type: str = ""


@dataclass(frozen=True)
class ForOperation:
    """An ``<op_expression>``. An empty *interval* matches any interval."""

    name: str
    interval: str = ""


@dataclass(frozen=True)
class Calendar:
    """A ``<date_spec>`` condition. *spec* holds its attributes, such as ``("hours", "9-16")``."""

    spec: Pairs


@dataclass(frozen=True)
class Period:
    """A ``<date_expression>`` for the time from *start* to *end* (ISO 8601). Either may be empty."""

    start: str
    end: str


Condition = Expression | ForResource | ForOperation | Calendar | Period


@dataclass(frozen=True)
class Rule:
    """A ``<rule>``. *conditions* are joined by "or" if *any*, else by "and". Only location rules have a *score*."""

    conditions: tuple[Condition, ...]
    score: str = ""
    any: bool = False


@dataclass(frozen=True)
class Order:
    """An order constraint. *kind* is ``Optional`` or ``Mandatory``; an empty action means start."""

    id: str
    kind: str
    first: str
    then: str
    first_action: str = ""
    then_action: str = ""
    symmetrical: bool = True


@dataclass(frozen=True)
class Colocation:
    """A colocation constraint that places *resource* with *with_resource*, optionally in *with_role*."""

    id: str
    score: str
    resource: str
    with_resource: str
    with_role: str = ""


@dataclass(frozen=True)
class Location:
    """A location constraint, with either *node* and *score* or a *rule*. *discovery* is ``resource-discovery``."""

    id: str
    resource: str
    node: str = ""
    score: str = ""
    rule: Rule | None = None
    discovery: str = ""


Constraint = Order | Colocation | Location


@dataclass(frozen=True)
class Defaults:
    """A set in ``rsc_defaults`` or ``op_defaults``, optionally limited by *rule*. The highest *score* wins."""

    id: str
    pairs: Pairs
    score: str = ""
    rule: Rule | None = None


@dataclass(frozen=True)
class Level:
    """A fencing level. All its *devices* are used if the levels with a lower *index* have failed.

    Depending on *kind*, *target* is a node name (``node``), a regular expression (``pattern``) or the value of the node
    attribute named *attribute* (``attribute``).
    """

    kind: str
    target: str
    index: int
    devices: tuple[str, ...]
    attribute: str = ""


@dataclass(frozen=True)
class Tag:
    """A ``<tag>``: a named list of resource ids."""

    id: str
    resources: tuple[str, ...]


@dataclass(frozen=True)
class Recipient:
    """An alert recipient. The alert agent interprets *value*, for example as a file name or an email address."""

    value: str
    attributes: Pairs = ()


@dataclass(frozen=True)
class Alert:
    """An alert agent.

    *select* lists event types: ``nodes``, ``fencing``, ``resources`` or ``attributes``. If empty, all but the last are
    reported. *attributes* limits attribute events to these names.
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
    """A complete configuration. The ``extra_*`` fields hold raw XML, one element per string."""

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
