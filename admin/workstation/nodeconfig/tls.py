"""The services' certificates, and the refusal of hand-written settings that would contradict the key ``tls``."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from quorate.admin.workstation.nodeconfig.certificates import Authority, Identity
from quorate.admin.workstation.nodeconfig.model import ConfigFile, read_by
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.admin.workstation.nodeconfig.site import LOOPBACK, Deployed, Host, Site
from quorate.admin.workstation.nodeconfig.templating import render_template
from quorate.cib.topology.model import TlsMode
from quorate.cib.topology.tls import CA_FILE, has_default_http_server
from quorate.lib.errors import Problem
from quorate.lib.system.addresses import split_port

_SERVICES = "service-tls"
CA_SECRET = f"{_SERVICES}/ca.pem"
# By section of `config`: the settings that only the key `tls` may make, as patterns for "NAME=VALUE".
_RESERVED = {
    "galera": r"^(loose.)?((skip.|disable.)?ssl(.ca|.capath|.cert|.key|.mode)?|require.secure.transport)="
    r"|socket.(ssl(.ca|.cert|.key)?|dynamic) *=",
    "rabbitmq": r"^(listeners\.ssl|ssl_options\.(cacertfile|certfile|keyfile|verify|fail_if_no_peer_cert))\b",
    "rabbitmq-env": r"-proto_dist +inet6?_tls|-ssl_dist_opt",
    "openstack": r"^oslo_messaging_rabbit\.ssl(_ca_file)?=",
}
# For each NDB agent: the name of its files, and the common name by which NDB recognises the node type.
_NDB_NODES = {
    "ndb-mgmd": ("ndb-mgm-server", "NDB Management Node"),
    "ndb-data": ("ndb-data-node", "NDB Data Node"),
    "ndb-sql": ("ndb-api", "NDB Node"),
}


def check(site: Site) -> None:
    """Raise Problem, naming every setting that contradicts the key ``tls``, and warn about what stays unprotected."""
    if places := list(dict.fromkeys(_hand_written(site))):
        instead = "set 'tls: services' instead"
        if site.tls_everywhere:
            instead = f"'tls: {site.topology.tls}' makes these settings"
        raise Problem(
            f"{', '.join(places)}: hand-written TLS settings would contradict the other rendered files. Remove them: "
            f"{instead}. To use your own certificates, put them in the secrets directory"
        )
    options = {name.replace("-", "_"): value for name, value in site.config.options("galera").items()}
    method = options.get("wsrep_sst_method")
    if site.topology.tls != TlsMode.NONE and method not in (None, "mariabackup", "mariadb-backup"):
        raise Problem("config.galera.wsrep_sst_method: only mariabackup is set up for TLS; remove this setting")
    if "galera" in site.services:
        site.warnings.update(_galera_warnings(site.topology.tls, site.services["galera"]))
    if "ndb-mgmd" in site.services and site.services["ndb-mgmd"].parameters["tls"] != "require":
        site.warnings.add("tls: NDB does not authenticate its nodes or encrypt its rows; set 'tls: services'")
    for service in site.services.values():
        if site.tls_everywhere and service.is_http and not service.uses_tls:
            site.warnings.add(
                f"services.{service.name}: its server speaks plain HTTP despite 'tls: {site.topology.tls}'; "
                "run it under Apache or uWSGI with your own TLS settings, and set its parameter ca_file"
            )
    if site.certificate and site.proxied.get("dashboard") == 80:
        site.warnings.add("frontend.ports.dashboard: this port speaks HTTPS, which browsers expect on 443")


def has_packet_filter(galera: Deployed) -> bool:
    """Return whether the agent of *galera* keeps outsiders away from its ports."""
    return galera.parameters["packet_filter"] == "true"


def _galera_warnings(mode: TlsMode, galera: Deployed) -> Iterator[str]:
    if mode == TlsMode.ALL:
        # https://github.com/percona/galera/pull/273
        yield (
            "tls: 'all' turns on Galera's own TLS, which has a bug that can damage a file or crash a server; "
            "see 'Secure a cluster with TLS'"
        )
    elif not has_packet_filter(galera):
        yield f"tls: with '{mode}' and no packet_filter, anyone who can reach Galera can join it and read all data"


def _hand_written(site: Site) -> Iterator[str]:
    for path, value in site.config.settings:
        section, *names = path
        if section == "openstack":
            _project, *names = names
        setting = f"{'.'.join(names)}={value}"
        # With a broker outside the topology, only the operator knows its settings.
        if section in _RESERVED and (section != "openstack" or "rabbitmq" in site.services):
            is_listener = site.tls_everywhere and section == "rabbitmq" and setting.startswith("listeners.tcp")
            if is_listener or re.search(_RESERVED[section], setting):
                yield f"config.{'.'.join(path)}"
    for service in site.services.values():
        place = f"services.{service.name}.parameters"
        parameters = service.parameters
        if service.name == "rabbitmq" and site.tls_everywhere and parameters["tls_port"] in ("0", parameters["port"]):
            yield f"{place}.tls_port"
        if not has_default_http_server(service.agent, parameters):
            continue
        is_plain_dashboard = service.name == "dashboard" and service.port == 80 and not site.tls_everywhere
        if service.agent.lacks_tls or is_plain_dashboard:
            wrong = service.uses_tls
        else:
            wrong = site.tls_everywhere and (parameters["tls"] == "false" or parameters["ca_file"] != CA_FILE)
        if wrong:
            yield f"{place}.{'tls' if parameters['ca_file'] in ('', CA_FILE) else 'ca_file'}"


def files(site: Site, host: Host, secrets: Secrets) -> Iterator[ConfigFile]:
    """Yield the TLS files of *host* that several services share: the CA file, and NDB's certificates."""
    if not site.tls_everywhere:
        return
    if host.name in site.proxy_hosts or any(host.name in other.hosts for other in site.services.values()):
        clients = [other.name for other in site.services.values() if other.is_http or other.project]
        yield from read_by(["haproxy", *clients], [ca_file(secrets)])
    deployed = [service for name in _NDB_NODES if (service := site.on(host, name))]
    if not deployed:
        return
    authority = Authority(secrets, "ndb-tls", mutual=True)
    directory = deployed[0].parameters["certificates"].rstrip("/")
    user = deployed[0].parameters["user"]
    # Programs such as ndb_mgm and ndb_restore need the API node's certificate on every host.
    for name in sorted({"ndb-sql", *(service.name for service in deployed)}):
        file, common_name = _NDB_NODES[name]
        certificate, key = authority.identity(f"{host.name}-{file}", (), common_name)
        path = f"{directory}/{file}-cert"
        same_ca = render_template("ndb-tls.sh", path=path, user=user, certificate=certificate.decode()).decode()
        # NDB reads the trusted CAs from the end of the certificate's file.
        yield ConfigFile(path, certificate + authority.trusted, precondition=same_ca, read_by=(name,))
        yield ConfigFile(f"{directory}/{file}-private-key", key, owner="root", group=user, mode=0o640, read_by=(name,))


