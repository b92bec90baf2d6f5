"""The smallest change of one table that NDB takes and that no service has to know of; or why there is none."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace

from quorate.lib.admin.ndb_schema import rewriting, rules
from quorate.lib.admin.ndb_schema.check import blobs, differing
from quorate.lib.admin.ndb_schema.collations import nearest, unknown
from quorate.lib.admin.ndb_schema.edits import Change, Edit
from quorate.lib.admin.ndb_schema.engines import NDB, is_ndb, stays_outside
from quorate.lib.admin.ndb_schema.rules import Finding, Rule
from quorate.lib.admin.ndb_schema.schema import Column, Generated, Key, KeyKind, KeyPart, Schema, Table
from quorate.lib.admin.ndb_schema.sizes import (
    CHARACTER,
    KEY_LIMIT,
    OUTSIDE,
    ROW_LIMIT,
    characters,
    column_size,
    key_size,
    row_size,
)
from quorate.lib.admin.ndb_schema.source import Span, span
from quorate.lib.admin.ndb_schema.state import leads

SPARE = 2048
"""Bytes of a row that a TEXT made VARCHAR leaves free: two VARCHAR(255) that a service's next migration may add."""
SHORTEST = 255
"""Characters that a TEXT made VARCHAR must at least keep."""

_LONGER = {"VARCHAR": "TEXT", "VARBINARY": "BLOB"}
_SHORTER = {"TEXT": "VARCHAR", "TINYTEXT": "VARCHAR", "BLOB": "VARBINARY", "TINYBLOB": "VARBINARY"}
_TRIMMED = (rules.KEY_SIZE, rules.KEY_BLOB, rules.KEY_BIT, rules.VIRTUAL_KEY, rules.SPATIAL)


@dataclass(frozen=True)
class Refusal:
    """A finding that cannot be converted safely, and why not."""

    finding: Finding
    why: str


@dataclass(frozen=True)
class Fixes:
    """What is to be done to one table."""

    table: Table
    changes: tuple[Change, ...] = ()
    refusals: tuple[Refusal, ...] = ()


