"""Decide for how long a node stays cut off, and whether it needs a reboot. :mod:`.majority` begins a cut-off.

The evidence against a node ends with its cut-off, because it then has no clients. So the other nodes hold a ban.

Invariants:
    1. A cut-off begins only on a majority's votes, and a sentinel's own vote does not outlast the others' for long.
    2. The node is readmitted only after it has stopped its members, which may have outdated data, and not while it
       is starved or hangs. The cut-off also ends with any restriction, and when the node leaves Corosync.
    3. The node is evicted only if it is still useless when its ban has ended, the invariants of :mod:`.majority` hold,
       and no node has been evicted within EVICTION_INTERVAL.
"""

from __future__ import annotations

from dataclasses import dataclass, replace

from quorate.agents.common.stopped_member import FIRST_BAN, LONGEST_BAN
from quorate.agents.sentinel.decide import evidence, majority
from quorate.agents.sentinel.decide.reports import Finding, Situation, Step

USELESS_AFTER = 30.0
"""Seconds for which a node must have been unfit without a gap before it is evicted. One that resumes is busy."""
AGREEMENT_TIME = 10.0
"""Seconds for which a vote lasts without a majority. Another voter can restart in that time."""
EVICTION_INTERVAL = 3600.0


@dataclass(frozen=True, kw_only=True)
class CutOff:
    """One sentinel's vote to keep the node of *finding* cut off, at least until *banned_until*.

    Attributes:
        agreed_at: When a majority last voted for it.
        fit_at: When the node stopped its members, or could last have been readmitted apart from its ban.
        has_stopped: The node has reported that it has no members.
        is_pardoned: An operator has ended the ban.
    """

    finding: Finding
    banned_until: float
    agreed_at: float
    fit_at: float
    has_stopped: bool = False
    is_pardoned: bool = False


def begun(finding: Finding, now: float, relapses: int) -> CutOff:
    """Return the vote for a *finding* on which a majority has just agreed. *relapses* counts its earlier cut-offs."""
    return CutOff(
        finding=finding, banned_until=now + min(FIRST_BAN * 2**relapses, LONGEST_BAN), agreed_at=now, fit_at=now
    )


def updated(situation: Situation, previous: CutOff, judgement: majority.Judgement) -> CutOff | None:
    """Return this sentinel's vote, or None if it readmits the node."""
    now = situation.now
    node = previous.finding.node
    if node in situation.absent or node not in situation.nodes:
        return None
    if any(report.restriction for name, report in situation.reports.items() if name != node):
        return None
    report = situation.reports.get(node)
    has_stopped = previous.has_stopped or (report is not None and not report.members())
    if report is None and not evidence.is_starved(situation, node):
        # A silent sentinel alone is no evidence. It is also stopped in standby.
        is_fit = has_stopped and not any(target.node == node for target in judgement.cases)
    else:
        is_fit = has_stopped and not evidence.is_struggling(situation, node)
    is_agreed = any(each.node == node and each.step == Step.CUT_OFF for each in majority.agreed(situation))
    vote = replace(
        previous,
        has_stopped=has_stopped,
        fit_at=now if is_fit or has_stopped != previous.has_stopped else previous.fit_at,
        agreed_at=now if is_agreed else previous.agreed_at,
    )
    is_readmitted = is_fit and (vote.is_pardoned or now >= vote.banned_until)
    has_ended = is_readmitted or now - vote.agreed_at >= AGREEMENT_TIME
    return None if has_ended else vote


def eviction(
    situation: Situation, vote: CutOff, judgement: majority.Judgement, *, evicted_ago: float
) -> Finding | None:
    """Return the eviction if it is due, with any obstacle. The last one was *evicted_ago* seconds ago."""
    if situation.now < vote.banned_until or situation.now - vote.fit_at < USELESS_AFTER:
        return None
    if evicted_ago < EVICTION_INTERVAL:
        obstacle = "the sentinels have already evicted a node within the last hour"
    else:
        obstacle = majority.obstacle_to_eviction(situation, judgement, vote.finding.node)
    text = f"It has not recovered since it was cut off. {vote.finding.evidence}"
    return replace(vote.finding, step=Step.EVICT, evidence=text, obstacle=obstacle)
