"""A schema with the smallest change that NDB takes: the whole file, with the reason of each change."""

from __future__ import annotations

from dataclasses import dataclass, replace

from quorate.lib.admin.ndb_schema import rules
from quorate.lib.admin.ndb_schema.check import check
from quorate.lib.admin.ndb_schema.edits import Change, edited
from quorate.lib.admin.ndb_schema.engines import is_ndb, stays_outside
from quorate.lib.admin.ndb_schema.fixes import Fixes, Refusal, fix
from quorate.lib.admin.ndb_schema.hashed import hash_only
from quorate.lib.admin.ndb_schema.partitions import one_partition
from quorate.lib.admin.ndb_schema.reading import read_schema
from quorate.lib.admin.ndb_schema.rules import Finding, Severity
from quorate.lib.admin.ndb_schema.schema import Schema, Table
from quorate.lib.admin.ndb_schema.source import read_source


@dataclass(frozen=True)
class Conversion:
    """What was converted. With *refusals* there is no result: *text* is then the file as it was."""

    schema: Schema
    text: str
    fixes: tuple[Fixes, ...]
    refusals: tuple[Refusal, ...]

    @property
    def changes(self) -> tuple[Change, ...]:
        """Every change, in the order of the file's lines."""
        return tuple(sorted((change for one in self.fixes for change in one.changes), key=lambda change: change.line))


def convert(schema: Schema, charset: str = "utf8mb4", *, small: bool = False) -> Conversion:
    """Convert every table of *schema* that is to be in NDB. *charset* as for :func:`read_schema`.

    With *small* each table has one partition for each node group, and a primary key of one column no ordered index.
    """
    source = schema.source
    findings = [finding for finding in check(schema) if finding.rule.severity is Severity.REFUSES]
    tables = {table.title: table for table in schema.tables}
    fixes = tuple(fix(schema, table, [one for one in findings if one.table == table.title]) for table in schema.tables)
    if small:
        fixes = tuple(replace(one, changes=one.changes + _smaller(one.table)) for one in fixes)
    refusals = [refusal for one in fixes for refusal in one.refusals]
    for finding in findings:
        if finding.table not in tables:
            refusals.append(Refusal(finding, "leave the statement out"))
        elif finding.rule is rules.FK_ENGINE and not _joined(schema, tables[finding.table], finding):
            refusals.append(Refusal(finding, "which of the two is to change is the service's choice"))
    refusals += [refusal for table in schema.tables if (refusal := _engine_later(table))]
    text = edited(source.text, (edit for one in fixes for change in one.changes for edit in change.edits))
    if not refusals:
        # A change may have made a new obstacle: a column STORED, or one that a later statement changes again.
        again = check(read_schema(read_source(text, source.name), charset))
        refusals = [
            Refusal(finding, "what would be changed does not suffice")
            for finding in again
            if finding.rule.severity is Severity.REFUSES
        ]
    if refusals:
        refusals.sort(key=lambda refusal: refusal.finding.line)
        return Conversion(schema, source.text, (), tuple(refusals))
    return Conversion(schema, text, fixes, ())


def _smaller(table: Table) -> tuple[Change, ...]:
    return tuple(change for change in (one_partition(table), hash_only(table)) if change)


def _joined(schema: Schema, table: Table, finding: Finding) -> bool:
    """Whether the conversion brings both ends of the foreign key into NDB."""
    for foreign_key in table.foreign_keys:
        if foreign_key.title == finding.column:
            parent = schema.parent(foreign_key)
            return parent is not None and not any(_outside(one) for one in (table, parent))
    return False


def _outside(table: Table) -> bool:
    return table.temporary or stays_outside(table)


def _engine_later(table: Table) -> Refusal | None:
    """A later ALTER TABLE that takes the table away from NDB again."""
    created = table.engine_span
    text = table.create.source.text[created.start : created.end] if created else ""
    if is_ndb(table.engine) or table.engine.upper() in text.upper():
        return None
    reason = f"a later statement gives the table the engine {table.engine}"
    return Refusal(Finding(rules.OTHER_ENGINE, table.title, "", table.line, reason), "leave that statement out")
