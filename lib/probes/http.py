"""One HTTP or HTTPS request with a deadline. ``http.client`` is too slow to import for a depth-0 monitor."""

# A depth-0 monitor loads this module, so what it does not need is imported in the functions.
# ruff: noqa: PLC0415

from __future__ import annotations

from quorate.lib.probes.tcp import HealthCheckError, ProbeConnection
from quorate.lib.system.addresses import bracketed, split_port

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ssl import SSLContext

    from quorate.lib.probes.tls import TlsConnection
    from quorate.lib.system.deadline import Deadline
    from quorate.lib.system.host import Host

# The maximum number of bytes that are read of a response's status line, and of the whole response.
MAX_STATUS_LINE = 4096
MAX_RESPONSE = 262144
REDIRECTS = (301, 302, 303, 307, 308)


class Response:
    """The status code, the target of a redirect or "", whether the expected text was found, and what was read."""

    __slots__ = ("data", "location", "matched", "status")

    def __init__(self, status: int, location: str, matched: bool, data: bytes = b"") -> None:
        self.data = data
        self.status = status
        self.location = location
        self.matched = matched


def request(
    host: Host,
    address: tuple[str, int],
    path: str,
    deadline: Deadline,
    *,
    authority: str = "",
    tls: SSLContext | None = None,
    forwarded_https: bool = False,
    expect: bytes = b"",
    headers: str = "",
    body: str = "",
) -> Response:
    """Request *path* from *address*. A redirect is not followed.

    Args:
        host: The machine.
        address: The address and port to connect to.
        path: The request target.
        deadline: The limit for connecting, the TLS handshake and the response together.
        authority: The Host header and TLS server name. By default, the address.
        tls: The TLS settings, or None for plain HTTP.
        forwarded_https: Send ``X-Forwarded-Proto: https``, like a load balancer that terminates TLS.
        expect: Text to search for in the response.
        headers: Further header lines, each ending with CRLF.
        body: ASCII text to send with POST. Without it, the method is GET.

    Raises:
        HealthCheckError: There is no valid response. TlsVerificationError if TLS is the cause.
    """
    authority = authority or bracketed(address[0])
    method, headers = ("POST", f"{headers}Content-Length: {len(body)}\r\n") if body else ("GET", headers)
    head = f"{method} {path} HTTP/1.0\r\nHost: {authority}\r\nUser-Agent: quorate-monitor\r\nAccept: */*\r\n"
    if forwarded_https:
        head += "X-Forwarded-Proto: https\r\n"
    with ProbeConnection(host, address, deadline) as connection:
        stream: ProbeConnection | TlsConnection = connection
        if tls is not None:
            from quorate.lib.probes import tls as tls_client

            stream = tls_client.TlsConnection(connection, tls, split_port(authority)[0], resumes=True)
        stream.send(f"{head}{headers}Connection: close\r\n\r\n{body}".encode())
        data = b""
        while b"\n" not in data and len(data) < MAX_STATUS_LINE:
            data += stream.receive(MAX_RESPONSE)
        fields = data.split(b"\n", 1)[0].split()
        if len(fields) < 2 or not fields[0].startswith(b"HTTP/") or not fields[1].isdigit() or len(fields[1]) != 3:
            raise HealthCheckError(f"{connection.label} sent an invalid HTTP response")
        status = int(fields[1])
        if status in REDIRECTS:
            return Response(status, header(_read_until(stream, data, b"\r\n\r\n"), b"location"), False)
        data = _read_until(stream, data, expect)
        return Response(status, "", expect in data, data)


def _read_until(stream: ProbeConnection | TlsConnection, data: bytes, text: bytes) -> bytes:
    """Extend *data* until it contains *text* or the response ends."""
    try:
        while text not in data and len(data) < MAX_RESPONSE and not _is_complete(data):
            data += stream.receive(MAX_RESPONSE)
    except HealthCheckError as error:
        if error.timed_out:
            raise
    return data


def _is_complete(response: bytes) -> bool:
    _, separator, body = response.partition(b"\r\n\r\n")
    return bool(separator) and header(response, b"content-length") == str(len(body))


def header(response: bytes, wanted: bytes) -> str:
    """Return the value of the header *wanted*, given in lower case, or "" if *response* has none."""
    for line in response.partition(b"\r\n\r\n")[0].splitlines():
        name, _, value = line.partition(b":")
        if name.lower() == wanted:
            return value.strip().decode("ascii", "replace")
    return ""
