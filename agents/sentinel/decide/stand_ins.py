"""Decide which node answers for a floating address until Pacemaker has moved it off a withdrawn node.

Pacemaker must first stop the address on its holder, or fence that node. Both steps are slow if the holder hangs.

Invariants:
    1. A node stands in only while a majority votes for it. Each sentinel votes for one node, so there is at most one.
    2. The votes end when Pacemaker has started the address on any other node than the withdrawn one.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass

from quorate.agents.sentinel.decide.reports import PROXY, READY, MajorityFinding, Situation, StandIn, is_majority

HANDOVER_TIME = 30.0
"""Seconds that Pacemaker gets to move the address after the holder has returned or released it."""


@dataclass(frozen=True)
class Vote:
    """This sentinel's vote for a *stand_in*. *needed_at* is when the address's holder was last seen withdrawn."""

    stand_in: StandIn
    needed_at: float


def holder_of(situation: Situation, address: str) -> str:
    """Return the node that holds *address*, or "" unless exactly one node reports holding it.

    The last report of a silent node counts only if no other node has the address, because that report may be outdated.
    """
    holders = [node for node, report in situation.reports.items() if address in report.holds]
    holders = holders or [node for node, report in situation.silent.items() if address in report.holds]
    return holders[0] if len(holders) == 1 else ""


def avoided_nodes(findings: Collection[MajorityFinding]) -> set[str]:
    """Return the nodes that the floating addresses must leave.

    On such a node, the whole node, a floating address or the address's link is withdrawn.
    """
    return {finding.node for finding in findings if not finding.service or " " in finding.service}


def votes(
    situation: Situation, previous: Mapping[str, Vote], *, addresses: Collection[str], avoided: Collection[str]
) -> dict[str, Vote]:
    """Return this sentinel's vote for each of *addresses* that needs a stand-in, because its holder is *avoided*."""
    candidates = sorted(
        node
        for node, report in situation.reports.items()
        if node not in avoided
        if any(each.agent == PROXY and each.verdict.state == READY for each in report.instances.values())
    )
    result = {}
    for address in addresses:
        proposed = [report.stand_ins[address] for report in situation.reports.values() if address in report.stand_ins]
        # Prefer the holder that the peers' votes name, because a restarted sentinel has no report from a holder that
        # hangs.
        holder = next((each.holder for each in proposed), holder_of(situation, address))
        has_released = holder in situation.reports and address not in situation.reports[holder].holds
        if (holder in avoided or (holder in situation.lost and address in previous)) and not has_released:
            needed_at = situation.now
        elif address in previous and situation.now - previous[address].needed_at < HANDOVER_TIME:
            needed_at = previous[address].needed_at
        else:
            continue
        has_moved = any(address in report.holds for node, report in situation.reports.items() if node != holder)
        others = [node for node in candidates if node != holder]
        if others and not has_moved:
            # Of several nodes with the same number of votes, max() returns the first.
            node = max(others, key=[each.node for each in proposed].count)
            result[address] = Vote(StandIn(node=node, holder=holder), needed_at)
    return result


def own_duties(situation: Situation) -> dict[str, str]:
    """Return the holder of each address for which a majority has made this node the stand-in."""
    duties = {}
    for address, stand_in in situation.reports[situation.node].stand_ins.items():
        voters = [node for node, report in situation.reports.items() if report.stand_ins.get(address) == stand_in]
        if stand_in.node == situation.node and is_majority(voters, situation.nodes):
            duties[address] = stand_in.holder
    return duties
