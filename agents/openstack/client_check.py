"""The readiness check of an API: an authenticated request, which makes the API use its back ends.

The running process handles the request, so the check tests the loaded settings and not the files. The token is valid,
so that Keystone logs no error.
"""

from __future__ import annotations

from ssl import SSLContext
from typing import TYPE_CHECKING

from quorate.agents.openstack.endpoint import Endpoint
from quorate.lib.ocf.readiness import Unverified
from quorate.lib.probes import http
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.probes.tls import client_context
from quorate.lib.rc import DEGRADED, OcfError
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from quorate.lib.system.host import Host


def accepts_token(
    host: Host,
    address: str,
    endpoint: Endpoint,
    *,
    path: str,
    token: str,
    deadline: Deadline,
    tls: SSLContext | None = None,
) -> bool:
    """Read *path*, which is relative to that of *endpoint*, on *address*. Return false if the API rejects *token*.

    An address on another node needs *tls*, because the certificate is not verified without it.

    Raises:
        HealthCheckError: The connection was refused, or timed out.
        OcfError: DEGRADED if the application fails, and Unverified if the response is inconclusive.
    """
    if endpoint.tls and tls is None:
        tls = client_context()
    try:
        response = http.request(
            host,
            (address, endpoint.port),
            f"{endpoint.path.partition('?')[0].rstrip('/')}/{path}",
            deadline,
            authority=endpoint.authority,
            tls=tls,
            # Send X-Forwarded-Proto: https, so that the API does not redirect the request to the load balancer.
            forwarded_https=True,
            # Only Keystone reads X-Subject-Token, which names the token to validate.
            headers=f"X-Auth-Token: {token}\r\nX-Subject-Token: {token}\r\n",
            expect=b"}",
        )
    except HealthCheckError as error:
        if error.refused or error.timed_out:
            raise
        # A closed connection is a failure of the application, because uWSGI closes the connection after an unhandled
        # exception.
        raise OcfError(DEGRADED, f"An authenticated request fails: {error.detail}") from None
    status = response.status
    if status >= 500:
        raise OcfError(DEGRADED, f"An authenticated request fails with HTTP status {status}: see the service's log")
    # The application's policy may refuse the account, after the token has been validated.
    is_refusal = status in (400, 403) and http.header(response.data, b"x-openstack-request-id")
    if status not in (200, 401) and not is_refusal:
        raise Unverified(f"Authenticated requests are not verified: unexpected response with HTTP status {status}")
    return status != 401
