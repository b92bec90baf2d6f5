"""Render a conversion as ALTER statements for a live database. Foreign keys are dropped first and restored last."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import replace

from quorate.admin.workstation.ndb_schema import rules
from quorate.admin.workstation.ndb_schema.connection import literal, quoted
from quorate.admin.workstation.ndb_schema.convert import Conversion
from quorate.admin.workstation.ndb_schema.definitions import column_definition, foreign_key_definition, key_definition
from quorate.admin.workstation.ndb_schema.fixes import Change, Fixes
from quorate.admin.workstation.ndb_schema.narrowing import Narrowing
from quorate.admin.workstation.ndb_schema.report import printable
from quorate.admin.workstation.ndb_schema.schema import ForeignKey, Schema, Table
from quorate.lib.errors import Failed

_STRICT = "SET SESSION sql_mode = CONCAT_WS(',', NULLIF(@@SESSION.sql_mode, ''), 'STRICT_ALL_TABLES');"


def alters(conversion: Conversion) -> str:
    """Return the SQL script, which is only a comment if nothing needs to change.

    The script first checks that the rows fit the narrowed columns, and fails without a change if they do not.

    Raises Failed if a VIRTUAL column would have to become STORED.
    """
    fixes = [
        replace(table_fixes, changes=tuple(filter(_applies_to_live_table, table_fixes.changes)))
        for table_fixes in conversion.fixes
    ]
    changed = [table_fixes for table_fixes in fixes if table_fixes.changes]
    if not changed:
        return "-- Nothing to change.\n"
    labels = {table_fixes.before.label for table_fixes in changed}
    keys = [
        (table, foreign_key)
        for table in conversion.schema.tables
        for foreign_key in table.foreign_keys
        if table.label in labels or _parent_label(conversion.schema, foreign_key) in labels
    ]
    lines = [
        "-- Stop all services that write to these tables first. Foreign keys are not enforced until the script ends.",
        "-- Each ALTER copies its table. Strict mode makes it fail instead of truncating values.",
        "SET NAMES utf8mb4;",
        *(_guard(narrowing) for narrowing in conversion.narrowings if narrowing.table.label in labels),
        _STRICT,
        *(f"{_alter(table)} DROP FOREIGN KEY {quoted(key.name)};" for table, key in keys),
        *(line for table_fixes in changed for line in _alter_table(table_fixes)),
        *(f"{_alter(table)} ADD {foreign_key_definition(key)};" for table, key in keys),
    ]
    return "\n".join(lines) + "\n"


def _guard(narrowing: Narrowing) -> str:
    """Return a statement that fails if a row does not fit.

    The statement fails by setting an invalid SQL mode, because SIGNAL cannot be conditional.
    """
    subject = re.sub(r"[^\w.$-]", "?", f"{narrowing.table.label}.{narrowing.column.name}")
    message = f"Nothing was changed: {subject} has a value longer than {narrowing.capacity}"
    return f"SET SESSION sql_mode = IF(EXISTS(SELECT 1 {narrowing.overlong_rows}), '{message}', @@SESSION.sql_mode);"


def _applies_to_live_table(change: Change) -> bool:
    """Whether a table on MySQL can need *change*. Such a table cannot have duplicate CHECK names."""
    return change.kind != rules.CHECK_NAME.id


def _parent_label(schema: Schema, foreign_key: ForeignKey) -> str:
    parent = schema.parent(foreign_key)
    return parent.label if parent else ""


def _alter(table: Table) -> str:
    return f"ALTER TABLE {quoted(table.database, table.name)}"


def _alter_table(fixes: Fixes) -> Iterator[str]:
    for change in fixes.changes:
        yield printable(f"-- {change.column or fixes.before.name}: {change.reason}")
    yield f"{_alter(fixes.before)}\n  " + ",\n  ".join(_clauses(fixes.before, fixes.after)) + ";"


def _clauses(before: Table, after: Table) -> Iterator[str]:
    for old, new in zip(before.columns, after.columns, strict=True):
        if old.generated != new.generated:
            raise Failed(
                f"ALTER TABLE cannot change {before.label}.{old.name} from VIRTUAL to STORED; "
                "convert a dump and reload it instead"
            )
        if old != new:
            yield f"MODIFY COLUMN {column_definition(after, new)}"
    for key in before.keys:
        if (new_key := after.key(key.name)) != key:
            yield f"DROP INDEX {quoted(key.name)}"
            if new_key:
                yield f"ADD {key_definition(new_key)}"
    if before.engine != after.engine:
        yield f"ENGINE={after.engine}"
    if before.comment != after.comment:
        yield f"COMMENT={literal(after.comment)}"