def fix(schema: Schema, table: Table, findings: Iterable[Finding]) -> Fixes:
    """The changes of *table* that answer its *findings* (those that NDB refuses)."""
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
        stored = self._stored()
        for key in self.table.keys:
            self._key(key, stored)
        for finding in self.findings:
            if finding.rule is rules.ROW_SIZE:
                self._row(finding)
            elif finding.rule is rules.FK_CASCADE_BLOB:
                self._cascade(finding)
            elif finding.rule is rules.CHECK_NAME:
                self._unname(finding)
            elif finding.rule is rules.KEY_DESCENDING:
                self._ascending(finding, stored)
            elif finding.rule is rules.FK_WIDTH:
                self._lengthen(finding)
            elif finding.rule is rules.COLLATION:
                self._collate(finding)
            elif finding.rule is rules.FK_INDEX_DROPPED:
                self._refuse(finding, "leave the statement out, or drop the foreign key before it and add it after it")
            elif finding.rule not in (*_TRIMMED, rules.TEMPORARY, rules.FK_ENGINE):
                self._refuse(finding, _WHY.get(finding.rule, "there is no change that the service would not see"))
        self._remove()
        self._engine()
        return Fixes(self.table, tuple(self.changes), tuple(self.refusals))

    def _refuse(self, finding: Finding, why: str) -> None:
        self.refusals.append(Refusal(finding, why))

    def _change(self, rule: Rule, about: str, line: int, reason: str, *edits: Edit) -> None:
        self.changes.append(Change(rule.id, self.table.title, about, line, reason, edits))

    def _about(self, name: str, *wanted: Rule) -> list[Finding]:
        return [finding for finding in self.findings if finding.rule in wanted and finding.column == name]

    def _stored(self) -> frozenset[str]:
        """Make the virtual columns of keys STORED: the same values, and the key stays."""
        done = set()
        for column in self.table.columns:
            keys = [key for key in self.table.keys if any(_is(part, column) for part in key.parts)]
            if column.generated is not Generated.VIRTUAL or not keys:
                continue
            if edits := rewriting.stored(self.table, column):
                reason = "an index cannot have a VIRTUAL column; STORED has the same values"
                self._change(rules.VIRTUAL_KEY, column.name, column.line, reason, *edits)
                done.add(column.name.lower())
        return frozenset(done)

    def _key(self, key: Key, stored: frozenset[str]) -> None:
        found = self._about(key.name, *_TRIMMED)
        kept = self._kept(key, stored)
        if not found or (kept == key.parts and key.kind is not KeyKind.SPATIAL):
            return
        if key.unique:
            why = "with fewer columns it would refuse rows that it takes now"
            if found[0].rule is rules.KEY_SIZE:
                why += ", and a key of a hash would be a new column, and blind to the collation"
            self._refuse(found[0], why)
            return
        shorter = replace(key, parts=kept)
        if why := self._needed(key, shorter):
            self._refuse(found[0], why)
            return
        if key.element is None:
            self._refuse(found[0], _LATER)
            return
        named = ", ".join(finding.reason for finding in found)
        if not kept:
            reason = f"removed: {named}; it only saves time, so queries that USE INDEX or FORCE INDEX it need a change"
            self.removed[key.element.index] = (key, found[0].rule.id, reason)
            return
        last, end = kept[-1].span, key.parts[-1].span
        if last is None or end is None:
            self._refuse(found[0], _LATER)
            return
        columns = ", ".join(part.column for part in kept)
        reason = f"{named}; only its first columns are kept ({columns}), which only costs time"
        self._change(found[0].rule, key.name, key.line, reason, Edit(Span(last.end, end.end), ""))

    def _kept(self, key: Key, stored: frozenset[str]) -> tuple[KeyPart, ...]:
        """As many of the first columns as NDB takes."""
        kept: tuple[KeyPart, ...] = ()
        if key.kind is KeyKind.SPATIAL:
            return kept
        for part in key.parts:
            column = self.table.column(part.column)
            if column is None or column.kind in OUTSIDE or column.kind == "BIT":
                return kept
            if column.generated is Generated.VIRTUAL and column.name.lower() not in stored:
                return kept
            if key_size(self.table, replace(key, parts=(*kept, part))) > KEY_LIMIT:
                return kept
            kept = (*kept, part)
        return kept

    def _needed(self, key: Key, shorter: Key) -> str:
        """Why *key* cannot become *shorter*; empty if it can."""
        left = [other for other in self.table.keys if other is not key] + [shorter]
        for foreign_key in self.table.foreign_keys:
            if leads(key, foreign_key.columns) and not any(leads(other, foreign_key.columns) for other in left):
                return f"foreign key {foreign_key.name!r} needs an index of all of its columns"
        for column in self.table.columns:
            if column.auto_increment and not any(_is(part, column) for other in left for part in other.parts):
                return f"AUTO_INCREMENT column {column.name!r} needs an index"
        return ""

    def _row(self, finding: Finding) -> None:
        """Make as few VARCHARs TEXT as bring the row below the limit, the widest first, and none of a key."""
        if any(foreign_key.on_delete == "CASCADE" for foreign_key in self.table.foreign_keys):
            self._refuse(finding, "a TEXT would make it smaller, which its ON DELETE CASCADE rules out")
            return
        used = {part.column.lower() for key in self.table.keys for part in key.parts}
        used |= {name.lower() for foreign_key in self.table.foreign_keys for name in foreign_key.columns}
        free = [column for column in self.table.columns if self._may_be_text(column, used)]
        free.sort(key=column_size, reverse=True)
        size = row_size(self.table)
        chosen: list[Column] = []
        for column in free:
            if size <= ROW_LIMIT:
                break
            longer = replace(column, kind=_LONGER[column.kind], arguments=())
            size += column_size(longer) - column_size(column)
            chosen.append(column)
        if size > ROW_LIMIT:
            why = f"with every VARCHAR that has no key and no default as TEXT it would still have {size:,} bytes"
            self._refuse(finding, why)
            return
        for column in chosen:
            kind = _LONGER[column.kind]
            reason = f"{finding.reason}; as {kind} this column takes 264 instead of {column_size(column):,}"
            self._change(finding.rule, column.name, column.line, reason, *rewriting.retyped(self.table, column, kind))

    def _may_be_text(self, column: Column, used: set[str]) -> bool:
        return (
            column.kind in _LONGER
            and column.generated is None
            and not column.default
            and column.name.lower() not in used
            and rewriting.written(self.table, column) == column.kind
        )

    def _cascade(self, finding: Finding) -> None:
        """Make the TEXTs of a child VARCHARs that fill what the row has left."""
        if any(change.what == finding.rule.id for change in self.changes):
            return  # Another foreign key of the same table.
        columns = blobs(self.table)
        for column in columns:
            if column.kind not in _SHORTER or rewriting.written(self.table, column) != column.kind:
                kept = "comes by ALTER TABLE" if column.element is None else f"is {column.kind}"
                self._refuse(finding, f"column {column.name!r} {kept}, which no VARCHAR of a row can stand for")
                return
        tiny = {column.name: 255 for column in columns if column.kind.startswith("TINY")}
        room = ROW_LIMIT - SPARE - row_size(self.table) + sum(map(column_size, columns))
        room -= sum(column_size(_shorter(column, 255)) for column in columns if column.name in tiny)
        wide = [column for column in columns if column.name not in tiny]
        lengths = dict(tiny)
        for column in wide:
            octets = CHARACTER[column.charset] if column.kind == "TEXT" else 1
            lengths[column.name] = (room // len(wide) // 4 * 4 - 2) // octets
        if room < 0 or any(length < SHORTEST for length in lengths.values()):
            self._refuse(finding, "as VARCHAR its TEXT columns do not fit into the row")
            return
        begin = self.table.create.tokens[0].start
        # The header of a dump ends the strict mode, and what is too long would be cut.
        strict = (Edit(Span(begin, begin), f"{rewriting.STRICT}\n"),)
        for column in columns:
            kind, length = _SHORTER[column.kind], lengths[column.name]
            unit = "characters" if kind == "VARCHAR" else "bytes"
            less = "" if column.name in tiny else f"; it holds at most {length:,} {unit} (before: 65,535 bytes)"
            reason = f"{finding.reason}; {kind}({length}) fits into the row{less}"
            edits = rewriting.retyped(self.table, column, f"{kind}({length})")
            if column in wide[:1]:
                edits += strict
            self._change(finding.rule, column.name, column.line, reason, *edits)

    def _unname(self, finding: Finding) -> None:
        """Leave the name to the server; no service asks for it."""
        one = next(one for one in self.table.checks if one.name == finding.column)
        reason = f"{finding.reason}; the server names this one"
        self._change(finding.rule, one.name, one.line, reason, Edit(one.name_span, ""))

    def _ascending(self, finding: Finding, stored: frozenset[str]) -> None:
        """An index is read backwards as well: the direction only matters to one that mixes both."""
        key = next(key for key in self.table.keys if key.name == finding.column)
        if key.element is None:
            self._refuse(finding, _LATER)
            return
        edits = [Edit(part.descending, "") for part in self._kept(key, stored) if part.descending]
        if edits:
            reason = f"{finding.reason}; ascending it holds the same"
            self._change(finding.rule, key.name, key.line, reason, *edits)

    def _lengthen(self, finding: Finding) -> None:
        """Give the columns of a foreign key the length of the parent's: it lets nothing in that is not there."""
        foreign_key = next(one for one in self.table.foreign_keys if one.title == finding.column)
        parent = self.schema.parent(foreign_key)
        for column, other in differing(self.table, parent, foreign_key) if parent else ():
            if any((change.what, change.column) == (finding.rule.id, column.name) for change in self.changes):
                continue  # It is in two foreign keys, or the key has two such columns.
            shorter = column.kind == other.kind and characters(column) < characters(other)
            if not shorter or rewriting.written(self.table, column) != column.kind:
                self._refuse(finding, "only a column that is shorter than its parent's can be changed unseen")
                return
            wanted = f"{column.kind}({characters(other)})"
            edits = rewriting.retyped(self.table, column, wanted)
            self._change(finding.rule, column.name, column.line, f"{finding.reason}; {wanted} like that", *edits)

    def _collate(self, finding: Finding) -> None:
        """Put MySQL's nearest in the place of each collation that it does not know."""
        if any(change.what == finding.rule.id for change in self.changes):
            return  # There is a finding for each place.
        for token in unknown(self.table.create):
            wanted = nearest(token.text)
            if not wanted:
                self._refuse(finding, "which collation of MySQL sorts and compares as the service needs is its choice")
                return
            reason = f"MySQL does not know {token.text}; only characters that Unicode 6 and later have sort otherwise"
            line = self.table.create.source.line(token.start)
            self._change(finding.rule, "", line, reason, Edit(span([token]), wanted))

    def _remove(self) -> None:
        """Take the removed indexes out."""
        for index, edits in rewriting.without(self.table, self.removed).items():
            key, rule, reason = self.removed[index]
            self.changes.append(Change(rule, self.table.title, key.name, key.line, reason, edits))

    def _engine(self) -> None:
        table = self.table
        wanted, reason = NDB, f"{table.engine or 'the default'} becomes NDB"
        if table.temporary:
            if table.engine and not is_ndb(table.engine):
                return
            wanted, reason = "InnoDB", "NDB has no temporary tables"
        elif is_ndb(table.engine) or stays_outside(table):
            return
        edit = rewriting.engine(table, wanted)
        line = table.create.source.line(edit.span.start)
        self.changes.append(Change("engine", table.title, "", line, reason, (edit,)))


_LATER = "it comes by a later statement; take the schema as it is after all of them (mysqldump --no-data)"
_WHY = {
    rules.UNIQUE_PREFIX: "with the whole column it would take rows that it refuses now",
    rules.FULLTEXT: "without it, MATCH … AGAINST fails (1191)",
    rules.FK_UPDATE_CASCADE: "without it, changing the parent's key fails (1451)",
    rules.FK_NOT_UNIQUE: "a unique key there would refuse rows that the parent takes now",
    rules.BLOB_DEFAULT: "without it, rows inserted without this column are refused or NULL",
    rules.AUTO_INCREMENT_PRIMARY: "which column is the primary key is the service's choice",
    rules.PARTITIONS: "how it is to be partitioned is the service's choice",
    rules.SAVEPOINT: "what is rolled back instead is the service's choice",
    rules.NAME_LENGTH: "the service has that name in its code",
}


def _shorter(column: Column, length: int) -> Column:
    return replace(column, kind=_SHORTER[column.kind], arguments=(length,))


def _is(part: KeyPart, column: Column) -> bool:
    return part.column.lower() == column.name.lower()
