"""The ``keystone`` agent: OpenStack's identity service."""

# The depth-0 monitor loads this module, so expensive modules are imported where they are used.
# ruff: noqa: PLC0415

from __future__ import annotations

from quorate.agents.openstack.api import ApiService
from quorate.lib.ocf.declare import NodeAttribute
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import DEGRADED, ERR_GENERIC, OcfError
from quorate.lib.system.deadline import Deadline

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.openstack.token_check import Answer, TokenCheck

# Seconds for a peer to validate a token.
PEER_TIMEOUT = 1.0
# Extra Base64 padding that makes a token miss Keystone's shared cache. With that cache, an instance accepts any token
# that a peer has validated, even if the instance's own keys or clock are wrong. The cache's key is the token's text,
# and Base64 ignores surplus padding. So this instance and its peers get different spellings of a token. cryptography 51
# refuses such padding, so a Keystone with that library gets the token as it is.
OWN_PADDING = "=" * 4
PEER_PADDING = "=" * 8

KEYS_ATTRIBUTE = NodeAttribute(
    "quorate-{id}-keys",
    purpose="Digests of the Fernet keys of a running Keystone.",
    lifetime="Until the stop.",
    if_lost="The next depth-10 monitor publishes it again.",
)
ADDRESS_ATTRIBUTE = NodeAttribute(
    "quorate-{id}-address",
    purpose="The address at which the peers can ask a running Keystone about a token that they reject.",
    lifetime="Until the stop.",
    if_lost="This instance is not asked until its next probe or start.",
)


