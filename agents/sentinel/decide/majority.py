"""Turn the suspicions of :mod:`.rule` into withdrawals, cut-offs and evictions. There is no I/O here.

A *withdrawal* sends no more clients to an instance. A *cut-off* removes a member from its database or broker cluster,
and begins a *ban*, during which the member may not rejoin. An *eviction* removes a whole node from Corosync, so that
Pacemaker fences the node. Every sentinel calls :func:`judge` with the reports that it has, and carries out the
withdrawals in the result. A cut-off needs the votes of all other members, and an eviction those of all other nodes.

A sentinel votes to cut off a member if all of these conditions hold:

1. The member is an outlier. For a majority of the sentinels, requests to the member have failed or been late for
   2.75 s (CUT_OFF_AFTER) of the last 8 s (WINDOW), and still are. A request counts as late after 0.2 s (LATE), and only
   if it takes at least 4 times (CONTRAST) as long as the same request to another node. A member that hangs is thus
   withdrawn after about 1.5 s, and cut off after about 3 s. The parameter ``time_scale`` multiplies these times.
   A broker with hundreds of clients is late only after up to 4 s (LATE_PER_CLIENT), and both steps follow that much
   later.
   The member's own sentinel can supply the evidence too: its readiness check or its requests to the peers are late
   for as long, unlike those of the other nodes. A member that reports a defect which needs a restart qualifies at once,
   and so does one whose node has left Corosync uncleanly.
2. The member does harm. On every other member, the readiness check or a request to the member's queue has been late for
   1.25 s (WITHDRAW_AFTER). Alternatively, another member reports blocked clients, or the member reports such a defect.
3. The other members are a majority of the configured members, their sentinels hear each other, and each has just
   confirmed that it has all acknowledged data. None of them is suspected too.
4. No task explains the delay, such as a state transfer or a schema change. A task is no explanation if the member also
   fails plain requests, which need only the network and the CPU.
5. No other node's sentinel has a restriction, such as maintenance mode or the parameter ``sick_nodes=report``.

:mod:`quorate.agents.galera.engine` lists the steps that then follow for Galera. A first ban lasts 60 s. A ban that
begins within an hour after the end of the cluster's last ban lasts twice as long as that one, up to an hour.

A node whose Corosync link is such an outlier is cut off from Corosync itself, as soon as the ring is broken. Pacemaker
then fences the node, so this *exclusion* needs the same confirmations as an eviction. See :mod:`..ring_keeper`.

Invariants:
    1. Each service is withdrawn on at most one node, and each cluster has at most one member banned.
    2. A member is cut off only while the remaining members are a majority that has all acknowledged data.
    3. A sentinel votes against only one member of a cluster within WINDOW, and casts no vote within WINDOW after its
       own start. So late or lost reports cannot remove two members.
    4. A ban ends when its time is over and the member's node and link have answered in time for WINDOW. A ban also
       ends if a majority of the members has not upheld it for WINDOW, or if a sentinel reports a restriction.
    5. A withdrawal or ban that closely follows another one of the same service lasts twice as long, on whichever node.
       So a fault that persists, or that moves with the clients, interrupts the clients ever more rarely.
    6. A node is evicted only after it has failed its peers' plain requests, or has had a failed stop, for 60 s
       (EVICT_AFTER), and only if every cluster can do without the node.
    7. Nothing but a withdrawal happens while a sentinel has a restriction.
    8. An exclusion is held by all other nodes or by none, because Corosync can drop a healthy node that alone does not
       hear another node. It lasts until the link has recovered, but for at most an hour beyond its ban.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field, replace

from quorate.agents.common.engine import Request
from quorate.agents.sentinel.decide import rule
from quorate.agents.sentinel.decide.reports import (
    NEVER,
    READY,
    RING,
    WHOLE_NODE,
    EscalationStep,
    Lateness,
    MajorityFinding,
    NodeReport,
    Penalty,
    Situation,
    Target,
    is_majority,
)
from quorate.agents.sentinel.decide.rule import CUT_OFF_AFTER, WINDOW, WITHDRAW_AFTER, Suspicion

FIRST_LENGTH = {EscalationStep.WITHDRAW: WINDOW, EscalationStep.CUT_OFF: 60.0}
LONGEST_PENALTY = 3600.0
RELAPSE_TIME = {EscalationStep.WITHDRAW: 60.0, EscalationStep.CUT_OFF: 3600.0}
"""If a new withdrawal or ban begins within this many seconds after the last one has ended, it lasts twice as long."""
EVICT_AFTER = 60.0


@dataclass(frozen=True, kw_only=True)
class Judgement:
    """The result of :func:`judge`, and its memory for the next call. The mappings are by service.

    Attributes:
        started_at: When this sentinel started.
        due: The cut-offs and the eviction that are due. This sentinel votes for those that have no obstacle.
        to_confirm: The services whose members should confirm their data, because a cut-off or an eviction may soon be
            due.
        voted: The node against which this sentinel has last voted, and when.
        useless: The node that fails its peers' plain requests, with the times at which that was first and last seen.
        blocked_since: For each node with a failed stop, when that was first seen.
    """

    started_at: float
    withdrawals: Mapping[str, Penalty] = field(default_factory=dict)
    bans: Mapping[str, Penalty] = field(default_factory=dict)
    suspicions: tuple[Suspicion, ...] = ()
    due: tuple[MajorityFinding, ...] = ()
    to_confirm: frozenset[str] = frozenset()
    voted: Mapping[str, tuple[str, float]] = field(default_factory=dict)
    useless: tuple[str, float, float] = ("", NEVER, NEVER)
    blocked_since: Mapping[str, float] = field(default_factory=dict)

    def votes(self) -> tuple[MajorityFinding, ...]:
        return tuple(finding for finding in self.due if not finding.obstacle)

    def penalties(self) -> tuple[Penalty, ...]:
        """Return the bans and the withdrawals that are in force."""
        return tuple(each for each in (*self.bans.values(), *self.withdrawals.values()) if each.ended_at is None)

    def bans_in_force(self) -> dict[str, Penalty]:
        return {service: ban for service, ban in self.bans.items() if ban.ended_at is None}

    def findings(self) -> list[MajorityFinding]:
        """Return the most severe step that is due or in force for each service on each node.

        If a whole node is withdrawn, the withdrawals of its single services are omitted.
        """
        in_force = [penalty.finding for penalty in self.penalties()]
        whole = {finding.node for finding in in_force if finding.service == WHOLE_NODE}
        findings: dict[tuple[str, str], MajorityFinding] = {}
        for finding in (*self.due, *in_force):
            if not (finding.step is EscalationStep.WITHDRAW and finding.service and finding.node in whole):
                findings.setdefault((finding.node, finding.service), finding)
        return list(findings.values())


def judge(situation: Situation, previous: Judgement) -> Judgement:
    """Decide what to withdraw, cut off or evict. *previous* is the last result, or a new one after a start."""
    found = rule.suspicions(situation)
    suspicions = tuple(each for each in found if each.node not in situation.absent and each.service != RING)
    judgement = replace(previous, suspicions=suspicions, useless=_useless(situation, previous, suspicions))
    blocked = set(situation.nodes).intersection(situation.failed_stops) - situation.absent
    blocked_since = {node: previous.blocked_since.get(node, situation.now) for node in blocked}
    judgement = replace(judgement, withdrawals=_withdrawals(situation, judgement), blocked_since=blocked_since)
    judgement = replace(judgement, bans=_bans(situation, judgement))
    due = []
    to_confirm = set()
    for service in situation.clusters.keys() - judgement.bans_in_force().keys():
        if suspicion := _strongest(situation, suspicions, service) or _lost_member(situation, service):
            waits = [
                rule.waiting_time(situation, node, service, suspicion.node)
                for node in _others(situation, service, suspicion.node)
            ]
            if suspicion.is_own_report or any(waits):
                to_confirm.add(service)
            if suspicion.seconds >= CUT_OFF_AFTER and _does_harm(situation, service, suspicion.node, waits):
                obstacle = next(_cut_off_obstacles(situation, judgement, service, suspicion), "")
                due.append(_finding(situation, replace(suspicion, service=service), EscalationStep.CUT_OFF, obstacle))
    if eviction := _eviction(situation, judgement):
        due.append(eviction)
        to_confirm.update(() if situation.eviction_obstacle else situation.clusters)
    # A node that has left Corosync counts here too, because its attempts to rejoin break the ring.
    lossy = next((each for each in found if each.service == RING and each.request is Request.REPLICATION), None)
    if lossy and RING not in judgement.bans_in_force():
        to_confirm.update(situation.clusters)
        if lossy.seconds >= CUT_OFF_AFTER and situation.is_ring_broken:
            obstacle = next(_exclusion_obstacles(situation, judgement, lossy.node), "")
            due.append(_finding(situation, lossy, EscalationStep.CUT_OFF, obstacle))
    voted = {finding.service: (finding.node, situation.now) for finding in due if not finding.obstacle}
    return replace(judgement, due=tuple(due), to_confirm=frozenset(to_confirm), voted={**previous.voted, **voted})


def essentials(report: NodeReport) -> tuple[object, ...]:
    """Return the parts of *report* whose change needs an immediate decision.

    A change in any other part can wait for the routine decision, once a second.
    """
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


def agreed(situation: Situation, service: str) -> MajorityFinding | None:
    """Return the cut-off of a member of *service* for which all other members vote, or None.

    If *service* is WHOLE_NODE, return the eviction for which all other nodes vote.
    """
    votes = {
        voter: vote for voter, report in situation.reports.items() for vote in report.votes if vote.service == service
    }
    for vote in votes.values():
        others = _others(situation, service, vote.node)
        if all(voter in votes and votes[voter].node == vote.node for voter in others):
            return replace(vote, witnesses=tuple(others))
    return None


def pardoned(judgement: Judgement, now: float) -> Judgement:
    """Return *judgement* with each ban and withdrawal expiring *now*, and with earlier relapses forgotten."""

    def shortened(penalties: Mapping[str, Penalty], step: EscalationStep) -> dict[str, Penalty]:
        in_force = {service: each for service, each in penalties.items() if each.ended_at is None and service != RING}
        # A relapse doubles the length, so half of FIRST_LENGTH gives the next penalty the first length.
        return {service: replace(each, until=now, length=FIRST_LENGTH[step] / 2) for service, each in in_force.items()}

    return replace(
        judgement,
        withdrawals=shortened(judgement.withdrawals, EscalationStep.WITHDRAW),
        bans=shortened(judgement.bans, EscalationStep.CUT_OFF),
    )


def _others(situation: Situation, service: str, node: str) -> list[str]:
    return sorted(set(situation.clusters.get(service, situation.nodes)) - {node})


def _finding(situation: Situation, suspicion: Suspicion, step: EscalationStep, obstacle: str = "") -> MajorityFinding:
    member = situation.member(suspicion.node, suspicion.service)
    detail = member.confirmation.detail if member and member.confirmation else ""
    if member and not detail:
        detail = situation.reports[suspicion.node].services[suspicion.service].verdict.reason
    return MajorityFinding(
        node=suspicion.node,
        service=suspicion.service,
        step=step,
        cause=suspicion.request.name.lower(),
        evidence=f"{suspicion.evidence}. {detail}" if detail not in suspicion.evidence else suspicion.evidence,
        witnesses=suspicion.witnesses,
        obstacle=obstacle,
    )


def _next_penalty(finding: MajorityFinding, last: Penalty | None, now: float) -> Penalty:
    length = FIRST_LENGTH[finding.step]
    if last and last.ended_at is not None and now - last.ended_at < RELAPSE_TIME[finding.step]:
        length = min(2 * last.length, LONGEST_PENALTY)
    return Penalty(finding=finding, length=length, until=now + length, confirmed_at=now)


def _held_by_peers(situation: Situation, step: EscalationStep) -> dict[str, dict[str, Penalty]]:
    """Return the withdrawals or bans in the peers' reports, by service and by reporting peer.

    A penalty that a peer reports against itself is left out.
    """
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
        for service, held in _held_by_peers(situation, EscalationStep.WITHDRAW).items():
            penalties.setdefault(service, held[min(held)])
    for suspicion in judgement.suspicions:
        last = penalties.get(suspicion.service)
        finding = _finding(situation, suspicion, EscalationStep.WITHDRAW)
        if last is None or last.ended_at is not None:
            penalties[suspicion.service] = _next_penalty(finding, last, now)
        elif last.finding.node == suspicion.node:
            if last.confirmed_at < now:
                penalties[suspicion.service] = replace(last, finding=finding, until=now + last.length, confirmed_at=now)
        elif suspicion.service == WHOLE_NODE and now - last.confirmed_at >= WINDOW:
            # Only one node can be withdrawn. Withdraw the node that is sick now, instead of the node that has recovered
            # and may relapse.
            penalties[WHOLE_NODE] = _next_penalty(finding, None, now)
    # A node whose database and broker are cut off runs few services that can be probed. So a single late service is
    # enough to keep the whole node withdrawn.
    still_late = {each.node for each in judgement.suspicions if each.request is Request.PLAIN}
    for service, penalty in penalties.items():
        has_left = penalty.finding.node in situation.absent or penalty.finding.node not in situation.nodes
        is_over = now >= penalty.until and not (service == WHOLE_NODE and penalty.finding.node in still_late)
        if penalty.ended_at is None and (is_over or has_left):
            penalties[service] = replace(penalty, ended_at=now)
    return penalties


# --- cutting off


def _strongest(situation: Situation, suspicions: Collection[Suspicion], service: str) -> Suspicion | None:
    """Return the longest-lasting suspicion of a member of *service*, or the peers' suspicion of its whole node."""
    relevant = [
        each
        for each in suspicions
        if each.node in situation.clusters[service]
        if each.service == service or each.fails_peers()
    ]
    return max(relevant, key=lambda suspicion: suspicion.seconds, default=None)


