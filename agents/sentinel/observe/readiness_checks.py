"""Run each watched instance's readiness check in a thread of its own, and act on the reports of all nodes.

:mod:`quorate.agents.sentinel.decide.readiness` has the rules. The threads and the event loop share one lock, which is never
held during I/O.
"""

from __future__ import annotations

import os
import threading
from contextlib import suppress
from typing import TYPE_CHECKING
from xml.etree import ElementTree

from quorate.agents.registry import SERVICE_CLASSES
from quorate.agents.sentinel.act import aliases
from quorate.agents.sentinel.decide.readiness import NOT_READY, READY, UNKNOWN, Report, Tracker, Verdict, outage
from quorate.agents.sentinel.observe import reachability
from quorate.agents.sentinel.observe.exchange import Exchange, read_key
from quorate.agents.sentinel.observe.reachability import UNREACHABLE
from quorate.lib.ocf import readiness
from quorate.lib.ocf.agent import Context
from quorate.lib.ocf.daemon import Daemon
from quorate.lib.ocf.params import Params
from quorate.lib.probes.mysql import LoginRefused
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import OcfError
from quorate.lib.redact import redact
from quorate.lib.system.addresses import lookup
from quorate.lib.system.cib import unmanaged_reason
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Mapping
    from typing import Any

    from quorate.agents.sentinel.decide.state_machine import Key
    from quorate.agents.sentinel.pacemaker import Cluster
    from quorate.lib.ocf.agent import Agent
    from quorate.lib.ocf.log import Log
    from quorate.lib.ocf.watch_records import WatchRecord
    from quorate.lib.system.host import Host

# Pacemaker rewrites this file after each change of the configuration.
CIB_FILE = "/var/lib/pacemaker/cib/cib.xml"
# Seconds until the CIB is read again in any case, because a node attribute in the status section is not in that file.
CIB_LIFETIME, CIB_RETRY = 60.0, 5.0
# The shortest pause between two checks, and the longest one while an instance is returning to service, in seconds.
MIN_PAUSE, RETURN_INTERVAL = 0.2, 1.0
# Seconds after which a check that should have ended no longer vouches for anything.
MAX_OVERRUN = 5.0
# Seconds between the tests of which peers' instances this node reaches, and for each connection.
REACH_INTERVAL, CONNECT_TIMEOUT = 2.0, 0.9
# Seconds for which the peers' views may still show the time before an instance began to work.
VIEW_DELAY = 6.0
ATTRIBUTE_TIMEOUT = 5.0


def assess(agent: Daemon) -> Verdict:
    """Run the readiness check of *agent* within its ``readiness_timeout``. An error in the check makes it unknown."""
    try:
        agent.deadline = Deadline(agent.host.clock, agent.readiness_timeout())
        agent.check_readiness(agent.deadline)
    except (readiness.Unverified, LoginRefused) as error:
        return Verdict(UNKNOWN, redact(error.reason if isinstance(error, OcfError) else error.detail))
    except HealthCheckError as error:
        return Verdict(NOT_READY, redact(error.detail))
    except OcfError as error:
        return Verdict(NOT_READY, redact(error.reason), error.kind if isinstance(error, readiness.LocalFault) else "")
    except Exception as error:
        return Verdict(UNKNOWN, redact(f"The check failed: {type(error).__name__}: {error}"))
    return Verdict(READY)


def _resolved(peers: Mapping[str, str]) -> dict[str, str]:
    return {name: lookup(address)[0] for name, address in peers.items()}


class Configuration:
    """The CIB, read again whenever its configuration has changed. Thread-safe."""

    def __init__(self, host: Host, cluster: Cluster) -> None:
        self._host = host
        self._cluster = cluster
        self._lock = threading.Lock()
        self._version: tuple[int, int] | None = None
        self._expires = 0.0
        self._cib: ElementTree.Element | None = None
        self._unmanaged: dict[str, str] = {}

    def unmanaged_reason(self, instance: str) -> str:
        """Return why *instance* must not be changed on this node, or "". An unreadable CIB is such a reason."""
        with self._lock:
            self._refresh()
            if self._cib is None:
                return "Pacemaker does not respond"
            if instance not in self._unmanaged:
                self._unmanaged[instance] = unmanaged_reason(self._cib, instance, self._cluster.known_node)
            return self._unmanaged[instance]

    def aliases(self) -> dict[str, dict[str, str]]:
        """Return the parameters of each dns-alias resource by its id."""
        with self._lock:
            return {} if self._cib is None else aliases.configured(self._cib)

    def _refresh(self) -> None:
        try:
            status = os.stat(CIB_FILE)
            version = (status.st_ino, status.st_mtime_ns)
        except OSError:
            version = None
        now = self._host.clock.monotonic()
        if version == self._version and now < self._expires:
            return
        self._version, self._unmanaged = version, {}
        try:
            self._cluster.node()
            self._cib = ElementTree.fromstring(self._cluster.query())
            # Most of the CIB is operation history, which is of no use here.
            for node in self._cib.iterfind("status/node_state"):
                for history in node.findall("lrm"):
                    node.remove(history)
        except (OSError, ElementTree.ParseError):
            self._cib = None
        self._expires = now + (CIB_RETRY if self._cib is None else CIB_LIFETIME)


