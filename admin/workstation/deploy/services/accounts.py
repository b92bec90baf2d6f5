"""The services' accounts in the database and the broker. Passwords travel on standard input."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.admin.node.rabbitmq.ctl import Ctl, text
from quorate.admin.workstation.cluster import Cluster
from quorate.admin.workstation.deploy import shell
from quorate.admin.workstation.deploy.cib import objects
from quorate.admin.workstation.deploy.cluster.pacemaker import Pacemaker
from quorate.admin.workstation.nodeconfig import database, rabbitmq
from quorate.admin.workstation.nodeconfig.render import Rendered
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.lib.cluster.gateway import Gateway
from quorate.lib.cluster.parallel import call_each
from quorate.lib.errors import Failed
from quorate.lib.probes.haproxy import CHECK_USER

UPGRADE_TIMEOUT = 120.0
"""Seconds for a database server to finish starting. The upgrade of its system tables takes about ten."""
CLIENT_OPTIONS = ("--batch", "--binary-mode", "--local-infile=0")
"""Options for the SQL client, which runs as root.

With these options, neither a server nor the SQL that it supplies can run a command or read a file.
"""


def sql(cluster: Cluster, node: str, statements: str | bytes, *options: str, client: str = "mariadb") -> str:
    """Run *statements* as root through the socket on *node*, and return the rows. Raises Failed."""
    argv = [client, *CLIENT_OPTIONS, "--skip-column-names", *options]
    result = cluster.exec(node, argv, stdin=statements, timeout=300, check=False)
    if result.rc:
        # Report only the last line of the error, because the earlier lines quote the statement, which may contain a
        # password.
        raise Failed(f"{node}: the database answered: {result.last_line()}")
    return result.out


def change_accounts(cluster: Cluster, node: str, statements: str | bytes, timeout: float = UPGRADE_TIMEOUT) -> None:
    """Like :func:`sql`, but first wait until no server is starting or is upgrading its system tables.

    An SST omits ``mysql_upgrade_info``, so Debian's unit then runs mariadb-upgrade in the background. That can deadlock
    with a replicated CREATE USER, and the joiner's flow control then stops all writes in the cluster.

    Raises Failed, without having run *statements*, after *timeout* seconds. An SST that begins later is missed.
    """

    def is_upgrading(name: str) -> bool:
        return cluster.exec(name, shell.command("database_is_starting"), check=False).rc == 0

    def problems() -> list[str]:
        busy = [name for name, upgrading in call_each(is_upgrading, cluster.running()).items() if upgrading]
        return [f"MariaDB on {name} is starting or running mariadb-upgrade; try again afterwards" for name in busy]

    cluster.wait_for(problems, timeout)
    sql(cluster, node, statements)


def add_broker_user(cluster: Cluster, node: str, user: str, password: str, vhost: str = "/") -> bool:
    """Create *user* with all permissions in *vhost*, delete ``guest``, and return whether the user was missing."""
    ctl = Ctl(Gateway(cluster.remote, node))
    users = _add_missing_user(cluster, node, user, password)
    ctl.text("set_permissions", "--vhost", vhost, user, ".*", ".*", ".*")
    if "guest" in users:
        ctl.text("delete_user", "guest")
    return user not in users


def add_hypervisor_user(cluster: Cluster, node: str, user: str, password: str, vhost: str = "/") -> None:
    """Create *user* with the permissions of a hypervisor in *vhost*."""
    ctl = Ctl(Gateway(cluster.remote, node))
    _add_missing_user(cluster, node, user, password)
    for exchange in rabbitmq.SHARED_EXCHANGES:
        ctl.text("set_topic_permissions", "--vhost", vhost, user, exchange, ".*", rabbitmq.HYPERVISOR_SUBSCRIBES)
    declares = rabbitmq.HYPERVISOR_DECLARES
    ctl.text("set_permissions", "--vhost", vhost, user, declares, declares, rabbitmq.HYPERVISOR_CONSUMES)


def _add_missing_user(cluster: Cluster, node: str, user: str, password: str) -> set[str]:
    """Create *user* unless it exists, and return the users that the broker had before."""
    users = {text(row, "user") for row in Ctl(Gateway(cluster.remote, node)).rows("list_users")}
    if user not in users:
        # Pass no further argument: RabbitMQ 4 would take it as the password.
        cluster.exec(node, ["rabbitmqctl", "add_user", user], stdin=f"{password}\n")
    return users


class Accounts:
    """The accounts of the services of *site*. A server that is not in the CIB is skipped."""

    def __init__(self, pacemaker: Pacemaker, site: Site, secrets: Secrets) -> None:
        self._pacemaker = pacemaker
        self._cluster = pacemaker.cluster
        self._site = site
        self._secrets = secrets

    def create(self, rendered: Rendered) -> None:
        """Create the accounts that the *rendered* files use. Only the health checks' existing accounts are reset."""
        # Retry, because a server that has started may still be joining, or be waiting for its promotion.
        attempts = {
            "the database to accept the accounts": lambda: self._create_in_database(rendered),
            "the broker to accept the account": self._create_in_broker,
        }
        call_each(lambda what: self._pacemaker.retry(what, attempts[what]), attempts)

    def _create_in_broker(self) -> None:
        for node in self._hosts("rabbitmq")[:1]:
            vhost = rabbitmq.services_vhost(self._site.services["rabbitmq"])
            add_broker_user(self._cluster, node, *rabbitmq.login(self._secrets), vhost)
            if self._site.manages_brokers:
                add_hypervisor_user(self._cluster, node, *rabbitmq.hypervisor_login(self._site, self._secrets), vhost)

    def _create_in_database(self, rendered: Rendered) -> None:
        for node in self._independent_servers():
            files = {file.path: file.content for file in rendered.files[node]}
            self._change(node, files[database.ACCOUNTS] + files.get(database.DURABLE_COMMIT, b""))

    def allow_plain_logins(self) -> None:
        """Undo the ``REQUIRE SSL`` of a site with TLS.

        accounts.sql never removes that requirement, because an operator may have set it.
        """
        users = map(self._secrets.account, database.databases(self._site))
        statements = "".join(f"ALTER USER IF EXISTS '{user}'@'%' REQUIRE NONE;" for user in users)

        def alter() -> None:
            for node in self._independent_servers():
                self._change(node, statements)

        self._pacemaker.retry("the database to accept the accounts", alter)

    def clients_of_old(self) -> list[str]:
        """Return the addresses that are still connected with an account from before the last rotation."""
        clients = set()
        if users := self._old_database_users():
            query = f"SELECT host FROM information_schema.processlist WHERE user IN ({_quoted(users)})"
            for node in self._database_hosts():
                clients |= {host.rpartition(":")[0] or host for host in sql(self._cluster, node, query).split()}
        for node in self._hosts("rabbitmq")[:1]:
            rows = Ctl(Gateway(self._cluster.remote, node)).rows("list_connections", "user", "name")
            old = self._old_broker_users()
            # A connection is named "CLIENT:PORT -> SERVER:PORT".
            clients |= {text(row, "name").split(" ")[0].rpartition(":")[0] for row in rows if text(row, "user") in old}
        return sorted(clients)

    def remove_old(self) -> None:
        """Delete the accounts from before the last rotation."""
        for node in self._independent_servers():
            self._change(
                node,
                "".join(f"DROP USER IF EXISTS '{user}'@'%';" for user in self._old_database_users()),
            )
        for node in self._hosts("rabbitmq")[:1]:
            ctl = Ctl(Gateway(self._cluster.remote, node))
            existing = {text(row, "user") for row in ctl.rows("list_users")}
            for user in existing.intersection(self._old_broker_users()):
                ctl.text("delete_user", user)

    def remove_proxies(self, addresses: Sequence[str]) -> None:
        """Delete the health check's account, which has no password, for *addresses* that have left the cluster."""
        for node in self._independent_servers():
            drops = "".join(f"DROP USER IF EXISTS '{CHECK_USER}'@'{address}';" for address in addresses)
            self._change(node, drops)

    def _change(self, node: str, statements: str | bytes) -> None:
        change_accounts(self._cluster, node, statements, min(UPGRADE_TIMEOUT, self._pacemaker.timeout))

    def _old_database_users(self) -> list[str]:
        return [name for project in database.databases(self._site) for name in self._secrets.old_accounts(project)]

    def _old_broker_users(self) -> list[str]:
        accounts = (rabbitmq.AMQP_USER, rabbitmq.HYPERVISOR_USER)
        return [name for account in accounts for name in self._secrets.old_accounts(account)]

    def _hosts(self, service: str) -> list[str]:
        is_managed = service in self._site.services and objects.primitive_of(self._pacemaker.cib(), service)
        return self._pacemaker.hosts_of(service) if is_managed else []

    def _database_hosts(self) -> list[str]:
        return self._hosts(self._site.database.name) if self._site.database else []

    def _independent_servers(self) -> list[str]:
        """Return the database nodes on which accounts must be changed.

        One is enough for Galera, which replicates accounts. Each NDB SQL node has its own accounts, which survive an
        initial restart.
        """
        hosts = self._database_hosts()
        return list(self._site.services["ndb-sql"].hosts) if hosts and "ndb-sql" in self._site.services else hosts[:1]


def _quoted(names: Sequence[str]) -> str:
    return ", ".join(f"'{name}'" for name in names)
