"""Shared start, stop and monitor actions for agents that run a daemon."""

from __future__ import annotations

from quorate.lib.ocf.agent import Agent
from quorate.lib.ocf.declare import RUN_DIR, START_FAILED, TIMEOUTS, WATCH_RECORD
from quorate.lib.ocf.supervised import LOG_DIR, STEP_SHARE, Processes, best_effort
from quorate.lib.probes.tcp import Connection, HealthCheckError, WrongParameterError, accepts
from quorate.lib.rc import DEGRADED, ERR_CONFIGURED, ERR_GENERIC, ERR_INSTALLED, NOT_RUNNING, SUCCESS, OcfError, Rc
from quorate.lib.system import process as processes
from quorate.lib.system.addresses import covers
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.process import PidRecord

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

    from quorate.lib.ocf.agent import Context
    from quorate.lib.ocf.declare import Command, StateFile, UnitOverride
    from quorate.lib.ocf.params import Params
    from quorate.lib.ocf.startup import Startup
    from quorate.lib.ocf.supervisors.base import Supervisor
    from quorate.lib.probes.haproxy import Server
    from quorate.lib.system.port_block import PortBlock
    from quorate.lib.system.process import Process

# Seconds for the health check that precedes the wait for open connections.
DRAIN_CHECK_TIMEOUT = 1.0
# Seconds that a start waits for a server that was started outside the agent.
EXTERNAL_SERVER_TIMEOUT = 30.0
# Fraction of a stop's remaining time for the graceful handover.
HANDOVER_SHARE = 0.6
# Seconds for listing, and for closing, the sockets of a service that is cut off.
CUT_OFF_TIMEOUT = 5.0


