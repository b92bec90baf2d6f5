"""Suspect a node if requests to it fail or are late, while the same requests to other nodes are far faster.

Each sentinel times requests to its peers, and :class:`Window` adds up for how long each target has been late. The
reports thus form a table with a row for each observer. :func:`suspicions` reads that table in three directions: what
the peers see of a node, what a node sees of its peers, and what it sees of itself. The last two directions depend on a
single sentinel. So in these directions, even a withdrawal needs CUT_OFF_AFTER seconds of lateness.

Invariants:
    1. A suspicion of another node needs the measurements of a majority, so no node can accuse one alone.
    2. If all nodes are equally slow, no node is suspected. The last node to recover from such a delay is suspected only
       after the other nodes have been on time for most of the window.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, replace

from quorate.agents.common.engine import Request
from quorate.agents.sentinel.decide.reports import PROXY, RING, WHOLE_NODE, Lateness, Situation, Target, is_majority

# All times are seconds at a time_scale of 1.
LATE = 0.2
"""A request counts as late after this many seconds without an answer.

TCP takes at least as long to retransmit a lost segment.
"""
LATE_PER_CLIENT = 0.0007
LONGEST_LATE = 4.0
"""A request to a cluster with many client connections is late only after this many seconds for each, up to a limit.

A withdrawal makes a member's clients reconnect to the other members, which delays everybody in proportion to their
number. A member that is only busy does less harm than that.
"""
WINDOW = 8.0
WITHDRAW_AFTER = 1.25
CUT_OFF_AFTER = 2.75
"""The seconds of lateness within WINDOW that lead to a withdrawal, and to a cut-off.

