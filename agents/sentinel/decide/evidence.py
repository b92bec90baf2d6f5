"""Find what stands out in the reports of one moment. :mod:`.majority` decides what follows from it.

There is one test for every illness: a measurement is abnormal on one node, and far better on a majority. So a cause
that all nodes share names none of them, and what a single node says about the others counts for nothing.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import dataclass
from enum import Enum, auto
from statistics import mean

from quorate.agents.sentinel.decide.reports import WHOLE_NODE, Member, NodeReport, Path, Probe, Reach, Situation, Target
from quorate.lib.ocf.symptoms import Cause

CONTRAST = 4.0
"""How many times worse than on the other nodes a measurement must be."""
SLOW_ANSWER = 0.5
"""Seconds from which the answer to a probe is abnormal. A probe needs no other member and no disk."""
DELAYED_ANSWER = 0.05
"""The same on a node whose sentinel cannot keep up. The kernel favours idle processes, so they wait only briefly."""
SLOW_WORK = 0.5
"""Seconds from which a replicated write or message counts as held up. A client's request needs several of them."""
STALLED_DISK = 1.5
"""The same where only the disk is slow, because a check writes to it even if the clients do not."""
FLOW_CONTROL_DISK_WEIGHT = 5.0
"""A member that cannot keep up waits for its disk at every commit, so a much shorter delay explains that."""
LOSSY = 0.1
"""The share of lost packets from which a node's network is abnormal."""
CATCH_UP_TIME = 30.0
"""Seconds after its start for which a member may be slow."""

_SLOWNESS = (Cause.UNRESPONSIVE, Cause.CPU, Cause.DISK, Cause.FLOW_CONTROL)
"""The causes that a task of the member can explain."""


class Harm(Enum):
    """Whose clients suffer."""

    OWN_CLIENTS = auto()
    """Only those that are sent to it, so a withdrawal is enough."""
    LED_DATA = auto()
    """Also those that use the queues or partitions that it leads."""
    ALL_CLIENTS = auto()


@dataclass(frozen=True, kw_only=True)
class Suspicion:
    """The *evidence* that the *witnesses* have against a *target* at one moment."""

    target: Target
    cause: Cause
    evidence: str
    witnesses: tuple[str, ...]
    harm: Harm


def suspicions(situation: Situation) -> list[Suspicion]:
    """Return all that stands out. A target can appear once for each cause, with the most telling one first."""
    found: list[Suspicion] = []
    targets = sorted({target for report in situation.reports.values() for target in report.probes})
    for node in situation.nodes:
        own_targets = [target for target in targets if target.node == node]
        found += _lossy_member(situation, node)
        found += _hung_or_cut_off(situation, node, own_targets)
        found += _starved_node(situation, node, own_targets)
        for service in situation.clusters():
            found += _harmful_member(situation, Target(node, service))
        for target in own_targets:
            found += _unreachable_for_clients(situation, target)
            found += _unresponsive_api(situation, target)
    return found


def needs_investigation(situation: Situation) -> bool:
    """Return whether the sentinels should examine their members, and send requests to each other's."""
    present = set(situation.nodes) - situation.absent
    if any(is_struggling(situation, node) or packet_loss(situation, node) for node in present):
        return True
    return any(
        instance.member and (instance.member.wait >= SLOW_WORK or instance.verdict.is_broken)
        for report in situation.reports.values()
        for instance in report.instances.values()
    )


def held_up(situation: Situation) -> list[str]:
    """Return the services whose clients wait on every member that reports."""
    return [service for service in situation.clusters() if _all_wait(situation.members(service).values())]


def is_starved(situation: Situation, node: str) -> bool:
    """Return whether *node* alone lacks CPU time as a whole, so that Pacemaker cannot work there."""
    report = situation.silent[node] if node in situation.late else situation.reports.get(node)
    others = [_starvation(other) for name, other in situation.reports.items() if name != node]
    return report is not None and _stands_out(_starvation(report), others)


def is_struggling(situation: Situation, node: str) -> bool:
    """Return whether the sentinel of *node* may be unable to withdraw its own instances in time."""
    is_silent = node in situation.silent and bool(situation.silent[node].instances)
    # If all peers seem to lag, it is the observer that has stalled.
    return is_silent or situation.lagging == {node} or is_starved(situation, node)


