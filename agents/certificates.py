"""Find the certificates that a service's configuration names, for the doctor, the status and the metrics."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING

from quorate.agents.galera.layout import READ_TIMEOUT, server_options
from quorate.agents.openstack import oslo_config
from quorate.agents.openstack.api import ApiService
from quorate.agents.openstack.rpc import RpcService
from quorate.lib.ocf.agent import Agent
from quorate.lib.rc import ERR_GENERIC, OcfError
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import TIMED_OUT

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

_RABBITMQ = "/etc/rabbitmq"
# Patterns for the configuration lines that name a certificate file. The group "ca" matches if the file holds trusted
# CAs.
_HAPROXY = r"\s(?:crt|(?P<ca>ca-file))\s+'?(?P<path>/[^\s']+)"
_ERLANG = r"\b(?P<ca>ca)?certfile\s*[=,]\s*\"?(?P<path>/[^\s\"]+)"
_UWSGI = r"https-socket [^\s,]+,(?P<path>/[^\s,]+)"
_APACHE = r"(?i)^\s*SSL(?P<ca>CA)?CertificateFile\s+\"?(?P<path>/[^\s\"]+)"
_MYSQL = r"--ssl[-_](?:cert|(?P<ca>ca))=(?P<path>/\S+)"


def certificate_files(agent: Agent, galera: Mapping[str, str]) -> Iterator[tuple[str, bool]]:
    """Yield each certificate file of the service of *agent*, and whether it is a file of trusted CAs.

    *galera* is the result of :func:`galera_options`. Raises OSError if a configuration file cannot be read.
    """
    host = agent.host
    params = agent.params
    if params.get("ca_file", ""):
        yield params.text("ca_file"), True
    if agent.name == "galera":
        names = ("ssl_cert", "ssl_ca", "socket.ssl_cert", "socket.ssl_ca", "tcert", "tca")
        yield from ((galera[name], name.endswith("ca")) for name in names if galera.get(name, "").startswith("/"))
    elif agent.name == "haproxy":
        yield from haproxy_files(host, params.text("config"))
    elif agent.name == "rabbitmq":
        files = [*_listed(host, _RABBITMQ, (".conf", ".config")), *_listed(host, f"{_RABBITMQ}/conf.d", (".conf",))]
        yield from _named_in(host, _ERLANG, *files, f"{_RABBITMQ}/quorate-tls/erlang.config")
    elif agent.name.startswith("ndb-"):
        yield from _ndb_files(agent)
    elif agent.name == "dashboard" or params.get("unit", "") == "apache2":
        for directory in ("conf-enabled", "sites-enabled"):
            yield from _named_in(host, _APACHE, *_listed(host, f"/etc/apache2/{directory}", (".conf",)))
    elif isinstance(agent, (ApiService, RpcService)):
        yield from ((path, False) for path in _listed(host, f"/etc/{agent.project}/ssl/public", (".crt",)))
        yield from _named_in(host, _UWSGI, f"/etc/default/{agent.default_file or agent.default_unit}")
        yield from _oslo_files(host, params.text("config"))


def haproxy_files(host: Host, config: str) -> Iterator[tuple[str, bool]]:
    """Like :func:`certificate_files`, for the HAProxy with the configuration file *config*."""
    for path, is_ca in _named_in(host, _HAPROXY, config):
        try:
            # HAProxy loads every file in a directory.
            paths = _listed(host, path.rstrip("/"), (".pem", ".crt"))
        except OSError:
            paths = []
        yield from ((file, is_ca) for file in paths or [path])


def galera_options(agent: Agent, deadline: Deadline) -> dict[str, str]:
    """Return the options of the server and of its provider, and ``tca`` and ``tcert`` from the section ``[sst]``.

    The result is empty unless *agent* has a Galera server installed. This function runs MariaDB's programs. Raises
    OcfError.
    """
    if agent.name != "galera" or not agent.host.files.executable(agent.params.text("binary")):
        return {}
    options = server_options(agent.host, agent.params, deadline)
    argv = ["my_print_defaults", "sst"]
    sst = agent.host.run(argv, timeout=deadline.at_most(READ_TIMEOUT), user=agent.params.text("user"), env={})
    if sst.rc == TIMED_OUT:
        raise OcfError(ERR_GENERIC, "my_print_defaults did not finish in time")
    # The SST script also accepts the server's own TLS option names in place of tca and tcert.
    options.update((f"t{name}", path) for name, path in re.findall(r"(?m)^--ssl[-_](ca|cert)=(.*)", sst.out))
    options.update(re.findall(r"(?m)^--(tca|tcert)=(.*)", sst.out))
    pairs = (option.partition("=") for option in options.get("wsrep_provider_options", "").split(";"))
    return options | {name.strip(): value.strip() for name, _, value in pairs}


def _ndb_files(agent: Agent) -> Iterator[tuple[str, bool]]:
    host = agent.host
    params = agent.params
    for path in _listed(host, params.get("certificates", ""), ("-cert",)):
        # Skip the certificate that ndb_sign_keys has replaced, which it keeps under this suffix.
        if not path.endswith("-retired-cert"):
            yield path, False
    if agent.name == "ndb-sql" and not re.search(_MYSQL, params.text("options")):
        # Without TLS options, the MySQL server uses these certificate files in its datadir.
        for name in ("ca.pem", "server-cert.pem"):
            path = f"{params.text('datadir')}/{name}"
            if host.files.exists(path):
                yield path, name == "ca.pem"
    yield from _matches(_MYSQL, params.get("options", ""))


def _oslo_files(host: Host, config: str) -> Iterator[tuple[str, bool]]:
    """Yield the certificates that the files in ``CONFIG.d`` name. Their values may refer to options in *config*."""
    drop_ins = oslo_config.parse("\n".join(_text(host, path) for path in _listed(host, f"{config}.d", (".conf",))))
    options = oslo_config.expand(oslo_config.parse(_text(host, config)) | drop_ins)
    for section, name in drop_ins:
        if name in ("cert", "cafile", "ssl_ca_file") and options[section, name].startswith("/"):
            yield options[section, name], name != "cert"


def _text(host: Host, path: str) -> str:
    return host.files.read(path).decode(errors="replace") if host.files.exists(path) else ""


def _listed(host: Host, directory: str, suffixes: tuple[str, ...]) -> list[str]:
    names = host.files.listdir(directory) if host.files.exists(directory) else []
    return [f"{directory}/{name}" for name in sorted(names) if name.endswith(suffixes)]


def _named_in(host: Host, pattern: str, *configurations: str) -> Iterator[tuple[str, bool]]:
    for path in configurations:
        yield from _matches(pattern, re.sub(r"(?m)^\s*[#%].*", "", _text(host, path)))


def _matches(pattern: str, text: str) -> Iterator[tuple[str, bool]]:
    return ((match["path"], bool(match.groupdict().get("ca"))) for match in re.finditer(pattern, text, re.MULTILINE))
