"""Log in to Keystone as a service does, with the account in its ``[keystone_authtoken]`` section.

The token is sent only to that service and to Keystone, so it gives neither anything that it did not have.
See https://docs.openstack.org/api-ref/identity/v3/#password-authentication-with-scoped-authorization.
"""

from __future__ import annotations

import json
from datetime import datetime
from typing import TYPE_CHECKING
from urllib.parse import urlsplit
from weakref import WeakSet

from quorate.agents.openstack import oslo_config
from quorate.lib.ocf.readiness import Unverified
from quorate.lib.probes import http
from quorate.lib.probes.tcp import Connection, HealthCheckError
from quorate.lib.rc import DEGRADED, OcfError
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from ssl import SSLContext

    from quorate.lib.system.host import Host


SECTION = "keystone_authtoken"
# Seconds between logins after a refusal, and after another error.
RETRY_AFTER_REFUSAL, RETRY_AFTER_ERROR = 30.0, 2.0
# Seconds after which a token is exchanged for a new one. No cache knows that one, so the service has to ask Keystone.
RENEW_AFTER = 60.0
# The share of a token's lifetime for which it is used, because Keystone would log an expired one as invalid.
LIFETIME_SHARE = 0.8
# Seconds for a connection to Keystone, after which a login decides.
CONNECT_TIMEOUT = 1.0

_IN_USE: WeakSet[ServiceToken] = WeakSet()


def tokens_in_use(host: Host) -> list[str]:
    """Return the fresh tokens that the checks in this process hold. Keystone has no account of its own."""
    return [token for holder in list(_IN_USE) if holder.host is host and (token := holder.fresh())]


def peer_tls(host: Host) -> SSLContext:
    """Return a context that trusts the CAs with which the checks in this process verify Keystone. Raises OSError."""
    import ssl

    from quorate.lib.probes.tls import client_context

    paths = {holder.ca_file() for holder in list(_IN_USE) if holder.host is host} - {""}
    if not paths:
        return ssl.create_default_context()
    # The certificate of an instance need not name the address on which it listens.
    return client_context(b"\n".join(map(host.files.read_secret, sorted(paths))), check_name=False)


class ServiceToken:
    """The token of the service whose configuration file is *config*."""

    def __init__(self, host: Host, config: str) -> None:
        self.host = host
        self._config = config
        self._options: dict[str, str] = {}
        self._token = self._problem = ""
        self._next_login = self._usable_until = 0.0
        _IN_USE.add(self)

    def get(self, deadline: Deadline) -> str:
        """Return a valid token.

        Raises:
            Unverified: The configuration has no usable login with a password.
            OcfError: DEGRADED if Keystone gives no token, so that the service cannot validate its clients' either.
        """
        now = self.host.clock.monotonic()
        if self._token and now >= self._usable_until:
            self._token, self._next_login = "", now
        if now >= self._next_login or not (self._problem or self._reaches_keystone(deadline)):
            try:
                self._problem = self._renew(now, deadline)
            except (KeyError, OSError, TypeError, ValueError):
                self._next_login = now
                raise Unverified(
                    f"Authenticated requests are not verified: cannot log in with [{SECTION}] of {self._config}"
                ) from None
        if self._problem:
            raise OcfError(DEGRADED, self._problem)
        return self._token

    def fresh(self) -> str:
        """Return the token without a login, or "" if there is none or its renewal is long overdue."""
        is_fresh = self.host.clock.monotonic() < min(self._usable_until, self._next_login + RENEW_AFTER)
        return self._token if is_fresh else ""

    def ca_file(self) -> str:
        """Return the file with which the last login verified Keystone, or "" for the system's CAs."""
        return self._options.get("cafile", "")

    def discard(self) -> None:
        """Forget a token that was rejected, so that the next :meth:`get` logs in."""
        self._token, self._next_login = "", 0.0

    def renew_early(self) -> None:
        """Make the next :meth:`get` exchange the token, unless it waits after a failed login."""
        if not self._problem:
            self._next_login = min(self._next_login, self.host.clock.monotonic())

    def _reaches_keystone(self, deadline: Deadline) -> bool:
        """Only connect. The service has cached the token, so its answer would not show that it is cut off."""
        try:
            Connection(self.host, self._address(), deadline.within(CONNECT_TIMEOUT)).close()
        except HealthCheckError:
            return False
        return True

    def _address(self) -> tuple[str, int]:
        url = urlsplit(self._options["auth_url"])
        return url.hostname or "", url.port or (443 if url.scheme == "https" else 80)

    def _renew(self, now: float, deadline: Deadline) -> str:
        """Replace the token. Return why that has failed, or ""."""
        self._next_login = now + RETRY_AFTER_ERROR
        try:
            response = self._log_in(deadline)
            if self._token and response.status in (401, 403, 404):
                # It was revoked, or allow_rescope_scoped_token is off.
                self._token = ""
                response = self._log_in(deadline)
        except HealthCheckError as error:
            return f"Login to Keystone fails: {error.detail}"
        if response.status != 201:
            if response.status < 500:
                self._next_login = now + RETRY_AFTER_REFUSAL
            return (
                f"Login to Keystone fails for {self._options['username']} ([{SECTION}]): HTTP status {response.status}"
            )
        token = json.loads(response.data.partition(b"\r\n\r\n")[2])["token"]
        if not self._token:
            # An exchange does not extend the lifetime.
            lifetime = datetime.fromisoformat(token["expires_at"][:19]) - datetime.fromisoformat(
                token["issued_at"][:19]
            )
            self._usable_until = now + LIFETIME_SHARE * lifetime.total_seconds()
        self._token, self._next_login = http.header(response.data, b"x-subject-token"), now + RENEW_AFTER
        return ""

    def _read_options(self) -> dict[str, str]:
        everything = oslo_config.expand(oslo_config.parse(oslo_config.read(self.host.files, self._config)))
        section = everything.get((SECTION, "auth_section"), SECTION).lower()
        return {name: value for (where, name), value in everything.items() if where in (SECTION, section) and value}

    def _log_in(self, deadline: Deadline) -> http.Response:
        """Log in with the current token if there is one, which spares Keystone the hashing of the password."""
        options = self._options = self._options if self._token else self._read_options()
        user = {"name": options["username"], "password": options["password"], "domain": _domain(options, "user")}
        project = {"name": options["project_name"], "domain": _domain(options, "project")}
        method, proofs = (
            "token" if self._token else "password",
            {"token": {"id": self._token}, "password": {"user": user}},
        )
        auth = {"identity": {"methods": [method], method: proofs[method]}, "scope": {"project": project}}
        url = urlsplit(options["auth_url"])
        secure = url.scheme == "https"
        return http.request(
            self.host,
            self._address(),
            f"{url.path.rstrip('/').removesuffix('/v3')}/v3/auth/tokens?nocatalog",
            deadline,
            authority=url.netloc,
            tls=self._tls(self.ca_file()) if secure else None,
            headers="Content-Type: application/json\r\n",
            body=json.dumps({"auth": auth}),
            # JSON has no such byte, so the whole response is read.
            expect=b"\0",
        )

    def _tls(self, ca_file: str) -> SSLContext:
        import ssl

        from quorate.lib.probes.tls import client_context

        if ca_file:
            return client_context(self.host.files.read_secret(ca_file), check_name=True)
        return ssl.create_default_context()


def _domain(options: dict[str, str], owner: str) -> dict[str, str]:
    if name := options.get(f"{owner}_domain_name"):
        return {"name": name}
    return {"id": options.get(f"{owner}_domain_id", "default")}
