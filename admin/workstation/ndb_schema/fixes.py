"""Fix one table's NDB errors with minimal changes, and refuse any fix that would require application changes."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace

from quorate.admin.workstation.ndb_schema import rewriting, rules
from quorate.admin.workstation.ndb_schema.check import blob_columns, mismatched_columns
from quorate.admin.workstation.ndb_schema.edits import Change, Edit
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
from quorate.admin.workstation.ndb_schema.source import Span
from quorate.admin.workstation.ndb_schema.state import covers_columns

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
class Fixes:
    """The changes and refusals for one table."""

    table: Table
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
        self.removed: dict[int, tuple[Key, str, str]] = {}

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
                self._make_ascending(finding, stored)
            elif finding.rule is rules.FK_WIDTH:
                self._widen_foreign_key(finding)
            elif finding.rule not in (*_INDEX_RULES, rules.TEMPORARY, rules.FK_ENGINE):
                self._refuse(finding, refusal_reason(finding))
        self._drop_removed_indexes()
        self._set_engine()
        return Fixes(self.table, tuple(self.changes), tuple(self.refusals))

    def _refuse(self, finding: Finding, reason: str) -> None:
        self.refusals.append(Refusal(finding, reason))

    def _change(self, rule: Rule, subject: str, line: int, reason: str, *edits: Edit) -> None:
        self.changes.append(Change(rule.id, self.table.label, subject, line, reason, edits))

    def _findings_for(self, name: str, *matching_rules: Rule) -> list[Finding]:
        return [finding for finding in self.findings if finding.rule in matching_rules and finding.column == name]

    def _store_indexed_virtual_columns(self) -> frozenset[str]:
        """Make indexed VIRTUAL columns STORED, so that their indexes can stay. Return their lower-case names."""
        converted = set()
        for column in self.table.columns:
            keys = [key for key in self.table.keys if any(_refers_to(part, column) for part in key.parts)]
            if column.generated is not Generated.VIRTUAL or not keys:
                continue
            if edits := rewriting.make_stored(self.table, column):
                reason = "made STORED, because NDB cannot index a VIRTUAL column"
                self._change(rules.VIRTUAL_KEY, column.name, column.line, reason, *edits)
                converted.add(column.name.lower())
        return frozenset(converted)

    def _trim_index(self, key: Key, stored: frozenset[str]) -> None:
        """Shorten a non-unique index to the columns that NDB supports, or mark it for removal if none remain."""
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
        if key.element is None and key.statement is None:
            self._refuse(findings[0], _DEFINED_LATER)
            return
        reasons = ", ".join(finding.reason for finding in findings)
        if not kept:
            reason = f"{reasons}; index removed, so update any query that names it in USE INDEX or FORCE INDEX"
            if key.element:
                self.removed[key.element.index] = (key, findings[0].rule.id, reason)
            elif key.statement:
                self._change(findings[0].rule, key.name, key.line, reason, Edit(key.statement, ""))
            return
        last, end = kept[-1].span, key.parts[-1].span
        if last is None or end is None:
            self._refuse(findings[0], _DEFINED_LATER)
            return
        columns = ", ".join(part.column for part in kept)
        reason = f"{reasons}; index shortened to ({columns}), which affects only performance"
        self._change(findings[0].rule, key.name, key.line, reason, Edit(Span(last.end, end.end), ""))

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
            if covers_columns(key, foreign_key.columns) and not any(
                covers_columns(other, foreign_key.columns) for other in remaining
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
            self._change(
                finding.rule, column.name, column.line, reason, *rewriting.change_type(self.table, column, kind)
            )

    def _may_be_text(self, column: Column, used: set[str]) -> bool:
        return (
            column.kind in _TO_BLOB_TYPE
            and column.generated is None
            and not column.default
            and column.name.lower() not in used
            and rewriting.declared_type(self.table, column) == column.kind
        )

    def _fix_cascade(self, finding: Finding) -> None:
        """Convert a child table's TEXT and BLOB columns to VARCHAR and VARBINARY, sharing the row's free space."""
        if any(change.kind == finding.rule.id for change in self.changes):
            return  # Already fixed for another foreign key of this table.
        columns = blob_columns(self.table)
        for column in columns:
            if column.kind not in _TO_INLINE_TYPE or rewriting.declared_type(self.table, column) != column.kind:
                detail = "is defined by ALTER TABLE" if column.element is None else f"is {column.kind}"
                self._refuse(finding, f"column {column.name!r} {detail} and cannot be converted to VARCHAR")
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
        begin = self.table.create.span.start
        # A dump's header disables strict mode, so values that are too long would be silently truncated.
        strict = (Edit(Span(begin, begin), f"{rewriting.STRICT}\n"),)
        for column in columns:
            kind, length = _TO_INLINE_TYPE[column.kind], lengths[column.name]
            unit = "characters" if kind == "VARCHAR" else "bytes"
            capacity_note = (
                "" if column.name in tiny else f"; it holds at most {length:,} {unit} (before: 65,535 bytes)"
            )
            reason = f"{finding.reason}; changed to {kind}({length}){capacity_note}"
            edits = rewriting.change_type(self.table, column, f"{kind}({length})")
            if column in wide[:1]:
                edits += strict
            self._change(finding.rule, column.name, column.line, reason, *edits)

    def _remove_check_name(self, finding: Finding) -> None:
        """Let the server generate the constraint's name. Applications do not refer to it."""
        constraint = next(constraint for constraint in self.table.checks if constraint.name == finding.column)
        reason = f"{finding.reason}; name removed, so that the server generates one"
        self._change(finding.rule, constraint.name, constraint.line, reason, Edit(constraint.name_span, ""))

    def _make_ascending(self, finding: Finding, stored: frozenset[str]) -> None:
        """Remove DESC. Indexes can be scanned backwards, so the direction matters only for mixed-order sorting."""
        key = next(key for key in self.table.keys if key.name == finding.column)
        if key.element is None and key.statement is None:
            self._refuse(finding, _DEFINED_LATER)
            return
        edits = [Edit(part.descending, "") for part in self._supported_parts(key, stored) if part.descending]
        if edits:
            reason = f"{finding.reason}; changed to ascending order"
            self._change(finding.rule, key.name, key.line, reason, *edits)

    def _widen_foreign_key(self, finding: Finding) -> None:
        """Widen child columns to the parent's length. The foreign key still restricts which values they accept."""
        foreign_key = next(key for key in self.table.foreign_keys if key.label == finding.column)
        parent = self.schema.parent(foreign_key)
        for column, other in mismatched_columns(self.table, parent, foreign_key) if parent else ():
            if any((change.kind, change.column) == (finding.rule.id, column.name) for change in self.changes):
                continue  # Already widened for another finding.
            shorter = column.kind == other.kind and declared_length(column) < declared_length(other)
            if not shorter or rewriting.declared_type(self.table, column) != column.kind:
                self._refuse(finding, "only a column of the same type that is shorter than its parent can be widened")
                return
            replacement = f"{column.kind}({declared_length(other)})"
            edits = rewriting.change_type(self.table, column, replacement)
            self._change(finding.rule, column.name, column.line, f"{finding.reason}; widened to {replacement}", *edits)

    def _drop_removed_indexes(self) -> None:
        for index, edits in rewriting.remove_elements(self.table, self.removed).items():
            key, rule, reason = self.removed[index]
            self.changes.append(Change(rule, self.table.label, key.name, key.line, reason, edits))

    def _set_engine(self) -> None:
        table = self.table
        replacement, reason = NDB, f"changed from {table.engine or 'the default engine'} to NDB"
        if table.temporary:
            if table.engine and not is_ndb(table.engine):
                return
            replacement, reason = "InnoDB", "NDB does not support temporary tables"
        elif is_ndb(table.engine) or has_special_engine(table):
            return
        edits = rewriting.set_engine(table, replacement)
        line = table.create.source.line(edits[0].span.start)
        self.changes.append(Change("engine", table.label, "", line, reason, edits))


_DEFINED_LATER = "it is defined after CREATE TABLE; convert the output of mysqldump --no-data instead"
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
    rules.NOT_CHECKED: "load the file into a scratch server, and convert the output of mysqldump instead",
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
