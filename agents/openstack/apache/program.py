"""Run the Apache program with the environment that Debian's apache2ctl would give it."""

# A probe or a failing depth-0 monitor loads this module, so expensive modules are imported where they are used.
# ruff: noqa: PLC0415

from __future__ import annotations

from quorate.lib.rc import ERR_ARGS, OcfError
from quorate.lib.system.ownership import running_programs
from quorate.lib.system.process import BASE_PATH

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.system.deadline import Deadline
    from quorate.lib.system.host import Host, Result

# Replaces Debian's default lock directory, whose name any user can take because /run/lock is world-writable.
LOCK_DIR = "/run/apache2/quorate-lock"
# This script sources the envvars file and then runs Apache. exec preserves the pid that the agent has recorded.
SOURCE_AND_RUN = (
    'APACHE_CONFDIR=${1%/*}; [ ! -e "$1" ] || . "$1"; '
    'case $APACHE_LOCK_DIR in /var/lock/*|/run/lock/*) APACHE_LOCK_DIR=$2;; esac; shift 2; exec "$@"'
)


class Program:
    """The program *binary* with configuration file *config* and shell file *envvars*, for resource *instance*."""

    def __init__(self, host: Host, instance: str, binary: str, config: str, envvars: str) -> None:
        self.binary = binary
        self.config = config
        self._host = host
        self._lock_dir = f"{LOCK_DIR}-{instance}"
        self._shell = ["/bin/sh", "-c", SOURCE_AND_RUN, "sh", envvars, self._lock_dir]

    def argv(self, *options: str) -> list[str]:
        """Return the command line that runs Apache with *options*."""
        return [*self._shell, self.binary, "-f", self.config, *options]

    def variables(self, deadline: Deadline) -> dict[str, str]:
        """Return Apache's environment, or nothing if it cannot be determined."""
        entries = self._run([*self._shell, "env", "-0"], deadline).out.split("\0")
        return {name: value for name, _, value in (entry.partition("=") for entry in entries)}

    def make_directories(self, deadline: Deadline) -> None:
        """Create the directories that apache2ctl would. ``/run`` is empty after a boot."""
        variables = self.variables(deadline)
        self._host.files.make_dir(variables.get("APACHE_RUN_DIR") or "/run/apache2", 0o755)
        self._host.files.make_dir(self._lock_dir, 0o755, variables.get("APACHE_RUN_USER") or "root")

    def test_configuration(self, deadline: Deadline) -> Result:
        """Let Apache parse its configuration. Unlike a start, this needs none of :meth:`make_directories`."""
        existing = ("env", "APACHE_RUN_DIR=/run", "APACHE_LOCK_DIR=/run")
        return self._run([*self._shell, *existing, self.binary, "-f", self.config, "-t"], deadline)

    def reload(self, pid: int, deadline: Deadline) -> None:
        """Begin a graceful restart of server *pid*. Raises OcfError if an invalid configuration would make it exit."""
        from signal import SIGUSR1

        self.make_directories(deadline)
        result = self._run(self.argv("-t"), deadline)
        if result.rc:
            raise OcfError(ERR_ARGS, f"Apache cannot be reloaded: {result.last_line()}")
        self._host.kill(pid, SIGUSR1)

    def remove_stale_pid_file(self, deadline: Deadline) -> None:
        """Remove the pid file unless it names a running Apache.

        Apache refuses to start if any process has reused the pid of a killed server.
        """
        host = self._host
        path = self._run(self.argv("-t", "-DDUMP_RUN_CFG"), deadline).out.partition('PidFile: "')[2].partition('"\n')[0]
        try:
            pid = int(host.files.read(path))
        except (OSError, ValueError):
            return
        servers = running_programs(host, (self.binary, "apache2", "httpd"), "root")
        executable = host.file_id(f"/proc/{pid}/exe")
        # Recognise Apache by its executable too, because mod_perl changes the process name.
        is_our_binary = bool(executable) and executable == host.file_id(self.binary)
        if not is_our_binary and all(server.pid != pid for server in servers):
            host.files.remove(path)

    def _run(self, argv: list[str], deadline: Deadline) -> Result:
        return self._host.run(argv, timeout=deadline.share(0.3).remaining(), env={"PATH": BASE_PATH})
