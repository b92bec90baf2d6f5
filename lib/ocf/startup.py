"""Spawn a service, wait until it is ready, and explain from its logs why it is not.

The monitor of a healthy service does not import this module.
"""

from __future__ import annotations

from collections.abc import Callable

from quorate.lib.ocf.declare import Command
from quorate.lib.ocf.log_excerpt import first_error
from quorate.lib.ocf.supervised import Processes
from quorate.lib.probes.tcp import accepts
from quorate.lib.rc import ERR_GENERIC, OcfError
from quorate.lib.redact import redact
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.port_block import PortBlock
from quorate.lib.system.process import PidRecord, Process, describe, read_process

POLL_INTERVAL = 0.2
# Seconds between checks for the first listening socket of a service. Clients that connect meanwhile are not rejected.
LISTEN_POLL_INTERVAL = 0.01
# Seconds for terminating a service whose start is aborted. It has no state to save yet.
ABORT_TIMEOUT = 8.0
# How many lines at the end of a log are searched for the cause of a failed start.
SEARCHED_LINES = 500


class Startup:
    """Starts the service that *processes* tracks. *unit* is its systemd unit, or "" under direct supervision.

    The functions are the hooks of :class:`quorate.lib.ocf.daemon.Daemon` in which the services differ.

    Attributes:
        problem: Returns why the service is not ready, or "". Raises OcfError if it will not become ready.
        log_offset: The size of the service's own log file at the last :meth:`skip_earlier_logs`, in bytes.
        pending_block: A port block whose addresses are not known until the service listens.
        spawned: Whether this action has spawned the service and not aborted it.
    """

    def __init__(
        self,
        processes: Processes,
        unit: str,
        *,
        problem: Callable[[], str],
        terminate: Callable[[Deadline], None],
        boot_log: Callable[[int], list[str]],
        data_users: Callable[[], list[Process]],
        known_secrets: Callable[[], list[str]],
    ) -> None:
        self.processes = processes
        self.problem = problem
        self.terminate = terminate
        self.boot_log = boot_log
        self.log_offset = 0
        self.pending_block: PortBlock | None = None
        self.spawned = False
        self._host = processes.host
        self._log = processes.log
        self._unit = unit
        self._data_users = data_users
        self._known_secrets = known_secrets

    def require_datadir_unused(self) -> None:
        """Raise OcfError(ERR_GENERIC) if any server, including our own, is using this resource's data."""
        if users := self._data_users():
            raise OcfError(ERR_GENERIC, f"Data directory is in use by {describe(users)}: stop it first")

    def skip_earlier_logs(self, command: Command) -> None:
        """Quote only what the service logs from now on. An earlier error would be mistaken for the cause."""
        self.log_offset = self._host.files.size(command.log) if command.log else 0
        self.processes.supervisor.skip_output()

    def spawn(self, command: Command) -> None:
        """Start the daemon and write its pid file, without waiting for it to be ready. Raises OcfError."""
        self.require_datadir_unused()
        self.skip_earlier_logs(command)
        pid = self.processes.supervisor.spawn(command, self.processes.deadline)
        self.spawned = True
        if not pid:
            raise self.exit_error(pid)
        process = read_process(self._host, pid)
        self.processes.save(PidRecord(pid, process.start if process else 0))
        self._log.info(f"start: {self._unit or command.argv[0]} started as pid {pid}")

    def exit_error(self, pid: int) -> OcfError:
        """Return the error that says how the spawned process *pid* ended, and what it logged."""
        status = self.processes.supervisor.exit_status(pid, self.processes.deadline)
        if status is None:
            how = ""
        elif status >= 0:
            how = f" with status {status}"
        else:
            how = f" on signal {-status}"
        return OcfError(ERR_GENERIC, f"Exited{how}{self.log_excerpt()}")

    def wait_until_ready(self, deadline: Deadline) -> None:
        """Wait until the health check passes. Raises OcfError, quoting the service's log, on timeout or exit."""
        while True:
            problem = self.problem()
            if not problem:
                return
            if deadline.passed():
                raise OcfError(
                    ERR_GENERIC,
                    f"service not ready after {deadline.length:.0f} s: {problem}{self.log_excerpt()}",
                )
            self._host.clock.sleep(min(POLL_INTERVAL, deadline.remaining() + 0.01))

    def block_port_once_listening(self, block: PortBlock, endpoint: tuple[str, int]) -> None:
        """Apply *block* as soon as the service's sockets show which addresses it needs."""
        deadline = self.processes.deadline
        while not deadline.passed() and (main := self.processes.main()):
            is_blocked = block.apply(deadline, main.pid)
            # The service may turn out to listen on another address.
            if is_blocked or accepts(self._host, endpoint, deadline.at_most(1.0)):
                block.apply(deadline, main.pid)
                return
            self._host.clock.sleep(LISTEN_POLL_INTERVAL)

    def abort(self) -> None:
        """Terminate the processes of a start that cannot complete."""
        self.terminate(self.processes.deadline.within(ABORT_TIMEOUT))
        self.spawned = False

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
        """Return the first error and the last line since the spawn, and copy the last lines to the agent's log."""
        output = self.processes.supervisor.output(SEARCHED_LINES)
        own_log = self.boot_log(SEARCHED_LINES)
        if not output and not own_log:
            return "", ""
        # Redact before truncating: a URL cut off before its '@' is no longer recognisable.
        secrets = self._known_secrets()
        last_lines = [redact(line, secrets) for line in output[-5:] + own_log[-5:]]
        self._log.error("last lines of the service's logs:\n" + "\n".join(last_lines))
        return redact(first_error(own_log) or first_error(output), secrets)[:200], last_lines[-1].strip()[:200]
