"""Immutable model of a CIB configuration, independent of the output format.

Generated ids follow crmsh's conventions, so that loading any of the formats results in the same CIB.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum

Pairs = tuple[tuple[str, str], ...]
"""(name, value) pairs in output order."""


@dataclass(frozen=True)
class ClusterNode:
    """A ``<node>``. *id* is the corosync node id or, for a *remote* node, its name."""

    id: str
    name: str
    remote: bool = False
    attributes: Pairs = ()


@dataclass(frozen=True)
class GeneratedOperation:
    """An ``<op>``. *interval* and *timeout* are normalized durations such as ``10s``."""

    name: str
    interval: str
    timeout: str
    attributes: Pairs = ()
    parameters: Pairs = ()


@dataclass(frozen=True)
class GeneratedPrimitive:
    """One resource. *standard* is ``ocf`` (with a *provider*), ``stonith``, ``systemd``, ``service`` or ``lsb``."""

    id: str
    standard: str
    provider: str
    type: str
    parameters: Pairs = ()
    meta: Pairs = ()
    operations: tuple[GeneratedOperation, ...] = ()

    @property
    def agent(self) -> str:
        """The full agent name, such as ``ocf:heartbeat:IPaddr2`` or ``systemd:haproxy``."""
        return ":".join(part for part in (self.standard, self.provider, self.type) if part)


@dataclass(frozen=True)
class GeneratedGroup:
    """Primitives that run on one node, started in this order."""

    id: str
    primitives: tuple[GeneratedPrimitive, ...]
    meta: Pairs = ()


@dataclass(frozen=True)
class Clone:
    """A primitive or group with several instances."""

    id: str
    child: GeneratedPrimitive | GeneratedGroup
    meta: Pairs


Resource = GeneratedPrimitive | GeneratedGroup | Clone


@dataclass(frozen=True)
class Expression:
    """A condition on a node attribute: *operation* is ``eq``, ``ne``, ``defined`` or ``not_defined``."""

    attribute: str
    operation: str
    value: str = ""


@dataclass(frozen=True)
class GeneratedRule:
    """The ``<rule>`` of a location constraint. *conditions* are joined by "or" if *any*, else by "and"."""

    conditions: tuple[Expression, ...]
    score: str
    any: bool = False


class OrderKind(StrEnum):
    """The ``kind`` of an order constraint."""

    OPTIONAL = "Optional"
    MANDATORY = "Mandatory"


@dataclass(frozen=True)
class Order:
    """An order constraint. An empty action means start."""

    id: str
    kind: OrderKind
    first: str
    then: str
    first_action: str = ""
    then_action: str = ""
    symmetrical: bool = True


@dataclass(frozen=True)
class GeneratedColocation:
    """A colocation constraint that places *resource* with *with_resource*, optionally in *with_role*."""

    id: str
    score: str
    resource: str
    with_resource: str
    with_role: str = ""


@dataclass(frozen=True)
class GeneratedLocation:
    """A location constraint, with either *node* and *score* or a *rule*. *discovery* is ``resource-discovery``."""

    id: str
    resource: str
    node: str = ""
    score: str = ""
    rule: GeneratedRule | None = None
    discovery: str = ""


Constraint = Order | GeneratedColocation | GeneratedLocation


class TargetKind(StrEnum):
    """How a fencing level selects its nodes."""

    NODE = "node"
    PATTERN = "pattern"
    ATTRIBUTE = "attribute"


@dataclass(frozen=True)
class GeneratedLevel:
    """A fencing level. All its *devices* are used if the levels with a lower *index* have failed.

    Depending on *kind*, *target* is a node name, a regular expression or the value of the node attribute *attribute*.
    """

    kind: TargetKind
    target: str
    index: int
    devices: tuple[str, ...]
    attribute: str = ""


@dataclass(frozen=True)
class Cib:
    """A complete configuration. The ``extra_*`` fields hold raw XML, one element per string."""

    nodes: tuple[ClusterNode, ...]
    properties: Pairs
    resource_defaults: Pairs
    operation_defaults: Pairs
    resources: tuple[Resource, ...]
    constraints: tuple[Constraint, ...]
    levels: tuple[GeneratedLevel, ...] = ()
    extra_resources: tuple[str, ...] = ()
    extra_constraints: tuple[str, ...] = ()
