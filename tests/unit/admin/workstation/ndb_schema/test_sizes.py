"""Check the row and key size calculations against measurements on MySQL Cluster 9.7."""

from __future__ import annotations

import pytest

from quorate.admin.workstation.ndb_schema.schema import Column
from quorate.admin.workstation.ndb_schema.sizes import (
    KINDS,
    ROW_LIMIT,
    column_size,
    fixed_offset,
    key_size,
    row_size,
    width,
)
from tests.support.schemas import rule_ids, table


def wide_table(count: int, charset: str) -> str:
    columns = ", ".join(f"c{number} varchar(255)" for number in range(count))
    return f"CREATE TABLE t (id int PRIMARY KEY, {columns}) CHARSET={charset}"


@pytest.mark.parametrize(("charset", "max_columns"), [("utf8mb3", 39), ("utf8mb4", 29)])
def test_row_limit_matches_measurements(charset: str, max_columns: int) -> None:
    assert (
        row_size(table(wide_table(max_columns, charset)))
        <= ROW_LIMIT
        < row_size(table(wide_table(max_columns + 1, charset)))
    )
    assert rule_ids(wide_table(max_columns, charset)) == []
    assert rule_ids(wide_table(max_columns + 1, charset)) == ["row-size"]


COLUMN_SIZES = [
    ("tinyint(1)", 4),
    ("bool", 4),
    ("smallint", 4),
    ("mediumint unsigned", 4),
    ("int(11) unsigned zerofill", 4),
    ("bigint(20)", 8),
    ("float", 4),
    ("double", 8),
    ("double(10,2)", 8),
    ("decimal", 8),
    ("decimal(10,2)", 8),
    ("decimal(18,9)", 8),
    ("decimal(65,30)", 32),
    ("date", 4),
    ("year", 4),
    ("time", 4),
    ("time(3)", 8),
    ("datetime", 8),
    ("datetime(6)", 8),
    ("timestamp NULL", 4),
    ("timestamp(6) NULL", 8),
    ("char(36)", 144),
    ("char(36) CHARACTER SET latin1", 36),
    ("binary(16)", 16),
    ("varchar(63)", 256),
    ("varchar(64)", 260),
    ("varchar(255)", 1024),
    ("varbinary(255)", 256),
    ("varbinary(256)", 260),
    ("enum('a','b')", 4),
    ("set('a','b','c','d','e','f','g','h','i')", 4),
    ("bit(64)", 0),
    ("tinytext", 264),
    ("text", 264),
    ("longblob", 264),
    ("geometry", 264),
    ("varchar(255) AS (1) VIRTUAL", 0),
    ("varchar(255) AS (1) STORED", 1024),
]


@pytest.fixture(scope="module")
def columns() -> dict[str, Column]:
    """A column of each kind in COLUMN_SIZES. They share a table, so that the server loads only one schema."""
    kinds = [kind for kind, _ in COLUMN_SIZES]
    definitions = ", ".join(f"c{number} {kind}" for number, kind in enumerate(kinds))
    return dict(zip(kinds, table(f"CREATE TABLE t ({definitions})").columns, strict=True))


@pytest.mark.parametrize(("kind", "size"), COLUMN_SIZES)
def test_column_size(columns: dict[str, Column], kind: str, size: int) -> None:
    column = columns[kind]
    assert column.kind in KINDS
    assert column_size(column) == size


def test_row_overhead() -> None:
    assert row_size(table("CREATE TABLE t (a int NOT NULL PRIMARY KEY)")) == 4
    assert row_size(table("CREATE TABLE t (a int, PRIMARY KEY (a))")) == 4, "a primary key is never NULL"
    assert row_size(table("CREATE TABLE t (a int NOT NULL)")) == 4 + 8, "the hidden primary key"
    assert row_size(table("CREATE TABLE t (a int PRIMARY KEY, b int)")) == 8 + 4, "a bit for NULL"
    many = ", ".join(f"c{number} int" for number in range(33))
    assert row_size(table(f"CREATE TABLE t (a int PRIMARY KEY, {many})")) == 34 * 4 + 8, "33 bits"
    assert row_size(table("CREATE TABLE t (a int PRIMARY KEY, b bit(32) NOT NULL)")) == 4 + 4, "BIT counts as bits"


def test_key_size_ignores_prefix_lengths() -> None:
    parsed = table(
        "CREATE TABLE t (a varchar(768), b int, c varchar(100) CHARACTER SET latin1, d enum('x'), e text,"
        " KEY k (a(10), b), KEY l (c, d), KEY m (e(10), b)) CHARSET=utf8mb4"
    )
    assert [key_size(parsed, key) for key in parsed.keys] == [3072 + 4, 101, 4]
    assert width(parsed.columns[0]) == 3072


def test_fixed_offset_excludes_the_last_column() -> None:
    parsed = table("CREATE TABLE t (a char(10), v varchar(100), b int, t text, c char(20)) CHARSET=latin1")
    assert fixed_offset(parsed.columns) == 12 + 4
