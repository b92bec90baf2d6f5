"""Tests for reading SQL files: statement positions, versioned comments and error messages."""

from __future__ import annotations

import pytest

from quorate.admin.workstation.ndb_schema import rules
from quorate.admin.workstation.ndb_schema.schema import Generated, KeyKind
from quorate.admin.workstation.ndb_schema.source import read_source
from quorate.lib.errors import Problem
from tests.support.schemas import SQL_FILES, schema, table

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
    assert sql[first.start : first.end] == "SET"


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
    assert (parsed.name, parsed.engine) == ("r", "MEMORY")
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
        ("CREATE TABLE t (a int,\n b frobnicate(3))", 2, "column 'b' has the unsupported type 'FROBNICATE'"),
        ("CREATE TABLE t (a int);\n\nCREATE TABLE u AS SELECT 1", 3, "explicit column list"),
        ("CREATE TABLE u (a int) SELECT 1 AS a", 1, "depend on the query"),
        ("CREATE TABLE t (a int)\nCREATE TABLE u (a int)", 2, "near 'CREATE'"),
        ("SET a = 1\nCREATE TABLE u (a int)", 1, "contains CREATE TABLE"),
        ("INSERT INTO t VALUES (1)\nDROP TABLE t", 1, "contains DROP TABLE"),
        ("SET STATEMENT a = 1 FOR ALTER TABLE t ADD b int", 1, "contains ALTER TABLE"),
        ("DELIMITER //\nCREATE PROCEDURE p() BEGIN DO 1; CREATE TABLE t (a int); END//", 2, "contains CREATE TABLE"),
        ("PREPARE s FROM @ddl;\nEXECUTE s", 2, "prepared statement"),
        ("source more.sql\nCREATE TABLE t (a int)", 1, "included files"),
        ("\\. more.sql", 1, "included files"),
        ("CREATE TABLE t (a int) 'secret'", 1, "near a string"),
        ("CREATE TABLE t (a int,)", 1, "incomplete"),
        ("CREATE TABLE t (\n a varchar(3) CHARACTER SET klingon)", 2, "character set 'klingon'"),
        ("CREATE TABLE t (a int); CREATE TABLE t (b int)", 1, "already defined"),
        ("CREATE TABLE t (a int) CHARSET=klingon", 1, "character set 'klingon'"),
        ("ALTER TABLE t ADD a int", 1, "table 't' is not defined in this file"),
        ("CREATE TABLE t (a int);\nALTER TABLE t DROP PARTITION p", 2, "no column"),
        ("CREATE TABLE t (a int);\nDROP INDEX k ON t", 2, "table 't' has no index 'k'"),
        ("CREATE TABLE t (a int); DROP INDEX k", 1, "incomplete"),
        ("CREATE TABLE t (a int, KEY k (b))", 1, "index 'k' of table 't' uses the unknown column 'b'"),
        (
            "CREATE TABLE t (a int, FOREIGN KEY f (b) REFERENCES t (a))",
            1,
            "foreign key 'f' of table 't' uses the unknown column 'b'",
        ),
        ("CREATE TABLE t (a int, UNIQUE)", 1, "incomplete"),
        ("RENAME TABLE a TO b", 1, "table 'a' is not defined"),
        ("FROB THE TABLE", 1, "unsupported statement type"),
    ],
)
def test_unsupported_sql_is_reported_with_its_location(sql: str, line: int, message: str) -> None:
    (finding,) = (each for each in schema(sql).findings if each.rule is rules.NOT_CHECKED)
    assert finding.line == line
    assert message in finding.reason


def test_statement_that_is_not_checked_has_no_partial_effect() -> None:
    parsed = table("CREATE TABLE t (a int); ALTER TABLE t ADD b int, RENAME u, FROB")
    assert (parsed.name, len(parsed.columns)) == ("t", 1)


@pytest.mark.parametrize("rest", ["'x", '"x', "`x", "/* x"])
def test_unterminated_quote_is_bad_input(rest: str) -> None:
    with pytest.raises(Problem, match=r"t\.sql:2: unterminated quote"):
        read_source(f"SET a =\n{rest};", "t.sql")


