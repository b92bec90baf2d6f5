"""Check every table of a schema against NDB's restrictions, as if it had ``ENGINE=NDB``."""

from __future__ import annotations

from collections.abc import Iterator

from quorate.admin.workstation.ndb_schema import rules
from quorate.admin.workstation.ndb_schema.collations import closest_collation, is_supported
from quorate.admin.workstation.ndb_schema.engines import has_special_engine, is_ndb
from quorate.admin.workstation.ndb_schema.rules import Finding, Rule
from quorate.admin.workstation.ndb_schema.schema import (
    Column,
    ForeignKey,
    Generated,
    Key,
    KeyKind,
    KeyPart,
    Schema,
    Table,
)
from quorate.admin.workstation.ndb_schema.sizes import (
    BLOB_TYPES,
    FIXED_LIMIT,
    KEY_LIMIT,
    ROW_LIMIT,
    SIZED_TYPES,
    column_size,
    declared_length,
    fixed_offset,
    key_size,
    row_size,
)

MAX_COLUMNS = 512
MAX_PARTS = 16
MAX_BITS = 4096
MAX_JSON = 3


def check(schema: Schema) -> tuple[Finding, ...]:
    """Return all findings, ordered by table. The findings about the SQL file's statements come first."""
    findings = list(schema.findings)
    findings += [finding for table in schema.tables for finding in _check_table(schema, table)]
    findings += _check_constraint_names(schema)
    findings += _check_collations(schema)
    for stored in schema.objects:
        reason = f"NDB does not distribute {stored.kind.lower()} {stored.name!r}, and its body is not checked"
        reason += "" if stored.kind == "EVENT" else "; create it on every SQL node"
        findings.append(Finding(rules.STORED_OBJECT, "", "", reason))
    return tuple(sorted(findings, key=lambda finding: finding.table))


def blob_columns(table: Table) -> tuple[Column, ...]:
    """Return the columns that NDB stores in separate blob tables."""
    return tuple(column for column in table.columns if column.kind in BLOB_TYPES and not _is_virtual(column))


def _is_prefix(part: KeyPart, column: Column) -> bool:
    """Whether *part* indexes only a prefix of *column*."""
    return part.prefix is not None and (column.kind in BLOB_TYPES or part.prefix < declared_length(column))


def _is_virtual(column: Column) -> bool:
    return column.generated is Generated.VIRTUAL


def _check_table(schema: Schema, table: Table) -> Iterator[Finding]:
    if has_special_engine(table):
        yield Finding(
            rules.OTHER_ENGINE, table.label, "", f"{table.engine} tables are not replicated to other SQL nodes"
        )
    else:
        yield from _check_table_limits(table)
        yield from _check_columns(table)
        for key in table.keys:
            yield from _check_key(table, key)
    for foreign_key in table.foreign_keys:
        yield from _check_foreign_key(schema, table, foreign_key)


def _check_collations(schema: Schema) -> Iterator[Finding]:
    used = [("", database.collation) for database in schema.databases]
    for table in schema.tables:
        used += [(table.label, column.collation) for column in table.columns if column.collation != table.collation]
        used.append((table.label, table.collation))
    for label, collation in used:
        if not is_supported(collation):
            closest = closest_collation(collation)
            fix = ""
            if closest != collation:
                fix = f"replaced with {closest}; only characters from Unicode 6 on sort differently"
            yield Finding(rules.COLLATION, label, collation, "MySQL does not support this collation", fix=fix)


def _check_constraint_names(schema: Schema) -> Iterator[Finding]:
    """Yield a finding for each CHECK constraint whose name another table of the same database uses.

    The names must be unique per database in MySQL, but only per table in MariaDB.
    """
    owners: dict[tuple[str, str], str] = {}
    for table in schema.tables:
        for constraint in table.checks:
            other = owners.setdefault((table.database, constraint.name.lower()), table.name)
            if constraint.name and other != table.name:
                reason = f"table {other!r} has a CHECK constraint with the same name"
                yield Finding(rules.CHECK_NAME, table.label, constraint.name, reason)


def _check_table_limits(table: Table) -> Iterator[Finding]:
    size = row_size(table)
    if size > ROW_LIMIT:
        widest = max(table.columns, key=column_size)
        reason = (
            f"the row size is {size:,} bytes (limit {ROW_LIMIT:,}); "
            f"the widest column is {widest.name!r} with {column_size(widest):,} bytes"
        )
        yield Finding(rules.ROW_SIZE, table.label, "", reason)
    if len(table.columns) > MAX_COLUMNS:
        yield Finding(rules.COLUMNS, table.label, "", f"{len(table.columns)} columns (limit {MAX_COLUMNS})")
    offset = fixed_offset(table.columns)
    if offset > FIXED_LIMIT:
        reason = f"the last fixed-width column starts at byte {offset:,} (limit {FIXED_LIMIT:,})"
        yield Finding(rules.FIXED_WIDTH, table.label, "", reason)
    bits = sum(declared_length(column) for column in table.columns if column.kind == "BIT")
    if bits > MAX_BITS:
        yield Finding(rules.BIT_WIDTH, table.label, "", f"BIT columns total {bits:,} bits (limit {MAX_BITS:,})")
    json_columns = sum(column.kind == "JSON" for column in table.columns)
    if json_columns > MAX_JSON:
        yield Finding(rules.JSON_COLUMNS, table.label, "", f"{json_columns} JSON columns (limit {MAX_JSON})")
    if table.partitions and "KEY" not in table.partitions.split():
        reason = f"NDB supports only KEY partitioning, not PARTITION BY {table.partitions}"
        yield Finding(rules.PARTITIONS, table.label, "", reason)