class KeystoneApi(ApiService):
    name = "keystone"
    project = "keystone"
    default_unit = "keystone"
    port = 5000
    health_path = "/v3"
    # Even for a cached token, Keystone looks for revocations in its database.
    protected_path = "auth/tokens?nocatalog"
    starts_after = ("galera", "ndb-sql", "rabbitmq")
    wsgi_scripts = ("*keystone*",)
    packages = ("keystone", "python3-pymemcache")
    proxy_port = 5001
    uses_broker = False
    migrations = ("keystone-manage db_sync",)
    catalog_type = "identity"
    catalog_path = "/v3"
    catalog_request = "/regions"
    shortdesc = "Manages OpenStack's identity service (keystone)"
    longdesc = (
        "Runs Keystone under uWSGI or Apache on every node. The monitor requests the version document, which needs no "
        "database. At depth 10 it also logs in to the database with Keystone's credentials, and checks that "
        "Keystone has its keys. If only the database is "
        "down, the service is reported as degraded, because a restart would not help. All nodes must share the Fernet "
        "keys and the database. An instance whose keys do not match those of the majority fails, and does not start. "
        "An instance that rejects a token which the majority accepts is not ready."
    )

    _key_repository: str | None = None
    _peers: tuple[tuple[str, str], ...] = ()
    _token_check: TokenCheck | None = None
    # Whether Keystone accepts a token with surplus padding. None until a validation has shown that.
    _ignores_padding: bool | None = None

    # --- start and stop. HttpService.start() has the steps, and calls these hooks.

    def check_before_launch(self) -> None:
        """Refuse to start with Fernet keys that the majority does not share."""
        try:
            self.check_consistency()
        except OcfError as error:
            if error.rc != DEGRADED:
                raise

    def on_running(self) -> None:
        """Publish the address at which the peers can ask this instance about a token."""
        if not self.context.node:
            return
        try:
            address = self.listens_on()[0]
            # A loopback address means that the server listens on all addresses, so publish the node's name instead.
            if address.startswith("127.") or address in ("::1", "localhost"):
                address = self.context.node
            self.host.attributes.set(self._address_attribute(), address)
        except (OSError, OcfError) as error:
            self.log.info(f"{self.context.action}: cannot publish the address for the peers: {error}")

    def _address_attribute(self) -> str:
        return ADDRESS_ATTRIBUTE.name(self.context.instance)

    def on_stopped(self) -> None:
        # The keys of a stopped instance must not count when the peers compare theirs.
        if self.context.node:
            self.host.attributes.clear(self._keys_attribute())
            self.host.attributes.clear(self._address_attribute())

    def _keys_attribute(self) -> str:
        return KEYS_ATTRIBUTE.name(self.context.instance)

    def check_consistency(self) -> None:
        """Raise OcfError if this instance and another reject each other's tokens. Only the minority fails."""
        from quorate.agents.openstack import fernet

        attributes = self.host.attributes
        try:
            node = self.node()
            own = fernet.key_digests(self.host.files, self.params.text("config"))
            published = attributes.all(self._keys_attribute())
            changed = published.get(node) != ",".join(own)
            # Do not publish the key digests in a manual call or for quorate status, which must change nothing.
            if self.context.node and own and changed:
                attributes.set(self._keys_attribute(), ",".join(own))
        except (OSError, OcfError) as error:
            self.log.info(f"{self.context.action}: cannot compare the Fernet keys with the peers': {error}")
            return
        digests = {name: value.split(",") for name, value in published.items() if value} | {node: own}
        if own and (others := ", ".join(sorted(digests.keys() - fernet.compatible_nodes(node, digests)))):
            if fernet.is_outvoted(node, digests):
                # If this node's keys have just changed, only warn. The keys may have been replaced on all nodes, and
                # the peers need one monitor interval to publish their new digests.
                rc = DEGRADED if changed and self.context.action != "start" else ERR_GENERIC
                raise OcfError(rc, f"Fernet keys differ from those on {others}: quorate doctor names the newest")
            if not any(fernet.is_outvoted(name, digests) for name in digests):
                raise OcfError(DEGRADED, f"Fernet keys differ from those on {others}: use the same keys on all nodes")

    # --- readiness

    def readiness_module(self) -> str:
        # Keystone's readiness check never logs in, so it does not need the module that imports keystoneauth1.
        return "quorate.agents.openstack.client_check"

    def _check_as_client(self, deadline: Deadline) -> None:
        """Ask Keystone to validate a token from another API's readiness check.

        If there is no such token, test the server and its database separately.
        """
        from quorate.agents.openstack.shared_tokens import tokens_in_use
        from quorate.agents.openstack.token_check import TokenCheck
        from quorate.lib.ocf.readiness import Unverified

        self._require_keys()
        check = self._token_check = self._token_check or TokenCheck()
        tokens = tokens_in_use(self.host)
        if check.disputed:
            # Test the disputed token again, and then test a current token as well. Accepting the disputed token proves
            # no recovery, because an instance whose clock is behind accepts any token in the end.
            self._judge_token(check, check.disputed, deadline)
        token = check.next_token(tokens)
        if token and self._judge_token(check, token, deadline):
            return
        self._require_expected_answer(self._own_deadline(deadline))
        try:
            self.params.require_files(self.host.files, "config")
        except OcfError as error:
            raise Unverified(error.reason) from None
        if problem := self._backend_problem(deep=True):
            raise OcfError(DEGRADED, f"The API responds, but {problem}")

    def _judge_token(self, check: TokenCheck, token: str, deadline: Deadline) -> bool:
        """Return whether this instance accepts *token*. Raises OcfError(DEGRADED) if only the peers accept it."""
        if self._validates(token, self._own_deadline(deadline)):
            check.record_acceptance()
            return True
        check.record_rejection(token, self._compare_with_peers(token, deadline))
        return False

    def _own_deadline(self, deadline: Deadline) -> Deadline:
        """Return the deadline for a request to this instance.

        In the sentinel, each request gets a new deadline, so that the time spent asking the peers does not count.
        """
        from quorate.lib.ocf.readiness import ACTION

        if self.context.action != ACTION:
            return deadline
        self.deadline = Deadline(deadline.clock, deadline.length)
        return self.deadline

    def _validates(self, token: str, deadline: Deadline) -> bool:
        """Return whether this instance accepts *token*, if possible in a spelling that the cache does not know."""
        if self._ignores_padding is False:
            return self._accepts(token, deadline)
        is_accepted = self._accepts(token + OWN_PADDING, deadline)
        if is_accepted:
            self._ignores_padding = True
        return is_accepted

    def _compare_with_peers(self, token: str, deadline: Deadline) -> dict[str, Answer]:
        """Return the peers' answers to a *token* that this instance rejects, and find out if padding is the cause."""
        from quorate.agents.openstack.token_check import Answer

        if self._ignores_padding is False:
            answers = self._ask_peers(token)
            # If this instance now accepts the token, the shared cache has it. The peers' answers are then inconclusive.
            return {} if self._accepts(token, self._own_deadline(deadline)) else answers
        answers = self._ask_peers(token + PEER_PADDING)
        all_reject = all(answer is Answer.REJECTED for answer in answers.values())
        if all_reject and self._ignores_padding is None and self._accepts(token, self._own_deadline(deadline)):
            self._ignores_padding = False
            # The check has recorded valid tokens as invalid because of their padding, so begin a new one.
            self._token_check = None
        return answers

    def _ask_peers(self, token: str) -> dict[str, Answer]:
        """Validate *token* on the other running instances. The load balancer would not tell which one answers."""
        try:
            node = self.node()
            published = self.host.attributes.all(self._address_attribute())
            self._peers = tuple((peer, address) for peer, address in published.items() if address and peer != node)
        except (OSError, OcfError):
            # Ask the last known peers. Otherwise a failure of Pacemaker would return a faulty instance to service.
            pass
        return {peer: self._ask_peer(address, token) for peer, address in self._peers}

    def _ask_peer(self, address: str, token: str) -> Answer:
        from quorate.agents.openstack.client_check import accepts_token
        from quorate.agents.openstack.shared_tokens import peer_tls
        from quorate.agents.openstack.token_check import Answer

        endpoint = self.health.endpoint()
        try:
            tls = peer_tls(self.host) if endpoint.tls else None
            deadline = Deadline(self.host.clock, PEER_TIMEOUT)
            accepted = accepts_token(
                self.host, address, endpoint, path=self.protected_path, token=token, deadline=deadline, tls=tls
            )
        except (HealthCheckError, OcfError, OSError, ValueError):
            return Answer.UNKNOWN
        return Answer.ACCEPTED if accepted else Answer.REJECTED

    def _require_keys(self) -> None:
        """Raise OcfError(DEGRADED) if there is no Fernet key. A token validation could still pass from the cache."""
        from quorate.agents.openstack import fernet

        files = self.host.files
        try:
            if self._key_repository is None:
                self._key_repository = fernet.repository(files, self.params.text("config"))
            path = self._key_repository
            if path and not (files.exists(path) and any(map(str.isdecimal, files.listdir(path)))):
                raise OcfError(DEGRADED, f"There are no Fernet keys in {path}")
        except OSError:
            # An unreadable key directory is no failure, because the running server may already have loaded the keys.
            return
