"""A fault that consists of one or more parts."""

from __future__ import annotations

import random
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from itertools import combinations, groupby

from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.faults import helpers, roles
from quorate.lab.faults.base import Injected, NotInjected
from quorate.lab.faults.composed.effect import ALL_LINKS, CorosyncLink, EffectAction, Hit
from quorate.lab.faults.composed.part import FaultPart
from quorate.lab.faults.composed.pulses import in_rhythm
from quorate.lab.faults.roles import Role
from quorate.lab.faults.selection import NodesAt, NodeSelection
from quorate.lab.history import OUT_OF_RING, RESTARTS

HARMLESS_PAUSE = 5.0
"""Seconds for which a machine may pause without being fenced."""


def breaks_ring(parts: Iterable[FaultPart], cluster: ClusterUnderTest) -> bool:
    """Return whether *parts* disturb all of a node's Corosync links for longer than a harmless pause."""
    links = ALL_LINKS if cluster.topology.nodes[0].ring1_address else {CorosyncLink.SERVICE}
    long_parts = (part for part in parts if not 0 < part.rhythm.length <= HARMLESS_PAUSE)
    return links <= {link for part in long_parts for link in part.effect.disturbs_corosync}


@dataclass(frozen=True)
class ComposedFault:
    """All *parts* at the same time. Parts with the same selection of nodes hit the same nodes.

    Attributes:
        alias: The name by which the manual knows the fault, if that differs from the composed name.
        service: The service that the alias names. A cluster without that service skips the fault.
    """

    parts: tuple[FaultPart, ...]
    alias: str = ""
    service: str = ""

    def _by_selection(self) -> list[tuple[NodeSelection, list[FaultPart]]]:
        return [(which, list(parts)) for which, parts in groupby(self.parts, lambda part: part.which)]

    @property
    def composed_name(self) -> str:
        """The name from which :func:`~.names.parse` makes this fault again."""
        groups = self._by_selection()
        names = []
        for which, parts in groups:
            # Without a suffix, these parts would be read as members of the next group.
            suffix = which.suffix or ("-on-any" if len(groups) > 1 else "")
            names.append("+".join(part.name for part in parts) + suffix)
        return "+".join(names)

    @property
    def name(self) -> str:
        return self.alias or self.composed_name

    @property
    def description(self) -> str:
        return "; ".join(
            f"on {which.description}, {', and '.join(part.clause for part in parts)}"
            for which, parts in self._by_selection()
        )

    @property
    def needs_machines(self) -> bool:
        return any(part.effect.needs_machines for part in self.parts)

    @property
    def hits_one_node(self) -> bool:
        """Whether all parts hit one and the same node."""
        return len(self._by_selection()) == 1 and self.parts[0].which.is_one_node

    @property
    def is_instant(self) -> bool:
        """Whether the fault is over as soon as it has been injected."""
        return all(part.effect.is_instant and not part.rhythm.delay for part in self.parts)

    @property
    def max_seconds(self) -> float:
        """The time after which the first part ends by itself, even if the fault is still held."""
        lasting = (part for part in self.parts if not part.rhythm.length)
        return min((part.effect.max_seconds for part in lasting), default=float("inf"))

    def has_action(self, action: EffectAction) -> bool:
        return any(part.effect.name.startswith(f"{action}-") for part in self.parts)

    def unavailable_reason(self, cluster: ClusterUnderTest) -> str:
        if self.service and (reason := helpers.missing_service_reason(cluster, self.service)):
            return reason
        reasons = (
            part.which.unavailable_reason(cluster) or part.effect.unavailable_reason(cluster) for part in self.parts
        )
        return next(filter(None, reasons), "")

    def prepare(self, cluster: ClusterUnderTest) -> None:
        if any(part.which == NodesAt(Role.OTHER) for part in self.parts):
            roles.vacate_one_node(cluster)
        for part in self.parts:
            part.effect.prepare(cluster)

    @contextmanager
    def inject(self, cluster: ClusterUnderTest, rng: random.Random) -> Iterator[Injected]:
        # The first part can move a role, so all nodes are chosen beforehand.
        selections = dict.fromkeys(part.which for part in self.parts)
        nodes_of = {which: which.choose(cluster, rng) for which in selections}
        hits = [(part, node) for part in self.parts for node in nodes_of[part.which]]
        parts_on = {node: [part for part, hit_node in hits if hit_node == node] for node in cluster.nodes}
        for node, parts in parts_on.items():
            # Two different roles can be on the same node, which the parser of the name cannot know.
            for first, second in combinations(parts, 2):
                if first.hides(second):
                    raise NotInjected(f"{first.name} and {second.name} both hit {node}, and would hide each other")
        # One part could block the commands of another part. So the parts with commands start first, and are undone
        # last.
        hits.sort(key=lambda hit: not hit[0].effect.runs_commands)
        with ExitStack() as held:
            for part, node in hits:
                held.enter_context(in_rhythm(part, Hit(cluster, node, part.severity)))
            facts = {
                OUT_OF_RING: [node for node, parts in parts_on.items() if breaks_ring(parts, cluster)],
                RESTARTS: [[node, service] for part, node in hits for service in part.effect.restarts],
            }
            message = "; ".join(f"{', '.join(nodes_of[part.which])}: {part.clause}" for part in self.parts)
            yield Injected(tuple(node for node, parts in parts_on.items() if parts), message, facts)
