"""What the services need before they can serve: databases, schemas, the AMQP user, users and endpoints.

Idempotent. Passwords travel by standard input or, where a tool knows no other way, by its environment; never on
a command line.
"""

from __future__ import annotations

import ipaddress
import json
import time
from collections.abc import Collection, Mapping
from concurrent.futures import ThreadPoolExecutor

from quorate.lab.cluster import ndb
from quorate.lab.cluster.config import AMQP_USER, CHECK_USER, DATABASE_PORT, KEYSTONE_URL, NOVA_URL, REGION
from quorate.lab.cluster.lab import Lab
from quorate.lab.progress import Progress
from quorate.lib.admin.ndb_schema import durable
from quorate.lib.errors import Failed

STATEFUL = ("galera", "ndb-mgmd", "ndb-data", "ndb-sql", "rabbitmq")
"""The services that must run before the others' data can be made."""

DATABASES = ("keystone", "nova", "nova_api", "nova_cell0")

DEMO_USER = "demo"
DEMO_PROJECT = "demo"

NOT_READY = "ERROR 1047 "
"""What the client says for a server outside the primary component."""

SCHEMA = 300.0
"""Seconds for one schema to be made."""


def tables(lab: Lab, services: Collection[str], progress: Progress) -> dict[str, ndb.Tables]:
    """What *services* want to find in a MySQL Cluster, by database, before anything of it runs; nothing without one."""
    if "ndb-sql" not in services:
        return {}
    node = lab.nodes[0]
    with ndb.plain_server(lab, node) as run:
        run(sql(lab))
        _schemas(lab, node, services, progress)
        with progress.step("converting the tables for NDB"):
            made = {name: ndb.read(lab, node, name) for name in DATABASES}
    changes = sum(len(one.conversion.changes) for one in made.values())
    progress.note(
        f"{sum(len(one.conversion.schema.tables) for one in made.values())} tables, {changes} changes for NDB"
    )
    return made


def databases(
    lab: Lab, services: Collection[str], progress: Progress, loaded: Mapping[str, ndb.Tables] | None = None
) -> None:
    """What *services* need: databases with their users and schemas, and the AMQP user.

    Those of :data:`STATEFUL` among them must run on the first node. *loaded* is what :func:`tables` gave.
    """
    node = lab.nodes[0]
    # They reach it through the front end, which a lab without them may lack.
    asking = {"keystone", "nova-api"} & set(services)
    if "ndb-sql" in services:
        with progress.step("databases and users"):
            statements = sql(lab) + durable.installation(("keystone", "nova"))
            for each in lab.nodes:  # a user is known to its own server alone, and then stays when the cluster is new
                lab.exec(each, ["mariadb", "--batch"], stdin=statements, timeout=120)
            if asking:
                _await_database(lab, node)
        with progress.step("loading the tables into NDB"):
            ndb.load(lab, node, loaded or {})
    if "galera" in services:
        with progress.step("databases and users"):
            _make_databases(lab, node)
            if asking:
                _await_database(lab, node)
    # The brokers' user is made beside the schemas: both are one processor's work.
    with ThreadPoolExecutor(1) as beside:
        user = beside.submit(amqp_user, lab, node) if "rabbitmq" in services else None
        if "galera" in services:
            _schemas(lab, node, services, progress)
        if user is not None:
            with progress.step("AMQP user"):
                user.result()


def _schemas(lab: Lab, node: str, services: Collection[str], progress: Progress) -> None:
    if "keystone" in services:
        with progress.step("keystone's schema"):
            lab.exec(node, ["keystone-manage", "db_sync"], user="keystone", timeout=SCHEMA)
            lab.exec(
                node,
                [
                    *("keystone-manage", "bootstrap"),
                    *("--bootstrap-admin-url", KEYSTONE_URL),
                    *("--bootstrap-internal-url", KEYSTONE_URL),
                    *("--bootstrap-public-url", KEYSTONE_URL),
                    *("--bootstrap-region-id", REGION),
                ],
                user="keystone",
                env={"OS_BOOTSTRAP_PASSWORD": lab.secrets.admin_password},
                timeout=SCHEMA,
            )
    if "nova-api" in services:
        with progress.step("nova's schemas"):
            _nova_schemas(lab, node)


def identities(lab: Lab, progress: Progress) -> None:
    """The services' and the demo user, their projects and roles, and nova's endpoint. Needs a running keystone."""
    with progress.step("users and endpoints"):
        lab.exec(
            lab.nodes[0],
            ["/usr/lib/quorate-lab/identity"],
            stdin=json.dumps(identity_document(lab)),
            timeout=120,
        )


def identity_document(lab: Lab) -> dict[str, object]:
    """What the node's ``identity`` program is asked to make sure of."""
    secrets = lab.secrets
    return {
        "url": KEYSTONE_URL,
        "admin": {"password": secrets.admin_password},
        "region": REGION,
        "projects": ["service", DEMO_PROJECT],
        "roles": ["service", "member", "admin"],
        "users": [
            {"name": "nova", "password": secrets.nova_password, "project": "service", "role": "admin"},
            {"name": DEMO_USER, "password": secrets.demo_password, "project": DEMO_PROJECT, "role": "member"},
        ],
        "services": [{"name": "nova", "type": "compute", "url": NOVA_URL}],
    }


