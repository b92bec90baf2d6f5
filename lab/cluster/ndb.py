"""Create the OpenStack schemas in NDB Cluster, and check its SQL nodes.

The services' migrations do not run on NDB. They are run on a temporary InnoDB server instead, and the result is dumped,
converted by :mod:`quorate.admin.ndb_schema` and loaded into NDB.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorate.lab.cluster.config import DATABASE_PORT
from quorate.lib.errors import Failed

if TYPE_CHECKING:
    from quorate.admin.ndb_schema.convert import Conversion
    from quorate.lab.cluster.under_test import ClusterUnderTest

SOCKET = "/run/mysqld/mysqld.sock"
_DATADIR = "/var/lib/quorate-plain"
_SOCKET = "/run/mysqld/plain.sock"
_LOAD_TIMEOUT = 900.0
"""Seconds to load one database. Each NDB table takes a fraction of a second on every data node."""

_START = f"""\
set -eu
rm -rf {_DATADIR}
mariadb-install-db --no-defaults --user=mysql --datadir={_DATADIR} --auth-root-authentication-method=socket \\
  --skip-test-db >/dev/null
setsid mariadbd --no-defaults --user=mysql --datadir={_DATADIR} --socket={_SOCKET} --pid-file={_DATADIR}/pid \\
  --bind-address=127.0.0.1 --port={DATABASE_PORT} --innodb-flush-log-at-trx-commit=0 </dev/null >{_DATADIR}/log 2>&1 &
for attempt in $(seq 300); do
  if mariadb --socket={_SOCKET} --execute='SELECT 1' >/dev/null 2>&1; then exit 0; fi
  sleep 0.2
done
tail -n 5 {_DATADIR}/log >&2
exit 1
"""
_STOP = f"""\
if [ -e {_DATADIR}/pid ]; then
  pid=$(cat {_DATADIR}/pid)
  kill "$pid" 2>/dev/null || true
  for attempt in $(seq 150); do kill -0 "$pid" 2>/dev/null || break; sleep 0.2; done
  ! kill -0 "$pid" 2>/dev/null || kill -KILL "$pid"
fi
rm -rf {_DATADIR}
"""
# After reconnecting to the data nodes, an SQL node rejects writes until schema synchronization completes.
_WRITE_CHECK = "DELETE FROM quorate.receipts WHERE id = 'nobody has this.'; SHOW STATUS LIKE 'Ndb_number_of%data_nodes'"


@dataclass(frozen=True)
class Tables:
    """A database ready for NDB: the schema *conversion*, and the INSERT statements for its *rows*."""

    conversion: Conversion
    rows: str


@contextmanager
def temporary_server(cluster: ClusterUnderTest, node: str) -> Iterator[Callable[[str], None]]:
    """Run a temporary MariaDB on *node*, and yield a function that executes SQL on it.

    It listens on the port that the services are configured with, so HAProxy must not be running yet.
    """

    def run(statements: str) -> None:
        cluster.exec(node, ["mariadb", f"--socket={_SOCKET}", "--batch"], stdin=statements, timeout=60)

    cluster.exec(node, ["sh", "-c", _START], timeout=180)
    try:
        yield run
    finally:
        cluster.exec(node, ["sh", "-c", _STOP], timeout=60)


def read(cluster: ClusterUnderTest, node: str, database: str) -> Tables:
    """Dump *database* from the temporary server and convert it. Raises Failed if it cannot be converted."""
    from quorate.admin.ndb_schema.convert import convert
    from quorate.admin.ndb_schema.reading import read_schema
    from quorate.admin.ndb_schema.source import read_source

    dump = ["mariadb-dump", f"--socket={_SOCKET}", "--skip-lock-tables", "--skip-comments"]
    definitions = cluster.exec(node, [*dump, "--no-data", database], timeout=120).out
    rows = [*dump, "--no-create-info", "--skip-add-locks", "--skip-disable-keys", "--complete-insert", "--hex-blob"]
    conversion = convert(read_schema(read_source(definitions, f"{database}.sql")), small=True)
    if conversion.refusals:
        raise Failed(f"the database {database} cannot be converted to NDB: {conversion.refusals[0]}")
    return Tables(conversion, cluster.exec(node, [*rows, database], timeout=120).out)


def load(cluster: ClusterUnderTest, node: str, tables: Mapping[str, Tables]) -> None:
    """Create and fill *tables* through the SQL node on *node*. The databases must exist and be empty."""
    from quorate.admin.ndb_schema.loading import loadable, portable

    for database, dump in tables.items():
        # The dump's header disables strict mode. Keep it on, so that no value is silently truncated.
        rows = portable(dump.rows).replace("'NO_AUTO_VALUE_ON_ZERO'", "'NO_AUTO_VALUE_ON_ZERO,STRICT_ALL_TABLES'")
        statements = f"{loadable(dump.conversion)}\nSET foreign_key_checks = 0;\n{rows}"
        cluster.exec(node, ["mariadb", "--batch", database], stdin=statements, timeout=_LOAD_TIMEOUT)


def health_problems(cluster: ClusterUnderTest) -> tuple[str, ...]:
    """Describe the SQL nodes that reject writes or miss a data node, which Pacemaker still shows as started."""
    return tuple(
        f"ndb-sql on {node} {problem}" for node in cluster.nodes if (problem := _sql_node_problem(cluster, node))
    )


def _sql_node_problem(cluster: ClusterUnderTest, node: str) -> str:
    try:
        output = cluster.exec(node, ["mariadb", "--batch", "--skip-column-names"], stdin=_WRITE_CHECK, timeout=10).out
    except Failed as failure:
        return f"rejects writes ({str(failure).splitlines()[-1]})"
    total, ready = output.split()[1::2]
    return "" if ready == total else f"has {ready} of {total} data nodes"