@pytest.mark.parametrize(
    "word",
    [
        *("user", "role", "event", "view", "function", "begin", "end", "charset", "comment", "engine", "temporary"),
        *("first", "after", "modify", "text", "period", "delimiter", "source", "qualify", "2fa", "a$", "été"),
    ],
)
def test_any_word_that_is_not_reserved_is_a_name(word: str) -> None:
    parsed = schema(
        f"CREATE DATABASE {word} CHARSET latin1; USE {word}\n"
        f"CREATE TABLE {word}.{word} (\n{word} int, KEY {word} ({word}));"
        f"ALTER TABLE {word} MODIFY {word} char(3), DROP KEY {word}; CREATE UNIQUE INDEX {word} ON {word} ({word});"
        f"CREATE TABLE c (a char(3), CONSTRAINT {word} FOREIGN KEY (a) REFERENCES {word} ({word}))"
    )
    parent, child = parsed.tables
    assert (parsed.findings, parent.label) == ((), f"{word}.{word}")
    assert [(column.name, column.kind, column.charset) for column in parent.columns] == [(word, "CHAR", "latin1")]
    assert [(key.name, key.kind) for key in parent.keys] == [(word, KeyKind.UNIQUE)]
    assert parsed.parent(child.foreign_keys[0]) is parent


def test_unusual_syntax_is_read() -> None:
    """tests/lab/test_foreign_schemas.py compares the details with MariaDB."""
    parsed = schema((SQL_FILES / "dialect.sql").read_text())
    assert {entry.name for entry in parsed.tables} == {"user", "log", "copy", "session", "role", "event"}
    assert {finding.rule for finding in parsed.findings} == {rules.MARIADB_SYNTAX, rules.STORED_OBJECT}


def test_triggers_of_a_dump_are_reported_and_the_next_table_is_read() -> None:
    parsed = schema(
        "DELIMITER ;;\r\n/*!50003 CREATE*/ /*!50017 DEFINER=`root`@`%`*/ /*!50003 TRIGGER x BEFORE INSERT ON t\r\n"
        "FOR EACH ROW BEGIN /* ;; */ SET NEW.a = '*/;;'; END */;;\r\nDELIMITER ;\r\nCREATE TABLE u (a int);"
    )
    assert [(finding.rule, finding.line) for finding in parsed.findings] == [(rules.STORED_OBJECT, 2)]
    assert [(entry.name, entry.line) for entry in parsed.tables] == [("u", 5)]


def test_renames_are_followed_by_keys_and_foreign_keys() -> None:
    parsed = schema(
        "CREATE TABLE p (a int PRIMARY KEY); CREATE TABLE c (x int, FOREIGN KEY (x) REFERENCES p (a));"
        "ALTER TABLE p CHANGE a b int; RENAME TABLE p TO q; ALTER TABLE c RENAME COLUMN x TO y"
    )
    (key,) = parsed.table("", "c").foreign_keys
    assert (key.columns, key.parent, key.parent_columns) == (("y",), "q", ("b",))
    assert parsed.table("", "q").primary.parts[0].column == "b"


def test_unrelated_statements_are_ignored() -> None:
    parsed = schema(
        "CREATE TABLE t (a int); CREATE ALGORITHM=UNDEFINED DEFINER=`r`@`%` SQL SECURITY DEFINER VIEW v AS SELECT 1;"
        "CREATE TRIGGER x BEFORE INSERT ON t FOR EACH ROW SET NEW.a = 1; GRANT ALL ON *.* TO x; BEGIN; COMMIT;"
        "START TRANSACTION; ROLLBACK; DROP VIEW v; TRUNCATE TABLE t; CREATE USER x; FLUSH TABLES; DROP USER x"
    )
    assert [entry.name for entry in parsed.tables] == ["t"]
    assert [finding.rule.id for finding in parsed.findings] == ["stored-object"] * 2
