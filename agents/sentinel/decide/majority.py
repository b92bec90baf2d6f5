"""Turn the suspicions of :mod:`.rule` into withdrawals, cut-offs and evictions. There is no I/O here.

Every sentinel calls :func:`judge` with the reports that it has, and withdraws what the result names. The two further
steps need the votes of all other nodes.

Invariants:
    1. Each service is withdrawn on at most one node, and each cluster has at most one member banned.
    2. A member is cut off only while the other members' own work waits. They are a majority of the configured members,
       hear each other, and have just confirmed that they have all acknowledged data.
    3. A sentinel votes against only one member of a cluster within WINDOW, and not in that time after its start. So
       late or lost reports cannot remove two members.
    4. A ban ends when its time is over and the node answers in time. It also ends if no majority holds it.
    5. A penalty that closely follows another one of the same service lasts twice as long, on whichever node. So a cause
       that stays, or that follows the clients, interrupts them ever more rarely.
    6. A node is evicted only after it has failed its peers' plain requests for EVICT_AFTER, and if every cluster can do
       without it.
    7. Nothing but a withdrawal happens while a sentinel has a restriction, such as maintenance.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field, replace

from quorate.agents.common.engine import Request
from quorate.agents.sentinel.decide import rule
from quorate.agents.sentinel.decide.reports import (
    NEVER,
    READY,
    WHOLE_NODE,
    Finding,
    NodeReport,
    Penalty,
    Situation,
    Step,
    is_majority,
)
from quorate.agents.sentinel.decide.rule import CUT_OFF_AFTER, WINDOW, WITHDRAW_AFTER, Suspicion

FIRST_LENGTH = {Step.WITHDRAW: WINDOW, Step.CUT_OFF: 60.0}
LONGEST_PENALTY = 3600.0
RELAPSE_TIME = {Step.WITHDRAW: 60.0, Step.CUT_OFF: 3600.0}
"""Seconds after the end of a penalty within which the next one is a relapse."""
EVICT_AFTER = 60.0


@dataclass(frozen=True, kw_only=True)
class Judgement:
    """The result of :func:`judge`, and its memory for the next call. The mappings are by service.

    Attributes:
        started_at: When this sentinel started.
        due: The cut-offs and the eviction that are due. Those without an obstacle are this sentinel's votes.
        to_confirm: The services whose members should confirm their data, because such a step may soon be due.
        voted: The node against which this sentinel has last voted, and when.
        useless: The node that fails its peers' plain requests, with the first and the last time of that.
    """

    started_at: float
    withdrawals: Mapping[str, Penalty] = field(default_factory=dict)
    bans: Mapping[str, Penalty] = field(default_factory=dict)
    suspicions: tuple[Suspicion, ...] = ()
    due: tuple[Finding, ...] = ()
    to_confirm: frozenset[str] = frozenset()
    voted: Mapping[str, tuple[str, float]] = field(default_factory=dict)
    useless: tuple[str, float, float] = ("", NEVER, NEVER)

    def votes(self) -> tuple[Finding, ...]:
        return tuple(finding for finding in self.due if not finding.obstacle)

    def penalties(self) -> tuple[Penalty, ...]:
        """Return the bans and the withdrawals that are in force."""
        return tuple(each for each in (*self.bans.values(), *self.withdrawals.values()) if each.ended_at is None)

    def bans_in_force(self) -> dict[str, Penalty]:
        return {service: ban for service, ban in self.bans.items() if ban.ended_at is None}

    def findings(self) -> list[Finding]:
        """Return the furthest step for each service on a node. A node's withdrawal hides those of its services."""
        in_force = [penalty.finding for penalty in self.penalties()]
        whole = {finding.node for finding in in_force if finding.service == WHOLE_NODE}
        findings: dict[tuple[str, str], Finding] = {}
        for finding in (*self.due, *in_force):
            if not (finding.step is Step.WITHDRAW and finding.service and finding.node in whole):
                findings.setdefault((finding.node, finding.service), finding)
        return list(findings.values())


