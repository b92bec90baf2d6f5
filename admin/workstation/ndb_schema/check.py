"""Check every table of a schema against NDB's restrictions, as if it had ``ENGINE=NDB``."""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from dataclasses import replace

from quorate.admin.workstation.ndb_schema import rules
from quorate.admin.workstation.ndb_schema.collations import closest_collation, unsupported_collations
from quorate.admin.workstation.ndb_schema.edits import Edit
from quorate.admin.workstation.ndb_schema.engines import NDB, has_special_engine, is_excluded, is_ndb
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
from quorate.admin.workstation.ndb_schema.source import span

MAX_COLUMNS = 512
MAX_KEYS = 64
MAX_PARTS = 16
MAX_NAME = 64
MAX_BITS = 4096
MAX_JSON = 3
_RESERVED = frozenset(
    (
        *("CUME_DIST", "DATABASE", "DENSE_RANK", "EMPTY", "FIRST_VALUE", "FUNCTION", "GENERATED", "GET", "GROUPING"),
        *("GROUPS", "IO_AFTER_GTIDS", "IO_BEFORE_GTIDS", "JSON_TABLE", "LAG", "LAST_VALUE", "LATERAL", "LEAD"),
        *("LIBRARY", "NTH_VALUE", "NTILE", "OF", "OPTIMIZER_COSTS", "OPTION", "PERCENT_RANK", "RANK", "ROW"),
        *("SCHEMA", "STORED", "SYSTEM", "VIRTUAL", "WINDOW"),
    )
)
"""Words that MySQL reserves (``information_schema.KEYWORDS`` of 9.6), but that MariaDB or MySQL 5 allow as names."""
_BEFORE_NAME = ("(", ",", "TABLE", "EXISTS", "KEY", "INDEX", "UNIQUE", "CONSTRAINT", "REFERENCES")


def check(schema: Schema) -> tuple[Finding, ...]:
    """Return all findings, ordered by line number."""
    findings = [finding for table in schema.tables for finding in _check_table(schema, table)]
    findings += _check_earlier_tables(schema, findings)
    findings += schema.findings
    findings += _check_constraint_names(schema)
    findings += _check_collations(schema)
    findings += [finding for table in schema.tables for finding in _check_reserved_words(table)]
    return tuple(sorted(findings, key=lambda finding: finding.line))


def blob_columns(table: Table) -> tuple[Column, ...]:
    """Return the columns that NDB stores in separate blob tables."""
    return tuple(column for column in table.columns if column.kind in BLOB_TYPES and not _is_virtual(column))


def _is_prefix(part: KeyPart, column: Column) -> bool:
    """Whether *part* indexes only a prefix of *column*."""
    return part.prefix is not None and (column.kind in BLOB_TYPES or part.prefix < declared_length(column))


def _is_virtual(column: Column) -> bool:
    return column.generated is Generated.VIRTUAL


def _check_earlier_tables(schema: Schema, final: list[Finding]) -> list[Finding]:
    """Return the errors that a later ALTER TABLE corrects. Loading the file would stop before it gets there."""
    seen = {(finding.rule, finding.line) for finding in final}
    findings = []
    engines = {table.create: table.engine for table in schema.tables}
    for earlier in schema.earlier:
        # The earlier form keeps its engine if the table is dropped, or if the file itself moves it to NDB later.
        if not is_ndb(earlier.table.engine) and is_ndb(engines.get(earlier.table.create, NDB)):
            continue
        for finding in _check_table(Schema(schema.source, earlier.parents), earlier.table):
            if finding.rule.severity is rules.Severity.ERROR and (finding.rule, finding.line) not in seen:
                seen.add((finding.rule, finding.line))
                reason = f"{finding.reason}, until line {earlier.until} changes the table"
                findings.append(replace(finding, reason=reason, superseded=True))
    return findings


