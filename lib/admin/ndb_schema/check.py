"""What NDB will not take of a schema: every table is judged as it would be with ``ENGINE=NDB``."""

from __future__ import annotations

from collections.abc import Iterator

from quorate.lib.admin.ndb_schema import rules
from quorate.lib.admin.ndb_schema.collations import unknown
from quorate.lib.admin.ndb_schema.engines import is_ndb, stays_outside
from quorate.lib.admin.ndb_schema.rules import Finding, Rule
from quorate.lib.admin.ndb_schema.schema import Column, ForeignKey, Generated, Key, KeyKind, KeyPart, Schema, Table
from quorate.lib.admin.ndb_schema.sizes import (
    FIXED_LIMIT,
    KEY_LIMIT,
    OUTSIDE,
    ROW_LIMIT,
    SIZED,
    characters,
    column_size,
    fixed_offset,
    key_size,
    row_size,
)

MAX_COLUMNS = 512
MAX_KEYS = 64
MAX_PARTS = 16
MAX_NAME = 64
MAX_BITS = 4096
MAX_JSON = 3


def check(schema: Schema) -> tuple[Finding, ...]:
    """Every finding, in the order of the file's lines."""
    found = [finding for table in schema.tables for finding in _table(schema, table)]
    for dropped in schema.dropped:
        spare = f"; the equal index {dropped.spare!r} does not help, as it does with InnoDB" if dropped.spare else ""
        reason = f"foreign key {dropped.foreign_key!r} has this index{spare}"
        found.append(Finding(rules.FK_INDEX_DROPPED, dropped.table, dropped.index, dropped.line, reason))
    for savepoint in schema.savepoints:
        reason = f"`{savepoint.words}`: NDB has no savepoints"
        found.append(Finding(rules.SAVEPOINT, "", "", savepoint.line, reason))
    found += _check_names(schema)
    found += _collations(schema)
    return tuple(sorted(found, key=lambda finding: finding.line))


def blobs(table: Table) -> tuple[Column, ...]:
    """The columns that NDB keeps in a table of their own."""
    return tuple(column for column in table.columns if column.kind in OUTSIDE and not _virtual(column))


def prefix_of(table: Table, part: KeyPart) -> Column | None:
    """The column of which *part* takes only the first characters; None if it takes all of it."""
    column = table.column(part.column)
    if part.prefix is None or column is None:
        return None
    return column if column.kind in OUTSIDE or part.prefix < characters(column) else None


def _virtual(column: Column) -> bool:
    return column.generated is Generated.VIRTUAL


def _table(schema: Schema, table: Table) -> Iterator[Finding]:
    def finding(rule: Rule, reason: str, about: str = "", line: int = table.line) -> Finding:
        return Finding(rule, table.title, about, line, reason)

    names = [("table", table.name, table.line), ("database", table.database, table.line)]
    names += [("column", column.name, column.line) for column in table.columns]
    names += [("key", key.name, key.line) for key in table.keys]
    names += [("foreign key", foreign_key.name, foreign_key.line) for foreign_key in table.foreign_keys]
    for what, name, line in names:
        if len(name) > MAX_NAME:
            yield finding(rules.NAME_LENGTH, f"the {what}'s name has {len(name)} characters", name, line)
    if table.temporary:
        if table.engine and not is_ndb(table.engine):
            yield finding(
                rules.OTHER_ENGINE,
                f"a temporary table of {table.engine}: refused (3161) where disabled_storage_engines has that engine",
            )
        else:
            yield finding(rules.TEMPORARY, "NDB has no temporary tables")
        return
    if stays_outside(table):
        yield finding(rules.OTHER_ENGINE, f"{table.engine} is kept on the node that it was made on")
    else:
        yield from _size(table)
        yield from _columns(table)
        for key in table.keys:
            yield from _key(table, key)
    for foreign_key in table.foreign_keys:
        yield from _foreign_key(schema, table, foreign_key)


