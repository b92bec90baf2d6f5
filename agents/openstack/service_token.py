"""Log in to Keystone as a service does, with the account in its ``[keystone_authtoken]`` section.

The token is sent only to that service and to Keystone, and both already have that account's rights.
See https://docs.openstack.org/api-ref/identity/v3/#password-authentication-with-scoped-authorization.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from keystoneauth1.access import AccessInfo

from quorate.agents.openstack import keystone_login, oslo_config, shared_tokens
from quorate.lib.ocf.readiness import Unverified
from quorate.lib.probes.tcp import HealthCheckError, ProbeConnection
from quorate.lib.rc import DEGRADED, OcfError
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from quorate.lib.system.host import Host


SECTION = "keystone_authtoken"
# Seconds between logins after a refusal.
RETRY_AFTER_REFUSAL = 30.0
# Seconds between logins after another error.
RETRY_AFTER_ERROR = 2.0
# Seconds after which a token is exchanged for a new one. The new token is in no cache, so the service has to ask
# Keystone.
RENEW_AFTER = 60.0
# The share of a token's lifetime for which it is used, because Keystone would log an expired one as invalid.
LIFETIME_SHARE = 0.8
# Seconds for a test connection to Keystone. If it fails, the check tries a full login.
CONNECT_TIMEOUT = 1.0


class ServiceToken:
    """The token of the service whose configuration file is *config*."""

    def __init__(self, host: Host, config: str) -> None:
        self.host = host
        self._config = config
        self._options: dict[str, str] = {}
        self._token = ""
        self._problem = ""
        self._next_login = 0.0
        self._usable_until = 0.0
        shared_tokens.register(self)

    def get(self, deadline: Deadline) -> str:
        """Return a valid token.

        Raises:
            Unverified: The configuration has no usable login with a password.
            OcfError: DEGRADED if Keystone gives no token, which means that the service cannot validate its clients'
                tokens.
        """
        now = self.host.clock.monotonic()
        if self._token and now >= self._usable_until:
            self._token = ""
            self._next_login = now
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
        self._token = ""
        self._next_login = 0.0

    def renew_early(self) -> None:
        """Make the next :meth:`get` exchange the token, unless it waits after a failed login."""
        if not self._problem:
            self._next_login = min(self._next_login, self.host.clock.monotonic())

    def _reaches_keystone(self, deadline: Deadline) -> bool:
        """Test a TCP connection to Keystone. The service has cached the token, and accepts it even without Keystone."""
        address = keystone_login.address_of(self._options["auth_url"])
        try:
            ProbeConnection(self.host, address, deadline.within(CONNECT_TIMEOUT)).close()
        except HealthCheckError:
            return False
        return True

    def _renew(self, now: float, deadline: Deadline) -> str:
        """Replace the token. Return why that has failed, or ""."""
        self._next_login = now + RETRY_AFTER_ERROR
        try:
            access = self._log_in(deadline)
        except HealthCheckError as error:
            return f"Login to Keystone fails: {error.detail}"
        except keystone_login.NoTokenError as error:
            if error.status < 500:
                self._next_login = now + RETRY_AFTER_REFUSAL
            return f"Login to Keystone fails for {self._options['username']} ([{SECTION}]): {error}"
        # Set the expiry only after a login with the password, because a token that is exchanged for another keeps its
        # expiry.
        if not self._token:
            if access.expires is None or access.issued is None:
                raise ValueError("The token has no lifetime")
            self._usable_until = now + LIFETIME_SHARE * (access.expires - access.issued).total_seconds()
        self._token = access.auth_token or ""
        self._next_login = now + RENEW_AFTER
        return ""

    def _read_options(self) -> dict[str, str]:
        everything = oslo_config.load(self.host.files, self._config)
        section = oslo_config.section_name(everything.get((SECTION, "auth_section"), SECTION))
        return {name: value for (where, name), value in everything.items() if where in (SECTION, section) and value}

    def _log_in(self, deadline: Deadline) -> AccessInfo:
        """Exchange the current token. If there is none, or Keystone rejects it, forget it and use the password."""
        if self._token:
            try:
                return keystone_login.log_in(self.host, self._options, deadline, token=self._token)
            except keystone_login.NoTokenError as error:
                if error.status not in (401, 403, 404):
                    raise
            # Keystone refuses to exchange the token if it was revoked, or if allow_rescope_scoped_token is off.
            self._token = ""
        self._options = self._read_options()
        return keystone_login.log_in(self.host, self._options, deadline)
