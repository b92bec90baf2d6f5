"""The sentinel's watch on the local processes, and its control socket. :mod:`.traffic_loop` runs beside it.

Health checks and failure reports run in worker threads, which post their results to the event loop in the main
thread. Only the main thread changes the state machine.
"""

from __future__ import annotations

import asyncio
import gc
import json
import math
import os
import traceback
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any

from quorate.agents.sentinel import server, status, traffic_requests
from quorate.agents.sentinel.act.health_lease import HealthLeases
from quorate.agents.sentinel.act.reporter import IncidentOutcome, OutcomeKind, Reporter
from quorate.agents.sentinel.decide.state_machine import Incident, ProcessKey, State, StateMachine
from quorate.agents.sentinel.instances import Instances
from quorate.agents.sentinel.observe.capacity import Capacity
from quorate.agents.sentinel.observe.check_scheduler import CHECK_INTERVAL, STALL_THRESHOLD, CheckScheduler
from quorate.agents.sentinel.observe.health_checks import CheckResult, HealthChecker
from quorate.agents.sentinel.observe.pid_watch import PidWatcher
from quorate.agents.sentinel.observe.pidfiles import main_process
from quorate.agents.sentinel.observe.settled_checks import SettledChecks
from quorate.agents.sentinel.options import Options
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.agents.sentinel.server import SocketInUseError
from quorate.agents.sentinel.status import ReportEntry
from quorate.agents.sentinel.traffic_loop import TrafficLoop
from quorate.lib.ocf import Log, watch_records
from quorate.lib.ocf.agent import Agent
from quorate.lib.ocf.declare import RUN_DIR, WATCH_RECORD
from quorate.lib.ocf.watch_records import InvalidRecordError, WatchRecord, is_valid_name
from quorate.lib.system import libraries
from quorate.lib.system.attributes import ENVIRONMENT
from quorate.lib.system.process import PidRecord, read_recorded_process

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

# Seconds between ticks of the event loop. Each tick scans the pid files, the record directory and the socket.
TICK_INTERVAL = 1.0
# Seconds between reloads of the records, even if the directory appears unchanged.
RELOAD_INTERVAL = 30.0
# Minimum seconds between log messages about stalls.
STALL_LOG_INTERVAL = 60.0
# Seconds to wait before reading the CIB for a non-Quorate resource, whose agent does not announce a planned stop.
# Pacemaker records the stop as pending before it begins, but the local CIB can lag by this much.
CIB_SYNC_DELAY = 0.3


