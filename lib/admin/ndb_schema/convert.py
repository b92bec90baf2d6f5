"""Convert an SQL file to NDB with minimal changes, recording the reason for each."""

from __future__ import annotations

from dataclasses import dataclass, replace

from quorate.lib.admin.ndb_schema import rules
from quorate.lib.admin.ndb_schema.check import check
from quorate.lib.admin.ndb_schema.edits import Change, apply_edits
from quorate.lib.admin.ndb_schema.engines import is_excluded, is_ndb
from quorate.lib.admin.ndb_schema.fixes import Fixes, Refusal, fix
from quorate.lib.admin.ndb_schema.hashed import hash_only
from quorate.lib.admin.ndb_schema.partitions import one_partition
from quorate.lib.admin.ndb_schema.reading import read_schema
from quorate.lib.admin.ndb_schema.rules import Finding, Severity
from quorate.lib.admin.ndb_schema.schema import Schema, Table
from quorate.lib.admin.ndb_schema.source import read_source


@dataclass(frozen=True)
class Conversion:
    """The result of a conversion. If there are *refusals*, *text* is the unchanged input."""

    schema: Schema
    text: str
    fixes: tuple[Fixes, ...]
    refusals: tuple[Refusal, ...]

    @property
    def changes(self) -> tuple[Change, ...]:
        """All changes, ordered by line number."""
        return tuple(
            sorted(
                (change for table_fixes in self.fixes for change in table_fixes.changes), key=lambda change: change.line
            )
        )


def convert(schema: Schema, charset: str = "utf8mb4", *, small: bool = False) -> Conversion:
    """Convert every eligible table to NDB. *charset* must be the value that was passed to ``read_schema``.

    With *small*, each table gets one partition per node group, and single-column primary keys become hash-only.
    """
    source = schema.source
    findings = [finding for finding in check(schema) if finding.rule.severity is Severity.ERROR]
    tables = {table.label: table for table in schema.tables}
    fixes = tuple(
        fix(schema, table, [finding for finding in findings if finding.table == table.label]) for table in schema.tables
    )
    if small:
        fixes = tuple(
            replace(table_fixes, changes=table_fixes.changes + _small_table_changes(table_fixes.table))
            for table_fixes in fixes
        )
    refusals = [refusal for table_fixes in fixes for refusal in table_fixes.refusals]
    for finding in findings:
        if finding.table not in tables:
            refusals.append(Refusal(finding, "remove the statement"))
        elif finding.rule is rules.FK_ENGINE and not _converts_both_tables(schema, tables[finding.table], finding):
            refusals.append(Refusal(finding, "change the engine of one of the two tables manually"))
    refusals += [refusal for table in schema.tables if (refusal := _check_altered_engine(table))]
    text = apply_edits(
        source.text, (edit for table_fixes in fixes for change in table_fixes.changes for edit in change.edits)
    )
    if not refusals:
        # A fix can violate another rule (a STORED column enlarges the row) or be undone by a later statement.
        remaining = check(read_schema(read_source(text, source.name), charset))
        refusals = [
            Refusal(finding, "this error remains after the automatic fixes")
            for finding in remaining
            if finding.rule.severity is Severity.ERROR
        ]
    if refusals:
        refusals.sort(key=lambda refusal: refusal.finding.line)
        return Conversion(schema, source.text, (), tuple(refusals))
    return Conversion(schema, text, fixes, ())


def _small_table_changes(table: Table) -> tuple[Change, ...]:
    return tuple(change for change in (one_partition(table), hash_only(table)) if change)


def _converts_both_tables(schema: Schema, table: Table, finding: Finding) -> bool:
    """Whether both tables of the foreign key will use NDB after the conversion."""
    for foreign_key in table.foreign_keys:
        if foreign_key.label == finding.column:
            parent = schema.parent(foreign_key)
            return parent is not None and not is_excluded(table) and not is_excluded(parent)
    return False


def _check_altered_engine(table: Table) -> Refusal | None:
    """Return a refusal if a later ALTER TABLE would move the table out of NDB again."""
    created = table.engine_span
    text = table.create.source.text[created.start : created.end] if created else ""
    if is_ndb(table.engine) or table.engine.upper() in text.upper():
        return None
    reason = f"a later statement changes the engine to {table.engine}"
    return Refusal(Finding(rules.OTHER_ENGINE, table.label, "", table.line, reason), "remove that statement")
