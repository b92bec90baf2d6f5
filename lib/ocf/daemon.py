"""The base class of agents that run a daemon: its actions, their steps, and the hooks in which services differ.

A family of agents, such as ``HttpService`` or ``Clustered``, may replace an action, and then lists all steps itself.
A hook never calls ``super()``. The helpers are ``supervised`` (finds the processes), ``supervisors`` (runs them),
``startup``, ``termination``, ``backoff`` (delays the retry of a start) and ``registration`` (informs the sentinel).
"""

# A depth-0 monitor loads this module, so what it does not need is imported in the functions.
# ruff: noqa: PLC0415

from __future__ import annotations

from quorate.lib.ocf.agent import Agent
from quorate.lib.ocf.declare import ADOPTED, RUN_DIR, START_FAILED, STARTING, TIMEOUTS, WATCH_RECORD
from quorate.lib.ocf.supervised import Processes
from quorate.lib.probes.tcp import HealthCheckError, ProbeConnection, WrongParameterError
from quorate.lib.rc import DEGRADED, ERR_GENERIC, ERR_INSTALLED, NOT_RUNNING, SUCCESS, OcfError, Rc
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.process import describe

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.ocf.agent import ActionContext
    from quorate.lib.ocf.declare import Command, StateFile, UnitOverride
    from quorate.lib.ocf.liveness import Liveness
    from quorate.lib.ocf.params import Params
    from quorate.lib.ocf.registration import Registration
    from quorate.lib.ocf.startup import Startup
    from quorate.lib.system.port_block import PortBlock
    from quorate.lib.system.process import Process

# Seconds between two health checks of a starting service.
POLL_INTERVAL = 0.2
# Seconds that a start waits for a server that was started outside the agent.
EXTERNAL_SERVER_TIMEOUT = 30.0
# Seconds for terminating a service whose start is aborted. It has no state to save yet.
ABORT_TIMEOUT = 8.0
# How many lines at the end of a log are searched for the cause of a failed start.
SEARCHED_LINES = 500
# Seconds for the health check before a stop waits for open connections.
DRAIN_CHECK_TIMEOUT = 1.0
# Fraction of a stop's remaining time for the graceful handover.
HANDOVER_SHARE = 0.6
# Fraction of a stop's remaining time for its last step, which may have to start a shared server again.
CLEANUP_SHARE = 0.8


