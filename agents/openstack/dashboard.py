"""The ``dashboard`` agent: Horizon under Apache."""

# The depth-0 monitor loads this module, so expensive modules are imported where they are used.
# ruff: noqa: PLC0415

from __future__ import annotations

from quorate.agents.openstack.http_service import HttpService
from quorate.lib.probes.tcp import HealthCheckError, ProbeConnection
from quorate.lib.rc import DEGRADED, OcfError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.openstack.server import ApplicationServer
    from quorate.lib.system.deadline import Deadline


class Dashboard(HttpService):
    name = "dashboard"
    default_unit = "apache2"
    port = 80
    health_path = "/horizon/auth/login/"
    health_text = b"csrfmiddlewaretoken"
    url_prefix = "/horizon"
    starts_after = ("nova-api",)
    wsgi_scripts = ("*openstack[-_]dashboard*", "*horizon*")
    packages = ("openstack-dashboard", "openstack-dashboard-apache", "apache2")
    proxy_port = 8080
    shortdesc = "Manages OpenStack's dashboard (horizon) in Apache"
    longdesc = (
        "Runs Horizon in Apache on every node. The monitor requests the login page, which checks both Apache and "
        "Horizon. At depth 10 it also connects to the address in OPENSTACK_KEYSTONE_URL. Horizon's settings are "
        "not executed: the URL may be built from other settings with %, +, format() or an f-string. If it is not set, "
        "or depends on other code such as os.environ, the check reports that Keystone is not checked. Other "
        "resources may share the same Apache. Sessions must be valid on all nodes: use signed cookies or a shared "
        "cache."
    )

    _keystone: tuple[str, int] | None = None

    @classmethod
    def has_workers(cls) -> bool:
        return True

    def check_readiness(self, deadline: Deadline) -> None:
        from quorate.agents.openstack import horizon_settings
        from quorate.lib.ocf.readiness import Unverified

        self._require_expected_answer(deadline)
        if self._keystone is None:
            try:
                self._keystone = horizon_settings.keystone_address(self.host.files)
            except ValueError as error:
                raise Unverified(f"Keystone is not checked: {error}") from None
        try:
            ProbeConnection(self.host, self._keystone, deadline).close()
        except HealthCheckError as error:
            # Read OPENSTACK_KEYSTONE_URL again at the next check, because the operator may correct it and reload
            # Apache.
            self._keystone = None
            raise OcfError(DEGRADED, f"Cannot connect to OPENSTACK_KEYSTONE_URL: {error.detail}") from None

    def server_class(self) -> type[ApplicationServer]:
        from quorate.agents.openstack.apache.horizon import HorizonApache

        return HorizonApache