def ca_file(secrets: Secrets, path: str = CA_FILE) -> ConfigFile:
    """Return the file with which clients verify the services."""
    return ConfigFile(path, Authority(secrets, _SERVICES, mutual=False).trusted)


def server_files(site: Site, host: Host, secrets: Secrets, directory: str, group: str) -> Iterator[ConfigFile]:
    """Yield ``ca.pem``, ``node.crt`` and ``node.key`` in *directory*, for a server that runs in *group*.

    Each server has a copy in its own configuration directory, which is what its AppArmor profile lets it read.
    """
    certificate, key = identity(site, host, secrets)
    yield ca_file(secrets, f"{directory}/ca.pem")
    yield ConfigFile(f"{directory}/node.crt", certificate)
    yield ConfigFile(f"{directory}/node.key", key, owner="root", group=group, mode=0o640)


def identity(site: Site, host: Host, secrets: Secrets) -> Identity:
    """Return the certificate of the services on *host*. It has every name by which a client can reach them."""
    frontend = site.frontend
    names = [host.name, host.address]
    local = [service for service in site.services.values() if host.name in service.hosts]
    names += [split_port(service.parameters.get("host_header", ""))[0] for service in local]
    if site.database in local and site.proxy_hosts:
        # HAProxy passes SQL connections through, so their clients verify its address.
        names += [LOOPBACK, site.internal_address or ""]
    if not frontend.certificate:
        names += [*dict(frontend.addresses).values(), *frontend.names, *(frontend.dns.names if frontend.dns else ())]
        names += frontend.old_hosts
    # A broker's certificate also gets the addresses of the proxy and of all brokers. can_verify_brokers() says why.
    broker = site.on(host, "rabbitmq")
    peers = [LOOPBACK, *(peer.address for peer in broker.hosts.values())] if broker else []
    return Authority(secrets, _SERVICES, mutual=False).identity(host.name, list(filter(None, names)), optional=peers)


def can_verify_brokers(site: Site, servers: Sequence[str], secrets: Secrets) -> bool:
    """Return whether a client of *servers* (``ADDRESS:PORT``) can verify every broker's name. If not, add a warning.

    The client of a proxy expects the proxy's address. Without a proxy, each certificate needs the addresses of all
    brokers: Kombu 5.2 and 5.5 expect the name of the first broker that a connection has tried from every later one,
    because ``establish_connection`` in ``kombu/transport/pyamqp.py`` overwrites ``server_hostname``.
    """
    hosts = site.services["rabbitmq"].hosts.values()
    addresses = [split_port(server)[0] for server in servers]
    lacking = [f"{host.name}.crt" for host in hosts if not identity(site, host, secrets).is_valid_for(addresses)]
    if lacking:
        site.warnings.add(
            f"tls: the services verify the brokers' CA, but not their names; for that, renew {', '.join(lacking)} in "
            f"{_SERVICES} with the subject alternative names {', '.join(addresses)}"
        )
    return not lacking
