"""Tests for reducing small tables to one partition per node group."""

from __future__ import annotations

import pytest

from quorate.admin.workstation.ndb_schema.convert import convert
from quorate.admin.workstation.ndb_schema.live import alters
from tests.support.schemas import schema

OPTION = "NDB_TABLE=PARTITION_BALANCE=FOR_RA_BY_NODE"


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (") ENGINE=InnoDB CHARSET=utf8mb3;", f") COMMENT='{OPTION}' ENGINE=NDB CHARSET=utf8mb3;"),
        (");", f") ENGINE=NDB COMMENT='{OPTION}';"),
        (") ENGINE=InnoDB COMMENT='a; b';", f") ENGINE=NDB COMMENT='a; b {OPTION}';"),
        (') COMMENT "" ENGINE=NDB;', f') COMMENT "{OPTION}" ENGINE=NDB;'),
        (") ENGINE=NDB COMMENT='a NDB_TABLE=READ_BACKUP=0';", f") ENGINE=NDB COMMENT='a {OPTION},READ_BACKUP=0';"),
        (
            ") ENGINE=NDB COMMENT='NDB_TABLE=FULLY_REPLICATED=1';",
            ") ENGINE=NDB COMMENT='NDB_TABLE=FULLY_REPLICATED=1';",
        ),
        (f") ENGINE=NDB COMMENT='{2006 * 'a'}';", f") ENGINE=NDB COMMENT='{2006 * 'a'}';"),
        (") ENGINE=MEMORY;", ") ENGINE=MEMORY;"),
        (") ENGINE=NDB PARTITION BY KEY (id);", ") ENGINE=NDB PARTITION BY KEY (id);"),
    ],
)
def test_small_table_gets_one_partition_unless_partitioning_is_explicit(before: str, after: str) -> None:
    start = "CREATE TABLE t (id int PRIMARY KEY COMMENT 'NDB_TABLE='"
    result = convert(schema(start + before), small=True)
    assert result.refusals == ()
    assert result.text == start + after


def test_alter_preserves_the_existing_comment() -> None:
    sql = "CREATE TABLE t (id int PRIMARY KEY) COMMENT='it''s'; CREATE TABLE u (id int PRIMARY KEY) ENGINE=NDB;"
    text = alters(convert(schema(sql), small=True))
    assert f"ALTER TABLE `t`\n  ENGINE=NDB,\n  COMMENT='it''s {OPTION}';" in text
    assert f"ALTER TABLE `u`\n  COMMENT='{OPTION}';" in text
    assert "-- u: one partition per node group" in text
