"""Reduce small tables to one partition per node group.

By default, NDB creates one partition per data node, or more on nodes with many CPUs. Each is a separate file in every
local checkpoint. A restarting data node restores all of them and then waits for a complete checkpoint.
"""

from __future__ import annotations

from quorate.admin.workstation.ndb_schema.edits import Change, Edit
from quorate.admin.workstation.ndb_schema.engines import is_excluded
from quorate.admin.workstation.ndb_schema.schema import Table
from quorate.admin.workstation.ndb_schema.source import Span

CHANGE_KIND = "one-partition"
_EMPTY = "''"
_SETTINGS = "NDB_TABLE="
_PARTITION_OPTIONS = ("PARTITION_BALANCE", "FULLY_REPLICATED")
COMMENT = f"{_SETTINGS}PARTITION_BALANCE=FOR_RA_BY_NODE"
"""The table comment that selects one partition per node group."""
MAX_COMMENT_LENGTH = 2048


def one_partition(table: Table) -> Change | None:
    """Add the partition balance option to the table comment.

    Return None if the partitioning is already specified, the comment would be too long, or the table stays outside NDB.
    """
    comment = _comment(table)
    if table.partitions or is_excluded(table) or any(option in comment for option in _PARTITION_OPTIONS):
        return None
    if _SETTINGS in comment:
        after = comment.replace(_SETTINGS, f"{COMMENT},", 1)
    else:
        after = f"{comment[:-1]}{' ' if len(comment) > len(_EMPTY) else ''}{COMMENT}{comment[-1]}"
    if len(after) - len(_EMPTY) > MAX_COMMENT_LENGTH:
        return None
    offset = table.options_at
    edit = Edit(table.comment_span, after) if table.comment_span else Edit(Span(offset, offset), f" COMMENT={after}")
    reason = "one partition per node group shortens data node restarts"
    return Change(CHANGE_KIND, table.label, "", table.create.source.line(edit.span.start), reason, (edit,))


def clause(change: Change) -> str:
    """Return the ALTER TABLE clause for *change*, which sets the complete table comment."""
    return f"COMMENT={change.edits[0].text.removeprefix(' COMMENT=')}"


def _comment(table: Table) -> str:
    """Return the table comment, including its quotes."""
    span = table.comment_span
    return table.create.source.text[span.start : span.end] if span else _EMPTY
