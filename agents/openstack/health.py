"""The health check of an HTTP service: find its endpoint, verify its certificate, and follow its redirects."""

# The depth-0 monitor loads this module, so expensive modules are imported where they are used.
# ruff: noqa: PLC0415

from __future__ import annotations

from quorate.agents.openstack.endpoint import Endpoint
from quorate.lib.probes import http
from quorate.lib.probes.tcp import HealthCheckError, TlsVerificationError, WrongParameterError
from quorate.lib.rc import ERR_ARGS, OcfError
from quorate.lib.system.addresses import (
    ANY_IPV4,
    bracketed,
    connectable,
    covers,
    is_ipv6,
    numeric,
    parse_host,
    split_port,
)

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from ssl import SSLContext

    from quorate.lib.ocf.params import Params
    from quorate.lib.ocf.supervised import Processes
    from quorate.lib.system.deadline import Deadline
    from quorate.lib.system.host import Host

MAX_REDIRECTS = 5
STATUS_HINTS = {400: ": is the Host header allowed? See parameter host_header"}


class BadResponseError(HealthCheckError):
    """The server responded, but not as a working application would."""


class UnexpectedResponseError(BadResponseError):
    """The server has refused or redirected the request. It would do the same after a restart."""


class HealthCheck:
    """The request that shows whether the server in *processes* works, and the endpoint at which it answers.

    Args:
        params: Must include those of ``parameters.health_check()``.
        path: The file in which the endpoint is kept for later actions.
        configured: Returns the endpoint in the server's configuration, and reads that again if passed true.
        text: Text by which the application's own page is recognised after a redirect.
        also_healthy: Status codes other than 2xx that show a working application.
    """

    def __init__(
        self,
        processes: Processes,
        params: Params,
        *,
        path: str,
        configured: Callable[[bool], Endpoint],
        text: bytes,
        also_healthy: tuple[int, ...],
    ) -> None:
        self._processes = processes
        self._host = processes.host
        self._params = params
        self._configured = configured
        self._text = text
        self._also_healthy = also_healthy
        self._path = path
        self._endpoint: Endpoint | None = None
        # Whether _endpoint has passed a health check and is stored for later actions.
        self._endpoint_saved = False

    def _malformed(self) -> dict[str, str]:
        """Return a message for each parameter that cannot be part of a request, by its name."""
        given = self._params.given
        problems = {}
        for name in given.keys() & {"bind", "host_header"}:
            address, port = split_port(given[name]) if name == "host_header" else (given[name], "")
            try:
                parse_host(address if port.isdecimal() else given[name])
            except ValueError as error:
                problems[name] = f"Parameter {name}: {error}"
        path = self._params.text("probe_path")
        if not (path.startswith("/") and path.isascii() and path.isprintable()) or " " in path:
            problems["probe_path"] = "Parameter probe_path must begin with '/' and be URL-encoded"
        return problems

    def validate(self) -> None:
        """Raise OcfError(ERR_ARGS) for an invalid parameter. A start needs only ``bind``, which the server uses."""
        from quorate.lib.ocf.advice import ToleratedAtStart

        if problem := self._malformed().get("bind"):
            raise OcfError(ERR_ARGS, problem)
        with ToleratedAtStart(self._processes.context):
            self._require_valid_request()

    def _require_valid_request(self) -> None:
        given = self._params.given
        if problems := self._malformed():
            raise OcfError(ERR_ARGS, "; ".join(problems.values()))
        if "ca_file" in given:
            if given.get("tls") == "false":
                raise OcfError(ERR_ARGS, "Parameter ca_file cannot be combined with tls=false")
            try:
                verifying_context(self._host, given["ca_file"], check_name=False)
            except TlsVerificationError as error:
                raise OcfError(ERR_ARGS, f"{error.detail} (parameter ca_file)") from None

    def requires_tls(self) -> bool:
        """Return whether the operator has asked for HTTPS."""
        return self._params.text("tls") == "true" or "ca_file" in self._params.given

    def endpoint(self) -> Endpoint:
        """Return the endpoint at which the running server last passed a check, or else the configured one."""
        if self._endpoint is None:
            try:
                self._endpoint = Endpoint.decode(self._host.files.read(self._path), self._endpoint_key())
            except OSError:
                self._endpoint = None
            self._endpoint_saved = self._endpoint is not None
            self._endpoint = self._endpoint or self._discover()
        return self._endpoint

    def _discover(self, *, reread: bool = False) -> Endpoint:
        """Combine the parameters, the server's sockets and its configuration, in this order of precedence."""
        configured = self._configured(reread)
        malformed = self._malformed()
        given = {name: value for name, value in self._params.given.items() if name not in malformed}
        port = int(given.get("port", configured.port))
        bound = bound_addresses(self._host, self._processes.pid(), port)
        # Prefer the configured address, because a virtual host may be tied to one address of a wildcard socket.
        reachable = configured.bind and any(covers(address, configured.bind) for address in bound)
        bind = given.get("bind", configured.bind if reachable or not bound else bound[0])
        tls = self.requires_tls() or (configured.tls and given.get("tls") != "false")
        authority = given.get("host_header", configured.authority)
        authority = bracketed(numeric(authority)) or authority
        return Endpoint(
            bind=numeric(bind) or bind,
            port=port,
            tls=tls,
            authority=authority,
            path=given.get("probe_path", configured.path),
        )

    def _endpoint_key(self) -> str:
        return ascii((self._processes.pid(), self._params.given))

    def run(self, deadline: Deadline) -> None:
        """Send the request, and save the endpoint at which it succeeds.

        Raises:
            WrongParameterError: A parameter is malformed, or the request succeeds only without it.
            HealthCheckError: It has failed for another reason.
        """
        endpoint = self.endpoint()
        # A server may never answer in the wrong protocol, so leave time to try the other protocol.
        may_be_wrong_protocol = (
            not self._endpoint_saved and self._fixes_protocol() and endpoint.tls != self._configured(False).tls
        )
        try:
            self._request(deadline.share(0.4) if may_be_wrong_protocol else deadline)
        except TlsVerificationError:
            raise
        except HealthCheckError as error:
            if not error.refused and (names := self._wrong_parameters(error, deadline)):
                problem = f"Parameter {' and '.join(names)} does not fit the service, which works without it"
                # If the operator asked for TLS and the service has none, clients fail too. So report a fault of the
                # service, not just a wrong parameter of the check.
                lacks_tls = self.requires_tls() and names[-1] in ("tls", "ca_file")
                kind = UnexpectedResponseError if lacks_tls else WrongParameterError
                raise kind(f"{problem}: {error.detail}") from None
            raise
        if malformed := self._malformed():
            raise WrongParameterError("; ".join(malformed.values()))

    def _fixes_protocol(self) -> bool:
        return self.requires_tls() or self._params.text("tls") != "auto"

    def _wrong_parameters(self, error: HealthCheckError, deadline: Deadline) -> tuple[str, ...]:
        """Return the fewest parameters without which the request that failed with *error* succeeds, if any."""
        from itertools import combinations

        given = self._params.given
        if deadline.passed() or not given.keys() & {"probe_path", "host_header", "tls", "ca_file"}:
            return ()
        used = self.endpoint()
        configured = self._configured(False)
        protocol = "ca_file" if "ca_file" in given else "tls"
        has_effect = {
            "probe_path": used.path != configured.path,
            "host_header": used.authority != configured.authority,
            protocol: self._fixes_protocol(),
        }
        suspects = [name for name in has_effect if name in given and has_effect[name]]
        for names in (chosen for count in (1, 2, 3) for chosen in combinations(suspects, count)):
            other = Endpoint(
                bind=used.bind,
                port=used.port,
                tls=not used.tls if protocol in names else used.tls,
                authority=configured.authority if "host_header" in names else used.authority,
                path=configured.path if "probe_path" in names else used.path,
            )
            try:
                last, response = fetch(self._host, self._processes.pid(), other, deadline.share(0.5), expect=self._text)
                require_healthy(other, last, response, self._also_healthy)
            except HealthCheckError:
                continue
            # Accept the response as proof of a wrong parameter only if it comes from the application. Apache's default
            # page may answer in place of a failed application.
            is_same_page = names == (protocol,)
            if response.matched or is_same_page or isinstance(error, UnexpectedResponseError):
                return names
        return ()

    def _request(self, deadline: Deadline) -> None:
        try:
            self._check(self.endpoint(), deadline)
        except TlsVerificationError:
            raise
        except HealthCheckError as error:
            if error.timed_out:
                raise
            self._check_again(deadline)
        if not self._endpoint_saved:
            try:
                self._host.files.write(self._path, self.endpoint().encode(self._endpoint_key()))
                self._endpoint_saved = True
            except OSError as error:
                self._processes.log.warning(f"{self._path} cannot be written: {error.strerror}")

    def _check_again(self, deadline: Deadline) -> None:
        """Repeat a failed check, because a reload of the server may have aborted it or moved the endpoint."""
        reread = self._endpoint_saved
        self._endpoint_saved = False
        previous = self.endpoint()
        endpoint = self._discover(reread=reread)
        if endpoint.port != previous.port and not bound_addresses(self._host, self._processes.pid(), endpoint.port):
            # Use the previous endpoint again, because the server has not loaded the edited configuration, or the
            # configuration could not be read.
            endpoint = previous
        self._endpoint = endpoint
        try:
            self._check(endpoint, deadline)
        except HealthCheckError as error:
            answered = isinstance(error, BadResponseError)
            if answered or error.refused or error.timed_out or self._fixes_protocol():
                raise
            # Try HTTPS instead of HTTP, or the reverse, because a server drops a connection that uses the wrong
            # protocol.
            other = Endpoint(
                bind=endpoint.bind,
                port=endpoint.port,
                tls=not endpoint.tls,
                authority=endpoint.authority,
                path=endpoint.path,
            )
            try:
                self._check(other, deadline)
            except HealthCheckError as second:
                raise (second if isinstance(second, BadResponseError) else error) from None
            self._endpoint = other

    def _check(self, endpoint: Endpoint, deadline: Deadline, *, verify: bool = True) -> None:
        ca_file = self._params.text("ca_file") if verify else ""
        check_name = "host_header" in self._params.given
        try:
            tls = verifying_context(self._host, ca_file, check_name=check_name) if ca_file else None
            last, response = fetch(self._host, self._processes.pid(), endpoint, deadline, expect=self._text, tls=tls)
        except TlsVerificationError as error:
            if not ca_file:
                raise
            # Repeat the check without verification, so that a bad certificate does not hide a failed application.
            self._check(endpoint, deadline, verify=False)
            names = "parameters ca_file and host_header" if check_name else "parameter ca_file"
            raise TlsVerificationError(f"{error.detail} ({names})") from None
        require_healthy(endpoint, last, response, self._also_healthy)