def _check_columns(table: Table) -> Iterator[Finding]:
    for column in table.columns:
        if column.default and column.kind in BLOB_TYPES:
            reason = f"a {column.kind} column cannot have a default value"
            yield Finding(rules.BLOB_DEFAULT, table.label, column.name, reason)
        if column.auto_increment and table.primary is None:
            reason = "the table has no primary key, and NDB's hidden one would be a second AUTO_INCREMENT column"
            yield Finding(rules.AUTO_INCREMENT_PRIMARY, table.label, column.name, reason)


def _check_key(table: Table, key: Key) -> Iterator[Finding]:
    def finding(rule: Rule, reason: str) -> Finding:
        return Finding(rule, table.label, key.name, reason)

    if key.kind is KeyKind.FULLTEXT:
        yield finding(rules.FULLTEXT, "NDB does not support FULLTEXT indexes")
        return
    if key.kind is KeyKind.SPATIAL:
        yield finding(rules.SPATIAL, "NDB does not support SPATIAL indexes")
        return
    size = key_size(table, key)
    if size > KEY_LIMIT:
        prefixes = " (prefix lengths are ignored)" if any(part.prefix for part in key.parts) else ""
        yield finding(rules.KEY_SIZE, f"this {key.kind} is {size:,} bytes long; the limit is {KEY_LIMIT:,}{prefixes}")
    if descending := [part.column for part in key.parts if part.descending]:
        yield finding(rules.KEY_DESCENDING, f"this {key.kind} uses DESC on {', '.join(descending)}")
    if len(key.parts) > MAX_PARTS:
        yield finding(rules.KEY_PARTS, f"this {key.kind} has {len(key.parts)} columns (limit {MAX_PARTS})")
    for part in key.parts:
        if violation := _key_part_violation(table, key, part):
            yield finding(*violation)


def _key_part_violation(table: Table, key: Key, part: KeyPart) -> tuple[Rule, str] | None:
    """Return the first rule that *part* violates, and the reason."""
    column = table.column(part.column)
    if column is None:
        return rules.VIRTUAL_KEY, f"an expression in this {key.kind} requires a hidden VIRTUAL column"
    if _is_virtual(column):
        return rules.VIRTUAL_KEY, f"column {column.name!r} of this {key.kind} is VIRTUAL"
    if key.unique and _is_prefix(part, column):
        return rules.UNIQUE_PREFIX, f"this {key.kind} covers only the first {part.prefix} characters of {column.name!r}"
    if column.kind in BLOB_TYPES:
        return rules.KEY_BLOB, f"column {column.name!r} of this {key.kind} is {column.kind}"
    if column.kind == "BIT":
        return rules.KEY_BIT, f"column {column.name!r} of this {key.kind} is BIT"
    if _is_prefix(part, column):
        return rules.INDEX_PREFIX, f"NDB ignores the prefix length {part.prefix} and indexes all of {column.name!r}"
    return None


def _check_foreign_key(schema: Schema, table: Table, foreign_key: ForeignKey) -> Iterator[Finding]:
    def finding(rule: Rule, reason: str) -> Finding:
        return Finding(rule, table.label, foreign_key.name, reason)

    parent = schema.parent(foreign_key)
    if parent is None:
        yield finding(
            rules.FK_OUTSIDE, f"parent table {foreign_key.parent!r} is not in this file; make sure that it uses NDB"
        )
    elif has_special_engine(table) != has_special_engine(parent) or is_ndb(table.engine) != is_ndb(parent.engine):
        yield finding(
            rules.FK_ENGINE, f"this table uses {table.engine}, but its parent {parent.name!r} uses {parent.engine}"
        )
    if has_special_engine(table):
        return
    blobs_in_child = blob_columns(table)
    if foreign_key.on_delete == "CASCADE" and blobs_in_child:
        listed = ", ".join(f"{column.name} ({column.kind})" for column in blobs_in_child)
        yield finding(rules.FK_CASCADE_BLOB, f"NDB does not support ON DELETE CASCADE in a table with {listed}")
    if "SET DEFAULT" in (foreign_key.on_delete, foreign_key.on_update):
        yield finding(rules.FK_SET_DEFAULT, "NDB does not support the SET DEFAULT action")
    if parent is None:
        return
    referenced = {column.lower() for column in foreign_key.parent_columns}
    for column, other in mismatched_columns(table, parent, foreign_key):
        types = f"{column.name} is {_type_name(column)}, but {parent.name}.{other.name} is {_type_name(other)}"
        yield finding(rules.FK_WIDTH, types)
    if referenced == _column_names(parent.primary) and foreign_key.on_update == "CASCADE":
        yield finding(rules.FK_UPDATE_CASCADE, f"ON UPDATE CASCADE references the primary key of {parent.name!r}")
    if all(referenced != _column_names(key) for key in parent.keys if key.unique):
        columns = ", ".join(foreign_key.parent_columns)
        yield finding(rules.FK_NOT_UNIQUE, f"({columns}) is not a primary or unique key of {parent.name!r}")


def mismatched_columns(table: Table, parent: Table, foreign_key: ForeignKey) -> tuple[tuple[Column, Column], ...]:
    """Return the (child, parent) string columns whose types or lengths differ. InnoDB allows this; NDB does not."""
    pairs = zip(foreign_key.columns, foreign_key.parent_columns, strict=False)
    joined = [(table.column(name), parent.column(other)) for name, other in pairs]
    return tuple(
        (column, other)
        for column, other in joined
        if column and other and {column.kind, other.kind} <= SIZED_TYPES and _type_name(column) != _type_name(other)
    )


def _type_name(column: Column) -> str:
    return f"{column.kind}({declared_length(column)})"


def _column_names(key: Key | None) -> set[str]:
    return {part.column.lower() for part in key.parts} if key else set()