def _lost_member(situation: Situation, service: str) -> Suspicion | None:
    """Return a suspicion of a member whose node is lost. No peer measures it, and fencing may end it at any time."""
    node = min(situation.lost & situation.clusters[service], default="")
    return _known_to_all(situation, node, service, "Its node has left Corosync") if node else None


def _known_to_all(situation: Situation, node: str, service: str, evidence: str) -> Suspicion:
    witnesses = tuple(sorted(situation.reports.keys() - {node}))
    return Suspicion(
        node=node, service=service, request=Request.PLAIN, seconds=WINDOW, witnesses=witnesses, evidence=evidence
    )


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


def _fencing_obstacles(situation: Situation, judgement: Judgement, node: str) -> Iterator[str]:
    """Yield each reason for which the loss of the whole *node* would break an invariant."""
    yield from _obstacles(situation, judgement, WHOLE_NODE, node)
    for service, members in situation.clusters.items():
        if node in members or not members:
            yield from _obstacles(situation, judgement, service, node)


def _exclusion_obstacles(situation: Situation, judgement: Judgement, node: str) -> Iterator[str]:
    yield from _fencing_obstacles(situation, judgement, node)
    # A silent link is not lossy, so it would pass for a good link with which to compare the link to *node*.
    measured = situation.reports[situation.node].lateness
    for other in _others(situation, RING, node):
        if measured.get(Target(other, RING, Request.HEARTBEAT), Lateness()).seconds >= WITHDRAW_AFTER:
            yield f"Corosync on {situation.node} does not reach {other} either"


