"""Provision databases, schemas, and Keystone users and endpoints.

Every step is idempotent. Passwords are passed on standard input or in the environment, never on a command line.
"""

from __future__ import annotations

import json
import time
from collections.abc import Collection, Mapping
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from quorate.cib.nodeconfig.database import ACCOUNTS, DURABLE_COMMIT, databases
from quorate.cib.nodeconfig.rabbitmq import AMQP_USER
from quorate.cib.nodeconfig.site import Site
from quorate.lab.cluster import catalog, ndb
from quorate.lab.cluster.config import DATABASE_PORT, REGION, with_lab_settings
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.progress import Progress
from quorate.lab.services import SERVICES, Service
from quorate.lib.errors import Failed

STATEFUL = ("galera", "ndb-mgmd", "ndb-data", "ndb-sql", "rabbitmq")
"""Services that must be running before the others can be provisioned."""

DEMO_USER = "demo"
DEMO_PROJECT = "demo"

NOT_READY = "ERROR 1047 "
"""The client error for a Galera node outside the Primary Component."""

_MIGRATION_TIMEOUT = 600.0
"""Seconds allowed for one schema migration."""


def prepare_ndb_tables(
    cluster: ClusterUnderTest, services: Collection[str], progress: Progress
) -> dict[str, ndb.Tables]:
    """Return the converted schemas of *services* by database, or nothing without NDB. Call before HAProxy starts."""
    if "ndb-sql" not in services:
        return {}
    node = cluster.nodes[0]
    with ndb.temporary_server(cluster, node) as run:
        run(cluster.exec(node, ["cat", ACCOUNTS]).out)
        _migrate_schemas(cluster, node, services, progress)
        with progress.step("converting the tables for NDB"):
            names = sorted(name for owned in databases(_site(cluster)).values() for name in owned)
            created = {name: ndb.read(cluster, node, name) for name in names}
    changes = sum(len(dump.conversion.changes) for dump in created.values())
    progress.note(
        f"{sum(len(dump.conversion.schema.tables) for dump in created.values())} tables, {changes} changes for NDB"
    )
    return created


def create_databases(
    cluster: ClusterUnderTest,
    services: Collection[str],
    progress: Progress,
    loaded: Mapping[str, ndb.Tables] | None = None,
) -> None:
    """Create the databases, database users and schemas that *services* need.

    The :data:`STATEFUL` services must be running on the first node. *loaded* comes from :func:`prepare_ndb_tables`.
    """
    node = cluster.nodes[0]
    # These connect through HAProxy, which a lab without them may not have.
    database_clients = {"keystone", "nova-api"} & set(services)
    if "ndb-sql" in services:
        with progress.step("creating databases and users"):
            for each in cluster.nodes:  # users are local to each SQL node, so they survive an initial restart of NDB
                cluster.exec(each, ["sh", "-c", f"mariadb < {ACCOUNTS} && mariadb < {DURABLE_COMMIT}"], timeout=120)
            if database_clients:
                _await_database(cluster, node)
        with progress.step("loading the tables into NDB"):
            ndb.load(cluster, node, loaded or {})
    if "galera" in services:
        with progress.step("creating databases and users"):
            _make_databases(cluster, node)
            if database_clients:
                _await_database(cluster, node)
        _migrate_schemas(cluster, node, services, progress)


def _site(cluster: ClusterUnderTest) -> Site:
    return Site(with_lab_settings(cluster.topology))


def _migrate_schemas(cluster: ClusterUnderTest, node: str, services: Collection[str], progress: Progress) -> None:
    steps = {
        name: partial(step, cluster, node)
        for name, step in (("keystone", _keystone_schema), ("nova-api", _nova_schemas))
    }
    steps |= {each.name: partial(_project_schema, cluster, node, each) for each in SERVICES if each.migrate}
    names = [name for name in steps if name in services]
    if names:
        # A migration spends half of its time waiting for the disks.
        with progress.step(f"creating the schemas of {', '.join(names)}"), ThreadPoolExecutor(3) as pool:
            list(pool.map(lambda name: steps[name](), names))


def _keystone_schema(cluster: ClusterUnderTest, node: str) -> None:
    entry = catalog.entries(cluster.topology)[0]
    cluster.exec(node, ["keystone-manage", "db_sync"], user="keystone", timeout=_MIGRATION_TIMEOUT)
    cluster.exec(
        node,
        [
            *("keystone-manage", "bootstrap"),
            *("--bootstrap-admin-url", entry.internal),
            *("--bootstrap-internal-url", entry.internal),
            *("--bootstrap-public-url", entry.public),
            *("--bootstrap-region-id", REGION),
        ],
        user="keystone",
        env={"OS_BOOTSTRAP_PASSWORD": cluster.secrets.admin_password},
        timeout=_MIGRATION_TIMEOUT,
    )


def _project_schema(cluster: ClusterUnderTest, node: str, service: Service) -> None:
    config = _site(cluster).services[service.name].parameters["config"]
    program, *arguments = service.migrate.split()
    argv = [program, f"--config-file={config}", f"--config-dir={config}.d", *arguments]
    cluster.exec(node, argv, user=service.user, timeout=_MIGRATION_TIMEOUT)


def create_identities(cluster: ClusterUnderTest, progress: Progress) -> None:
    """Create the service and demo users, their projects and roles, and the catalog. Keystone must be running."""
    with progress.step("creating Keystone users and endpoints"):
        cluster.exec(
            cluster.nodes[0],
            ["/usr/lib/quorate-lab/identity"],
            stdin=json.dumps(identity_document(cluster)),
            timeout=240,
        )


