"""Fix one table's NDB errors with minimal changes, and refuse any fix that would require application changes."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace

from quorate.admin.workstation.ndb_schema import rules
from quorate.admin.workstation.ndb_schema.check import blob_columns, mismatched_columns
from quorate.admin.workstation.ndb_schema.engines import NDB, has_special_engine, is_ndb
from quorate.admin.workstation.ndb_schema.rules import Finding, Rule
from quorate.admin.workstation.ndb_schema.schema import Column, Generated, Key, KeyKind, KeyPart, Schema, Table
from quorate.admin.workstation.ndb_schema.sizes import (
    BLOB_TYPES,
    BYTES_PER_CHARACTER,
    KEY_LIMIT,
    ROW_LIMIT,
    column_size,
    declared_length,
    key_size,
    row_size,
)

ROW_RESERVE = 2048
"""Bytes to keep free in a row when converting TEXT to VARCHAR, so that a migration can add two VARCHAR(255)."""
MIN_VARCHAR_LENGTH = 255
"""The minimum length, in characters, of a VARCHAR that replaces a TEXT column."""

_TO_BLOB_TYPE = {"VARCHAR": "TEXT", "VARBINARY": "BLOB"}
_TO_INLINE_TYPE = {"TEXT": "VARCHAR", "TINYTEXT": "VARCHAR", "BLOB": "VARBINARY", "TINYBLOB": "VARBINARY"}
_INDEX_RULES = (rules.KEY_SIZE, rules.KEY_BLOB, rules.KEY_BIT, rules.VIRTUAL_KEY, rules.SPATIAL)


@dataclass(frozen=True)
class Refusal:
    """A finding that cannot be fixed automatically, and the reason."""

    finding: Finding
    reason: str


@dataclass(frozen=True)
class Change:
    """One change to *table*, or to its column or key named *column*. *kind* is usually the ID of a rule."""

    kind: str
    table: str
    column: str
    reason: str


@dataclass(frozen=True)
class Fixes:
    """One table *before* and *after* its changes, and the refusals."""

    before: Table
    after: Table
    changes: tuple[Change, ...] = ()
    refusals: tuple[Refusal, ...] = ()


def fix(schema: Schema, table: Table, findings: Iterable[Finding]) -> Fixes:
    """Compute the changes that resolve *findings*, which must be the errors reported for *table*."""
    return _Fixer(schema, table, tuple(findings)).fixes()


class _Fixer:
    def __init__(self, schema: Schema, table: Table, findings: tuple[Finding, ...]) -> None:
        self.schema = schema
        self.table = table
        self.findings = findings
        self.changes: list[Change] = []
        self.refusals: list[Refusal] = []
        self.after = table

    def fixes(self) -> Fixes:
        stored = self._store_indexed_virtual_columns()
        for key in self.table.keys:
            self._trim_index(key, stored)
        for finding in self.findings:
            if finding.rule is rules.ROW_SIZE:
                self._fix_row_size(finding)
            elif finding.rule is rules.FK_CASCADE_BLOB:
                self._fix_cascade(finding)
            elif finding.rule is rules.CHECK_NAME:
                self._remove_check_name(finding)
            elif finding.rule is rules.KEY_DESCENDING:
                self._make_ascending(finding)
            elif finding.rule is rules.FK_WIDTH:
                self._widen_foreign_key(finding)
            elif finding.rule not in (*_INDEX_RULES, rules.FK_ENGINE):
                self._refuse(finding, refusal_reason(finding))
        self._set_engine()
        return Fixes(self.table, self.after, tuple(self.changes), tuple(self.refusals))

    def _refuse(self, finding: Finding, reason: str) -> None:
        self.refusals.append(Refusal(finding, reason))

    def _change(self, rule: Rule, changed: Column | Key, reason: str) -> None:
        self.after = self.after.with_key(changed) if isinstance(changed, Key) else self.after.with_column(changed)
        self.changes.append(Change(rule.id, self.table.label, changed.name, reason))

    def _change_type(self, rule: Rule, column: Column, reason: str, kind: str, length: int = 0) -> None:
        current = self.after.column(column.name) or column
        sql_type, arguments = (f"{kind}({length})", (length,)) if length else (kind, ())
        self._change(rule, replace(current, kind=kind, arguments=arguments, sql_type=sql_type.lower()), reason)

    def _findings_for(self, name: str, *matching_rules: Rule) -> list[Finding]:
        return [finding for finding in self.findings if finding.rule in matching_rules and finding.column == name]

    def _store_indexed_virtual_columns(self) -> frozenset[str]:
        """Make indexed VIRTUAL columns STORED, so that their indexes can stay. Return their lower-case names."""
        converted = set()
        for column in self.table.columns:
            keys = [key for key in self.table.keys if any(_refers_to(part, column) for part in key.parts)]
            if column.generated is Generated.VIRTUAL and keys:
                reason = "made STORED, because NDB cannot index a VIRTUAL column"
                self._change(rules.VIRTUAL_KEY, replace(column, generated=Generated.STORED), reason)
                converted.add(column.name.lower())
        return frozenset(converted)

    def _trim_index(self, key: Key, stored: frozenset[str]) -> None:
        """Shorten a non-unique index to the columns that NDB supports, or remove it if none remain."""
        findings = self._findings_for(key.name, *_INDEX_RULES)
        kept = self._supported_parts(key, stored)
        if not findings or (kept == key.parts and key.kind is not KeyKind.SPATIAL):
            return
        if key.unique:
            obstacle = "a unique key on fewer columns would reject rows that are valid now"
            if findings[0].rule is rules.KEY_SIZE:
                obstacle += ", and a key on a hash would need a new column and ignore the collation"
            self._refuse(findings[0], obstacle)
            return
        shorter = replace(key, parts=kept)
        if obstacle := self._trim_obstacle(key, shorter):
            self._refuse(findings[0], obstacle)
            return
        reasons = ", ".join(finding.reason for finding in findings)
        if not kept:
            reason = f"{reasons}; index removed, so update any query that names it in USE INDEX or FORCE INDEX"
        else:
            columns = ", ".join(part.column for part in kept)
            reason = f"{reasons}; index shortened to ({columns}), which affects only performance"
        self._change(findings[0].rule, shorter, reason)

    def _supported_parts(self, key: Key, stored: frozenset[str]) -> tuple[KeyPart, ...]:
        """Return the longest run of leading key parts that NDB can index."""
        kept: tuple[KeyPart, ...] = ()
        if key.kind is KeyKind.SPATIAL:
            return kept
        for part in key.parts:
            column = self.table.column(part.column)
            if column is None or column.kind in BLOB_TYPES or column.kind == "BIT":
                return kept
            if column.generated is Generated.VIRTUAL and column.name.lower() not in stored:
                return kept
            if key_size(self.table, replace(key, parts=(*kept, part))) > KEY_LIMIT:
                return kept
            kept = (*kept, part)
        return kept

    def _trim_obstacle(self, key: Key, shorter: Key) -> str:
        """Return the reason why *key* cannot be replaced with *shorter*, or "" if it can."""
        remaining = [other for other in self.table.keys if other is not key] + [shorter]
        for foreign_key in self.table.foreign_keys:
            if _covers_columns(key, foreign_key.columns) and not any(
                _covers_columns(other, foreign_key.columns) for other in remaining
            ):
                return f"foreign key {foreign_key.name!r} needs an index on all of its columns"
        for column in self.table.columns:
            if column.auto_increment and not any(
                _refers_to(part, column) for other in remaining for part in other.parts
            ):
                return f"AUTO_INCREMENT column {column.name!r} needs an index"
        return ""

    def _fix_row_size(self, finding: Finding) -> None:
        """Convert unindexed VARCHAR columns to TEXT, widest first, until the row fits."""
        if any(foreign_key.on_delete == "CASCADE" for foreign_key in self.table.foreign_keys):
            self._refuse(finding, "TEXT columns would shrink the row, but ON DELETE CASCADE does not allow them")
            return
        used = {part.column.lower() for key in self.table.keys for part in key.parts}
        used |= {name.lower() for foreign_key in self.table.foreign_keys for name in foreign_key.columns}
        candidates = [column for column in self.table.columns if self._may_be_text(column, used)]
        candidates.sort(key=column_size, reverse=True)
        size = row_size(self.table)
        chosen: list[Column] = []
        for column in candidates:
            if size <= ROW_LIMIT:
                break
            as_blob = replace(column, kind=_TO_BLOB_TYPE[column.kind], arguments=())
            size += column_size(as_blob) - column_size(column)
            chosen.append(column)
        if size > ROW_LIMIT:
            obstacle = f"with every eligible VARCHAR converted to TEXT, the row would still have {size:,} bytes"
            self._refuse(finding, obstacle)
            return
        for column in chosen:
            kind = _TO_BLOB_TYPE[column.kind]
            reason = f"{finding.reason}; changed to {kind}, which uses 264 bytes instead of {column_size(column):,}"
            self._change_type(finding.rule, column, reason, kind)

    def _may_be_text(self, column: Column, used: set[str]) -> bool:
        return (
            column.kind in _TO_BLOB_TYPE
            and column.generated is None
            and not column.default
            and column.name.lower() not in used
        )

    def _fix_cascade(self, finding: Finding) -> None:
        """Convert a child table's TEXT and BLOB columns to VARCHAR and VARBINARY, sharing the row's free space."""
        if any(change.kind == finding.rule.id for change in self.changes):
            return  # Already fixed for another foreign key of this table.
        columns = blob_columns(self.table)
        for column in columns:
            if column.kind not in _TO_INLINE_TYPE:
                self._refuse(finding, f"column {column.name!r} is {column.kind} and cannot be converted to VARCHAR")
                return
        tiny = {column.name: 255 for column in columns if column.kind.startswith("TINY")}
        free_bytes = ROW_LIMIT - ROW_RESERVE - row_size(self.table) + sum(map(column_size, columns))
        free_bytes -= sum(column_size(_as_inline(column, 255)) for column in columns if column.name in tiny)
        wide = [column for column in columns if column.name not in tiny]
        lengths = dict(tiny)
        for column in wide:
            bytes_per_character = BYTES_PER_CHARACTER[column.charset] if column.kind == "TEXT" else 1
            lengths[column.name] = (free_bytes // len(wide) // 4 * 4 - 2) // bytes_per_character
        if free_bytes < 0 or any(length < MIN_VARCHAR_LENGTH for length in lengths.values()):
            self._refuse(finding, "the TEXT columns do not fit into the row as VARCHAR")
            return
        for column in columns:
            kind = _TO_INLINE_TYPE[column.kind]
            length = lengths[column.name]
            unit = "characters" if kind == "VARCHAR" else "bytes"
            capacity_note = (
                "" if column.name in tiny else f"; it holds at most {length:,} {unit} (before: 65,535 bytes)"
            )
            reason = f"{finding.reason}; changed to {kind}({length}){capacity_note}"
            self._change_type(finding.rule, column, reason, kind, length)

    def _remove_check_name(self, finding: Finding) -> None:
        """Let the server generate the constraint's name. Applications do not refer to it."""
        checks = (replace(check, name="") if check.name == finding.column else check for check in self.after.checks)
        self.after = replace(self.after, checks=tuple(checks))
        reason = f"{finding.reason}; name removed, so that the server generates one"
        self.changes.append(Change(finding.rule.id, finding.table, finding.column, reason))

    def _make_ascending(self, finding: Finding) -> None:
        """Remove DESC. Indexes can be scanned backwards, so the direction matters only for mixed-order sorting."""
        key = self.after.key(finding.column)
        if key and any(part.descending for part in key.parts):
            parts = tuple(replace(part, descending=False) for part in key.parts)
            self._change(finding.rule, replace(key, parts=parts), f"{finding.reason}; changed to ascending order")

    def _widen_foreign_key(self, finding: Finding) -> None:
        """Widen child columns to the parent's length. The foreign key still restricts which values they accept."""
        foreign_key = next(key for key in self.table.foreign_keys if key.name == finding.column)
        parent = self.schema.parent(foreign_key)
        for column, other in mismatched_columns(self.table, parent, foreign_key) if parent else ():
            if any((change.kind, change.column) == (finding.rule.id, column.name) for change in self.changes):
                continue  # Already widened for another finding.
            shorter = column.kind == other.kind and declared_length(column) < declared_length(other)
            if not shorter:
                self._refuse(finding, "only a column of the same type that is shorter than its parent can be widened")
                return
            reason = f"{finding.reason}; widened to {column.kind}({declared_length(other)})"
            self._change_type(finding.rule, column, reason, column.kind, declared_length(other))

    def _set_engine(self) -> None:
        if not is_ndb(self.table.engine) and not has_special_engine(self.table):
            self.after = replace(self.after, engine=NDB)
            self.changes.append(Change("engine", self.table.label, "", f"changed from {self.table.engine} to NDB"))


