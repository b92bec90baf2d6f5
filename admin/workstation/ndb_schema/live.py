"""Render a conversion as ALTER statements for a live database. Foreign keys are dropped first and restored last."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from dataclasses import replace

from quorate.admin.workstation.ndb_schema import partitions, rules
from quorate.admin.workstation.ndb_schema.convert import Conversion
from quorate.admin.workstation.ndb_schema.edits import Change, Edit, apply_edits
from quorate.admin.workstation.ndb_schema.fixes import Fixes
from quorate.admin.workstation.ndb_schema.narrowing import Narrowing
from quorate.admin.workstation.ndb_schema.rewriting import STRICT, quoted, quoted_table
from quorate.admin.workstation.ndb_schema.schema import ForeignKey, Key, Schema, Table
from quorate.admin.workstation.ndb_schema.source import Span
from quorate.lib.errors import Failed


def alters(conversion: Conversion) -> str:
    """Return the SQL script, which is only a comment if nothing needs to change.

    The script first checks that the rows fit the narrowed columns, and fails without a change if they do not.

    Raises Failed if an affected foreign key is unnamed, or if a VIRTUAL column would have to become STORED.
    """
    fixes = [
        replace(table_fixes, changes=tuple(filter(_applies_to_live_table, table_fixes.changes)))
        for table_fixes in conversion.fixes
    ]
    changed = [table_fixes for table_fixes in fixes if table_fixes.changes and not table_fixes.table.temporary]
    if not changed:
        return "-- Nothing to change.\n"
    labels = {table_fixes.table.label for table_fixes in changed}
    keys = [
        (table, foreign_key)
        for table in conversion.schema.tables
        for foreign_key in table.foreign_keys
        if table.label in labels or _parent_label(conversion.schema, foreign_key) in labels
    ]
    for table, foreign_key in keys:
        if not foreign_key.name:
            columns = ", ".join(foreign_key.columns)
            raise Failed(
                f"{conversion.schema.source.name}:{foreign_key.line}: cannot drop the unnamed foreign key of "
                f"{table.label} ({columns}); convert the output of mysqldump --no-data instead"
            )
    lines = [
        "-- Stop all services that write to these tables first. Foreign keys are not enforced until the script ends.",
        "-- Each ALTER copies its table. Strict mode makes it fail instead of truncating values.",
        *(_guard(narrowing) for narrowing in conversion.narrowings if narrowing.table.label in labels),
        STRICT,
        *(f"ALTER TABLE {quoted_table(table)} DROP FOREIGN KEY {quoted(key.name)};" for table, key in keys),
        *(line for table_fixes in changed for line in _alter_table(table_fixes)),
        *(_add_foreign_key(conversion.schema, table, key) for table, key in keys),
    ]
    return "\n".join(lines) + "\n"


def _guard(narrowing: Narrowing) -> str:
    """Return a statement that fails if a row does not fit. It sets an invalid mode, as SIGNAL has no condition."""
    subject = re.sub(r"[^\w.$-]", "?", f"{narrowing.table.label}.{narrowing.column.name}")
    message = f"Nothing was changed: {subject} has a value longer than {narrowing.capacity}"
    return f"SET SESSION sql_mode = IF(EXISTS(SELECT 1 {narrowing.overlong_rows}), '{message}', @@SESSION.sql_mode);"


def _applies_to_live_table(change: Change) -> bool:
    """Whether a table on MySQL can need *change*. It cannot have duplicate CHECK names."""
    return change.kind != rules.CHECK_NAME.id


def _parent_label(schema: Schema, foreign_key: ForeignKey) -> str:
    parent = schema.parent(foreign_key)
    return parent.label if parent else ""


def _alter_table(fixes: Fixes) -> Iterator[str]:
    table = fixes.table
    text = table.create.source.text
    edits = [edit for change in fixes.changes for edit in change.edits]
    clauses: list[str] = []
    for column in table.columns:
        if column.element is None:
            continue
        span = column.element.span
        after = apply_edits(text, edits, span)
        if after == text[span.start : span.end]:
            continue
        if column.stored_span is not None:
            raise Failed(
                f"{table.create.source.name}:{column.line}: ALTER TABLE cannot change {table.label}.{column.name} "
                "from VIRTUAL to STORED; convert a dump and reload it instead"
            )
        clauses.append(f"MODIFY COLUMN {after}")
    clauses += [clause for key in table.keys for clause in _key_clauses(text, edits, key)]
    if any(change.kind == "engine" for change in fixes.changes):
        clauses.append("ENGINE=NDB")
    clauses += [partitions.clause(change) for change in fixes.changes if change.kind == partitions.CHANGE_KIND]
    for change in fixes.changes:
        yield f"-- {change.column or table.name}: {change.reason}"
    yield f"ALTER TABLE {quoted_table(table)}\n  " + ",\n  ".join(clauses) + ";"


def _key_clauses(text: str, edits: list[Edit], key: Key) -> Iterator[str]:
    span, head, tail = key.element.span if key.element and not key.inline else None, "", ""
    first, last = key.parts[0].span, key.parts[-1].span
    if key.statement and first and last:
        key_type = "UNIQUE KEY" if key.unique else "KEY"
        span, head, tail = Span(first.start, last.end), f"{key_type} {quoted(key.name)} (", ")"
    if span is None:
        return
    removed = any(edit.span.start <= span.start and span.end <= edit.span.end for edit in edits)
    after = "" if removed else apply_edits(text, edits, span)
    if after != text[span.start : span.end]:
        yield f"DROP INDEX {quoted(key.name)}"
        if after:
            yield f"ADD {head}{after}{tail}"


def _add_foreign_key(schema: Schema, table: Table, foreign_key: ForeignKey) -> str:
    columns = foreign_key.target(schema.parent(foreign_key))
    database = foreign_key.parent_database
    target = quoted(foreign_key.parent)
    if database:
        target = f"{quoted(database)}.{target}"
    clauses = [
        f"ALTER TABLE {quoted_table(table)} ADD CONSTRAINT {quoted(foreign_key.name)}",
        f"FOREIGN KEY ({_quoted_list(foreign_key.columns)}) REFERENCES {target} ({_quoted_list(columns)})",
    ]
    for event, action in (("DELETE", foreign_key.on_delete), ("UPDATE", foreign_key.on_update)):
        if action:
            clauses.append(f"ON {event} {action}")
    return " ".join(clauses) + ";"


def _quoted_list(names: Iterable[str]) -> str:
    return ", ".join(map(quoted, names))
