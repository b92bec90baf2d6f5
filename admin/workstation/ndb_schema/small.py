"""Shorten the restart of a data node by giving small tables fewer partitions and indexes."""

from __future__ import annotations

from dataclasses import replace

from quorate.admin.workstation.ndb_schema.engines import has_special_engine
from quorate.admin.workstation.ndb_schema.fixes import Change, Fixes

_SETTINGS = "NDB_TABLE="
_PARTITION_OPTIONS = ("PARTITION_BALANCE", "FULLY_REPLICATED")
_ONE_PARTITION = f"{_SETTINGS}PARTITION_BALANCE=FOR_RA_BY_NODE"
_MAX_COMMENT_LENGTH = 2048


def one_partition(fixes: Fixes) -> Fixes:
    """Select one partition per node group in the table comment, unless the partitioning is already specified.

    By default, NDB creates one partition per data node, or more on nodes with many CPUs. Each is a separate file in
    every local checkpoint. A restarting data node restores all of them and then waits for a complete checkpoint.
    """
    table = fixes.after
    if table.partitions or has_special_engine(table) or any(option in table.comment for option in _PARTITION_OPTIONS):
        return fixes
    if _SETTINGS in table.comment:
        comment = table.comment.replace(_SETTINGS, f"{_ONE_PARTITION},", 1)
    else:
        comment = f"{table.comment} {_ONE_PARTITION}" if table.comment else _ONE_PARTITION
    if len(comment) > _MAX_COMMENT_LENGTH:
        return fixes
    change = Change("one-partition", table.label, "", "one partition per node group shortens data node restarts")
    return replace(fixes, after=replace(table, comment=comment), changes=(*fixes.changes, change))


def hash_only(fixes: Fixes) -> Fixes:
    """Omit the ordered index of a single-column primary key. Range queries on it become table scans.

    A starting data node activates indexes one at a time and takes at least 20 ms for each, even if it is empty
    (``Dbdict::trans_commit_first`` in the MySQL source). ID columns account for a third of the OpenStack indexes.
    A composite key keeps its ordered index, for lookups by its leading columns.
    """
    table = fixes.after
    key = fixes.after.primary
    if key is None or key.hashed or len(key.parts) > 1 or has_special_engine(table):
        return fixes
    change = Change("hash-only", table.label, key.name, "a hash-only primary key shortens data node restarts")
    return replace(fixes, after=table.with_key(replace(key, hashed=True)), changes=(*fixes.changes, change))