def packet_loss(situation: Situation, node: str) -> Suspicion | None:
    """Return the evidence if a majority loses packets on the way to *node* and back, and far fewer to third nodes."""
    shares = {}
    for witness, report in situation.reports.items():
        elsewhere = [share / LOSSY for peer, share in report.loss.items() if peer != node]
        if _stands_out(report.loss.get(node, 0.0) / LOSSY, elsewhere):
            shares[witness] = report.loss[node]
    if not is_majority(shares, situation.nodes):
        return None
    return Suspicion(
        target=Target(node, WHOLE_NODE),
        cause=Cause.PACKET_LOSS,
        evidence=f"Its network loses {100 * mean(shares.values()):.0f} % of the other nodes' pings",
        witnesses=tuple(sorted(shares)),
        harm=Harm.ALL_CLIENTS,
    )


def _starvation(report: NodeReport) -> float:
    """Return how starved the sentinel is or, if that is more, all of several members are."""
    severities = [_severity(member, Cause.CPU) for member in report.members().values()]
    return max(report.starvation, min(severities) if len(severities) > 1 else 0.0)


def _severity(member: Member, cause: Cause) -> float:
    symptoms = member.examination.symptoms if member.examination else ()
    return max((symptom.severity for symptom in symptoms if symptom.cause == cause), default=0.0)


def is_majority(part: Collection[str], configured: Collection[str]) -> bool:
    """Return whether *part* has more than half of the *configured* nodes."""
    return 2 * len(set(part).intersection(configured)) > len(configured)


def _stands_out(severity: float, others: Collection[float]) -> bool:
    return bool(others) and severity >= 1 and severity >= CONTRAST * max(others)


def _all_wait(members: Collection[Member]) -> bool:
    return bool(members) and all(member.wait >= SLOW_WORK for member in members)


def _lossy_member(situation: Situation, node: str) -> Iterator[Suspicion]:
    """Yield a node that loses packets. Lost pings alone are not enough: clients or the sentinels must suffer."""
    members = [member for report in situation.reports.values() for member in report.members().values()]
    # A state transfer can fill a link.
    if node in situation.absent or any(map(_has_task, members)):
        return
    is_harmful = is_struggling(situation, node) or any(member.wait >= SLOW_WORK for member in members)
    if is_harmful and (suspicion := packet_loss(situation, node)):
        yield suspicion


def _hung_or_cut_off(situation: Situation, node: str, targets: Collection[Target]) -> Iterator[Suspicion]:
    """Yield a node of which neither the sentinel nor any service answers. A silent sentinel alone is no evidence."""
    if node in situation.reports or any(node in report.hears for report in situation.reports.values()):
        return
    failing: dict[str, Cause] = {}
    witnesses: set[str] = set()
    has_only_apis = node in situation.silent and not situation.silent[node].members()
    for target in targets:
        if target.path != Path.CLIENT:
            continue
        causes = [Cause.UNREACHABLE]
        # An API can hang or answer whatever the members do, so its time counts only where there are none.
        if has_only_apis or target.service in situation.clusters():
            probes = _probes_of(situation, target).values()
            if any(probe.seconds is not None and probe.seconds < SLOW_ANSWER for probe in probes):
                return
            causes.append(Cause.UNRESPONSIVE)
        for cause in causes:
            if seen_by := _witnesses(situation, target, cause):
                failing[target.service] = cause
                witnesses.update(seen_by)
    if not failing:
        return
    is_hung = Cause.UNRESPONSIVE in failing.values()
    if node in situation.silent and situation.silent[node].instances:
        does_harm = True
    else:
        # A node that has been cut off since it joined Corosync is in no other cluster, so an eviction gains nothing.
        # But it may be too slow to report, or this sentinel may have restarted and have to rely on its peers' memory.
        has_vote = any(vote.node == node for report in situation.reports.values() for vote in report.votes)
        does_harm = has_vote or any(failing.get(service) == Cause.UNRESPONSIVE for service in held_up(situation))
    yield Suspicion(
        target=Target(node, WHOLE_NODE),
        cause=Cause.UNRESPONSIVE if is_hung else Cause.UNREACHABLE,
        evidence=f"Its sentinel is silent, and there is no {'answer from' if is_hung else 'connection to'} "
        + ", ".join(failing),
        witnesses=tuple(sorted(witnesses)),
        harm=Harm.ALL_CLIENTS if does_harm else Harm.OWN_CLIENTS,
    )


