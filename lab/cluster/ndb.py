"""The services' tables in MySQL Cluster: made by the services themselves in a plain server, converted, and loaded.

The services' own migrations do not run on NDB as they are, and need not: what they leave behind is a schema with some
rows, which `quorate.lib.admin.ndb_schema` brings to NDB with the smallest changes (docs/ndb.md).
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorate.lab.cluster.config import DATABASE_PORT
from quorate.lib.errors import Failed

if TYPE_CHECKING:
    from quorate.lab.cluster.lab import Lab
    from quorate.lib.admin.ndb_schema.convert import Conversion

SOCKET = "/run/mysqld/mysqld.sock"
_FOLDER = "/var/lib/quorate-plain"
_SOCKET = "/run/mysqld/plain.sock"
_LOAD = 900.0
"""Seconds for one database to be loaded: each table of NDB takes a part of a second on every data node."""

_START = f"""\
set -eu
rm -rf {_FOLDER}
mariadb-install-db --no-defaults --user=mysql --datadir={_FOLDER} --auth-root-authentication-method=socket \\
  --skip-test-db >/dev/null
setsid mariadbd --no-defaults --user=mysql --datadir={_FOLDER} --socket={_SOCKET} --pid-file={_FOLDER}/pid \\
  --bind-address=127.0.0.1 --port={DATABASE_PORT} --innodb-flush-log-at-trx-commit=0 </dev/null >{_FOLDER}/log 2>&1 &
for turn in $(seq 300); do
  if mariadb --socket={_SOCKET} --execute='SELECT 1' >/dev/null 2>&1; then exit 0; fi
  sleep 0.2
done
tail -n 5 {_FOLDER}/log >&2
exit 1
"""
_STOP = f"""\
if [ -e {_FOLDER}/pid ]; then
  pid=$(cat {_FOLDER}/pid)
  kill "$pid" 2>/dev/null || true
  for turn in $(seq 150); do kill -0 "$pid" 2>/dev/null || break; sleep 0.2; done
  ! kill -0 "$pid" 2>/dev/null || kill -KILL "$pid"
fi
rm -rf {_FOLDER}
"""
# A server that has found its data nodes again takes no writes until it has compared its tables with theirs.
_SERVES = "DELETE FROM quorate.receipts WHERE id = 'nobody has this.'; SHOW STATUS LIKE 'Ndb_number_of%data_nodes'"


@dataclass(frozen=True)
class Tables:
    """One database as NDB takes it: its *conversion*, and the statements that insert its *rows*."""

    conversion: Conversion
    rows: str


@contextmanager
def plain_server(lab: Lab, node: str) -> Iterator[Callable[[str], None]]:
    """A MariaDB with InnoDB on *node*, where the services there look for their database; gone afterwards.

    Gives what runs statements on it. The lab's haproxy must not run yet: it has the same port.
    """

    def run(statements: str) -> None:
        lab.exec(node, ["mariadb", f"--socket={_SOCKET}", "--batch"], stdin=statements, timeout=60)

    lab.exec(node, ["sh", "-c", _START], timeout=180)
    try:
        yield run
    finally:
        lab.exec(node, ["sh", "-c", _STOP], timeout=60)


def read(lab: Lab, node: str, database: str) -> Tables:
    """*database* of the plain server on *node*, converted. Raises :class:`Failed` for what cannot be."""
    from quorate.lib.admin.ndb_schema.convert import convert
    from quorate.lib.admin.ndb_schema.reading import read_schema
    from quorate.lib.admin.ndb_schema.source import read_source

    dump = ["mariadb-dump", f"--socket={_SOCKET}", "--skip-lock-tables", "--skip-comments"]
    definitions = lab.exec(node, [*dump, "--no-data", database], timeout=120).out
    rows = [*dump, "--no-create-info", "--skip-add-locks", "--skip-disable-keys", "--complete-insert", "--hex-blob"]
    conversion = convert(read_schema(read_source(definitions, f"{database}.sql")), small=True)
    if conversion.refusals:
        raise Failed(f"the database {database} cannot be brought to NDB: {conversion.refusals[0]}")
    return Tables(conversion, lab.exec(node, [*rows, database], timeout=120).out)


def load(lab: Lab, node: str, tables: Mapping[str, Tables]) -> None:
    """Make *tables* and insert their rows, by the SQL node on *node*. The databases must exist and be empty."""
    from quorate.lib.admin.ndb_schema.loading import loadable, portable

    for database, one in tables.items():
        # The header of a dump ends the strict mode, in which no value is cut.
        rows = portable(one.rows).replace("'NO_AUTO_VALUE_ON_ZERO'", "'NO_AUTO_VALUE_ON_ZERO,STRICT_ALL_TABLES'")
        statements = f"{loadable(one.conversion)}\nSET foreign_key_checks = 0;\n{rows}"
        lab.exec(node, ["mariadb", "--batch", database], stdin=statements, timeout=_LOAD)


def health_problems(lab: Lab) -> tuple[str, ...]:
    """Which SQL nodes take no writes or lack a data node. Pacemaker calls all of them started meanwhile."""
    return tuple(f"ndb-sql on {node} {refusal}" for node in lab.nodes if (refusal := _refusal(lab, node)))


def _refusal(lab: Lab, node: str) -> str:
    try:
        said = lab.exec(node, ["mariadb", "--batch", "--skip-column-names"], stdin=_SERVES, timeout=10).out
    except Failed as failure:
        return f"takes no writes ({str(failure).splitlines()[-1]})"
    every, ready = said.split()[1::2]
    return "" if ready == every else f"has {ready} of {every} data nodes"
