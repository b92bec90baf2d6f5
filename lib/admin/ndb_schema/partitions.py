"""How many parts NDB divides a table into.

By itself it makes one for each data node (and more where they have many processors), and each is a file of its own in
every checkpoint. A data node that comes back restores all of them, and then waits for a whole checkpoint.
"""

from __future__ import annotations

from quorate.lib.admin.ndb_schema.edits import Change, Edit
from quorate.lib.admin.ndb_schema.engines import stays_outside
from quorate.lib.admin.ndb_schema.schema import Table
from quorate.lib.admin.ndb_schema.source import Span

WHAT = "one-partition"
_EMPTY = "''"
_SETTINGS = "NDB_TABLE="
_CHOSEN = ("PARTITION_BALANCE", "FULLY_REPLICATED")
COMMENT = f"{_SETTINGS}PARTITION_BALANCE=FOR_RA_BY_NODE"
"""What NDB reads in the comment of a table that is to have one part in each node group."""
LONGEST = 2048
"""Characters of a table's comment."""


def one_partition(table: Table) -> Change | None:
    """*table* in one part in each node group.

    None where somebody has chosen how it is divided, its comment has no room for it, or it stays outside.
    """
    comment = _comment(table)
    if table.temporary or table.partitions or stays_outside(table) or any(word in comment for word in _CHOSEN):
        return None
    if _SETTINGS in comment:
        after = comment.replace(_SETTINGS, f"{COMMENT},", 1)
    else:
        after = f"{comment[:-1]}{' ' if len(comment) > len(_EMPTY) else ''}{COMMENT}{comment[-1]}"
    if len(after) - len(_EMPTY) > LONGEST:
        return None
    at = table.options_at
    edit = Edit(table.comment_span, after) if table.comment_span else Edit(Span(at, at), f" COMMENT={after}")
    reason = "one partition for each node group: a data node that failed is back sooner"
    return Change(WHAT, table.title, "", table.create.source.line(edit.span.start), reason, (edit,))


def clause(change: Change) -> str:
    """The same for an ALTER TABLE: the table's whole comment."""
    return f"COMMENT={change.edits[0].text.removeprefix(' COMMENT=')}"


def _comment(table: Table) -> str:
    """In its quotation marks."""
    place = table.comment_span
    return table.create.source.text[place.start : place.end] if place else _EMPTY
