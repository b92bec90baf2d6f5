"""Send requests that make a service use its back ends as a client's would. None of them needs an account.

They go through the running process, so they also find settings that differ from the files, and missing keys.
"""

from __future__ import annotations

from quorate.lib.probes import http
from quorate.lib.probes.tcp import HealthCheckError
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
        headers: Header lines, each ending with CRLF.
        body: If not empty, the request is a POST.
        error_texts: Messages by which a page with status 200 reports a failure.
        own_texts: Lower-case texts, of which the application's response has one and another web server's has none.
    """

    __slots__ = ("advice", "body", "error_texts", "headers", "name", "own_texts", "path")

    def __init__(
        self,
        name: str,
        advice: str,
        path: str,
        headers: str,
        body: str = "",
        error_texts: tuple[str, ...] = (),
        own_texts: tuple[str, ...] = KEYSTONE_TEXTS,
    ) -> None:
        self.name = name
        self.advice = advice
        self.path = path
        self.headers = headers
        self.body = body
        self.error_texts = error_texts
        self.own_texts = own_texts

    def failure(self, host: Host, address: str, endpoint: Endpoint, deadline: Deadline) -> str | None:
        """Send the request to *endpoint*'s port on *address*.

        Returns:
            How it failed, "" if the application processed it, or None if the response is inconclusive.

        Raises:
            HealthCheckError: The connection was refused, or timed out.
        """
        tls = None
        if endpoint.tls:
            from quorate.lib.probes.tls import client_context

            tls = client_context()
        try:
            response = http.request(
                host,
                (address, endpoint.port),
                f"{endpoint.path.partition('?')[0].rstrip('/')}/{self.path}",
                deadline,
                authority=endpoint.authority,
                tls=tls,
                # This avoids a redirect to the load balancer. Django then requires a Referer.
                forwarded_https=True,
                headers=f"{self.headers}Referer: https://{endpoint.authority or bracketed(address)}/\r\n",
                body=self.body,
                expect=b"</form>" if self.error_texts else b"}",
            )
        except HealthCheckError as error:
            if error.refused or error.timed_out:
                raise
            # uWSGI closes the connection after an unhandled exception.
            return error.detail
        if response.status >= 500:
            return f"HTTP status {response.status}"
        found = next((text for text in self.error_texts if text.encode() in response.data), "")
        is_own = any(text.encode() in response.data.lower() for text in self.own_texts)
        return found or ("" if is_own and response.status in PROCESSED else None)


def authenticated_get(path: str) -> tuple[ClientRequest]:
    """Return the request for a protected *path*, for which keystonemiddleware must log in to Keystone."""
    advice = "check Keystone and [keystone_authtoken]"
    return (ClientRequest("Authentication", advice, path, f"X-Auth-Token: {INVALID_CREDENTIAL}\r\n"),)
