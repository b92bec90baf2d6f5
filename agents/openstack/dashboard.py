"""The dashboard (horizon) in Apache, active on every node."""

from __future__ import annotations

from quorate.agents.common.port_block import GATE, gate_of
from quorate.lib.ocf.daemon import BASE_PATH, Command, Daemon
from quorate.lib.ocf.declare import Action, Parameter
from quorate.lib.probes.tcp import HealthCheckError, http_status
from quorate.lib.system.deadline import Deadline

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.system.port_block import PortBlock

# Debian's control script reads the environment from a shell file; exec keeps the pid that we wrote down.
SOURCE_AND_RUN = '. "$1" && exec "$2" -f "$3" -DFOREGROUND'
DUMP_SETTINGS = '. "$1" && exec "$2" -f "$3" -t -DDUMP_RUN_CFG'


class Dashboard(Daemon):
    name = "dashboard"
    starts_after = ("nova-api",)
    shortdesc = "Manages OpenStack's dashboard (horizon) in Apache"
    longdesc = (
        "Runs the Apache server that serves the dashboard, active on every node. The monitor asks for the login page, "
        "so that not only Apache but horizon itself has answered. Sessions must not live on one node: use signed "
        "cookies, or a cache that all nodes share."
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
            shortdesc="Address the monitor asks",
            longdesc="An IPv4 address that Apache's configuration listens on.",
        ),
        Parameter(
            "port",
            "integer",
            "80",
            shortdesc="Port the monitor asks",
            unique_group="address",
            longdesc="The TCP port that Apache's configuration listens on.",
            minimum=1,
            maximum=65535,
        ),
        Parameter(
            "probe_path",
            default="/horizon/auth/login/",
            shortdesc="Path the monitor asks for",
            longdesc="The path of the monitor's GET request; any answer below 400 is a sign of life.",
            reloadable=True,
        ),
        Parameter(
            "check_timeout",
            "time",
            "10s",
            shortdesc="Monitor's patience",
            longdesc="How long the monitor waits for the answer before it calls the service hung.",
            minimum=1,
            maximum=300,
            reloadable=True,
        ),
        GATE,
        Parameter(
            "log",
            default="/var/log/apache2/error.log",
            shortdesc="Log file",
            longdesc="Apache's error log, quoted when a start fails.",
            reloadable=True,
        ),
    )
    actions = (
        Action("start", 90),
        Action("stop", 30),
        Action("monitor", 20, interval=10, depth=0),
        Action("reload-agent", 20),
        Action("validate-all", 10),
        Action("meta-data", 5),
    )

    # The login page waits for keystone, and keystone for its database.
    errors_may_come_from_backend = True
    # The login page is 9 ms of work.
    full_check_every = 5

    def validate(self) -> None:
        super().validate()
        self.require_files("config", "envvars")

    def prepare(self) -> None:
        # Debian's start script makes these; /run is empty after a boot.
        self.host.files.make_dir("/run/apache2", 0o755)
        self.host.files.make_dir("/run/lock", 0o1777)
        self.host.files.make_dir("/run/lock/apache2", 0o755, "www-data")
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

    def _shell_command(self, script: str) -> list[str]:
        return ["/bin/sh", "-c", script, "sh", *map(self.params.text, ("envvars", "binary", "config"))]

    def command(self) -> Command:
        return Command(self._shell_command(SOURCE_AND_RUN), log=self.params.text("log"))

    def address(self) -> tuple[str, int]:
        return (self.params.text("bind"), self.params.number("port"))

    def port_block(self) -> PortBlock:
        return gate_of(self, self.address()[1])

    def listens_on(self) -> tuple[str, int]:
        return self.address()

    def check_health(self, deadline: Deadline) -> None:
        path = self.params.text("probe_path")
        status = http_status(self.host, self.address(), path, deadline)
        if status >= 400:
            raise HealthCheckError(f"{path} is answered with HTTP status {status}")
