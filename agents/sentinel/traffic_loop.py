"""The traffic loop: measure the peers, exchange reports with them, decide, and act. The loop never blocks on I/O.

One thread runs it, and owns its state. Other threads leave their requests in a queue, and read the latest
:class:`.instances.TrafficView`.
"""

from __future__ import annotations

import math
import os
import select
import threading
import traceback
from collections import deque
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from quorate.agents.sentinel.act.bans import Blocker, Blocks
from quorate.agents.sentinel.act.decisions import Decisions
from quorate.agents.sentinel.act.lost_nodes import LostNodeHandler
from quorate.agents.sentinel.act.stop_retries import StopRetries
from quorate.agents.sentinel.address_keeper import AddressKeeper
from quorate.agents.sentinel.background import LogOnce, Tasks
from quorate.agents.sentinel.decide import majority, readiness, rule
from quorate.agents.sentinel.decide.reports import NEVER, RING, WHOLE_NODE, EscalationStep, NodeReport, Situation
from quorate.agents.sentinel.enforcer import Enforcer
from quorate.agents.sentinel.instances import Instances, TrafficView
from quorate.agents.sentinel.observe.exchange import Exchange, read_key
from quorate.agents.sentinel.observe.links import Links
from quorate.agents.sentinel.observe.plans import Planner
from quorate.agents.sentinel.observe.probes import INTERVAL
from quorate.agents.sentinel.observe.sampler import Sampler
from quorate.agents.sentinel.options import Options
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.agents.sentinel.ring_keeper import RingKeeper
from quorate.lib.ocf import Log
from quorate.lib.system.addresses import lookup

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

CALM_INTERVAL = 0.7
"""If nothing changes, the first sample after this many seconds triggers a routine decision and report."""
SILENT_AFTER = 1.6
"""Seconds without a datagram after which a peer's measurements and votes no longer count."""
PEER_BLOCK_TIMEOUT = 8.0
"""The maximum seconds to wait until all sentinels have blocked a lost node.

Waiting longer is useless, because the brokers soon notice the loss by their own timeout.
"""
PEER_POLL_INTERVAL = 0.05


