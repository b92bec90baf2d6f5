"""Shared start, stop and monitor actions for agents that run a daemon in its own process session."""

from __future__ import annotations

from quorate.lib.ocf.agent import Agent
from quorate.lib.probes.tcp import Connection, HealthCheckError, accepts
from quorate.lib.rc import DEGRADED, ERR_ARGS, ERR_GENERIC, ERR_INSTALLED, NOT_RUNNING, SUCCESS, OcfError, Rc
from quorate.lib.system import process as processes
from quorate.lib.system.addresses import covers
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.process import TAG, PidRecord, Process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from quorate.lib.system.port_block import PortBlock

RUN_DIR = "/run/quorate"
LOG_DIR = "/var/log/quorate"
# Fraction of a stop's time allowed for exiting after SIGTERM. The rest is for SIGKILL and verification.
GRACEFUL_SHARE = 0.7
# Seconds for terminating a service whose start is aborted. It has no state to save yet.
ABORT_TIMEOUT = 8.0
# Seconds that a stop waits for open connections to finish, and for the health check that precedes this.
DRAIN_TIMEOUT = 3.0
DRAIN_CHECK_TIMEOUT = 1.0
POLL_INTERVAL = 0.2
# Seconds between checks for the first listening socket of a service. Clients that connect meanwhile are not rejected.
LISTEN_POLL_INTERVAL = 0.01
# Seconds that a start waits for a server that was started outside the agent.
EXTERNAL_SERVER_TIMEOUT = 30.0
# Fractions of a stop's remaining time: for the graceful handover, and for any other optional step.
HANDOVER_SHARE, STEP_SHARE = 0.6, 0.4
BASE_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


class Command:
    """How to start the daemon. *log* is the service's own log file, which is quoted if the start fails."""

    __slots__ = ("argv", "cwd", "env", "log", "user")

    def __init__(
        self,
        argv: list[str],
        *,
        user: str = "root",
        env: dict[str, str] | None = None,
        cwd: str = "/",
        log: str = "",
    ) -> None:
        self.argv = argv
        self.user = user
        self.env = env or {}
        self.cwd = cwd
        self.log = log


