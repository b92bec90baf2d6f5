"""Decide whether the running instances of a service form one cluster, from what each of them reports. No I/O."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple


class Membership(NamedTuple):
    """One serving instance's view of its cluster.

    Attributes:
        cluster: The cluster's identity, or "" if it has none.
        members: The members' names, including this instance.
        own: This instance's name among them, if that is not its node name.
    """

    cluster: str
    members: Sequence[str]
    own: str = ""


def separated(views: Mapping[str, Membership]) -> dict[str, list[str]]:
    """Return ``{node: the nodes of other clusters}`` for each node that is not on the larger side of a split.

    The reports are not simultaneous, so one of them may predate a join or a departure. Two instances therefore count
    as separate only if their identities differ, or if neither lists the other. A member without a report counts for
    each side that lists it.
    """

    def lists(one: str, other: str) -> bool:
        return (views[other].own or other) in views[one].members

    def apart(one: str, other: str) -> bool:
        unrelated = len({views[one].cluster, views[other].cluster} - {""}) > 1
        return unrelated or not (lists(one, other) or lists(other, one))

    reported = {view.own or node for node, view in views.items()}

    def size(side: Collection[str]) -> int:
        return len(side) + len({member for node in side for member in views[node].members} - reported)

    others = {node: sorted(other for other in views if other != node and apart(node, other)) for node in views}
    return {node: names for node, names in others.items() if size(names) >= size(views.keys() - names)}
