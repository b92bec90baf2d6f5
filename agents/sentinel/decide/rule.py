"""The one rule: a node is suspected if work with it fails or is late, and the same work is far better elsewhere.

Each sentinel times requests to its peers, and :class:`Window` adds up for how long each target has been late. The
reports thus form a table with a row for each observer. :func:`suspicions` reads that table in three directions: what
the peers see of a node, what a node sees of its peers, and what it sees of itself. The last two rest on one sentinel,
so they must last for CUT_OFF_AFTER even for a withdrawal.

Invariants:
    1. A suspicion of another node needs the measurements of a majority, so no node can accuse one alone.
    2. A delay that all nodes share names none of them. Nor does it name the last node to recover from it, until the
       others have been well for most of the window.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, replace

from quorate.agents.common.engine import Request
from quorate.agents.sentinel.decide.reports import PROXY, WHOLE_NODE, Lateness, Situation, Target, is_majority

# All times are seconds at a time_scale of 1.
LATE = 0.2
"""A request is late from this age. TCP takes at least as long to repeat a lost segment."""
WINDOW = 8.0
WITHDRAW_AFTER = 1.25
CUT_OFF_AFTER = 2.75
"""The lateness within WINDOW for each step. With LATE and the wait for the next request, they are about 1.5 and 3 s."""
CONTRAST = 4.0
"""How many times worse than elsewhere the work must be, both in each sample and over the window."""
RECENT = 0.6
"""Lateness counts as going on for this long."""


@dataclass(frozen=True)
class _LateSample:
    at: float
    milliseconds: int
    late: list[Target]
    alone: list[Target]


class Window:
    """One observer's samples of the last WINDOW seconds, with all times multiplied by *scale*."""

    def __init__(self, scale: float = 1.0) -> None:
        self._scale = scale
        self._samples: deque[_LateSample] = deque()

    def add(self, now: float, elapsed: float, delays: Mapping[Target, float]) -> dict[Target, Lateness]:
        """Add the *delays* that stand for the last *elapsed* seconds. Return the lateness of each of their targets."""
        now /= self._scale
        if late := [target for target, delay in delays.items() if delay >= LATE * self._scale]:
            alone = [target for target in late if delays[target] >= CONTRAST * self._normal_delay(delays, target)]
            self._samples.append(_LateSample(now, round(1000 * elapsed / self._scale), late, alone))
        while self._samples and now - self._samples[0].at >= WINDOW:
            self._samples.popleft()
        if not self._samples:
            return dict.fromkeys(delays, Lateness())
        late_for, alone_for = Counter[Target](), Counter[Target]()
        for sample in self._samples:
            late_for.update(dict.fromkeys(sample.late, sample.milliseconds))
            alone_for.update(dict.fromkeys(sample.alone, sample.milliseconds))
        current = {target for sample in self._samples if now - sample.at < RECENT for target in sample.late}
        return {each: Lateness(late_for[each] / 1000, each in current, alone_for[each] / 1000) for each in delays}

    def _normal_delay(self, delays: Mapping[Target, float], target: Target) -> float:
        if target.request in (Request.OWN_CHECK, Request.CPU_TIME):
            # A node times these only on itself. They are often just late there, as when it starts another service.
            return LATE * self._scale
        same_request = (delay for other, delay in delays.items() if other != target and other[1:] == target[1:])
        return min(same_request, default=0.0)


@dataclass(frozen=True, kw_only=True)
class Suspicion:
    """The evidence against a *service* on a *node* at one moment.

    Attributes:
        service: WHOLE_NODE, a service, or "address IP" for a floating address.
        seconds: For how long the *request* has been late for each of the *witnesses*.
        is_own_report: Only the node's own sentinel can measure the request. The witnesses have measured their own.
    """

    node: str
    service: str
    request: Request
    seconds: float
    witnesses: tuple[str, ...]
    evidence: str
    is_own_report: bool = False


