"""Base class and declarations for OpenStack APIs that run under uWSGI."""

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
from quorate.lib.rc import DEGRADED, OcfError
from quorate.lib.system.deadline import Deadline

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.system.port_block import PortBlock

BACKEND_TIMEOUT = 3.0


def parameters(
    service: str, *, ini: str, config: str, user: str, port: int, path: str, log: str
) -> tuple[Parameter, ...]:
    """Return the parameters of *service*. The keyword arguments are their defaults."""
    return (
        Parameter(
            "binary",
            default="/usr/bin/uwsgi_python3",
            shortdesc="uWSGI with Python",
            longdesc="The uWSGI program that runs the service, with the Python 3 plugin built in.",
        ),
        Parameter(
            "ini",
            default=ini,
            shortdesc="uWSGI configuration",
            longdesc="The uWSGI configuration of the service, as the distribution ships it.",
        ),
        Parameter(
            "config",
            default=config,
            shortdesc="Service configuration",
            longdesc=f"The configuration file of {service}. The depth-10 monitor reads the database URL from it. "
            "It must not be world-readable.",
        ),
        Parameter("user", default=user, shortdesc="User", longdesc="The system user that the service runs as."),
        Parameter(
            "bind",
            default="0.0.0.0",
            shortdesc="Listen address",
            longdesc="The IPv4 address to listen on; 0.0.0.0 is every address of the node.",
        ),
        port_parameter("port", port, "Listen port", "The TCP port to listen on."),
        Parameter(
            "probe_path",
            default=path,
            shortdesc="Health check path",
            longdesc="The path of the monitor's GET request. An HTTP status below 500 counts as healthy.",
            reloadable=True,
        ),
        # When a database node dies, writes can block for 6 s and occupy all workers.
        check_timeout_parameter("15s"),
        BLOCK_PORT,
        log_parameter(log, "The service's log"),
    )


def actions(start: int) -> tuple[Action, ...]:
    """Return the actions. *start* is the start timeout in seconds, which must allow for a busy host."""
    return (
        Action("start", start),
        Action("stop", 30),
        Action("monitor", 20, interval=10, depth=0),
        # The database check never triggers a recovery, so it can run less often.
        Action("monitor", 30, interval=30, depth=10, watched_interval=120),
        Action("reload-agent", 20),
        Action("validate-all", 10),
        Action("meta-data", 5),
    )


class UwsgiApi(Daemon):
    """An OpenStack API run by uWSGI, active on every node."""

    # Sections of the configuration that name a database the service cannot work without.
    database_sections: tuple[str, ...] = ("database",)
    # Workers that are blocked on a dead database cannot respond.
    errors_may_come_from_backend = True
    full_check_every = 5

    def validate(self) -> None:
        from quorate.lib.system.secret_file import require_private

        super().validate()
        self.require_files("ini", "config")
        require_private(self.host, self.params.text("config"), "config")

    def command(self) -> Command:
        params = self.params
        argv = [
            params.text("binary"),
            "--http-socket",
            f"{params.text('bind')}:{params.number('port')}",
            "--ini",
            params.text("ini"),
            # By default, uWSGI reloads on SIGTERM instead of exiting.
            "--die-on-term",
        ]
        return Command(argv, user=params.text("user"), log=params.text("log"), env={"HOME": "/"})

    def address(self) -> tuple[str, int]:
        bind = self.params.text("bind")
        return ("127.0.0.1" if bind == "0.0.0.0" else bind, self.params.number("port"))

    def port_block(self) -> PortBlock:
        from quorate.lib.system.port_block import PortBlock

        return PortBlock(self.host, self.log, self.context.instance, self.address()[1], self.params.text("bind"))

    def listens_on(self) -> tuple[str, int]:
        return self.address()

    def known_secrets(self) -> list[str]:
        from urllib.parse import unquote

        from quorate.lib.redact import find_secrets

        try:
            lines = self.host.files.read(self.params.text("config")).decode("utf-8", "replace").splitlines()
        except OSError:
            return []
        secrets = [secret for line in lines if not line.lstrip().startswith("#") for _, secret in find_secrets(line)]
        return secrets + [unquote(secret) for secret in secrets]

    def check_health(self, deadline: Deadline) -> None:
        status = http_status(self.host, self.address(), self.params.text("probe_path"), deadline)
        if status >= 500:
            raise HealthCheckError(f"Health check on port {self.params.number('port')} returned HTTP status {status}")

    def diagnose(self, error: HealthCheckError) -> OcfError:
        # If the workers are blocked on a dead database, a restart would only prolong the outage.
        if not error.refused:
            problem = self.backend_problem(deep=False)
            if problem:
                return OcfError(DEGRADED, f"{error.detail}, and {problem}")
        return super().diagnose(error)

    def deep_check(self) -> None:
        problem = self.backend_problem(deep=True)
        if problem:
            raise OcfError(DEGRADED, f"The API responds, but {problem}")

    def backend_problem(self, *, deep: bool) -> str:
        """Describe the first problem with the service's databases, or return "" if there is none."""
        from quorate.agents.openstack.db_check import database_problem

        return database_problem(
            self.host,
            self.params.text("config"),
            self.database_sections,
            self.deadline.at_most(BACKEND_TIMEOUT),
            deep,
        )
