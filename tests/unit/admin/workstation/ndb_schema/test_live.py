"""Tests for the ALTER statements that convert a live database."""

from __future__ import annotations

import pytest

from quorate.admin.workstation.ndb_schema.live import alters
from quorate.lib.errors import Failed
from tests.support.schemas import conversion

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
    guard, first, *rest = statements(KEYSTONE)
    assert "FROM `role_option` WHERE CHAR_LENGTH(`option_value`) > 9247" in guard
    assert first.startswith("SET SESSION sql_mode = ")
    assert "STRICT_ALL_TABLES" in first
    assert rest == [
        "ALTER TABLE `role_option` DROP FOREIGN KEY `fk`",
        "ALTER TABLE `role` ENGINE=NDB",
        "ALTER TABLE `role_option` MODIFY COLUMN `option_value` varchar(9247) DEFAULT NULL COMMENT 'a; b',"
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
        "USE `a`; CREATE TABLE p (id int PRIMARY KEY, t text, KEY k (t(9))) ENGINE=NDB;"
        "CREATE TABLE b.c (`x``y` int, CONSTRAINT f FOREIGN KEY (`x``y`) REFERENCES a.p) ENGINE=NDB;"
    )
    assert statements(sql)[1:] == [
        "ALTER TABLE `b`.`c` DROP FOREIGN KEY `f`",
        "ALTER TABLE `a`.`p` DROP INDEX `k`",
        "ALTER TABLE `b`.`c` ADD CONSTRAINT `f` FOREIGN KEY (`x``y`) REFERENCES `a`.`p` (`id`)",
    ]


def test_unchanged_tables_produce_no_statements() -> None:
    sql = "CREATE TABLE a (i int) ENGINE=NDB; CREATE TEMPORARY TABLE b (i int); CREATE TABLE c (i int) ENGINE=MEMORY"
    assert alters(conversion(sql)) == "-- Nothing to change.\n"


@pytest.mark.parametrize(
    ("sql", "message"),
    [
        (
            "CREATE TABLE p (id int PRIMARY KEY);\nCREATE TABLE c (x int, FOREIGN KEY (x) REFERENCES p (id))",
            "t.sql:2: cannot drop the unnamed foreign key of c (x)",
        ),
        (
            "CREATE TABLE t (a int,\n v int AS (a), KEY (v))",
            "t.sql:2: ALTER TABLE cannot change t.v from VIRTUAL to STORED",
        ),
    ],
)
def test_change_that_alter_cannot_make_is_rejected(sql: str, message: str) -> None:
    with pytest.raises(Failed) as caught:
        alters(conversion(sql))
    assert str(caught.value).startswith(message)
