"""The traffic loop: observe this node and its peers, let the majority's rule decide, and act on the result.

The event loop and the threads of the readiness checks share one lock, which is never held while anything can block.
"""

from __future__ import annotations

import math
import threading
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from functools import partial
from typing import TYPE_CHECKING, Any

from quorate.agents.common.clustered import Clustered
from quorate.agents.network.haproxy import Haproxy
from quorate.agents.sentinel.act import aliases
from quorate.agents.sentinel.act.address_claims import AddressClaims
from quorate.agents.sentinel.act.addresses import UnreachableNodes
from quorate.agents.sentinel.act.corosync_filter import LEASE, CorosyncFilter
from quorate.agents.sentinel.act.isolation import Isolation
from quorate.agents.sentinel.act.lost_nodes import LostNodeHandler
from quorate.agents.sentinel.act.sick_nodes import SickNodes
from quorate.agents.sentinel.background import Tasks
from quorate.agents.sentinel.decide import evidence, exclusion, majority, readiness
from quorate.agents.sentinel.decide.reports import (
    NEVER,
    NOT_READY,
    READY,
    WHOLE_NODE,
    Finding,
    NodeReport,
    Path,
    Probe,
    Reach,
    Report,
    Situation,
    Target,
)
from quorate.agents.sentinel.observe.configuration import Configuration
from quorate.agents.sentinel.observe.exchange import Exchange, Received, read_key
from quorate.agents.sentinel.observe.links import Links
from quorate.agents.sentinel.observe.members import Examiner
from quorate.agents.sentinel.observe.packet_loss import PacketLoss
from quorate.agents.sentinel.observe.probes import Probes
from quorate.agents.sentinel.observe.readiness_checks import CheckedInstance, create_agent
from quorate.agents.sentinel.options import Options
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.lib.ocf.agent import Agent, Context
from quorate.lib.ocf.daemon import Daemon
from quorate.lib.ocf.log import Log
from quorate.lib.ocf.symptoms import Cause
from quorate.lib.ocf.watch_records import WatchRecord
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import OcfError
from quorate.lib.system.addresses import lookup
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

SILENT_AFTER = 1.6
"""Seconds without a datagram after which a peer counts as silent. That only begins an investigation."""
LATE_UNTIL = 8.0
"""Seconds for which the last report of a silent peer still shows that it is starved, and what it has withdrawn."""
INVESTIGATION_TIME = 5.0
"""Seconds for which an investigation continues after its reason has ended."""
PEER_BLOCK_TIMEOUT = 8.0
"""The most seconds to wait until the peers have blocked a lost node. The brokers soon time it out by themselves."""
OLDER_PEER_BLOCK_TIME = 0.3
"""Seconds that a sentinel of version 0.3 gets for that, because it does not report it."""
PEER_POLL_INTERVAL = 0.05
STEERING_TIMEOUT = 1.0
CLAIM_RULES_INTERVAL = 10.0


@dataclass(frozen=True, kw_only=True)
class _Network:
    """The parts that need this node's name and Corosync's key."""

    exchange: Exchange
    links: Links
    packet_loss: PacketLoss
    claims: AddressClaims
    has_key: bool


