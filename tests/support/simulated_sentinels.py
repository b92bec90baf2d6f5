"""Sentinels that run the real rule on made-up or recorded samples, four times a simulated second."""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field, replace

from quorate.agents.common.engine import Confirmation, Request
from quorate.agents.sentinel.decide import majority
from quorate.agents.sentinel.decide.reports import (
    READY,
    RING,
    WHOLE_NODE,
    EscalationStep,
    InstanceReport,
    Member,
    NodeReport,
    ReadinessVerdict,
    Situation,
    Target,
)
from quorate.agents.sentinel.decide.rule import Window, tolerances, tolerated

TICK = 0.25
QUICK = 0.005
CLUSTERS = ("galera", "rabbitmq")
SILENT_AFTER = 1.6
APIS = {
    name: InstanceReport(name, ReadinessVerdict(READY), scheme="http") for name in ("keystone", "nova-api", "dashboard")
}
CURRENT = Confirmation(is_current=True)

Fault = Callable[[str, Target], float | None]
"""Returns how late the target is for an observer, or None if the fault does not affect it."""


@dataclass
class Sentinel:
    judgement: majority.Judgement
    window: Window
    own: NodeReport = field(default_factory=lambda: NodeReport(instances={}))
    tolerances: dict[str, float] = field(default_factory=dict)
    received: dict[str, tuple[float, NodeReport]] = field(default_factory=dict)


class Site:
    """The nodes n1, n2 and so on, whose sentinels have run for a while.

    Attributes:
        faults: They add to the delays. The work of a cluster no longer waits for a member that is cut off.
        silent: The nodes whose sentinels neither run nor hear.
        deaf: The (sender, receiver) pairs whose datagrams are lost.
        confirmations: What a member answers by (node, service), if it is not simply current.
        clients: The client connections of each member by (node, service).
        events: Each (time, step, node, service) when it first takes effect.
    """

    def __init__(self, size: int = 3, *, scale: float = 1.0) -> None:
        self.nodes = tuple(f"n{number}" for number in range(1, size + 1))
        self.now = 0.0
        self.scale = scale
        self.faults: list[Fault] = []
        self.silent: set[str] = set()
        self.absent: set[str] = set()
        self.lost: set[str] = set()
        self.deaf: set[tuple[str, str]] = set()
        self.confirmations: dict[tuple[str, str], Confirmation | None] = {}
        self.verdicts: dict[tuple[str, str], ReadinessVerdict] = {}
        self.clients: dict[tuple[str, str], int] = {}
        self.restrictions: dict[str, str] = {}
        self.failed_stops: dict[str, str] = {}
        self.pardons: dict[str, frozenset[str]] = {}
        self.eviction_obstacle = ""
        self.is_ring_broken = False
        self.without_nftables: set[str] = set()
        self.started = {(node, service): -1000.0 for node in self.nodes for service in CLUSTERS}
        self.sentinels = {node: Sentinel(majority.Judgement(started_at=-1000.0), Window(scale)) for node in self.nodes}
        self.events: list[tuple[float, EscalationStep, str, str]] = []
        self._in_force: set[tuple[EscalationStep, str, str]] = set()
        self.now = -2 * TICK
        self.run(2 * TICK)

    def run(self, seconds: float) -> None:
        for _ in range(round(seconds / TICK)):
            self.step({node: self.delays(node) for node in self.nodes if node not in self.silent})

    def restart(self, node: str) -> None:
        self.sentinels[node] = Sentinel(majority.Judgement(started_at=self.now), Window(self.scale))

    def banned(self, service: str) -> set[str]:
        """Return the nodes whose member of *service* any other running sentinel keeps out."""
        bans = ((node, each.judgement.bans_in_force().get(service)) for node, each in self.sentinels.items())
        return {ban.finding.node for node, ban in bans if ban and node not in (ban.finding.node, *self.silent)}

    def first(self, step: EscalationStep, node: str, service: str) -> float:
        """Return the time at which that step first took effect, or infinity."""
        return min((at for at, *event in self.events if event == [step, node, service]), default=math.inf)

    def steps(self, *kinds: EscalationStep) -> set[tuple[EscalationStep, str, str]]:
        return {
            (step, node, service) for _, step, node, service in self.events if step in (kinds or tuple(EscalationStep))
        }

    def obstacles(self, node: str = "n1") -> str:
        return "; ".join(finding.obstacle for finding in self.sentinels[node].judgement.due)

    def delays(self, observer: str) -> dict[Target, float]:
        targets = [Target(observer, service, Request.OWN_CHECK) for service in (*CLUSTERS, "haproxy")]
        for peer in set(self.nodes) - self.absent - {observer}:
            targets += [Target(peer, service) for service in (*CLUSTERS, "memcached", "keystone")]
            targets += [Target(peer, "galera", Request.CAUSAL_READ), Target(peer, "rabbitmq", Request.LED_QUEUE)]
            targets += [Target(peer, service, Request.REPLICATION) for service in CLUSTERS]
        for peer in set(self.nodes) - {observer}:
            targets += [Target(peer, RING, Request.REPLICATION), Target(peer, RING, Request.HEARTBEAT)]
        return {
            target: max([QUICK, *(fault(observer, target) or 0.0 for fault in self.faults)])
            for target in targets
            if target.service not in CLUSTERS
            or {(observer, target.service), (target.node, target.service)} <= self.started.keys()
        }

    def step(self, delays: Mapping[str, Mapping[Target, float]], elapsed: Mapping[str, float] | None = None) -> None:
        """Let the nodes in *delays* take a sample, and let those decide twice, as they would on each other's news."""
        self.now += TICK
        for node, sample in delays.items():
            sentinel = self.sentinels[node]
            lateness = sentinel.window.add(
                self.now, (elapsed or {}).get(node, TICK), tolerated(sample, sentinel.tolerances)
            )
            sentinel.own = replace(sentinel.own, lateness=lateness)
            self._send(node)
        evicted = set()
        for node in 2 * list(delays):
            evicted |= self._decide(node)
        self._record(evicted)

    def _send(self, node: str) -> None:
        for peer, sentinel in self.sentinels.items():
            if peer not in (node, *self.silent) and (node, peer) not in self.deaf:
                sentinel.received[node] = (self.now, self.sentinels[node].own)

    def _instance(self, node: str, service: str) -> InstanceReport:
        is_asked = service in self.sentinels[node].judgement.to_confirm
        confirmation = self.confirmations.get((node, service), CURRENT) if is_asked else None
        clients = self.clients.get((node, service), 0)
        member = Member(nodes=self.nodes, since=self.started[node, service], clients=clients, confirmation=confirmation)
        return InstanceReport(service, self.verdicts.get((node, service), ReadinessVerdict(READY)), member=member)

    def _decide(self, node: str) -> set[str]:
        sentinel = self.sentinels[node]
        known = {peer: last for peer, last in sentinel.received.items() if peer not in self.absent}
        heard = {peer: report for peer, (at, report) in known.items() if self.now - at <= SILENT_AFTER}
        own = replace(
            sentinel.own,
            instances=APIS
            | {service: self._instance(node, service) for service in CLUSTERS if (node, service) in self.started},
            hears=frozenset(heard),
            restriction=self.restrictions.get(node, ""),
            pardons=self.pardons.get(node, frozenset()),
        )
        situation = Situation(
            now=self.now,
            node=node,
            nodes=self.nodes,
            reports={node: own, **heard},
            silent={peer: report for peer, (_, report) in known.items() if peer not in heard},
            absent=frozenset(self.absent),
            lost=frozenset(self.lost),
            failed_stops=dict(self.failed_stops),
            eviction_obstacle=self.eviction_obstacle,
            is_ring_broken=self.is_ring_broken,
        )
        sentinel.tolerances = tolerances(situation)
        judgement = sentinel.judgement = majority.judge(situation, sentinel.judgement)
        blocks = frozenset(() if node in self.without_nftables else judgement.bans_in_force())
        sentinel.own = replace(own, votes=judgement.votes(), penalties=judgement.penalties(), blocks=blocks)
        self._send(node)
        self._kill_or_start_members(node, judgement)
        eviction = majority.agreed(replace(situation, reports={**heard, node: sentinel.own}), WHOLE_NODE)
        return {eviction.node} if eviction else set()

    def _kill_or_start_members(self, node: str, judgement: majority.Judgement) -> None:
        for service, ban in judgement.bans.items():
            if ban.finding.node != node or service not in CLUSTERS:
                continue
            if ban.ended_at is None:
                self.started.pop((node, service), None)
            else:
                self.started.setdefault((node, service), self.now)

    def _record(self, evicted: Collection[str]) -> None:
        in_force = {(EscalationStep.EVICT, node, WHOLE_NODE) for node in evicted}
        for node, sentinel in self.sentinels.items():
            findings = (penalty.finding for penalty in sentinel.judgement.penalties() if node not in self.silent)
            in_force |= {(each.step, each.node, each.service) for each in findings if each.node != node}
        self.events += [(self.now, *event) for event in sorted(in_force - self._in_force)]
        self._in_force = in_force


