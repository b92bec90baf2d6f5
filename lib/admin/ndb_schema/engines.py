"""Which tables are meant to go to NDB."""

from __future__ import annotations

from quorate.lib.admin.ndb_schema.schema import Table

NDB = "NDB"
_NDB = ("NDB", "NDBCLUSTER")
_GENERAL = ("", "ARIA", "INNODB", "MYISAM")
"""What a table has that was not made for a special purpose; the empty one is the server's default."""


def is_ndb(engine: str) -> bool:
    """Whether *engine* is NDB, by either of its names."""
    return engine.upper() in _NDB


def stays_outside(table: Table) -> bool:
    """Whether *table* has an engine for a special purpose (MEMORY, CSV, BLACKHOLE, …), which is left to it."""
    return not is_ndb(table.engine) and table.engine.upper() not in _GENERAL
