"""Tests for ordering the tables of a dump by their foreign keys."""

from __future__ import annotations

import pytest

from quorate.admin.workstation.ndb_schema.loading import loadable, parents_first, portable
from tests.support.schemas import conversion

HEAD = "/*!40014 SET FOREIGN_KEY_CHECKS=0 */;\n"
TAIL = "/*!40103 SET TIME_ZONE=@OLD_TIME_ZONE */;\n/*!40014 SET FOREIGN_KEY_CHECKS=@OLD_FOREIGN_KEY_CHECKS */;\n"


def table(name: str) -> str:
    return f"DROP TABLE IF EXISTS `{name}`;\nCREATE TABLE `{name}` (\n  `id` int NOT NULL\n) ENGINE=NDB;\n"


def test_table_follows_its_parents() -> None:
    dump = HEAD + table("a") + table("b") + table("c") + TAIL
    parents = {"a": {"b", "a"}, "b": {"c", "elsewhere"}, "c": set()}
    assert parents_first(dump, parents) == HEAD + table("c") + table("b") + table("a") + TAIL


def test_ordered_dump_is_unchanged() -> None:
    dump = HEAD + table("a") + table("c") + table("b") + table("d") + TAIL
    assert parents_first(dump, {"b": {"a"}, "d": {"c"}}) == dump


def test_comments_and_rows_move_with_their_table() -> None:
    """Older dump tools write a view twice. Both sections must be kept."""
    a, b = (f"--\n-- Table {name}\n--\n\n{table(name)}INSERT INTO `{name}` VALUES (1);\n" for name in "ab")
    view = "DROP TABLE IF EXISTS `v`;\nCREATE VIEW v AS SELECT 1;\n"
    assert parents_first(HEAD + a + view + b + view + TAIL, {"a": {"b"}}) == HEAD + view + b + a + view + TAIL


def test_tables_stay_in_their_database() -> None:
    def child(name: str, parent: str) -> str:
        return table(name).replace(
            "NOT NULL\n", f"NOT NULL PRIMARY KEY,\n  FOREIGN KEY (`id`) REFERENCES `{parent}` (`id`)\n"
        )

    key = table("b").replace("NOT NULL", "NOT NULL PRIMARY KEY")
    one, two = "CREATE DATABASE `one`;\n\nUSE `one`;\n", "CREATE DATABASE `two`;\n\nUSE `two`;\n"
    dump = HEAD + one + key + child("c", "b") + two + child("a", "b") + key + TAIL
    assert loadable(conversion(dump)) == HEAD + one + key + child("c", "b") + two + key + child("a", "b") + TAIL


@pytest.mark.parametrize(
    "layout",
    [
        "DROP TABLE IF EXISTS `a`;\nDROP TABLE IF EXISTS `b`;\n{b}\n{a}\n",
        "DROP TABLE IF EXISTS `a`;\n{a}\nDROP TABLE IF EXISTS `b`;\n{b}\nALTER TABLE a ADD c int;\n",
        "DROP TABLE IF EXISTS `a`;\n{a}\nDROP TABLE IF EXISTS `b`;\n{b}\nINSERT INTO a VALUES (1);\n",
    ],
)
def test_file_that_only_resembles_a_dump_keeps_its_order(layout: str) -> None:
    sql = layout.format(
        a="CREATE TABLE a (x int, FOREIGN KEY (x) REFERENCES b (id)) ENGINE=NDB;",
        b="CREATE TABLE b (id int PRIMARY KEY) ENGINE=NDB;",
    )
    assert loadable(conversion(sql)) == sql


def test_views_come_after_their_tables() -> None:
    view = "--\n-- Final view structure for view `v`\n--\n\n/*!50001 CREATE VIEW `v` AS SELECT id FROM a */;\n"
    dump = HEAD + table("a") + table("b") + view + TAIL
    assert parents_first(dump, {"a": {"b"}}) == HEAD + table("b") + table("a") + view + TAIL


def test_cycle_keeps_its_order() -> None:
    dump = HEAD + table("a") + table("b") + TAIL
    assert parents_first(dump, {"a": {"b"}, "b": {"a"}}) == dump


def test_child_of_a_cycle_follows_its_parent() -> None:
    dump = table("a") + table("b") + table("c")
    assert parents_first(dump, {"a": {"c"}, "b": {"c"}, "c": {"b"}}) == table("b") + table("c") + table("a")


def test_dump_without_tables_is_unchanged() -> None:
    assert parents_first(HEAD, {}) == HEAD


def test_mariadb_sandbox_line_is_removed() -> None:
    assert portable("/*M!999999\\- enable the sandbox mode */ \n" + table("a")) == table("a")