def _starved_node(situation: Situation, node: str, targets: Collection[Target]) -> Iterator[Suspicion]:
    """Yield a node on which everything answers, but too late. Its queues and its cache delay all nodes' clients."""
    if not is_struggling(situation, node):
        return
    members = (situation.reports.get(node) or situation.silent[node]).members().values()
    # A node without members has little to do, and does not measure its own starvation.
    peers = tuple(sorted(name for name, report in situation.reports.items() if name != node and report.members()))
    if not is_majority(peers, situation.nodes) or any(_may_be_slow(situation, member) for member in members):
        return
    witnesses = tuple(name for name in peers if _finds_node_slow(situation, name, targets))
    if is_majority(witnesses, situation.nodes):
        yield Suspicion(
            target=Target(node, WHOLE_NODE),
            cause=Cause.CPU,
            evidence="Its sentinel cannot keep up, and its services answer far later than those of the other nodes",
            witnesses=witnesses,
            harm=Harm.ALL_CLIENTS,
        )
    elif is_starved(situation, node) and _all_wait(members):
        yield Suspicion(
            target=Target(node, WHOLE_NODE),
            cause=Cause.CPU,
            evidence="It alone is short of CPU time, and the clients of all its members wait",
            witnesses=peers,
            harm=Harm.LED_DATA,
        )


def _finds_node_slow(situation: Situation, witness: str, targets: Collection[Target]) -> bool:
    """Return whether several of one node's *targets* stand out for *witness*, and one is too slow for its clients.

    These need not be the same. An API that waits for the slow node's database or cache is slow on all nodes.
    A member must be among those that stand out, because a withdrawal is enough for APIs.
    """
    probes = situation.reports[witness].probes
    seconds = {target: probes[target].seconds or 0.0 for target in targets if target in probes}
    delayed = [target for target in seconds if _answers_later(situation, witness, target, DELAYED_ANSWER)]
    has_member = any(target.service in situation.clusters() for target in delayed)
    return has_member and len(delayed) > 1 and max(seconds.values()) >= SLOW_ANSWER


def _unreachable_for_clients(situation: Situation, target: Target) -> Iterator[Suspicion]:
    """Yield a link, or an instance that works for its own node, to which the other nodes cannot connect."""
    report = situation.reports.get(target.node)
    if report is None or target.path == Path.CLUSTER:
        return
    works = any(instance.agent == target.service and instance.is_steady for instance in report.instances.values())
    if target.path == Path.CLIENT and not works:
        return
    if witnesses := _witnesses(situation, target, Cause.UNREACHABLE, counts_refusals=True):
        problem = f"get no traffic through its {target.service}" if target.path == Path.LINK else "cannot connect to it"
        yield Suspicion(
            target=target,
            cause=Cause.UNREACHABLE,
            evidence=f"Unreachable: {' and '.join(witnesses)} {problem}",
            witnesses=witnesses,
            harm=Harm.OWN_CLIENTS,
        )


def _unresponsive_api(situation: Situation, target: Target) -> Iterator[Suspicion]:
    """Yield an API that leaves the other nodes' requests unanswered. They are sent only while a node is struggling."""
    if target.service in situation.clusters() or not is_struggling(situation, target.node):
        return
    if witnesses := _witnesses(situation, target, Cause.UNRESPONSIVE):
        yield Suspicion(
            target=target,
            cause=Cause.UNRESPONSIVE,
            evidence=f"It does not answer within {SLOW_ANSWER:g} s, although the other instances do",
            witnesses=witnesses,
            harm=Harm.OWN_CLIENTS,
        )


def _harmful_member(situation: Situation, target: Target) -> Iterator[Suspicion]:
    """Yield a member that stands out while the clients of other members wait."""
    report = situation.reports.get(target.node) or situation.silent.get(target.node)
    member = report.members().get(target.service) if report else None
    others = situation.members(target.service)
    others.pop(target.node, None)
    if member is None or not is_majority(others, member.nodes):
        return
    excused = _excused_causes(situation, target, member, others.values())
    for cause, evidence in _evidence_against(situation, target, others.values()):
        if cause in excused:
            continue
        if cause == Cause.BROKEN or _all_wait(others.values()):
            harm = Harm.ALL_CLIENTS
        elif member.leads_data and member.wait >= (STALLED_DISK if cause == Cause.DISK else SLOW_WORK):
            harm = Harm.LED_DATA
        else:
            continue
        yield Suspicion(target=target, cause=cause, evidence=evidence, witnesses=tuple(sorted(others)), harm=harm)


