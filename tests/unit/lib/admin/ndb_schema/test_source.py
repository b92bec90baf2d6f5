"""Tests for reading SQL files: statement positions, versioned comments and error messages."""

from __future__ import annotations

from pathlib import Path

import pytest

from quorate.lib.admin.ndb_schema.schema import Generated, KeyKind
from quorate.lib.admin.ndb_schema.source import load_source, read_source
from quorate.lib.errors import Problem
from tests.support.schemas import schema, table

DUMP = """\
/*M!999999\\- enable the sandbox mode */
-- MariaDB dump 10.19; Host: localhost
/*!40101 SET NAMES utf8mb4 */;
/*!40014 SET @OLD_FOREIGN_KEY_CHECKS=@@FOREIGN_KEY_CHECKS, FOREIGN_KEY_CHECKS=0 */;
DROP TABLE IF EXISTS `t`;
CREATE TABLE `t` (
  `id` int(11) NOT NULL AUTO_INCREMENT COMMENT 'a;b -- c',
  `name` varchar(255) CHARACTER SET latin1 COLLATE latin1_bin NOT NULL DEFAULT 'it''s \\'x\\'',
  `doc` longtext CHARACTER SET utf8mb4 COLLATE utf8mb4_bin DEFAULT NULL CHECK (json_valid(`doc`)),
  `kind` enum('a','b,c') DEFAULT 'a',
  `twice` int(11) GENERATED ALWAYS AS (`id` * 2) STORED,
  PRIMARY KEY (`id`),
  UNIQUE KEY `u` (`name`) USING BTREE,
  KEY `k` (`kind`,`name`(10)) USING HASH COMMENT 'why, not',
  CONSTRAINT `c` CHECK (`id` in (0,1))
) ENGINE=InnoDB AUTO_INCREMENT=5 DEFAULT CHARSET=utf8mb3 COLLATE=utf8mb3_general_ci COMMENT='t; u' PACK_KEYS=1;
LOCK TABLES `t` WRITE;
/*!40000 ALTER TABLE `t` DISABLE KEYS */;
INSERT INTO `t` VALUES (1,'a;b\\n',NULL,'a',2),(2,'/*! no */',NULL,'b,c',4);
/*!40000 ALTER TABLE `t` ENABLE KEYS */;
UNLOCK TABLES;
"""


def test_mariadb_dump_is_parsed() -> None:
    result = schema(DUMP)
    (parsed,) = result.tables
    assert (parsed.name, parsed.engine, parsed.line) == ("t", "InnoDB", 6)
    assert [(column.name, column.kind, column.charset) for column in parsed.columns] == [
        ("id", "INT", "binary"),
        ("name", "VARCHAR", "latin1"),
        ("doc", "LONGTEXT", "utf8mb4"),
        ("kind", "ENUM", "utf8mb3"),
        ("twice", "INT", "binary"),
    ]
    assert [(key.kind, key.name, [part.column for part in key.parts], key.line) for key in parsed.keys] == [
        (KeyKind.PRIMARY, "PRIMARY", ["id"], 12),
        (KeyKind.UNIQUE, "u", ["name"], 13),
        (KeyKind.INDEX, "k", ["kind", "name"], 14),
    ]
    assert parsed.keys[2].parts[1].prefix == 10
    assert parsed.columns[4].generated is Generated.STORED


def test_versioned_comments_are_parsed() -> None:
    parsed = table(
        "CREATE TABLE t (a int /*!50100 , b int */ /*M! , c int */ /*!100100 , d int */ /*! , e int */ /* f */)"
    )
    assert [column.name for column in parsed.columns] == ["a", "b", "e"]


def test_offsets_and_lines_match_the_original_file() -> None:
    sql = "/*!40101 SET NAMES utf8 */;\n\n  /* é */ SET a = '\n;';\nSELECT 1"
    source = read_source(sql, "t.sql")
    assert [statement.line for statement in source.statements] == [1, 3, 5]
    assert source.text == sql
    first = source.statements[1].tokens[0]
    assert sql[first.start : first.end + 1] == "SET"


def test_most_specific_character_set_applies() -> None:
    sql = (
        "CREATE DATABASE /*!32312 IF NOT EXISTS*/ `d` /*!40100 DEFAULT CHARACTER SET latin1 */; USE `d`;"
        "CREATE TABLE a (c varchar(9)); CREATE TABLE b (c varchar(9)) CHARSET=utf8mb3;"
        "CREATE TABLE e (c varchar(9), f varchar(9) COLLATE 'ascii_bin', n nchar(3)) COLLATE ucs2_general_ci;"
    )
    parsed = schema(sql).tables
    charsets = [column.charset for entry in parsed for column in entry.columns]
    assert charsets == ["latin1", "utf8mb3", "ucs2", "ascii", "utf8mb3"]
    assert parsed[0].label == "d.a"
    assert table("CREATE TABLE t (c char(1))", "gbk").columns[0].charset == "gbk"