def _restrictions(situation: Situation, suspect: str) -> Iterator[str]:
    """Yield each node's reason for allowing no cut-off or eviction, such as maintenance mode.

    The node *suspect* is left out, because its reason may only be that its own Pacemaker hangs.
    """
    return (report.restriction for node, report in situation.reports.items() if report.restriction and node != suspect)


def _bans(situation: Situation, judgement: Judgement) -> dict[str, Penalty]:
    bans = dict(judgement.bans)
    held = _held_by_peers(situation, EscalationStep.CUT_OFF)
    for service in situation.clusters.keys() | bans.keys() | held.keys() | {RING}:
        ban = bans.get(service)
        if ban and ban.ended_at is None:
            bans[service] = _continued(situation, judgement, ban, held.get(service, {}))
        elif begun := _begun(situation, judgement, service, held.get(service, {})):
            bans[service] = begun
        elif ban and not ban.has_returned:
            bans[service] = replace(ban, has_returned=_has_returned(situation, ban))
    return bans


def _begun(situation: Situation, judgement: Judgement, service: str, held: Mapping[str, Penalty]) -> Penalty | None:
    """Return the ban that begins now, if any. *held* has the bans that the peers already hold."""
    now = situation.now
    last = judgement.bans.get(service)
    has_just_ended = last is not None and last.ended_at is not None and now - last.ended_at < WINDOW
    voted_against, voted_at = judgement.voted.get(service, ("", NEVER))
    for ban in held.values():
        # A peer's ban proves that the peer has seen all votes. So adopt the ban if this sentinel has recently voted for
        # it, even if this sentinel no longer does.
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
        # A node does not decide when its own ban ends, but follows its peers' reports. If it hears no peer, the ban
        # stays as it is.
        if holders:
            return replace(ban, until=max(held[holder].until for holder in holders), confirmed_at=now)
        return replace(ban, ended_at=now) if len(situation.reports) > 1 else ban
    if service == RING:
        return _continued_exclusion(situation, ban, holders | {situation.node})
    running = [holder for holder in (*holders, situation.node) if situation.member(holder, service)]
    if is_majority(running, situation.clusters.get(service, ())):
        ban = replace(ban, confirmed_at=now)
    late_requests = {each.request for each in judgement.suspicions if each.node == node and each.service == service}
    if late_requests and now < ban.until:
        # Most requests succeed even on a lossy link, so one good moment does not end the ban. An operator can.
        ban = replace(ban, until=max(ban.until, now + WINDOW))
    is_pardoned = node in situation.reports and service in situation.reports[node].pardons
    if is_pardoned or node in situation.absent:
        ban = replace(ban, until=min(ban.until, now))
    is_sick = bool(late_requests - {Request.REPLICATION}) or node in situation.absent or judgement.useless[0] == node
    has_lapsed = now - ban.confirmed_at >= WINDOW or node not in situation.nodes or any(_restrictions(situation, node))
    return replace(ban, ended_at=now) if has_lapsed or (now >= ban.until and not is_sick) else ban