class Daemon(Agent):
    """Base class for daemon agents. Subclasses implement at least :meth:`command` and :meth:`check_health`.

    They must declare the parameters ``binary`` and ``check_timeout``. They use systemd only if they also declare
    ``supervisor`` and ``unit``.
    """

    # If None, the systemd unit runs its own command, and command() serves direct supervision only.
    unit_override: UnitOverride | None = None
    # Whether servers_on_data() recognises the service.
    has_data = False
    # Names of helper processes that outlive the service by design, such as epmd. They do not count as a running
    # service. A stop terminates them unless another program uses them.
    helpers: tuple[str, ...] = ()
    # Wrappers that would restart a manually started server after a stop has killed it.
    wrappers: tuple[str, ...] = ()
    # The agent's own state files that a stop removes with the pid file.
    process_markers: tuple[StateFile, ...] = ()
    # Whether check_health() connects to listens_on(), where another user's program could answer instead.
    probes_tcp_port = True
    # Whether to register the service with the local sentinel.
    watched = True
    # Every Nth sentinel check (one per second) runs check_health(); the others only open a TCP connection. Increase it
    # if the service logs each request or the check is expensive.
    full_check_every = 1
    # If true, even a bare connection is expensive, so the sentinel and HAProxy connect less often.
    forks_per_connection = False
    # Whether the other nodes' sentinels may open and close connections. A database would count them as errors.
    ignores_empty_connections = False
    # Seconds that a stop waits for open connections to finish.
    drain_timeout = 3.0
    # If false, port_block() is applied only during a stop.
    blocks_port_during_start = True
    # Seconds between the sentinel's calls of check_readiness(), or 0 if nothing is steered by the result.
    readiness_interval = 0.0
    # Whether the sentinel calls steer_traffic().
    steers_traffic = False

    # Set during a start if the addresses to block are not known until the service listens.
    _pending_block: PortBlock | None = None
    _check_count = 0
    _needs_full_check = True
    # Updated by sentinel_check().
    _healthy = False
    _startup: Startup | None = None

    def __init__(self, context: Context, params: Params) -> None:
        super().__init__(context, params)
        # The values that the last readiness check has measured, by the name of their metric.
        self.gauges: dict[str, float] = {}
        self.processes = Processes(
            context,
            lambda: self.deadline,
            user=self.service_user(),
            unit=self.unit_name(),
            helpers=self.helpers,
            wrappers=self.wrappers,
            servers_on_data=self.servers_on_data,
            create_supervisor=self._create_supervisor,
        )

    @property
    def startup(self) -> Startup:
        """The helper that spawns the service and reads its logs, which is loaded when it is first needed."""
        if self._startup is None:
            from quorate.lib.ocf.startup import Startup

            self._startup = Startup(
                self.processes,
                self.unit_name() if self.uses_systemd() else "",
                problem=self.startup_problem,
                terminate=self.terminate,
                boot_log=self.boot_log,
                data_users=self.data_users,
                known_secrets=self.known_secrets,
            )
        return self._startup

    # --- hooks for subclasses

    def command(self) -> Command:
        """Return the command that runs the service in the foreground."""
        raise NotImplementedError

    def service_user(self) -> str:
        """Return the account that the main process runs under."""
        return self.params.get("user", "root")

    def servers_on_data(self) -> list[Process]:
        """Return the servers that use this resource's data, whoever started them. Parameters may be invalid."""
        return []

    def data_users(self) -> list[Process]:
        """Return the processes whose use of the data directory must prevent a start."""
        return self.servers_on_data()

    def helpers_in_use(self) -> bool:
        """Return whether another program depends on the helpers. Called after the service has exited."""
        return False

    def known_secrets(self) -> list[str]:
        """Return the secrets that the service might log without any recognisable context."""
        return []

    def unit_name(self) -> str:
        """Return the systemd unit of the service."""
        return self.params.get("unit", "")

    def boot_log(self, lines: int) -> list[str]:
        """Return the last *lines* that the service has written to its own log file since it was spawned."""
        path = self.command().log
        return self.host.files.tail(path, lines, self.startup.log_offset) if path else []

    def written_directories(self) -> list[str]:
        """Return the directories of the service's data, log and run-time files. Empty strings are ignored."""
        files = (self.command().log, *(self.params.get(name, "") for name in ("log", "socket", "pid_file")))
        return [self.params.get("datadir", ""), *(path.rpartition("/")[0] for path in files)]

    def check_health(self, deadline: Deadline) -> None:
        """Send one request to the service. Raises HealthCheckError."""
        raise NotImplementedError

    def prepare(self) -> None:
        """Create the directories and files that the service needs before it starts."""

    def launch(self) -> None:
        """Start the service and wait until it is ready."""
        self.startup.spawn(self.command())
        if self._pending_block and (endpoint := self.listens_on()):
            self.startup.block_port_once_listening(self._pending_block, endpoint)
        self.wait_until_ready(self.deadline)

    def deep_check(self) -> None:
        """Run the depth-10 checks after :meth:`check_health` has passed. Raises OcfError, possibly with DEGRADED."""

    def diagnose(self, error: HealthCheckError) -> OcfError:
        """Convert a failed health check to an OCF result. Use DEGRADED if a restart cannot help."""
        if isinstance(error, WrongParameterError):
            return OcfError(DEGRADED, error.detail)
        # Overload does not count during a start, which needs a real answer, or in the sentinel's shortened checks.
        full_timeout = self.deadline.length >= self.params.seconds("check_timeout")
        if error.timed_out and full_timeout and self.context.action != "start":
            from quorate.lib.system.overload import record_timeout

            cause, tolerated = self.explain_timeout(record_timeout(self.host, self._marker(TIMEOUTS)))
            if cause:
                return OcfError(DEGRADED if tolerated else ERR_GENERIC, f"{cause}: {error.detail}")
        return OcfError(ERR_GENERIC, error.detail)

    def fail_start_early(self, error: HealthCheckError) -> None:
        """Raise OcfError if a starting service that fails its health check with *error* will not become ready.

        Pacemaker recovers no other resource while a start runs, so waiting for the timeout prolongs other outages.
        """

    def may_delay_start(self) -> bool:
        """Return whether the retry of a failed start can wait, because no other instance needs this one."""
        return True

    def check_readiness(self, deadline: Deadline) -> None:
        """Do what a client does. The sentinel, the depth-10 monitor and ``quorate status`` all use this check.

        Raises:
            HealthCheckError: The service does not answer.
            OcfError: It answers, but a client would fail. :mod:`quorate.lib.ocf.readiness` has two special cases.
        """
        from quorate.lib.ocf.readiness import Unverified

        try:
            self._check_health(deadline)
        except WrongParameterError as error:
            raise Unverified(error.detail) from None

    def readiness_timeout(self) -> float:
        """Return the seconds that the sentinel allows for :meth:`check_readiness`."""
        return self.params.seconds("readiness_timeout" if self.params.get("readiness_timeout", "") else "check_timeout")

    def expire_cached_readiness(self) -> None:
        """Make the next :meth:`check_readiness` reuse no result, because a peer has begun to fail. It does no I/O."""

    def end_readiness_checks(self) -> None:
        """Close what :meth:`check_readiness` keeps open between its calls."""

    def servers(self, deadline: Deadline) -> list[Server]:
        """Return a load balancer's view of the servers of all its backends. Raises HealthCheckError."""
        return []

    def steer_traffic(
        self, withdrawn: frozenset[tuple[str, str]], deadline: Deadline, writers: list[str | None] | None = None
    ) -> str | None:
        """Make a load balancer avoid exactly the *withdrawn* (agent, node) pairs. Raises HealthCheckError.

        Returns the node whose database it prefers, "" if it has not chosen, or None if it cannot prefer one.
        *writers* has these results of the other nodes, and is None without a sentinel.
        """
        return None

    def hindrance(self) -> str:
        """Return what holds up some clients although the service is ready, or "". Raises HealthCheckError."""
        return ""

    def inspect_briefly(self) -> str:
        """Like :meth:`inspect`, for an instance in which the sentinel and the monitors have found no problem.

        An agent leaves out what is expensive and covered by them. After an error, :meth:`inspect` finds the cause.
        """
        return self.inspect()

    def inspect(self) -> str:
        """Run :meth:`check_readiness`, and the checks that are too expensive for the sentinel, for ``quorate status``.

        Nothing is published or repaired. Returns the replication state, or "" if the service has none.
        """
        self.check_readiness(self.check_deadline())
        return ""

    def listens_on(self) -> tuple[str, int] | None:
        """Return the service's TCP address, if it has one. A start fails early if another process listens there."""
        return None

    def port_block(self) -> PortBlock | None:
        """Return the port block for a service that listens before it can serve requests.

        It is applied only if the ``block_port`` parameter is true. Leftover rules are always removed.
        """
        return None

    def close_idle_connections(self, deadline: Deadline) -> None:
        """Close connections that clients keep open between requests. Called repeatedly while a stop drains."""

    def on_running(self) -> None:
        """Republish node attributes for a service that was found running, for example after a Pacemaker restart."""

    def mark_publish_pending(self) -> None:
        """Record that the service is running but :meth:`on_running` has not succeeded yet."""

    def leave_server_running(self) -> bool:
        """Stop this resource's part of a server that others use, and return true. On an error, the server stops."""
        return False

    def before_stop(self) -> None:
        """Prepare a graceful shutdown. An error or a timeout here is logged and does not fail the stop."""

    def after_stop(self, *, was_running: bool) -> None:
        """Clean up after the service has exited. An error or a timeout here is logged and does not fail the stop."""

    def terminate(self, deadline: Deadline) -> None:
        """Stop the service, with SIGKILL if necessary. Raises OcfError if a process remains at the deadline."""
        self.processes.terminate(deadline, self.helpers_in_use)

    # --- the supervisor

    def uses_systemd(self) -> bool:
        """Return whether a start would go through the systemd unit."""
        from quorate.lib.system.systemd import is_booted, is_service_name

        configured = self.params.get("supervisor", "direct")
        return configured != "direct" and is_booted(self.host) and is_service_name(self.unit_name())

    def _create_supervisor(self) -> Supervisor:
        if not self.uses_systemd():
            from quorate.lib.ocf.supervisors.direct import DirectSupervisor

            return DirectSupervisor(self.context, f"{LOG_DIR}/{self.context.instance}.out")
        from quorate.lib.ocf.supervisors.systemd import SystemdSupervisor

        return SystemdSupervisor(
            self.context,
            self.unit_name(),
            override=self.unit_override,
            user=self.service_user(),
            is_ours=self._owns_unit,
        )

    def _owns_unit(self, main: Process, started: bool) -> bool:
        """Return false if the unit's *main* process belongs to another resource, or has *started* on other data."""
        from quorate.lib.system.ownership import claimed_instance

        recorded = self.processes.main()
        if self.unit_override is None or (recorded and recorded.pid == main.pid):
            return True
        if instance := claimed_instance(self.host, main.pid):
            return instance == self.context.instance
        if not (self.has_data and started):
            return True
        return any(main.pid in (server.pid, server.parent) for server in self.servers_on_data())

    def validate_supervisor(self) -> None:
        """Raise OcfError unless the parameters ``supervisor`` and ``unit`` can be used on this host."""
        from quorate.lib.system.systemd import is_booted, is_service_name

        configured = self.params.get("supervisor", "direct")
        if configured != "direct" and not is_service_name(self.unit_name()):
            raise OcfError(ERR_CONFIGURED, f"Parameter unit must name one systemd service, not '{self.unit_name()}'")
        if configured == "systemd" and not is_booted(self.host):
            raise OcfError(ERR_INSTALLED, "This host does not run systemd: set parameter supervisor to auto or direct")
        self.processes.supervisor.validate(self.deadline)

    def _take_over(self) -> None:
        # The pid file outlives the drop-in if the service was handed to another agent and back.
        if self.processes.is_take_over_pending() or (self.context.probe and self.uses_systemd()):
            self.best_effort("taking over the unit", lambda: self.processes.take_over(self.may_change))

    # --- sentinel interface

    def sentinel_check(self, deadline: Deadline) -> str:
        """Run the depth-0 health check for the sentinel and return why it failed.

        Returns "" if it passed or if a restart would not help. Local errors, such as running out of file descriptors,
        are raised.
        """
        # The sentinel reuses this object, so the original action deadline has expired.
        self.deadline = deadline
        endpoint = self.listens_on()
        full = self._needs_full_check or endpoint is None or self._check_count % self.full_check_every == 0
        self._check_count += 1
        if self.forks_per_connection and not full:
            return ""
        # After a failure or an exception, run full checks until one passes.
        self._needs_full_check = True
        problem = self._run_sentinel_check(deadline, None if full else endpoint)
        self._needs_full_check = bool(problem)
        return problem

    def is_failure_urgent(self, error: HealthCheckError) -> bool:
        """Return whether the sentinel reports a check that fails with *error*, instead of leaving it to the monitor."""
        return self.diagnose(error).rc != DEGRADED

    def is_healthy(self) -> bool:
        """Return whether, as of the last sentinel check, a depth-0 monitor would succeed and have no work to do."""
        return self._healthy and not self.processes.is_take_over_pending()

    def _run_sentinel_check(self, deadline: Deadline, endpoint: tuple[str, int] | None) -> str:
        """Only connect to *endpoint* if it is given, otherwise run the full check. Return the failure, or ""."""
        try:
            if endpoint is None:
                self._check_health(deadline)
                self._healthy = True
            else:
                # A successful connection does not override the result of the last full check.
                Connection(self.host, endpoint, deadline).close()
        except HealthCheckError as error:
            self._healthy = False
            return error.detail if self.is_failure_urgent(error) else ""
        return ""

    # --- OCF actions

    def validate(self) -> None:
        binary = self.params.text("binary")
        if (self.unit_override or not self.uses_systemd()) and not self.host.files.executable(binary):
            raise OcfError(ERR_INSTALLED, f"{binary} is not installed on this host (parameter binary)")
        self.validate_supervisor()

    def monitor(self, depth: int) -> Rc:
        process = self.processes.main()
        announce = self.context.probe
        if process is None and (process := self.processes.adopt_unit()):
            # The sentinel may still have the record of a previous main process.
            self._unregister()
            announce = True
        process = process or self.processes.adopt_external_server() or self.processes.find_unrecorded_main()
        if process is None:
            # A cleanup causes a probe. It would not remove the delay, which crm_failcount shows even after its end.
            if self.context.probe and self.host.files.exists(self._marker(START_FAILED)):
                self._remove_delay()
            return NOT_RUNNING
        self._take_over()
        _require_not_suspended(process)
        try:
            self._check_health(self.check_deadline())
        except HealthCheckError as error:
            diagnosis = self.diagnose(error)
            start_timeout = self.action_timeout("start", 0)
            if diagnosis.rc == ERR_GENERIC and self.processes.is_still_starting(process, start_timeout):
                diagnosis = OcfError(DEGRADED, f"{self.unit_name()} is still starting: {error.detail}")
            if announce and diagnosis.rc == DEGRADED:
                # Pacemaker treats a degraded resource as running, so no start will follow to publish its state or to
                # remove the port block of an interrupted start.
                self.mark_publish_pending()
                block = self.port_block()
                if block is not None:
                    block.remove(self.deadline)
            raise diagnosis from None
        self.processes.mark_started()
        if announce:
            self.announce_running()
        elif self.watched and not self.host.files.exists(self.watch_path()):
            self._register()
        if depth >= 10:
            self.deep_check()
        return SUCCESS

    def start(self) -> None:
        failed = self._marker(START_FAILED)
        try:
            self._start()
        except (OcfError, OSError) as error:
            # A manual call has no node, and nothing retries it.
            if self.context.node:
                self._back_off(failed, error)
            # A service that cannot write its log cannot say so itself.
            if obstacle := self._find_write_obstacle():
                rc = error.rc if isinstance(error, OcfError) else ERR_GENERIC
                raise OcfError(rc, f"{obstacle}: {error}") from None
            raise
        if self.host.files.exists(failed):
            self.host.files.remove(failed)
            self._remove_delay()

    def _find_write_obstacle(self) -> str:
        """Describe the first file system that the service writes to and that is full or read-only, or return ""."""
        try:
            directories = self.written_directories()
        except (OcfError, OSError):
            # The start may have failed because the configuration cannot be read.
            directories = []
        for directory in filter(None, (*directories, RUN_DIR, LOG_DIR)):
            try:
                if obstacle := self.host.files.write_obstacle(directory):
                    return f"The file system of {directory} {obstacle}"
            except OSError:
                continue
        return ""

    def _back_off(self, marker: str, cause: Exception) -> None:
        """Record a failed start in *marker*. If it was deferred or is not the first in a row, delay the next one."""
        from quorate.lib.ocf.backoff import StartDeferred, delay_next_start

        try:
            is_first = not self.host.files.exists(marker)
            if is_first:
                self.host.files.make_dir(RUN_DIR, 0o700)
                self.host.files.write(marker, b"")
            if isinstance(cause, StartDeferred):
                delay_next_start(self.context, cause.delay)
            elif not is_first and self.context.node_id and self.may_delay_start():
                delay_next_start(self.context)
        except (OcfError, OSError) as error:
            self.log.warning(f"start: cannot delay the next attempt: {error}")

    def _remove_delay(self) -> None:
        from quorate.lib.ocf.backoff import remove_delay

        try:
            if self.context.node_id:
                remove_delay(self.context)
        except OcfError as error:
            self.log.info(f"{self.context.action}: a retry delay, which expires by itself, stays in the CIB: {error}")

    def _start(self) -> None:
        self._unregister()
        if self._wait_for_running_service():
            self.processes.mark_started()
            self.announce_running()
            return
        self.processes.supervisor.require_available()
        if remaining := self.processes.members():
            self.log.warning(f"start: terminating leftover processes: {processes.describe(remaining)}")
        if remaining or not self.processes.supervisor.is_idle():
            # A unit without processes may still have a restart pending.
            self.processes.terminate(self.deadline, self.helpers_in_use)
        self.startup.require_datadir_unused()
        endpoint = self.listens_on()
        if endpoint and accepts(self.host, endpoint, 1.0):
            raise OcfError(
                ERR_GENERIC,
                f"port {endpoint[1]} on {endpoint[0]} is already in use by another process",
            )
        self.host.files.make_dir(RUN_DIR, 0o700)
        self.host.files.make_dir(LOG_DIR, 0o750)
        try:
            self.prepare()
        except KeyError as error:
            raise OcfError(ERR_INSTALLED, f"there is no such user on this host: {error}") from None
        block = self.port_block()
        if block is not None:
            block.remove(self.deadline)
        if block is None or not (self.blocks_port_during_start and self.params.flag("block_port")):
            self.launch()
        else:
            if not block.apply(self.deadline):
                self._pending_block = block
            try:
                self.launch()
            finally:
                unblocked = block.remove(self.deadline)
            if not unblocked:
                # Clients cannot connect, and the monitor would not notice because it uses the loopback interface.
                raise OcfError(
                    ERR_GENERIC, "cannot remove the port block, so clients are rejected: check 'iptables -S INPUT'"
                )
        self.processes.mark_started()
        self.processes.save_worker_uids()
        self._register()
        self.log.info(f"start: up after {self.deadline.length - self.deadline.remaining():.1f} s")

    def _wait_for_running_service(self) -> bool:
        """Return false if the service is not running. Otherwise wait until it is ready, or raise OcfError."""
        recorded = self.processes.main()
        server = recorded or self.processes.adopt_unit() or self.processes.adopt_external_server()
        if server is None:
            return False
        self._take_over()
        self.startup.skip_earlier_logs(self.command())
        if recorded or not self.servers_on_data():
            self.log.info("start: the service is running already")
            self.wait_until_ready(self.deadline)
            return True
        try:
            self.wait_until_ready(self.deadline.within(EXTERNAL_SERVER_TIMEOUT))
        except OcfError as error:
            reason = f"Data directory is in use by {processes.describe([server])}, started outside the cluster"
            raise OcfError(ERR_GENERIC, f"{reason}: {error.reason}") from None
        return True

    def stop(self) -> None:
        """Terminate the service, and fail only if one of its processes remains: a failed stop fences the node.

        Subclasses extend :meth:`before_stop` and :meth:`after_stop`, never this method.
        """
        # Unregister first, so that the sentinel does not report the exit as a failure.
        faults: list[str] = []
        self.best_effort("notifying the sentinel", lambda: faults.append(self._unregister()))
        if any(faults):
            self.best_effort("cutting the service off", self.cut_off)
        shared: list[bool] = []
        self.best_effort("leaving a shared server", lambda: shared.append(self.leave_server_running()), HANDOVER_SHARE)
        if any(shared):
            if block := self.port_block():
                self.best_effort("unblocking the port", lambda: block and block.remove(self.deadline))
            self.best_effort("removing the pid file", lambda: self.processes.forget(self.process_markers))
            return
        if self.processes.main() is None:
            self.best_effort("recording an external server", self.processes.adopt_external_server)
        record = self.processes.record()
        was_running = bool(record) or any(p.comm not in self.helpers for p in self.processes.members())
        self.best_effort("preparing the shutdown", self.before_stop, HANDOVER_SHARE)
        block = self.port_block()
        if block is not None:
            self.best_effort("draining connections", lambda: self._drain_connections(block, record, failed=any(faults)))
        try:
            self.terminate(self.deadline)
        finally:
            if block is not None:
                self.best_effort("unblocking the port", lambda: block.remove(self.deadline), 1.0)
        self.best_effort("removing the pid file", lambda: self.processes.forget(self.process_markers))
        self.best_effort("cleaning up", lambda: self.after_stop(was_running=was_running))

    def reloaded(self) -> None:
        self._register()

    # --- helpers

    def best_effort(self, description: str, step: Callable[[], object], share: float = STEP_SHARE) -> None:
        """Run *step* for at most *share* of the action's remaining time. Log any failure instead of raising it."""
        best_effort(self.context, self.deadline, description, step, share)

    def _marker(self, kind: StateFile) -> str:
        return kind.path(self.context.instance)

    def explain_timeout(self, unresponsive_since: float) -> tuple[str, bool]:
        """Return why the service has not answered since that Unix time (or ""), and whether that is only overload."""
        from quorate.lib.system.overload import explain_timeout

        return explain_timeout(self.host, self.processes.members(), unresponsive_since)

    def _check_health(self, deadline: Deadline) -> None:
        """Run the health check. Raises HealthCheckError, also if the response came from another account's socket."""
        try:
            self.check_health(deadline)
        finally:
            self._require_own_listener()

    def _require_own_listener(self) -> None:
        endpoint = self.listens_on() if self.probes_tcp_port else None
        record = self.processes.record() if endpoint else None
        if endpoint is None or record is None:
            return
        address, port = endpoint
        listeners = self.host.listeners(port)
        # The kernel prefers an exact address to the wildcard.
        owners = {listener.uid for listener in listeners if listener.address == address}
        owners = owners or {listener.uid for listener in listeners if covers(listener.address, address)}
        expected = {0, *processes.user_ids(self.host, record.pid)} if owners else set()
        if owners and not owners & expected and not owners & self.processes.uids():
            raise HealthCheckError(
                f"port {port} on {address} is held by another program (uid {min(owners)})", refused=True
            )

    def _drain_connections(self, block: PortBlock, record: PidRecord | None, *, failed: bool) -> None:
        """Block new connections and wait for the open ones to finish, unless the service is unresponsive.

        *failed* says that the sentinel has already found a fault, so that a slow answer needs no explanation.
        """
        process = processes.read_recorded_process(self.host, record) if record else None
        if process is None or process.stopped or not self.params.flag("block_port"):
            return
        try:
            self.check_health(self.deadline.within(DRAIN_CHECK_TIMEOUT))
        except HealthCheckError as error:
            # A service whose workers are all busy is slow too, and has the most requests to lose.
            if failed or not error.timed_out or not self.explain_timeout(self.host.clock.time())[1]:
                return
        block.apply(self.deadline.share(0.1), process.pid)
        deadline = self.deadline.within(self.drain_timeout)
        remaining = block.drain(deadline, self.close_idle_connections)
        if remaining:
            self.log.info(f"stop: {remaining} connections were still open after {self.drain_timeout:.0f} s")

    def announce_running(self) -> None:
        """Unblock the port, publish the state and register with the sentinel for a service that was found running."""
        block = self.port_block()
        if block is not None:
            # An interrupted start may have left its port block behind.
            block.remove(self.deadline)
        try:
            self.on_running()
        except (OcfError, HealthCheckError) as error:
            # Do not fail a working service for this: Pacemaker itself may still be starting.
            self.log.warning(f"{self.context.action}: cannot publish the running state as a node attribute: {error}")
            self.mark_publish_pending()
        self._register()

    def watch_path(self) -> str:
        """Return the path of this instance's watch record for the sentinel."""
        return self._marker(WATCH_RECORD)

    def _register(self) -> None:
        """Make the sentinel watch the running service. Never raises."""
        record = self.processes.record() if self.watched else None
        if record:
            from quorate.lib.ocf import sentinel_client

            sentinel_client.register(self, record, RUN_DIR)

    def _unregister(self) -> str:
        """Make the sentinel stop watching the service. Return "sick" if it should be killed. Never raises."""
        if not self.watched:
            return ""
        from quorate.lib.ocf import sentinel_client

        return sentinel_client.unregister(self.context, RUN_DIR)

    def require_ready(self) -> None:
        """Run :meth:`check_readiness` for a monitor. Raises OcfError, which is DEGRADED unless a restart can help."""
        from quorate.lib.ocf.readiness import Unverified

        try:
            self.check_readiness(self.check_deadline())
        except Unverified as error:
            self.log.info(f"{self.context.action}: {error.reason}")
        except HealthCheckError as error:
            raise OcfError(DEGRADED, f"Not ready: {error.detail}") from None

    def cut_off(self) -> None:
        """Kill a sick service, and close its sockets, so that its peers and clients go on without it.

        A thread in state D survives SIGKILL and keeps all sockets of its process open until the disk answers.
        """
        self.log.warning(f"{self.context.instance}: killing it, and closing its connections")
        pids, ss = [process.pid for process in self.processes.members()], ["ss", "--tcp", "--all", "--numeric"]
        # Before the kill, after which the kernel no longer shows who owns a socket.
        sockets = self.host.run([*ss, "--processes"], timeout=CUT_OFF_TIMEOUT).out.splitlines()
        for pid in pids:
            self.host.kill(pid, processes.SIGKILL)
        if own := sorted({line.split()[3] for line in sockets if any(f",pid={pid}," in line for pid in pids)}):
            sources = " or ".join(f"src {address}" for address in own)
            self.host.run([*ss, "--kill", sources], timeout=CUT_OFF_TIMEOUT)

    def check_deadline(self) -> Deadline:
        """Return the deadline for one health check: ``check_timeout``, limited by the action's remaining time."""
        return self.deadline.within(self.params.seconds("check_timeout"))

    def wait_until_ready(self, deadline: Deadline) -> None:
        """Wait until the health check passes. Raises OcfError, quoting the service's log, on timeout or exit."""
        self.startup.wait_until_ready(deadline)

    def startup_problem(self) -> str:
        """Return why the service is not ready, or "" if it is ready or degraded.

        Raises OcfError if it has exited, is suspended, or will not become ready.
        """
        process = self.processes.main()
        if process is None:
            raise self.startup.exit_error(self.processes.pid())
        _require_not_suspended(process)
        try:
            self._check_health(self.check_deadline())
        except HealthCheckError as error:
            if self.diagnose(error).rc == DEGRADED:
                return ""
            self.fail_start_early(error)
            return error.detail
        return ""


def _require_not_suspended(process: processes.Process) -> None:
    if process.stopped:
        raise OcfError(ERR_GENERIC, f"{process.comm} (pid {process.pid}) is suspended by SIGSTOP or a debugger")
