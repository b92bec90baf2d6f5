"""Make primary keys hash-only, which omits the ordered index that NDB otherwise adds.

A starting data node activates indexes one at a time and takes at least 20 ms for each, even if it is empty
(``Dbdict::trans_commit_first`` in the MySQL source). ID columns account for a third of the OpenStack indexes.
"""

from __future__ import annotations

from quorate.admin.workstation.ndb_schema.edits import Change, Edit
from quorate.admin.workstation.ndb_schema.engines import is_excluded
from quorate.admin.workstation.ndb_schema.schema import Table
from quorate.admin.workstation.ndb_schema.source import Span

CHANGE_KIND = "hash-only"


def hash_only(table: Table) -> Change | None:
    """Add USING HASH to the primary key. Lookups are unaffected, but range queries become table scans.

    Return None for a composite key (lookups by its leading columns need the ordered index), an inline key (the syntax
    does not allow USING), a key with an explicit index type, or a table that stays outside NDB.
    """
    key = table.primary
    if key is None or key.element is None or key.inline or len(key.parts) > 1:
        return None
    span = key.element.span
    explicit_type = any(
        token.keyword == "USING" for token in table.create.tokens if span.start <= token.start < span.end
    )
    if explicit_type or is_excluded(table):
        return None
    reason = "a hash-only primary key shortens data node restarts"
    return Change(
        CHANGE_KIND, table.label, key.name, key.line, reason, (Edit(Span(span.end, span.end), " USING HASH"),)
    )