With LATE and the wait for the next request, these steps follow about 1.5 s and 3 s after a fault begins.
"""
CONTRAST = 4.0
"""How many times slower than on another node a request must be, both in each sample and over the whole window."""
RECENT = 0.6
"""A target still counts as currently late for this many seconds after its last late sample."""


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
        """Add a sample with each target's delay, which covers the last *elapsed* seconds.

        Returns the lateness of each target in *delays*.
        """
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
            # A node's own checks and CPU waits cannot be compared with another node's measurement, so use LATE as their
            # normal delay. They are often slightly late, for example while the node starts another service.
            return LATE * self._scale
        same_request = (delay for other, delay in delays.items() if other != target and other[1:] == target[1:])
        return min(same_request, default=0.0)


@dataclass(frozen=True, kw_only=True)
class Suspicion:
    """The evidence against a *service* on a *node* at one moment.

    Attributes:
        service: WHOLE_NODE, a service, or "address IP" for a floating address.
        seconds: For how long the *request* has been late for each of the *witnesses*.
        is_own_report: Only the suspected node's own sentinel can measure the request. The witnesses have measured the
            same request on their own nodes, for comparison.
    """

    node: str
    service: str
    request: Request
    seconds: float
    witnesses: tuple[str, ...]
    evidence: str
    is_own_report: bool = False

    def fails_peers(self) -> bool:
        """Return whether several of the node's services fail the peers' plain requests.

        Other evidence against a whole node leads only to its withdrawal.
        """
        return self.service == WHOLE_NODE and self.request is Request.PLAIN and not self.is_own_report


def suspicions(situation: Situation) -> list[Suspicion]:
    """Return every current outlier. For each service on a node, the strongest evidence comes first."""
    late = {
        (observer, target)
        for observer, report in situation.reports.items()
        for target, lateness in report.lateness.items()
        if lateness.is_current and lateness.seconds >= WITHDRAW_AFTER
        # A slow mirror on any node can delay a queue. So a late LED_QUEUE request shows that clients wait, but not
        # which node is at fault.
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
    return [*_whole_nodes(situation, found), *_leaving_nodes(situation, found), *found]


def tolerances(situation: Situation) -> dict[str, float]:
    """Return for each cluster the factor by which its requests may be slower than LATE.

    All members count the clients of the whole cluster, so that one without clients judges like the others.
    """
    clients = Counter[str]()
    for report in (*situation.reports.values(), *situation.silent.values()):
        clients.update({service: member.clients for service, member in report.members.items()})
    return {service: max(LATE, min(LATE_PER_CLIENT * count, LONGEST_LATE)) / LATE for service, count in clients.items()}


def tolerated(delays: Mapping[Target, float], factors: Mapping[str, float]) -> dict[Target, float]:
    """Return the *delays* as the rule counts them, given the *factors* from :func:`tolerances`."""
    return {target: delay / factors.get(target.service, 1) for target, delay in delays.items()}


def waiting_time(situation: Situation, observer: str, service: str, suspect: str = "") -> float:
    """Return the seconds for which *observer*'s own use of *service* has been late, or 0 if it is no longer late.

    That use is the node's readiness check, and its requests to a queue that *suspect* leads.
    """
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
    """Return the clustered services whose readiness checks have been late for *seconds* on all reporting members."""
    services = []
    for service in situation.clusters:
        observers = [node for node in situation.reports if situation.member(node, service)]
        if observers and all(waiting_time(situation, node, service) >= seconds for node in observers):
            services.append(service)
    return services


def _is_api(situation: Situation, service: str) -> bool:
    """Return whether *service* is an HTTP API.

    An API is also late when its workers are only busy, so a late API says little about a machine or its network.
    """
    reports = (*situation.reports.values(), *situation.silent.values())
    return any(report.services[service].scheme for report in reports if service in report.services)


def _is_outlier(lateness: Lateness | None, elsewhere: Collection[float], at_least: float) -> bool:
    return lateness is not None and bool(elsewhere) and lateness.seconds >= max(at_least, CONTRAST * min(elsewhere))


def _seen_by_peers(situation: Situation, target: Target) -> Iterator[Suspicion]:
    """Yield a suspicion of *target* if a majority finds it late, while the same request to a third node is on time."""
    witnessed = {}
    for observer, report in situation.reports.items():
        measured = report.lateness.get(target, Lateness())
        # Count only the time in which the target was far slower than the other nodes. If all hosts are busy, one host
        # can be a little slower for a long time without being faulty.
        outlying = Lateness(measured.alone, measured.is_current)
        # The baseline is costly, and on a busy cluster most targets are late without being slower than the others.
        if observer == target.node or outlying.seconds < WITHDRAW_AFTER:
            continue
        if _is_outlier(outlying, _baseline(situation, observer, target), WITHDRAW_AFTER):
            witnessed[observer] = outlying
    if target.address:
        service, subject = f"address {target.address}", f"requests to {target.service} through {target.address}"
    else:
        service, subject = target.service, target.request
    yield from _suspicion(situation, target._replace(service=service), witnessed, subject)


def _baseline(situation: Situation, observer: str, target: Target) -> list[float]:
    """Return the lateness of the other targets with which *observer* can compare *target*."""
    row = situation.reports[observer].lateness
    direct = target._replace(address="")
    elsewhere = [
        lateness.seconds
        for other, lateness in row.items()
        if other.node not in (observer, target.node) and other[1:] == direct[1:]
    ]
    if target.address and elsewhere:
        # Compare a floating address with the slowest instance, because the proxy behind the address uses all instances,
        # and any of them can explain its delay.
        return [max(elsewhere)]
    if _is_api(situation, target.service) and not _has_lagging_member(situation, row, target.node):
        # Raise the baseline while the database or the broker is late, because all workers of an API can then be blocked
        # on any node, by chance.
        shared = [lateness.seconds for other, lateness in row.items() if other.request is Request.OWN_CHECK]
        return [max(seconds, *shared, 0.0) for seconds in elsewhere]
    return elsewhere


def _has_lagging_member(situation: Situation, row: Mapping[Target, Lateness], node: str) -> bool:
    """Return whether *row* shows a member on *node* as an outlier, although all members there answer plain requests.

    That is how a slow node looks, because its servers have a high CPU priority. A late API there is then probably no
    coincidence. If it is one, the node is only withdrawn.
    """
    late_requests = {
        target.request
        for target, lateness in row.items()
        if target.node == node and target.service in situation.clusters and lateness.alone >= WITHDRAW_AFTER
    }
    return bool(late_requests - {Request.LED_QUEUE}) and Request.PLAIN not in late_requests


def _seen_of_peers(situation: Situation, target: Target) -> Iterator[Suspicion]:
    """Yield a suspicion of *target*'s node if that node finds most peers late, and the other nodes do not.

    This finds a node that loses packets, because only the sender of a packet can see its loss.
    """
    rows = {observer: report.lateness for observer, report in situation.reports.items()}
    witnessed = {}
    for peer in rows.keys() - {target.node}:
        at_peer = target._replace(node=peer)
        elsewhere = [
            row[at_peer].seconds for name, row in rows.items() if name not in (peer, target.node) and at_peer in row
        ]
        if _is_outlier(rows[target.node].get(at_peer), elsewhere, CUT_OFF_AFTER):
            witnessed[peer] = rows[target.node][at_peer]
    if target.request is Request.PLAIN:
        # Suspect the whole node, because all of its services are clients of the peers' services.
        subject = f"its own requests to the other nodes' {target.service}"
        found = _suspicion(situation, target, witnessed, subject)
        yield from (replace(each, service=WHOLE_NODE, is_own_report=True) for each in found)
    else:
        yield from _suspicion(situation, target, witnessed, target.request)


def _seen_of_itself(situation: Situation, target: Target) -> Iterator[Suspicion]:
    """Yield a suspicion of *target* if its own node finds it late, while a majority's own checks are on time."""
    measured = situation.reports[target.node].lateness.get(target, Lateness())
    # A hung check becomes an outlier at CONTRAST times LATE. Count the time before that too.
    own = Lateness(min(measured.seconds, measured.alone + CONTRAST * LATE), measured.is_current)
    witnessed = {}
    for peer, report in situation.reports.items():
        same = report.lateness.get(target._replace(node=peer))
        if peer != target.node and same is not None and _is_outlier(own, [same.seconds], CUT_OFF_AFTER):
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
    """Yield a suspicion of each member that reports a defect which needs a restart, if a majority reports none."""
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
    """Yield a suspicion of this node if it neither hears nor reaches a majority.

    The node must then withdraw itself, because its peers cannot tell it their decision.
    """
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


