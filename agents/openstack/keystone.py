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
        "keys and the database. An instance whose keys do not match those of the majority fails, and does not start."
    )

    def prepare(self) -> None:
        try:
            self._compare_keys()
        except OcfError as error:
            if error.rc != DEGRADED:
                raise
        super().prepare()

    def after_stop(self, *, was_running: bool) -> None:
        super().after_stop(was_running=was_running)
        # Only running instances have a vote.
        if self.context.node:
            self.host.attributes.clear(self._keys_attribute())

    def deep_check(self) -> None:
        super().deep_check()
        self._check_validation()
        self._compare_keys()

    def _keys_attribute(self) -> str:
        return f"quorate-{self.context.instance}-keys"

    def _compare_keys(self) -> None:
        """Raise OcfError if this instance and another reject each other's tokens. Only the minority fails."""
        from quorate.agents.openstack import fernet

        attributes = self.host.attributes
        try:
            node, own = self.node(), fernet.key_digests(self.host.files, self.params.text("config"))
            published = attributes.all(self._keys_attribute())
            changed = published.get(node) != ",".join(own)
            # Not for a manual call or quorate status, which must change nothing.
            if self.context.node and own and changed:
                attributes.set(self._keys_attribute(), ",".join(own))
        except (OSError, OcfError) as error:
            self.log.info(f"{self.context.action}: cannot compare the Fernet keys with the peers': {error}")
            return
        digests = {name: value.split(",") for name, value in published.items() if value} | {node: own}
        if own and (others := ", ".join(sorted(digests.keys() - fernet.compatible_nodes(node, digests)))):
            if fernet.is_outvoted(node, digests):
                # If the keys were replaced everywhere, the peers need one monitor interval to publish theirs.
                rc = DEGRADED if changed and self.context.action != "start" else ERR_GENERIC
                raise OcfError(rc, f"Fernet keys differ from those on {others}: copy them to this node")
            if not any(fernet.is_outvoted(name, digests) for name in digests):
                raise OcfError(DEGRADED, f"Fernet keys differ from those on {others}: use the same keys on all nodes")

    def _check_validation(self) -> None:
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
