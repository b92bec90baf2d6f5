"""Tables in one partition for each node group: what is written for it, and which tables are left alone."""

from __future__ import annotations

import pytest

from quorate.lib.admin.ndb_schema.convert import convert
from quorate.lib.admin.ndb_schema.live import alters
from tests.support.schemas import schema

WANTED = "NDB_TABLE=PARTITION_BALANCE=FOR_RA_BY_NODE"


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (") ENGINE=InnoDB CHARSET=utf8mb3;", f") COMMENT='{WANTED}' ENGINE=NDB CHARSET=utf8mb3;"),
        (");", f") ENGINE=NDB COMMENT='{WANTED}';"),
        (") ENGINE=InnoDB COMMENT='a; b';", f") ENGINE=NDB COMMENT='a; b {WANTED}';"),
        (') COMMENT "" ENGINE=NDB;', f') COMMENT "{WANTED}" ENGINE=NDB;'),
        (") ENGINE=NDB COMMENT='a NDB_TABLE=READ_BACKUP=0';", f") ENGINE=NDB COMMENT='a {WANTED},READ_BACKUP=0';"),
        (
            ") ENGINE=NDB COMMENT='NDB_TABLE=FULLY_REPLICATED=1';",
            ") ENGINE=NDB COMMENT='NDB_TABLE=FULLY_REPLICATED=1';",
        ),
        (f") ENGINE=NDB COMMENT='{2006 * 'a'}';", f") ENGINE=NDB COMMENT='{2006 * 'a'}';"),
        (") ENGINE=MEMORY;", ") ENGINE=MEMORY;"),
        (") ENGINE=NDB PARTITION BY KEY (id);", ") ENGINE=NDB PARTITION BY KEY (id);"),
    ],
)
def test_a_small_table_has_one_partition_unless_somebody_chose(before: str, after: str) -> None:
    start = "CREATE TABLE t (id int PRIMARY KEY COMMENT 'NDB_TABLE='"
    done = convert(schema(start + before), small=True)
    assert done.refusals == ()
    assert done.text == start + after


def test_a_live_table_gets_its_whole_comment() -> None:
    sql = "CREATE TABLE t (id int PRIMARY KEY) COMMENT='it''s'; CREATE TABLE u (id int PRIMARY KEY) ENGINE=NDB;"
    text = alters(convert(schema(sql), small=True))
    assert f"ALTER TABLE `t`\n  ENGINE=NDB,\n  COMMENT='it''s {WANTED}';" in text
    assert f"ALTER TABLE `u`\n  COMMENT='{WANTED}';" in text
    assert "-- u: one partition for each node group" in text
