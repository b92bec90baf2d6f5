"""The check of the certificates that the services' configuration names, and of Galera's use of them."""

from __future__ import annotations

import base64
import re
import time
from collections.abc import Iterator
from datetime import datetime, timezone

from quorate.admin.doctor.model import ERROR, WARNING, Check, Finding
from quorate.admin.doctor.node import Node, Service
from quorate.agents.galera.layout import server_options
from quorate.agents.openstack.api import ApiService
from quorate.agents.openstack.rpc import RpcService

WARNING_DAYS = 60
_DAY = 86400
_RENEW = "delete its copy in the secrets directory, render and install again, and reload the service; or replace it"
_RABBITMQ = "/etc/rabbitmq"
# The files that a line of these configurations can name. The group "ca" matches for a file of trusted CAs.
_HAPROXY = r"\s(?:crt|(?P<ca>ca-file))\s+'?(?P<path>/[^\s']+)"
_ERLANG = r"\b(?P<ca>ca)?certfile\s*[=,]\s*\"?(?P<path>/[^\s\"]+)"
_UWSGI = r"https-socket [^\s,]+,(?P<path>/[^\s,]+)"
_APACHE = r"(?i)^\s*SSL(?P<ca>CA)?CertificateFile\s+\"?(?P<path>/[^\s\"]+)"
_OSLO = r"^(?:cert|(?P<ca>cafile|ssl_ca_file))\s*=\s*(?P<path>/\S+)"
_MYSQL = r"--ssl[-_](?:cert|(?P<ca>ca))=(?P<path>/\S+)"


def expiry_times(pem: bytes) -> list[float]:
    """Return the Unix time at which each certificate in *pem* expires. Raises ValueError if one is malformed.

    The standard library has no public parser. The structure is that of RFC 5280, section 4.1.
    """
    times = []
    for text in re.findall(rb"-----BEGIN CERTIFICATE-----(.*?)-----END CERTIFICATE-----", pem, re.DOTALL):
        try:
            fields = _elements(_elements(_elements(base64.b64decode(text))[0][1])[0][1])
            # Only the version is optional. The serial number, the algorithm and the issuer follow it.
            tag, value = _elements(fields[4 if fields[0][0] == 0xA0 else 3][1])[1]
        except IndexError:
            raise ValueError("truncated certificate") from None
        century = b"" if tag == 0x18 else b"20" if value < b"50" else b"19"
        expiry = datetime.strptime((century + value).decode(), "%Y%m%d%H%M%SZ")
        times.append(expiry.replace(tzinfo=timezone.utc).timestamp())
    return times


def _elements(der: bytes) -> list[tuple[int, bytes]]:
    """Split *der* into (tag, content) pairs."""
    elements = []
    while der:
        start, length = 2, der[1]
        if length > 0x80:
            start += length - 0x80
            length = int.from_bytes(der[2:start], "big")
        elements.append((der[0], der[start : start + length]))
        der = der[start + length :]
    return elements


def _inspect(node: Node) -> Iterator[Finding]:
    named: dict[str, bool] = {}
    if any("haproxy" in resource.agent for resource in node.resources):
        named.update(_named_in(node, _HAPROXY, "/etc/haproxy/haproxy.cfg"))
    for service in node.services():
        if service.name == "galera":
            yield from _galera(node, service, named)
        named.update(_files_of(node, service))
    for path, is_ca in named.items():
        yield from _expiry(node, path, is_ca)


def _galera(node: Node, service: Service, named: dict[str, bool]) -> Iterator[Finding]:
    """Add the server's certificates to *named*, and report replication that needs none."""
    if not node.host.files.executable(service.get("binary")):
        return
    options = server_options(node.host, service.agent.params, node.deadline())
    pairs = (option.partition("=") for option in options.get("wsrep_provider_options", "").split(";"))
    options.update((name.strip(), value.strip()) for name, _, value in pairs)
    for name in ("ssl_cert", "ssl_ca", "socket.ssl_cert", "socket.ssl_ca"):
        if options.get(name, "").startswith("/"):
            named.setdefault(options[name], name.endswith("ca"))
    is_optional = options.get("socket.dynamic", "no").lower() in ("true", "yes", "on", "1")
    if options.get("wsrep_provider", "none") != "none" and (is_optional or "socket.ssl_cert" not in options):
        message = "Galera accepts members without a certificate, so anyone who can reach its port can read all data"
        yield Finding("socket.ssl_cert", message, "follow the guide 'Secure a cluster with TLS'", WARNING)


