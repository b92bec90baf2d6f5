"""Find the floating addresses that only lead clients to an active/active service, and so need no fencing."""

from __future__ import annotations

from quorate.cib.query.cluster import CibView
from quorate.cib.query.placement import resource_edges
from quorate.cib.query.resources import Primitive


def front_end_addresses(cib: CibView) -> list[Primitive]:
    """Return the ungrouped IPaddr2 resources that are colocated with a clone, and have no tie to a single instance.

    An address that runs with a promoted instance or an uncloned service selects the one node that may write.
    The result is empty if both sides of a partition run resources: with two nodes, or if quorum is ignored.
    """
    addresses = {
        primitive.id: primitive
        for primitive in cib.services
        if primitive.type == "IPaddr2" and not primitive.containers
    }
    if not addresses or len(cib.members) == 2 or cib.no_quorum_policy == "ignore":
        return []
    with_clone: set[str] = set()
    tied: set[str] = set()
    for edge in resource_edges(cib, (edge for edge in cib.colocations if edge.score > 0)):
        if cib.clone_of(edge.then) and not cib.is_promotable(edge.then):
            with_clone.add(edge.first)
        elif not (edge.first in addresses and edge.then in addresses):
            tied.update((edge.first, edge.then))
    return [primitive for name, primitive in addresses.items() if name in with_clone and name not in tied]


def requires_fencing(cib: CibView, resource: str) -> bool:
    """Return whether the primitive *resource* is recovered from a lost node only after fencing, if that is enabled."""
    setting = cib.meta(resource, "requires")
    return setting is None or setting.value.lower() not in ("nothing", "quorum")