class Coordinator:
    """The readiness of this node's instances and of those on its peers, and all that follows from it.

    Args:
        load: Returns the agent class for an agent name.
        options: Without peers or a readiness port, nothing is ever withdrawn, stopped or evicted.
    """

    def __init__(
        self, host: Host, log: Log, *, load: Callable[[str], type[Agent]], cluster: Cluster, options: Options
    ) -> None:
        self._host = host
        self._log = log
        self._load = load
        self._cluster = cluster
        self._options = options
        self._peers = options.peers
        self._lock = threading.RLock()
        self._tasks = Tasks(log)

        self.configuration = Configuration(host, cluster)
        self._instances: dict[str, CheckedInstance] = {}
        self._examiners: dict[str, Examiner] = {}
        self._network: _Network | None = None
        self._network_error = ""
        self._probes = Probes(host, log)
        self._probe_results: dict[Target, Probe] = {}
        self._loss: dict[str, float] = {}
        self._investigate_until = NEVER
        self._failing_peers: set[tuple[str, str]] = set()
        self._lost: frozenset[str] = frozenset()
        self._absent: frozenset[str] = frozenset()

        self._judgement = majority.Judgement(started_at=host.clock.monotonic())
        self._exclusion: exclusion.Exclusion | None = None
        self._corosync_filter = CorosyncFilter(host.files, cluster, log)
        self._logged: set[tuple[str, str, str]] = set()
        self._withdrawn: frozenset[tuple[str, str]] = frozenset()

        isolation = Isolation(options.isolated_ports, cluster, log, self._peers.values())
        self.lost_nodes = LostNodeHandler(
            self._peers,
            isolation,
            cluster,
            log,
            options.instance,
            avoid=self.set_lost,
            on_absence=self.set_absent,
            await_peers=self.await_blocks,
        )
        self._unreachable_nodes = UnreachableNodes(cluster, log)
        self._prepare_claims_at = NEVER
        self._sick_nodes = SickNodes(
            host,
            log,
            cluster=cluster,
            configuration=self.configuration,
            lost_nodes=self.lost_nodes,
            run_dir=options.run_dir,
            on_stopped=self._on_stopped,
        )

    # --- events

    def connect(self) -> int | None:
        """Open the socket for the peers once this node's name is known. Return its descriptor if it is new."""
        node = self._cluster.known_node
        port = self._options.readiness_port
        if self._network or not port or node not in self._peers:
            return None
        try:
            key = read_key(self._host.files)
            addresses = _resolved(self._peers)
            exchange = Exchange(self._host.clock, key, node, addresses, port)
        except OSError as error:
            if str(error) != self._network_error:
                self._log.error(f"Readiness does not steer traffic: cannot use UDP port {port}: {error}")
            self._network_error = str(error)
            return None
        if not key:
            # Then Corosync itself trusts the network, so this is no reason to do without steering.
            self._log.warning(f"Corosync has no key, so anyone who reaches UDP port {port} can forge readiness")
        self._network = _Network(
            exchange=exchange,
            links=Links(self._log, key, node),
            packet_loss=PacketLoss(addresses[node], self._log),
            claims=AddressClaims(self._cluster, self._log, node),
            has_key=bool(key),
        )
        return exchange.socket.fileno()

    def set_peers(self, peers: Mapping[str, str]) -> None:
        """Exchange reports with *peers* from now on. An instance that is withdrawn stays so.

        Raises OSError if a name cannot be resolved, and ValueError if this node's address has changed.
        """
        if self._network:
            addresses = _resolved(peers)
            with self._lock:
                self._network.exchange.set_peers(addresses)
        self._peers = peers
        self.lost_nodes.set_peers(peers)

    def set_lost(self, nodes: Collection[str]) -> None:
        """Withdraw all instances on the *nodes* that have left Corosync uncleanly, until the next call. Thread-safe.

        The kernel of a frozen node still accepts connections, so HAProxy's own checks would need ten seconds.
        """
        with self._lock:
            self._lost = frozenset(nodes)
            self._update_withdrawals()

    def set_absent(self, nodes: Collection[str]) -> None:
        """Neither judge the *nodes* that are not in Corosync nor let them vote, until the next call. Thread-safe."""
        with self._lock:
            if self._network:
                for node in self._absent.symmetric_difference(nodes):
                    self._network.exchange.forget(node)
            self._absent = frozenset(nodes)
            self._sick_nodes.note_absence(nodes)

    def await_blocks(self, node_ids: frozenset[int]) -> None:
        """Tell the peers that this node has blocked *node_ids*, and wait until they have too. Thread-safe."""
        self._publish()
        clock = self._host.clock
        started = clock.monotonic()
        while (waited := clock.monotonic() - started) < PEER_BLOCK_TIMEOUT:
            with self._lock:
                reports = [last.datagram.report for last in self._last_received(LATE_UNTIL).values()]
            if not any(
                report.connected & node_ids or (report.is_older_version and waited < OLDER_PEER_BLOCK_TIME)
                for report in reports
            ):
                return
            clock.sleep(PEER_POLL_INTERVAL)
        self._log.warning(f"Not all other sentinels have blocked a lost node within {PEER_BLOCK_TIMEOUT:g} s")

    def clear_history(self) -> None:
        """Forget the earlier stops and evictions of nodes that are fully back."""
        with self._lock:
            self._sick_nodes.clear_history()

    def watch(self, record: WatchRecord) -> None:
        """Begin to check the instance in *record*, if its agent has a readiness check."""
        self.forget(record.instance)
        try:
            agent = create_agent(self._host, self._log, self._load(record.agent), record)
            examined = create_agent(self._host, self._log, self._load(record.agent), record)
            examiner = Examiner(examined) if isinstance(examined, Clustered) else None
        except Exception:
            # The liveness check meets the same error, and logs it.
            return
        if not isinstance(agent, Daemon) or not agent.readiness_interval:
            return
        instance = CheckedInstance(agent, self)
        with self._lock:
            self._instances[record.instance] = instance
            if examiner:
                examiner.agent.gauges = agent.gauges
                self._examiners[record.instance] = examiner
        instance.start(self._after_check)

    def forget(self, name: str) -> None:
        """Stop checking the resource *name*."""
        with self._lock:
            self._examiners.pop(name, None)
            if name in self._instances:
                self._instances.pop(name).close()

    def receive(self) -> None:
        """Read the peers' datagrams, and act on their withdrawals and votes at once."""
        with self._lock:
            if self._network:
                self._network.exchange.receive()
            self._wake_checks()
            self._update_withdrawals()
            if self._network and any(report.votes or report.exclusion for report in self._peer_reports().values()):
                self._carry_out_votes(self._situation())
                self._exclude(self._network, self._vote_on_exclusion(self._situation()))

    def tick(self) -> None:
        """Observe, decide, tell the peers, and act."""
        self.configuration.refresh()
        if self._network is None:
            return
        with self._lock:
            self._collect_probes(self._network)
            situation = self._situation()
            self._start_observations(self._network, situation)
            situation = self._judge(situation)
            situation = self._vote_on_exclusion(situation)
            self._network.exchange.send(situation.reports[situation.node])
            self._update_withdrawals()
            self._carry_out_votes(situation)
            self._exclude(self._network, situation)
            self._place_addresses(self._network, situation)

    def close(self) -> None:
        """Stop the checks, and give the withdrawn instances their traffic back on this node."""
        with self._lock:
            instances = list(self._instances.values())
            for instance in instances:
                self.forget(instance.name)
            had_withdrawals = bool(self._withdrawn)
            self._withdrawn = frozenset()
            network = self._network
            self._network = None
        if network:
            network.exchange.send(NodeReport(instances={}, restriction=self._restriction()))
            network.exchange.socket.close()
            network.links.close()
            network.packet_loss.close()
            network.claims.close()
        if had_withdrawals:
            for instance in instances:
                self._steer(instance)

    # --- questions

    def is_investigating(self) -> bool:
        """Return whether :meth:`tick` should be called more often."""
        return self._host.clock.monotonic() < self._investigate_until

    def withdrawn_nodes(self, port: int) -> list[str]:
        """Return the nodes on which the service that listens on *port* is withdrawn."""
        with self._lock:
            services = {instance.agent.name for instance in self._instances.values() if instance.port == port}
            return sorted({node for service, node in self._withdrawn if service in services} - self._lost)

    def removable_peers(self, alias: str, port: int) -> list[str]:
        """Return the withdrawn peers whose records this node may remove from *alias*. This can wait for a second."""
        settings = self.configuration.current()
        own = self._cluster.known_node
        with self._lock:
            situation = self._situation()
            if settings.unmanaged_reason(alias, own) or not evidence.is_majority(situation.reports, situation.nodes):
                return []
            peers = [node for node in self.withdrawn_nodes(port) if node != own]
        return [node for node in peers if not settings.unmanaged_reason(alias, node)]

    def is_ready(self, name: str) -> bool:
        """Return whether the resource *name* has passed its last check on this node. Thread-safe."""
        instance = self._instances.get(name)
        return instance is not None and instance.report(self._host.clock.monotonic()).verdict.state == READY

    def is_sick(self, name: str) -> bool:
        """Return whether the resource *name* holds up its cluster from this node, and can be killed safely."""
        instance = self._instances.get(name)
        if instance is None:
            return False
        target = Target(self._cluster.known_node, instance.agent.name)
        return bool(instance.stop_reason) or target in self._judgement.dispensable

    def unmanaged_reason(self, name: str) -> str:
        """Return why the resource *name* must not be changed on this node, or "". This can wait for a second."""
        return self.configuration.current().unmanaged_reason(name, self._cluster.known_node)

    def comparable_peers(self, name: str) -> list[Report]:
        """Return the peers' reports of the resource *name* whose success would show that a failure here is our own."""
        with self._lock:
            if name not in self._instances:
                return []
            agent = self._instances[name].agent.name
            if readiness.is_failure_shared(agent, self._situation(), self._judgement):
                return []
            return [report for node, report in self._peers_of(name).items() if not self._finding_for(node, agent)]

    def outage(self, agent: str) -> str:
        """Return the service whose outage excuses the local instance of *agent* for not answering, or ""."""
        with self._lock:
            peers = [instance for report in self._peer_reports().values() for instance in report.instances.values()]
            return readiness.outage(agent, self._own_instances().values(), peers)

    def readiness_document(self) -> dict[str, Any]:
        """Return ``{node: {resource: {agent, state, reason, withdrawn, age}}}``. This node's entries also have gauges.

        ``age`` is the seconds since the successful check began, or None if the instance is not ready. An instance that
        is being examined also has ``member``, with the fields of :class:`.decide.reports.Member`.
        """
        with self._lock:
            nodes = {self._cluster.known_node: self._own_instances()}
            nodes |= {node: dict(report.instances) for node, report in self._peer_reports().items()}
            return {
                node: {name: self._describe(node, name, report) for name, report in reports.items()}
                for node, reports in nodes.items()
            }

    def majority_document(self) -> dict[str, Any]:
        """Return the services that are ``held_up``, the ``findings``, the ``decisions``, and each ``starvation``."""
        with self._lock:
            situation = self._situation()
            return {
                "held_up": evidence.held_up(situation),
                "findings": [vars(finding) for finding in self._judgement.findings],
                "decisions": self._sick_nodes.document(),
                "starvation": {node: report.starvation for node, report in situation.reports.items()},
            }

    def _describe(self, node: str, name: str, report: Report) -> dict[str, Any]:
        entry: dict[str, Any] = {
            "agent": report.agent,
            "state": report.verdict.state,
            "reason": report.verdict.reason,
            "withdrawn": report.withdrawn,
            "age": round(self._host.clock.monotonic() - report.ready_at, 3) if report.verdict.state == READY else None,
        }
        if finding := self._finding_for(node, report.agent):
            entry |= {"state": NOT_READY, "reason": finding.evidence, "withdrawn": True, "age": None}
        if report.member and report.member.examination:
            entry["member"] = asdict(report.member)
        if node == self._cluster.known_node:
            entry["gauges"] = dict(self._instances[name].agent.gauges)
        return entry

    # --- observing

    def _peer_reports(self, max_age: float | None = None) -> dict[str, NodeReport]:
        return self._network.exchange.reports(max_age) if self._network else {}

    def _last_received(self, max_age: float) -> dict[str, Received]:
        received = self._network.exchange.last_received(max_age) if self._network else {}
        return {node: last for node, last in received.items() if node not in self._absent}

    def _peers_of(self, name: str) -> dict[str, Report]:
        reports = self._peer_reports()
        return {node: report.instances[name] for node, report in reports.items() if name in report.instances}

    def _members(self) -> list[Clustered]:
        return [examiner.agent for examiner in self._examiners.values()]

    def _own_instances(self) -> dict[str, Report]:
        now = self._host.clock.monotonic()
        reports = {}
        for name, instance in self._instances.items():
            member = None
            if examiner := self._examiners.get(name):
                services = (examiner.agent.name, examiner.agent.client_service)
                wait = max(each.wait(now) for each in self._instances.values() if each.agent.name in services)
                member = examiner.member(now, instance.tracker.verdict, wait)
            reports[name] = instance.report(now, member)
        return reports

    def _restriction(self) -> str:
        if self._options.reports_only:
            return "the sentinel's parameter sick_nodes is 'report'"
        if self._network and not self._network.has_key:
            return "Corosync has no key, so votes could be forged"
        settings = self.configuration.settings
        for resource in (self._options.instance, *self._instances):
            for node in self._peers:
                if reason := settings.unmanaged_reason(resource, node):
                    return reason
        return ""

    def _situation(self) -> Situation:
        now = self._host.clock.monotonic()
        known = {node: last.datagram.report for node, last in self._last_received(math.inf).items()}
        recent = self._last_received(LATE_UNTIL)
        heard = frozenset(known).intersection(self._peer_reports(SILENT_AFTER))
        own = NodeReport(
            instances=self._own_instances(),
            probes=self._probe_results,
            loss=self._loss,
            hears=heard,
            connected=self.lost_nodes.connected,
            starvation=max((examiner.starvation(now) for examiner in self._examiners.values()), default=0.0),
            restriction=self._restriction(),
            # A sentinel that has stalled must not repeat an old vote.
            votes=self._judgement.votes if now - self._judgement.at <= SILENT_AFTER else (),
            exclusion=vote.finding if (vote := self._exclusion) and now - vote.cast_at <= SILENT_AFTER else None,
        )
        return Situation(
            now=now,
            node=self._cluster.known_node,
            nodes=tuple(self._peers),
            reports={self._cluster.known_node: own} | {node: known[node] for node in sorted(heard)},
            silent={node: report for node, report in known.items() if node not in heard},
            late=frozenset(recent) - heard,
            lagging=frozenset(node for node, last in recent.items() if last.pause > SILENT_AFTER),
            absent=self._absent,
            lost=self._lost,
            can_fence=self.configuration.settings.can_fence,
        )

    def _collect_probes(self, network: _Network) -> None:
        self._loss = network.packet_loss.measure(network.exchange.addresses, self._host.clock.monotonic())
        # A sentinel of version 0.3 does not answer the test of a link.
        peers = [node for node, report in self._peer_reports(SILENT_AFTER).items() if not report.is_older_version]
        results = self._probes.results(self._host.clock.monotonic())
        for (link, node), passes in network.links.observe(self.configuration.settings.addresses, peers).items():
            results[Target(node, link, Path.LINK)] = Probe(Reach.CONNECTED if passes else Reach.UNREACHABLE)
        # Successes matter only in comparison with a failure. Leaving them out keeps a healthy cluster's work small.
        is_needed = self.is_investigating() or any(probe.reach != Reach.CONNECTED for probe in results.values())
        self._probe_results = {
            target: probe for target, probe in results.items() if is_needed and target.node not in self._absent
        }

    def _start_observations(self, network: _Network, situation: Situation) -> None:
        addresses = {node: address for node, address in network.exchange.addresses.items() if node not in self._absent}
        proxies = [instance.agent for instance in self._instances.values() if isinstance(instance.agent, Haproxy)]
        self._probes.test_connections(situation, addresses, proxies)
        # Without a majority of witnesses, an investigation could name no node, and would only add to the load.
        has_witnesses = 2 * len(addresses) > len(situation.nodes)
        if has_witnesses and evidence.needs_investigation(situation):
            if not self.is_investigating():
                self.configuration.expire()
            self._investigate_until = situation.now + INVESTIGATION_TIME
        if self.is_investigating():
            self._probes.send_requests(situation, addresses, self._members())
            for name, examiner in self._examiners.items():
                if not self.configuration.settings.unmanaged_reason(name, situation.node):
                    examiner.examine()

    def _wake_checks(self) -> None:
        """Check now if a peer has begun to fail and waits for our evidence, or if the evidence we need has come."""
        failing = {
            (node, name)
            for node, report in self._peer_reports().items()
            for name, instance in report.instances.items()
            if instance.verdict.state == NOT_READY and not instance.withdrawn
        }
        asked = {name for _, name in failing - self._failing_peers}
        self._failing_peers = failing
        for name, instance in self._instances.items():
            tracker = instance.tracker
            is_undecided = tracker.verdict.state == NOT_READY and not tracker.withdrawn
            if name in asked:
                instance.agent.expire_cached_readiness()
            if name in asked or (is_undecided and tracker.is_outdone(self.comparable_peers(name))):
                instance.wake.set()

    # --- deciding

    def _judge(self, situation: Situation) -> Situation:
        """Update the judgement, and return *situation* with this node's new votes."""
        removed = self._sick_nodes.removed()
        has_probes = any(report.probes for report in situation.reports.values())
        if not (has_probes or removed or self._judgement.cases or self.is_investigating()):
            return situation
        self._judgement = majority.judge(situation, self._judgement, removed)
        self._log_findings()
        for node in {finding.node for finding in removed}:
            if node not in situation.nodes or majority.is_fully_back(situation, self._judgement, node):
                self._sick_nodes.close_decisions(node)
        own = replace(situation.reports[situation.node], votes=self._judgement.votes)
        return replace(situation, reports={**situation.reports, situation.node: own})

    def _vote_on_exclusion(self, situation: Situation) -> Situation:
        """Update the vote to keep a node out of Corosync, and return *situation* with it."""
        previous = self._exclusion
        vote = exclusion.updated(situation, previous, self._sick_nodes.removed())
        self._exclusion = vote if self._corosync_filter.is_usable else None
        if previous and not self._exclusion:
            self._log.info(f"This node no longer votes to keep {previous.finding.node} out of Corosync")
        if self._exclusion and not previous:
            # The blocks must begin together on all nodes.
            self._publish()
        own = replace(situation.reports[situation.node], exclusion=self._exclusion.finding if self._exclusion else None)
        return replace(situation, reports={**situation.reports, situation.node: own})

    def _log_findings(self) -> None:
        if self._logged and not self._judgement.findings:
            self._log.info("The majority no longer withdraws anything")
            self._logged.clear()
        for finding in self._judgement.findings:
            key = (finding.node, finding.service, finding.obstacle)
            if key not in self._logged:
                self._logged.add(key)
                what = f"{finding.service} on {finding.node}" if finding.service else finding.node
                limit = f". It cannot {finding.step} it, because {finding.obstacle}" if finding.obstacle else ""
                self._log.warning(f"The majority withdraws {what}: {finding.evidence}{limit}")

    def _findings_in_force(self) -> list[Finding]:
        """Return the findings, except those about a node in maintenance."""
        unmanaged_reason = partial(self.configuration.settings.unmanaged_reason, self._options.instance)
        return [finding for finding in self._judgement.findings if not unmanaged_reason(finding.node)]

    def _finding_for(self, node: str, service: str) -> Finding | None:
        findings = self._findings_in_force()
        return next((each for each in findings if each.node == node and each.service in (service, WHOLE_NODE)), None)

    # --- acting

    def _after_check(self, instance: CheckedInstance, has_changed: bool) -> None:
        if has_changed or self._failing_peers:
            self._publish()
        if instance.tracker.verdict.state == READY:
            self._steer(instance)

    def _on_stopped(self, name: str, reason: str) -> None:
        with suppress(KeyError):
            self._instances[name].stop_reason = reason
        self._publish()

    def _publish(self) -> None:
        with self._lock:
            if self._network:
                self._network.exchange.send(self._situation().reports[self._cluster.known_node])
            self._update_withdrawals()

    def _update_withdrawals(self) -> None:
        """Collect the withdrawn (service, node) pairs, and pass a change on to HAProxy and the DNS aliases."""
        all_services = self.configuration.settings.services
        withdrawn = {(service, node) for node in self._lost for service in all_services}
        for finding in self._findings_in_force():
            services = all_services if finding.service == WHOLE_NODE else [finding.service]
            withdrawn.update((service, finding.node) for service in services)
        for node, last in self._last_received(LATE_UNTIL).items():
            withdrawn.update((each.agent, node) for each in last.datagram.report.instances.values() if each.withdrawn)
        for instance in self._instances.values():
            if instance.tracker.withdrawn or instance.stop_reason:
                withdrawn.add((instance.agent.name, self._cluster.known_node))
        if withdrawn == self._withdrawn or not self._instances:
            return
        added = withdrawn - self._withdrawn
        self._withdrawn = frozenset(withdrawn)
        for instance in self._instances.values():
            if isinstance(instance.agent, Haproxy):
                instance.wake.set()
            nodes = {node for service, node in added if service == instance.agent.name}
            self._update_aliases(instance.port, nodes - self._lost)

    def _update_aliases(self, port: int, nodes: set[str]) -> None:
        """Take the newly withdrawn *nodes* out of the aliases of the service on *port*."""
        own = self._cluster.known_node
        for alias, parameters in aliases.of_service(self.configuration.settings.aliases, port).items():
            if own in nodes:
                # The monitor also updates this node's attribute. Without an interval, it ignores the health lease.
                aliases.start_action(self._cluster, alias, "monitor", parameters)
            if nodes - {own}:
                context = Context(
                    self._host, self._log, instance=alias, action="monitor", timeout=aliases.TIMEOUT, node=own
                )
                withdrawn = partial(self.removable_peers, alias, port)
                self._tasks.start(f"update {alias}", partial(aliases.remove_peers, context, parameters, withdrawn))

    def _steer(self, instance: CheckedInstance) -> None:
        if not isinstance(instance.agent, Haproxy) or self.unmanaged_reason(instance.name):
            return
        with self._lock:
            writers = [report.writer for report in self._peers_of(instance.name).values()]
        deadline = Deadline(self._host.clock, STEERING_TIMEOUT)
        services = self.configuration.settings.services
        try:
            instance.writer = instance.agent.steer_traffic(self._withdrawn, deadline, writers, services=services)
        except (HealthCheckError, OcfError) as error:
            self._log.warning(f"{instance.name}: cannot steer traffic: {error}")

    def _carry_out_votes(self, situation: Situation) -> None:
        if not situation.reports[situation.node].restriction:
            self._sick_nodes.carry_out(majority.agreed(situation), situation, self._members())

    def _exclude(self, network: _Network, situation: Situation) -> None:
        """Renew the block of the node that all others vote to keep out of Corosync."""
        task = "change the filter for Corosync"
        finding = exclusion.unanimous(situation)
        if finding and finding.node in network.exchange.addresses:
            # The lease counts from the oldest vote, so it ends on all nodes at nearly the same time.
            received = self._last_received(math.inf)
            voted_at = min((received[node].at for node in finding.witnesses if node in received), default=situation.now)
            address = network.exchange.addresses[finding.node]
            self._tasks.start(task, partial(self._corosync_filter.block, address, voted_at + LEASE))
            if finding.node in self._absent:
                self._sick_nodes.note_exclusion(finding, situation.now)
        elif self._corosync_filter.needs_upkeep():
            self._tasks.start(task, self._corosync_filter.keep_up)

    def _place_addresses(self, network: _Network, situation: Situation) -> None:
        addresses = self.configuration.settings.addresses
        if addresses and situation.now >= self._prepare_claims_at:
            self._prepare_claims_at = situation.now + CLAIM_RULES_INTERVAL
            self._tasks.start("prepare for claims of the addresses", partial(network.claims.prepare, addresses))
        if addresses and self._lost:
            self._tasks.start("claim the addresses", partial(network.claims.announce, addresses, self._lost))
        if not addresses or not evidence.is_majority(situation.reports, situation.nodes):
            return
        unreachable = {
            finding.node
            for finding in self._findings_in_force()
            if finding.service == WHOLE_NODE or finding.cause == Cause.UNREACHABLE
        }
        # A sentinel that has just started lacks the evidence that its peers may have.
        is_settled = situation.now - self._judgement.started_at >= majority.SETTLE_TIME
        reachable = set(situation.nodes) - unreachable - self._absent if is_settled else set()
        self._unreachable_nodes.update(situation.now, unreachable=unreachable - self._absent, reachable=reachable)


def _resolved(peers: Mapping[str, str]) -> dict[str, str]:
    return {name: lookup(address)[0] for name, address in peers.items()}
