"""Create the OpenStack schemas in NDB Cluster.

The services' migrations do not run on NDB. They are run on a temporary InnoDB server instead, and the result is read,
converted by :mod:`quorate.admin.workstation.ndb_schema` and loaded into NDB.
"""

from __future__ import annotations

import secrets
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager

from quorate.admin.workstation.cluster import Cluster, File
from quorate.admin.workstation.deploy import shell
from quorate.admin.workstation.deploy.nodes import machines
from quorate.admin.workstation.deploy.services import accounts
from quorate.admin.workstation.ndb_schema.connection import Connection
from quorate.admin.workstation.ndb_schema.convert import convert
from quorate.admin.workstation.ndb_schema.inspection import inspect
from quorate.admin.workstation.ndb_schema.loading import loadable
from quorate.admin.workstation.ndb_schema.report import refusals
from quorate.lib.errors import Failed

_DATADIR = "/var/lib/quorate-plain"
_SOCKET = f"--socket={_DATADIR}/socket"
_PROGRAMS = f"{_DATADIR}.programs/usr/bin"
_PORT = 3309
_STATEMENTS = "/run/quorate-deploy.sql"
_LOADING = "quorate_loading"
"""A table that exists only during a load. It shows that a load has failed, because DDL cannot be rolled back."""


@contextmanager
def temporary_server(cluster: Cluster, node: str, databases: Collection[str], user: str = "mysql") -> Iterator[str]:
    """Run a temporary MariaDB with the empty *databases* on *node*. Yield its URL, which lacks the database's name."""
    password = secrets.token_hex(16)
    statements = [f"CREATE USER migration IDENTIFIED BY '{password}'"]
    statements += [
        f"CREATE DATABASE {name} CHARACTER SET utf8; GRANT ALL ON {name}.* TO migration" for name in databases
    ]
    start = shell.command("temporary_database", "start", _DATADIR, str(_PORT), user)
    machines.run_to_completion(cluster, node, start, "starting a temporary MariaDB")
    try:
        accounts.sql(cluster, node, ";".join(statements), _SOCKET, client=f"{_PROGRAMS}/mariadb")
        yield f"mysql+pymysql://migration:{password}@127.0.0.1:{_PORT}/"
    finally:
        shell.run(cluster.remote, node, "temporary_database", "stop", _DATADIR)


def read(cluster: Cluster, node: str, database: str) -> str:
    """Return a script that creates and fills the temporary server's *database* in NDB. Raises Failed."""
    client = f"{_PROGRAMS}/mariadb"
    connection = Connection(lambda sql: accounts.sql(cluster, node, sql, _SOCKET, client=client), database)
    conversion = convert(inspect(connection), connection, small=True)
    if conversion.refusals:
        raise Failed(f"a database cannot be converted to NDB: {next(refusals(database, conversion.refusals))}")
    return loadable(conversion.after, connection)


def has_tables(cluster: Cluster, node: str, database: str) -> bool:
    """Return whether *database* has a table in the SQL node on *node*. Raises Failed if it is partly loaded."""
    tables = accounts.sql(cluster, node, f"SHOW TABLES FROM {database}").split()
    if _LOADING in tables:
        raise Failed(
            f"an earlier deployment did not finish loading the database {database}, "
            f"which still has the table {_LOADING}. If no service has used that database, "
            f"run `mariadb -e 'DROP DATABASE {database}'` on {node}, and deploy again. "
            "If you have completed it yourself, drop only that table"
        )
    return bool(tables)


def load(cluster: Cluster, node: str, tables: Mapping[str, str]) -> None:
    """Run the scripts of :func:`read` through the SQL node on *node*. The databases must exist and be empty."""
    for database, sql in tables.items():
        statements = f"CREATE TABLE {_LOADING} (id INT PRIMARY KEY) ENGINE=NDB;\n{sql}\nDROP TABLE {_LOADING};\n"
        cluster.put(node, [File(_STATEMENTS, statements.encode(), mode=0o600)])
        script = f'exec <{_STATEMENTS}; rm {_STATEMENTS}; exec mariadb "$@"'
        command = ["sh", "-c", script, "sh", *accounts.CLIENT_OPTIONS, database]
        machines.run_to_completion(cluster, node, command, f"loading {database} into NDB")