def judge(situation: Situation, previous: Judgement) -> Judgement:
    """Decide what to withdraw, cut off or evict. *previous* is the last result, or a new one after a start."""
    suspicions = tuple(each for each in rule.suspicions(situation) if each.node not in situation.absent)
    judgement = replace(previous, suspicions=suspicions, useless=_useless(situation, previous, suspicions))
    judgement = replace(judgement, withdrawals=_withdrawals(situation, judgement))
    judgement = replace(judgement, bans=_bans(situation, judgement))
    due = []
    to_confirm = set()
    for service in situation.clusters.keys() - judgement.bans_in_force().keys():
        if suspicion := _strongest(situation, suspicions, service):
            waits = [
                rule.waiting_time(situation, node, service, suspicion.node)
                for node in _others(situation, service, suspicion.node)
            ]
            if suspicion.is_own_report or any(waits):
                to_confirm.add(service)
            if suspicion.seconds >= CUT_OFF_AFTER and _does_harm(situation, service, suspicion.node, waits):
                obstacle = next(_cut_off_obstacles(situation, judgement, service, suspicion), "")
                due.append(_finding(situation, replace(suspicion, service=service), Step.CUT_OFF, obstacle))
    if eviction := _eviction(situation, judgement):
        due.append(eviction)
        to_confirm.update(() if situation.eviction_obstacle else situation.clusters)
    voted = {finding.service: (finding.node, situation.now) for finding in due if not finding.obstacle}
    return replace(judgement, due=tuple(due), to_confirm=frozenset(to_confirm), voted={**previous.voted, **voted})


def essentials(report: NodeReport) -> tuple[object, ...]:
    """Return those parts of *report* whose change calls for a decision at once. The rest can wait for a second."""
    steps = (WITHDRAW_AFTER, CUT_OFF_AFTER)
    return (
        {
            (target, sum(seconds >= step for seconds in (each.seconds, each.alone) for step in steps))
            for target, each in report.lateness.items()
            if each.is_current and each.seconds >= WITHDRAW_AFTER
        },
        [(name, each.verdict.state, each.withdrawn, each.writer) for name, each in report.instances.items()],
        [member.confirmation for member in report.members.values()],
        [
            (each.node, each.service, each.step)
            for each in (*report.votes, *(each.finding for each in report.penalties))
        ],
        (report.restriction, report.blocks, report.pardons, report.holds, report.stand_ins, report.connected),
    )


def agreed(situation: Situation, service: str) -> Finding | None:
    """Return the step against a member of *service*, or against a WHOLE_NODE, for which all other nodes vote."""
    votes = {
        voter: vote for voter, report in situation.reports.items() for vote in report.votes if vote.service == service
    }
    for vote in votes.values():
        others = _others(situation, service, vote.node)
        if all(voter in votes and votes[voter].node == vote.node for voter in others):
            return replace(vote, witnesses=tuple(others))
    return None


def pardoned(judgement: Judgement, now: float) -> Judgement:
    """Return *judgement* without its relapses, and with the time of each penalty over."""

    def shortened(penalties: Mapping[str, Penalty], step: Step) -> dict[str, Penalty]:
        in_force = {service: each for service, each in penalties.items() if each.ended_at is None}
        # With half of the first length, the next penalty is a first one.
        return {service: replace(each, until=now, length=FIRST_LENGTH[step] / 2) for service, each in in_force.items()}

    return replace(
        judgement,
        withdrawals=shortened(judgement.withdrawals, Step.WITHDRAW),
        bans=shortened(judgement.bans, Step.CUT_OFF),
    )


def _others(situation: Situation, service: str, node: str) -> list[str]:
    return sorted(set(situation.clusters.get(service, situation.nodes)) - {node})


def _finding(situation: Situation, suspicion: Suspicion, step: Step, obstacle: str = "") -> Finding:
    member = situation.member(suspicion.node, suspicion.service)
    detail = member.confirmation.detail if member and member.confirmation else ""
    if member and not detail:
        detail = situation.reports[suspicion.node].services[suspicion.service].verdict.reason
    return Finding(
        node=suspicion.node,
        service=suspicion.service,
        step=step,
        cause=suspicion.request.name.lower(),
        evidence=f"{suspicion.evidence}. {detail}" if detail not in suspicion.evidence else suspicion.evidence,
        witnesses=suspicion.witnesses,
        obstacle=obstacle,
    )


def _next_penalty(finding: Finding, last: Penalty | None, now: float) -> Penalty:
    length = FIRST_LENGTH[finding.step]
    if last and last.ended_at is not None and now - last.ended_at < RELAPSE_TIME[finding.step]:
        length = min(2 * last.length, LONGEST_PENALTY)
    return Penalty(finding=finding, length=length, until=now + length, confirmed_at=now)


def _held_by_peers(situation: Situation, step: Step) -> dict[str, dict[str, Penalty]]:
    """Return the peers' penalties by service and holder, except those that a node holds against itself."""
    held: dict[str, dict[str, Penalty]] = {}
    for holder, report in situation.reports.items():
        for penalty in report.penalties:
            if penalty.finding.step is step and holder not in (situation.node, penalty.finding.node):
                held.setdefault(penalty.finding.service, {})[holder] = penalty
    return held


