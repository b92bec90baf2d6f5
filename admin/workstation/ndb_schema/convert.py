"""Convert a schema to NDB with minimal changes, recording the reason for each."""

from __future__ import annotations

from dataclasses import dataclass, replace
from operator import attrgetter

from quorate.admin.workstation.ndb_schema import rules
from quorate.admin.workstation.ndb_schema.check import check
from quorate.admin.workstation.ndb_schema.collations import closest_collation
from quorate.admin.workstation.ndb_schema.connection import Connection
from quorate.admin.workstation.ndb_schema.engines import has_special_engine
from quorate.admin.workstation.ndb_schema.fixes import Change, Fixes, Refusal, fix, refusal_reason
from quorate.admin.workstation.ndb_schema.narrowing import Narrowing, check_rows, narrowed_columns
from quorate.admin.workstation.ndb_schema.rules import Finding, Severity
from quorate.admin.workstation.ndb_schema.schema import Schema, Table
from quorate.admin.workstation.ndb_schema.small import hash_only, one_partition

_REMAINS = "this error remains after the automatic fixes"


@dataclass(frozen=True)
class Conversion:
    """The result of a conversion. If there are *refusals*, *after* is the unchanged *schema*."""

    schema: Schema
    after: Schema
    fixes: tuple[Fixes, ...]
    refusals: tuple[Refusal, ...]
    replacements: tuple[Change, ...] = ()
    """The changes from MariaDB's syntax to MySQL's."""
    narrowings: tuple[Narrowing, ...] = ()
    warnings: tuple[Finding, ...] = ()
    """The narrowed columns, and the warnings of ``check``."""

    @property
    def changes(self) -> tuple[Change, ...]:
        """All changes, ordered by table."""
        changes = (change for table_fixes in self.fixes for change in table_fixes.changes)
        return tuple(sorted((*self.replacements, *changes), key=lambda change: change.table))


def convert(schema: Schema, connection: Connection, *, small: bool = False) -> Conversion:
    """Plan the conversion of every eligible table. *connection* is used only to check that the rows will fit.

    With *small*, each table gets one partition per node group, and single-column primary keys become hash-only.
    """
    all_findings = check(schema)
    errors = [finding for finding in all_findings if finding.rule.severity is not Severity.WARNING]
    replacements = tuple(
        Change(finding.rule.id, finding.table, finding.column, f"{finding.reason}; {finding.fix}")
        for finding in errors
        if finding.fix
    )
    findings = [finding for finding in errors if not finding.fix]
    tables = {table.label: table for table in schema.tables}
    fixes = tuple(
        fix(schema, _with_mysql_collations(table), [finding for finding in findings if finding.table == table.label])
        for table in schema.tables
    )
    if small:
        fixes = tuple(hash_only(one_partition(table_fixes)) for table_fixes in fixes)
    refusals = [refusal for table_fixes in fixes for refusal in table_fixes.refusals]
    for finding in findings:
        if finding.table not in tables:
            refusals.append(Refusal(finding, refusal_reason(finding)))
        elif finding.rule is rules.FK_ENGINE and not _converts_both_tables(schema, tables[finding.table], finding):
            refusals.append(Refusal(finding, "change the engine of one of the two tables manually"))
    if refusals:
        return _refused(schema, refusals)
    databases = tuple(
        replace(database, collation=closest_collation(database.collation)) for database in schema.databases
    )
    after = Schema(tuple(table_fixes.after for table_fixes in fixes), (), databases, schema.objects)
    # Check the converted schema again, because a fix can violate another rule. A STORED column enlarges the row.
    if remaining := [finding for finding in check(after) if finding.rule.severity is not Severity.WARNING]:
        return _refused(schema, [Refusal(finding, _REMAINS) for finding in remaining])
    narrowings = narrowed_columns(schema, after)
    if refusals := list(check_rows(connection, narrowings)):
        return _refused(schema, refusals)
    warnings = [finding for finding in all_findings if finding.rule.severity is Severity.WARNING]
    warnings += [narrowing.finding for narrowing in narrowings]
    return Conversion(
        schema=schema,
        after=after,
        fixes=fixes,
        refusals=(),
        replacements=replacements,
        narrowings=narrowings,
        warnings=tuple(warnings),
    )


def _refused(schema: Schema, refusals: list[Refusal]) -> Conversion:
    return Conversion(schema, schema, (), tuple(sorted(refusals, key=attrgetter("finding.table"))))


def _with_mysql_collations(table: Table) -> Table:
    columns = tuple(replace(column, collation=closest_collation(column.collation)) for column in table.columns)
    return replace(table, collation=closest_collation(table.collation), columns=columns)


def _converts_both_tables(schema: Schema, table: Table, finding: Finding) -> bool:
    """Whether both tables of the foreign key will use NDB after the conversion."""
    for foreign_key in table.foreign_keys:
        if foreign_key.name == finding.column:
            parent = schema.parent(foreign_key)
            return parent is not None and not has_special_engine(table) and not has_special_engine(parent)
    return False
