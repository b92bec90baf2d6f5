"""An agent whose service is a daemon in a session of its own: start, stop and monitor, done once for all of them."""

from __future__ import annotations

from quorate.lib.ocf.agent import Agent
from quorate.lib.probes.tcp import Connection, HealthCheckError, accepts
from quorate.lib.rc import DEGRADED, ERR_ARGS, ERR_GENERIC, ERR_INSTALLED, NOT_RUNNING, SUCCESS, OcfError, Rc
from quorate.lib.system import process as processes
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.process import TAG, PidRecord, Process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from quorate.lib.system.port_block import PortBlock

RUN_DIR = "/run/quorate"
LOGS = "/var/log/quorate"
# What the service gets of a stop's time to end by itself; the rest is for KILL and the proof.
GENTLE = 0.7
# Seconds for a service that is given up while it starts: it waits, and has nothing that it could save.
GIVEN_UP = 8.0
# How long a planned stop waits for the answers that clients are waiting for (s), and for a sign that any will come.
DRAIN = 3.0
SIGN_OF_LIFE = 1.0
POLL = 0.2
# Seconds between checks for the first listening socket of a service. Clients that connect meanwhile are not rejected.
LISTEN_POLL = 0.01
# Seconds that a start waits for a server that was started outside the agent.
EXTERNAL_SERVER_TIMEOUT = 30.0
# Fractions of a stop's remaining time: for the graceful handover, and for any other optional step.
HANDOVER_SHARE, STEP_SHARE = 0.6, 0.4
BASE_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


