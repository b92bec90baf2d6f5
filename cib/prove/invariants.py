"""The invariants that a proof checks, and their defaults."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from quorate.cib.topology import model

ACTIVE = "active"
UNDISTURBED = "undisturbed"
FENCING = "fencing"
UNIQUE = "unique"
RECOVERY = "recovery"
ORDERED = "ordered"
NAMES = (ACTIVE, UNDISTURBED, FENCING, UNIQUE, RECOVERY, ORDERED)

DESCRIPTIONS: Mapping[str, str] = {
    ACTIVE: "at least k instances of each service stay active",
    UNDISTURBED: "no healthy instance is restarted, stopped or moved, except for a dependency or intended failback",
    FENCING: "every lost node is fenced, and no other node is",
    UNIQUE: "no resource has more active or promoted instances than allowed",
    RECOVERY: "all instances return after the fault is healed",
    ORDERED: "a resource that must run with a promoted instance starts after the promotion",
}


@dataclass(frozen=True)
class Invariants:
    """The enabled invariants and their parameters. A service is a top-level resource.

    Attributes:
        active: The default minimum number of active instances per service.
        services: Overrides of *active*, by the id of a service or of one of its primitives.
        even_split: ``stop`` if half of the nodes has no quorum; ``one`` if either half may keep it (Corosync's two_node
            or auto_tie_breaker, or a quorum device). None means ``one`` for two nodes, otherwise ``stop``.
    """

    active: int = 1
    services: Mapping[str, int] = field(default_factory=dict)
    undisturbed: bool = True
    fencing: bool = True
    unique: bool = True
    recovery: bool = True
    ordered: bool = True
    even_split: str | None = None

    def min_active(self, service: str, resources: tuple[str, ...] = ()) -> int:
        """Return the required number of instances of *service*, which consists of the primitives *resources*."""
        overrides = [self.services[name] for name in (service, *resources) if name in self.services]
        return max(overrides) if overrides else self.active

    def is_enabled(self, invariant: str) -> bool:
        """Return whether *invariant* is checked."""
        return invariant == ACTIVE or bool(getattr(self, invariant))

    def half_keeps_quorum(self, nodes: int) -> bool:
        """Return whether one half of a cluster of *nodes* nodes keeps quorum in an even split."""
        return nodes == 2 if self.even_split is None else self.even_split == "one"


def from_topology(declared: model.Invariants) -> Invariants:
    """Convert the ``invariants`` section of a topology."""
    return Invariants(
        active=declared.default,
        services=dict(declared.active),
        undisturbed=declared.undisturbed,
        fencing=declared.fencing,
        unique=declared.unique,
        recovery=declared.recovery,
        ordered=declared.ordered,
        even_split="one" if declared.even_split else None,
    )
