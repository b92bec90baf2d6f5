"""The changes as ALTERs for a live database, in a safe order: foreign keys go first, and come last."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace

from quorate.lib.admin.ndb_schema import partitions, rules
from quorate.lib.admin.ndb_schema.convert import Conversion
from quorate.lib.admin.ndb_schema.edits import Change, edited
from quorate.lib.admin.ndb_schema.fixes import Fixes
from quorate.lib.admin.ndb_schema.rewriting import STRICT
from quorate.lib.admin.ndb_schema.schema import ForeignKey, Schema, Table
from quorate.lib.errors import Failed


def alters(conversion: Conversion) -> str:
    """The statements, as text; only a comment if there is nothing to change.

    Raises :class:`Failed` for what a live table cannot be brought to: the sentence names it.
    """
    fixes = [replace(one, changes=tuple(filter(_lives, one.changes))) for one in conversion.fixes]
    changed = [one for one in fixes if one.changes and not one.table.temporary]
    if not changed:
        return "-- Nothing to change.\n"
    titles = {one.table.title for one in changed}
    keys = [
        (table, foreign_key)
        for table in conversion.schema.tables
        for foreign_key in table.foreign_keys
        if table.title in titles or _title(conversion.schema, foreign_key) in titles
    ]
    for table, foreign_key in keys:
        if not foreign_key.name:
            columns = ", ".join(foreign_key.columns)
            raise Failed(
                f"{conversion.schema.source.name}:{foreign_key.line}: the foreign key of {table.title} ({columns}) has "
                "no name to drop it by; take the schema as the server shows it (mysqldump --no-data)"
            )
    lines = [
        "-- Stop the services that write to these tables first: until the last statement their foreign keys are away,",
        "-- and each ALTER copies its table. In strict mode no value is cut: what does not fit stops the ALTER.",
        STRICT,
        *(f"ALTER TABLE {_table(table)} DROP FOREIGN KEY {_quoted(key.name)};" for table, key in keys),
        *(line for one in changed for line in _statement(one)),
        *(_added(conversion.schema, table, key) for table, key in keys),
    ]
    return "\n".join(lines) + "\n"


def _lives(change: Change) -> bool:
    """Whether a table that MySQL has can need *change*: it lets no two CHECKs have one name, for one."""
    return change.what not in (rules.CHECK_NAME.id, rules.COLLATION.id)


def _title(schema: Schema, foreign_key: ForeignKey) -> str:
    parent = schema.parent(foreign_key)
    return parent.title if parent else ""


def _statement(fixes: Fixes) -> Iterator[str]:
    table = fixes.table
    text = table.create.source.text
    edits = [edit for change in fixes.changes for edit in change.edits]
    clauses: list[str] = []
    for column in table.columns:
        if column.element is None:
            continue
        place = column.element.span
        after = edited(text, edits, place)
        if after == text[place.start : place.end]:
            continue
        if column.stored_span is not None:
            raise Failed(
                f"{table.create.source.name}:{column.line}: MySQL makes no live column STORED that is VIRTUAL "
                f"({table.title}.{column.name}); convert the dump, and load it afresh"
            )
        clauses.append(f"MODIFY COLUMN {after}")
    for key in table.keys:
        if key.element is None or key.inline:
            continue
        place = key.element.span
        removed = any(edit.span.start <= place.start and place.end <= edit.span.end for edit in edits)
        after = "" if removed else edited(text, edits, place)
        if after == text[place.start : place.end]:
            continue
        clauses.append(f"DROP INDEX {_quoted(key.name)}")
        if after:
            clauses.append(f"ADD {after}")
    if any(change.what == "engine" for change in fixes.changes):
        clauses.append("ENGINE=NDB")
    clauses += [partitions.clause(change) for change in fixes.changes if change.what == partitions.WHAT]
    for change in fixes.changes:
        yield f"-- {change.column or table.name}: {change.reason}"
    yield f"ALTER TABLE {_table(table)}\n  " + ",\n  ".join(clauses) + ";"


def _added(schema: Schema, table: Table, foreign_key: ForeignKey) -> str:
    columns = foreign_key.target(schema.parent(foreign_key))
    database = foreign_key.parent_database
    target = _quoted(foreign_key.parent)
    if database:
        target = f"{_quoted(database)}.{target}"
    words = [
        f"ALTER TABLE {_table(table)} ADD CONSTRAINT {_quoted(foreign_key.name)}",
        f"FOREIGN KEY ({_list(foreign_key.columns)}) REFERENCES {target} ({_list(columns)})",
    ]
    for event, action in (("DELETE", foreign_key.on_delete), ("UPDATE", foreign_key.on_update)):
        if action:
            words.append(f"ON {event} {action}")
    return " ".join(words) + ";"


def _table(table: Table) -> str:
    name = _quoted(table.name)
    return f"{_quoted(table.database)}.{name}" if table.database else name


def _list(names: Iterable[str]) -> str:
    return ", ".join(map(_quoted, names))


def _quoted(name: str) -> str:
    return "`" + name.replace("`", "``") + "`"
