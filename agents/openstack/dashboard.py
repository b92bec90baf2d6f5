"""The ``dashboard`` agent: Horizon under Apache."""

from __future__ import annotations

from quorate.agents.common.parameters import (
    BLOCK_PORT,
    check_timeout_parameter,
    log_parameter,
    port_parameter,
)
from quorate.lib.ocf.daemon import Daemon
from quorate.lib.ocf.declare import Action, Command, Parameter
from quorate.lib.probes.tcp import HealthCheckError, http_status
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.process import BASE_PATH

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.system.port_block import PortBlock

# Replaces Debian's default lock directory, whose name any user can take because /run/lock is world-writable.
LOCK_DIR = "/run/apache2/quorate-lock"
# Source the environment file as Debian's apache2ctl does. exec preserves the pid that the agent has recorded.
SOURCE = '. "$1" && case $APACHE_LOCK_DIR in /var/lock/*|/run/lock/*) APACHE_LOCK_DIR=$4;; esac'
SOURCE_AND_RUN = f'{SOURCE} && exec "$2" -f "$3" -DFOREGROUND'
DUMP_SETTINGS = f'{SOURCE} && exec "$2" -f "$3" -t -DDUMP_RUN_CFG'


class Dashboard(Daemon):
    name = "dashboard"
    starts_after = ("nova-api",)
    shortdesc = "Manages OpenStack's dashboard (horizon) in Apache"
    longdesc = (
        "Runs the Apache server that hosts Horizon, on every node. The monitor requests the login page, which checks "
        "both Apache and Horizon. Sessions must be valid on all nodes: use signed cookies or a shared cache."
    )
    parameters = (
        Parameter(
            "binary",
            default="/usr/sbin/apache2",
            shortdesc="Apache",
            longdesc="The Apache program itself, not its control script.",
        ),
        Parameter(
            "config",
            default="/etc/apache2/apache2.conf",
            shortdesc="Apache configuration",
            longdesc="Apache's main configuration file.",
        ),
        Parameter(
            "envvars",
            default="/etc/apache2/envvars",
            shortdesc="Environment file",
            longdesc="The shell file that sets the variables which Apache's configuration uses.",
        ),
        Parameter(
            "bind",
            default="127.0.0.1",
            shortdesc="Health check address",
            longdesc="An IPv4 address that Apache's configuration listens on.",
        ),
        port_parameter("port", 80, "Health check port", "The TCP port that Apache is configured to listen on."),
        Parameter(
            "probe_path",
            default="/horizon/auth/login/",
            shortdesc="Health check path",
            longdesc="The path of the monitor's GET request. An HTTP status below 400 counts as healthy.",
            reloadable=True,
        ),
        check_timeout_parameter("10s"),
        BLOCK_PORT,
        log_parameter("/var/log/apache2/error.log", "Apache's error log"),
    )
    actions = (
        Action("start", 90),
        Action("stop", 30),
        Action("monitor", 20, interval=10, depth=0),
        Action("reload-agent", 20),
        Action("validate-all", 10),
        Action("meta-data", 5),
    )

    # The login page depends on Keystone, which depends on its database.
    errors_may_come_from_backend = True
    # Rendering the login page takes 9 ms.
    full_check_every = 5

    def validate(self) -> None:
        super().validate()
        self.require_files("config", "envvars")

    def prepare(self) -> None:
        # Debian's apache2ctl would create these. /run is empty after a boot.
        self.host.files.make_dir("/run/apache2", 0o755)
        self.host.files.make_dir(self._lock_dir(), 0o755, "www-data")
        self._remove_stale_pid_file()

    def _remove_stale_pid_file(self) -> None:
        """Remove the pid file of our configuration unless it names a running Apache.

        Apache refuses to start if any process has reused the pid of a killed server.
        """
        from quorate.lib.system.ownership import running_programs

        timeout = self.deadline.share(0.3).remaining()
        settings = self.host.run(self._shell_command(DUMP_SETTINGS), timeout=timeout, env={"PATH": BASE_PATH})
        path = settings.out.partition('PidFile: "')[2].partition('"\n')[0]
        try:
            pid = int(self.host.files.read(path))
        except (OSError, ValueError):
            return
        servers = running_programs(self.host, (self.params.text("binary"), "apache2", "httpd"), "root")
        executable = self.host.file_id(f"/proc/{pid}/exe")
        # mod_perl changes the process name.
        is_our_binary = bool(executable) and executable == self.host.file_id(self.params.text("binary"))
        if not is_our_binary and all(server.pid != pid for server in servers):
            self.host.files.remove(path)

    def _lock_dir(self) -> str:
        return f"{LOCK_DIR}-{self.context.instance}"

    def _shell_command(self, script: str) -> list[str]:
        return [
            "/bin/sh",
            "-c",
            script,
            "sh",
            *map(self.params.text, ("envvars", "binary", "config")),
            self._lock_dir(),
        ]

    def command(self) -> Command:
        return Command(self._shell_command(SOURCE_AND_RUN), log=self.params.text("log"))

    def address(self) -> tuple[str, int]:
        return (self.params.text("bind"), self.params.number("port"))

    def port_block(self) -> PortBlock:
        from quorate.lib.system.port_block import PortBlock

        return PortBlock(self.host, self.log, self.context.instance, self.address()[1], "")

    def listens_on(self) -> tuple[str, int]:
        return self.address()

    def check_health(self, deadline: Deadline) -> None:
        path = self.params.text("probe_path")
        status = http_status(self.host, self.address(), path, deadline)
        if status >= 400:
            raise HealthCheckError(f"GET {path} returned HTTP status {status}")