def _continued_exclusion(situation: Situation, ban: Penalty, holders: set[str]) -> Penalty:
    now, node = situation.now, ban.finding.node
    dropping = {holder for holder in holders if RING in situation.reports[holder].blocks}
    if dropping >= set(situation.nodes) - situation.absent - {node} and is_majority(dropping, situation.nodes):
        ban = replace(ban, confirmed_at=now)
    # Corosync's consensus timeout is the time for which the peers may disagree, and it is shorter than WINDOW.
    has_lapsed = now - ban.confirmed_at >= CUT_OFF_AFTER or node not in situation.nodes
    link = Target(node, RING, Request.REPLICATION)
    is_lossy = any(situation.reports[holder].lateness.get(link, Lateness()).seconds for holder in holders)
    is_over = now >= ban.until + (LONGEST_PENALTY if is_lossy else 0.0)
    return replace(ban, ended_at=now) if is_over or has_lapsed or any(_restrictions(situation, node)) else ban


def _has_returned(situation: Situation, ban: Penalty) -> bool:
    node, service = ban.finding.node, ban.finding.service
    if service == RING and node in situation.reports:
        return True
    member = situation.member(node, service)
    if member is None:
        return node not in situation.nodes
    is_ready = situation.reports[node].services[service].verdict.state == READY
    return situation.now - member.since >= (WINDOW if is_ready else EVICT_AFTER)