def _age(site: Site) -> Callable[[], float]:
    began = site.now
    return lambda: site.now - began


def holds_up(site: Site, node: str, service: str) -> Fault:
    """The other members' own checks wait until *node* is cut off."""
    age = _age(site)

    def fault(observer: str, target: Target) -> float | None:
        is_own_work = target == Target(observer, service, Request.OWN_CHECK)
        is_member = (node, service) in site.started and node not in site.banned(service)
        return age() if is_own_work and is_member else None

    return fault


def unanswered(site: Site, node: str, *services: str, request: Request = Request.PLAIN) -> Fault:
    """The *request* to these *services* on *node* gets no answer."""
    age = _age(site)
    return lambda _, target: (
        age() if (target.node, target.request) == (node, request) and target.service in services else None
    )


def loses_corosync_packets(node: str, request: Request = Request.REPLICATION) -> Fault:
    """Few of Corosync's pings between *node* and its peers are answered, or none if *request* is HEARTBEAT."""
    return lambda observer, target: (
        math.inf if (target.service, target.request) == (RING, request) and node in (observer, target.node) else None
    )


def hang(site: Site, node: str) -> None:
    """Only the kernel and Corosync run on *node*."""
    site.silent.add(node)
    site.faults += [unanswered(site, node, *CLUSTERS, "memcached", "keystone")]
    site.faults += [holds_up(site, node, service) for service in CLUSTERS]


def heal(site: Site) -> None:
    site.faults.clear()
    site.silent.clear()