def _excused_causes(situation: Situation, target: Target, member: Member, others: Collection[Member]) -> set[Cause]:
    """Return the causes that ordinary work explains, such as a state transfer, a backup or a schema change."""
    excused: set[Cause] = set()
    report = situation.reports.get(target.node)
    if _may_be_slow(situation, member):
        excused.update(_SLOWNESS)
    if report and any(map(_has_task, report.members().values())):
        # The members on a node share these.
        excused.update((Cause.CPU, Cause.DISK))
    if any(map(_has_task, others)):
        # That task can be why the clients wait, while a firewall refuses only new connections.
        excused.add(Cause.UNREACHABLE)
        if report is None:
            # It may take part in that task, and cannot say so.
            excused.update(_SLOWNESS)
    return excused


def _may_be_slow(situation: Situation, member: Member) -> bool:
    return _has_task(member) or situation.now - member.since < CATCH_UP_TIME


def _has_task(member: Member) -> bool:
    return bool(member.examination and member.examination.task)


def _evidence_against(situation: Situation, target: Target, others: Collection[Member]) -> Iterator[tuple[Cause, str]]:
    member = situation.members(target.service).get(target.node)
    if member and member.examination and all(other.examination for other in others):
        has_flow_control = _severity(member, Cause.FLOW_CONTROL) >= 1
        for symptom in member.examination.symptoms:
            weight = FLOW_CONTROL_DISK_WEIGHT if has_flow_control and symptom.cause == Cause.DISK else 1.0
            elsewhere = [weight * _severity(other, symptom.cause) for other in others]
            if _stands_out(weight * symptom.severity, elsewhere):
                yield symptom.cause, symptom.evidence
    if _witnesses(situation, target, Cause.UNRESPONSIVE):
        yield Cause.UNRESPONSIVE, f"It does not answer within {SLOW_ANSWER:g} s, although the other members do"
    if _witnesses(situation, Target(target.node, target.service, Path.CLUSTER), Cause.UNREACHABLE):
        yield Cause.UNREACHABLE, "The other members cannot connect to its port for replication"


def _probes_of(situation: Situation, target: Target) -> dict[str, Probe]:
    return {
        node: report.probes[target]
        for node, report in situation.reports.items()
        if node != target.node and target in report.probes
    }


def _probes_elsewhere(situation: Situation, witness: str, target: Target) -> list[Probe]:
    """Return the probes by which *witness* has reached the service of *target* on third nodes."""
    return [
        probe
        for probed, probe in situation.reports[witness].probes.items()
        if probed.service == target.service and probed.path == target.path
        if probed.node not in (witness, target.node) and probe.reach == Reach.CONNECTED
    ]


def _answers_later(situation: Situation, witness: str, target: Target, abnormal: float) -> bool:
    """Return whether *witness* has waited *abnormal* seconds or more for *target*, and far less on third nodes."""
    waited = situation.reports[witness].probes[target].seconds or 0.0
    elsewhere = [probe.seconds for probe in _probes_elsewhere(situation, witness, target) if probe.seconds is not None]
    return _stands_out(waited / abnormal, [seconds / abnormal for seconds in elsewhere])


def _witnesses(situation: Situation, target: Target, cause: Cause, *, counts_refusals: bool = False) -> tuple[str, ...]:
    """Return the nodes whose probes show *cause* for *target* and not for a third node, if they are a majority."""
    witnesses = []
    for node, probe in _probes_of(situation, target).items():
        if cause == Cause.UNREACHABLE:
            fails = probe.reach == Reach.UNREACHABLE or (counts_refusals and probe.reach == Reach.REFUSED)
            is_witness = fails and bool(_probes_elsewhere(situation, node, target))
        else:
            is_witness = _answers_later(situation, node, target, SLOW_ANSWER)
        if is_witness:
            witnesses.append(node)
    members = situation.clusters().get(target.service, situation.nodes)
    has_majority = is_majority(witnesses, members) or is_majority(witnesses, situation.nodes)
    return tuple(sorted(witnesses)) if has_majority else ()
