"""The majority's rule: withdraw a sick instance, stop a member that holds up its cluster, or evict a node.

Every sentinel calls :func:`judge` with the reports that it has. It withdraws what the result names, and publishes its
votes for the other two steps. Those are carried out when :func:`agreed` finds enough votes.

Invariants of a stop and an eviction:
    1. A majority of the configured nodes has voted for it. The vote of the affected node does not count.
    2. All other nodes hear each other and are not starved. Each of their members has all acknowledged data, and
       those are a majority of each cluster. So no second node is affected until the first is fully back.
    3. A sentinel votes against only one node within SETTLE_TIME, and not in that time after its start. Two majorities
       share a voter, so late or lost reports cannot remove two nodes.
    4. A cause that appears on another member before the stopped one is fully back follows the clients, and is shared.
    5. Nothing happens while any sentinel has a restriction, such as maintenance. No node is evicted without fencing.

:mod:`quorate.agents.common.stopped_member` and :mod:`quorate.agents.sentinel.act.sick_nodes` prevent loops.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field, replace

from quorate.agents.sentinel.decide import evidence
from quorate.agents.sentinel.decide.evidence import Harm, Suspicion, is_majority
from quorate.agents.sentinel.decide.reports import NEVER, NOT_READY, WHOLE_NODE, Finding, Path, Situation, Step, Target
from quorate.lib.ocf.symptoms import Cause

WITHDRAW_AFTER = 2.0
"""Seconds for which evidence must last before a withdrawal. The evidence itself takes a second or more to appear."""
RETURN_AFTER = 5.0
"""Seconds without evidence after which a withdrawal ends."""
LINK_RETURN_AFTER = 12.0
"""The same for a link, whose state is unknown for some seconds after a sentinel has stalled or restarted."""
STOP_AFTER = {Harm.ALL_CLIENTS: 3.0, Harm.LED_DATA: 6.0}
FLOW_CONTROL_STOP_AFTER = 20.0
"""Applies if nothing explains a member's flow control. It may only be the last to finish a large transaction."""
CPU_STOP_AFTER = {Harm.ALL_CLIENTS: 6.0, Harm.LED_DATA: 10.0}
"""Applies if a member still answers. On hosts that are all busy, any of them can be unlucky for a few seconds."""
EVICT_AFTER = 6.0
"""Seconds that a node gets to carry out a stop."""
SETTLE_TIME = 15.0
"""Seconds after which a sentinel or a member that has started counts as back."""
MAX_STEP = 1.0
"""The most seconds that one observation stands for, so that a stall of the observer adds no evidence."""


@dataclass(frozen=True, kw_only=True)
class Case:
    """The evidence against one target over time. Seconds without evidence are subtracted, so a gap resets nothing.

    Attributes:
        suspicion: The latest evidence, from the time *seen_at*.
        seconds: For how long there has been evidence.
        progress: The share of the time until a stop that has passed.
        stop_seconds: For how long a majority has asked the node for a stop.
        follows_clients: See invariant 4.
    """

    suspicion: Suspicion
    seen_at: float
    seconds: float = 0.0
    progress: float = 0.0
    stop_seconds: float = 0.0
    is_withdrawn: bool = False
    follows_clients: bool = False


@dataclass(frozen=True, kw_only=True)
class Judgement:
    """The result of :func:`judge` at the time *at*, and its memory for the next call.

    Attributes:
        started_at: When this sentinel started.
        findings: All that is withdrawn, each with the furthest step that is due.
        votes: The stops and evictions that nothing forbids.
        dispensable: The withdrawn members that do harm and could be stopped safely, even if that is not due yet.
        voted_against: The node of the last vote, which was cast at *voted_at*.
    """

    started_at: float
    at: float = NEVER
    findings: tuple[Finding, ...] = ()
    votes: tuple[Finding, ...] = ()
    dispensable: frozenset[Target] = frozenset()
    cases: Mapping[Target, Case] = field(default_factory=dict)
    voted_against: str = ""
    voted_at: float = NEVER