def test_later_statements_change_the_table() -> None:
    parsed = table(
        "CREATE TABLE t (a int, b varchar(10), c int, KEY kb (b), PRIMARY KEY (a));"
        "ALTER TABLE t ADD COLUMN d text, MODIFY COLUMN c bigint NOT NULL, CHANGE b bb varchar(20),"
        " ADD UNIQUE KEY u (c), ADD KEY (a, c), DROP INDEX kb, ENGINE=MEMORY;"
        "CREATE UNIQUE INDEX v ON t (`bb`(5), a DESC); CREATE FULLTEXT INDEX f ON t (d);"
        "ALTER TABLE t DROP COLUMN a; ALTER TABLE t RENAME TO r; ALTER TABLE r ALTER COLUMN c SET DEFAULT 3;"
    )
    assert (parsed.name, parsed.engine, parsed.altered) == ("r", "MEMORY", True)
    assert [(column.name, column.kind) for column in parsed.columns] == [
        ("bb", "VARCHAR"),
        ("c", "BIGINT"),
        ("d", "TEXT"),
    ]
    assert [(key.kind.name, [(part.column, part.prefix) for part in key.parts]) for key in parsed.keys] == [
        ("UNIQUE", [("c", None)]),
        ("INDEX", [("c", None)]),
        ("UNIQUE", [("bb", 5)]),
        ("FULLTEXT", [("d", None)]),
    ]


def test_dropped_tables_are_removed() -> None:
    parsed = schema(
        "CREATE TABLE a (i int); CREATE TABLE b (i int); CREATE TABLE c (i int); DROP TABLE IF EXISTS a, c;"
    )
    assert [entry.name for entry in parsed.tables] == ["b"]
    assert schema("USE d; CREATE TABLE a (i int); DROP DATABASE d").tables == ()


def test_unnamed_keys_are_named_as_mysql_does() -> None:
    parsed = table("CREATE TABLE t (a int, b int UNIQUE, KEY (a), KEY (a, b), UNIQUE (A))")
    assert [key.name for key in parsed.keys] == ["b", "a", "a_2", "A_3"]


@pytest.mark.parametrize(
    ("sql", "line", "message"),
    [
        ("CREATE TABLE t (a int,\n b frobnicate(3))", 1, "line 2"),
        ("SET a = 1;\nCREATE TABLE t (a geometry SRID 4326)", 2, "unsupported"),
        ("CREATE TABLE t (a int);\n\nCREATE TABLE u LIKE t", 3, "explicit column list"),
        ("CREATE TABLE u (a int) SELECT 1 AS a", 1, "SELECT is not supported"),
        ("CREATE TABLE t (a uuid)", 1, "column 'a' has the unsupported type UUID"),
        ("CREATE TABLE t (\n a varchar(3) CHARACTER SET klingon)", 2, "character set 'klingon'"),
        ("CREATE TABLE t (a int); CREATE TABLE t (b int)", 1, "already defined"),
        ("CREATE TABLE t (a int) CHARSET=klingon", 1, "character set 'klingon'"),
        ("ALTER TABLE t ADD a int", 1, "table 't' is not defined in this file"),
        ("CREATE TABLE t (a int);\nALTER TABLE t ADD x int, ADD (y int, z int)", 2, "unsupported"),
        ("CREATE TABLE t (a int);\nALTER TABLE t CONVERT TO CHARACTER SET utf8", 2, "unsupported"),
        ("CREATE TABLE t (a int);\nDROP INDEX k ON t", 2, "table 't' has no index 'k'"),
        ("CREATE TABLE t (a int); DROP INDEX k", 1, "DROP INDEX … ON"),
        ("CREATE TABLE t (a int, KEY k (b))", 1, "index 'k' of table 't' uses the unknown column 'b'"),
        (
            "CREATE TABLE t (a int, FOREIGN KEY f (b) REFERENCES t (a))",
            1,
            "foreign key 'f' of table 't' uses the unknown column 'b'",
        ),
        ("CREATE TABLE t (a int, UNIQUE)", 1, "unsupported table element"),
        ("RENAME TABLE a TO b", 1, "unsupported statement type"),
        ("DELIMITER ;;", 1, "dump without triggers and routines"),
        ("FROB THE TABLE", 1, "unsupported statement type"),
    ],
)
def test_unsupported_sql_is_reported_with_its_location(sql: str, line: int, message: str) -> None:
    with pytest.raises(Problem) as caught:
        schema(sql)
    assert str(caught.value).startswith(f"t.sql:{line}: in the statement `")
    assert message in str(caught.value)
    assert "\n" not in str(caught.value)
    assert "\x1b" not in str(caught.value)


def test_files_that_cannot_be_read(tmp_path: Path) -> None:
    with pytest.raises(Problem, match="cannot be read"):
        load_source(str(tmp_path / "none.sql"))
    (tmp_path / "latin.sql").write_bytes(b"SET a = '\xe9'")
    with pytest.raises(Problem, match="invalid UTF-8 at byte 9"):
        load_source(str(tmp_path / "latin.sql"))
    with pytest.raises(Problem, match="unterminated quote"):
        read_source("SET a = 'x", "t.sql")


def test_unrelated_statements_are_ignored() -> None:
    parsed = schema(
        "CREATE TABLE t (a int); CREATE ALGORITHM=UNDEFINED DEFINER=`r`@`%` SQL SECURITY DEFINER VIEW v AS SELECT 1;"
        "CREATE TRIGGER x BEFORE INSERT ON t FOR EACH ROW SET NEW.a = 1; GRANT ALL ON *.* TO x; BEGIN; COMMIT;"
        "START TRANSACTION; ROLLBACK; DROP VIEW v; TRUNCATE TABLE t; CREATE USER x; FLUSH TABLES; DROP USER x"
    )
    assert [entry.name for entry in parsed.tables] == ["t"]
    assert parsed.savepoints == ()
