"""The check of the certificates that the services' configuration names, and of Galera's use of them."""

from __future__ import annotations

import time
from collections.abc import Iterator

from quorate.admin.node.doctor.model import Check, Finding, Severity
from quorate.admin.node.doctor.node import Node, Service
from quorate.agents.certificates import certificate_files, galera_options, haproxy_files
from quorate.lib.system.certificates import read_expiry

WARNING_DAYS = 60
_DAY = 86400
_RENEW = "delete its copy in the secrets directory, render and install again, and reload the service; or replace it"


def _inspect(node: Node) -> Iterator[Finding]:
    named: dict[str, bool] = {}
    if not node.services("haproxy") and any("haproxy" in resource.agent for resource in node.resources):
        named.update(haproxy_files(node.host, "/etc/haproxy/haproxy.cfg"))
    for service in node.services():
        options = galera_options(service.agent, node.deadline())
        yield from _replication(service, options)
        named.update(certificate_files(service.agent, options))
    for path, is_ca in named.items():
        yield from _expiry(node, path, is_ca)


def _replication(service: Service, options: dict[str, str]) -> Iterator[Finding]:
    if options.get("wsrep_provider", "none") == "none":
        return
    has_tls = "socket.ssl_cert" in options
    if has_tls:
        message = "Galera's own TLS has a bug that can damage a file or crash a server"
        fix = "unless replication must be encrypted, turn it off as in the guide 'Secure a cluster with TLS'"
        yield Finding("socket.ssl_cert", message, fix, Severity.WARNING)
    is_optional = options.get("socket.dynamic", "no").lower() in ("true", "yes", "on", "1")
    if (is_optional or not has_tls) and not service.agent.params.flag("packet_filter"):
        message = "Galera accepts members without a certificate, so anyone who can reach its port can read all data"
        yield Finding(
            "packet_filter", message, "set the parameter packet_filter of ocf:quorate:galera", Severity.WARNING
        )


def _expiry(node: Node, path: str, is_ca: bool) -> Iterator[Finding]:
    try:
        expiry = read_expiry(node.host, path, is_ca=is_ca)
    except OSError as error:
        yield Finding(
            path, f"the certificate {path} cannot be read: {error.strerror}", "install it, or correct the path"
        )
        return
    except ValueError:
        yield Finding(path, f"{path} contains no valid PEM certificate", "install it again")
        return
    days = int((expiry - time.time()) // _DAY)
    date = time.strftime("%Y-%m-%d", time.gmtime(expiry))
    fix = "replace the CA and its certificates: see the guide 'Secure a cluster with TLS'" if is_ca else _RENEW
    if days < 0:
        yield Finding(path, f"the certificate {path} expired on {date}, so new connections fail", fix, Severity.ERROR)
    elif days < WARNING_DAYS:
        yield Finding(path, f"the certificate {path} expires on {date}, in {days} day(s)", fix, Severity.WARNING)


CERTIFICATES = Check("certificates", _inspect)
