"""Get a token with keystoneauth1, within one deadline."""

from __future__ import annotations

import io
import logging
import ssl
from collections.abc import Mapping
from http import HTTPStatus
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

import requests
from keystoneauth1.access import AccessInfo
from keystoneauth1.exceptions import ClientException
from keystoneauth1.identity import v3
from keystoneauth1.session import Session
from requests.adapters import BaseAdapter

from quorate.lib.probes import http
from quorate.lib.probes.tls import client_context
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

# The callers report each failure. The library's debug messages would quote Keystone's responses.
logging.getLogger("keystoneauth").setLevel(logging.CRITICAL)


class NoTokenError(Exception):
    """Keystone has answered with the HTTP *status* instead of a token."""

    def __init__(self, status: int) -> None:
        super().__init__(f"HTTP status {status}")
        self.status = status


def address_of(auth_url: str) -> tuple[str, int]:
    """Return the host and port in *auth_url*. Raises ValueError."""
    url = urlsplit(auth_url)
    return url.hostname or "", url.port or (443 if url.scheme == "https" else 80)


def log_in(host: Host, options: Mapping[str, str], deadline: Deadline, *, token: str = "") -> AccessInfo:
    """Return a new token for the account in *options*, which are those of ``[keystone_authtoken]``.

    Args:
        token: Send this instead of the password, which Keystone would have to hash.

    Raises:
        HealthCheckError: There is no HTTP response before the deadline.
        NoTokenError: The response is an error or a redirect, which is not followed.
        KeyError, OSError, ValueError: An option is missing, or the CA file, the URL or the response is unusable.
    """
    auth_url = options["auth_url"].rstrip("/").removesuffix("/v3") + "/v3"
    common: dict[str, Any] = {"project_name": options["project_name"], "include_catalog": False}
    common |= _domain(options, "project")
    plugin: v3.Auth
    if token:
        plugin = v3.Token(auth_url, token=token, **common)
    else:
        plugin = v3.Password(
            auth_url, username=options["username"], password=options["password"], **_domain(options, "user"), **common
        )
    with requests.Session() as client:
        # Ignore the proxy variables and ~/.netrc.
        client.trust_env = False
        for prefix in ("http://", "https://"):
            client.mount(prefix, _DeadlineTransport(host, options.get("cafile", ""), deadline))
        try:
            return plugin.get_auth_ref(Session(session=client, redirect=False, user_agent="quorate-monitor"))
        except ClientException as error:
            # Report only the exception's type, because its message may quote the URL or the response.
            raise ValueError(type(error).__name__) from None


def _domain(options: Mapping[str, str], owner: str) -> dict[str, Any]:
    name_option = f"{owner}_domain_name"
    if name_option in options:
        return {name_option: options[name_option]}
    id_option = f"{owner}_domain_id"
    return {id_option: options.get(id_option, "default")}


class _DeadlineTransport(BaseAdapter):
    """Sends the login through the HTTP probe of the other checks.

    The default transport limits each read, but not their sum. It would also let OpenSSL open *ca_file* as root,
    although the service's account may choose that path.
    See https://requests.readthedocs.io/en/latest/user/advanced/#transport-adapters.
    """

    def __init__(self, host: Host, ca_file: str, deadline: Deadline) -> None:
        super().__init__()
        self._host = host
        self._ca_file = ca_file
        self._deadline = deadline

    def send(self, request: requests.PreparedRequest, *_args: object, **_options: object) -> requests.Response:
        url = urlsplit(str(request.url))
        answer = http.request(
            self._host,
            address_of(url.geturl()),
            request.path_url,
            self._deadline,
            authority=url.netloc,
            tls=self._tls_context() if url.scheme == "https" else None,
            headers="Content-Type: application/json\r\n",
            body=request.body.decode() if isinstance(request.body, bytes) else str(request.body),
            # Expect a NUL byte, which JSON never contains, so that the whole response is read.
            expect=b"\0",
        )
        if answer.status != HTTPStatus.CREATED:
            raise NoTokenError(answer.status)
        response = requests.Response()
        response.request = request
        response.status_code = answer.status
        response.headers["X-Subject-Token"] = http.header(answer.data, b"x-subject-token")
        response.raw = io.BytesIO(answer.data.partition(b"\r\n\r\n")[2])
        return response

    def close(self) -> None:
        """Do nothing, because each request closes its connection."""

    def _tls_context(self) -> ssl.SSLContext:
        if self._ca_file:
            return client_context(self._host.files.read_secret(self._ca_file), check_name=True)
        return ssl.create_default_context()
