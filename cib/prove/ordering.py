"""Find resources that need a promoted instance but do not wait for the promotion.

A colocation only chooses the node. The transition graph shows whether any chain of orders delays the start.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import product

from quorate.cib.prove.dependencies import members
from quorate.cib.query.cluster import CibView
from quorate.cib.query.constraints import Edge, direct_edges
from quorate.cib.query.resources import PROMOTED_ROLES
from quorate.cib.query.values import INFINITY
from quorate.cib.scheduler.graph import TransitionGraph
from quorate.cib.scheduler.result import Simulation


def promoted_colocations(cib: CibView) -> list[Edge]:
    """Return the mandatory colocations that let a resource start only where another is promoted."""
    return [
        edge
        for edge in direct_edges(cib.colocations)
        if edge.score >= INFINITY and edge.then_detail in PROMOTED_ROLES and edge.first_detail not in PROMOTED_ROLES
    ]


def premature_starts(cib: CibView, transition: Simulation) -> Iterator[tuple[str, str, str]]:
    """Yield (primitive, node, promotable primitive) for each start in *transition* that can overtake its promotion."""
    colocations = promoted_colocations(cib)
    if not colocations:
        return
    graph = TransitionGraph(transition.graph)
    for edge in colocations:
        for dependent, primary in product(members(cib, edge.first), members(cib, edge.then)):
            starts = graph.actions(dependent, "start")
            promotions = graph.actions(primary, "promote")
            for (start, node), (promotion, promoted_node) in product(starts.items(), promotions.items()):
                same_host = transition.host(node) == transition.host(promoted_node)
                if same_host and promotion not in graph.predecessors(start):
                    yield dependent, node, primary