def sql(lab: Lab) -> str:
    """The statements that make the databases and their users, with the users' current passwords."""
    secrets = lab.secrets
    network = ipaddress.ip_network(lab.layout.subnet)
    check = f"'{CHECK_USER}'@'{network.network_address}/{network.netmask}'"
    statements = [f"CREATE DATABASE IF NOT EXISTS {name} CHARACTER SET utf8" for name in DATABASES]
    for user, password, owned in (
        ("keystone", secrets.keystone_db_password, ("keystone",)),
        ("nova", secrets.nova_db_password, ("nova", "nova_api", "nova_cell0")),
    ):
        statements += [
            f"CREATE USER IF NOT EXISTS '{user}'@'%' IDENTIFIED BY '{password}'",
            f"ALTER USER '{user}'@'%' IDENTIFIED BY '{password}'",
            *(f"GRANT ALL ON {database}.* TO '{user}'@'%'" for database in owned),
        ]
    # Asks each node whether it is Synced. No password, and no privilege either.
    statements.append(f"CREATE USER IF NOT EXISTS {check}")
    return "".join(f"{statement};\n" for statement in statements)


def _make_databases(lab: Lab, node: str, patience: float = 30.0) -> None:
    """As :func:`sql` says, when Galera on *node* takes queries.

    On a machine with too much to do its members lose sight of each other for a moment, and answer every query with
    this error until they have found each other again. Whatever had been done before it is left as it is.
    """
    until = time.monotonic() + patience
    while True:
        made = lab.exec(node, ["mariadb", "--batch"], stdin=sql(lab), timeout=60, check=False)
        if not made.rc:
            return
        if NOT_READY not in made.err or time.monotonic() > until:
            # Its last line alone: above it stands the statement, which may have a password in it.
            said = (made.err.strip().splitlines() or [f"exit code {made.rc}"])[-1]
            raise Failed(f"node {node}: the databases cannot be made: {said}")
        time.sleep(0.5)


def _await_database(lab: Lab, node: str, deadline: float = 30.0) -> None:
    """Until the haproxy of *node* has seen that a database is Synced."""
    probe = (
        "import pymysql, configparser, urllib.parse as u\n"
        "c = configparser.RawConfigParser(strict=False); c.read('/etc/keystone/keystone.conf')\n"
        "p = u.urlsplit(c['database']['connection'])\n"
        f"pymysql.connect(host='127.0.0.1', port={DATABASE_PORT}, user=p.username, password=p.password,\n"
        "                database='keystone', connect_timeout=2, read_timeout=2, ssl_disabled=True).ping()\n"
    )
    until = time.monotonic() + deadline
    while True:
        result = lab.exec(node, ["python3", "-"], stdin=probe, timeout=15, check=False)
        if result.rc == 0:
            return
        if time.monotonic() > until:
            said = (result.err.strip().splitlines() or ["(silent)"])[-1]
            raise Failed(
                f"node {node}: no database answers at 127.0.0.1:{DATABASE_PORT} after {deadline:.0f} s: {said}"
            )
        time.sleep(0.5)


def amqp_user(lab: Lab, node: str) -> bool:
    """The services' user with its current password; the user that every fresh broker is born with goes.

    Whether it had to be made.
    """
    password = lab.secrets.amqp_password
    known = lab.exec(node, ["rabbitmqctl", "-q", "--formatter", "json", "list_users"]).out
    users = {entry["user"] for entry in json.loads(known)}
    verb = "change_password" if AMQP_USER in users else "add_user"
    # With one argument more, RabbitMQ 4 would take it for the password.
    lab.exec(node, ["rabbitmqctl", verb, AMQP_USER], stdin=f"{password}\n")
    lab.exec(node, ["rabbitmqctl", "-q", "set_permissions", AMQP_USER, ".*", ".*", ".*"])
    if "guest" in users:
        lab.exec(node, ["rabbitmqctl", "-q", "delete_user", "guest"])
    return AMQP_USER not in users


def _nova_schemas(lab: Lab, node: str) -> None:
    def manage(*argv: str, good: tuple[int, ...] = (0,)) -> str:
        result = lab.exec(node, ["nova-manage", *argv], user="nova", timeout=SCHEMA, check=False)
        if result.rc not in good:
            said = (result.err.strip() or result.out.strip())[-600:]
            raise Failed(f"node {node}: `nova-manage {' '.join(argv)}` ended with {result.rc}: {said}")
        return result.out

    manage("api_db", "sync")
    # Templates: the connections come from nova.conf, so that no password is a command's argument.
    cell0 = "{scheme}://{username}:{password}@{hostname}:{port}/nova_cell0?{query}"
    manage("cell_v2", "map_cell0", "--database_connection", cell0)
    each = "{{username{0}}}:{{password{0}}}@{{hostname{0}}}:{{port{0}}}"
    rabbits = ",".join(each.format(number) for number in range(1, len(lab.nodes) + 1))
    if " cell1 " not in manage("cell_v2", "list_cells"):
        manage(
            *("cell_v2", "create_cell", "--name", "cell1"),
            *("--database_connection", "{scheme}://{username}:{password}@{hostname}:{port}/{path}?{query}"),
            *("--transport-url", "{scheme}://" + rabbits + "/"),
        )
    manage("db", "sync")