def judge(situation: Situation, previous: Judgement, removed: Collection[Finding] = ()) -> Judgement:
    """Decide what to withdraw, stop or evict.

    Args:
        previous: The last result, or a new Judgement after the sentinel's start.
        removed: The earlier stops and evictions whose nodes are not fully back.
    """
    cases = _updated_cases(situation, previous, removed)
    harmful = {
        target
        for target, case in cases.items()
        if case.seen_at == situation.now and case.suspicion.harm != Harm.OWN_CLIENTS
    }
    findings = []
    dispensable = set()
    for target, case in cases.items():
        step = Step.WITHDRAW
        obstacle = ""
        if target in harmful:
            step = _due_step(situation, case)
            obstacle = next(_obstacles(situation, previous, case, step=step, harmful=harmful), "")
            if case.is_withdrawn and not obstacle:
                dispensable.add(target)
        if case.is_withdrawn:
            findings.append(_finding(case.suspicion, step, obstacle))
    evicted = {finding.node: finding for finding in findings if finding.step == Step.EVICT and not finding.obstacle}
    findings = [*evicted.values(), *(finding for finding in findings if finding.node not in evicted)]
    votes = tuple(
        finding
        for finding in findings
        if finding.step != Step.WITHDRAW and not finding.obstacle and finding.node != situation.node
    )
    return Judgement(
        started_at=previous.started_at,
        at=situation.now,
        findings=tuple(findings),
        votes=votes,
        dispensable=frozenset(dispensable),
        cases=cases,
        voted_against=votes[0].node if votes else previous.voted_against,
        voted_at=situation.now if votes else previous.voted_at,
    )


def agreed(situation: Situation) -> list[Finding]:
    """Return the stops and evictions for which a majority has voted, with the voters as their witnesses."""
    ballots: dict[tuple[str, str, Step], dict[str, Finding]] = {}
    for voter, report in situation.reports.items():
        for vote in report.votes:
            if voter != vote.node:
                ballots.setdefault((vote.node, vote.service, vote.step), {}).setdefault(voter, vote)
    return [
        replace(votes[min(votes)], witnesses=tuple(sorted(votes)))
        for votes in ballots.values()
        if is_majority(votes, situation.nodes)
    ]


def is_fully_back(situation: Situation, judgement: Judgement, node: str) -> bool:
    """Return whether all members of *node* have been running for SETTLE_TIME and work, and nothing is suspected."""
    if _missing_part(situation, node) or any(target.node == node for target in judgement.cases):
        return False
    return not any(
        instance.member and (instance.verdict.state == NOT_READY or instance.member.wait >= evidence.SLOW_WORK)
        for instance in situation.reports[node].instances.values()
    )


def _updated_cases(situation: Situation, previous: Judgement, removed: Collection[Finding]) -> dict[Target, Case]:
    now = situation.now
    elapsed = min(now - previous.at, MAX_STEP)
    current: dict[Target, Suspicion] = {}
    for suspicion in sorted(evidence.suspicions(situation), key=_stop_after):
        current.setdefault(suspicion.target, suspicion)
    stops = {target for target in current if _is_asked_to_stop(situation, target)}
    cases = {}
    for target, case in previous.cases.items():
        if target in current:
            cases[target] = _strengthened(case, current[target], now=now, elapsed=elapsed, is_asked=target in stops)
        elif now - case.seen_at < (LINK_RETURN_AFTER if target.path == Path.LINK else RETURN_AFTER):
            cases[target] = _weakened(case, elapsed)
    for target, suspicion in current.items():
        if target not in cases:
            cases[target] = Case(suspicion=suspicion, seen_at=now)
        if _follows(suspicion, removed):
            cases[target] = replace(cases[target], follows_clients=True)
    return cases


def _is_asked_to_stop(situation: Situation, target: Target) -> bool:
    """A vote for the eviction counts too, because the voters do not move on to it at the same moment."""
    voters = [
        voter
        for voter, report in situation.reports.items()
        for vote in report.votes
        if voter != target.node and vote.node == target.node and vote.service in (target.service, WHOLE_NODE)
    ]
    return is_majority(voters, situation.nodes)


def _strengthened(case: Case, suspicion: Suspicion, *, now: float, elapsed: float, is_asked: bool) -> Case:
    seconds = case.seconds + elapsed
    withdraw_after = _stop_after(suspicion) / 2 if suspicion.cause == Cause.CPU else WITHDRAW_AFTER
    progress = min(1.0, case.progress + elapsed / _stop_after(suspicion))
    return replace(
        case,
        suspicion=suspicion,
        seen_at=now,
        seconds=seconds,
        progress=0.0 if suspicion.harm == Harm.OWN_CLIENTS else progress,
        stop_seconds=case.stop_seconds + (elapsed if is_asked else 0.0),
        is_withdrawn=case.is_withdrawn or seconds >= withdraw_after,
    )


def _weakened(case: Case, elapsed: float) -> Case:
    return replace(
        case,
        seconds=max(0.0, case.seconds - elapsed),
        progress=max(0.0, case.progress - elapsed / _stop_after(case.suspicion)),
    )


