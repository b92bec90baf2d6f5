"""The arithmetic of rows and keys, against what was measured on MySQL Cluster 9.7."""

from __future__ import annotations

import pytest

from quorate.lib.admin.ndb_schema.sizes import KINDS, ROW_LIMIT, column_size, fixed_offset, key_size, row_size, width
from tests.support.schemas import ids, table


def wide(count: int, charset: str) -> str:
    columns = ", ".join(f"c{number} varchar(255)" for number in range(count))
    return f"CREATE TABLE t (id int PRIMARY KEY, {columns}) CHARSET={charset}"


@pytest.mark.parametrize(("charset", "most"), [("utf8mb3", 39), ("utf8mb4", 29)])
def test_the_measured_limits_of_a_row(charset: str, most: int) -> None:
    assert row_size(table(wide(most, charset))) <= ROW_LIMIT < row_size(table(wide(most + 1, charset)))
    assert ids(wide(most, charset)) == []
    assert ids(wide(most + 1, charset)) == ["row-size"]


@pytest.mark.parametrize(
    ("kind", "size"),
    [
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
        ("json", 4008),
        ("varchar(255) AS (1) VIRTUAL", 0),
        ("varchar(255) AS (1) STORED", 1024),
    ],
)
def test_the_size_of_a_column(kind: str, size: int) -> None:
    column = table(f"CREATE TABLE t (a {kind})").columns[0]
    assert column.kind in KINDS
    assert column_size(column) == size


def test_what_a_row_has_beside_its_columns() -> None:
    assert row_size(table("CREATE TABLE t (a int NOT NULL PRIMARY KEY)")) == 4
    assert row_size(table("CREATE TABLE t (a int, PRIMARY KEY (a))")) == 4, "a primary key is never NULL"
    assert row_size(table("CREATE TABLE t (a int NOT NULL)")) == 4 + 8, "the hidden primary key"
    assert row_size(table("CREATE TABLE t (a int PRIMARY KEY, b int)")) == 8 + 4, "a bit for NULL"
    many = ", ".join(f"c{number} int" for number in range(33))
    assert row_size(table(f"CREATE TABLE t (a int PRIMARY KEY, {many})")) == 34 * 4 + 8, "33 bits"
    assert row_size(table("CREATE TABLE t (a int PRIMARY KEY, b bit(32) NOT NULL)")) == 4 + 4, "BIT counts as bits"


def test_a_key_counts_whole_columns() -> None:
    made = table(
        "CREATE TABLE t (a varchar(768), b int, c varchar(100) CHARACTER SET latin1, d enum('x'), e text,"
        " KEY k (a(10), b), KEY l (c, d), KEY m (e(10), b)) CHARSET=utf8mb4"
    )
    assert [key_size(made, key) for key in made.keys] == [3072 + 4, 101, 4]
    assert width(made.columns[0]) == 3072


def test_the_offset_of_fixed_columns_leaves_out_the_last() -> None:
    made = table("CREATE TABLE t (a char(10), v varchar(100), b int, t text, c char(20)) CHARSET=latin1")
    assert fixed_offset(made.columns) == 12 + 4
