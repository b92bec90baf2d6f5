"""Galera's server options, and the database accounts that the other files refer to.

NDB's only option file has the connection limit. Its agents generate config.ini and the servers' command lines.
"""

from __future__ import annotations

from collections.abc import Iterator

from quorate.admin.workstation.nodeconfig import durable, sizing, tls
from quorate.admin.workstation.nodeconfig.certificates import Authority
from quorate.admin.workstation.nodeconfig.model import ConfigFile, read_by
from quorate.admin.workstation.nodeconfig.mysql_check import CHECK_CONNECTIONS
from quorate.admin.workstation.nodeconfig.quoting import option_string
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.admin.workstation.nodeconfig.site import Deployed, Host, Site
from quorate.admin.workstation.nodeconfig.templating import render_template
from quorate.agents.common import sql_readiness
from quorate.agents.common.parameters import parse_peers
from quorate.agents.ndb.sql import OPTION_FILE
from quorate.cib.topology.model import TlsMode
from quorate.cib.topology.tls import MYSQL_DIRECTORY
from quorate.lib.errors import Problem
from quorate.lib.probes.haproxy import CHECK_USER
from quorate.lib.rc import OcfError
from quorate.lib.system.addresses import bracketed, numeric, split_port

ACCOUNTS = "/etc/quorate/accounts.sql"
DURABLE_COMMIT = "/etc/quorate/durable-commit.sql"
GALERA_OPTIONS = "/etc/mysql/mariadb.conf.d/60-quorate.cnf"

_CAUSAL_READS = "SET SESSION wsrep_sync_wait = 1"
_DEBIAN_SOCKET = "/run/mysqld/mysqld.sock"
_UNCONFIGURED_DATABASES = {"nova": ("nova_cell0",)}
"""Databases that a project uses although no configuration section names them."""


def files(site: Site, host: Host, secrets: Secrets) -> Iterator[ConfigFile]:
    """Yield the files of *host*."""
    if galera := site.on(host, "galera"):
        yield from read_by(["galera"], _galera_files(site, galera, host, secrets))
    elif site.on(host, "ndb-sql"):
        options = render_template("ndb-sql.cnf", max_connections=sizing.connection_limit(site, secrets))
        yield ConfigFile(OPTION_FILE, options, read_by=("ndb-sql",))
    if site.database and host.name in site.database.hosts:
        yield ConfigFile(ACCOUNTS, _accounts(site, secrets), mode=0o600)
        login = f"[client]\nuser = {sql_readiness.ACCOUNT}\npassword = {option_string(_readiness_password(secrets))}\n"
        yield ConfigFile(site.database.parameters["readiness_file"], login.encode(), mode=0o400)
        if site.tls_everywhere:
            keys = tls.server_files(site, host, secrets, MYSQL_DIRECTORY, site.database.parameters["user"])
            yield from read_by([site.database.name], keys)
    if site.on(host, "ndb-sql"):
        yield ConfigFile(DURABLE_COMMIT, durable.installation(map(secrets.account, databases(site))).encode())


def password(secrets: Secrets, project: str) -> str:
    """Return the password of the database user of *project*."""
    return secrets.password(f"{project}-db-password")


def _readiness_password(secrets: Secrets) -> str:
    return secrets.password("readiness-db-password", forbidden="\\\"'")


def _galera_files(site: Site, galera: Deployed, host: Host, secrets: Secrets) -> Iterator[ConfigFile]:
    mode = site.topology.tls.for_galera
    user = galera.parameters["user"]
    certificate = b""
    if mode != TlsMode.NONE:
        authority = Authority(secrets, "galera-tls", mutual=True)
        certificate, key = authority.identity(host.name, ())
        yield ConfigFile(f"{MYSQL_DIRECTORY}/galera-ca.pem", authority.trusted)
        yield ConfigFile(f"{MYSQL_DIRECTORY}/galera.crt", certificate)
        yield ConfigFile(f"{MYSQL_DIRECTORY}/galera.key", key, owner="root", group=user, mode=0o640)
    check = render_template("galera-tls.sh", **galera.parameters, mode=mode, certificate=certificate.decode())
    if tls.has_packet_filter(galera):
        check += _check_source_address(galera, host)
    # Debian's MariaDB logs to the journal and has no log directory, but the agent reads the error log.
    logs = (galera.parameters["log"].rpartition("/")[0], user)
    options = _galera_options(site, galera, host, secrets)
    yield ConfigFile(GALERA_OPTIONS, options, log_directory=logs, precondition=check.decode())


