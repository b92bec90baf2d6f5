"""The health check of an HTTP service: verify its certificate, follow its redirects, and judge the response."""

from __future__ import annotations

from quorate.agents.openstack.endpoint import Endpoint
from quorate.lib.probes import http
from quorate.lib.probes.tcp import HealthCheckError, TlsVerificationError
from quorate.lib.system.addresses import ANY_IPV4, connectable, is_ipv6

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ssl import SSLContext

    from quorate.lib.system.deadline import Deadline
    from quorate.lib.system.host import Host

MAX_REDIRECTS = 5
STATUS_HINTS = {400: ": is the Host header allowed? See parameter host_header", 404: ": see parameter probe_path"}


class BadResponseError(HealthCheckError):
    """The server responded, but not as a working application would."""


def bound_addresses(host: Host, pid: int, port: int) -> list[str]:
    """Return the addresses on which process *pid* listens at *port*, IPv4 first."""
    from quorate.lib.system.ownership import open_files

    descriptors = open_files(host, pid) if pid else []
    own = [each.address for each in host.listeners(port) if f"socket:[{each.inode}]" in descriptors]
    return sorted(own, key=is_ipv6)


def verifying_context(host: Host, ca_file: str, *, check_name: bool) -> SSLContext:
    """Return TLS settings that trust only *ca_file*. Raises TlsVerificationError if that file is unusable."""
    from quorate.lib.probes.tls import client_context

    try:
        return client_context(host.files.read_secret(ca_file), check_name=check_name)
    except (OSError, ValueError):
        raise TlsVerificationError(f"{ca_file} is not a readable PEM certificate file (parameter ca_file)") from None


def fetch(
    host: Host, pid: int, endpoint: Endpoint, deadline: Deadline, expect: bytes, tls: SSLContext | None = None
) -> tuple[Endpoint, http.Response]:
    """Request *endpoint*, follow redirects, and return the last endpoint and its response. Raises HealthCheckError.

    Every request goes to a socket of process *pid*. The name in a redirect usually leads to the load balancer, where
    another node would answer for this one. Certificates are verified only if *tls* says so.
    """
    forwarded = False
    for _ in range(MAX_REDIRECTS + 1):
        if endpoint.tls and tls is None:
            from quorate.lib.probes.tls import client_context

            tls = client_context()
        response = http.request(
            host,
            (connectable(endpoint.bind or ANY_IPV4), endpoint.port),
            endpoint.path,
            deadline,
            authority=endpoint.authority,
            tls=tls if endpoint.tls else None,
            forwarded_https=forwarded,
            expect=expect,
        )
        if not response.location:
            return endpoint, response
        endpoint = _redirected(host, pid, endpoint, response.location)
        forwarded = forwarded or response.location.startswith("https:")
    raise BadResponseError(f"Redirects do not end on this node: set probe_path. The last was to {_label(endpoint)}")


def require_healthy(first: Endpoint, last: Endpoint, response: http.Response, also_healthy: tuple[int, ...]) -> None:
    """Raise BadResponseError unless the result of :func:`fetch` for *first* shows a working application."""
    if not (200 <= response.status < 300 or response.status in also_healthy):
        hint = STATUS_HINTS.get(response.status, "")
        raise BadResponseError(f"HTTP status {response.status} from port {last.port} for {_label(last)}{hint}")
    if last is not first and not response.matched:
        raise BadResponseError(f"Redirected to a page that is not the application's: {_label(last)}")


def _redirected(host: Host, pid: int, endpoint: Endpoint, location: str) -> Endpoint:
    from urllib.parse import quote, urljoin, urlsplit

    try:
        url = urlsplit(urljoin(endpoint.path, location))
        port = url.port or {"http": 80, "https": 443}.get(url.scheme, endpoint.port)
        (url.hostname or "").encode("idna")
    except ValueError:
        raise BadResponseError(f"Invalid redirect for {_label(endpoint)}") from None
    path = quote((url.path or "/") + (f"?{url.query}" if url.query else ""), safe="/?&=%:+,;@")
    authority = url.netloc.rpartition("@")[2] or endpoint.authority
    # Without a port in the Host header, an application names the default port when it means its own.
    same_socket = port == endpoint.port or (not url.port and (url.scheme == "https") == endpoint.tls)
    addresses = [] if same_socket else bound_addresses(host, pid, port)
    if not addresses:
        return Endpoint(endpoint.bind, endpoint.port, endpoint.tls, authority, path)
    bind = endpoint.bind if endpoint.bind in addresses else addresses[0]
    return Endpoint(bind, port, url.scheme == "https", authority, path)


def _label(endpoint: Endpoint) -> str:
    # A query may contain a token.
    return endpoint.authority + endpoint.path.partition("?")[0]