_REFUSAL_REASONS = {
    rules.UNIQUE_PREFIX: "a unique key on the full column would accept rows that are duplicates now",
    rules.FULLTEXT: "without the index, MATCH ... AGAINST fails with error 1191",
    rules.FK_UPDATE_CASCADE: "without the cascade, updating the parent's key fails with error 1451",
    rules.FK_NOT_UNIQUE: "a unique key on the parent would reject rows that are valid now",
    rules.BLOB_DEFAULT: "without the default, inserts that omit this column would fail or store NULL",
    rules.AUTO_INCREMENT_PRIMARY: "add a primary key manually",
    rules.PARTITIONS: "remove the partitioning or change it to PARTITION BY KEY manually",
    rules.SAVEPOINT: "remove the statement; the application must roll back the whole transaction instead",
    rules.COLLATION: "there is no close equivalent; choose a MySQL collation manually",
    rules.MARIADB_SYNTAX: "rewrite it for MySQL",
    rules.NOT_CHECKED: "correct or remove the statement",
    rules.FK_INDEX_DROPPED: "remove the statement, or drop the foreign key before it and add it back after",
    rules.NAME_LENGTH: "renaming it would require application changes",
}


def refusal_reason(finding: Finding) -> str:
    """Explain why a finding of a rule without a fix is not converted."""
    return _REFUSAL_REASONS.get(finding.rule, "a fix would require application changes")


def _as_inline(column: Column, length: int) -> Column:
    return replace(column, kind=_TO_INLINE_TYPE[column.kind], arguments=(length,))


def _refers_to(part: KeyPart, column: Column) -> bool:
    return part.column.lower() == column.name.lower()


def _covers_columns(key: Key, columns: tuple[str, ...]) -> bool:
    """Whether *columns* are the leading columns of *key*, in any order, as a foreign key requires."""
    first = [part.column.lower() for part in key.parts[: len(columns)]]
    return sorted(first) == sorted(column.lower() for column in columns)