def _check_table(schema: Schema, table: Table) -> Iterator[Finding]:
    def finding(rule: Rule, reason: str, subject: str = "", line: int = table.line) -> Finding:
        return Finding(rule, table.label, subject, line, reason)

    names = [("table", table.name, table.line), ("database", table.database, table.line)]
    names += [("column", column.name, column.line) for column in table.columns]
    names += [("key", key.name, key.line) for key in table.keys]
    names += [("foreign key", foreign_key.name, foreign_key.line) for foreign_key in table.foreign_keys]
    for kind, name, line in names:
        if len(name) > MAX_NAME:
            yield finding(
                rules.NAME_LENGTH, f"the {kind} name has {len(name)} characters (limit {MAX_NAME})", name, line
            )
    if table.temporary:
        if table.engine and not is_ndb(table.engine):
            yield finding(
                rules.OTHER_ENGINE,
                f"this temporary table fails with error 3161 if disabled_storage_engines includes {table.engine}",
            )
        else:
            yield finding(rules.TEMPORARY, "NDB does not support temporary tables")
        return
    if has_special_engine(table):
        yield finding(rules.OTHER_ENGINE, f"{table.engine} tables are not replicated to other SQL nodes")
    else:
        yield from _check_table_limits(table)
        yield from _check_columns(table)
        for key in table.keys:
            yield from _check_key(table, key)
    for foreign_key in table.foreign_keys:
        yield from _check_foreign_key(schema, table, foreign_key)


def _check_collations(schema: Schema) -> Iterator[Finding]:
    table_labels = {id(table.create): table.label for table in schema.tables}
    for statement in schema.source.statements:
        if statement.keywords(1)[0] in ("CREATE", "ALTER", "SET"):
            for token in unsupported_collations(statement):
                label, line = table_labels.get(id(statement), ""), schema.source.line(token.start)
                replacement = closest_collation(token.text)
                edit = Edit(span([token]), replacement) if replacement else None
                yield Finding(rules.COLLATION, label, token.text, line, "MySQL does not support this collation", edit)


def _check_reserved_words(table: Table) -> Iterator[Finding]:
    names = {table.name, *(column.name for column in table.columns), *(key.name for key in table.keys)}
    tokens = table.create.tokens
    for before, token in itertools.pairwise(tokens):
        if token.keyword in _RESERVED and token.text in names and before.keyword in _BEFORE_NAME:
            names.remove(token.text)
            reason = "MySQL reserves this word, so the file and the application must quote it"
            yield Finding(rules.MARIADB_SYNTAX, table.label, token.text, table.create.source.line(token.start), reason)


def _check_constraint_names(schema: Schema) -> Iterator[Finding]:
    """CHECK constraint names must be unique per database in MySQL, but only per table in MariaDB."""
    owners: dict[tuple[str, str], str] = {}
    for table in schema.tables:
        for constraint in table.checks:
            other = owners.setdefault((table.database, constraint.name.lower()), table.name)
            if other != table.name:
                reason = f"table {other!r} has a CHECK constraint with the same name"
                yield Finding(rules.CHECK_NAME, table.label, constraint.name, constraint.line, reason)


def _check_table_limits(table: Table) -> Iterator[Finding]:
    size = row_size(table)
    if size > ROW_LIMIT:
        widest = max(table.columns, key=column_size)
        reason = (
            f"the row size is {size:,} bytes (limit {ROW_LIMIT:,}); "
            f"the widest column is {widest.name!r} with {column_size(widest):,} bytes"
        )
        yield Finding(rules.ROW_SIZE, table.label, "", table.line, reason)
    if len(table.columns) > MAX_COLUMNS:
        yield Finding(rules.COLUMNS, table.label, "", table.line, f"{len(table.columns)} columns (limit {MAX_COLUMNS})")
    if len(table.keys) > MAX_KEYS:
        yield Finding(rules.KEYS, table.label, "", table.line, f"{len(table.keys)} keys (limit {MAX_KEYS})")
    offset = fixed_offset(table.columns)
    if offset > FIXED_LIMIT:
        reason = f"the last fixed-width column starts at byte {offset:,} (limit {FIXED_LIMIT:,})"
        yield Finding(rules.FIXED_WIDTH, table.label, "", table.line, reason)
    bits = sum(declared_length(column) for column in table.columns if column.kind == "BIT")
    if bits > MAX_BITS:
        yield Finding(
            rules.BIT_WIDTH, table.label, "", table.line, f"BIT columns total {bits:,} bits (limit {MAX_BITS:,})"
        )
    json_columns = sum(column.kind == "JSON" for column in table.columns)
    if json_columns > MAX_JSON:
        yield Finding(
            rules.JSON_COLUMNS, table.label, "", table.line, f"{json_columns} JSON columns (limit {MAX_JSON})"
        )
    if table.partitions and "KEY" not in table.partitions.split():
        reason = f"NDB supports only KEY partitioning, not PARTITION BY {table.partitions}"
        yield Finding(rules.PARTITIONS, table.label, "", table.line, reason)