def _collations(schema: Schema) -> Iterator[Finding]:
    makers = {id(table.create): table.title for table in schema.tables}
    for statement in schema.source.statements:
        if statement.words(1)[0] in ("CREATE", "ALTER", "SET"):
            for token in unknown(statement):
                title, line = makers.get(id(statement), ""), schema.source.line(token.start)
                yield Finding(rules.COLLATION, title, token.text, line, "MySQL does not know it")


def _check_names(schema: Schema) -> Iterator[Finding]:
    """MariaDB counts the names of CHECKs in each table, MySQL in each database."""
    taken: dict[tuple[str, str], str] = {}
    for table in schema.tables:
        for one in table.checks:
            other = taken.setdefault((table.database, one.name.lower()), table.name)
            if other != table.name:
                reason = f"table {other!r} has a CHECK of that name, too"
                yield Finding(rules.CHECK_NAME, table.title, one.name, one.line, reason)


def _size(table: Table) -> Iterator[Finding]:
    size = row_size(table)
    if size > ROW_LIMIT:
        widest = max(table.columns, key=column_size)
        reason = f"a row has {size:,} bytes; the widest column, {widest.name!r}, {column_size(widest):,} of them"
        yield Finding(rules.ROW_SIZE, table.title, "", table.line, reason)
    if len(table.columns) > MAX_COLUMNS:
        yield Finding(rules.COLUMNS, table.title, "", table.line, f"it has {len(table.columns)} columns")
    if len(table.keys) > MAX_KEYS:
        yield Finding(rules.KEYS, table.title, "", table.line, f"it has {len(table.keys)} keys")
    offset = fixed_offset(table.columns)
    if offset > FIXED_LIMIT:
        reason = f"its columns of fixed width but the last have {offset:,} bytes"
        yield Finding(rules.FIXED_WIDTH, table.title, "", table.line, reason)
    bits = sum(characters(column) for column in table.columns if column.kind == "BIT")
    if bits > MAX_BITS:
        yield Finding(rules.BIT_WIDTH, table.title, "", table.line, f"its BIT columns have {bits:,} bits")
    documents = sum(column.kind == "JSON" for column in table.columns)
    if documents > MAX_JSON:
        yield Finding(rules.JSON_COLUMNS, table.title, "", table.line, f"it has {documents} JSON columns")
    if table.partitions and "KEY" not in table.partitions.split():
        reason = f"PARTITION BY {table.partitions}"
        yield Finding(rules.PARTITIONS, table.title, "", table.line, reason)


def _columns(table: Table) -> Iterator[Finding]:
    counting = [column for column in table.columns if column.auto_increment]
    for column in table.columns:
        if column.default and column.kind in OUTSIDE:
            reason = f"{column.kind} with a default"
            yield Finding(rules.BLOB_DEFAULT, table.title, column.name, column.line, reason)
    for column in counting:
        keys = [key for key in table.keys if any(part.column.lower() == column.name.lower() for part in key.parts)]
        if len(counting) > 1 or not keys:
            reason = "there is another AUTO_INCREMENT column" if len(counting) > 1 else "no key has this column"
            yield Finding(rules.AUTO_INCREMENT_KEY, table.title, column.name, column.line, reason)
        elif table.primary is None:
            reason = "without a primary key NDB makes a hidden AUTO_INCREMENT one, and there can be only one"
            yield Finding(rules.AUTO_INCREMENT_PRIMARY, table.title, column.name, column.line, reason)