class Sentinel:
    """The daemon. Call :meth:`open`, :meth:`serve` and :meth:`close` in that order.

    Args:
        load: Returns the agent class for an agent name.
        path: Search path for Pacemaker's tools.
    """

    def __init__(
        self,
        host: Host,
        log: Log,
        load: Callable[[str], type[Agent]],
        *,
        options: Options,
        path: str = ENVIRONMENT["PATH"],
    ) -> None:
        run_dir = options.run_dir
        self._has_peers = bool(options.peers)
        self._host = host
        self._log = log
        self._load = load
        self._run_dir = run_dir
        self._record_dir = WATCH_RECORD.directory(run=run_dir)
        self._socket = run_dir + watch_records.SOCKET.removeprefix(RUN_DIR)
        self._pid_files = options.pid_files
        self._metrics_port = options.metrics_port
        self._metrics_address = options.metrics_address
        self._since = host.clock.time()
        self._machine = StateMachine()
        self._watched: dict[str, WatchRecord] = {}
        self._entries: deque[ReportEntry] = deque(maxlen=status.MAX_REPORTS)
        # Messages from the worker threads.
        self._inbox: deque[CheckResult | IncidentOutcome] = deque()
        self._loop = asyncio.new_event_loop()
        self._loop.set_exception_handler(self._on_loop_error)
        self._pid_watcher = PidWatcher(host, self._loop, self._on_exit)
        self._cluster = Cluster(path)
        self._scheduler = CheckScheduler(host.clock, self._post_check)
        self._instances = Instances(host, log, load=load, cluster=self._cluster)
        self._traffic = TrafficLoop(host, log, instances=self._instances, cluster=self._cluster, options=options)
        self._capacity = Capacity(host, log, load)
        self._reporter = Reporter(self._cluster, log, is_current=self._is_current, on_outcome=self._post)
        self._leases = HealthLeases(host, run_dir)
        self._instance = options.instance
        self._control: asyncio.Task[None] | None = None
        self._metrics: asyncio.Task[None] | None = None
        self._tick_at = math.inf
        self._socket_id = (0, 0)
        self._record_dir_id = (0, 0, 0)
        self._reload_at = 0.0
        self._rejected: dict[str, str] = {}
        self._logged_errors: set[str] = set()
        self._stall_logged_at = float("-inf")
        self._failed = False

    # --- lifecycle

    def open(self) -> None:
        """Create the runtime directories and listen. Raises OSError, or SocketInUseError if another sentinel runs."""
        self._make_directories()
        self._open_control_socket()
        if self._metrics_port:
            self._open_metrics_port()

    def _open_metrics_port(self) -> None:
        """Serve the metrics. An error is only logged, because the detection of failures does not depend on them."""
        try:
            # Neither a sentinel without metrics nor the build of the manual pages needs prometheus_client.
            from quorate.agents.sentinel.metrics import Metrics  # noqa: PLC0415

            listener = server.listen_tcp(self._metrics_address, self._metrics_port)
        except ImportError as error:
            self._log.error(f"Metrics disabled: {libraries.explain(error) or error}")
            return
        except OSError as error:
            self._log.error(f"Metrics disabled: cannot listen on port {self._metrics_port}: {error.strerror}")
            return

        def page() -> str:
            backup = self._instances.configuration.settings.last_backup
            return Metrics(
                status=self._document(),
                report_counts=self._machine.counts,
                readings=[*self._capacity.readings(self._watched.values()), *backup],
            ).render()

        self._metrics = self._loop.create_task(
            server.serve(listener, server.has_http_headers, partial(server.http, page=page))
        )

    def request_stop(self, *_: object) -> None:
        """Make :meth:`serve` return. Safe to use as a signal handler."""
        self._loop.call_soon_threadsafe(self._loop.stop)

    def serve(self) -> int:
        """Run the event loop until shutdown and return the exit status."""
        self._reporter.start()
        SettledChecks(self._host, self._log, self._cluster, self._leases).start(self._instances.configuration)
        if self._has_peers:
            self._traffic.lost_nodes.start()
        self._scan(self._host.clock.monotonic())
        self._traffic.start()
        # Objects created during startup are permanent, so exclude them from garbage collection.
        gc.collect()
        gc.freeze()
        self._schedule_tick()
        self._loop.run_forever()
        return 1 if self._failed else 0

    def close(self) -> None:
        """Remove firewall rules, health leases and the control socket."""
        self._leases.close()
        self._traffic.close()
        self._instances.close()
        if _identity(self._socket) == self._socket_id:
            self._host.files.remove(self._socket)

    # --- event handlers

    def _schedule_tick(self) -> None:
        self._tick_at = self._host.clock.monotonic() + TICK_INTERVAL
        self._loop.call_later(TICK_INTERVAL, self._tick)

    def _tick(self) -> None:
        try:
            self._drain_inbox()
        finally:
            self._schedule_tick()
        now = self._host.clock.monotonic()
        self._machine.tick(now)
        self._flush_decisions()
        self._scan(now)

    def _on_loop_error(self, _: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        error = context.get("exception")
        details = "".join(traceback.format_exception(error)) if error else context["message"]
        self._log_once(f"Unexpected error in the event loop\n{details}")

    def _scan(self, now: float) -> None:
        """Poll the socket path, the records and the pid files for changes, and renew the leases."""
        if self._socket_id != _identity(self._socket):
            self._restore_socket()
        if self._record_dir_id != _identity_and_time(self._record_dir) or now >= self._reload_at:
            self._reload_records(now)
        for instance, path in self._pid_files.items():
            known = self._watched.get(instance)
            if known is not None and known.agent:
                # A Quorate agent's record takes precedence over the pid file.
                continue
            process = main_process(self._host, path)
            if process is not None:
                self._watch(WatchRecord(instance, agent="", pid=process.pid, start=process.start, parameters={}), now)
        if self._instance and self._worker_problem() is None and self._socket_id == _identity(self._socket):
            self._leases.grant(self._instance, TICK_INTERVAL)
        self._leases.renew()

    def _on_stall(self, now: float) -> None:
        self._machine.on_stall(now)
        if now - self._stall_logged_at > STALL_LOG_INTERVAL:
            self._stall_logged_at = now
            self._log.info("The sentinel was paused or starved of CPU; discarding recent failed health checks")

    def _worker_problem(self) -> str | None:
        """Describe a worker thread that has exited, or return None if all are running."""
        if not self._traffic.is_alive():
            return "the traffic loop has exited"
        return None if self._reporter.is_alive() else "the failure reporting thread has exited"

    def _on_exit(self, key: ProcessKey) -> None:
        self._machine.on_exit(key, self._host.clock.monotonic())
        self._instances.note_exit(key.instance)
        self._leases.revoke(key.instance)
        self._scheduler.remove(key.instance)
        self._flush_decisions()

    # --- messages from worker threads

    def _post(self, item: IncidentOutcome) -> None:
        """Queue a message and wake the event loop. Called from worker threads."""
        self._inbox.append(item)
        self._loop.call_soon_threadsafe(self._drain_inbox)

    def _post_check(self, result: CheckResult) -> None:
        """Queue a check result from a worker thread. Wake the event loop unless a healthy instance stayed healthy."""
        self._inbox.append(result)
        tracked = self._machine.instances.get(result.key.instance)
        if not result.healthy or tracked is None or tracked.failed_checks or tracked.left_to_monitors:
            self._loop.call_soon_threadsafe(self._drain_inbox)

    def _drain_inbox(self) -> None:
        now = self._host.clock.monotonic()
        if now > self._tick_at + STALL_THRESHOLD:
            self._on_stall(now)
        while self._inbox:
            item = self._inbox.popleft()
            if isinstance(item, IncidentOutcome):
                self._on_outcome(item, now)
            elif item.gone:
                known = self._watched.get(item.key.instance)
                if known is not None and ProcessKey.of(known) == item.key:
                    self._pid_watcher.drop(item.key)
                    self._on_exit(item.key)
            else:
                self._machine.on_check(
                    item.key, item.started, now, item.detail, timed_out=item.timed_out, check_timeout=item.check_timeout
                )
                self._update_lease(item, now)
        self._flush_decisions()

    def _update_lease(self, result: CheckResult, now: float) -> None:
        instance = result.key.instance
        tracked = self._machine.instances.get(result.key.instance)
        if tracked is None or tracked.key != result.key:
            return
        if result.healthy and self._machine.state(instance, now) == State.ALIVE:
            self._leases.grant(instance, CHECK_INTERVAL + result.check_timeout + STALL_THRESHOLD)
        else:
            self._leases.revoke(instance)

    def _on_outcome(self, outcome: IncidentOutcome, now: float) -> None:
        incident = outcome.incident
        instance = outcome.incident.key.instance
        entry = next((other for other in self._entries if other.incident is incident), None)
        summary = outcome.kind if not outcome.reason else f"{outcome.kind}: {outcome.reason}"
        repeated = entry is not None and entry.outcome == summary
        if entry is not None:
            entry.outcome = summary
        if outcome.kind == OutcomeKind.REPORTED:
            self._machine.on_reported(incident, now)
            known = self._watched.get(instance)
            if known is not None and ProcessKey.of(known) == incident.key:
                self._scheduler.remove(instance)
            self._log.warning(f"{instance}: {incident.reason}; reported to Pacemaker after {now - incident.at:.3f} s")
        elif outcome.kind == OutcomeKind.CANCELLED:
            self._machine.on_cancelled(incident)
        elif outcome.kind == OutcomeKind.FAILED:
            self._machine.on_report_failed(incident, now)
            if not repeated:
                self._log.error(f"{instance}: {incident.reason}, but reporting to Pacemaker failed: {outcome.reason}")
        else:
            self._machine.on_suppressed(incident, now, retry=outcome.retry)
            if not repeated:
                self._log.info(f"{instance}: {incident.reason}; not reported to Pacemaker: {outcome.reason}")

    def _flush_decisions(self) -> None:
        """Pass the state machine's pending incidents to the reporter and its notices to the log."""
        machine = self._machine
        while machine.reports:
            incident = machine.reports.pop(0)
            if self._uses_pid_file(incident.key.instance):
                self._loop.call_later(CIB_SYNC_DELAY, self._reporter.put, incident)
            else:
                self._reporter.put(incident)
            if all(entry.incident is not incident for entry in self._entries):
                self._entries.append(ReportEntry(self._host.clock.time(), incident))
        while machine.notices:
            self._log.warning(machine.notices.pop(0))

    def _is_current(self, incident: Incident) -> bool:
        """Return whether the record or pid file still refers to the failed process. Called from the reporter thread.

        For a process exit, also confirm that the process is really gone.
        """
        instance = incident.key.instance
        failed = PidRecord(incident.key.pid, incident.key.start)
        if incident.exited and read_recorded_process(self._host, failed) is not None:
            return False
        if self._uses_pid_file(instance):
            process = main_process(self._host, self._pid_files[instance])
            return process is None or ProcessKey(instance, process.pid, process.start) == incident.key
        try:
            record = watch_records.read(self._record_dir, instance)
        except InvalidRecordError:
            return False
        return record is not None and ProcessKey.of(record) == incident.key

    def _uses_pid_file(self, instance: str) -> bool:
        """Return whether *instance* is watched only through a pid file, without a Quorate agent."""
        known = self._watched.get(instance)
        return instance in self._pid_files and known is not None and not known.agent

    # --- watch records

    def _watch(self, record: WatchRecord, now: float) -> None:
        known = self._watched.get(record.instance)
        if known is not None and known.fields == record.fields:
            return
        self._watched[record.instance] = record
        key = ProcessKey.of(record)
        is_new = self._machine.watch(key, now)
        if is_new:
            if known is not None:
                self._pid_watcher.drop(ProcessKey.of(known))
            self._scheduler.remove(record.instance)
            try:
                if not self._pid_watcher.add(key):
                    self._on_exit(key)
            except OSError as error:
                self._log.warning(f"{record.instance}: only a check or a monitor will notice an exit: {error}")
        tracked = self._machine.instances[record.instance]
        if record.agent and not tracked.dead and not tracked.reported:
            self._scheduler.add(
                HealthChecker(self._host, self._log, load=self._load, watched=record, is_ready=self._instances.is_ready)
            )
            self._instances.watch(record)

    def _forget(self, instance: str) -> None:
        known = self._watched.pop(instance, None)
        if known is not None:
            self._pid_watcher.drop(ProcessKey.of(known))
            self._scheduler.remove(instance)
        self._machine.forget(instance)
        self._instances.forget(instance)
        self._leases.revoke(instance)

    def _load_record(self, instance: str, now: float) -> None:
        try:
            record = watch_records.read(self._record_dir, instance)
        except InvalidRecordError as error:
            self._log_rejected(instance, error.reason)
            record = None
        else:
            self._rejected.pop(instance, None)
        if record is not None:
            self._watch(record, now)
        elif not self._uses_pid_file(instance):
            self._forget(instance)

    def _reload_records(self, now: float) -> None:
        """Reload all records and apply additions, changes and removals."""
        self._record_dir_id = _identity_and_time(self._record_dir)
        self._reload_at = now + RELOAD_INTERVAL
        try:
            records, rejected = watch_records.read_all(self._record_dir)
        except InvalidRecordError as error:
            records = {}
            rejected = {self._record_dir: error.reason}
        except OSError as error:
            records = {}
            rejected = {self._record_dir: f"cannot be read: {error.strerror}"}
        for name, reason in rejected.items():
            self._log_rejected(name, reason)
        self._rejected = rejected
        for instance in list(self._watched):
            if instance not in records and not self._uses_pid_file(instance):
                self._forget(instance)
        for record in records.values():
            self._watch(record, now)

    def _log_rejected(self, name: str, reason: str) -> None:
        if self._rejected.get(name) != reason:
            self._rejected[name] = reason
            self._log.error(f"Watch record {name} {reason}: ignoring it")

    # --- runtime directory and control socket

    def _make_directories(self) -> None:
        self._host.files.make_dir(self._run_dir, 0o700)
        self._host.files.make_dir(self._record_dir, 0o700)
        self._leases.open()

    def _open_control_socket(self) -> None:
        listener = server.listen_unix(self._socket)
        self._socket_id = _identity(self._socket)
        self._control = self._loop.create_task(server.serve(listener, server.has_line, self._handle_request))

    def _restore_socket(self) -> None:
        """Recreate the control socket after it or its directory was deleted. Shut down if another sentinel owns it."""
        try:
            self._make_directories()
            previous = self._control
            self._open_control_socket()
            if previous is not None:
                previous.cancel()
            self._log.warning(f"{self._socket} was deleted and has been recreated")
        except SocketInUseError:
            self._log.error(f"Exiting: another sentinel is listening on {self._socket}")
            self.request_stop()
            self._failed = True
        except OSError as error:
            self._log_once(f"{self._socket} was deleted and cannot be recreated: {error.strerror}")

    def _log_once(self, message: str) -> None:
        if message not in self._logged_errors and len(self._logged_errors) < 100:
            self._logged_errors.add(message)
            self._log.error(message)

    # --- control requests

    def _handle_request(self, request: bytes) -> bytes:
        now = self._host.clock.monotonic()
        args = request.split(b"\n", 1)[0].decode("ascii").split(" ") if request.isascii() else []
        match args:
            case ["ping"]:
                # Fail the ping if a worker thread has failed, so that Pacemaker restarts the sentinel.
                problem = self._worker_problem()
                reply = "pong" if problem is None else f"error: {problem}"
            case ["status"]:
                reply = json.dumps(self._document())
            case ["watch" | "forget", instance] if not is_valid_name(instance):
                reply = "error: invalid resource id"
            case ["watch", instance]:
                self._load_record(instance, now)
                reply = "ok"
            case ["forget", instance]:
                reply = "ok sick" if self._instances.is_sick(instance) else "ok"
                self._forget(instance)
            case ["peers", *pairs] if all(all(pair.partition("=")) for pair in pairs):
                return self._set_peers(dict(pair.split("=", 1) for pair in pairs))
            case _:
                reply = traffic_requests.answer(args, self._instances, self._traffic) or (
                    "error: expected ping, status, samples, clear-history, port|withdrawn PORT, "
                    "outage|ban|pardon AGENT, peers NODE=ADDRESS..., or ready|watch|forget ID"
                )
        return f"{reply}\n".encode()

    def _set_peers(self, peers: dict[str, str]) -> bytes:
        """Replace the peers and return the reply. After an error, the agent restarts the daemon."""
        if bool(peers) != self._has_peers:
            return b"error: the options for peers apply only at a start\n"
        try:
            self._traffic.set_peers(peers)
        except (OSError, ValueError) as error:
            return f"error: {error}\n".encode()
        if self._has_peers:
            self._log.info(f"The peers are now {', '.join(peers)}")
        return b"ok\n"

    def _document(self) -> dict[str, Any]:
        # Handle the queued results first, so that the status includes successful checks, which do not wake the event
        # loop.
        self._drain_inbox()
        document = status.document(
            self._machine,
            {instance: record.agent for instance, record in self._watched.items()},
            self._entries,
            now=self._host.clock.monotonic(),
            pid=os.getpid(),
            node=self._cluster.known_node,
            since=self._since,
            readiness=self._instances.document(),
        )
        return document | {"majority": self._traffic.document()}


def _identity(path: str) -> tuple[int, int]:
    try:
        info = os.lstat(path)
    except OSError:
        return (0, 0)
    return info.st_dev, info.st_ino


def _identity_and_time(path: str) -> tuple[int, int, int]:
    try:
        info = os.lstat(path)
    except OSError:
        return (0, 0, 0)
    return info.st_dev, info.st_ino, info.st_mtime_ns
