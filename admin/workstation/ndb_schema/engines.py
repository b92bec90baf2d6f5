"""Decide which tables are converted to NDB, based on their storage engine."""

from __future__ import annotations

from quorate.admin.workstation.ndb_schema.schema import Table

NDB = "NDB"
_NDB_NAMES = ("NDB", "NDBCLUSTER")
_GENERAL_PURPOSE = ("ARIA", "INNODB", "MYISAM")
"""The engines that are converted."""


def is_ndb(engine: str) -> bool:
    """Whether *engine* is NDB, by either of its names."""
    return engine.upper() in _NDB_NAMES


def has_special_engine(table: Table) -> bool:
    """Whether *table* uses a special-purpose engine such as MEMORY, CSV or BLACKHOLE."""
    return not is_ndb(table.engine) and table.engine.upper() not in _GENERAL_PURPOSE
