"""The ALTERs for a live database: their order, and what no ALTER can do."""

from __future__ import annotations

import pytest

from quorate.lib.admin.ndb_schema.live import alters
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
    return [" ".join(one.split()) for one in "\n".join([*lines, ""]).split(";\n")[:-1]]


def test_foreign_keys_go_first_and_come_last() -> None:
    first, *rest = statements(KEYSTONE)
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
    assert "-- option_value: ON DELETE CASCADE, and this table has option_value (TEXT); VARCHAR(9247) fits" in text
    assert "-- role: InnoDB becomes NDB\nALTER TABLE `role`\n" in text


def test_a_foreign_key_to_a_changed_table_goes_too_and_names_are_whole() -> None:
    sql = (
        "USE `a`; CREATE TABLE p (id int PRIMARY KEY, t text, KEY k (t(9))) ENGINE=NDB;"
        "CREATE TABLE b.c (`x``y` int, CONSTRAINT f FOREIGN KEY (`x``y`) REFERENCES a.p) ENGINE=NDB;"
    )
    assert statements(sql)[1:] == [
        "ALTER TABLE `b`.`c` DROP FOREIGN KEY `f`",
        "ALTER TABLE `a`.`p` DROP INDEX `k`",
        "ALTER TABLE `b`.`c` ADD CONSTRAINT `f` FOREIGN KEY (`x``y`) REFERENCES `a`.`p` (`id`)",
    ]


def test_tables_that_need_nothing_are_left_alone() -> None:
    sql = "CREATE TABLE a (i int) ENGINE=NDB; CREATE TEMPORARY TABLE b (i int); CREATE TABLE c (i int) ENGINE=MEMORY"
    assert alters(conversion(sql)) == "-- Nothing to change.\n"


@pytest.mark.parametrize(
    ("sql", "says"),
    [
        (
            "CREATE TABLE p (id int PRIMARY KEY);\nCREATE TABLE c (x int, FOREIGN KEY (x) REFERENCES p (id))",
            "t.sql:2: the foreign key of c (x) has no name to drop it by",
        ),
        (
            "CREATE TABLE t (a int,\n v int AS (a), KEY (v))",
            "t.sql:2: MySQL makes no live column STORED that is VIRTUAL (t.v)",
        ),
    ],
)
def test_what_no_alter_can_do(sql: str, says: str) -> None:
    with pytest.raises(Failed) as caught:
        alters(conversion(sql))
    assert str(caught.value).startswith(says)