class Command:
    """How the daemon is started. *log* is the service's own log file, whose last lines explain a failed start."""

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
    """Subclasses say how the service is started, which exchange proves it alive, and what an error means."""

    # Parameters every daemon agent has are declared by each agent: binary, check_timeout.
    binary_parameter = "binary"
    # Helpers that a service leaves behind on purpose and that hold none of its work (Erlang's port mapper):
    # alone they are not the service. A stop terminates them unless another program uses them.
    helpers: tuple[str, ...] = ()
    # Wrappers that would restart a manually started server after a stop has killed it.
    supervisors: tuple[str, ...] = ()
    # Whether probe_service() connects to listens_on(), where another user's program could answer instead.
    probes_tcp_port = True
    # Whether the node's sentinel, where one runs, watches this service between two monitors.
    watched = True
    # What the service answers, or that it does not, may be its backend's doing: which, its monitor finds out, and the
    # sentinel leaves everything but a refused connection to it.
    errors_may_come_from_backend = False
    # How many of the sentinel's looks, one a second, it takes to the next whole exchange: between two of them it only
    # sees that connections are accepted. More than one for a service that logs every exchange, or works for it.
    full_check_every = 1

    _log_offsets: dict[str, int] = {}
    # Set during a start if the addresses to block are not known until the service listens.
    _pending_gate: PortBlock | None = None
    _looks = 0
    _doubtful = True
    # Set by every glance.
    _healthy = False

    # --- what a subclass says

    def command(self) -> Command:
        raise NotImplementedError

    def check_health(self, deadline: Deadline) -> None:
        """One exchange with the service. Raises ProbeError."""
        raise NotImplementedError

    def prepare(self) -> None:
        """Folders and files that the service needs before it starts."""

    def launch(self) -> None:
        """Bring the service up; returns when it answers. The default starts the command and waits."""
        self.spawn(self.command())
        self._block_port_once_listening()
        self.wait_until_ready(self.deadline)

    def deep_check(self) -> None:
        """A deep check (level 10 and up) of a service that answers. Raises OcfError, DEGRADED where it is so."""

    def diagnose(self, error: HealthCheckError) -> OcfError:
        """What a failed exchange means. A service whose backend is gone is DEGRADED: restarting it helps nobody."""
        return OcfError(ERR_GENERIC, error.detail)

    def listens_on(self) -> tuple[str, int] | None:
        """Where the service will listen, so that a stranger there is named before the start fails on it."""
        return None

    def port_block(self) -> PortBlock | None:
        """What keeps clients away while the service boots, for one that listens before it can answer.

        It is closed only where the parameter ``block_port`` is set, and opened in any case.
        """
        return None

    def on_running(self) -> None:
        """A probe found the service up: what must be published anew after Pacemaker itself was restarted."""

    def mark_publish_pending(self) -> None:
        """The service runs, and has not said so."""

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

    # --- what the sentinel asks

    def sentinel_check(self, deadline: Deadline) -> str:
        """What is wrong with the service, by the shallow monitor's own exchange, or the empty string.

        Empty too for what a restart would not mend. Raises whatever goes wrong in the asking itself.
        """
        # Whatever is asked on the way is asked within this look: the agent's own deadline was one action's.
        self.deadline = deadline
        where = self.listens_on()
        whole = self._doubtful or where is None or self._looks % self.full_check_every == 0
        self._looks += 1
        # What was wrong once is asked whole until it is right again.
        self._doubtful = True
        seen = self._exchange(deadline, None if whole else where)
        self._doubtful = bool(seen)
        return seen

    def is_healthy(self) -> bool:
        """After a glance: whether the shallow monitor would find nothing to say or to do either."""
        return self._healthy

    def _exchange(self, deadline: Deadline, where: tuple[str, int] | None) -> str:
        """What is wrong with the service; only whether it accepts a connection at *where*, if that is given."""
        try:
            if where is None:
                self._check_health(deadline)
                self._healthy = True
            else:
                # That it accepts takes nothing back of what the last whole exchange found.
                Connection(self.host, where, deadline).close()
        except HealthCheckError as error:
            self._healthy = False
            if not error.refused and self.errors_may_come_from_backend:
                return ""
            if self.diagnose(error).rc == DEGRADED:
                return ""
            return error.detail
        return ""

    # --- the actions

    def validate(self) -> None:
        binary = self.params.text(self.binary_parameter)
        if not self.host.files.executable(binary):
            raise OcfError(ERR_INSTALLED, f"{binary} is not installed on this host (parameter {self.binary_parameter})")

    def require_files(self, *parameters: str) -> None:
        """Raise OcfError(ERR_ARGS) if a file that one of *parameters* names is not on this host."""
        for name in parameters:
            path = self.params.text(name)
            if not self.host.files.exists(path):
                raise OcfError(ERR_ARGS, f"{path} does not exist on this host (parameter {name})")

    def monitor(self, depth: int) -> Rc:
        record = self.pid_record()
        process = processes.read_recorded_process(self.host, record) if record else None
        if process is None:
            process = self._adopt_external_server() or self._without_main(record)
            if process is None:
                return NOT_RUNNING
        if process.stopped:
            raise OcfError(ERR_GENERIC, f"{process.comm} (pid {process.pid}) is held stopped by a signal")
        try:
            self._check_health(self.check_deadline())
        except HealthCheckError as error:
            found = self.diagnose(error)
            if self.context.probe and found.rc == DEGRADED:
                # To Pacemaker it runs: no start comes that would say so, or take away the rule of one that was killed.
                self.mark_publish_pending()
                gate = self.port_block()
                if gate is not None:
                    gate.open(self.deadline)
            raise found from None
        if self.context.probe:
            self.announce_running()
        elif self.watched and not self.host.files.exists(self.watch_path()):
            self._register()
        if depth >= 10:
            self.deep_check()
        return SUCCESS

    def start(self) -> None:
        self._withdraw()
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
        left = self.service_processes(record)
        if left:
            self.log.warning(f"start: ending what an earlier instance left: {processes.describe(left)}")
            self._terminate(record)
        self.require_datadir_unused()
        where = self.listens_on()
        if where and accepts(self.host, where, 1.0):
            raise OcfError(
                ERR_GENERIC,
                f"port {where[1]} on {where[0]} is already served by a process that is not this resource's",
            )
        self.host.files.make_dir(RUN_DIR, 0o700)
        self.host.files.make_dir(LOGS, 0o750)
        try:
            self.prepare()
        except KeyError as error:
            raise OcfError(ERR_INSTALLED, f"there is no such user on this host: {error}") from None
        gate = self.port_block()
        if gate is not None:
            gate.open(self.deadline)
        if gate is None or not self.params.flag("block_port"):
            self.launch()
        else:
            if not gate.close(self.deadline):
                self._pending_gate = gate
            try:
                self.launch()
            finally:
                opened = gate.open(self.deadline)
            if not opened:
                # A service that is up and lets nobody in is worse than one that is seen to have failed.
                raise OcfError(
                    ERR_GENERIC, "the service is up, but the rule that keeps clients away could not be taken away"
                )
        self._save_worker_uids()
        self._register()
        self.log.info(f"start: up after {self.deadline.length - self.deadline.remaining():.1f} s")

    def stop(self) -> None:
        """Terminate the service, and fail only if one of its processes remains: a failed stop fences the node.

        Subclasses extend :meth:`before_stop` and :meth:`after_stop`, never this method.
        """
        # Before anything else: from here on an end is no failure.
        self.best_effort("notifying the sentinel", self._withdraw)
        if self._main_process() is None:
            self.best_effort("recording an external server", self._adopt_external_server)
        record = self.pid_record()
        was_running = bool(record) or any(p.comm not in self.helpers for p in self.service_processes(None))
        self.best_effort("preparing the shutdown", self.before_stop, HANDOVER_SHARE)
        gate = self.port_block()
        if gate is not None:
            self.best_effort("draining connections", lambda: self._let_clients_finish(gate, record))
        try:
            self._terminate(record)
        finally:
            if gate is not None:
                self.best_effort("unblocking the port", lambda: gate.open(self.deadline), 1.0)
        self.best_effort("removing the pid file", self._remove_record)
        self.best_effort("cleaning up", lambda: self.after_stop(was_running=was_running))

    def reloaded(self) -> None:
        self._register()

    # --- the parts they are made of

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
        """Return the processes beside which no server may be started."""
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
        """Probe the service. Raises ProbeError, also if the answer came from another account's socket."""
        try:
            self.check_health(deadline)
        finally:
            self._require_own_listener()

    def _require_own_listener(self) -> None:
        where = self.listens_on() if self.probes_tcp_port else None
        record = self.pid_record() if where else None
        if where is None or record is None:
            return
        address, port = where
        listeners = self.host.listeners(port)
        # The kernel prefers an exact address to the wildcard.
        owners = {each.uid for each in listeners if each.address == address}
        owners = owners or {each.uid for each in listeners if each.address == "0.0.0.0"}
        if owners and not owners & {0, *processes.user_ids(self.host, record.pid)} and not owners & self._member_uids():
            raise HealthCheckError(
                f"port {port} on {address} is held by another program (uid {min(owners)})", refused=True
            )

    def _block_port_once_listening(self) -> None:
        gate, where = self._pending_gate, self.listens_on()
        while gate and where and not self.deadline.passed() and (main := self._main_process()):
            if accepts(self.host, where, self.deadline.at_most(1.0)):
                gate.close(self.deadline, main.pid)
                return
            self.host.clock.sleep(LISTEN_POLL)

    def _let_clients_finish(self, gate: PortBlock, record: PidRecord | None) -> None:
        """Refuse new clients, and wait until those who are connected have gone; not if nobody would answer them."""
        process = processes.read_recorded_process(self.host, record) if record else None
        if process is None or process.stopped or not self.params.flag("block_port"):
            return
        try:
            self.check_health(Deadline(self.host.clock, self.deadline.at_most(SIGN_OF_LIFE)))
        except HealthCheckError:
            return
        gate.close(self.deadline.share(0.1), process.pid)
        left = gate.drain(Deadline(self.host.clock, self.deadline.at_most(DRAIN)))
        if left:
            self.log.info(f"stop: {left} connections had not ended after {DRAIN:.0f} s")

    def announce_running(self) -> None:
        """The service was found up by an action that did not start it."""
        gate = self.port_block()
        if gate is not None:
            # A start that was killed leaves its rule; whoever finds the service serving lets the clients in.
            gate.open(self.deadline)
        try:
            self.on_running()
        except (OcfError, HealthCheckError) as error:
            # No reason to call a serving service failed: Pacemaker itself may only just be starting.
            self.log.warning(f"{self.context.action}: the cluster could not be told that the service runs: {error}")
            self.mark_publish_pending()
        self._register()

    def watch_path(self) -> str:
        """Where the sentinel reads what to watch."""
        return f"{RUN_DIR}/sentinel/{self.context.instance}"

    def _register(self) -> None:
        """From now on the sentinel watches the running service. Never raises."""
        record = self.pid_record() if self.watched else None
        if record:
            from quorate.lib.ocf import sentinel_client as watched

            watched.register(self, record, RUN_DIR)

    def _withdraw(self) -> None:
        """From now on nothing that happens to the service is a failure to the sentinel. Never raises."""
        if self.watched:
            from quorate.lib.ocf import sentinel_client as watched

            watched.withdraw(self, RUN_DIR)

    def record_path(self) -> str:
        return f"{RUN_DIR}/{self.context.instance}.pid"

    def output_path(self) -> str:
        """Where the daemon's own standard output and error go."""
        return f"{LOGS}/{self.context.instance}.out"

    def pid_record(self) -> PidRecord | None:
        try:
            return PidRecord.decode(self.host.files.read(self.record_path()))
        except OSError:
            return None

    def service_processes(self, record: PidRecord | None, known: Iterable[Process] = ()) -> list[Process]:
        """Return all processes of this resource, including those of *known* that still exist."""
        from quorate.lib.system import ownership

        user = self.service_user()
        external = self._external_servers()
        if external and self.supervisors:
            parents = {server.parent for server in external}
            external += [p for p in ownership.running_programs(self.host, self.supervisors, user) if p.pid in parents]
        return ownership.members(
            self.host, self.context.instance, record, user, worker_uids=self._worker_uids(), known=[*known, *external]
        )

    def check_deadline(self) -> Deadline:
        return Deadline(self.host.clock, self.deadline.at_most(self.params.seconds("check_timeout")))

    def spawn(self, command: Command) -> None:
        """Start the daemon and write down who it is."""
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
        """Wait until the service answers. Raises OcfError with what was awaited and seen, and the last log lines."""
        while True:
            seen = self.startup_problem()
            if not seen:
                return
            if deadline.passed():
                raise OcfError(
                    ERR_GENERIC,
                    f"waited {deadline.length:.0f} s for an answer, but {seen}{self.log_tail()}",
                )
            self.host.clock.sleep(min(POLL, deadline.remaining() + 0.01))

    def startup_problem(self) -> str:
        """Empty when the service answers, else what was seen. Raises OcfError when its process is gone."""
        record = self.pid_record()
        if record is None or processes.read_recorded_process(self.host, record) is None:
            status = self.host.ended(record.pid) if record else None
            how = "" if status is None else f" with status {status}" if status >= 0 else f" on signal {-status}"
            raise OcfError(ERR_GENERIC, f"the service ended while starting{how}{self.log_tail()}")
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
        """The last line that the service logged, for a reason; more of them go to our own log.

        crm_mon shows some 130 characters of a reason: what it ends on is lost.
        """
        lines: list[str] = []
        # Only what was written since the start: a line of last week explains nothing.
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
        """End what this start has begun, because it waits in vain."""
        self._terminate(self.pid_record(), Deadline(self.host.clock, self.deadline.at_most(GIVEN_UP)))

    def _terminate(self, record: PidRecord | None, deadline: Deadline | None = None) -> None:
        until = deadline or self.deadline
        found: list[Process] = []

        def find(*, helpers: bool) -> list[Process]:
            # A process stays ours while it exits, even after it has closed its files or lost its parent.
            found[:] = self.service_processes(record, found)
            return [process for process in found if (process.comm in self.helpers) == helpers]

        def end_unused_helpers() -> None:
            for helper in found:
                if helper.stopped:
                    self.host.kill(helper.pid, processes.SIGCONT)
            if not self.helpers_in_use():
                processes.end(self.host, lambda: find(helpers=True), 0, until.share(STEP_SHARE), GENTLE)

        processes.end(self.host, lambda: find(helpers=False), record.pid if record else 0, until, GENTLE)
        if found:
            self.best_effort("terminating helper processes", end_unused_helpers)

    def _without_main(self, record: PidRecord | None) -> Process | None:
        """No recorded main process lives. None if nothing else does either; raises if remains do.

        With no record at all (a wiped ``/run``), a tagged daemon is taken up again: it serves, so it is running.
        """
        left = [p for p in self.service_processes(record) if p.comm not in self.helpers]
        if not left:
            return None
        leaders = [p for p in left if p.session == p.pid and not p.dead]
        if record is None and leaders:
            leader = min(leaders, key=lambda p: p.start)
            self._adopt(leader, "its pid file was lost")
            return leader
        raise OcfError(ERR_GENERIC, f"the main process is gone, but {processes.describe(left)} is left")
