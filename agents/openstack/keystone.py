"""The ``keystone`` agent: OpenStack's identity service."""

from __future__ import annotations

from quorate.agents.openstack.api import ApiService
from quorate.lib.ocf.declare import NodeAttribute
from quorate.lib.rc import DEGRADED, ERR_GENERIC, OcfError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.system.deadline import Deadline

KEYS_ATTRIBUTE = NodeAttribute(
    "quorate-{id}-keys",
    purpose="Digests of the Fernet keys of a running Keystone.",
    lifetime="Until the stop.",
    if_lost="The next depth-10 monitor publishes it again.",
)


class Keystone(ApiService):
    name = "keystone"
    project = "keystone"
    default_unit = "keystone"
    port = 5000
    health_path = "/v3"
    # Even for a cached token, Keystone looks for revocations in its database.
    protected_path = "auth/tokens?nocatalog"
    starts_after = ("galera", "ndb-sql", "rabbitmq")
    wsgi_scripts = ("*keystone*",)
    shortdesc = "Manages OpenStack's identity service (keystone)"
    longdesc = (
        "Runs Keystone under uWSGI or Apache on every node. The monitor requests the version document, which needs no "
        "database. At depth 10 it also logs in to the database with Keystone's credentials, and checks that "
        "Keystone has its keys. If only the database is "
        "down, the service is reported as degraded, because a restart would not help. All nodes must share the Fernet "
        "keys and the database. An instance whose keys do not match those of the majority fails, and does not start."
    )

    _key_repository: str | None = None
    _rejected: frozenset[str] = frozenset()

    def _check_as_client(self, deadline: Deadline) -> None:
        """Validate the token of another API's check. Without one, test the server and its database separately."""
        from quorate.agents.openstack import oslo_service
        from quorate.agents.openstack.service_token import tokens_in_use
        from quorate.lib.ocf.readiness import Unverified

        self._require_keys()
        tokens = frozenset(tokens_in_use(self.host))
        if token := min(tokens - self._rejected, default=""):
            if self._accepts(token, deadline):
                return
            # It may have been revoked, or come from another Keystone.
            self._rejected = self._rejected & tokens | {token}
        self._require_expected_answer(deadline)
        try:
            oslo_service.validate_config(self.host, self.params)
        except OcfError as error:
            raise Unverified(error.reason) from None
        if problem := self._backend_problem(deep=True):
            raise OcfError(DEGRADED, f"The API responds, but {problem}")

    def _require_keys(self) -> None:
        """Raise OcfError(DEGRADED) if there is no Fernet key. The shared cache would hide that from a validation."""
        from quorate.agents.openstack import fernet

        files = self.host.files
        try:
            if self._key_repository is None:
                self._key_repository = fernet.repository(files, self.params.text("config"))
            path = self._key_repository
            if path and not (files.exists(path) and any(map(str.isdecimal, files.listdir(path)))):
                raise OcfError(DEGRADED, f"There are no Fernet keys in {path}")
        except OSError:
            # The running server may still have what this check cannot read.
            return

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
        self._compare_keys()

    def inspect_briefly(self) -> str:
        super().inspect_briefly()
        self._compare_keys()
        return ""

    def inspect(self) -> str:
        super().inspect()
        self._compare_keys()
        return ""

    def _keys_attribute(self) -> str:
        return KEYS_ATTRIBUTE.name(self.context.instance)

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
                raise OcfError(rc, f"Fernet keys differ from those on {others}: quorate doctor names the newest")
            if not any(fernet.is_outvoted(name, digests) for name in digests):
                raise OcfError(DEGRADED, f"Fernet keys differ from those on {others}: use the same keys on all nodes")
