"""The ``keystone`` agent: OpenStack's identity service."""

from __future__ import annotations

from quorate.agents.openstack.api import ApiService
from quorate.lib.probes import http
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import DEGRADED, ERR_GENERIC, OcfError

# Keystone has to load its keys to find that this token is invalid, so the check needs no account.
INVALID_TOKEN = "X-Auth-Token: quorate-monitor\r\nX-Subject-Token: quorate-monitor\r\n"
REJECTED, INTERNAL_ERROR = (401, 404), 500


class Keystone(ApiService):
    name = "keystone"
    project = "keystone"
    default_unit = "keystone"
    port = 5000
    health_path = "/v3"
    starts_after = ("galera", "ndb-sql", "rabbitmq")
    wsgi_scripts = ("*keystone*",)
    shortdesc = "Manages OpenStack's identity service (keystone)"
    longdesc = (
        "Runs Keystone under uWSGI or Apache on every node. The monitor requests the version document, which needs no "
        "database. At depth 10 it also logs in to the database with Keystone's credentials, and checks that "
        "Keystone can validate tokens, which fails without the Fernet keys. If only the database is "
        "down, the service is reported as degraded, because a restart would not help. All nodes must share the Fernet "
        "keys and the database."
    )

    def deep_check(self) -> None:
        super().deep_check()
        address, _ = self.listens_on()
        if self._validation_status(address) != INTERNAL_ERROR:
            return
        problem = "Token validation fails with HTTP 500"
        try:
            peers = sorted(self.host.attributes.members() - {self.node()})
        except OcfError:
            # Without a comparison, the cause may be common to all nodes, and a restart would not help.
            peers = []
        if any(self._validation_status(peer) in REJECTED for peer in peers):
            # A stopped instance leaves the load balancer and the alias. Keystone does not start without its keys.
            raise OcfError(ERR_GENERIC, f"{problem} only on this node: check its Fernet keys")
        raise OcfError(DEGRADED, f"{problem}, and no working peer was found: check the Fernet keys and the cache")

    def _validation_status(self, address: str) -> int:
        """Return the HTTP status with which the Keystone at *address* answers an invalid token, or 0 for none."""
        endpoint, tls = self.endpoint(), None
        if endpoint.tls:
            from quorate.lib.probes.tls import client_context

            tls = client_context()
        path = f"{endpoint.path.rstrip('/')}/auth/tokens"
        try:
            return http.get(
                self.host,
                (address, endpoint.port),
                path,
                self.check_deadline(),
                authority=endpoint.authority,
                tls=tls,
                headers=INVALID_TOKEN,
            ).status
        except HealthCheckError:
            return 0
