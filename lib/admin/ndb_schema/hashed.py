"""Primary keys without the ordered index that NDB makes beside their hash.

A data node that starts activates the indexes one by one, and waits at least 20 ms for each, however empty it is
(``Dbdict::trans_commit_first`` in MySQL's source). A third of the services' indexes are those of their ids.
"""

from __future__ import annotations

from quorate.lib.admin.ndb_schema.edits import Change, Edit
from quorate.lib.admin.ndb_schema.engines import stays_outside
from quorate.lib.admin.ndb_schema.schema import Table
from quorate.lib.admin.ndb_schema.source import Span, word

WHAT = "hash-only"


def hash_only(table: Table) -> Change | None:
    """The primary key of *table* as a hash alone: rows are found by it as before, a range of it reads them all.

    None for a key of several columns, whose first ones only the ordered index finds; for one that is written at its
    column, where SQL has no words for it; and where somebody has chosen, or the table stays outside.
    """
    key = table.primary
    if key is None or key.element is None or key.inline or len(key.parts) > 1:
        return None
    place = key.element.span
    chosen = any(word(token) == "USING" for token in table.create.tokens if place.start <= token.start < place.end)
    if chosen or table.temporary or stays_outside(table):
        return None
    reason = "no ordered index beside the primary key's hash: a data node that failed is back sooner"
    return Change(WHAT, table.title, key.name, key.line, reason, (Edit(Span(place.end, place.end), " USING HASH"),))
