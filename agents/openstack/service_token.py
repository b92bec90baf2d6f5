"""Log in to Keystone as a service does, with the account in its ``[keystone_authtoken]`` section.

The token is sent only to that service, so it gives the service nothing that it did not have.
See https://docs.openstack.org/api-ref/identity/v3/#password-authentication-with-scoped-authorization.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from quorate.agents.openstack import oslo_config
from quorate.lib.probes import http
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from ssl import SSLContext

    from quorate.lib.system.host import Host


SECTION = "keystone_authtoken"
# Seconds between logins after a refusal, because Keystone may lock an account that keeps failing.
RETRY_AFTER_REFUSAL, RETRY_AFTER_ERROR = 900.0, 15.0


class ServiceToken:
    """The token of the service whose configuration file is *config*, kept until :meth:`discard`."""

    def __init__(self, host: Host, config: str) -> None:
        self._host = host
        self._config = config
        self._token = ""
        self._next_login = 0.0

    def get(self, deadline: Deadline) -> str:
        """Return a token, or "" if the configuration has no password or the login has failed."""
        now = self._host.clock.monotonic()
        if not self._token and now >= self._next_login:
            self._next_login = now + RETRY_AFTER_ERROR
            try:
                response = self._log_in(deadline)
            except (HealthCheckError, KeyError, OSError, ValueError):
                return ""
            if response.status == 401:
                self._next_login = now + RETRY_AFTER_REFUSAL
            self._token = http.header(response.data, b"x-subject-token") if response.status == 201 else ""
        return self._token

    def discard(self) -> None:
        """Forget a token that has expired or was revoked."""
        self._token = ""

    def _log_in(self, deadline: Deadline) -> http.Response:
        everything = oslo_config.expand(oslo_config.parse(oslo_config.read(self._host.files, self._config)))
        section = everything.get((SECTION, "auth_section"), SECTION).lower()
        options = {name: value for (where, name), value in everything.items() if where in (SECTION, section) and value}
        user = {"name": options["username"], "password": options["password"], "domain": _domain(options, "user")}
        project = {"name": options["project_name"], "domain": _domain(options, "project")}
        auth = {"identity": {"methods": ["password"], "password": {"user": user}}, "scope": {"project": project}}
        url = urlsplit(options["auth_url"])
        secure = url.scheme == "https"
        return http.request(
            self._host,
            (url.hostname or "", url.port or (443 if secure else 80)),
            f"{url.path.rstrip('/').removesuffix('/v3')}/v3/auth/tokens?nocatalog",
            deadline,
            authority=url.netloc,
            tls=self._tls(options.get("cafile", "")) if secure else None,
            headers="Content-Type: application/json\r\n",
            body=json.dumps({"auth": auth}),
            expect=b"\r\n\r\n",
        )

    def _tls(self, ca_file: str) -> SSLContext:
        import ssl

        from quorate.lib.probes.tls import client_context

        if ca_file:
            return client_context(self._host.files.read_secret(ca_file), check_name=True)
        return ssl.create_default_context()


def _domain(options: dict[str, str], owner: str) -> dict[str, str]:
    if name := options.get(f"{owner}_domain_name"):
        return {"name": name}
    return {"id": options.get(f"{owner}_domain_id", "default")}