def identity_document(cluster: ClusterUnderTest) -> dict[str, object]:
    """Return the input for the ``identity`` program in the node image. It contains passwords."""
    secrets = cluster.secrets
    keystone, *others = catalog.entries(cluster.topology)
    projects = sorted({service.project for service in _site(cluster).services.values()} - {"", "keystone"})
    return {
        "url": keystone.internal,
        "admin": {"password": secrets.admin_password},
        "region": REGION,
        "projects": ["service", DEMO_PROJECT],
        "roles": ["service", "member", "admin"],
        "users": [
            *(
                {"name": each, "password": secrets.service_password(each), "project": "service", "role": "admin"}
                for each in projects
            ),
            {"name": DEMO_USER, "password": secrets.demo_password, "project": DEMO_PROJECT, "role": "member"},
        ],
        "services": [
            {"name": each.name, "type": each.type, "url": each.internal, "public": each.public} for each in others
        ],
    }


def _make_databases(cluster: ClusterUnderTest, node: str, timeout: float = 30.0) -> None:
    """Run the rendered SQL script on *node*, retrying for *timeout* seconds while Galera is not ready.

    On an overloaded host, Galera can briefly lose its Primary Component. The statements are safe to repeat.
    """
    deadline = time.monotonic() + timeout
    while True:
        result = cluster.exec(node, ["sh", "-c", f"mariadb < {ACCOUNTS}"], timeout=60, check=False)
        if not result.rc:
            return
        if NOT_READY not in result.err or time.monotonic() > deadline:
            # Report only the last line. The lines above it quote the statement, which may contain a password.
            output = (result.err.strip().splitlines() or [f"exit code {result.rc}"])[-1]
            raise Failed(f"node {node}: cannot create the databases: {output}")
        time.sleep(0.5)


def _await_database(cluster: ClusterUnderTest, node: str, timeout: float = 30.0) -> None:
    """Wait until the database is reachable through the HAProxy on *node*."""
    script = (
        "import pymysql, configparser, urllib.parse as u\n"
        "c = configparser.RawConfigParser(strict=False); c.read('/etc/keystone/keystone.conf.d/60-quorate.conf')\n"
        "p = u.urlsplit(c['database']['connection'])\n"
        "ca = dict(u.parse_qsl(p.query)).get('ssl_ca')\n"
        f"pymysql.connect(host='127.0.0.1', port={DATABASE_PORT}, user=p.username, password=p.password,\n"
        "                database='keystone', connect_timeout=2, read_timeout=2,\n"
        "                ssl=ca and {'ca': ca}, ssl_disabled=not ca).ping()\n"
    )
    deadline = time.monotonic() + timeout
    while True:
        result = cluster.exec(node, ["python3", "-"], stdin=script, timeout=15, check=False)
        if result.rc == 0:
            return
        if time.monotonic() > deadline:
            output = (result.err.strip().splitlines() or ["(no output)"])[-1]
            raise Failed(
                f"node {node}: no database answers at 127.0.0.1:{DATABASE_PORT} after {timeout:.0f} s: {output}"
            )
        time.sleep(0.5)


def ensure_amqp_user(cluster: ClusterUnderTest, node: str) -> bool:
    """Create or update the services' AMQP user and delete ``guest``. Return whether the user was missing."""
    password = cluster.secrets.amqp_password
    known = cluster.exec(node, ["rabbitmqctl", "-q", "--formatter", "json", "list_users"]).out
    users = {entry["user"] for entry in json.loads(known)}
    verb = "change_password" if AMQP_USER in users else "add_user"
    # Pass no further argument: RabbitMQ 4 would take it as the password.
    cluster.exec(node, ["rabbitmqctl", verb, AMQP_USER], stdin=f"{password}\n")
    cluster.exec(node, ["rabbitmqctl", "-q", "set_permissions", AMQP_USER, ".*", ".*", ".*"])
    if "guest" in users:
        cluster.exec(node, ["rabbitmqctl", "-q", "delete_user", "guest"])
    return AMQP_USER not in users


def _nova_schemas(cluster: ClusterUnderTest, node: str) -> None:
    def manage(*argv: str, good: tuple[int, ...] = (0,)) -> str:
        result = cluster.exec(node, ["nova-manage", *argv], user="nova", timeout=_MIGRATION_TIMEOUT, check=False)
        if result.rc not in good:
            output = (result.err.strip() or result.out.strip())[-600:]
            raise Failed(f"node {node}: `nova-manage {' '.join(argv)}` exited with code {result.rc}: {output}")
        return result.out

    manage("api_db", "sync")
    # Nova fills these URL templates from nova.conf, which keeps passwords off the command line.
    cell0 = "{scheme}://{username}:{password}@{hostname}:{port}/nova_cell0?{query}"
    manage("cell_v2", "map_cell0", "--database_connection", cell0)
    each = "{{username{0}}}:{{password{0}}}@{{hostname{0}}}:{{port{0}}}"
    brokers = ",".join(each.format(number) for number in range(1, len(cluster.nodes) + 1))
    if " cell1 " not in manage("cell_v2", "list_cells"):
        manage(
            *("cell_v2", "create_cell", "--name", "cell1"),
            *("--database_connection", "{scheme}://{username}:{password}@{hostname}:{port}/{path}?{query}"),
            *("--transport-url", "{scheme}://" + brokers + "/"),
        )
    manage("db", "sync")