def bound_addresses(host: Host, pid: int, port: int) -> list[str]:
    """Return the addresses on which process *pid* listens at *port*, IPv4 first."""
    from quorate.lib.system.ownership import open_files

    descriptors = open_files(host, pid) if pid else []
    own = [listener.address for listener in host.listeners(port) if f"socket:[{listener.inode}]" in descriptors]
    return sorted(own, key=is_ipv6)


def verifying_context(host: Host, ca_file: str, *, check_name: bool) -> SSLContext:
    """Return TLS settings that trust only *ca_file*. Raises TlsVerificationError if that file is unusable."""
    from quorate.lib.probes.tls import client_context

    try:
        return client_context(host.files.read_secret(ca_file), check_name=check_name)
    except (OSError, ValueError):
        raise TlsVerificationError(f"{ca_file} is not a readable PEM certificate file") from None


def fetch(
    host: Host, pid: int, endpoint: Endpoint, deadline: Deadline, *, expect: bytes, tls: SSLContext | None = None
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
    raise UnexpectedResponseError(
        f"Redirects do not end on this node: set probe_path. The last was to {_label(endpoint)}"
    )


def require_healthy(first: Endpoint, last: Endpoint, response: http.Response, also_healthy: tuple[int, ...]) -> None:
    """Raise BadResponseError unless the result of :func:`fetch` for *first* shows a working application."""
    if not (200 <= response.status < 300 or response.status in also_healthy):
        problem = f"HTTP status {response.status} from port {last.port} for {_label(last)}"
        # An application that could not be loaded gives a server error until it is restarted.
        if response.status >= 500:
            raise BadResponseError(problem)
        raise UnexpectedResponseError(problem + STATUS_HINTS.get(response.status, ": see parameter probe_path"))
    if last is not first and not response.matched:
        raise UnexpectedResponseError(
            f"Redirected to a page that is not the application's: {_label(last)}: see parameter probe_path"
        )


def _redirected(host: Host, pid: int, endpoint: Endpoint, location: str) -> Endpoint:
    from urllib.parse import quote, urljoin, urlsplit

    try:
        url = urlsplit(urljoin(endpoint.path, location))
        port = url.port or {"http": 80, "https": 443}.get(url.scheme, endpoint.port)
        (url.hostname or "").encode("idna")
    except ValueError:
        raise UnexpectedResponseError(f"Invalid redirect for {_label(endpoint)}: see parameter probe_path") from None
    path = quote((url.path or "/") + (f"?{url.query}" if url.query else ""), safe="/?&=%:+,;@")
    authority = url.netloc.rpartition("@")[2] or endpoint.authority
    # Without a port in the Host header, an application names the default port when it means its own.
    same_socket = port == endpoint.port or (not url.port and (url.scheme == "https") == endpoint.tls)
    addresses = [] if same_socket else bound_addresses(host, pid, port)
    if not addresses:
        return Endpoint(bind=endpoint.bind, port=endpoint.port, tls=endpoint.tls, authority=authority, path=path)
    bind = endpoint.bind if endpoint.bind in addresses else addresses[0]
    return Endpoint(bind=bind, port=port, tls=url.scheme == "https", authority=authority, path=path)


def _label(endpoint: Endpoint) -> str:
    # Leave out the URL's query, which may contain a token.
    return endpoint.authority + endpoint.path.partition("?")[0]
