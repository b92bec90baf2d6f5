"""Tests for hash-only primary keys."""

from __future__ import annotations

import pytest

from quorate.admin.workstation.ndb_schema.convert import convert
from quorate.admin.workstation.ndb_schema.live import alters
from tests.support.schemas import schema


def table(keys: str, engine: str = "NDB") -> str:
    return f"CREATE TABLE t (a int, b int, c text, {keys}) ENGINE={engine} COMMENT='NDB_TABLE=FULLY_REPLICATED=1';"


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("PRIMARY KEY (a)", "PRIMARY KEY (a) USING HASH"),
        ("CONSTRAINT p PRIMARY KEY (a), UNIQUE KEY (b)", "CONSTRAINT p PRIMARY KEY (a) USING HASH, UNIQUE KEY (b)"),
        ("PRIMARY KEY (a), KEY k (c(9))", "PRIMARY KEY (a) USING HASH"),
        ("PRIMARY KEY (a, b)", "PRIMARY KEY (a, b)"),
        ("PRIMARY KEY (a) USING BTREE", "PRIMARY KEY (a) USING BTREE"),
        ("d int PRIMARY KEY", "d int PRIMARY KEY"),
        ("KEY (a)", "KEY (a)"),
    ],
)
def test_single_column_key_becomes_hash_only_unless_its_type_is_explicit(before: str, after: str) -> None:
    assert convert(schema(table(before)), small=True).text == table(after)
    assert convert(schema(table(after)), small=True).changes == ()


def test_hash_only_requires_small_and_an_ndb_table() -> None:
    assert convert(schema(table("PRIMARY KEY (a)"))).changes == ()
    assert convert(schema(table("PRIMARY KEY (a)", "MEMORY")), small=True).changes == ()


def test_alter_recreates_the_primary_key_in_one_statement() -> None:
    text = alters(convert(schema(table("PRIMARY KEY (a)")), small=True))
    assert "ALTER TABLE `t`\n  DROP INDEX `PRIMARY`,\n  ADD PRIMARY KEY (a) USING HASH;" in text