def _stop_after(suspicion: Suspicion) -> float:
    if suspicion.cause == Cause.FLOW_CONTROL:
        return FLOW_CONTROL_STOP_AFTER
    if suspicion.cause == Cause.CPU:
        return CPU_STOP_AFTER[suspicion.harm]
    return STOP_AFTER.get(suspicion.harm, float("inf"))


def _follows(suspicion: Suspicion, removed: Collection[Finding]) -> bool:
    target = suspicion.target
    return any(
        earlier.node != target.node and earlier.service == target.service and earlier.cause == suspicion.cause
        for earlier in removed
        if earlier.step == Step.STOP
    )


def _due_step(situation: Situation, case: Case) -> Step:
    target = case.suspicion.target
    if case.progress < 1:
        return Step.WITHDRAW
    if target.service == WHOLE_NODE:
        return Step.EVICT
    cannot_stop = case.stop_seconds >= EVICT_AFTER or evidence.is_starved(situation, target.node)
    return Step.EVICT if cannot_stop and situation.can_fence else Step.STOP


def _finding(suspicion: Suspicion, step: Step, obstacle: str) -> Finding:
    service = suspicion.target.service
    text = suspicion.evidence
    if step == Step.EVICT and service != WHOLE_NODE:
        text = f"Its {service} holds up the other members, and the node is too slow to stop it. {text}"
        service = WHOLE_NODE
    return Finding(
        node=suspicion.target.node,
        service=service,
        step=step,
        cause=suspicion.cause,
        evidence=text,
        witnesses=suspicion.witnesses,
        obstacle="" if step == Step.WITHDRAW else obstacle,
    )


def _obstacles(
    situation: Situation, previous: Judgement, case: Case, *, step: Step, harmful: Collection[Target]
) -> Iterator[str]:
    """Yield each reason for which a stop or an eviction would break an invariant."""
    target = case.suspicion.target
    others = [node for node in situation.nodes if node != target.node]
    for report in situation.reports.values():
        if report.restriction:
            yield report.restriction
    for node, report in (*situation.reports.items(), *situation.silent.items()):
        if report.is_older_version:
            yield f"the sentinel on {node} has an older version"
    if step == Step.EVICT and not situation.can_fence:
        yield "fencing is disabled"
    suspect = situation.reports.get(target.node) or situation.silent.get(target.node)
    members = (suspect or situation.reports[situation.node]).members()
    for service, member in members.items():
        is_affected = step == Step.EVICT or service == target.service
        if is_affected and not is_majority(others, member.nodes):
            yield f"{service} cannot do without {target.node}"
    for node in others:
        if problem := _missing_part(situation, node) or _weakness(situation, node, others):
            yield problem
    yield from _signs_of_a_second_node(situation, previous, case, harmful)


def _signs_of_a_second_node(
    situation: Situation, previous: Judgement, case: Case, harmful: Collection[Target]
) -> Iterator[str]:
    target = case.suspicion.target
    for other in sorted(harmful):
        if other.node != target.node:
            yield f"{other.node} seems to be sick too"
    if case.follows_clients:
        yield "another member was just stopped for the same cause, so it seems to follow the clients"
    if situation.now - previous.started_at < SETTLE_TIME:
        yield f"the sentinel on {situation.node} has only just started"
    if previous.voted_against != target.node and situation.now - previous.voted_at < SETTLE_TIME:
        yield f"{previous.voted_against} may just have been removed"


def _missing_part(situation: Situation, node: str) -> str:
    """Return which part of *node* is absent or has only just started, or ""."""
    if node not in situation.reports:
        return f"the sentinel on {node} does not report"
    members = situation.reports[node].members()
    for service, nodes in situation.clusters().items():
        if node not in nodes:
            continue
        if service not in members:
            return f"{service} is not running on {node}"
        if situation.now - members[service].since < SETTLE_TIME:
            return f"{service} on {node} has only just started"
    return ""


def _weakness(situation: Situation, node: str, remaining: Collection[str]) -> str:
    """Return why *node* might be unable to carry on with the other *remaining* nodes, or ""."""
    report = situation.reports[node]
    if unheard := set(remaining) - report.hears - {node}:
        return f"{node} does not hear {min(unheard)}"
    if report.starvation >= 1:
        return f"{node} is short of CPU time too"
    for service, member in report.members().items():
        if member.examination is None or not member.examination.is_current:
            return f"{service} on {node} is not known to have all data"
    return ""
