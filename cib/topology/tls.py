"""The key ``tls`` of a topology, and the agents' parameters that follow from it."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace

from quorate.cib.formats.yaml_source import Entry
from quorate.cib.topology.model import Service, TlsMode
from quorate.lib.ocf.agent import Agent

CA_FILE = "/etc/quorate/tls/ca.pem"
"""On every node of a site with TLS: the CA of the certificates that the services present to their clients."""
MYSQL_DIRECTORY = "/etc/mysql/quorate-tls"

_SERVER_PARAMETERS = ("binary", "unit", "ini", "apache_config", "envvars")
_SQL_OPTIONS = " ".join(
    f"--ssl-{option}={MYSQL_DIRECTORY}/{file}"
    for option, file in (("ca", "ca.pem"), ("cert", "node.crt"), ("key", "node.key"))
)


def read_tls(entry: Entry | None, default: TlsMode) -> TlsMode:
    """Return the mode in *entry*, or the *default*. Raises Problem."""
    if entry is None:
        return default
    expected = f"one of {', '.join(TlsMode)}"
    mode = entry.scalar(expected)
    if mode not in tuple(TlsMode):
        raise entry.type_error(expected)
    return TlsMode(mode)


def missing_tls_warnings(root: Entry, mode: TlsMode) -> Iterator[str]:
    """Warn if the topology *root* leaves its services without TLS only because the existing cluster has no TLS."""
    if "tls" not in root.items and not mode.encrypts_services:
        yield (
            f"{root.place.file}: this cluster was set up without TLS for its APIs, SQL, AMQP, Erlang and NDB, so "
            "passwords and tokens cross the network unencrypted. To encrypt them, add 'tls: services' and run "
            "`quorate deploy --allow-outage`. To keep the cluster as it is, add 'tls: sst'"
        )


def has_default_http_server(agent: type[Agent], given: Mapping[str, str]) -> bool:
    """Return whether *agent*, with the *given* parameters, runs the HTTP server that Debian's package sets up."""
    defaults = {parameter.name: parameter.default or "" for parameter in agent.parameters}
    # The parameter `config` is Apache's file for the dashboard, and an oslo.config file for the other services.
    names = (*_SERVER_PARAMETERS, *(() if "apache_config" in defaults else ("config",)))
    return "probe_path" in defaults and all(given[name] == defaults.get(name) for name in names if name in given)


def parameters_with_tls(agent: type[Agent], given: Mapping[str, str]) -> dict[str, str]:
    """Return the *given* parameters of *agent*, plus the parameters that TLS needs and that are not given."""
    if agent.name == "ndb-sql":
        others = given.get("options", "").removeprefix(_SQL_OPTIONS).strip()
        return {**given, "options": f"{_SQL_OPTIONS} {others}".strip()}
    implied = {"rabbitmq": {"tls_port": "5671"}, "ndb-mgmd": {"tls": "require"}}.get(agent.name, {})
    if has_default_http_server(agent, given) and not agent.lacks_tls:
        implied = {"ca_file": CA_FILE} | ({"port": "443"} if agent.name == "dashboard" else {})
    return {**given, **{name: value for name, value in implied.items() if name not in given}}


def services_with_tls(services: tuple[Service, ...]) -> tuple[Service, ...]:
    """Apply :func:`parameters_with_tls` to each service."""
    return tuple(
        replace(service, parameters=tuple(parameters_with_tls(service.agent, dict(service.parameters)).items()))
        for service in services
    )