class _Instance:
    """A watched instance that has a readiness check."""

    def __init__(self, record: WatchRecord, agent: Daemon, now: float) -> None:
        self.record = record
        self.agent = agent
        self.tracker = Tracker(record.agent)
        self.wake = threading.Event()
        self.valid_until = now + MAX_OVERRUN
        self.port = 0
        self.writer: str | None = ""
        self.works_since = now
        # The peers that cannot connect to it, and whether that is the only cause of its last failed check.
        self.witnesses: list[str] = []
        self.is_unreachable = False
        self.is_cut_off = False

    def report(self, now: float) -> Report:
        if now > self.valid_until:
            return Report(self.record.agent, Verdict(UNKNOWN, "The readiness check has not returned"))
        port = self.port if self.agent.ignores_empty_connections else 0
        return self.tracker.report._replace(port=port, writer=self.writer)


class Readiness:
    """The readiness of this node's instances, and of those on the *peers* (``{node: address}``).

    Args:
        load: Returns the agent class for an agent name.
        port: The UDP port of all sentinels, or 0 to exchange nothing. Then no instance is ever withdrawn.
    """

    def __init__(
        self,
        host: Host,
        log: Log,
        load: Callable[[str], type[Agent]],
        cluster: Cluster,
        peers: Mapping[str, str],
        port: int,
    ) -> None:
        self._host = host
        self._log = log
        self._load = load
        self._cluster = cluster
        self._peers = peers
        self._port = port
        self._configuration = Configuration(host, cluster)
        self._lock = threading.RLock()
        self._instances: dict[str, _Instance] = {}
        self._exchange: Exchange | None = None
        self._exchange_error = ""
        self._withdrawn: frozenset[tuple[str, str]] = frozenset()
        self._lost: frozenset[tuple[str, str]] = frozenset()
        self._failing_peers: set[tuple[str, str]] = set()
        self._view: reachability.View = {}
        # None until the first update, because an earlier sentinel may have left the node attribute behind.
        self._marked_unreachable: bool | None = None
        self._closed = threading.Event()

    # --- called by the event loop

    def connect(self) -> int | None:
        """Open the socket for the peers once this node's name is known. Return its descriptor if it is new."""
        node = self._cluster.known_node
        if self._exchange or not self._port or node not in self._peers:
            return None
        try:
            key = read_key(self._host.files)
            self._exchange = Exchange(self._host.clock, key, node, _resolved(self._peers), self._port)
        except OSError as error:
            if str(error) != self._exchange_error:
                self._log.error(f"Readiness does not steer traffic: cannot use UDP port {self._port}: {error}")
            self._exchange_error = str(error)
            return None
        if not key:
            # Then Corosync itself trusts the network, so this is no reason to do without steering.
            self._log.warning(f"Corosync has no key, so anyone who reaches UDP port {self._port} can forge readiness")
        threading.Thread(target=self._run_reachability, args=(self._exchange,), name="reach", daemon=True).start()
        return self._exchange.socket.fileno()

    def set_peers(self, peers: Mapping[str, str]) -> None:
        """Exchange reports with *peers* from now on. An instance that is withdrawn stays so.

        Raises OSError if a name cannot be resolved, and ValueError if this node's address has changed.
        """
        if self._exchange:
            addresses = _resolved(peers)
            with self._lock:
                self._exchange.set_peers(addresses)
        self._peers = peers

    def set_lost(self, nodes: Collection[str]) -> None:
        """Withdraw all instances on the lost *nodes* from this node's HAProxy, until the next call. Thread-safe.

        The kernel of a frozen node still accepts connections, so HAProxy's own checks would need ten seconds.
        """
        with self._lock:
            self._lost = frozenset((service, node) for service in SERVICE_CLASSES for node in nodes)
            self._note_withdrawals()

    def watch(self, record: WatchRecord) -> None:
        """Begin to check the instance in *record*, if its agent has a readiness check."""
        self.forget(record.instance)
        try:
            agent_class = self._load(record.agent)
            context = Context(self._host, self._log, instance=record.instance, action=readiness.ACTION, timeout=20)
            context.recurring = True
            agent = agent_class(context, Params(agent_class.parameters, record.parameters, lenient=True))
        except Exception:
            # The liveness check meets the same error, and logs it.
            return
        if isinstance(agent, Daemon) and agent.readiness_interval:
            instance = _Instance(record, agent, self._host.clock.monotonic())
            with self._lock:
                self._instances[record.instance] = instance
            threading.Thread(target=self._run, args=(instance,), name=f"{record.instance} ready", daemon=True).start()

    def forget(self, name: str) -> None:
        """Stop checking the resource *name*."""
        with self._lock:
            if instance := self._instances.pop(name, None):
                instance.wake.set()

    def on_stall(self) -> None:
        """Discard the failures that the sentinel's own stall may have caused."""
        with self._lock:
            for instance in self._instances.values():
                instance.tracker.discard_failures()

    def receive(self) -> None:
        """Read the peers' datagrams, and wake the checks whose result is now wanted."""
        with self._lock:
            if self._exchange:
                self._exchange.receive()
            reports = self._peer_reports()
            failing = {
                (node, name)
                for node, node_reports in reports.items()
                for name in node_reports
                if node_reports[name].verdict.state == NOT_READY and not node_reports[name].withdrawn
            }
            # A peer that has begun to fail waits for our evidence, and we may have got the evidence we waited for.
            asked, self._failing_peers = {name for _, name in failing - self._failing_peers}, failing
            for name, instance in self._instances.items():
                waiting = not instance.tracker.report.withdrawn and instance.tracker.is_outdone(self._peers_of(name))
                if name in asked:
                    instance.agent.expire_cached_readiness()
                if name in asked or waiting:
                    instance.wake.set()
            self._note_withdrawals()

    def tick(self) -> list[tuple[Key, str]]:
        """Send this node's reports. Return the instances to report to Pacemaker, each with the reason."""
        with self._lock:
            self._publish()
            self._note_witnesses()
            return [
                (instance.record.key, instance.tracker.report.verdict.reason)
                for instance in self._instances.values()
                if instance.tracker.needs_restart
            ]

    def close(self) -> None:
        """Stop the checks, and give the withdrawn instances their traffic back on this node."""
        self._closed.set()
        with self._lock:
            instances, self._instances = list(self._instances.values()), {}
            withdrawn, self._withdrawn = self._withdrawn, frozenset()
            self._publish()
        if withdrawn:
            for instance in instances:
                self._steer(instance, frozenset())

    def is_port_withdrawn(self, port: int) -> bool:
        """Return whether the local instance that listens on *port* is withdrawn."""
        now = self._host.clock.monotonic()
        with self._lock:
            return any(
                instance.port == port and instance.report(now).withdrawn for instance in self._instances.values()
            )

    def is_ready(self, name: str) -> bool:
        """Return whether the resource *name* has passed its last check on this node. Thread-safe."""
        instance = self._instances.get(name)
        return instance is not None and instance.report(self._host.clock.monotonic()).verdict.state == READY

    def configured_aliases(self) -> dict[str, dict[str, str]]:
        """Return the parameters of each dns-alias resource by its id. It may wait for a query of the CIB."""
        return self._configuration.aliases()

    def outage(self, agent: str) -> str:
        """Return the service whose outage excuses the local instance of *agent* for not answering, or ""."""
        with self._lock:
            peers = [report for reports in self._peer_reports().values() for report in reports.values()]
            return outage(agent, self._own_reports().values(), peers)

    def fault(self, name: str) -> str:
        """Return the kind of fault for which the resource *name* needs a restart on this node, or ""."""
        with self._lock:
            instance = self._instances.get(name)
            if instance and instance.tracker.needs_restart:
                return instance.tracker.report.verdict.fault
        return ""

    def document(self) -> dict[str, Any]:
        """Return ``{node: {resource: {agent, state, reason, withdrawn, age}}}``. This node's entries also have gauges.

        ``age`` is the seconds since the successful check began, or None if the instance is not ready.
        """
        with self._lock:
            own, now = self._cluster.known_node, self._host.clock.monotonic()
            return {
                node: {
                    name: {
                        "agent": report.agent,
                        "state": report.verdict.state,
                        "reason": report.verdict.reason,
                        "withdrawn": report.withdrawn,
                        "age": round(now - report.ready_at, 3) if report.verdict.state == READY else None,
                        **({"gauges": dict(self._instances[name].agent.gauges)} if node == own else {}),
                    }
                    for name, report in reports.items()
                }
                for node, reports in {own: self._own_reports(), **self._peer_reports()}.items()
            }

    # --- with the lock held

    def _own_reports(self) -> dict[str, Report]:
        now = self._host.clock.monotonic()
        return {name: instance.report(now) for name, instance in self._instances.items()}

    def _peer_reports(self) -> dict[str, dict[str, Report]]:
        return self._exchange.reports() if self._exchange else {}

    def _peers_of(self, name: str) -> list[Report]:
        return [reports[name] for reports in self._peer_reports().values() if name in reports]

    def _publish(self) -> None:
        if self._exchange:
            self._exchange.send(self._own_reports(), self._view)
        if self._instances:
            self._note_withdrawals()

    def _note_witnesses(self) -> None:
        views, now = self._exchange.views() if self._exchange else {}, self._host.clock.monotonic()
        views = {**views, self._cluster.known_node: self._view}
        for instance in self._instances.values():
            witnesses = reachability.witnesses(instance.record.agent, self._cluster.known_node, views)
            if witnesses != instance.witnesses and now - instance.works_since >= VIEW_DELAY:
                instance.witnesses = witnesses
                instance.wake.set()

    def _note_withdrawals(self) -> None:
        everywhere = {self._cluster.known_node: self._own_reports(), **self._peer_reports()}
        withdrawn = self._lost | frozenset(
            (report.agent, node)
            for node, reports in everywhere.items()
            for report in reports.values()
            if report.withdrawn
        )
        if withdrawn != self._withdrawn:
            self._withdrawn = withdrawn
            for instance in self._instances.values():
                if instance.agent.steers_traffic:
                    instance.wake.set()

    # --- the thread that tests the connections to the peers

    def _run_reachability(self, exchange: Exchange) -> None:
        last_error = ""
        while not self._closed.wait(REACH_INTERVAL):
            try:
                previous, self._view = self._view, self._test_connections(exchange)
                if previous != self._view:
                    with self._lock:
                        self._publish()
                self._mark_node()
            except Exception as error:
                self._view = {}
                if str(error) != last_error:
                    self._log.error(f"Cannot test the connections to the peers: {type(error).__name__}: {error}")
                last_error = str(error)

    def _test_connections(self, exchange: Exchange) -> reachability.View:
        """Return which instances this node reaches. It connects only to those for which HAProxy has no result."""
        with self._lock:
            agents = [instance.agent for instance in self._instances.values()]
            endpoints = {
                (report.agent, node): (exchange.address(node), report.port)
                for node, reports in exchange.reports().items()
                for report in reports.values()
                if report.port
            }
        view: reachability.View = {}
        for agent in agents:
            with suppress(HealthCheckError):
                view |= reachability.seen_by_proxy(agent.servers(Deadline(self._host.clock, CONNECT_TIMEOUT)))
        untested = {pair: endpoint for pair, endpoint in endpoints.items() if pair not in view}
        accepted = reachability.accepting(untested.values(), CONNECT_TIMEOUT)
        return view | {pair: endpoint in accepted for pair, endpoint in untested.items()}

    def _mark_node(self) -> None:
        """Set or delete the node attribute that the floating addresses avoid. The next call repeats a failed update."""
        with self._lock:
            unreachable = any(
                instance.is_unreachable and instance.tracker.report.withdrawn for instance in self._instances.values()
            )
        if unreachable != self._marked_unreachable:
            change = ["--update", "true"] if unreachable else ["--delete"]
            argv = ["attrd_updater", "--name", UNREACHABLE.pattern, *change]
            self._marked_unreachable = None if self._cluster.run(argv, ATTRIBUTE_TIMEOUT).rc else unreachable

    # --- the thread of one instance

    def _run(self, instance: _Instance) -> None:
        clock, agent, name = self._host.clock, instance.agent, instance.record.instance
        last_error = ""
        while self._instances.get(name) is instance:
            instance.wake.clear()
            started, interval = clock.monotonic(), agent.readiness_interval
            try:
                if self._check(instance) == READY and instance.tracker.report.withdrawn:
                    interval = min(interval, RETURN_INTERVAL)
            except Exception as error:
                # Only HAProxy's thread restores the weights while the sentinel runs, so no error may end a thread.
                if (text := redact(f"{type(error).__name__}: {error}")) != last_error:
                    self._log.error(f"{name}: the readiness checks continue after an unexpected error: {text}")
                last_error = text
            if instance.wake.wait(max(MIN_PAUSE, started + interval - clock.monotonic())):
                clock.sleep(max(0.0, started + MIN_PAUSE - clock.monotonic()))
        agent.end_readiness_checks()

    def _check(self, instance: _Instance) -> str:
        """Run one check, act on its result, and return the state that it found."""
        agent, name = instance.agent, instance.record.instance
        unmanaged = self._configuration.unmanaged_reason(name)
        with self._lock:
            peers, started = self._peers_of(name), self._host.clock.monotonic()
        verdict = Verdict(UNKNOWN, f"Not checked: {unmanaged}") if unmanaged else assess(agent)
        if unmanaged:
            # Nothing measures them now, and an old value could keep an alert firing or hide one.
            agent.gauges.clear()
        elif verdict.state == NOT_READY:
            instance.is_unreachable = False
            instance.works_since, instance.witnesses = self._host.clock.monotonic(), []
        elif witnesses := instance.witnesses:
            instance.is_unreachable = True
            verdict = Verdict(NOT_READY, f"Unreachable: {' and '.join(witnesses)} cannot connect to it")
        if agent.ignores_empty_connections:
            with suppress(OcfError, OSError):
                instance.port = (agent.listens_on() or ("", 0))[1]
        was_reported = instance.tracker.needs_restart
        if not self._record(instance, verdict, started, peers):
            return verdict.state
        if verdict.state == READY:
            self._steer(instance, self._withdrawn)
        elif was_reported and self.fault(name) == readiness.HUNG_DISK and not (instance.is_cut_off or self._lost):
            # It stalls its peers, and its stop is waiting for another action, or for a monitor that the disk holds.
            # While a node is lost, the kill could end the majority, and a restart could wait for fencing.
            agent.deadline = Deadline(self._host.clock, MAX_OVERRUN)
            agent.cut_off()
            instance.is_cut_off = True
        return verdict.state

    def _record(self, instance: _Instance, verdict: Verdict, started: float, peers: list[Report]) -> bool:
        """Add the result of a check. Return false if the instance has been stopped meanwhile."""
        agent, name, now = instance.agent, instance.record.instance, self._host.clock.monotonic()
        with self._lock:
            if self._instances.get(name) is not instance:
                return False
            before = instance.tracker.report
            instance.tracker.record(verdict, started, now, peers, self._peers_of(name))
            instance.valid_until = now + agent.readiness_interval + agent.readiness_timeout() + MAX_OVERRUN
            after = instance.tracker.report
            changed = (before.verdict.state, before.withdrawn) != (verdict.state, after.withdrawn)
            if changed or self._failing_peers:
                self._publish()
        if after.withdrawn and not before.withdrawn:
            self._log.warning(f"{name}: withdrawn from HAProxy and DNS, because only it fails: {verdict.reason}")
            self._withdraw_from_dns(instance)
        elif before.withdrawn and not after.withdrawn:
            self._log.info(f"{name}: back in service")
        elif changed and (verdict.reason or before.verdict.state == NOT_READY):
            self._log.info(f"{name}: {verdict.state}{': ' if verdict.reason else ''}{verdict.reason}")
        return True

    def _steer(self, instance: _Instance, withdrawn: frozenset[tuple[str, str]]) -> None:
        if instance.agent.steers_traffic and not self._configuration.unmanaged_reason(instance.record.instance):
            with self._lock:
                writers = [report.writer for report in self._peers_of(instance.record.instance)]
            try:
                instance.writer = instance.agent.steer_traffic(withdrawn, Deadline(self._host.clock, 1.0), writers)
            except (HealthCheckError, OcfError) as error:
                self._log.warning(f"{instance.record.instance}: cannot steer traffic: {error}")

    def _withdraw_from_dns(self, instance: _Instance) -> None:
        """Run the monitor of each alias for this instance now, instead of waiting for Pacemaker to do it.

        Only a withdrawal is hastened. An early addition could overtake a stop of the alias.
        """
        try:
            instance.port = (instance.agent.listens_on() or ("", 0))[1]
        except (OcfError, OSError):
            return
        for alias, parameters in self._configuration.aliases().items():
            if parameters.get("service_port") == str(instance.port):
                # Without an interval, the monitor ignores the health lease.
                aliases.start_action(self._cluster, alias, "monitor", parameters)
