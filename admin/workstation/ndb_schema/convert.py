"""Convert an SQL file to NDB with minimal changes, recording the reason for each."""

from __future__ import annotations

from dataclasses import dataclass, replace
from operator import attrgetter

from quorate.admin.workstation.ndb_schema import rules
from quorate.admin.workstation.ndb_schema.check import check
from quorate.admin.workstation.ndb_schema.edits import Change, Edit, apply_edits
from quorate.admin.workstation.ndb_schema.engines import is_excluded
from quorate.admin.workstation.ndb_schema.fixes import Fixes, Refusal, fix, refusal_reason
from quorate.admin.workstation.ndb_schema.hashed import hash_only
from quorate.admin.workstation.ndb_schema.narrowing import Narrowing, check_rows, narrowed_columns
from quorate.admin.workstation.ndb_schema.partitions import one_partition
from quorate.admin.workstation.ndb_schema.reading import read_schema
from quorate.admin.workstation.ndb_schema.rules import Finding, Severity
from quorate.admin.workstation.ndb_schema.schema import Schema, Table
from quorate.admin.workstation.ndb_schema.source import read_source

_REMAINS = "this error remains after the automatic fixes"
_SUPERSEDED = "convert the output of mysqldump --no-data instead"


@dataclass(frozen=True)
class Conversion:
    """The result of a conversion. If there are *refusals*, *text* is the unchanged input."""

    schema: Schema
    text: str
    fixes: tuple[Fixes, ...]
    refusals: tuple[Refusal, ...]
    replacements: tuple[Change, ...] = ()
    """The changes from MariaDB's syntax to MySQL's."""
    narrowings: tuple[Narrowing, ...] = ()
    warnings: tuple[Finding, ...] = ()
    """The narrowed columns, and the warnings of ``check``."""

    @property
    def changes(self) -> tuple[Change, ...]:
        """All changes, ordered by line number."""
        changes = (change for table_fixes in self.fixes for change in table_fixes.changes)
        return tuple(sorted((*self.replacements, *changes), key=lambda change: change.line))


def convert(schema: Schema, charset: str = "utf8mb4", *, small: bool = False) -> Conversion:
    """Convert every eligible table to NDB. *charset* must be the value that was passed to ``read_schema``.

    With *small*, each table gets one partition per node group, and single-column primary keys become hash-only.
    """
    source = schema.source
    all_findings = check(schema)
    # An error in an earlier form of a table may disappear with the other fixes, so it is left to the second check.
    errors = [
        finding for finding in all_findings if finding.rule.severity is not Severity.WARNING and not finding.superseded
    ]
    replacements = tuple(_replacement(finding, finding.edit) for finding in errors if finding.edit)
    findings = [finding for finding in errors if not finding.edit]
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
            refusals.append(Refusal(finding, refusal_reason(finding)))
        elif finding.rule is rules.FK_ENGINE and not _converts_both_tables(schema, tables[finding.table], finding):
            refusals.append(Refusal(finding, "change the engine of one of the two tables manually"))
    if refusals:
        return _refused(schema, refusals)
    result = Conversion(schema, source.text, fixes, (), replacements)
    text = apply_edits(source.text, (edit for change in result.changes for edit in change.edits))
    # A fix can violate another rule (a STORED column enlarges the row) or be undone by a later statement.
    after = read_schema(read_source(text, source.name), charset)
    if remaining := [finding for finding in check(after) if finding.rule.severity is not Severity.WARNING]:
        # Prefer the original finding, whose line number is that of the input.
        original = {(finding.rule, finding.table, finding.column): finding for finding in all_findings}
        remaining = [original.get((finding.rule, finding.table, finding.column), finding) for finding in remaining]
        return _refused(
            schema, [Refusal(finding, _SUPERSEDED if finding.superseded else _REMAINS) for finding in remaining]
        )
    narrowings = narrowed_columns(schema, after)
    if refusals := check_rows(schema, narrowings):
        return _refused(schema, refusals)
    warnings = [finding for finding in all_findings if finding.rule.severity is Severity.WARNING]
    warnings += [narrowing.finding for narrowing in narrowings]
    return replace(result, text=text, narrowings=narrowings, warnings=tuple(sorted(warnings, key=attrgetter("line"))))


def _refused(schema: Schema, refusals: list[Refusal]) -> Conversion:
    return Conversion(schema, schema.source.text, (), tuple(sorted(refusals, key=attrgetter("finding.line"))))


def _replacement(finding: Finding, edit: Edit) -> Change:
    reason = f"{finding.reason}; " + (f"replaced with {edit.text}" if edit.text else "removed")
    if finding.rule is rules.COLLATION:
        reason = f"replaced {finding.column} with {edit.text}; only characters from Unicode 6 on sort differently"
    return Change(finding.rule.id, finding.table, "", finding.line, reason, (edit,))


def _small_table_changes(table: Table) -> tuple[Change, ...]:
    return tuple(change for change in (one_partition(table), hash_only(table)) if change)


def _converts_both_tables(schema: Schema, table: Table, finding: Finding) -> bool:
    """Whether both tables of the foreign key will use NDB after the conversion."""
    for foreign_key in table.foreign_keys:
        if foreign_key.label == finding.column:
            parent = schema.parent(foreign_key)
            return parent is not None and not is_excluded(table) and not is_excluded(parent)
    return False