def suspicions(situation: Situation) -> list[Suspicion]:
    """Return all that stands out and persists. For each service on a node, the strongest evidence comes first."""
    late = {
        (observer, target)
        for observer, report in situation.reports.items()
        for target, lateness in report.lateness.items()
        if lateness.is_current and lateness.seconds >= WITHDRAW_AFTER
        # Any mirror can delay a queue, so this shows harm but not who does it.
        if target.request is not Request.LED_QUEUE
    }
    found = [*_broken_members(situation), *_isolation(situation)]
    for target in sorted({target for _, target in late}):
        found += _seen_by_peers(situation, target)
    for target in sorted({target._replace(node=observer) for observer, target in late if not target.address}):
        if not _is_api(situation, target.service):
            found += _seen_of_peers(situation, target)
        found += _seen_of_itself(situation, target)
    found.sort(key=lambda suspicion: -suspicion.seconds)
    return [*_whole_nodes(situation, found), *found]


def waiting_time(situation: Situation, observer: str, service: str, suspect: str = "") -> float:
    """Return for how long the own work of *observer* with *service* has waited, or 0 if that has ended."""
    member = situation.member(observer, service)
    if member is None:
        return 0.0
    own_work = (
        Target(observer, member.client_service or service, Request.OWN_CHECK),
        Target(suspect, service, Request.LED_QUEUE),
    )
    measured = (situation.reports[observer].lateness.get(target, Lateness()) for target in own_work)
    return max((lateness.seconds for lateness in measured if lateness.is_current), default=0.0)


def held_up(situation: Situation, seconds: float = WINDOW / 2) -> list[str]:
    """Return the services whose own work has waited for *seconds* on every member that reports."""
    services = []
    for service in situation.clusters:
        observers = [node for node in situation.reports if situation.member(node, service)]
        if observers and all(waiting_time(situation, node, service) >= seconds for node in observers):
            services.append(service)
    return services


def _is_api(situation: Situation, service: str) -> bool:
    """An API is also late when its workers are busy, so that says little about a machine or its network."""
    reports = (*situation.reports.values(), *situation.silent.values())
    return any(report.services[service].scheme for report in reports if service in report.services)


def _stands_out(lateness: Lateness | None, elsewhere: Collection[float], at_least: float) -> bool:
    return lateness is not None and bool(elsewhere) and lateness.seconds >= max(at_least, CONTRAST * min(elsewhere))


def _seen_by_peers(situation: Situation, target: Target) -> Iterator[Suspicion]:
    """Yield *target* if it is late for a majority, and the same request to a third node is not."""
    witnessed = {}
    for observer, report in situation.reports.items():
        measured = report.lateness.get(target, Lateness())
        # On hosts that are all busy, one can be a little slower for a long time.
        outlying = Lateness(measured.alone, measured.is_current)
        if observer != target.node and _stands_out(outlying, _baseline(situation, observer, target), WITHDRAW_AFTER):
            witnessed[observer] = outlying
    if target.address:
        service, subject = f"address {target.address}", f"requests to {target.service} through {target.address}"
    else:
        service, subject = target.service, target.request
    yield from _suspicion(situation, target._replace(service=service), witnessed, subject)


def _baseline(situation: Situation, observer: str, target: Target) -> list[float]:
    """Return what *observer* can compare with *target*."""
    row = situation.reports[observer].lateness
    direct = target._replace(address="")
    elsewhere = [
        lateness.seconds
        for other, lateness in row.items()
        if other.node not in (observer, target.node) and other[1:] == direct[1:]
    ]
    if target.address and elsewhere:
        # A proxy uses all instances, so any of them can explain its delay.
        return [max(elsewhere)]
    if _is_api(situation, target.service):
        # While the database or the broker waits, it is chance on which node all workers wait too.
        shared = [lateness.seconds for other, lateness in row.items() if other.request is Request.OWN_CHECK]
        return [max(seconds, *shared, 0.0) for seconds in elsewhere]
    return elsewhere


def _seen_of_peers(situation: Situation, target: Target) -> Iterator[Suspicion]:
    """Yield the node of *target* if a majority is late for it, but not for a third node. Only a sender sees a loss."""
    rows = {observer: report.lateness for observer, report in situation.reports.items()}
    witnessed = {}
    for peer in rows.keys() - {target.node}:
        at_peer = target._replace(node=peer)
        elsewhere = [
            row[at_peer].seconds for name, row in rows.items() if name not in (peer, target.node) and at_peer in row
        ]
        if _stands_out(rows[target.node].get(at_peer), elsewhere, CUT_OFF_AFTER):
            witnessed[peer] = rows[target.node][at_peer]
    if target.request is Request.PLAIN:
        # All services on that node are clients of the peers.
        subject = f"its own requests to the other nodes' {target.service}"
        found = _suspicion(situation, target, witnessed, subject)
        yield from (replace(each, service=WHOLE_NODE, is_own_report=True) for each in found)
    else:
        yield from _suspicion(situation, target, witnessed, target.request)


