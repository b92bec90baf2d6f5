"""Write a script that creates a converted schema, with its rows and stored objects, in an empty MySQL Cluster."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from graphlib import CycleError, TopologicalSorter

from quorate.admin.workstation.ndb_schema.collations import closest_collation
from quorate.admin.workstation.ndb_schema.connection import Connection, decoded, literal, quoted
from quorate.admin.workstation.ndb_schema.definitions import create_table
from quorate.admin.workstation.ndb_schema.schema import Column, Schema, StoredObject, Table
from quorate.admin.workstation.ndb_schema.sizes import BLOBS, STRING_TYPES
from quorate.lib.errors import Failed

# The script's session settings. Unlike a dump's header, they keep strict mode on, so no value is silently truncated.
_SESSION = (
    "SET NAMES utf8mb4;\n"
    "SET foreign_key_checks = 0, time_zone = '+00:00', sql_mode = 'NO_AUTO_VALUE_ON_ZERO,STRICT_ALL_TABLES';"
)
_BINARY_TYPES = BLOBS | {"BINARY", "VARBINARY", "GEOMETRY"}
_INSERT_SIZE = 65536
"""The characters after which a new INSERT begins. NDB limits the number of rows in a transaction."""


def loadable(schema: Schema, connection: Connection) -> str:
    """Return the script for *schema*. It drops no table. Rows and stored objects are read from *connection*."""
    tables = _parents_first(schema.tables)
    statements = [
        _SESSION,
        *(f"CREATE DATABASE IF NOT EXISTS {quoted(new.name)} COLLATE {new.collation};" for new in schema.databases),
        *map(create_table, tables),
        *_inserts(tables, connection),
        *_stored_objects(schema.objects, connection),
        "SET foreign_key_checks = 1;",
    ]
    return "\n".join(statements) + "\n"


def _parents_first(tables: Sequence[Table]) -> list[Table]:
    """Order *tables* so that each follows those that its foreign keys reference.

    For a missing parent, NDB creates a mock table with the columns of the first foreign key that references it.
    A second foreign key to other columns then fails with error 1215.
    """
    indexes = {(table.database, table.name): index for index, table in enumerate(tables)}
    dependencies = {
        child: {indexes.get((key.parent_database, key.parent), child) for key in table.foreign_keys} - {child}
        for child, table in enumerate(tables)
    }
    return [tables[index] for index in _stable_order(dependencies)]


def _stable_order(dependencies: Mapping[int, set[int]]) -> Iterator[int]:
    """Sort topologically, preferring the lowest index.

    Each cycle is broken at its lowest index by removing edges from *dependencies*.
    """
    while True:
        sorter = TopologicalSorter(dependencies)
        try:
            sorter.prepare()
            break
        except CycleError as error:
            cycle = error.args[1]
            dependencies[min(cycle)].difference_update(cycle)
    ready: list[int] = []
    while sorter.is_active():
        first, *ready = sorted([*ready, *sorter.get_ready()])
        sorter.done(first)
        yield first


def _inserts(tables: Sequence[Table], connection: Connection) -> Iterator[str]:
    names = [quoted(table.database, table.name) for table in tables]
    columns = [[column for column in table.columns if not column.generated] for table in tables]
    queries = (
        f"SELECT {', '.join([str(index), *map(_selected, columns[index])])} FROM {name};"
        for index, name in enumerate(names)
    )
    rows: list[list[str]] = [[] for _ in tables]
    for number, *values in connection.rows("\n".join(queries)):
        index = int(number)
        if "NULL" in values:
            raise Failed(f"a value in {tables[index].label} is too large to read; convert a dump without rows")
        rows[index].append(f"({','.join(map(_value, columns[index], values))})")
    for index, name in enumerate(names):
        listed = ", ".join(quoted(column.name) for column in columns[index])
        for batch in _batches(rows[index]):
            yield f"INSERT INTO {name} ({listed}) VALUES\n" + ",\n".join(batch) + ";"


def _batches(rows: list[str]) -> Iterator[list[str]]:
    start = size = 0
    for end, row in enumerate(rows, 1):
        size += len(row)
        if size >= _INSERT_SIZE or end == len(rows):
            yield rows[start:end]
            start = end
            size = 0


def _selected(column: Column) -> str:
    """Select a value as hexadecimal digits, or as "-" if it is NULL. HEX() itself returns NULL if it overflows."""
    name = quoted(column.name)
    # A FLOAT is printed with only six digits, unless it becomes a DOUBLE first.
    value = {"FLOAT": f"{name} + 0e0", "BIT": f"{name} + 0"}.get(column.kind, name)
    return f"IF({name} <=> NULL, '-', HEX(CAST({value} AS BINARY)))"


def _value(column: Column, digits: str) -> str:
    if digits == "-":
        return "NULL"
    if column.kind in _BINARY_TYPES or (column.kind in STRING_TYPES and not column.charset.startswith("utf8")):
        return f"_{column.charset} X'{digits}'"
    return decoded(digits) if column.kind == "BIT" else literal(decoded(digits))


def _stored_objects(objects: Sequence[StoredObject], connection: Connection) -> Iterator[str]:
    """Yield the statements that create the views and stored programs, as the server defines them.

    As in a dump, placeholder views come first, so that a view can refer to a later view.
    """
    for view in objects:
        if view.columns:
            columns = ", ".join(f"1 AS {quoted(name)}" for name in view.columns)
            yield f"CREATE VIEW {quoted(view.database, view.name)} AS SELECT {columns};"
    # The default database comes first, because the script does not know its name and so cannot switch back to it.
    for stored in sorted(objects, key=lambda stored: stored.database):
        use = f"USE {quoted(stored.database)};\n" if stored.database else ""
        (row,) = connection.rows(f"{use}SHOW CREATE {stored.kind} {quoted(stored.name)}")
        mode = ""
        zone = "+00:00"
        if stored.kind == "VIEW":
            _, definition, _, collation = row
            if not stored.database:
                # The server omits the default database itself, but only if the view's DEFINER exists.
                definition = definition.replace(f"{quoted(connection.database)}.", "")
            use += f"DROP VIEW IF EXISTS {quoted(stored.name)};\n"
        elif stored.kind == "EVENT":
            _, mode, zone, definition, _, collation, *_ = row
        else:
            _, mode, definition, _, collation, *_ = row
        # MariaDB's default sql_mode has NO_AUTO_CREATE_USER, which MySQL 8.0 removed.
        mode = ",".join(flag for flag in mode.split(",") if flag != "NO_AUTO_CREATE_USER")
        yield f"{use}SET sql_mode = {literal(mode)}, time_zone = {literal(zone)};"
        yield f"SET collation_connection = {literal(closest_collation(collation))};"
        yield f"DELIMITER ;;\n{definition}\n;;\nDELIMITER ;"
