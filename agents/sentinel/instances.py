"""Run the readiness checks of this node's services, and pass withdrawals on to HAProxy and the DNS aliases.

The checks run in threads of their own, and read the traffic loop's latest :class:`TrafficView`. So no lock is needed.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from dataclasses import asdict, dataclass, field
from functools import partial
from typing import TYPE_CHECKING, Any

from quorate.agents.common.clustered import Clustered
from quorate.agents.common.engine import Engine, Request
from quorate.agents.network.haproxy import Haproxy
from quorate.agents.network.memcached import Memcached
from quorate.agents.sentinel.act import aliases
from quorate.agents.sentinel.background import LogOnce, Tasks
from quorate.agents.sentinel.decide import readiness
from quorate.agents.sentinel.decide.majority import Judgement
from quorate.agents.sentinel.decide.reports import (
    NOT_READY,
    READY,
    WHOLE_NODE,
    InstanceReport,
    MajorityFinding,
    NodeReport,
    Situation,
    Target,
    is_majority,
)
from quorate.agents.sentinel.observe.configuration import Configuration
from quorate.agents.sentinel.observe.members import LocalMember
from quorate.agents.sentinel.observe.readiness_checks import CheckedInstance
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.lib.ocf import Log
from quorate.lib.ocf.agent import ActionContext, Agent
from quorate.lib.ocf.daemon import Daemon
from quorate.lib.ocf.readiness import ACTION
from quorate.lib.ocf.watch_records import WatchRecord
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import OcfError
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

STEERING_TIMEOUT = 1.0


@dataclass(frozen=True, kw_only=True)
class TrafficView:
    """The result of one turn of the traffic loop.

    Attributes:
        peers: The peers' reports that are at most a few seconds old.
        findings: The findings of *judgement*, except those about a node in maintenance.
        withdrawn: The (service, node) pairs that get no traffic, for any reason.
    """

    situation: Situation = field(default_factory=lambda: Situation(now=0.0, node="", nodes=(), reports={}))
    judgement: Judgement = field(default_factory=lambda: Judgement(started_at=0.0))
    peers: Mapping[str, NodeReport] = field(default_factory=dict)
    findings: Collection[MajorityFinding] = ()
    withdrawn: frozenset[tuple[str, str]] = frozenset()

    def finding_for(self, node: str, service: str) -> MajorityFinding | None:
        return next(
            (each for each in self.findings if each.node == node and each.service in (service, WHOLE_NODE)), None
        )


class Instances:
    """The instances that have a readiness check. The mappings are replaced, and never changed, so any thread may read.

    Args:
        load: Returns the agent class for an agent name.

    Attributes:
        on_change: Is called, from any thread, when the peers should get a new report at once.
    """

    def __init__(self, host: Host, log: Log, *, load: Callable[[str], type[Agent]], cluster: Cluster) -> None:
        self.configuration = Configuration(host, log, cluster)
        self.on_change: Callable[[], None] = lambda: None
        self.view = TrafficView()
        self.checked: Mapping[str, CheckedInstance] = {}
        self.members: Mapping[str, LocalMember] = {}
        self._last_engines: Mapping[str, Engine] = {}
        self._caches: Mapping[str, int] = {}
        self._host = host
        self._log = log
        self._log_once = LogOnce(log.error)
        self._load = load
        self._cluster = cluster
        self._tasks = Tasks(log)
        self._failing_peers: set[tuple[str, str]] = set()

    def create_agent(self, record: WatchRecord, action: str) -> Agent | None:
        """Return a new agent for *record*, or log why there is none. Each thread needs its own, for the deadline."""
        context = ActionContext(
            self._host, self._log, instance=record.instance, action=action, timeout=20, recurring=action == ACTION
        )
        try:
            return self._load(record.agent).create(context, record.parameters)
        except Exception as error:
            self._log_once(f"{record.instance}: cannot run health checks, watching only the process: {error!r}")
            return None

    # --- events

    def watch(self, record: WatchRecord) -> None:
        """Begin to check the instance in *record*, if its agent has a readiness check.

        Raises RuntimeError if no thread can start.
        """
        name = record.instance
        self.forget(name)
        agent = self.create_agent(record, ACTION)
        if isinstance(agent, Memcached):
            self._caches = {**self._caches, name: agent.params.number("port")}
        if not isinstance(agent, Daemon) or not agent.readiness_interval:
            return
        instance = CheckedInstance(agent, self)
        self.checked = {**self.checked, name: instance}
        second = self.create_agent(record, ACTION)
        if isinstance(second, Clustered):
            second.gauges = agent.gauges
            self.members = {**self.members, name: LocalMember(second, lambda: self.on_change())}  # noqa: PLW0108
        instance.start(self._after_check)

    def forget(self, name: str) -> None:
        """Stop checking the resource *name*."""
        self.note_exit(name)
        self._caches = {other: port for other, port in self._caches.items() if other != name}
        if instance := self.checked.get(name):
            self.checked = {other: each for other, each in self.checked.items() if other != name}
            instance.close()
            self.on_change()

    def note_exit(self, name: str) -> None:
        """Record that the process of the resource *name* has exited. It then no longer counts as a member."""
        self.members = {other: member for other, member in self.members.items() if other != name}

    def follow(self, view: TrafficView) -> None:
        """Take the traffic loop's new *view*, and pass changed withdrawals on to HAProxy and the DNS aliases."""
        previous, self.view = self.view, view
        self._wake_checks()
        if view.withdrawn == previous.withdrawn:
            return
        for instance in self.checked.values():
            if isinstance(instance.agent, Haproxy):
                instance.wake.set()
            added = {node for service, node in view.withdrawn - previous.withdrawn if service == instance.agent.name}
            self._update_aliases(instance.port, added - view.situation.lost)

    def kill_member(self, finding: MajorityFinding) -> None:
        """Kill the local member that the peers have cut off. It has outdated data, and cannot shut down cleanly."""
        for name, member in self.members.items():
            instance = self.checked.get(name)
            if instance and member.agent.name == finding.service and not instance.stop_reason:
                instance.stop_reason = f"Cut off by {' and '.join(finding.witnesses)}: {finding.evidence}"
                if not self._tasks.start(f"kill {name}", member.kill):
                    instance.stop_reason = ""

    def close(self) -> None:
        """Stop the checks, and give the withdrawn instances their traffic back on this node."""
        instances = list(self.checked.values())
        for instance in instances:
            self.forget(instance.name)
        had_withdrawals, self.view = bool(self.view.withdrawn), TrafficView()
        for instance in instances if had_withdrawals else ():
            self._steer(instance)

    # --- for the traffic loop

    def reports(self, now: float) -> dict[str, InstanceReport]:
        """Return the reports for the peers by resource id."""
        members = self.members
        return {
            name: each.report(now, members[name].report(now) if name in members else None)
            for name, each in self.checked.items()
        }

    def engines(self) -> dict[str, Engine]:
        """Return the engines of the running members by service."""
        checked = self.checked
        running = (member for name, member in self.members.items() if name in checked and not checked[name].stop_reason)
        return {member.agent.name: member.engine for member in running if member.engine}

    def stopped_engines(self) -> dict[str, Engine]:
        """Return the last engine of each member that has run on this node, and no longer does."""
        running = self.engines()
        return {service: engine for service, engine in self._last_engines.items() if service not in running}

    def own_delays(self, now: float) -> dict[Target, float]:
        """Return how late the readiness checks of the members and of the proxy are."""
        delays = {
            instance.agent.name: instance.delay(now)
            for name, instance in self.checked.items()
            if name in self.members or isinstance(instance.agent, Haproxy)
        }
        own = self._cluster.known_node
        return {
            Target(own, service, Request.OWN_CHECK): delay for service, delay in delays.items() if delay is not None
        }

    def cache_port(self) -> int:
        """Return the port of the local memcached, or 0."""
        return min(self._caches.values(), default=0)

    def proxy_socket(self) -> str:
        """Return the admin socket of the local HAProxy, or ""."""
        proxies = (instance.agent for instance in self.checked.values() if isinstance(instance.agent, Haproxy))
        return next((proxy.params.text("socket") for proxy in proxies), "")

    # --- questions

    def withdrawn_nodes(self, port: int) -> list[str]:
        """Return the nodes on which the service that listens on *port* is withdrawn."""
        services = {instance.agent.name for instance in self.checked.values() if instance.port == port}
        return sorted({node for service, node in self.view.withdrawn if service in services} - self.view.situation.lost)

    def removable_peers(self, alias: str, port: int) -> list[str]:
        """Return the withdrawn peers whose DNS records this node may remove from *alias*.

        This call can block for a second while the CIB is read.
        """
        settings = self.configuration.current()
        own = self._cluster.known_node
        if settings.unmanaged_reason(alias, own) or not is_majority(
            self.view.situation.reports, self.view.situation.nodes
        ):
            return []
        return [
            node for node in self.withdrawn_nodes(port) if node != own and not settings.unmanaged_reason(alias, node)
        ]

    def is_ready(self, name: str) -> bool:
        """Return whether the resource *name* has passed its last check on this node."""
        instance = self.checked.get(name)
        return instance is not None and instance.report(self._host.clock.monotonic()).verdict.state == READY

    def is_sick(self, name: str) -> bool:
        """Return whether the peers have cut off the resource *name*, so that its stop should kill it."""
        instance = self.checked.get(name)
        return instance is not None and bool(instance.stop_reason)

    def unmanaged_reason(self, name: str) -> str:
        """Return why the resource *name* must not be changed on this node, or "".

        This call can block for a second while the CIB is read.
        """
        return self.configuration.current().unmanaged_reason(name, self._cluster.known_node)

    def comparable_peers(self, name: str) -> list[InstanceReport]:
        """Return the peers' reports of the resource *name* that can show whether a failure is specific to this node."""
        view, instance = self.view, self.checked.get(name)
        if instance is None or readiness.is_failure_shared(instance.agent.name, view.situation, view.judgement):
            return []
        return [report for node, report in self._peers_of(name).items() if not view.finding_for(node, report.agent)]

    def outage(self, agent: str) -> str:
        """Return the service whose outage explains why the local instance of *agent* does not answer, or ""."""
        peers = [instance for report in self.view.peers.values() for instance in report.instances.values()]
        return readiness.outage(agent, self.reports(self._host.clock.monotonic()).values(), peers)

    def document(self) -> dict[str, Any]:
        """Return ``{node: {resource: {agent, state, reason, withdrawn, age}}}``. This node's entries also have gauges.

        ``age`` is the seconds since the successful check began, or None if the instance is not ready. A member that has
        just confirmed its data also has ``member``, with the fields of :class:`.decide.reports.Member`.
        """
        now = self._host.clock.monotonic()
        nodes = {self._cluster.known_node: self.reports(now)} | {
            node: dict(each.instances) for node, each in self.view.peers.items()
        }
        return {
            node: {name: self._describe(node, name, report, now) for name, report in reports.items()}
            for node, reports in nodes.items()
        }

    def _describe(self, node: str, name: str, report: InstanceReport, now: float) -> dict[str, Any]:
        entry: dict[str, Any] = {
            "agent": report.agent,
            "state": report.verdict.state,
            "reason": report.verdict.reason,
            "withdrawn": report.withdrawn or (report.agent, node) in self.view.withdrawn,
            "age": round(now - report.ready_at, 3) if report.verdict.state == READY else None,
        }
        if finding := self.view.finding_for(node, report.agent):
            entry |= {"state": NOT_READY, "reason": finding.evidence, "withdrawn": True, "age": None}
        if report.member and report.member.confirmation:
            entry["member"] = asdict(report.member)
        if node == self._cluster.known_node and name in self.checked:
            entry["gauges"] = dict(self.checked[name].agent.gauges)
        return entry

    def _peers_of(self, name: str) -> dict[str, InstanceReport]:
        return {node: report.instances[name] for node, report in self.view.peers.items() if name in report.instances}

    # --- acting

    def _wake_checks(self) -> None:
        """Run a local readiness check at once if a withdrawal depends on its result.

        That is so if the same resource has begun to fail on a peer, or if it fails here and a peer has since passed its
        check.
        """
        failing = {
            (node, name)
            for node, report in self.view.peers.items()
            for name, instance in report.instances.items()
            if instance.verdict.state == NOT_READY and not instance.withdrawn
        }
        asked = {name for _, name in failing - self._failing_peers}
        self._failing_peers = failing
        for name, instance in self.checked.items():
            tracker = instance.tracker
            is_undecided = tracker.verdict.state == NOT_READY and not tracker.withdrawn
            if name in asked:
                instance.agent.expire_cached_readiness()
            if name in asked or (is_undecided and tracker.is_outdone(self.comparable_peers(name))):
                instance.wake.set()

    def _after_check(self, instance: CheckedInstance, has_changed: bool) -> None:
        if member := self.members.get(instance.name):
            member.refresh()
            if member.engine:
                self._last_engines = {**self._last_engines, member.agent.name: member.engine}
        # A peer whose instance fails waits for the result of the same check here.
        if has_changed or any(name == instance.name for _, name in self._failing_peers):
            self.on_change()
        if instance.tracker.verdict.state == READY:
            self._steer(instance)

    def _update_aliases(self, port: int, nodes: set[str]) -> None:
        """Take the newly withdrawn *nodes* out of the aliases of the service on *port*."""
        own = self._cluster.known_node
        for alias, parameters in aliases.of_service(self.configuration.settings.aliases, port).items():
            if own in nodes:
                # Run the alias's monitor, which removes this node's records and updates this node's attribute. A
                # monitor without an interval is not skipped because of a health lease.
                aliases.start_action(self._cluster, alias, "monitor", parameters)
            if nodes - {own}:
                context = ActionContext(
                    self._host, self._log, instance=alias, action="monitor", timeout=aliases.TIMEOUT, node=own
                )
                withdrawn = partial(self.removable_peers, alias, port)
                self._tasks.start(f"update {alias}", partial(aliases.remove_peers, context, parameters, withdrawn))

    def _steer(self, instance: CheckedInstance) -> None:
        if not isinstance(instance.agent, Haproxy) or self.unmanaged_reason(instance.name):
            return
        writers = [report.writer for report in self._peers_of(instance.name).values()]
        deadline = Deadline(self._host.clock, STEERING_TIMEOUT)
        services = self.configuration.settings.services
        try:
            instance.writer = instance.agent.steer_traffic(self.view.withdrawn, deadline, writers, services=services)
        except (HealthCheckError, OcfError) as error:
            self._log.warning(f"{instance.name}: cannot steer traffic: {error}")