class TrafficLoop:
    """The sentinel's traffic loop. Call :meth:`start` and later :meth:`close`.

    Without a readiness port, the loop only withdraws and blocks lost nodes.
    """

    def __init__(self, host: Host, log: Log, *, instances: Instances, cluster: Cluster, options: Options) -> None:
        self._host = host
        self._log = log
        self._instances = instances
        self._cluster = cluster
        self._options = options
        self._peers: Mapping[str, str] = options.peers
        self._wake_fd = os.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC)
        self._requests: deque[Callable[[], None]] = deque()
        self._thread = threading.Thread(target=self._run, name="traffic", daemon=True)
        self._is_closed = False
        self._log_once = LogOnce(log.error)
        self._tasks = Tasks(log, self.wake)
        self._blocker = Blocker(host, cluster, log, self._tasks)
        self._ring = RingKeeper(cluster, self._tasks)
        self._sampler = Sampler(cluster, log, options.time_scale)
        self._planner = Planner(host, options.time_scale)
        self._decisions = Decisions(host, cluster, log, self._tasks, options.run_dir)
        self._stop_retries = StopRetries(cluster, log, self._tasks)
        self._judgement = majority.Judgement(started_at=host.clock.monotonic())
        self._own = NodeReport(instances={})
        self._essentials: dict[str, object] = {}
        self._sent: object = None
        self._sent_at = self._decided_at = NEVER
        self._pardons: dict[str, float] = {}
        self._lost: frozenset[str] = frozenset()
        self._absent: frozenset[str] = frozenset()
        self._exchange: Exchange | None = None
        self.lost_nodes = LostNodeHandler(
            self._peers,
            options.isolated_ports,
            cluster,
            log,
            options.instance,
            avoid=self.set_lost,
            on_absence=self.set_absent,
            await_blocks=self.await_blocks,
        )
        instances.on_change = self.wake

    # --- the loop

    def _run(self) -> None:
        clock = self._host.clock
        sample_at = NEVER
        while not self._is_closed:
            is_woken = self._wait(max(0.0, sample_at - clock.monotonic()))
            now = clock.monotonic()
            try:
                self._turn(now, is_sample_due=now >= sample_at, is_woken=is_woken)
            except Exception:
                self._log_once(f"Unexpected error in the traffic loop\n{traceback.format_exc()}")
                clock.sleep(INTERVAL / 5)
            if now >= sample_at:
                # Take the next sample shortly before a multiple of INTERVAL. Probes are sent at those multiples, so a
                # probe that is still unanswered at the sample has just become late.
                sample_at = now + INTERVAL - (now - 0.9 * INTERVAL) % INTERVAL + 0.001

    def _wait(self, seconds: float) -> bool:
        """Wait for a datagram or a call of :meth:`wake`, and return whether there has been such a call."""
        poll = select.poll()
        poll.register(self._wake_fd, select.POLLIN)
        if self._exchange:
            poll.register(self._exchange.socket, select.POLLIN)
        return self._wake_fd in dict(poll.poll(1000 * seconds)) and bool(os.eventfd_read(self._wake_fd))

    def _turn(self, now: float, *, is_sample_due: bool, is_woken: bool) -> None:
        while self._requests:
            self._requests.popleft()()
        if is_sample_due:
            self._instances.configuration.refresh()
        exchange = self._exchange or self._connect()
        if exchange is None:
            self._blocker.update(Blocks(lost=self.lost_nodes.blocks()))
            alone = Situation(now=now, node=self._cluster.known_node, nodes=(), reports={}, lost=self._lost)
            services = self._instances.configuration.settings.services
            withdrawn = readiness.withdrawn_pairs(alone, self._judgement, (), recent={}, services=services)
            self._instances.follow(TrafficView(situation=alone, withdrawn=withdrawn))
            return
        exchange.receive()
        if is_sample_due:
            self._measure(now, exchange)
        if is_woken or self._is_decision_due(now, exchange, is_sample_due=is_sample_due):
            view = self._decide(now, exchange)
            self._report(now, exchange, is_due=is_woken or is_sample_due)
            self._act(view)
        # Report late samples at once. With outdated samples from this node, a peer would mistake a delay that all nodes
        # share for a fault of its own.
        if is_sample_due and any(each.is_current and each.seconds > INTERVAL for each in self._own.lateness.values()):
            self._report(now, exchange, is_due=self._sent_at < now)

    def _is_decision_due(self, now: float, exchange: Exchange, *, is_sample_due: bool) -> bool:
        """Return whether the loop must decide now.

        While no report changes, one decision a second is enough, which saves most of the loop's CPU time.
        """
        known = self._essentials
        reports = {"": self._own, **exchange.reports(SILENT_AFTER)}
        self._essentials = {node: majority.essentials(report) for node, report in reports.items()}
        is_urgent = bool(self._judgement.to_confirm or self._own.stand_ins)
        # Also count the time since this node last sent a report, because a decision that was triggered by a peer's
        # report does not send one.
        is_routine_due = now - min(self._decided_at, self._sent_at) >= CALM_INTERVAL
        return self._essentials != known or (is_sample_due and (is_urgent or is_routine_due))

    def _measure(self, now: float, exchange: Exchange) -> None:
        instances = self._instances
        situation = instances.view.situation
        floating = instances.configuration.settings.addresses
        self._addresses.observe(floating, instances.proxy_socket())
        further = instances.own_delays(now) | self._links.delays(floating, situation.reports.keys() - {situation.node})
        node_ids = instances.configuration.settings.node_ids
        peer_ids = {node: node_ids[node] for node in exchange.addresses if node in node_ids}
        further |= self._ring.delays(peer_ids, self.lost_nodes.members)
        present = {node: address for node, address in exchange.addresses.items() if node not in self._absent}
        lateness = self._sampler.sample(now, instances.engines(), present, further, rule.tolerances(situation))
        self._own = replace(self._own, lateness=lateness)

    def _decide(self, now: float, exchange: Exchange) -> TrafficView:
        settings = self._instances.configuration.settings
        situation = self._situation(now, exchange)
        self._decided_at = now
        self._judgement = judgement = majority.judge(situation, self._judgement)
        findings = [
            each for each in judgement.findings() if not settings.unmanaged_reason(self._options.instance, each.node)
        ]
        self._own = replace(
            situation.reports[situation.node],
            votes=judgement.votes(),
            penalties=judgement.penalties(),
            blocks=self._enforcer.blocked_services(judgement).union([RING] if self._ring.is_excluding() else ()),
            stand_ins=self._addresses.vote(situation, settings, findings),
        )
        situation = replace(situation, reports={**situation.reports, situation.node: self._own})
        recent = {node: last.datagram.report for node, last in exchange.last_received(rule.WINDOW).items()}
        withdrawn = readiness.withdrawn_pairs(situation, judgement, findings, recent=recent, services=settings.services)
        return TrafficView(
            situation=situation, judgement=judgement, peers=exchange.reports(), findings=findings, withdrawn=withdrawn
        )

    def _report(self, now: float, exchange: Exchange, *, is_due: bool) -> None:
        """Send this node's report if it *is_due* or has changed.

        The sentinels would exchange reports endlessly if each one answered every report.
        """
        essentials = majority.essentials(self._own)
        if is_due or essentials != self._sent:
            exchange.send(self._own)
            self._sent, self._sent_at = essentials, now
        self._essentials[""] = essentials

    def _act(self, view: TrafficView) -> None:
        assert self._exchange
        instances = self._instances
        situation, settings = view.situation, instances.configuration.settings
        self._log_changes(instances.view, view)
        instances.follow(view)
        self._enforcer.act(view, self.lost_nodes.blocks())
        ban = view.judgement.bans_in_force().get(RING)
        self._ring.exclude(ban.finding.node if ban and ban.finding.node != situation.node else "")
        self._addresses.act(situation, view.judgement, settings.addresses, view.findings)
        for member in instances.members.values() if not self._own.restriction else ():
            waited = rule.waiting_time(situation, situation.node, member.agent.name)
            member.confirm(situation.now, is_needed=member.agent.name in view.judgement.to_confirm, waited=waited)
        eviction = majority.agreed(situation, WHOLE_NODE)
        if eviction and eviction.node != situation.node and not self._decisions.eviction_obstacle():
            self._decisions.evict(eviction, settings.node_ids[eviction.node])
        self._decisions.follow(situation, view.judgement)
        self._plan_probes(view, self._exchange)
        if situation.node in situation.failed_stops and not self._options.reports_only:
            self._stop_retries.retry(situation.failed_stops[situation.node], situation.now)

    def _plan_probes(self, view: TrafficView, exchange: Exchange) -> None:
        instances, planner = self._instances, self._planner
        present = {node: address for node, address in exchange.addresses.items() if node not in self._absent}
        holders = self._addresses.peers_to_test(view.situation, instances.configuration.settings.addresses)
        # If the peers have withdrawn this node, they refuse its requests on purpose. Those refusals must not count as
        # failures of the peers.
        expects_answers = not any(
            (penalty.finding.node, penalty.finding.service) == (view.situation.node, WHOLE_NODE)
            for report in view.situation.reports.values()
            for penalty in report.penalties
        )
        engines, stopped = instances.engines(), instances.stopped_engines()
        plans = dict(
            planner.for_members(view.situation, present, engines, stopped=stopped, expects_answers=expects_answers)
        )
        banned = {service: ban.finding.node for service, ban in view.judgement.bans_in_force().items()}
        plans.update(planner.for_banned(view.situation, present, engines, banned))
        plans.update(planner.for_caches(present, instances.cache_port()))
        plans.update(planner.for_addresses(holders, self._addresses.listeners if expects_answers else ()))
        self._sampler.probes.follow(plans)

    def _situation(self, now: float, exchange: Exchange) -> Situation:
        received = exchange.last_received(math.inf)
        known = {node: last.datagram.report for node, last in received.items() if node not in self._absent}
        heard = frozenset(known).intersection(exchange.reports(SILENT_AFTER))
        own = replace(
            self._own,
            instances=self._instances.reports(now),
            hears=heard,
            restriction=self._restriction(exchange, known),
            pardons=frozenset(service for service, at in self._pardons.items() if now - at < rule.WINDOW),
            holds=self._addresses.holds,
            connected=self._connected(),
            # Drop this sentinel's own votes if its last decision is old, as it is after the sentinel has stalled.
            votes=self._own.votes if now - self._decided_at <= SILENT_AFTER else (),
        )
        settings = self._instances.configuration.settings
        return Situation(
            now=now,
            node=self._cluster.known_node,
            nodes=tuple(self._peers),
            reports={self._cluster.known_node: own} | {node: known[node] for node in sorted(heard)},
            silent={node: report for node, report in known.items() if node not in heard},
            absent=self._absent,
            lost=self._lost,
            failed_stops=settings.failed_stops,
            eviction_obstacle=self._decisions.eviction_obstacle() if settings.can_fence else "fencing is disabled",
            is_ring_broken=self._ring.is_broken(),
        )

    def _connected(self) -> frozenset[int]:
        return self.lost_nodes.connected(self._blocker.attempted.lost)

    def _restriction(self, exchange: Exchange, known: Mapping[str, NodeReport]) -> str:
        if self._options.reports_only:
            return "the sentinel's parameter sick_nodes is 'report'"
        if not exchange.key:
            return "Corosync has no key, so votes could be forged"
        for node, report in known.items():
            if report.is_older_version:
                return f"the sentinel on {node} has an older version"
        settings = self._instances.configuration.settings
        resources = (self._options.instance, *self._instances.checked)
        reasons = (settings.unmanaged_reason(resource, node) for resource in resources for node in self._peers)
        return next(filter(None, reasons), "")

    def _connect(self) -> Exchange | None:
        """Open the socket for the peers once this node's name is known."""
        node, port = self._cluster.known_node, self._options.readiness_port
        if not port or node not in self._peers:
            return None
        try:
            key = read_key(self._host.files)
            exchange = Exchange(self._host.clock, key, node, _resolved(self._peers), port)
        except OSError as error:
            self._log_once(f"Readiness does not steer traffic: cannot use UDP port {port}: {error}")
            return None
        if not key:
            self._log.warning("Corosync has no key, so the peers' reports could be forged, and are ignored")
        self._links = Links(self._log, key, node)
        self._addresses = AddressKeeper(self._host, self._log, self._cluster, self._tasks)
        self._enforcer = Enforcer(
            self._cluster, self._blocker, tasks=self._tasks, instances=self._instances, exchange=exchange
        )
        self._exchange = exchange
        return exchange

    def _log_changes(self, before: TrafficView, view: TrafficView) -> None:
        known = {(each.node, each.service, each.step, each.obstacle) for each in before.findings}
        for finding in view.findings:
            if (finding.node, finding.service, finding.step, finding.obstacle) not in known:
                what = f"{finding.service} on {finding.node}" if finding.service else finding.node
                if finding.obstacle:
                    self._log.warning(f"The majority cannot {finding.step} {what}, because {finding.obstacle}")
                elif finding.step is EscalationStep.WITHDRAW:
                    self._log.warning(f"The majority withdraws {what}: {finding.evidence}")
        if before.findings and not view.findings:
            self._log.info("The majority no longer withdraws anything")

    # --- for other threads

    def start(self) -> None:
        self._thread.start()

    def is_alive(self) -> bool:
        return self._thread.is_alive()

    def wake(self) -> None:
        """Make the loop decide and report at once."""
        os.eventfd_write(self._wake_fd, 1)

    def close(self) -> None:
        """End the loop, and tell the peers that this node no longer has a sentinel."""
        self._is_closed = True
        self.wake()
        if self._thread.is_alive():
            self._thread.join()
        self._sampler.probes.follow({})
        with suppress(OSError):
            self._ring.close()
        if self._exchange:
            self._exchange.send(NodeReport(instances={}, restriction=self._own.restriction))
            self._exchange.socket.close()
            self._links.close()
            self._addresses.close()
            with suppress(OSError):
                self._enforcer.close()

    def _request(self, change: Callable[[], None]) -> None:
        self._requests.append(change)
        self.wake()

    def set_peers(self, peers: Mapping[str, str]) -> None:
        """Exchange reports with *peers* from now on. An instance that is withdrawn stays so.

        Raises OSError if a name cannot be resolved, and ValueError if this node's address has changed.
        """
        if self._exchange:
            self._exchange.set_peers(_resolved(peers))
        self._peers = peers
        self.lost_nodes.set_peers(peers)

    def set_lost(self, nodes: Collection[str]) -> None:
        """Withdraw all instances on the *nodes* that have left Corosync uncleanly, until the next call."""
        self._lost = frozenset(nodes)
        self.wake()

    def set_absent(self, nodes: Collection[str]) -> None:
        """Neither judge the *nodes* that are not in Corosync nor let them vote, until the next call."""

        def change() -> None:
            for node in self._absent.symmetric_difference(nodes) if self._exchange else ():
                assert self._exchange
                self._exchange.forget(node)
            self._absent = frozenset(nodes)

        self._request(change)

    def await_blocks(self, node_ids: frozenset[int]) -> None:
        """Wait until this node and its peers have blocked the lost nodes with these *node_ids*."""
        clock = self._host.clock
        started = clock.monotonic()
        while clock.monotonic() - started < PEER_BLOCK_TIMEOUT:
            self.wake()
            clock.sleep(PEER_POLL_INTERVAL)
            situation = self._instances.view.situation
            reports = {**situation.silent, **situation.reports}
            connected = (report.connected for node, report in reports.items() if node not in self._absent)
            if node_ids.isdisjoint(self._connected().union(*connected)):
                return
        self._log.warning(f"Not all other sentinels have blocked a lost node within {PEER_BLOCK_TIMEOUT:g} s")

    def pardon(self, service: str) -> None:
        """Ask the peers to end the ban of this node's member of *service*, except while a failed stop is retried."""
        now = self._host.clock.monotonic()
        if not self._stop_retries.may_cause_probes(now):
            self._request(lambda: self._pardons.update({service: now}))

    def clear_history(self) -> None:
        """End this sentinel's withdrawals and bans once their nodes answer in time, and forget closed decisions."""

        def change() -> None:
            self._judgement = majority.pardoned(self._judgement, self._host.clock.monotonic())
            self._decisions.clear_history()

        self._request(change)

    def ban_state(self, service: str) -> str:
        """Return "banned SECONDS", "returning" or "ok" for the start of this node's member of *service*."""
        view = self._instances.view
        own, now = view.situation.node, self._host.clock.monotonic()
        ban = view.judgement.bans.get(service)
        if ban is None or ban.finding.node != own or ban.has_returned:
            return "ok"
        if ban.ended_at is None:
            return f"banned {math.ceil(max(0.0, ban.until - now))}"
        is_pardoned = self._pardons.get(service, NEVER) >= ban.ended_at - rule.WINDOW
        return "ok" if is_pardoned else "returning"

    def document(self) -> dict[str, Any]:
        """Return the majority's part of the status as JSON data, for :mod:`quorate.admin.node.status.findings`."""
        view = self._instances.view
        situation = view.situation
        votes = [pair for report in situation.reports.values() for pair in report.stand_ins.items()]
        return {
            "held_up": rule.held_up(situation),
            "findings": [vars(finding) for finding in view.judgement.findings()],
            "decisions": self._decisions.entries,
            "late": [
                target._asdict()
                | {"request": target.request.name.lower(), "observer": observer, "seconds": lateness.seconds}
                for observer, report in situation.reports.items()
                for target, lateness in report.lateness.items()
                # No client waits for Corosync's packets.
                if lateness.is_current and target.service != RING
            ],
            "silent": sorted(situation.silent),
            "stand_ins": {
                address: stand_in.node
                for address, stand_in in votes
                if 2 * votes.count((address, stand_in)) > len(situation.nodes)
            },
        }

    def recording(self) -> dict[str, Any]:
        """See :meth:`.observe.sampler.Sampler.recording`."""
        return self._sampler.recording()


def _resolved(peers: Mapping[str, str]) -> dict[str, str]:
    return {name: lookup(address)[0] for name, address in peers.items()}