# --- evicting


def _useless(situation: Situation, previous: Judgement, suspicions: Collection[Suspicion]) -> tuple[str, float, float]:
    now = situation.now
    node, since, seen_at = previous.useless
    failing = [each.node for each in suspicions if each.fails_peers()]
    if node in failing:
        return node, since, now
    if now - seen_at < WINDOW and node not in situation.absent:
        return previous.useless
    return (failing[0], now, now) if failing else ("", NEVER, NEVER)


def _eviction(situation: Situation, judgement: Judgement) -> MajorityFinding | None:
    node, since, seen_at = judgement.useless
    blocked = [each for each, at in judgement.blocked_since.items() if situation.now - at >= EVICT_AFTER]
    if seen_at == situation.now and seen_at - since >= EVICT_AFTER:
        found = next(each for each in judgement.suspicions if each.node == node and each.service == WHOLE_NODE)
        suspicion = replace(found, evidence=f"It has been useless for {seen_at - since:.0f} s. {found.evidence}")
    elif node := min(blocked, default=""):
        suspicion = _known_to_all(situation, node, WHOLE_NODE, f"Pacemaker cannot stop {situation.failed_stops[node]}")
    else:
        return None
    obstacle = situation.eviction_obstacle or next(_fencing_obstacles(situation, judgement, node), "")
    return _finding(situation, suspicion, EscalationStep.EVICT, obstacle)
