"""The processes of a resource: how they are started, recognised, adopted and terminated, under either supervisor.

The pid file identifies the main process, so a routine monitor needs no supervisor. Servers that run outside the
supervisor are found by the data that they use.
"""

from __future__ import annotations

from quorate.lib.ocf.agent import Agent
from quorate.lib.ocf.declare import ADOPTED, PID_FILE, RUN_DIR, STARTING, TIMEOUTS, WORKER_UIDS
from quorate.lib.rc import ERR_CONFIGURED, ERR_GENERIC, ERR_INSTALLED, OcfError
from quorate.lib.system import process as processes
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.process import PidRecord, Process

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from quorate.lib.ocf.declare import Command, StateFile, UnitOverride
    from quorate.lib.ocf.supervisors.base import Supervisor

LOG_DIR = "/var/log/quorate"
# Fraction of a stop's time allowed for exiting after SIGTERM. The rest is for SIGKILL and verification.
GRACEFUL_SHARE = 0.7
# Seconds for terminating a service whose start is aborted. It has no state to save yet.
ABORT_TIMEOUT = 8.0
# Fraction of an action's remaining time for an optional step.
STEP_SHARE = 0.4
# How many lines at the end of a log are searched for the cause of a failed start.
SEARCHED_LINES = 500


class Supervised(Agent):
    """An agent that controls processes. It uses systemd only if it has the parameters ``supervisor`` and ``unit``."""

    # If None, the systemd unit runs its own command, and command() serves direct supervision only.
    unit_override: UnitOverride | None = None
    # Whether servers_on_data() recognises the service.
    has_data = False
    # Names of helper processes that outlive the service by design, such as epmd. They do not count as a running
    # service. A stop terminates them unless another program uses them.
    helpers: tuple[str, ...] = ()
    # Wrappers that would restart a manually started server after a stop has killed it.
    wrappers: tuple[str, ...] = ()

    _supervisor: Supervisor | None = None
    _log_offset = 0

    # --- hooks for subclasses

    def command(self) -> Command:
        """Return the command that runs the service in the foreground."""
        raise NotImplementedError

    def service_user(self) -> str:
        """Return the account that the main process runs under."""
        return self.params.text("user") if any(p.name == "user" for p in self.parameters) else "root"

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
        return self.params.text("unit")

    # --- the supervisor

    def _configured_supervisor(self) -> str:
        return self.params.text("supervisor") if any(p.name == "supervisor" for p in self.parameters) else "direct"

    def uses_systemd(self) -> bool:
        """Return whether a start would go through the systemd unit."""
        from quorate.lib.system.systemd import is_booted, is_service_name

        return self._configured_supervisor() != "direct" and is_booted(self.host) and is_service_name(self.unit_name())

    @property
    def supervisor(self) -> Supervisor:
        if self._supervisor is None:
            self._supervisor = self._create_supervisor()
        return self._supervisor

    def _create_supervisor(self) -> Supervisor:
        if not self.uses_systemd():
            from quorate.lib.ocf.supervisors.direct import DirectSupervisor

            return DirectSupervisor(self.context, self.output_path())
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

        recorded = self.main_process()
        if self.unit_override is None or (recorded and recorded.pid == main.pid):
            return True
        if instance := claimed_instance(self.host, main.pid):
            return instance == self.context.instance
        if not (self.has_data and started):
            return True
        return any(main.pid in (server.pid, server.parent) for server in self.servers_on_data())

    def validate(self) -> None:
        from quorate.lib.system.systemd import is_booted, is_service_name

        configured = self._configured_supervisor()
        if configured != "direct" and not is_service_name(self.unit_name()):
            raise OcfError(ERR_CONFIGURED, f"Parameter unit must name one systemd service, not '{self.unit_name()}'")
        if configured == "systemd" and not is_booted(self.host):
            raise OcfError(ERR_INSTALLED, "This host does not run systemd: set parameter supervisor to auto or direct")
        self.supervisor.validate(self.deadline)

    # --- finding processes

    def record_path(self) -> str:
        """Return the path of the pid file."""
        return self._marker(PID_FILE)

    def pid_record(self) -> PidRecord | None:
        """Read the pid file. Return None if it is missing or invalid."""
        try:
            return PidRecord.decode(self.host.files.read(self.record_path()))
        except OSError:
            return None

    def main_process(self) -> Process | None:
        """Return the process that the pid file names, if it is alive."""
        record = self.pid_record()
        return processes.read_recorded_process(self.host, record) if record else None

    def service_processes(self, known: Iterable[Process] = (), *, by_tag: bool = True) -> list[Process]:
        """Return all processes of this resource, including those of *known* that still exist."""
        from quorate.lib.system import ownership

        user = self.service_user()
        external = self._external_servers()
        if external and self.wrappers:
            parents = {server.parent for server in external}
            external += [p for p in ownership.running_programs(self.host, self.wrappers, user) if p.pid in parents]
        return ownership.members(
            self.host,
            self.context.instance,
            self.pid_record(),
            user,
            worker_uids=self._worker_uids(),
            known=[*known, *external, *self.supervisor.processes()],
            by_tag=by_tag,
        )

    def require_datadir_unused(self) -> None:
        """Raise OcfError(ERR_GENERIC) if any server, including our own, is using this resource's data."""
        if users := self.data_users():
            raise OcfError(ERR_GENERIC, f"Data directory is in use by {processes.describe(users)}: stop it first")

    def _external_servers(self) -> list[Process]:
        """Return the servers on our data that no agent started."""
        from quorate.lib.system.ownership import claimed_instance

        return [server for server in self.servers_on_data() if not claimed_instance(self.host, server.pid)]

    def _member_uids(self) -> set[int]:
        return {uid for p in self.service_processes() for uid in processes.user_ids(self.host, p.pid)}

    def _save_worker_uids(self) -> None:
        """Record the accounts that a root service has switched to, to recognise its workers if they are orphaned."""
        if self.service_user() == "root":
            try:
                self.host.files.write(self._marker(WORKER_UIDS), b" ".join(b"%d" % uid for uid in self._member_uids()))
            except OSError as error:
                self.log.warning(f"start: {self._marker(WORKER_UIDS)} cannot be written: {error.strerror}")

    def _worker_uids(self) -> list[int] | None:
        try:
            return [int(uid) for uid in self.host.files.read(self._marker(WORKER_UIDS)).split()]
        except (OSError, ValueError):
            return None

    def _remove_record(self) -> None:
        self.host.files.remove(self.record_path())
        for kind in (WORKER_UIDS, ADOPTED, STARTING, TIMEOUTS):
            self.host.files.remove(self._marker(kind))

    # --- adoption

    def _marker(self, kind: StateFile) -> str:
        return kind.path(self.context.instance)

    def _adopt_unit(self) -> Process | None:
        """Record and return the main process of our unit, if something other than this resource has started it."""
        main = self.supervisor.find_main(self.deadline.share(0.5))
        if main:
            self._adopt(main, f"it is the main process of {self.unit_name()}", markers=(ADOPTED, STARTING))
        return main

    def _is_take_over_pending(self) -> bool:
        return self.host.files.exists(self._marker(ADOPTED))

    def _take_over(self) -> None:
        """Disable systemd's restarts of an adopted unit, but only once Pacemaker would restart it instead."""

        def take_over() -> None:
            if not self.supervisor.is_taken_over() and self.supervisor.find_main(self.deadline):
                self.host.files.write(self._marker(ADOPTED), b"")
                if not self.may_change(f"disable Restart= of {self.unit_name()}"):
                    return
                self.supervisor.take_over(self.deadline)
            self.host.files.remove(self._marker(ADOPTED))

        # The pid file outlives the drop-in if the service was handed to another agent and back.
        if self._is_take_over_pending() or (self.context.probe and self.uses_systemd()):
            self.best_effort("taking over the unit", take_over)

    def _is_still_starting(self, main: Process) -> bool:
        """Return whether *main* was adopted, has never been healthy, and is younger than the default start timeout."""
        if not self.host.files.exists(self._marker(STARTING)):
            return False
        young = processes.age(self.host, main) < self.action_timeout("start", 0)
        return young and self.supervisor.may_be_starting(self.deadline)

    def _mark_started(self) -> None:
        if self.host.files.exists(self._marker(STARTING)):
            self.host.files.remove(self._marker(STARTING))

    def _adopt_external_server(self) -> Process | None:
        """Record and return a server on our data that was started manually or by the init system, if there is one."""
        servers = self._external_servers()
        # NDB's angel process has the same name as the data node that it supervises.
        parents = {server.parent for server in servers}
        server = min((s for s in servers if s.pid not in parents), key=lambda s: s.start, default=None)
        if server:
            self._adopt(server, "it uses this resource's data but was started outside the cluster")
        return server

    def _adopt(self, process: Process, reason: str, markers: tuple[StateFile, ...] = ()) -> None:
        self.log.warning(f"{self.context.action}: adopting {processes.describe([process])}: {reason}")
        try:
            self.host.files.make_dir(RUN_DIR, 0o700)
            for kind in markers:
                self.host.files.write(self._marker(kind), b"")
            self.host.files.write(self.record_path(), PidRecord(process.pid, process.start).encode())
        except OSError as error:
            # The next action finds the process in the same way.
            self.log.warning(f"{self.context.action}: {self.record_path()} cannot be written: {error.strerror}")

    def _find_unrecorded_main(self, record: PidRecord | None) -> Process | None:
        """Search for the service's processes when the recorded main process does not exist.

        Return None if there are none.

        If the pid file was lost, for example because ``/run`` was wiped, adopt and return the oldest session leader.
        Otherwise the processes are orphans, and OcfError is raised.
        """
        if pending := self.supervisor.pending_start():
            # Only a failure makes Pacemaker run the stop that cancels it.
            raise OcfError(ERR_GENERIC, pending)
        remaining = [p for p in self.service_processes() if p.comm not in self.helpers]
        if not remaining:
            return None
        leaders = [p for p in remaining if p.session == p.pid and not p.dead]
        if record is None and leaders:
            leader = min(leaders, key=lambda p: p.start)
            self._adopt(leader, "its pid file was lost")
            return leader
        raise OcfError(ERR_GENERIC, f"the main process has exited, leaving orphans: {processes.describe(remaining)}")

    # --- starting

    def spawn(self, command: Command) -> None:
        """Start the daemon and write its pid file, without waiting for it to be ready. Raises OcfError."""
        self.require_datadir_unused()
        self._log_offset = self.host.files.size(command.log) if command.log else 0
        pid = self.supervisor.spawn(command, self.deadline)
        if not pid:
            raise self._exit_error(pid)
        process = processes.read_process(self.host, pid)
        self.host.files.write(self.record_path(), PidRecord(pid, process.start if process else 0).encode())
        self.log.info(f"start: {self.unit_name() if self.uses_systemd() else command.argv[0]} started as pid {pid}")

    def _exit_error(self, pid: int) -> OcfError:
        status = self.supervisor.exit_status(pid, self.deadline)
        how = "" if status is None else f" with status {status}" if status >= 0 else f" on signal {-status}"
        return OcfError(ERR_GENERIC, f"Exited{how}{self.log_excerpt()}")

    def boot_log(self, lines: int) -> list[str]:
        """Return the last *lines* that the service has written to its own log file since it was spawned."""
        path = self.command().log
        return self.host.files.tail(path, lines, self._log_offset) if path else []

    def output_path(self) -> str:
        """Return the file that receives the daemon's stdout and stderr under direct supervision."""
        return f"{LOG_DIR}/{self.context.instance}.out"

    def logged_error(self) -> str:
        """Return the first error that the service has logged since it was spawned, without secrets, or ""."""
        return self._read_logs()[0]

    def log_excerpt(self) -> str:
        """Return :meth:`logged_error`, or else the last log line, as a suffix for an exit reason."""
        error, last_line = self._read_logs()
        return f": {error}" if error else f"; last log line: {last_line}" if last_line else ""

    def _read_logs(self) -> tuple[str, str]:
        """Return the first error and the last line since the spawn, and copy the last lines to the agent's log."""
        output, own_log = self.supervisor.output(SEARCHED_LINES), self.boot_log(SEARCHED_LINES)
        if not output and not own_log:
            return "", ""
        from quorate.lib.ocf.log_excerpt import first_error
        from quorate.lib.redact import redact

        # Redact before truncating: a URL cut off before its '@' is no longer recognisable.
        secrets = self.known_secrets()
        last_lines = [redact(line, secrets) for line in output[-5:] + own_log[-5:]]
        self.log.error("last lines of the service's logs:\n" + "\n".join(last_lines))
        return redact(first_error(own_log) or first_error(output), secrets)[:200], last_lines[-1].strip()[:200]

    # --- terminating

    def abort_start(self) -> None:
        """Terminate the processes of a start that cannot complete."""
        self.terminate(Deadline(self.host.clock, self.deadline.at_most(ABORT_TIMEOUT)))

    def terminate(self, deadline: Deadline | None = None) -> None:
        """Stop the service, with SIGKILL if necessary. Raises OcfError if a process remains at the deadline."""
        self._terminate_processes(deadline or self.deadline)

    def _terminate_processes(self, until: Deadline) -> None:
        record, graceful = self.pid_record(), until.share(GRACEFUL_SHARE)
        try:
            self.supervisor.stop(graceful)
        except (OcfError, OSError) as error:
            self.log.warning(f"{self.context.action}: sending signals instead: {error}")
        found: list[Process] = []
        original: set[tuple[int, int]] | None = None

        def find(*, helpers: bool) -> list[Process]:
            nonlocal original
            # A process stays ours while it exits, even after it has closed its files or lost its parent.
            found[:] = self.service_processes(found, by_tag=original is None or bool(original))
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

        share = graceful.remaining() / until.at_most(until.length)
        processes.terminate(self.host, lambda: find(helpers=False), record.pid if record else 0, until, share)
        if found:
            self.best_effort("terminating helper processes", terminate_unused_helpers)
        self.best_effort("resetting the unit", lambda: self.supervisor.clean_up(self.deadline))

    def best_effort(self, description: str, step: Callable[[], object], share: float = STEP_SHARE) -> None:
        """Run *step* for at most *share* of the remaining time. Log any failure instead of raising it."""
        try:
            self.host.call_with_timeout(step, max(0.05, self.deadline.remaining() * share))
        except Exception as error:
            self.log.warning(f"{self.context.action}: continuing after an error while {description}: {error}")