def _check_columns(table: Table) -> Iterator[Finding]:
    auto_increment = [column for column in table.columns if column.auto_increment]
    for column in table.columns:
        if column.default and column.kind in BLOB_TYPES:
            reason = f"a {column.kind} column cannot have a default value"
            yield Finding(rules.BLOB_DEFAULT, table.label, column.name, column.line, reason)
    for column in auto_increment:
        keys = [key for key in table.keys if any(part.column.lower() == column.name.lower() for part in key.parts)]
        if len(auto_increment) > 1 or not keys:
            reason = "a table can have only one AUTO_INCREMENT column, and it must be indexed"
            yield Finding(rules.AUTO_INCREMENT_KEY, table.label, column.name, column.line, reason)
        elif table.primary is None:
            reason = "the table has no primary key, and NDB's hidden one would be a second AUTO_INCREMENT column"
            yield Finding(rules.AUTO_INCREMENT_PRIMARY, table.label, column.name, column.line, reason)


def _check_key(table: Table, key: Key) -> Iterator[Finding]:
    def finding(rule: Rule, reason: str) -> Finding:
        return Finding(rule, table.label, key.name, key.line, reason)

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
        return Finding(rule, table.label, foreign_key.label, foreign_key.line, reason)

    parent = schema.parent(foreign_key)
    if parent is None:
        yield finding(
            rules.FK_OUTSIDE, f"parent table {foreign_key.parent!r} is not in this file; make sure that it uses NDB"
        )
    elif is_excluded(table) != is_excluded(parent) or is_ndb(table.engine) != is_ndb(parent.engine):
        engine, parent_engine = table.engine or "the default engine", parent.engine or "the default engine"
        yield finding(rules.FK_ENGINE, f"this table uses {engine}, but its parent {parent.name!r} uses {parent_engine}")
    if is_excluded(table):
        return
    blobs_in_child = blob_columns(table)
    if foreign_key.on_delete == "CASCADE" and blobs_in_child:
        listed = ", ".join(f"{column.name} ({column.kind})" for column in blobs_in_child)
        yield finding(rules.FK_CASCADE_BLOB, f"NDB does not support ON DELETE CASCADE in a table with {listed}")
    if "SET DEFAULT" in (foreign_key.on_delete, foreign_key.on_update):
        yield finding(rules.FK_SET_DEFAULT, "NDB does not support the SET DEFAULT action")
    if parent is None:
        return
    referenced = {column.lower() for column in foreign_key.target(parent)}
    for column, other in mismatched_columns(table, parent, foreign_key):
        types = f"{column.name} is {_type_name(column)}, but {parent.name}.{other.name} is {_type_name(other)}"
        yield finding(rules.FK_WIDTH, types)
    if referenced == _column_names(parent.primary) and foreign_key.on_update == "CASCADE":
        yield finding(rules.FK_UPDATE_CASCADE, f"ON UPDATE CASCADE references the primary key of {parent.name!r}")
    if not referenced or all(referenced != _column_names(key) for key in parent.keys if key.unique):
        columns = ", ".join(foreign_key.target(parent))
        yield finding(rules.FK_NOT_UNIQUE, f"({columns}) is not a primary or unique key of {parent.name!r}")


def mismatched_columns(table: Table, parent: Table, foreign_key: ForeignKey) -> tuple[tuple[Column, Column], ...]:
    """Return the (child, parent) string columns whose types or lengths differ. InnoDB allows this; NDB does not."""
    pairs = zip(foreign_key.columns, foreign_key.target(parent), strict=False)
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