def _seen_of_itself(situation: Situation, target: Target) -> Iterator[Suspicion]:
    """Yield *target* if it is late for its own node, and the same on the nodes of a majority is not."""
    measured = situation.reports[target.node].lateness.get(target, Lateness())
    # A check that hangs was already late before it was far too slow.
    own = Lateness(min(measured.seconds, measured.alone + CONTRAST * LATE), measured.is_current)
    witnessed = {}
    for peer, report in situation.reports.items():
        same = report.lateness.get(target._replace(node=peer))
        if peer != target.node and same is not None and _stands_out(own, [same.seconds], CUT_OFF_AFTER):
            witnessed[peer] = own
    service, subject = (
        (WHOLE_NODE, "requests to its proxy") if target.service == PROXY else (target.service, target.request)
    )
    for suspicion in _suspicion(situation, target, witnessed, subject):
        yield replace(suspicion, service=service, is_own_report=True)


def _suspicion(
    situation: Situation, target: Target, witnessed: Mapping[str, Lateness], subject: str
) -> Iterator[Suspicion]:
    electorates = (situation.nodes, situation.clusters.get(target.service, ()))
    if any(is_majority(witnessed, nodes) for nodes in electorates) and any(
        each.is_current for each in witnessed.values()
    ):
        seconds = min(lateness.seconds for lateness in witnessed.values())
        share = min(1.0, seconds / WINDOW)
        yield Suspicion(
            node=target.node,
            service=target.service,
            request=target.request,
            seconds=seconds,
            witnesses=tuple(sorted(witnessed)),
            evidence=f"Unlike on the other nodes, {subject} fail or are late {share:.0%} of the time",
        )


def _broken_members(situation: Situation) -> Iterator[Suspicion]:
    """Yield each member that has found a defect in itself which only a restart removes, unless all have."""
    for service, nodes in situation.clusters.items():
        verdicts = {
            node: report.services[service].verdict
            for node, report in situation.reports.items()
            if service in report.members
        }
        sound = tuple(sorted(node for node, verdict in verdicts.items() if not verdict.is_broken))
        for node in sorted(verdicts.keys() - sound) if is_majority(sound, nodes) else ():
            yield Suspicion(
                node=node,
                service=service,
                request=Request.OWN_CHECK,
                seconds=WINDOW,
                witnesses=sound,
                evidence=verdicts[node].reason,
                is_own_report=True,
            )


def _isolation(situation: Situation) -> Iterator[Suspicion]:
    """Yield this node if it neither hears nor reaches a majority. The peers cannot then turn its clients away."""
    unanswered = {
        target.node
        for target, lateness in situation.reports[situation.node].lateness.items()
        if target.request is Request.PLAIN and lateness.is_current and lateness.seconds >= CUT_OFF_AFTER
    }
    if is_majority(unanswered - situation.reports.keys(), situation.nodes):
        yield Suspicion(
            node=situation.node,
            service=WHOLE_NODE,
            request=Request.PLAIN,
            seconds=CUT_OFF_AFTER,
            witnesses=(situation.node,),
            evidence="It reaches neither the sentinels nor the services of a majority",
            is_own_report=True,
        )


def _whole_nodes(situation: Situation, found: Collection[Suspicion]) -> Iterator[Suspicion]:
    """Yield each node on which several services fail plain requests, because only the machine is common to those."""
    plain = [each for each in found if each.request is Request.PLAIN and each.service and " " not in each.service]
    for node in sorted({suspicion.node for suspicion in plain}):
        strongest, *others = (suspicion for suspicion in plain if suspicion.node == node)
        has_only_apis = all(_is_api(situation, each.service) for each in (strongest, *others))
        if others and not (has_only_apis and node in situation.reports):
            services = ", ".join(sorted(each.service for each in (strongest, *others)))
            yield replace(strongest, service=WHOLE_NODE, evidence=f"{strongest.evidence}. This concerns {services}")