def _check_source_address(galera: Deployed, host: Host) -> bytes:
    try:
        peers = parse_peers(galera.parameters["peers"])
    except OcfError as error:
        raise Problem(f"services.galera.parameters.peers: {error.reason}") from None
    admitted = [*peers.values(), *map(numeric, galera.parameters["packet_filter_sources"].split())]
    address = peers.pop(host.name, host.address)
    return render_template("galera-sources.sh", address=address, peers=peers.values(), admitted=admitted)


def _galera_options(site: Site, galera: Deployed, host: Host, secrets: Secrets) -> bytes:
    port = galera.parameters["group_port"]
    settings = {name.replace("-", "_"): value for name, value in site.config.options("galera").items()}
    # The IST receiver listens on wsrep_node_address by itself.
    provider_options = {
        "gmcast.listen_addr": f"tcp://{bracketed(host.address)}:{port}",
        # After an eviction, no commit succeeds until the survivors repeat their join messages. The default is 1 s.
        "evs.join_retrans_period": "PT0.25S",
    }
    if site.topology.tls == TlsMode.ALL:
        names = {"ca": "galera-ca.pem", "cert": "galera.crt", "key": "galera.key"}
        provider_options |= {f"socket.ssl_{option}": f"{MYSQL_DIRECTORY}/{name}" for option, name in names.items()}
    # A second wsrep_provider_options line would replace the first.
    for setting in ("wsrep_provider_options", "loose_wsrep_provider_options"):
        given = settings.pop(setting, "")
        if given.startswith(("'", '"')):
            given = given.strip("\"'")
        for option in given.split(";"):
            name, _, value = option.partition("=")
            if name.strip():
                provider_options[name.strip()] = value.strip()
    names_in_use = {name.removeprefix("loose_") for name in settings}
    # A second init_connect line would also replace the first.
    init_connect = ""
    if "wsrep_sync_wait" not in names_in_use:
        statements = (_CAUSAL_READS, settings.pop("init_connect", ""), settings.pop("loose_init_connect", ""))
        init_connect = "; ".join(statement.rstrip("; ") for statement in statements if statement)
    return render_template(
        "galera.cnf",
        init_connect=init_connect,
        resets_plugins="plugin_load" in names_in_use,
        site=site,
        galera=galera,
        host=host,
        members={name: f"{bracketed(peer.address)}:{port}" for name, peer in galera.hosts.items()},
        provider_options=";".join(map("=".join, provider_options.items())),
        bind_address=site.listen_address(galera, host),
        sst_address=split_port(settings.get("wsrep_sst_receive_address", ""))[0] or host.address,
        directory=MYSQL_DIRECTORY,
        max_connections=sizing.connection_limit(site, secrets),
        settings=settings,
        default_socket=_DEBIAN_SOCKET,
    )


def databases(site: Site) -> dict[str, set[str]]:
    """Return the database names of each project."""
    owned: dict[str, set[str]] = {}
    for service in site.services.values():
        if service.databases:
            names = owned.setdefault(service.project, set(_UNCONFIGURED_DATABASES.get(service.project, ())))
            names.update(service.databases.values())
    return owned


def _accounts(site: Site, secrets: Secrets) -> bytes:
    owned = databases(site)
    return render_template(
        "accounts.sql",
        check_user=CHECK_USER,
        check_connections=CHECK_CONNECTIONS,
        proxies=site.proxy_hosts.values(),
        owned=owned,
        users={project: secrets.account(project) for project in owned},
        passwords={project: password(secrets, project) for project in owned},
        readiness=sql_readiness,
        readiness_password=_readiness_password(secrets),
        require_tls=site.tls_everywhere,
        ndb="ndb-sql" in site.services,
    )
