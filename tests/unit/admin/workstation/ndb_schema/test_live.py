"""Tests for the ALTER statements that convert a live database."""

from __future__ import annotations

import pytest

from quorate.admin.workstation.ndb_schema.live import alters
from quorate.lib.errors import Failed
from tests.support.schemas import contents, conversion, converted, server, shown

KEYSTONE = """\
CREATE TABLE `role` (
  `id` varchar(64) NOT NULL,
  PRIMARY KEY (`id`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb3;
CREATE TABLE `role_option` (
  `role_id` varchar(64) NOT NULL,
  `option_value` text DEFAULT NULL COMMENT 'a; b',
  KEY `long` (`role_id`,`option_value`(9)),
  KEY `gone` (`option_value`(10)),
  CONSTRAINT `fk` FOREIGN KEY (`role_id`) REFERENCES `role` (`id`) ON DELETE CASCADE ON UPDATE NO ACTION
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb3;
"""


def statements(sql: str) -> list[str]:
    """The statements without their comments."""
    lines = [line for line in alters(conversion(sql)).splitlines() if not line.startswith("--")]
    return [" ".join(statement.split()) for statement in "\n".join([*lines, ""]).split(";\n")[:-1]]


def test_foreign_keys_are_dropped_first_and_restored_last() -> None:
    _, guard, first, *rest = statements(KEYSTONE)
    assert "FROM `role_option` WHERE CHAR_LENGTH(`option_value`) > 9247" in guard
    assert first.startswith("SET SESSION sql_mode = ")
    assert "STRICT_ALL_TABLES" in first
    assert rest == [
        "ALTER TABLE `role_option` DROP FOREIGN KEY `fk`",
        "ALTER TABLE `role` ENGINE=NDB",
        "ALTER TABLE `role_option` MODIFY COLUMN `option_value` varchar(9247) NULL COMMENT 'a; b',"
        " DROP INDEX `long`, ADD KEY `long` (`role_id`), DROP INDEX `gone`, ENGINE=NDB",
        "ALTER TABLE `role_option` ADD CONSTRAINT `fk` FOREIGN KEY (`role_id`) REFERENCES `role` (`id`)"
        " ON DELETE CASCADE ON UPDATE NO ACTION",
    ]


def test_each_change_has_its_reason() -> None:
    text = alters(conversion(KEYSTONE))
    assert "-- option_value: NDB does not support ON DELETE CASCADE in a table with option_value (TEXT);" in text
    assert "; changed to VARCHAR(9247)" in text
    assert "-- role: changed from InnoDB to NDB\nALTER TABLE `role`\n" in text


def test_foreign_key_to_a_changed_table_is_recreated_with_qualified_names() -> None:
    sql = (
        "CREATE DATABASE a; CREATE DATABASE b; USE a;"
        "CREATE TABLE p (id int PRIMARY KEY, t text, KEY k (t(9))) ENGINE=NDB;"
        "CREATE TABLE b.c (`x``y` int, CONSTRAINT f FOREIGN KEY (`x``y`) REFERENCES a.p (id)) ENGINE=NDB;"
    )
    assert statements(sql)[2:] == [
        "ALTER TABLE `b`.`c` DROP FOREIGN KEY `f`",
        "ALTER TABLE `a`.`p` DROP INDEX `k`, ENGINE=NDB",
        "ALTER TABLE `b`.`c` ENGINE=NDB",
        "ALTER TABLE `b`.`c` ADD CONSTRAINT `f` FOREIGN KEY (`x``y`) REFERENCES `a`.`p` (`id`)",
    ]


def test_unchanged_tables_produce_no_statements() -> None:
    sql = "CREATE TEMPORARY TABLE b (i int); CREATE TABLE c (i int) ENGINE=MEMORY"
    assert alters(conversion(sql)) == "-- Nothing to change.\n"


def test_change_that_alter_cannot_make_is_rejected() -> None:
    with pytest.raises(Failed, match=r"cannot change t\.v from VIRTUAL to STORED"):
        alters(conversion("CREATE TABLE t (a int, v int AS (a), KEY (v))"))


def test_altering_gives_the_same_tables_as_loading() -> None:
    sql = f"{KEYSTONE} CREATE TABLE `x\nDROP TABLE role;` (r varchar(9) REFERENCES role (id), KEY (r)) CHARSET=utf8mb3;"
    assert contents(sql + alters(conversion(sql, small=True))) == contents(converted(sql, small=True))


def test_script_changes_nothing_unless_the_live_rows_fit() -> None:
    script = alters(conversion(KEYSTONE))
    connection = server().connection
    connection.rows("INSERT role VALUES ('a'); INSERT role_option VALUES ('a', REPEAT('é', 9248))")
    before = shown(connection)
    with pytest.raises(Failed, match="option_value has a value longer than 9247 characters"):
        connection.rows(script)
    assert shown(connection) == before
