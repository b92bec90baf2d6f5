"""An OpenStack API that is its own HTTP server, such as ``/usr/bin/nova-api``."""

from __future__ import annotations

from quorate.agents.openstack import oslo_config
from quorate.agents.openstack.endpoint import Endpoint
from quorate.agents.openstack.oslo_service import binary_command
from quorate.agents.openstack.server import ApplicationServer
from quorate.lib.ocf.advice import ToleratedAtStart
from quorate.lib.rc import ERR_ARGS, OcfError
from quorate.lib.system.addresses import ANY_IPV4, covers, numeric, with_port

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.ocf.declare import Command


class Standalone(ApplicationServer):
    """The service's own binary. Its configuration file sets the address, the port and TLS."""

    def command(self) -> Command:
        return binary_command(self.host, self.params)

    def is_own_command(self, argv: list[str]) -> bool:
        configs = [word.rpartition("=")[2] for word in argv if word.endswith(".conf")]
        return self.params.text("binary") in argv[:3] and (not configs or self.params.text("config") in configs)

    def replaces_unit_command(self) -> bool:
        return (self.application.runs_own_command or "binary" in self.params.given) and "unit" not in self.params.given

    def _listen_values(self) -> tuple[str, str]:
        """Return the address and the port in the service's configuration. Each is "" if it is not set."""
        try:
            options = oslo_config.load(self.host.files, self.params.text("config"))
        except OSError:
            options = {}
        section = oslo_config.section_name(self.application.listen_section)
        address, port = (options.get((section, name), "") for name in self.application.listen_options or ("", ""))
        return address, port

    def endpoint(self) -> Endpoint:
        address, port = self._listen_values()
        # If the configured address is a host name or an unset $my_ip, the health check reads the address from the
        # listening socket instead. The health check also detects TLS.
        bind = numeric(address or ANY_IPV4)
        return Endpoint(
            bind=bind,
            port=int(port) if _is_port(port) else self.application.port,
            tls=False,
            authority="",
            path=self.application.health_path,
        )

    def validate(self) -> None:
        if self.replaces_unit_command() or not self.processes.uses_systemd():
            self._require_program(self.params.text("binary"))
        # A problem with the listening address only causes a warning, because the unit, or a file that the agent does
        # not read, may set the address.
        with ToleratedAtStart(self.context):
            self._validate_address()

    def _validate_address(self) -> None:
        if self.application.listen_options is None:
            raise OcfError(
                ERR_ARGS, f"{self.application.name} has no standalone server: use uWSGI, or set unit=apache2"
            )
        _, port = self._listen_values()
        if port and not _is_port(port):
            cause = "refers to an option that is unset or circular" if "$" in port else "is not a port"
            raise OcfError(ERR_ARGS, f"{self.application.listen_options[1]} {cause}, in {self.params.text('config')}")
        configured = self.endpoint()
        wanted = self.health.endpoint()
        address = numeric(wanted.bind)
        if configured.port != wanted.port or (configured.bind and address and not covers(configured.bind, address)):
            raise OcfError(
                ERR_ARGS,
                f"Parameters bind and port disagree with {' and '.join(self.application.listen_options)} in "
                f"{self.params.text('config')} ({with_port(configured.bind, configured.port)})",
            )


def _is_port(text: str) -> bool:
    return text.isdecimal() and len(text) < 6 and 0 < int(text) < 65536
