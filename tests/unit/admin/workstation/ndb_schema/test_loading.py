"""Tests for the script that creates a converted schema."""

from __future__ import annotations

import re

import pytest

from tests.support.matrix import slow_except
from tests.support.schemas import SQL_FILES, assert_converts, contents, converted, server


@pytest.mark.parametrize(("parents", "order"), [("bcc", "cba"), ("aab", "abc"), ("bax", "abc"), ("ccb", "bca")])
def test_tables_follow_their_parents_as_far_as_cycles_allow(parents: str, order: str) -> None:
    tables = map("CREATE TABLE {} (id int PRIMARY KEY REFERENCES {} (id));".format, "abc", parents)
    assert re.findall("CREATE TABLE `(.)`", converted(f"SET foreign_key_checks = 0; {''.join(tables)}")) == list(order)


def test_definitions_and_values_are_preserved() -> None:
    sql = (SQL_FILES / "values.sql").read_text() + "ALTER TABLE t DROP joined;"
    # CHECKSUM TABLE is not repeatable with a generated column, and SHOW CREATE TABLE does not show every default.
    defaults = "INSERT t (id) VALUES (3);"
    assert contents(converted(sql) + defaults) == contents(sql + defaults)


def test_many_rows_are_split_into_several_statements() -> None:
    sql = "CREATE TABLE t (id int PRIMARY KEY) SELECT seq AS id FROM seq_1_to_20000"
    assert converted(sql).count("INSERT") == 3
    assert_converts(sql, sql)


def test_unusual_syntax_is_converted_to_a_stable_script() -> None:
    script = converted((SQL_FILES / "dialect.sql").read_text())
    assert converted(script) == script


@pytest.mark.parametrize("definer", slow_except(["root@localhost", "application@'%'"], "application@'%'"))
def test_stored_objects_keep_their_database_and_definer(definer: str) -> None:
    sql = f"""CREATE DATABASE d; USE d; CREATE TABLE t (n int); INSERT t VALUES (1);
        CREATE VIEW b AS SELECT 1 AS n; CREATE DEFINER={definer} VIEW a AS SELECT n FROM b;
        CREATE OR REPLACE DEFINER={definer} VIEW b AS SELECT n FROM t;
        CREATE DEFINER={definer} TRIGGER g BEFORE INSERT ON t FOR EACH ROW SET NEW.n = 2;
        CREATE DEFINER={definer} FUNCTION f() RETURNS int RETURN 1;
        CREATE DEFINER={definer} PROCEDURE p() SELECT 'a;\\n';
        CREATE DEFINER={definer} EVENT e ON SCHEDULE EVERY 1 DAY DO DELETE FROM t;"""
    script = converted(sql)
    assert script.count(f"DEFINER=`{definer.partition('@')[0]}`") == 6
    assert converted(script) == script
    assert server().connection.rows("SELECT n FROM d.t") == [["1"]]


def test_view_of_an_unknown_definer_does_not_name_the_temporary_database() -> None:
    script = converted("CREATE TABLE t (n int); CREATE DEFINER=other@host VIEW v AS SELECT n FROM t")
    assert "VIEW `v` AS select `t`.`n` AS `n` from `t`" in script
