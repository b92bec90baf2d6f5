"""What a cluster promises its users, and the defaults for a CIB that says nothing."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from quorate.cib.topology import model

ACTIVE = "active"
UNDISTURBED = "undisturbed"
FENCING = "fencing"
UNIQUE = "unique"
BACK = "back"
NAMES = (ACTIVE, UNDISTURBED, FENCING, UNIQUE, BACK)

MEANING: Mapping[str, str] = {
    ACTIVE: "at least k instances of each service stay active",
    UNDISTURBED: "no healthy instance is restarted, stopped or moved",
    FENCING: "every node that is lost is fenced, and no other",
    UNIQUE: "nothing is active twice",
    BACK: "everything is back when the fault is gone",
}


@dataclass(frozen=True)
class Promises:
    """What to hold the cluster to.

    *active* is k, for services that *services* does not name (by the id of the resource or of its clone).
    *even_split* says what a half of the nodes does that has lost the other: ``stop``, as half the votes are no
    quorum; or ``one``: one half goes on, whichever it is (a tie-breaker, a quorum device, corosync's two_node).
    None is ``one`` for two nodes, which cannot be a cluster without, else ``stop``.
    """

    active: int = 1
    services: Mapping[str, int] = field(default_factory=dict)
    undisturbed: bool = True
    fencing: bool = True
    unique: bool = True
    back: bool = True
    even_split: str | None = None

    def k(self, service: str, resources: tuple[str, ...] = ()) -> int:
        """How many instances of *service* (of these *resources*) are promised."""
        named = [self.services[name] for name in (service, *resources) if name in self.services]
        return max(named) if named else self.active

    def asks(self, promise: str) -> bool:
        """Whether *promise* is made at all."""
        return promise == ACTIVE or bool(getattr(self, promise))

    def half_goes_on(self, nodes: int) -> bool:
        """Whether one half of *nodes* goes on without the other."""
        return nodes == 2 if self.even_split is None else self.even_split == "one"


def of_topology(given: model.Invariants) -> Promises:
    """What a topology promises."""
    return Promises(
        active=given.default,
        services=dict(given.active),
        undisturbed=given.undisturbed,
        fencing=given.fencing,
        unique=given.unique,
        back=given.back,
        even_split="one" if given.even_split else None,
    )