def _files_of(node: Node, service: Service) -> Iterator[tuple[str, bool]]:
    """Yield each certificate file of *service*, and whether it is a file of trusted CAs."""
    if service.get("ca_file"):
        yield service.get("ca_file"), True
    if service.name == "rabbitmq":
        files = [*_listed(node, _RABBITMQ, (".conf", ".config")), *_listed(node, f"{_RABBITMQ}/conf.d", (".conf",))]
        yield from _named_in(node, _ERLANG, *files, f"{_RABBITMQ}/quorate-tls/erlang.config")
    elif service.name.startswith("ndb-"):
        yield from ((path, False) for path in _listed(node, service.get("certificates"), ("-cert",)))
        yield from _matches(_MYSQL, service.get("options"))
    elif service.name == "dashboard" or service.get("unit") == "apache2":
        for directory in ("conf-enabled", "sites-enabled"):
            yield from _named_in(node, _APACHE, *_listed(node, f"/etc/apache2/{directory}", (".conf",)))
    elif isinstance(agent := service.agent, (ApiService, RpcService)):
        yield from ((path, False) for path in _listed(node, f"/etc/{agent.project}/ssl/public", (".crt",)))
        yield from _named_in(node, _UWSGI, f"/etc/default/{agent.default_file or agent.default_unit}")
        yield from _named_in(node, _OSLO, *_listed(node, f"{service.get('config')}.d", (".conf",)))


def _listed(node: Node, directory: str, suffixes: tuple[str, ...]) -> list[str]:
    names = node.host.files.listdir(directory) if node.host.files.exists(directory) else []
    return [f"{directory}/{name}" for name in sorted(names) if name.endswith(suffixes)]


def _named_in(node: Node, pattern: str, *configurations: str) -> Iterator[tuple[str, bool]]:
    for path in configurations:
        yield from _matches(pattern, re.sub(r"(?m)^\s*[#%].*", "", node.read(path)))


def _matches(pattern: str, text: str) -> Iterator[tuple[str, bool]]:
    return ((match["path"], bool(match.groupdict().get("ca"))) for match in re.finditer(pattern, text, re.MULTILINE))


def _expiry(node: Node, path: str, is_ca: bool) -> Iterator[Finding]:
    try:
        times = expiry_times(node.host.files.read_secret(path))
    except IsADirectoryError:
        # HAProxy loads every file in it.
        for each in _listed(node, path.rstrip("/"), (".pem", ".crt")):
            yield from _expiry(node, each, is_ca)
        return
    except OSError as error:
        yield Finding(
            path, f"the certificate {path} cannot be read: {error.strerror}", "install it, or correct the path"
        )
        return
    except ValueError:
        times = []
    if not times:
        yield Finding(path, f"{path} contains no valid PEM certificate", "install it again")
        return
    # A chain needs all its certificates. A file of trusted CAs may keep old ones.
    expiry = max(times) if is_ca else min(times)
    days, date = int((expiry - time.time()) // _DAY), time.strftime("%Y-%m-%d", time.gmtime(expiry))
    fix = "replace the CA and its certificates: see the guide 'Secure a cluster with TLS'" if is_ca else _RENEW
    if days < 0:
        yield Finding(path, f"the certificate {path} expired on {date}, so new connections fail", fix, ERROR)
    elif days < WARNING_DAYS:
        yield Finding(path, f"the certificate {path} expires on {date}, in {days} day(s)", fix, WARNING)


CERTIFICATES = Check("certificates", _inspect)
