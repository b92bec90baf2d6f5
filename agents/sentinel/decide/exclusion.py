"""Decide whether a node that loses packets is kept out of Corosync.

Corosync's token passes through every member, even through one in standby. So one node that loses packets breaks the
ring again and again, until the healthy nodes lose their quorum. An eviction alone does not help, because the node
returns with the same cable.

Invariants:
    1. A node that takes part in the cluster is excluded only with its eviction, so those of :mod:`.majority` hold.
       Any other node must have left Corosync uncleanly, or have been evicted for this cause.
    2. All other nodes exclude it, or none. If only one did, Corosync might drop that one instead.
       So the exclusion also ends when a second node fails, and the excluded one is needed for the quorum.
    3. It ends when the packets arrive again, when there has been no evidence for long, and with any restriction.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass, replace

from quorate.agents.sentinel.decide import evidence, majority
from quorate.agents.sentinel.decide.reports import WHOLE_NODE, Finding, Situation, Step
from quorate.lib.ocf.symptoms import Cause

CLEAN_TIME = 5.0
"""Seconds for which the pings must be answered before the node may return."""
EVIDENCE_LIFETIME = 600.0
"""Seconds for which a node stays excluded without new evidence. It answers no pings while it reboots."""
AGREEMENT_TIME = 3.0
"""Seconds for which the vote against a member lasts without the agreement of all."""


@dataclass(frozen=True, kw_only=True)
class Exclusion:
    """One sentinel's vote to exclude the node of *finding*. The times are the last at which something was true.

    Attributes:
        cast_at: The sentinel reconsidered its vote.
        lossy_at: A majority saw the node lose packets.
        doubted_at: This sentinel did not see its pings answered.
        justified_at: The node took no part in the cluster, it was being evicted, or all agreed.
    """

    finding: Finding
    cast_at: float
    lossy_at: float
    doubted_at: float
    justified_at: float


def updated(situation: Situation, previous: Exclusion | None, removed: Collection[Finding] = ()) -> Exclusion | None:
    """Return this sentinel's vote. *removed* has the earlier stops and evictions whose nodes are not fully back."""
    if not situation.can_fence or any(each.restriction or each.is_older_version for each in situation.reports.values()):
        return None
    now = situation.now
    reason = _new_reason(situation, removed)
    if previous is None:
        if reason is None:
            return None
        return Exclusion(finding=reason, cast_at=now, lossy_at=now, doubted_at=now, justified_at=now)
    node = previous.finding.node
    is_clean = situation.reports[situation.node].loss.get(node, 1.0) < evidence.LOSSY / evidence.CONTRAST
    is_justified = _is_outside(situation, node) or (reason and reason.node == node) or unanimous(situation)
    vote = replace(
        previous,
        cast_at=now,
        lossy_at=now if evidence.packet_loss(situation, node) else previous.lossy_at,
        doubted_at=previous.doubted_at if is_clean else now,
        justified_at=now if is_justified else previous.justified_at,
    )
    has_ended = (
        node not in situation.nodes
        or now - vote.doubted_at >= CLEAN_TIME
        or now - vote.lossy_at >= EVIDENCE_LIFETIME
        or now - vote.justified_at >= AGREEMENT_TIME
    )
    return None if has_ended else vote


def unanimous(situation: Situation) -> Finding | None:
    """Return the exclusion for which all other nodes vote, with them as its witnesses, or None."""
    own = situation.reports[situation.node].exclusion
    if own is None:
        return None
    voters = tuple(sorted(set(situation.nodes) - {own.node}))
    for voter in voters:
        vote = situation.reports[voter].exclusion if voter in situation.reports else None
        if vote is None or vote.node != own.node:
            return None
    return replace(own, witnesses=voters)


def _is_outside(situation: Situation, node: str) -> bool:
    return node not in situation.reports and node not in situation.silent


def _new_reason(situation: Situation, removed: Collection[Finding]) -> Finding | None:
    for finding in majority.agreed(situation):
        if finding.cause == Cause.PACKET_LOSS and finding.node != situation.node:
            return finding
    # A sentinel that has restarted has not seen the node leave, but it has saved the decision.
    evicted = {finding.node for finding in removed if finding.cause == Cause.PACKET_LOSS}
    for node in sorted(situation.lost | evicted):
        if _is_outside(situation, node) and (suspicion := evidence.packet_loss(situation, node)):
            return Finding(
                node=node,
                service=WHOLE_NODE,
                step=Step.EVICT,
                cause=suspicion.cause,
                evidence=suspicion.evidence,
                witnesses=suspicion.witnesses,
            )
    return None
