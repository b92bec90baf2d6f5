"""Create the OpenStack schemas in NDB Cluster.

The services' migrations do not run on NDB. They are run on a temporary InnoDB server instead, and the result is dumped,
converted by :mod:`quorate.admin.workstation.ndb_schema` and loaded into NDB.
"""

from __future__ import annotations

import secrets
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass

from quorate.admin.workstation.cluster import Cluster, File
from quorate.admin.workstation.deploy import accounts, machines, shell
from quorate.admin.workstation.ndb_schema.convert import Conversion, convert
from quorate.admin.workstation.ndb_schema.loading import loadable, portable
from quorate.admin.workstation.ndb_schema.reading import read_schema
from quorate.admin.workstation.ndb_schema.source import read_source
from quorate.lib.errors import Failed

_DATADIR = "/var/lib/quorate-plain"
_SOCKET = f"--socket={_DATADIR}/socket"
_PROGRAMS = f"{_DATADIR}.programs/usr/bin"
_PORT = 3309
_STATEMENTS = "/run/quorate-deploy.sql"
_LOADING = "quorate_loading"
"""A table that exists only during a load. It shows that a load has failed, because DDL cannot be rolled back."""


@dataclass(frozen=True)
class Tables:
    """A database ready for NDB: the schema *conversion*, and the INSERT statements for its *rows*."""

    conversion: Conversion
    rows: str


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


def read(cluster: Cluster, node: str, database: str) -> Tables:
    """Dump *database* from the temporary server and convert it. Raises Failed if it cannot be converted."""
    dump = [f"{_PROGRAMS}/mariadb-dump", _SOCKET, "--skip-lock-tables", "--skip-comments"]
    definitions = cluster.exec(node, [*dump, "--no-data", database], timeout=120).out
    rows = [*dump, "--no-create-info", "--skip-add-locks", "--skip-disable-keys", "--complete-insert", "--hex-blob"]
    conversion = convert(read_schema(read_source(definitions, f"{database}.sql")), small=True)
    if conversion.refusals:
        raise Failed(f"the database {database} cannot be converted to NDB: {conversion.refusals[0]}")
    return Tables(conversion, cluster.exec(node, [*rows, database], timeout=120).out)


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


def load(cluster: Cluster, node: str, tables: Mapping[str, Tables]) -> None:
    """Create and fill *tables* through the SQL node on *node*. The databases must exist and be empty."""
    for database, dump in tables.items():
        # The dump's header disables strict mode. Keep it on, so that no value is silently truncated.
        rows = portable(dump.rows).replace("'NO_AUTO_VALUE_ON_ZERO'", "'NO_AUTO_VALUE_ON_ZERO,STRICT_ALL_TABLES'")
        statements = (
            f"CREATE TABLE {_LOADING} (id INT PRIMARY KEY) ENGINE=NDB;\n{loadable(dump.conversion)}\n"
            f"SET foreign_key_checks = 0;\n{rows}\nDROP TABLE {_LOADING};\n"
        )
        cluster.put(node, [File(_STATEMENTS, statements.encode(), mode=0o600)])
        script = f'exec <{_STATEMENTS}; rm {_STATEMENTS}; exec mariadb --batch "$1"'
        machines.run_to_completion(cluster, node, ["sh", "-c", script, "sh", database], f"loading {database} into NDB")
