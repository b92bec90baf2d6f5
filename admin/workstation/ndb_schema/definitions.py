"""Write the parts of the schema model in MySQL's syntax."""

from __future__ import annotations

from quorate.admin.workstation.ndb_schema.connection import literal, quoted
from quorate.admin.workstation.ndb_schema.schema import Check, Column, ForeignKey, Key, KeyKind, KeyPart, Table


def create_table(table: Table) -> str:
    """Return the CREATE TABLE statement, with one definition per line."""
    columns = {column.name: column_definition(table, column) for column in table.columns}
    for check in table.checks:
        if check.column in columns:
            columns[check.column] += f" {_check_definition(check)}"
    definitions = [
        *columns.values(),
        *map(key_definition, table.keys),
        *map(foreign_key_definition, table.foreign_keys),
        *(_check_definition(check) for check in table.checks if check.column not in columns),
    ]
    options = [f"ENGINE={table.engine}", f"COLLATE={table.collation}", *table.options]
    if table.comment:
        options.append(f"COMMENT={literal(table.comment)}")
    if table.partitions:
        options.append(f"PARTITION BY {table.partitions} ({table.partition_columns})")
        if table.partition_count > 1:
            options.append(f"PARTITIONS {table.partition_count}")
    body = ",\n  ".join(definitions)
    return f"CREATE TABLE {quoted(table.database, table.name)} (\n  {body}\n) {' '.join(options)};"


def column_definition(table: Table, column: Column) -> str:
    """Return *column* as it appears in CREATE TABLE or after MODIFY COLUMN."""
    words = [quoted(column.name), column.sql_type]
    if column.collation not in ("", table.collation):
        words.append(f"CHARACTER SET {column.charset} COLLATE {column.collation}")
    if column.generated:
        words.append(f"AS ({column.expression}) {column.generated}")
    if not column.nullable:
        words.append("NOT NULL")
    elif not column.generated:
        words.append("NULL")
    if column.default:
        words.append(f"DEFAULT {column.default}")
    if column.auto_increment:
        words.append("AUTO_INCREMENT")
    return " ".join([*words, *column.attributes])


def key_definition(key: Key) -> str:
    """Return *key* as it appears in CREATE TABLE or after ADD."""
    words = ["KEY" if key.kind is KeyKind.INDEX else f"{key.kind.name} KEY"]
    if key.kind is not KeyKind.PRIMARY:
        words.append(quoted(key.name))
    words.append(f"({', '.join(map(_key_part, key.parts))})")
    if key.hashed:
        words.append("USING HASH")
    if key.comment:
        words.append(f"COMMENT {literal(key.comment)}")
    if key.invisible:
        words.append("INVISIBLE")
    return " ".join(words)


def foreign_key_definition(key: ForeignKey) -> str:
    """Return *key* as it appears in CREATE TABLE or after ADD."""
    words = [
        f"CONSTRAINT {quoted(key.name)} FOREIGN KEY ({', '.join(map(quoted, key.columns))})",
        f"REFERENCES {quoted(key.parent_database, key.parent)} ({', '.join(map(quoted, key.parent_columns))})",
    ]
    for event, action in (("DELETE", key.on_delete), ("UPDATE", key.on_update)):
        if action:
            words.append(f"ON {event} {action}")
    return " ".join(words)


def _key_part(part: KeyPart) -> str:
    text = quoted(part.column) or f"({part.expression})"
    if part.prefix:
        text += f"({part.prefix})"
    return f"{text} DESC" if part.descending else text


def _check_definition(check: Check) -> str:
    name = f"CONSTRAINT {quoted(check.name)} " if check.name else ""
    return f"{name}CHECK ({check.expression}){'' if check.enforced else ' NOT ENFORCED'}"