def _key(table: Table, key: Key) -> Iterator[Finding]:
    def finding(rule: Rule, reason: str) -> Finding:
        return Finding(rule, table.title, key.name, key.line, reason)

    if key.kind is KeyKind.FULLTEXT:
        yield finding(rules.FULLTEXT, "MATCH … AGAINST has no index in NDB")
        return
    if key.kind is KeyKind.SPATIAL:
        yield finding(rules.SPATIAL, "NDB has the geometry types, but no index of them")
        return
    size = key_size(table, key)
    if size > KEY_LIMIT:
        prefixes = " (prefix lengths are ignored)" if any(part.prefix for part in key.parts) else ""
        yield finding(rules.KEY_SIZE, f"the whole columns of this {key.kind} have {size:,} bytes{prefixes}")
    if downwards := [part.column for part in key.parts if part.descending]:
        yield finding(rules.KEY_DESCENDING, f"{', '.join(downwards)} of this {key.kind} in descending order")
    if len(key.parts) > MAX_PARTS:
        yield finding(rules.KEY_PARTS, f"this {key.kind} has {len(key.parts)} columns")
    for part in key.parts:
        column = table.column(part.column)
        if column is None:
            yield finding(rules.VIRTUAL_KEY, f"an expression in this {key.kind} is a hidden VIRTUAL column")
        elif _virtual(column):
            yield finding(rules.VIRTUAL_KEY, f"column {column.name!r} of this {key.kind} is VIRTUAL")
        elif key.unique and prefix_of(table, part):
            yield finding(rules.UNIQUE_PREFIX, f"this {key.kind} has {part.prefix} characters of {column.name!r}")
        elif column.kind in OUTSIDE:
            yield finding(rules.KEY_BLOB, f"column {column.name!r} of this {key.kind} is {column.kind}")
        elif column.kind == "BIT":
            yield finding(rules.KEY_BIT, f"column {column.name!r} of this {key.kind} is BIT")
        elif prefix_of(table, part):
            yield finding(rules.INDEX_PREFIX, f"({part.prefix}) of {column.name!r} is ignored: the whole column counts")


def _foreign_key(schema: Schema, table: Table, foreign_key: ForeignKey) -> Iterator[Finding]:
    def finding(rule: Rule, reason: str) -> Finding:
        return Finding(rule, table.title, foreign_key.title, foreign_key.line, reason)

    parent = schema.parent(foreign_key)
    if parent is None:
        yield finding(rules.FK_OUTSIDE, f"its parent {foreign_key.parent!r} is not in this file: see that NDB has it")
    elif _outside(table) != _outside(parent) or is_ndb(table.engine) != is_ndb(parent.engine):
        engines = (
            f"{table.engine or 'no engine named'}, its parent {parent.name!r} {parent.engine or 'no engine named'}"
        )
        yield finding(rules.FK_ENGINE, f"this table has {engines}")
    if _outside(table):
        return
    inside = blobs(table)
    if foreign_key.on_delete == "CASCADE" and inside:
        named = ", ".join(f"{column.name} ({column.kind})" for column in inside)
        yield finding(rules.FK_CASCADE_BLOB, f"ON DELETE CASCADE, and this table has {named}")
    if "SET DEFAULT" in (foreign_key.on_delete, foreign_key.on_update):
        yield finding(rules.FK_SET_DEFAULT, "SET DEFAULT is an action that NDB does not have")
    if parent is None:
        return
    wanted = {column.lower() for column in foreign_key.target(parent)}
    for column, other in differing(table, parent, foreign_key):
        types = f"{column.name!r} is {_type(column)}, {other.name!r} of {parent.name!r} {_type(other)}"
        yield finding(rules.FK_WIDTH, types)
    if wanted == _names(parent.primary) and foreign_key.on_update == "CASCADE":
        yield finding(rules.FK_UPDATE_CASCADE, f"the key of {parent.name!r} that it cascades from is the primary one")
    if not wanted or all(wanted != _names(key) for key in parent.keys if key.unique):
        columns = ", ".join(foreign_key.target(parent))
        yield finding(rules.FK_NOT_UNIQUE, f"({columns}) is no primary or unique key of {parent.name!r}")


def differing(table: Table, parent: Table, foreign_key: ForeignKey) -> tuple[tuple[Column, Column], ...]:
    """The columns of a foreign key that are strings and, unlike InnoDB, NDB does not join: each with the parent's."""
    pairs = zip(foreign_key.columns, foreign_key.target(parent), strict=False)
    joined = [(table.column(name), parent.column(other)) for name, other in pairs]
    return tuple(
        (column, other)
        for column, other in joined
        if column and other and {column.kind, other.kind} <= SIZED and _type(column) != _type(other)
    )


def _type(column: Column) -> str:
    return f"{column.kind}({characters(column)})"


def _outside(table: Table) -> bool:
    return table.temporary or stays_outside(table)


def _names(key: Key | None) -> set[str]:
    return {part.column.lower() for part in key.parts} if key else set()