def _leaving_nodes(situation: Situation, found: Collection[Suspicion]) -> Iterator[Suspicion]:
    """Yield a suspicion of each whole node whose Corosync link is an outlier while the ring is broken.

    The node's services may still work. But fencing follows in a few seconds, and its clients should leave before that.
    """
    for each in found:
        if each.service == RING and situation.is_ring_broken:
            yield replace(each, service=WHOLE_NODE, evidence=f"{each.evidence}. This concerns Corosync")


def _whole_nodes(situation: Situation, found: Collection[Suspicion]) -> Iterator[Suspicion]:
    """Yield a suspicion of each whole node on which one service fails plain requests, and another is an outlier too.

    The machine is the only thing that those services have in common.
    """
    of_services = [each for each in found if each.service and " " not in each.service and not each.is_own_report]
    for node in sorted({each.node for each in of_services if each.request is Request.PLAIN}):
        late = [each for each in of_services if each.node == node]
        plain = [each for each in late if each.request is Request.PLAIN]
        for evidence in (plain, late):
            services = sorted({each.service for each in evidence})
            has_only_apis = all(_is_api(situation, service) for service in services)
            if len(services) > 1 and not (has_only_apis and node in situation.reports):
                cause = plain[0] if evidence is plain else next(each for each in late if each not in plain)
                concerned = ", ".join(services)
                yield replace(cause, service=WHOLE_NODE, evidence=f"{cause.evidence}. This concerns {concerned}")
                break
