"""The single steps of a ``start`` action. The agent's ``start`` method decides their order.

The monitor of a healthy service does not import this module.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from quorate.lib.ocf.declare import RUN_DIR, Command
from quorate.lib.ocf.log_excerpt import first_error
from quorate.lib.ocf.supervised import LOG_DIR, Processes
from quorate.lib.probes.tcp import accepts
from quorate.lib.rc import ERR_GENERIC, ERR_INSTALLED, OcfError
from quorate.lib.redact import redact
from quorate.lib.system.port_block import PortBlock
from quorate.lib.system.process import PidRecord, read_process

# Seconds between checks for the first listening socket of a service. Clients that connect meanwhile are not rejected.
LISTEN_POLL_INTERVAL = 0.01


class Startup:
    """One start of the service that *processes* tracks.

    Attributes:
        log_offset: The size of the service's own log file at the last :meth:`skip_earlier_logs`, in bytes.
        spawned: Whether this action has spawned the service and not aborted it.
    """

    def __init__(self, processes: Processes) -> None:
        self.log_offset = 0
        self.spawned = False
        self._processes = processes
        self._context = processes.context
        self._host = processes.host
        self._log = processes.log
        # A port block whose addresses are not known until the service listens.
        self._pending_block: PortBlock | None = None

    def require_free_port(self, endpoint: tuple[str, int] | None) -> None:
        """Raise OcfError(ERR_GENERIC) if a process already accepts connections at *endpoint*."""
        if endpoint and accepts(self._host, endpoint, 1.0):
            address, port = endpoint
            raise OcfError(ERR_GENERIC, f"port {port} on {address} is already in use by another process")

    @contextmanager
    def preparing_files(self) -> Iterator[None]:
        """Create Quorate's run directory, and report an unknown file owner in the enclosed code as ERR_INSTALLED."""
        self._host.files.make_dir(RUN_DIR, 0o700)
        try:
            yield
        except KeyError as error:
            raise OcfError(ERR_INSTALLED, f"there is no such user on this host: {error}") from None

    @contextmanager
    def port_blocked(self, block: PortBlock | None, *, enabled: bool) -> Iterator[None]:
        """Reject remote clients while the enclosed code runs. Leftover rules are removed even if not *enabled*."""
        if block is not None:
            block.remove(self._context.deadline)
        if block is None or not enabled:
            yield
            return
        is_blocked = block.apply(self._context.deadline)
        if not is_blocked:
            self._pending_block = block
        try:
            yield
        finally:
            is_unblocked = block.remove(self._context.deadline)
        if not is_unblocked:
            # Fail the start, because clients cannot connect while the block remains. The monitor would not notice that,
            # because it uses the loopback interface.
            reason = "cannot remove the port block, so clients are rejected: check 'iptables -S INPUT'"
            raise OcfError(ERR_GENERIC, reason)

    @property
    def is_block_pending(self) -> bool:
        """Whether :meth:`port_blocked` could not tell which addresses to block, because the service was not running."""
        return self._pending_block is not None

    def block_port_once_listening(self, endpoint: tuple[str, int]) -> None:
        """Apply a pending port block as soon as the service's sockets show which addresses to block."""
        block = self._pending_block
        deadline = self._context.deadline
        if block is None:
            return
        for _ in deadline.polls(LISTEN_POLL_INTERVAL):
            main = self._processes.main()
            if main is None or deadline.passed():
                return
            is_blocked = block.apply(deadline, main.pid)
            # Apply the block again for the process's actual sockets, because the service may listen on another address
            # than the configured one.
            if is_blocked or accepts(self._host, endpoint, deadline.at_most(1.0)):
                block.apply(deadline, main.pid)
                return

    def skip_earlier_logs(self, command: Command) -> None:
        """Quote only what the service logs from now on. An earlier error would be mistaken for the cause."""
        self.log_offset = self._host.files.size(command.log) if command.log else 0
        self._processes.supervisor.skip_output()

    def spawn(self, command: Command) -> int:
        """Run *command* and write the pid file. Return the pid, or 0 if the process has exited. Raises OcfError."""
        processes = self._processes
        self.skip_earlier_logs(command)
        pid = processes.supervisor.spawn(command, self._context.deadline)
        self.spawned = True
        if pid:
            process = read_process(self._host, pid)
            processes.save(PidRecord(pid, process.start if process else 0))
            name = processes.unit if processes.uses_systemd() else command.argv[0]
            self._log.info(f"start: {name} started as pid {pid}")
        return pid

    def finish(self) -> None:
        """Record that the spawned service is ready, and log how long the start took."""
        self._processes.mark_started()
        self._processes.save_worker_uids()
        self._log.info(f"start: up after {self._context.deadline.elapsed():.1f} s")

    # --- explaining a failure

    def describe_exit(self, pid: int) -> str:
        """Return how the spawned process *pid* ended, such as "Exited with status 1"."""
        status = self._processes.supervisor.exit_status(pid, self._context.deadline)
        if status is None:
            return "Exited"
        return f"Exited with status {status}" if status >= 0 else f"Exited on signal {-status}"

    def summarise_logs(self, output: list[str], own_log: list[str], secrets: list[str]) -> tuple[str, str]:
        """Return the first error and the last line, without *secrets*, and copy the last lines to the agent's log.

        *output* is the service's stdout and stderr. *own_log* is from its log file, whose errors take precedence.
        """
        # Redact before truncating: a URL cut off before its '@' is no longer recognisable.
        last_lines = [redact(line, secrets) for line in output[-5:] + own_log[-5:]]
        self._log.error("last lines of the service's logs:\n" + "\n".join(last_lines))
        return redact(first_error(own_log) or first_error(output), secrets)[:200], last_lines[-1].strip()[:200]

    def unwritable_file_system(self, directories: list[str]) -> str:
        """Describe the first full or read-only file system among *directories* and Quorate's own, or return ""."""
        for directory in filter(None, (*directories, RUN_DIR, LOG_DIR)):
            try:
                if problem := self._host.files.write_obstacle(directory):
                    return f"The file system of {directory} {problem}"
            except OSError:
                continue
        return ""