class Daemon(Agent):
    """Base class for daemon agents. Subclasses implement at least :meth:`command` and :meth:`check_health`.

    They must declare the parameters ``binary`` and ``check_timeout``. They use systemd only if they also declare
    ``supervisor`` and ``unit``.
    """

    # If None, the systemd unit runs its own command, and command() serves direct supervision only.
    unit_override: UnitOverride | None = None
    # The nice value of the systemd unit. Values below -5 can starve the APIs on a busy node.
    nice = 0
    # Whether the service has a data directory, by which servers_on_data() can recognise its processes.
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
    # Whether the service forks a process for each connection. Even an empty connection is then expensive, so the
    # sentinel and HAProxy connect less often.
    forks_per_connection = False
    # Whether the other nodes' sentinels may connect without sending a request. A database server counts such a
    # connection as an error.
    ignores_empty_connections = False
    # Seconds that a stop waits for open connections to finish.
    drain_timeout = 3.0
    # If false, port_block() is applied only during a stop.
    blocks_port_during_start = True
    # Seconds between the sentinel's calls of check_readiness(), or 0 if no proxy or DNS alias uses the result.
    readiness_interval = 0.0

    _liveness: Liveness | None = None
    _startup: Startup | None = None

    def __init__(self, context: ActionContext, params: Params) -> None:
        super().__init__(context, params)
        # The values that the last readiness check has measured, by the name of their metric.
        self.gauges: dict[str, float] = {}
        self.processes = Processes(
            context,
            params,
            user=self.service_user(),
            unit=self.unit_name(),
            unit_override=self.unit_override,
            nice=self.nice,
            helpers=self.helpers,
            wrappers=self.wrappers,
            servers_on_data=self.servers_on_data,
        )

    def _marker(self, kind: StateFile) -> str:
        """Return the path of this instance's state file *kind*."""
        return kind.path(self.context.instance)

    # --- collaborators

    @property
    def startup(self) -> Startup:
        """The helper with the steps of a start that are the same for all agents."""
        if self._startup is None:
            from quorate.lib.ocf.startup import Startup

            self._startup = Startup(self.processes)
        return self._startup

    @property
    def registration(self) -> Registration:
        """Makes the local sentinel start and stop watching the service."""
        from quorate.lib.ocf.registration import Registration

        return Registration(
            self.processes, agent=self.ocf_type(), parameters=self.params.given, run_dir=RUN_DIR, enabled=self.watched
        )

    @property
    def liveness(self) -> Liveness:
        """The results of the sentinel's checks."""
        if self._liveness is None:
            from quorate.lib.ocf.liveness import Liveness

            self._liveness = Liveness(full_check_every=self.full_check_every)
        return self._liveness

    # --- validate-all and reload-agent

    def validate(self) -> None:
        self.validate_program()
        self.validate_service()

    def validate_program(self) -> None:
        """Raise OcfError unless the binary and the supervisor can be used on this host."""
        binary = self.params.text("binary")
        if not self.runs_unit_command() and not self.host.files.executable(binary):
            raise OcfError(ERR_INSTALLED, f"{binary} is not installed on this host (parameter binary)")
        self.validate_supervisor()

    def validate_supervisor(self) -> None:
        """Raise OcfError unless the parameters ``supervisor`` and ``unit`` can be used on this host."""
        from quorate.lib.ocf.supervisors import selection

        selection.validate(self.host, self.params, self.unit_name())
        self.processes.supervisor.validate(self.deadline)

    def reloaded(self) -> None:
        self.registration.register()

    # --- start

    def start(self) -> None:
        try:
            self.adopt_or_launch()
        except (OcfError, OSError) as error:
            raise self.record_failed_start(error) from None
        self.record_successful_start()

    def adopt_or_launch(self) -> None:
        """Adopt the service if it is running, or else launch it. Wait until it is ready. Raises OcfError or OSError."""
        self.registration.unregister()
        was_recorded = self.processes.main() is not None
        if main := self.adopt_running():
            if was_recorded or not self.servers_on_data():
                self.log.info("start: the service is running already")
                self.wait_until_ready(self.deadline)
            else:
                self._wait_for_external_server(main)
            self.processes.mark_started()
            self.announce_running()
            return
        self.clear_leftovers()
        self.require_datadir_unused()
        self.startup.require_free_port(self.listens_on())
        with self.startup.preparing_files():
            self.prepare()
        block = self.port_block()
        blocks_port = block is not None and self.blocks_port_during_start and self.params.flag("block_port")
        with self.startup.port_blocked(block, enabled=blocks_port):
            self.launch()
        self.startup.finish()
        self.registration.register()

    def adopt_running(self) -> Process | None:
        """Return the main process if the service is already running, also if it was started outside the cluster."""
        main = self.processes.main() or self.adopt_unit() or self.processes.adopt_external_server()
        if main:
            self._take_over_unit_if_due()
            self.startup.skip_earlier_logs(self.command())
        return main

    def _wait_for_external_server(self, server: Process) -> None:
        try:
            self.wait_until_ready(self.deadline.within(EXTERNAL_SERVER_TIMEOUT))
        except OcfError as error:
            reason = f"Data directory is in use by {describe([server])}, started outside the cluster"
            raise OcfError(ERR_GENERIC, f"{reason}: {error.reason}") from None

    def clear_leftovers(self) -> None:
        """Terminate the processes of an earlier run. Raises OcfError if the unit runs another resource's server."""
        supervisor = self.processes.supervisor
        supervisor.require_available()
        remaining = self.processes.members()
        if remaining:
            self.log.warning(f"start: terminating leftover processes: {describe(remaining)}")
        # Stop the unit even if it has no processes, because systemd may still have a restart pending.
        if remaining or not supervisor.is_idle():
            self.terminate_processes(self.deadline)

    def require_datadir_unused(self) -> None:
        """Raise OcfError(ERR_GENERIC) if any server, including our own, is using this resource's data."""
        if users := self.data_users():
            raise OcfError(ERR_GENERIC, f"Data directory is in use by {describe(users)}: stop it first")

    def spawn(self, command: Command) -> None:
        """Run *command* and write the pid file, without waiting for the service to be ready. Raises OcfError."""
        self.require_datadir_unused()
        if not self.startup.spawn(command):
            raise self._exit_error(0)

    def wait_until_ready(self, deadline: Deadline) -> None:
        """Wait until the health check passes. Raises OcfError, quoting the service's log, on timeout or exit."""
        for _ in deadline.polls(POLL_INTERVAL):
            problem = self.startup_problem()
            if not problem:
                return
        raise self.not_ready_error(deadline, problem)

    def require_main_process(self) -> None:
        """Raise OcfError if the starting service has exited or is suspended."""
        process = self.processes.main()
        if process is None:
            raise self._exit_error(self.processes.pid())
        _require_not_suspended(process)

    def abort_start(self) -> None:
        """Terminate the processes of a start that cannot complete."""
        self.terminate(self.deadline.within(ABORT_TIMEOUT))
        self.startup.spawned = False

    def record_successful_start(self) -> None:
        """Forget earlier failures, and the retry delay that they have caused."""
        from quorate.lib.ocf import backoff

        backoff.record_successful_start(self.context)

    def record_failed_start(self, error: OcfError | OSError) -> OcfError | OSError:
        """Delay Pacemaker's retry if the start was deferred or has failed twice. Return the error to report."""
        from quorate.lib.ocf import backoff

        # Delay no retry for a manual call, which has no node name, because nothing retries a manual start.
        if self.context.node:
            try:
                has_failed_before = backoff.record_failed_start(self.context)
                if isinstance(error, backoff.StartDeferred):
                    backoff.defer_next_start(self.context, error.delay)
                elif has_failed_before and self.context.node_id and self.may_delay_start():
                    backoff.delay_next_start(self.context)
            except (OcfError, OSError) as delay_error:
                self.log.warning(f"start: cannot delay the next attempt: {delay_error}")
        try:
            directories = self.written_directories()
        except (OcfError, OSError):
            # The directories are unknown if the configuration cannot be read, which may be why the start has failed.
            directories = []
        # A service on a full or read-only file system cannot log why it has failed.
        if cause := self.startup.unwritable_file_system(directories):
            return OcfError(error.rc if isinstance(error, OcfError) else ERR_GENERIC, f"{cause}: {error}")
        return error

    def written_directories(self) -> list[str]:
        """Return the directories of the service's data, log and run-time files. Some may be empty strings."""
        files = (self.command().log, *(self.params.get(name, "") for name in ("log", "socket", "pid_file")))
        return [*self.extra_directories(), self.params.get("datadir", ""), *(path.rpartition("/")[0] for path in files)]

    def not_ready_error(self, deadline: Deadline, problem: str) -> OcfError:
        """Return the error for a service that still has *problem* when *deadline* has passed."""
        return OcfError(ERR_GENERIC, f"service not ready after {deadline.length:.0f} s: {problem}{self.log_excerpt()}")

    def _exit_error(self, pid: int) -> OcfError:
        return OcfError(ERR_GENERIC, self.startup.describe_exit(pid) + self.log_excerpt())

    def logged_error(self) -> str:
        """Return the first error that the service has logged since it was spawned, without secrets, or ""."""
        return self._read_logs()[0]

    def log_excerpt(self) -> str:
        """Return :meth:`logged_error`, or else the last log line, as a suffix for an exit reason."""
        error, last_line = self._read_logs()
        if error:
            return f": {error}"
        return f"; last log line: {last_line}" if last_line else ""

    def _read_logs(self) -> tuple[str, str]:
        output = self.processes.supervisor.output(SEARCHED_LINES)
        own_log = self.boot_log(SEARCHED_LINES)
        if not output and not own_log:
            return "", ""
        return self.startup.summarise_logs(output, own_log, self.known_secrets())

    # --- stop

    def stop(self) -> None:
        """Drain and terminate the service. Fail only if one of its processes remains: a failed stop fences the node."""
        processes = self.processes
        best_effort = processes.best_effort
        # Unregister first, so that the sentinel does not report the exit as a failure.
        is_sick = bool(best_effort("notifying the sentinel", self.registration.unregister))
        if is_sick:
            best_effort("cutting the service off", processes.cut_off)
        is_shared = best_effort("leaving a shared server", self.leave_server_running, share=HANDOVER_SHARE)
        if is_shared:
            if leftover := self.port_block():
                best_effort("unblocking the port", lambda: leftover.remove(self.deadline))
            best_effort("removing the pid file", lambda: processes.forget(self.process_markers))
            best_effort("cleaning up", lambda: self.after_stop(was_running=True))
            return
        if processes.main() is None:
            best_effort("recording an external server", processes.adopt_external_server)
        has_pid_file = processes.record() is not None
        was_running = has_pid_file or any(process.comm not in self.helpers for process in processes.members())
        best_effort("preparing the shutdown", self.before_stop, share=HANDOVER_SHARE)
        block = best_effort("finding the port", self.port_block)
        if block is not None and has_pid_file:
            best_effort("draining connections", lambda: self._drain(block, is_sick=is_sick))
        try:
            self.terminate(self.deadline)
        finally:
            if block is not None:
                best_effort("unblocking the port", lambda: block.remove(self.deadline), share=1.0)
        best_effort("removing the pid file", lambda: processes.forget(self.process_markers))
        best_effort("cleaning up", lambda: self.after_stop(was_running=was_running), share=CLEANUP_SHARE)

    def _is_serving(self, *, is_sick: bool) -> bool:
        """Return whether open connections can still finish.

        is_sick: The sentinel has found a fault, so a health check that times out does not mean overload.
        """
        try:
            self.check_health(self.deadline.within(DRAIN_CHECK_TIMEOUT))
        except HealthCheckError as error:
            # Drain an overloaded service too. Its health check times out because all workers are busy, but it has the
            # most requests to lose.
            return error.timed_out and not is_sick and self.processes.explain_timeout(self.host.clock.time())[1]
        return True

    def _drain(self, block: PortBlock, *, is_sick: bool) -> None:
        """Block new connections. Then wait for the open ones to finish, unless the service is unresponsive."""
        from quorate.lib.system.port_block import DRAIN_POLL_INTERVAL

        process = self.processes.main()
        if process is None or not self.params.flag("block_port"):
            return
        try:
            if process.stopped or not self._is_serving(is_sick=is_sick):
                return
        finally:
            # Block a failed service too. It can take long to exit, and the sentinel no longer withdraws it.
            block.apply(self.deadline.share(0.1), process.pid)
        deadline = self.deadline.within(self.drain_timeout)
        for _ in deadline.polls(DRAIN_POLL_INTERVAL):
            remaining = block.open_connections()
            if not remaining:
                return
            if not deadline.passed():
                self.close_idle_connections(deadline)
        self.log.info(f"stop: {remaining} connections were still open after {self.drain_timeout:.0f} s")

    def terminate_processes(self, deadline: Deadline, *, kill_at: Deadline | None = None) -> None:
        """Stop the unit, then send SIGTERM, and at *kill_at* SIGKILL. Raises OcfError if a process remains."""
        from quorate.lib.ocf.termination import GRACEFUL_SHARE, Termination

        processes = self.processes
        main_pid = processes.pid()
        kill_at = kill_at or deadline.share(GRACEFUL_SHARE)
        try:
            self._unless_foreign(processes.supervisor.prepare_stop(kill_at.share(0.5)))
            processes.supervisor.stop(kill_at)
        except (OcfError, OSError) as error:
            self.log.warning(f"{self.context.action}: sending signals instead: {error}")
        termination = Termination(processes)
        termination.end_service(main_pid, deadline, kill_at=kill_at)

        def end_unused_helpers() -> None:
            termination.resume_helpers()
            if not self.helpers_in_use():
                termination.end_helpers(deadline)

        if termination.remaining:
            processes.best_effort("terminating helper processes", end_unused_helpers)
        processes.best_effort("resetting the unit", lambda: processes.supervisor.clean_up(self.deadline))

    # --- monitor

    def monitor(self, depth: int) -> Rc:
        return self.monitor_service(depth)

    def monitor_service(self, depth: int) -> Rc:
        """Find the main process and check the service. Return SUCCESS or NOT_RUNNING, or raise OcfError."""
        process = self.processes.main()
        announce = self.context.probe
        if process is None:
            process = self.adopt_unit()
            if process:
                # Unregister, because the sentinel may still have the record of a previous main process.
                self.registration.unregister()
                announce = True
        process = process or self.processes.adopt_external_server() or self.processes.find_unrecorded_main()
        if process is None:
            # Remove the retry delay on a probe. A cleanup causes a probe, but does not remove the delay, which
            # crm_failcount shows even after it has expired.
            if self.context.probe and self.host.files.exists(self._marker(START_FAILED)):
                from quorate.lib.ocf.backoff import remove_delay

                remove_delay(self.context)
            return NOT_RUNNING
        # On a probe, verify that our systemd drop-in is installed. The drop-in can be missing although the pid file
        # exists, if the service was handed to another agent and back.
        self._take_over_unit_if_due(verify=self.context.probe and self.uses_systemd())
        _require_not_suspended(process)
        try:
            self.run_health_check(self.check_deadline())
        except HealthCheckError as error:
            raise self._handle_failed_check(error, process, announce=announce) from None
        self.processes.mark_started()
        if announce:
            self.announce_running()
        elif self.watched and not self.host.files.exists(self._marker(WATCH_RECORD)):
            self.registration.register()
        if depth >= 10:
            self.deep_check()
        return SUCCESS

    def _handle_failed_check(self, error: HealthCheckError, process: Process, *, announce: bool) -> OcfError:
        """Return the monitor's result for a failed health check.

        *announce* is true if a probe or an adoption has just found the service running.
        """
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
        return diagnosis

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
        self.registration.register()

    # --- the systemd unit

    def uses_systemd(self) -> bool:
        """Return whether a start would go through the systemd unit."""
        return self.processes.uses_systemd()

    def runs_unit_command(self) -> bool:
        """Return whether a start runs the unit's own command. ``validate()`` may decide to replace that command."""
        return self.processes.unit_override is None and self.uses_systemd()

    def adopt_unit(self) -> Process | None:
        """Record and return the main process of our unit, if something other than this resource has started it."""
        main = self._unless_foreign(self.processes.supervisor.find_main(self.deadline.share(0.5)))
        if main:
            self.processes.adopt(main, f"it is the main process of {self.processes.unit}", markers=(ADOPTED, STARTING))
        return main

    def _unless_foreign(self, main: Process | None) -> Process | None:
        """Return the unit's *main* process. If it is another resource's, leave the unit alone and return None."""
        if main is None:
            return None
        processes = self.processes
        compare_data = self.has_data and processes.supervisor.is_active()
        if self.belongs_to_another(main) or (
            processes.unit_override and not processes.owns(main, compare_data=compare_data)
        ):
            processes.supervisor.mark_foreign()
            return None
        return main

    def _take_over_unit_if_due(self, *, verify: bool = False) -> None:
        """Disable systemd's restarts of an adopted unit, as soon as Pacemaker manages the resource. Never raises.

        With *verify*, check the unit even if no adoption is recorded.
        """
        if verify or self.host.files.exists(self._marker(ADOPTED)):
            self.processes.best_effort("taking over the unit", self._take_over_unit)

    def _take_over_unit(self) -> None:
        supervisor = self.processes.supervisor
        if not supervisor.is_taken_over() and self._unless_foreign(supervisor.find_main(self.deadline)):
            self.host.files.write(self._marker(ADOPTED), b"")
            if not self.may_change(f"disable Restart= of {self.processes.unit}"):
                return
            supervisor.take_over(self.deadline)
        self.host.files.remove(self._marker(ADOPTED))

    # --- hooks that describe the service

    def validate_service(self) -> None:
        """Check the service's own prerequisites, after those of its family. Raises OcfError."""

    def command(self) -> Command:
        """Return the command that runs the service in the foreground."""
        raise NotImplementedError

    def service_user(self) -> str:
        """Return the account that the main process runs under."""
        return self.params.get("user", "root")

    def unit_name(self) -> str:
        """Return the systemd unit of the service."""
        return self.params.get("unit", "")

    def belongs_to_another(self, main: Process) -> bool:
        """Return whether the agent recognises the unit's *main* process as the server of another resource."""
        return False

    def listens_on(self) -> tuple[str, int] | None:
        """Return the service's TCP address, if it has one. A start fails early if another process listens there."""
        return None

    def port_block(self) -> PortBlock | None:
        """Return the port block for a service that listens before it can serve requests.

        It is applied only if the ``block_port`` parameter is true. Leftover rules are always removed.
        """
        return None

    def servers_on_data(self) -> list[Process]:
        """Return the servers that use this resource's data, whoever started them. Parameters may be invalid."""
        return []

    def data_users(self) -> list[Process]:
        """Return the processes whose use of the data directory must prevent a start."""
        return self.servers_on_data()

    def helpers_in_use(self) -> bool:
        """Return whether another program depends on the helpers. Called after the service has exited."""
        return False

    def extra_directories(self) -> list[str]:
        """Return further directories to which the service writes. A failed start reports if one is full."""
        return []

    def boot_log(self, lines: int) -> list[str]:
        """Return the last *lines* that the service has written to its own log file since it was spawned."""
        path = self.command().log
        return self.host.files.tail(path, lines, self.startup.log_offset) if path else []

    def known_secrets(self) -> list[str]:
        """Return the secrets that the service might log without any recognisable context."""
        return []

    # --- hooks of the start

    def prepare(self) -> None:
        """Create the directories and files that the service needs before it starts."""

    def launch(self) -> None:
        """Start the service and wait until it is ready."""
        self.spawn(self.command())
        if self.startup.is_block_pending and (endpoint := self.listens_on()):
            self.startup.block_port_once_listening(endpoint)
        self.wait_until_ready(self.deadline)

    def startup_problem(self) -> str:
        """Return why the service is not ready, or "" if it is ready or degraded.

        Raises OcfError if it has exited, is suspended, or will not become ready.
        """
        self.require_main_process()
        try:
            self.run_health_check(self.check_deadline())
        except HealthCheckError as error:
            return "" if self.diagnose(error).rc == DEGRADED else error.detail
        return ""

    def may_delay_start(self) -> bool:
        """Return whether the retry of a failed start can wait. It cannot if the peers need this instance to start."""
        return True

    def on_running(self) -> None:
        """Republish node attributes for a service that was found running, for example after a Pacemaker restart."""

    def mark_publish_pending(self) -> None:
        """Record that the service is running but :meth:`on_running` has not succeeded yet."""

    # --- hooks of the stop

    def leave_server_running(self) -> bool:
        """Stop this resource's part of a server that others use, and return true. On an error, the server stops."""
        return False

    def before_stop(self) -> None:
        """Prepare a graceful shutdown. An error or a timeout here is logged and does not fail the stop."""

    def close_idle_connections(self, deadline: Deadline) -> None:
        """Close connections that clients keep open between requests. Called repeatedly while a stop drains."""

    def terminate(self, deadline: Deadline) -> None:
        """Stop the service, with SIGKILL if necessary. Raises OcfError if a process remains at the deadline."""
        self.terminate_processes(deadline)

    def after_stop(self, *, was_running: bool) -> None:
        """Clean up after the service has exited. An error or a timeout here is logged and does not fail the stop."""

    # --- liveness, for the monitor and the sentinel

    def check_health(self, deadline: Deadline) -> None:
        """Send one request to the service. Raises HealthCheckError."""
        raise NotImplementedError

    def run_health_check(self, deadline: Deadline) -> None:
        """Run :meth:`check_health`. Raises HealthCheckError, also if another account's socket has answered."""
        try:
            self.check_health(deadline)
        finally:
            if self.probes_tcp_port and (endpoint := self.listens_on()):
                self.processes.require_own_listener(endpoint)

    def check_deadline(self) -> Deadline:
        """Return the deadline for one health check: ``check_timeout``, limited by the action's remaining time."""
        return self.deadline.within(self.params.seconds("check_timeout"))

    def diagnose(self, error: HealthCheckError) -> OcfError:
        """Convert a failed health check to an OCF result. Use DEGRADED if a restart cannot help."""
        return self.default_diagnosis(error)

    def default_diagnosis(self, error: HealthCheckError) -> OcfError:
        """Return DEGRADED for a wrong parameter or an overloaded host, and otherwise ERR_GENERIC."""
        if isinstance(error, WrongParameterError):
            return OcfError(DEGRADED, error.detail)
        # Accept overload as the cause of a timeout only if the check had its full time. A start needs a real answer.
        full_timeout = self.deadline.length >= self.params.seconds("check_timeout")
        if error.timed_out and full_timeout and self.context.action != "start":
            from quorate.lib.system.overload import record_timeout

            cause, tolerated = self.processes.explain_timeout(record_timeout(self.host, self._marker(TIMEOUTS)))
            if cause:
                return OcfError(DEGRADED if tolerated else ERR_GENERIC, f"{cause}: {error.detail}")
        return OcfError(ERR_GENERIC, error.detail)

    def deep_check(self) -> None:
        """Run the depth-10 checks after :meth:`check_health` has passed. Raises OcfError, possibly with DEGRADED."""

    def sentinel_check(self, deadline: Deadline) -> str:
        """Run the depth-0 health check for the sentinel and return why it failed.

        Returns "" if it passed or if a restart would not help. Local errors, such as running out of file descriptors,
        are raised.
        """
        return self.check_liveness(deadline)

    def check_liveness(self, deadline: Deadline) -> str:
        """Send a request if one is due, or else only connect. Return the cause of an urgent failure, or ""."""
        # The sentinel reuses this object, so the original action deadline has expired.
        self.deadline = deadline
        endpoint = self.listens_on()
        liveness = self.liveness
        try:
            if liveness.begin_check() or endpoint is None:
                self.run_health_check(deadline)
                liveness.healthy = True
            elif not self.forks_per_connection:
                # Only open a connection. Its success leaves liveness.healthy as the last full check has set it.
                ProbeConnection(self.host, endpoint, deadline).close()
        except HealthCheckError as error:
            liveness.healthy = False
            if self.is_failure_urgent(error):
                return error.detail
        liveness.needs_full_check = False
        return ""

    def is_failure_urgent(self, error: HealthCheckError) -> bool:
        """Return whether the sentinel reports a check that fails with *error*, instead of leaving it to the monitor."""
        return self.diagnose(error).rc != DEGRADED

    def is_healthy(self) -> bool:
        """Return whether, as of the last sentinel check, a depth-0 monitor would succeed and have no work to do."""
        return self.is_service_healthy()

    def is_service_healthy(self) -> bool:
        """Return whether the last sentinel check has passed, and no adopted unit waits to be taken over."""
        return self.liveness.healthy and not self.host.files.exists(self._marker(ADOPTED))

    # --- readiness, for the sentinel and the status

    def check_readiness(self, deadline: Deadline) -> None:
        """Do what a client does. The sentinel, the depth-10 monitor and ``quorate status`` all use this check.

        Raises:
            HealthCheckError: The service does not answer.
            OcfError: It answers, but a client would fail. :mod:`quorate.lib.ocf.readiness` has two special cases.
        """
        self.require_health(deadline)

    def require_health(self, deadline: Deadline) -> None:
        """Run the health check as a readiness check. Raises Unverified if a parameter of the check is wrong."""
        from quorate.lib.ocf.readiness import Unverified

        try:
            self.run_health_check(deadline)
        except WrongParameterError as error:
            raise Unverified(error.detail) from None

    def monitor_readiness(self) -> None:
        """Run :meth:`check_readiness` for a monitor. Raises OcfError, which is DEGRADED unless a restart can help."""
        from quorate.lib.ocf.readiness import Unverified

        try:
            self.check_readiness(self.check_deadline())
        except Unverified as error:
            self.log.info(f"{self.context.action}: {error.reason}")
        except HealthCheckError as error:
            raise OcfError(DEGRADED, f"Not ready: {error.detail}") from None

    def readiness_module(self) -> str:
        """Return the name of a module that :meth:`check_readiness` needs, or "".

        The module is imported beforehand, so that the import does not count as the service's response time.
        """
        return ""

    def expire_cached_readiness(self) -> None:
        """Make the next :meth:`check_readiness` reuse no result, because a peer has begun to fail. It does no I/O."""

    def end_readiness_checks(self) -> None:
        """Close what :meth:`check_readiness` keeps open between its calls."""

    def inspect(self) -> str:
        """Run :meth:`check_readiness`, and the checks that are too expensive for the sentinel, for ``quorate status``.

        Nothing is published or repaired. Returns the replication state, or "" if the service has none.
        """
        self.inspect_readiness()
        return ""

    def inspect_readiness(self) -> None:
        """Run :meth:`check_readiness` once, without counting the time of its imports."""
        from quorate.lib.ocf.readiness import preload

        preload(self.readiness_module())
        self.check_readiness(self.check_deadline())

    def inspect_briefly(self) -> str:
        """Like :meth:`inspect`, for an instance in which the sentinel and the monitors have found no problem.

        An agent skips the expensive checks that the sentinel and the monitors already run. After an error,
        :meth:`inspect` finds the cause.
        """
        return self.inspect()

    def blocker(self) -> str:
        """Describe what blocks some clients although the service is ready, or return "". Raises HealthCheckError."""
        return ""


def _require_not_suspended(process: Process) -> None:
    if process.stopped:
        raise OcfError(ERR_GENERIC, f"{process.comm} (pid {process.pid}) is suspended by SIGSTOP or a debugger")
