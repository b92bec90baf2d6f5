"""Send requests that make a service use its back ends as a client's would. They are the readiness check of an API.

They go through the running process, so they also find settings that differ from the files, and missing keys.
"""

from __future__ import annotations

import os

from quorate.lib.probes import http
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import DEGRADED, OcfError
from quorate.lib.system.addresses import bracketed

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.openstack.endpoint import Endpoint
    from quorate.lib.system.deadline import Deadline
    from quorate.lib.system.host import Host

# Invalid as a token, a user and a password.
INVALID_CREDENTIAL = "quorate-monitor"
# The statuses that show that a request was processed. A redirect, for example, shows nothing.
PROCESSED = (200, 401, 404)
# How Keystone and keystonemiddleware reject a request, in lower case.
KEYSTONE_TEXTS = ("www-authenticate: keystone", '{"error":')


class ClientRequest:
    """A request with invalid credentials, which a working service rejects.

    Attributes:
        name: What it tests, as the subject of an exit reason.
        advice: What to check if it fails.
        path: Relative to the path of the health check.
        headers: Header lines, each ending with CRLF. ``{unique}`` is replaced, so that no cache can answer.
        body: If not empty, the request is a POST.
        error_texts: Messages by which a page with status 200 reports a failure.
        own_texts: Lower-case texts, of which the application's response has one and another web server's has none.
        accepts_token: Whether *path* lists objects from the service's database for a client with a valid token.
    """

    __slots__ = ("accepts_token", "advice", "body", "error_texts", "headers", "name", "own_texts", "path")

    def __init__(
        self,
        name: str,
        advice: str,
        path: str,
        headers: str,
        body: str = "",
        error_texts: tuple[str, ...] = (),
        own_texts: tuple[str, ...] = KEYSTONE_TEXTS,
        *,
        accepts_token: bool = False,
    ) -> None:
        self.accepts_token = accepts_token
        self.name = name
        self.advice = advice
        self.path = path
        self.headers = headers
        self.body = body
        self.error_texts = error_texts
        self.own_texts = own_texts

    def require_processed(self, host: Host, address: str, endpoint: Endpoint, deadline: Deadline) -> None:
        """Send the request to *endpoint*'s port on *address*.

        Raises:
            HealthCheckError: The connection was refused, or timed out.
            OcfError: DEGRADED if the application fails, and Unverified if its response shows nothing.
        """
        from quorate.lib.ocf.readiness import Unverified

        headers = self.headers.replace("{unique}", os.urandom(8).hex())
        response = self._send(host, address, endpoint, headers, deadline)
        if error_text := next((text for text in self.error_texts if text.encode() in response.data), ""):
            raise OcfError(DEGRADED, f"{self.name} fails: {self.advice}; {error_text}")
        if response.status >= 500:
            raise OcfError(DEGRADED, f"{self.name} fails: {self.advice}; HTTP status {response.status}")
        if response.status not in PROCESSED or not any(
            text.encode() in response.data.lower() for text in self.own_texts
        ):
            raise Unverified(f"{self.name} is not verified: unexpected response with HTTP status {response.status}")

    def read_with(self, token: str, host: Host, address: str, endpoint: Endpoint, deadline: Deadline) -> bool:
        """Send the request with a valid *token*, and return whether that was accepted. Raises as the other method."""
        status = self._send(host, address, endpoint, f"X-Auth-Token: {token}\r\n", deadline).status
        if status >= 500:
            raise OcfError(DEGRADED, f"An authenticated request fails: check the database; HTTP status {status}")
        return status != 401

    def _send(self, host: Host, address: str, endpoint: Endpoint, headers: str, deadline: Deadline) -> http.Response:
        tls = None
        if endpoint.tls:
            from quorate.lib.probes.tls import client_context

            tls = client_context()
        try:
            return http.request(
                host,
                (address, endpoint.port),
                f"{endpoint.path.partition('?')[0].rstrip('/')}/{self.path}",
                deadline,
                authority=endpoint.authority,
                tls=tls,
                # This avoids a redirect to the load balancer. Django then requires a Referer.
                forwarded_https=True,
                headers=f"{headers}Referer: https://{endpoint.authority or bracketed(address)}/\r\n",
                body=self.body,
                expect=b"</form>" if self.error_texts else b"}",
            )
        except HealthCheckError as error:
            if error.refused:
                raise
            if error.timed_out:
                raise HealthCheckError(f"{self.name} does not complete: {error.detail}", timed_out=True) from None
            # uWSGI closes the connection after an unhandled exception.
            raise OcfError(DEGRADED, f"{self.name} fails: {self.advice}; {error.detail}") from None


def authenticated_get(path: str) -> tuple[ClientRequest]:
    """Return the request for a protected *path*, for which keystonemiddleware must log in to Keystone."""
    advice = "check Keystone and [keystone_authtoken]"
    token = f"X-Auth-Token: {INVALID_CREDENTIAL}-{{unique}}\r\n"
    return (ClientRequest("Authentication", advice, path, token, accepts_token=True),)
