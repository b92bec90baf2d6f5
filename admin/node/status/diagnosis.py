"""Reduce the rows that are not OK to one cause for each sick node, and put the causes in order. No I/O.

Invariants: every problem is part of exactly one cause. Diverged data is never listed under another cause.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from quorate.admin.node.status.rows import CLUSTER, Row, Verdict
from quorate.lib.cluster.status_codes import Code

_PRECEDENCE = (
    # These causes explain all other problems.
    Code.NO_QUORUM,
    Code.PACEMAKER_DOWN,
    Code.DIVERGED,
    Code.RESTORE_RUNNING,
    Code.RESTORE_UNFINISHED,
    # A fault of a node, or the peers' evidence against it.
    Code.FENCING_FAILED,
    Code.NODE_UNCLEAN,
    Code.NODE_OFFLINE,
    Code.DISK_FULL,
    Code.NODE_SICK,
    Code.LINK_SICK,
    Code.NODE_UNRESPONSIVE,
    Code.INSTANCE_SICK,
    Code.ADDRESS_UNREACHABLE,
    Code.PORT_UNREACHABLE,
    Code.STANDBY,
    Code.MAINTENANCE,
    Code.DISABLED,
    # A failure with a reason of its own.
    Code.MEMBER_ABSENT,
    Code.BLOCKED,
    Code.INSTANCE_FAILED,
    Code.NOT_RUNNING,
    Code.DATABASE_WAITS,
    Code.SENTINEL_SILENT,
    Code.NOT_READY,
    Code.NO_ANSWER,
    # These causes are often only consequences of the causes above.
    Code.JOINING,
    Code.CHANGE_RUNNING,
    Code.IN_TRANSITION,
    Code.NOT_STARTED,
    Code.SHARED_FAILURE,
    Code.NO_SERVER,
    Code.ADDRESS_STAND_IN,
    Code.WITHDRAWN,
    Code.REQUESTS_FAIL,
)
"""The codes in the order of how well they explain other problems. Unlisted codes follow, ordered by verdict."""
_NODE_STATES = (Code.FENCING_FAILED, Code.NODE_UNCLEAN, Code.NODE_OFFLINE, Code.STANDBY)


@dataclass(frozen=True)
class Cause:
    """One root cause, with the next step for the operator.

    Attributes:
        nodes: The nodes that are at fault. Empty if the cause concerns the whole cluster, or if the faulty node is not
            known.
        subject: The resources and nodes that *text* is about.
        further: The other problems of the same node, or the different messages of a shared failure.
        affected: The rows whose problems are only consequences of this cause.
    """

    code: Code
    nodes: list[str]
    subject: str
    text: str
    next_step: str
    further: list[str]
    affected: list[Row]


def find_causes(rows: Sequence[Row], unavailable: Collection[str]) -> list[Cause]:
    """Return the causes of the problems in *rows*.

    The causes of an outage of the *unavailable* resources come first.
    """
    roots = sorted((row for row in rows if row.verdict and not row.affected_by), key=_precedence)
    shared = _shared_failures(roots)
    alike: dict[tuple[Code | None, str, str], list[Row]] = {}
    for row in roots:
        if row not in shared:
            alike.setdefault((row.code, row.cause, row.advice), []).append(row)
    # Each family of related rows becomes one cause. The first group in a family is the root cause.
    families: dict[object, list[list[Row]]] = {}
    for key, group in alike.items():
        families.setdefault(_family_name(group, roots) or key, []).append(group)
    if shared:
        families[Code.SHARED_FAILURE] = [shared]

    has_faulty_node = any(_rank(row.code) < _rank(Code.STANDBY) for row in roots)
    ranked = []
    followers = [row for row in rows if row.affected_by]
    for name, family in families.items():
        own = [row for group in family for row in group]
        labels = {row.label for row in own}
        affected = [row for row in followers if row.affected_by in labels]
        followers = [row for row in followers if row.affected_by not in labels]
        cause = _shared_cause(own, affected) if name is Code.SHARED_FAILURE else _cause(family, affected)
        # A healthy node may be starting a resource only because another node has failed.
        is_taking_over = has_faulty_node and cause.code is Code.IN_TRANSITION
        is_urgent = not is_taking_over and any(_is_part_of_outage(row, rows, unavailable) for row in (*own, *affected))
        ranked.append(((not is_urgent, _rank(cause.code), own[0].verdict.rank), cause))
    return [cause for _, cause in sorted(ranked, key=lambda pair: pair[0])]


def _family_name(group: Sequence[Row], roots: Sequence[Row]) -> str | Code | None:
    """Return the node or the cluster state under which the rows in *group* are listed, or None to list them alone."""
    first = group[0]
    is_one_node = bool(first.node) and all(row.node == first.node for row in group)
    is_cluster_wide = not is_one_node or any(row.code is first.code and not row.node for row in roots)
    if first.code is Code.NO_QUORUM or (first.code is Code.MAINTENANCE and is_cluster_wide):
        return first.code
    return f"node {first.node}" if is_one_node and first.code is not Code.DIVERGED else None


def _rank(code: Code | None) -> int:
    return _PRECEDENCE.index(code) if code in _PRECEDENCE else len(_PRECEDENCE)


def _precedence(row: Row) -> tuple[int, int]:
    return _rank(row.code), row.verdict.rank


def _is_part_of_outage(row: Row, rows: Sequence[Row], unavailable: Collection[str]) -> bool:
    """Return whether *row* is a cause of an outage.

    A missing node is not a cause if the resource also fails on the other nodes.
    """
    if row.verdict is Verdict.CRITICAL:
        return True
    if row.code in _NODE_STATES and any(other.resource == row.resource and other.node != row.node for other in rows):
        return False
    return row.resource in unavailable


def _shared_failures(roots: Sequence[Row]) -> list[Row]:
    """Return the rows of the resources that run but fail on several nodes, unless all answer with the same error."""
    failing = [row for row in roots if row.code in (Code.NOT_READY, Code.NO_ANSWER)]
    shared = []
    for resource in dict.fromkeys(row.resource for row in failing):
        own = [row for row in failing if row.resource == resource]
        has_one_error = len({row.cause for row in own}) == 1 and all(row.answers for row in own)
        if len(own) > 1 and not has_one_error:
            shared += own
    return shared


def _shared_cause(rows: Sequence[Row], affected: list[Row]) -> Cause:
    by_text: dict[str, list[Row]] = {}
    for row in rows:
        by_text.setdefault(row.cause, []).append(row)
    return Cause(
        code=Code.SHARED_FAILURE,
        nodes=[],
        subject=name_rows(rows),
        text=f"Several nodes fail, and the faulty one is not known yet: {rows[0].cause}",
        next_step="repeat this command in 10 s; if this remains, correct what the messages have in common",
        further=[f"{name_rows(group)}: {text}" for text, group in by_text.items()] if len(by_text) > 1 else [],
        affected=affected,
    )


def _cause(family: Sequence[Sequence[Row]], affected: list[Row]) -> Cause:
    group, *others = family
    first = group[0]
    assert first.code
    step = first.next_step
    if rest := [row for row in group if row.next_step != step]:
        step = f"first for {name_rows([first])}, and then likewise for {name_rows(rest)}: {step}"
    blames_no_node = first.code in (Code.RESTORE_RUNNING, Code.RESTORE_UNFINISHED, Code.NO_QUORUM)
    return Cause(
        code=first.code,
        nodes=[] if blames_no_node else sorted({row.node for row in group} - {""}),
        subject=name_rows(group),
        text=first.cause,
        next_step=step,
        further=[f"{name_rows(other)}: {other[0].cause} [{other[0].code}]" for other in others],
        affected=affected,
    )


def name_rows(rows: Sequence[Row]) -> str:
    """Return ``RESOURCES on NODES``. If a row is about a whole node, name that node without its resources."""
    resources: dict[str, list[str]] = {}
    for row in rows:
        resources.setdefault(row.node, []).append(row.resource)
    nodes: dict[str, list[str]] = {}
    for node, names in resources.items():
        nodes.setdefault("" if CLUSTER in names else ", ".join(dict.fromkeys(names)), []).append(node)
    labels = (" on ".join(filter(None, (what, ", ".join(filter(None, where))))) for what, where in nodes.items())
    return "; ".join(filter(None, labels)) or "cluster"