def _is_young(situation: Situation, judgement: Judgement) -> bool:
    return situation.now - judgement.started_at < WINDOW


# --- withdrawing


def _withdrawals(situation: Situation, judgement: Judgement) -> dict[str, Penalty]:
    now = situation.now
    penalties = dict(judgement.withdrawals)
    if _is_young(situation, judgement):
        for service, held in _held_by_peers(situation, Step.WITHDRAW).items():
            penalties.setdefault(service, held[min(held)])
    for suspicion in judgement.suspicions:
        last = penalties.get(suspicion.service)
        finding = _finding(situation, suspicion, Step.WITHDRAW)
        if last is None or last.ended_at is not None:
            penalties[suspicion.service] = _next_penalty(finding, last, now)
        elif last.finding.node == suspicion.node:
            if last.confirmed_at < now:
                penalties[suspicion.service] = replace(last, finding=finding, until=now + last.length, confirmed_at=now)
        elif suspicion.service == WHOLE_NODE and now - last.confirmed_at >= WINDOW:
            # A node that is sick now matters more than one that may relapse.
            penalties[WHOLE_NODE] = _next_penalty(finding, None, now)
    # A node whose members are cut off has few services left to show that it is still sick, so one is enough.
    still_late = {each.node for each in judgement.suspicions if each.request is Request.PLAIN}
    for service, penalty in penalties.items():
        has_left = penalty.finding.node in situation.absent or penalty.finding.node not in situation.nodes
        is_over = now >= penalty.until and not (service == WHOLE_NODE and penalty.finding.node in still_late)
        if penalty.ended_at is None and (is_over or has_left):
            penalties[service] = replace(penalty, ended_at=now)
    return penalties


# --- cutting off


def _strongest(situation: Situation, suspicions: Collection[Suspicion], service: str) -> Suspicion | None:
    """Return the strongest evidence against a member of *service*, or that which the peers have against its node."""
    relevant = [
        each
        for each in suspicions
        if each.node in situation.clusters[service]
        if each.service == service or (each.service == WHOLE_NODE and not each.is_own_report)
    ]
    return max(relevant, key=lambda suspicion: suspicion.seconds, default=None)


def _does_harm(situation: Situation, service: str, node: str, waits: Collection[float]) -> bool:
    if situation.member(node, service) and situation.reports[node].services[service].verdict.is_broken:
        return True
    members = (situation.member(other, service) for other in _others(situation, service, node))
    clients_wait = any(member and member.confirmation and member.confirmation.clients_wait for member in members)
    return clients_wait or (bool(waits) and min(waits) >= WITHDRAW_AFTER)


def _cut_off_obstacles(situation: Situation, judgement: Judgement, service: str, suspicion: Suspicion) -> Iterator[str]:
    node = suspicion.node
    yield from _obstacles(situation, judgement, service, node)
    member = situation.member(node, service)
    answers = judgement.useless[0] != node and not any(
        (each.node, each.service, each.request) == (node, service, Request.PLAIN) for each in judgement.suspicions
    )
    if member and member.confirmation and member.confirmation.task and answers:
        yield f"it {member.confirmation.task}"
    if any(each.node != node and each.service == service for each in judgement.suspicions):
        yield f"another member of {service} seems to be sick too"


def _obstacles(situation: Situation, judgement: Judgement, service: str, node: str) -> Iterator[str]:
    """Yield each reason for which the removal of *service* on *node* would break an invariant."""
    yield from _restrictions(situation, node)
    if _is_young(situation, judgement):
        yield f"the sentinel on {situation.node} has only just started"
    voted_against, voted_at = judgement.voted.get(service, (node, NEVER))
    if voted_against != node and situation.now - voted_at < WINDOW:
        yield f"{voted_against} may just have been removed"
    others = _others(situation, service, node)
    if not is_majority(others, situation.clusters.get(service, situation.nodes)):
        yield f"{service or 'the cluster'} cannot do without {node}"
    for other in others:
        member = situation.member(other, service)
        if other not in situation.reports:
            yield f"the sentinel on {other} does not report"
        elif unheard := set(others) - situation.reports[other].hears - {other}:
            yield f"{other} does not hear {min(unheard)}"
        elif service and not (member and member.confirmation and member.confirmation.is_current):
            yield f"{service} on {other} is not known to have all data"


def _restrictions(situation: Situation, suspect: str) -> Iterator[str]:
    """A sick node's own restriction does not count, because it may only say that its Pacemaker hangs."""
    return (report.restriction for node, report in situation.reports.items() if report.restriction and node != suspect)


