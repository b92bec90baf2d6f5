"""Shared start, stop and monitor actions for agents that run a daemon."""

from __future__ import annotations

from quorate.lib.ocf.declare import RUN_DIR, START_FAILED, TIMEOUTS, WATCH_RECORD
from quorate.lib.ocf.supervised import LOG_DIR, Supervised
from quorate.lib.probes.tcp import Connection, HealthCheckError, accepts
from quorate.lib.rc import DEGRADED, ERR_ARGS, ERR_GENERIC, ERR_INSTALLED, NOT_RUNNING, SUCCESS, OcfError, Rc
from quorate.lib.system import process as processes
from quorate.lib.system.addresses import covers
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.process import PidRecord

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.system.port_block import PortBlock

# Seconds for the health check that precedes the wait for open connections.
DRAIN_CHECK_TIMEOUT = 1.0
POLL_INTERVAL = 0.2
# Seconds between checks for the first listening socket of a service. Clients that connect meanwhile are not rejected.
LISTEN_POLL_INTERVAL = 0.01
# Seconds that a start waits for a server that was started outside the agent.
EXTERNAL_SERVER_TIMEOUT = 30.0
# Fraction of a stop's remaining time for the graceful handover.
HANDOVER_SHARE = 0.6


class Daemon(Supervised):
    """Base class for daemon agents. Subclasses implement at least :meth:`command` and :meth:`check_health`."""

    # Every subclass must declare this parameter and check_timeout.
    binary_parameter = "binary"
    # Whether check_health() connects to listens_on(), where another user's program could answer instead.
    probes_tcp_port = True
    # Whether to register the service with the local sentinel.
    watched = True
    # If true, a timeout or error response may be caused by a backend such as the database. The sentinel's check then
    # fails only on a refused connection and leaves other errors to the monitor.
    errors_may_come_from_backend = False
    # Every Nth sentinel check (one per second) runs check_health(); the others only open a TCP connection. Increase it
    # if the service logs each request or the check is expensive.
    full_check_every = 1
    # If true, even a bare connection is expensive, so the sentinel and HAProxy connect less often.
    forks_per_connection = False
    # Seconds that a stop waits for open connections to finish.
    drain_timeout = 3.0
    # If false, port_block() is applied only during a stop.
    blocks_port_during_start = True

    # Set during a start if the addresses to block are not known until the service listens.
    _pending_block: PortBlock | None = None
    _check_count = 0
    _needs_full_check = True
    # Updated by sentinel_check().
    _healthy = False

    # --- hooks for subclasses

    def check_health(self, deadline: Deadline) -> None:
        """Send one request to the service. Raises HealthCheckError."""
        raise NotImplementedError

    def prepare(self) -> None:
        """Create the directories and files that the service needs before it starts."""

    def launch(self) -> None:
        """Start the service and wait until it is ready."""
        self.spawn(self.command())
        self._block_port_once_listening()
        self.wait_until_ready(self.deadline)

    def deep_check(self) -> None:
        """Run the depth-10 checks after :meth:`check_health` has passed. Raises OcfError, possibly with DEGRADED."""

    def diagnose(self, error: HealthCheckError) -> OcfError:
        """Convert a failed health check to an OCF result. Use DEGRADED if a restart cannot help."""
        # Overload does not count during a start, which needs a real answer, or in the sentinel's shortened checks.
        full_timeout = self.deadline.length >= self.params.seconds("check_timeout")
        if error.timed_out and full_timeout and self.context.action != "start":
            from quorate.lib.system.overload import record_timeout

            if overload := self.describe_overload(record_timeout(self.host, self._marker(TIMEOUTS))):
                return OcfError(DEGRADED, f"{overload}: {error.detail}")
        return OcfError(ERR_GENERIC, error.detail)

    def fail_start_early(self, error: HealthCheckError) -> None:
        """Raise OcfError if a starting service that fails its health check with *error* will not become ready.

        Pacemaker recovers no other resource while a start runs, so waiting for the timeout prolongs other outages.
        """

    def may_delay_start(self) -> bool:
        """Return whether the retry of a failed start can wait, because no other instance needs this one."""
        return True

    def inspect(self) -> str:
        """Check the service as a client would, for ``quorate status``. Publish and repair nothing.

        Returns:
            The replication state, or "" if the service has none.

        Raises:
            HealthCheckError: The service does not answer.
            OcfError: It answers, but clients may fail.
        """
        self._check_health(self.check_deadline())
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

    def is_healthy(self) -> bool:
        """Return whether, as of the last sentinel check, a depth-0 monitor would succeed and have no work to do."""
        return self._healthy and not self._is_take_over_pending()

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
            if not error.refused and self.errors_may_come_from_backend:
                return ""
            if self.diagnose(error).rc == DEGRADED:
                return ""
            return error.detail
        return ""

    # --- OCF actions

    def validate(self) -> None:
        binary = self.params.text(self.binary_parameter)
        if (self.unit_override or not self.uses_systemd()) and not self.host.files.executable(binary):
            raise OcfError(ERR_INSTALLED, f"{binary} is not installed on this host (parameter {self.binary_parameter})")
        super().validate()

    def require_files(self, *parameters: str) -> None:
        """Raise OcfError(ERR_ARGS) if a file named by one of *parameters* does not exist."""
        for name in parameters:
            path = self.params.text(name)
            if not self.host.files.exists(path):
                raise OcfError(ERR_ARGS, f"{path} does not exist on this host (parameter {name})")

    def monitor(self, depth: int) -> Rc:
        process = self.main_process()
        announce = self.context.probe
        if process is None and (process := self._adopt_unit()):
            # The sentinel may still have the record of a previous main process.
            self._unregister()
            announce = True
        process = process or self._adopt_external_server() or self._find_unrecorded_main(self.pid_record())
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
            if diagnosis.rc == ERR_GENERIC and self._is_still_starting(process):
                diagnosis = OcfError(DEGRADED, f"{self.unit_name()} is still starting: {error.detail}")
            if announce and diagnosis.rc == DEGRADED:
                # Pacemaker treats a degraded resource as running, so no start will follow to publish its state or to
                # remove the port block of an interrupted start.
                self.mark_publish_pending()
                block = self.port_block()
                if block is not None:
                    block.remove(self.deadline)
            raise diagnosis from None
        self._mark_started()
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
        except (OcfError, OSError):
            # A manual call has no node, and nothing retries it.
            if self.context.node:
                self._back_off(failed)
            raise
        if self.host.files.exists(failed):
            self.host.files.remove(failed)
            self._remove_delay()

    def _back_off(self, marker: str) -> None:
        """Record a failed start in *marker*. If it is not the first in a row, delay the next one."""
        from quorate.lib.ocf.backoff import delay_next_start

        try:
            if not self.host.files.exists(marker):
                self.host.files.make_dir(RUN_DIR, 0o700)
                self.host.files.write(marker, b"")
            elif self.context.node_id and self.may_delay_start():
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
            self._mark_started()
            self.announce_running()
            return
        self.supervisor.require_available()
        if remaining := self.service_processes():
            self.log.warning(f"start: terminating leftover processes: {processes.describe(remaining)}")
        if remaining or not self.supervisor.is_idle():
            # A unit without processes may still have a restart pending.
            self._terminate_processes(self.deadline)
        self.require_datadir_unused()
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
        self._mark_started()
        self._save_worker_uids()
        self._register()
        self.log.info(f"start: up after {self.deadline.length - self.deadline.remaining():.1f} s")

    def _wait_for_running_service(self) -> bool:
        """Return false if the service is not running. Otherwise wait until it is ready, or raise OcfError."""
        recorded = self.main_process()
        server = recorded or self._adopt_unit() or self._adopt_external_server()
        if server is None:
            return False
        self._take_over()
        if recorded or not self.servers_on_data():
            self.log.info("start: the service is running already")
            self.wait_until_ready(self.deadline)
            return True
        try:
            self.wait_until_ready(Deadline(self.host.clock, self.deadline.at_most(EXTERNAL_SERVER_TIMEOUT)))
        except OcfError as error:
            reason = f"Data directory is in use by {processes.describe([server])}, started outside the cluster"
            raise OcfError(ERR_GENERIC, f"{reason}: {error.reason}") from None
        return True

    def stop(self) -> None:
        """Terminate the service, and fail only if one of its processes remains: a failed stop fences the node.

        Subclasses extend :meth:`before_stop` and :meth:`after_stop`, never this method.
        """
        # Unregister first, so that the sentinel does not report the exit as a failure.
        self.best_effort("notifying the sentinel", self._unregister)
        shared: list[bool] = []
        self.best_effort("leaving a shared server", lambda: shared.append(self.leave_server_running()), HANDOVER_SHARE)
        if any(shared):
            if block := self.port_block():
                self.best_effort("unblocking the port", lambda: block and block.remove(self.deadline))
            self.best_effort("removing the pid file", self._remove_record)
            return
        if self.main_process() is None:
            self.best_effort("recording an external server", self._adopt_external_server)
        record = self.pid_record()
        was_running = bool(record) or any(p.comm not in self.helpers for p in self.service_processes())
        self.best_effort("preparing the shutdown", self.before_stop, HANDOVER_SHARE)
        block = self.port_block()
        if block is not None:
            self.best_effort("draining connections", lambda: self._drain_connections(block, record))
        try:
            self.terminate()
        finally:
            if block is not None:
                self.best_effort("unblocking the port", lambda: block.remove(self.deadline), 1.0)
        self.best_effort("removing the pid file", self._remove_record)
        self.best_effort("cleaning up", lambda: self.after_stop(was_running=was_running))

    def reloaded(self) -> None:
        self._register()

    # --- helpers

    def describe_overload(self, unresponsive_since: float) -> str:
        """Return a message if load explains why the service has not answered since that Unix time, and otherwise ""."""
        from quorate.lib.system.overload import describe_overload

        return describe_overload(self.host, self.service_processes(), unresponsive_since)

    def _check_health(self, deadline: Deadline) -> None:
        """Run the health check. Raises HealthCheckError, also if the response came from another account's socket."""
        try:
            self.check_health(deadline)
        finally:
            self._require_own_listener()

    def _require_own_listener(self) -> None:
        endpoint = self.listens_on() if self.probes_tcp_port else None
        record = self.pid_record() if endpoint else None
        if endpoint is None or record is None:
            return
        address, port = endpoint
        listeners = self.host.listeners(port)
        # The kernel prefers an exact address to the wildcard.
        owners = {each.uid for each in listeners if each.address == address}
        owners = owners or {each.uid for each in listeners if covers(each.address, address)}
        if owners and not owners & {0, *processes.user_ids(self.host, record.pid)} and not owners & self._member_uids():
            raise HealthCheckError(
                f"port {port} on {address} is held by another program (uid {min(owners)})", refused=True
            )

    def _block_port_once_listening(self) -> None:
        block, endpoint = self._pending_block, self.listens_on()
        while block and endpoint and not self.deadline.passed() and (main := self.main_process()):
            # The service may turn out to listen on another address.
            if block.apply(self.deadline, main.pid) or accepts(self.host, endpoint, self.deadline.at_most(1.0)):
                block.apply(self.deadline, main.pid)
                return
            self.host.clock.sleep(LISTEN_POLL_INTERVAL)

    def _drain_connections(self, block: PortBlock, record: PidRecord | None) -> None:
        """Block new connections and wait for the open ones to finish, unless the service is unresponsive."""
        process = processes.read_recorded_process(self.host, record) if record else None
        if process is None or process.stopped or not self.params.flag("block_port"):
            return
        try:
            self.check_health(Deadline(self.host.clock, self.deadline.at_most(DRAIN_CHECK_TIMEOUT)))
        except HealthCheckError:
            return
        block.apply(self.deadline.share(0.1), process.pid)
        deadline = Deadline(self.host.clock, self.deadline.at_most(self.drain_timeout))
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
        record = self.pid_record() if self.watched else None
        if record:
            from quorate.lib.ocf import sentinel_client

            sentinel_client.register(self, record, RUN_DIR)

    def _unregister(self) -> None:
        """Make the sentinel stop watching the service. Never raises."""
        if self.watched:
            from quorate.lib.ocf import sentinel_client

            sentinel_client.unregister(self.context, RUN_DIR)

    def check_deadline(self) -> Deadline:
        """Return the deadline for one health check: ``check_timeout``, limited by the action's remaining time."""
        return Deadline(self.host.clock, self.deadline.at_most(self.params.seconds("check_timeout")))

    def wait_until_ready(self, deadline: Deadline) -> None:
        """Wait until the health check passes. Raises OcfError, quoting the service's log, on timeout or exit."""
        while True:
            problem = self.startup_problem()
            if not problem:
                return
            if deadline.passed():
                raise OcfError(
                    ERR_GENERIC,
                    f"service not ready after {deadline.length:.0f} s: {problem}{self.log_excerpt()}",
                )
            self.host.clock.sleep(min(POLL_INTERVAL, deadline.remaining() + 0.01))

    def startup_problem(self) -> str:
        """Return why the service is not ready, or "" if it is ready or degraded.

        Raises OcfError if it has exited, is suspended, or will not become ready.
        """
        record = self.pid_record()
        process = processes.read_recorded_process(self.host, record) if record else None
        if process is None:
            raise self._exit_error(record.pid if record else 0)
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
