"""What all services that read oslo.config files have in common, whether they answer HTTP or RPC."""

from __future__ import annotations

from quorate.lib.ocf.daemon import Daemon
from quorate.lib.ocf.declare import Command, Parameter

# Seconds for each step of a check of the database or a broker.
BACKEND_TIMEOUT = 3.0


class OsloService(Daemon):
    """A service of an OpenStack project. The defaults of its parameters are those of Debian's packages.

    Attributes:
        project: The service's account, and its directory below ``/etc`` and ``/var/log``.
        default_unit: The name of Debian's systemd unit, without the suffix.
        default_binary: The program that the unit runs.
        default_file: The file in ``/etc/default`` that the unit reads, if it is not named like the unit.
        config_name: The configuration file, if it is not ``PROJECT.conf``.
        database_sections: Sections of the configuration that name a database the service cannot work without.
    """

    project: str
    default_unit: str
    default_binary: str
    default_file = ""
    config_name = ""
    database_sections: tuple[str, ...] = ("database",)

    @classmethod
    def project_parameters(cls) -> tuple[Parameter, Parameter]:
        """Declare ``config`` and ``user``."""
        return (
            Parameter(
                "config",
                default=f"/etc/{cls.project}/{cls.config_name or cls.project + '.conf'}",
                shortdesc="Service configuration",
                longdesc=f"The configuration file of {cls.project}. The depth-10 monitor reads the service's "
                "credentials from it and from the directory of the same name with '.d' appended. It must not be "
                "world-readable.",
            ),
            Parameter(
                "user", default=cls.project, shortdesc="User", longdesc="The system user that the service runs as."
            ),
        )

    def service_command(self, argv: list[str]) -> Command:
        """Return the command that runs *argv* under the service's account."""
        return Command(argv, user=self.params.text("user"), log=self.params.text("log"), env={"HOME": "/"})

    def binary_command(self, *options: str) -> Command:
        """Return the command that runs parameter ``binary`` with *options*, the configuration and the log file."""
        config = self.params.text("config")
        argv = [self.params.text("binary"), f"--config-file={config}", *options]
        if self.host.files.exists(f"{config}.d"):
            # Otherwise oslo.config would read this directory first, and the file would override it.
            argv.append(f"--config-dir={config}.d")
        return self.service_command([*argv, f"--log-file={self.params.text('log')}"])

    def validate_config(self) -> None:
        """Raise OcfError if the configuration file is missing, or other users can read it."""
        from quorate.agents.openstack.oslo_config import ALLOWED_MODE
        from quorate.lib.system.secret_file import require_private

        self.require_files("config")
        require_private(self.host, self.params.text("config"), "config", ALLOWED_MODE)

    def known_secrets(self) -> list[str]:
        from urllib.parse import unquote

        from quorate.agents.openstack import oslo_config
        from quorate.lib.redact import find_secrets

        try:
            lines = oslo_config.read(self.host.files, self.params.text("config")).splitlines()
        except OSError:
            return []
        secrets = [secret for line in lines if not line.lstrip().startswith("#") for _, secret in find_secrets(line)]
        return secrets + [unquote(secret) for secret in secrets]

    def backend_problem(self, *, deep: bool) -> str:
        """Describe the first problem with the service's databases, or return "" if there is none."""
        from quorate.agents.openstack.db_check import database_problem

        timeout = self.deadline.at_most(BACKEND_TIMEOUT)
        return database_problem(self.host, self.params.text("config"), self.database_sections, timeout, deep)