def _bans(situation: Situation, judgement: Judgement) -> dict[str, Penalty]:
    bans = dict(judgement.bans)
    held = _held_by_peers(situation, Step.CUT_OFF)
    for service in situation.clusters.keys() | bans.keys() | held.keys():
        ban = bans.get(service)
        if ban and ban.ended_at is None:
            bans[service] = _continued(situation, judgement, ban, held.get(service, {}))
        elif begun := _begun(situation, judgement, service, held.get(service, {})):
            bans[service] = begun
        elif ban and not ban.has_returned:
            bans[service] = replace(ban, has_returned=_has_returned(situation, ban))
    return bans


def _begun(situation: Situation, judgement: Judgement, service: str, held: Mapping[str, Penalty]) -> Penalty | None:
    """Return the ban that begins now, given those that the peers hold."""
    now = situation.now
    last = judgement.bans.get(service)
    has_just_ended = last is not None and last.ended_at is not None and now - last.ended_at < WINDOW
    voted_against, voted_at = judgement.voted.get(service, ("", NEVER))
    for ban in held.values():
        # A peer has seen all votes, even if this sentinel has since taken back its own.
        has_voted = voted_against == ban.finding.node and now - voted_at < WINDOW
        if ban.finding.node == situation.node or (
            (has_voted or _is_young(situation, judgement)) and not has_just_ended
        ):
            return replace(ban, confirmed_at=now)
    finding = agreed(situation, service)
    if finding and finding.node != situation.node and not next(_restrictions(situation, finding.node), ""):
        return _next_penalty(finding, last, now)
    return None


def _continued(situation: Situation, judgement: Judgement, ban: Penalty, held: Mapping[str, Penalty]) -> Penalty:
    now = situation.now
    node, service = ban.finding.node, ban.finding.service
    holders = {holder for holder, other in held.items() if other.finding.node == node}
    if node == situation.node:
        # Only the other nodes decide. A sentinel that hears none of them keeps what it knew last.
        if holders:
            return replace(ban, until=max(held[holder].until for holder in holders), confirmed_at=now)
        return replace(ban, ended_at=now) if len(situation.reports) > 1 else ban
    running = [holder for holder in (*holders, situation.node) if situation.member(holder, service)]
    if is_majority(running, situation.clusters.get(service, ())):
        ban = replace(ban, confirmed_at=now)
    is_pardoned = node in situation.reports and service in situation.reports[node].pardons
    if is_pardoned or node in situation.absent:
        ban = replace(ban, until=min(ban.until, now))
    is_sick = node in situation.absent or judgement.useless[0] == node
    is_sick |= any(each.node == node and each.service == service for each in judgement.suspicions)
    has_lapsed = now - ban.confirmed_at >= WINDOW or node not in situation.nodes or any(_restrictions(situation, node))
    return replace(ban, ended_at=now) if has_lapsed or (now >= ban.until and not is_sick) else ban


def _has_returned(situation: Situation, ban: Penalty) -> bool:
    node, service = ban.finding.node, ban.finding.service
    member = situation.member(node, service)
    if member is None:
        return node not in situation.nodes
    is_ready = situation.reports[node].services[service].verdict.state == READY
    return situation.now - member.since >= (WINDOW if is_ready else EVICT_AFTER)


# --- evicting


def _useless(situation: Situation, previous: Judgement, suspicions: Collection[Suspicion]) -> tuple[str, float, float]:
    now = situation.now
    node, since, seen_at = previous.useless
    failing = [each.node for each in suspicions if each.service == WHOLE_NODE and not each.is_own_report]
    if node in failing:
        return node, since, now
    if now - seen_at < WINDOW and node not in situation.absent:
        return previous.useless
    return (failing[0], now, now) if failing else ("", NEVER, NEVER)


def _eviction(situation: Situation, judgement: Judgement) -> Finding | None:
    node, since, seen_at = judgement.useless
    if seen_at < situation.now or seen_at - since < EVICT_AFTER:
        return None
    obstacles = [situation.eviction_obstacle, *_obstacles(situation, judgement, WHOLE_NODE, node)]
    for service, members in situation.clusters.items():
        obstacles += _obstacles(situation, judgement, service, node) if node in members or not members else ()
    suspicion = next(each for each in judgement.suspicions if each.node == node and each.service == WHOLE_NODE)
    suspicion = replace(suspicion, evidence=f"It has been useless for {seen_at - since:.0f} s. {suspicion.evidence}")
    return _finding(situation, suspicion, Step.EVICT, next(filter(None, obstacles), ""))
