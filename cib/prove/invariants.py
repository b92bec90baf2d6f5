"""The invariants that a proof checks, and their defaults."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from quorate.cib.topology.model import Topology

ACTIVE = "active"
UNDISTURBED = "undisturbed"
FENCING = "fencing"
UNIQUE = "unique"
RECOVERY = "recovery"
ORDERED = "ordered"
PROGRESS = "progress"
TRAFFIC = "traffic"
NAMES = (ACTIVE, UNDISTURBED, FENCING, UNIQUE, RECOVERY, ORDERED, PROGRESS, TRAFFIC)

DESCRIPTIONS: Mapping[str, str] = {
    ACTIVE: "at least k instances of each service stay active",
    UNDISTURBED: "no healthy instance is restarted, stopped or moved, except for a dependency or intended failback",
    FENCING: "every lost node is fenced, and no other node is, unless on-fail=fence asks for it",
    UNIQUE: "no resource has more active or promoted instances than allowed",
    RECOVERY: "all instances return after the fault is healed",
    ORDERED: "a resource that must run with a promoted instance starts after the promotion",
    PROGRESS: "every action that the scheduler plans can begin",
    TRAFFIC: "the addresses of an active/active service leave a node that is lost together with its fencing device",
}


@dataclass(frozen=True)
class Invariants:
    """The enabled invariants and their parameters. A service is a top-level resource.

    Attributes:
        active: The default minimum number of active instances per service.
        services: Overrides of *active*, by the id of a service or of one of its primitives.
        even_split: ``stop`` if half of the nodes has no quorum; ``one`` if either half may keep it (Corosync's two_node
            or auto_tie_breaker, or a quorum device). None means ``one`` for two nodes, otherwise ``stop``. A proof
            replaces None by ``stop`` if the CIB :func:`~quorate.cib.pacemaker.quorum.lacks_third_vote`.
    """

    active: int = 1
    services: Mapping[str, int] = field(default_factory=dict)
    undisturbed: bool = True
    fencing: bool = True
    unique: bool = True
    recovery: bool = True
    ordered: bool = True
    progress: bool = True
    traffic: bool = True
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


def from_topology(topology: Topology) -> Invariants:
    """Return the ``invariants`` of *topology*, with the quorum that its rendered corosync.conf provides."""
    declared = topology.invariants
    return Invariants(
        active=declared.default,
        services=dict(declared.active),
        undisturbed=declared.undisturbed,
        fencing=declared.fencing,
        unique=declared.unique,
        recovery=declared.recovery,
        ordered=declared.ordered,
        progress=declared.progress,
        traffic=declared.traffic,
        even_split="one" if topology.two_node else "stop",
    )