class Daemon(Agent):
    """Base class for daemon agents. Subclasses implement at least :meth:`command` and :meth:`check_health`."""

    # Every subclass must declare this parameter and check_timeout.
    binary_parameter = "binary"
    # Names of helper processes that outlive the service by design, such as epmd. They do not count as a running
    # service. A stop terminates them unless another program uses them.
    helpers: tuple[str, ...] = ()
    # Wrappers that would restart a manually started server after a stop has killed it.
    supervisors: tuple[str, ...] = ()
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

    _log_offsets: dict[str, int] = {}
    # Set during a start if the addresses to block are not known until the service listens.
    _pending_block: PortBlock | None = None
    _check_count = 0
    _needs_full_check = True
    # Updated by sentinel_check().
    _healthy = False

    # --- hooks for subclasses

    def command(self) -> Command:
        """Return the command that runs the service in the foreground."""
        raise NotImplementedError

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
        return OcfError(ERR_GENERIC, error.detail)

    def listens_on(self) -> tuple[str, int] | None:
        """Return the service's TCP address, if it has one. A start fails early if another process listens there."""
        return None

    def port_block(self) -> PortBlock | None:
        """Return the port block for a service that listens before it can serve requests.

        It is applied only if the ``block_port`` parameter is true. Leftover rules are always removed.
        """
        return None

    def on_running(self) -> None:
        """Republish node attributes for a service that was found running, for example after a Pacemaker restart."""

    def mark_publish_pending(self) -> None:
        """Record that the service is running but :meth:`on_running` has not succeeded yet."""

    def before_stop(self) -> None:
        """Prepare a graceful shutdown. An error or a timeout here is logged and does not fail the stop."""

    def after_stop(self, *, was_running: bool) -> None:
        """Clean up after the service has exited. An error or a timeout here is logged and does not fail the stop."""

    def servers_on_data(self) -> list[Process]:
        """Return the servers that use this resource's data, whoever started them. Parameters may be invalid."""
        return []

    def helpers_in_use(self) -> bool:
        """Return whether another program depends on the helpers. Called after the service has exited."""
        return False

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
        # After a failure or an exception, run full checks until one passes.
        self._needs_full_check = True
        problem = self._run_sentinel_check(deadline, None if full else endpoint)
        self._needs_full_check = bool(problem)
        return problem

    def is_healthy(self) -> bool:
        """Return whether, as of the last sentinel check, a depth-0 monitor would succeed and have no work to do."""
        return self._healthy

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
        if not self.host.files.executable(binary):
            raise OcfError(ERR_INSTALLED, f"{binary} is not installed on this host (parameter {self.binary_parameter})")

    def require_files(self, *parameters: str) -> None:
        """Raise OcfError(ERR_ARGS) if a file named by one of *parameters* does not exist."""
        for name in parameters:
            path = self.params.text(name)
            if not self.host.files.exists(path):
                raise OcfError(ERR_ARGS, f"{path} does not exist on this host (parameter {name})")

    def monitor(self, depth: int) -> Rc:
        record = self.pid_record()
        process = processes.read_recorded_process(self.host, record) if record else None
        if process is None:
            process = self._adopt_external_server() or self._find_unrecorded_main(record)
            if process is None:
                return NOT_RUNNING
        if process.stopped:
            raise OcfError(ERR_GENERIC, f"{process.comm} (pid {process.pid}) is suspended by SIGSTOP or a debugger")
        try:
            self._check_health(self.check_deadline())
        except HealthCheckError as error:
            diagnosis = self.diagnose(error)
            if self.context.probe and diagnosis.rc == DEGRADED:
                # Pacemaker treats a degraded resource as running, so no start will follow to publish its state or to
                # remove the port block of an interrupted start.
                self.mark_publish_pending()
                block = self.port_block()
                if block is not None:
                    block.remove(self.deadline)
            raise diagnosis from None
        if self.context.probe:
            self.announce_running()
        elif self.watched and not self.host.files.exists(self.watch_path()):
            self._register()
        if depth >= 10:
            self.deep_check()
        return SUCCESS

    def start(self) -> None:
        self._unregister()
        record = self.pid_record()
        if record and processes.read_recorded_process(self.host, record):
            self.log.info("start: the service is running already")
            self.wait_until_ready(self.deadline)
            self.announce_running()
            return
        if server := self._adopt_external_server():
            try:
                self.wait_until_ready(Deadline(self.host.clock, self.deadline.at_most(EXTERNAL_SERVER_TIMEOUT)))
            except OcfError as error:
                reason = f"Data directory is in use by {processes.describe([server])}, started outside the cluster"
                raise OcfError(ERR_GENERIC, f"{reason}: {error.reason}") from None
            self.announce_running()
            return
        remaining = self.service_processes(record)
        if remaining:
            self.log.warning(f"start: terminating leftover processes: {processes.describe(remaining)}")
            self._terminate(record)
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
        if block is None or not self.params.flag("block_port"):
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
        self._save_worker_uids()
        self._register()
        self.log.info(f"start: up after {self.deadline.length - self.deadline.remaining():.1f} s")

    def stop(self) -> None:
        """Terminate the service, and fail only if one of its processes remains: a failed stop fences the node.

        Subclasses extend :meth:`before_stop` and :meth:`after_stop`, never this method.
        """
        # Unregister first, so that the sentinel does not report the exit as a failure.
        self.best_effort("notifying the sentinel", self._unregister)
        if self._main_process() is None:
            self.best_effort("recording an external server", self._adopt_external_server)
        record = self.pid_record()
        was_running = bool(record) or any(p.comm not in self.helpers for p in self.service_processes(None))
        self.best_effort("preparing the shutdown", self.before_stop, HANDOVER_SHARE)
        block = self.port_block()
        if block is not None:
            self.best_effort("draining connections", lambda: self._drain_connections(block, record))
        try:
            self._terminate(record)
        finally:
            if block is not None:
                self.best_effort("unblocking the port", lambda: block.remove(self.deadline), 1.0)
        self.best_effort("removing the pid file", self._remove_record)
        self.best_effort("cleaning up", lambda: self.after_stop(was_running=was_running))

    def reloaded(self) -> None:
        self._register()

    # --- helpers

    def best_effort(self, description: str, step: Callable[[], object], share: float = STEP_SHARE) -> None:
        """Run *step* for at most *share* of the remaining time. Log any failure instead of raising it."""
        try:
            self.host.call_with_timeout(step, max(0.05, self.deadline.remaining() * share))
        except Exception as error:
            self.log.warning(f"{self.context.action}: continuing after an error while {description}: {error}")

    def service_user(self) -> str:
        """Return the account that the main process runs under."""
        return self.params.text("user") if any(p.name == "user" for p in self.parameters) else "root"

    def data_users(self) -> list[Process]:
        """Return the processes whose use of the data directory must prevent a start."""
        return self.servers_on_data()

    def require_datadir_unused(self) -> None:
        """Raise OcfError(ERR_GENERIC) if any server, including our own, is using this resource's data."""
        if users := self.data_users():
            raise OcfError(ERR_GENERIC, f"Data directory is in use by {processes.describe(users)}: stop it first")

    def _main_process(self) -> Process | None:
        record = self.pid_record()
        return processes.read_recorded_process(self.host, record) if record else None

    def _external_servers(self) -> list[Process]:
        """Return the servers on our data that no agent started."""
        from quorate.lib.system.ownership import claimed_instance

        return [server for server in self.servers_on_data() if not claimed_instance(self.host, server.pid)]

    def _adopt_external_server(self) -> Process | None:
        """Record and return a server on our data that was started manually or by the init system, if there is one."""
        servers = self._external_servers()
        # NDB's angel process has the same name as the data node that it supervises.
        parents = {server.parent for server in servers}
        server = min((s for s in servers if s.pid not in parents), key=lambda s: s.start, default=None)
        if server:
            self._adopt(server, "it uses this resource's data but was started outside the cluster")
        return server

    def _adopt(self, process: Process, reason: str) -> None:
        self.log.warning(f"{self.context.action}: adopting {processes.describe([process])}: {reason}")
        try:
            self.host.files.make_dir(RUN_DIR, 0o700)
            self.host.files.write(self.record_path(), PidRecord(process.pid, process.start).encode())
        except OSError as error:
            # The next action finds the process in the same way.
            self.log.warning(f"{self.context.action}: {self.record_path()} cannot be written: {error.strerror}")

    def _member_uids(self) -> set[int]:
        return {uid for p in self.service_processes(self.pid_record()) for uid in processes.user_ids(self.host, p.pid)}

    def _worker_uids_path(self) -> str:
        return f"{RUN_DIR}/{self.context.instance}.uids"

    def _save_worker_uids(self) -> None:
        """Record the accounts that a root service has switched to, to recognise its workers if they are orphaned."""
        if self.service_user() == "root":
            try:
                self.host.files.write(self._worker_uids_path(), b" ".join(b"%d" % uid for uid in self._member_uids()))
            except OSError as error:
                self.log.warning(f"start: {self._worker_uids_path()} cannot be written: {error.strerror}")

    def _worker_uids(self) -> list[int] | None:
        try:
            return [int(uid) for uid in self.host.files.read(self._worker_uids_path()).split()]
        except (OSError, ValueError):
            return None

    def _remove_record(self) -> None:
        self.host.files.remove(self.record_path())
        self.host.files.remove(self._worker_uids_path())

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
        while block and endpoint and not self.deadline.passed() and (main := self._main_process()):
            if accepts(self.host, endpoint, self.deadline.at_most(1.0)):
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
        remaining = block.drain(Deadline(self.host.clock, self.deadline.at_most(DRAIN_TIMEOUT)))
        if remaining:
            self.log.info(f"stop: {remaining} connections were still open after {DRAIN_TIMEOUT:.0f} s")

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
        return f"{RUN_DIR}/sentinel/{self.context.instance}"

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

    def record_path(self) -> str:
        """Return the path of the pid file."""
        return f"{RUN_DIR}/{self.context.instance}.pid"

    def output_path(self) -> str:
        """Return the file that receives the daemon's stdout and stderr."""
        return f"{LOG_DIR}/{self.context.instance}.out"

    def pid_record(self) -> PidRecord | None:
        """Read the pid file. Return None if it is missing or invalid."""
        try:
            return PidRecord.decode(self.host.files.read(self.record_path()))
        except OSError:
            return None

    def service_processes(
        self, record: PidRecord | None, known: Iterable[Process] = (), *, by_tag: bool = True
    ) -> list[Process]:
        """Return all processes of this resource, including those of *known* that still exist."""
        from quorate.lib.system import ownership

        user = self.service_user()
        external = self._external_servers()
        if external and self.supervisors:
            parents = {server.parent for server in external}
            external += [p for p in ownership.running_programs(self.host, self.supervisors, user) if p.pid in parents]
        return ownership.members(
            self.host,
            self.context.instance,
            record,
            user,
            worker_uids=self._worker_uids(),
            known=[*known, *external],
            by_tag=by_tag,
        )

    def check_deadline(self) -> Deadline:
        """Return the deadline for one health check: ``check_timeout``, limited by the action's remaining time."""
        return Deadline(self.host.clock, self.deadline.at_most(self.params.seconds("check_timeout")))

    def spawn(self, command: Command) -> None:
        """Start the daemon and write its pid file, without waiting for it to be ready. Raises OcfError."""
        self.require_datadir_unused()
        self._log_offsets = {path: self.host.files.size(path) for path in (self.output_path(), command.log) if path}
        env = {"PATH": BASE_PATH, "LANG": "C.UTF-8", TAG: self.context.instance, **command.env}
        try:
            pid = self.host.spawn(command.argv, user=command.user, env=env, log=self.output_path(), cwd=command.cwd)
        except KeyError:
            raise OcfError(ERR_INSTALLED, f"there is no user {command.user} on this host") from None
        except OSError as error:
            raise OcfError(ERR_GENERIC, f"cannot start {command.argv[0]}: {error}") from None
        process = processes.read_process(self.host, pid)
        start = process.start if process else 0
        self.host.files.write(self.record_path(), PidRecord(pid, start).encode())
        self.log.info(f"start: {command.argv[0]} started as pid {pid}")

    def wait_until_ready(self, deadline: Deadline) -> None:
        """Wait until the health check passes. Raises OcfError, quoting the service's log, on timeout or exit."""
        while True:
            problem = self.startup_problem()
            if not problem:
                return
            if deadline.passed():
                raise OcfError(
                    ERR_GENERIC,
                    f"service not ready after {deadline.length:.0f} s: {problem}{self.log_tail()}",
                )
            self.host.clock.sleep(min(POLL_INTERVAL, deadline.remaining() + 0.01))

    def startup_problem(self) -> str:
        """Return why the service is not ready, or "" if it is ready or degraded. Raises OcfError if it has exited."""
        record = self.pid_record()
        if record is None or processes.read_recorded_process(self.host, record) is None:
            status = self.host.exit_status(record.pid) if record else None
            how = "" if status is None else f" with status {status}" if status >= 0 else f" on signal {-status}"
            raise OcfError(ERR_GENERIC, f"the service exited during startup{how}{self.log_tail()}")
        try:
            self._check_health(self.check_deadline())
        except HealthCheckError as error:
            if self.diagnose(error).rc == DEGRADED:
                return ""
            return error.detail
        return ""

    def known_secrets(self) -> list[str]:
        """Return the secrets that the service might log without any recognisable context."""
        return []

    def log_tail(self) -> str:
        """Copy the service's last log lines to our log, and return the last one as a suffix for an exit reason.

        It goes at the end because crm_mon truncates exit reasons to about 130 characters.
        """
        lines: list[str] = []
        # Ignore lines from before this start.
        for path in (self.output_path(), self.command().log):
            if path:
                lines += self.host.files.tail(path, 5, self._log_offsets.get(path, 0))
        if not lines:
            return ""
        from quorate.lib.redact import redact

        # Redact before truncating: a URL cut off before its '@' is no longer recognisable.
        secrets = self.known_secrets()
        lines = [redact(line, secrets) for line in lines]
        self.log.error("last lines of the service's logs:\n" + "\n".join(lines))
        return f"; last log line: {lines[-1].strip()[:200]}"

    def abort_start(self) -> None:
        """Terminate the processes of a start that cannot complete."""
        self._terminate(self.pid_record(), Deadline(self.host.clock, self.deadline.at_most(ABORT_TIMEOUT)))

    def _terminate(self, record: PidRecord | None, deadline: Deadline | None = None) -> None:
        until = deadline or self.deadline
        found: list[Process] = []
        original: set[tuple[int, int]] | None = None

        def find(*, helpers: bool) -> list[Process]:
            nonlocal original
            # A process stays ours while it exits, even after it has closed its files or lost its parent.
            found[:] = self.service_processes(record, found, by_tag=original is None or bool(original))
            # The service account can create tagged processes forever. Accept new ones only up to the first search
            # after the original processes have exited, which finds what those have left behind.
            alive = {(process.pid, process.start) for process in found if process.comm not in self.helpers}
            original = alive if original is None else original & alive
            return [process for process in found if (process.comm in self.helpers) == helpers]

        def terminate_unused_helpers() -> None:
            for helper in found:
                if helper.stopped:
                    self.host.kill(helper.pid, processes.SIGCONT)
            if not self.helpers_in_use():
                processes.terminate(self.host, lambda: find(helpers=True), 0, until.share(STEP_SHARE), GRACEFUL_SHARE)

        processes.terminate(self.host, lambda: find(helpers=False), record.pid if record else 0, until, GRACEFUL_SHARE)
        if found:
            self.best_effort("terminating helper processes", terminate_unused_helpers)

    def _find_unrecorded_main(self, record: PidRecord | None) -> Process | None:
        """Search for the service's processes when the recorded main process does not exist.

        Return None if there are none.

        If the pid file was lost, for example because ``/run`` was wiped, adopt and return the oldest session leader.
        Otherwise the processes are orphans, and OcfError is raised.
        """
        remaining = [p for p in self.service_processes(record) if p.comm not in self.helpers]
        if not remaining:
            return None
        leaders = [p for p in remaining if p.session == p.pid and not p.dead]
        if record is None and leaders:
            leader = min(leaders, key=lambda p: p.start)
            self._adopt(leader, "its pid file was lost")
            return leader
        raise OcfError(ERR_GENERIC, f"the main process has exited, leaving orphans: {processes.describe(remaining)}")
