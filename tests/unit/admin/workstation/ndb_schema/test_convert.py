"""Tests for schema conversion: SQL before and after each fix, and the fixes that are refused."""

from __future__ import annotations

import pytest

from quorate.admin.workstation.ndb_schema.live import alters
from quorate.admin.workstation.ndb_schema.report import diff
from tests.support.matrix import slow_after, slow_if_repeated
from tests.support.schemas import assert_converts, conversion, converted, error_ids, refusal_reasons, rule_ids

PARENT = "CREATE TABLE p (id int PRIMARY KEY) ENGINE=NDB;"


@pytest.mark.parametrize(
    ("before", "after"),
    slow_if_repeated(
        [("InnoDB", "NDB"), ("MyISAM", "NDB"), ("Aria", "NDB"), ("ndbcluster", "NDB"), ("MEMORY", "MEMORY")], column=1
    ),
)
def test_engine_conversion(before: str, after: str) -> None:
    assert f") ENGINE={after} " in converted(f"CREATE TABLE t (a int) ENGINE={before}")


def test_duplicate_check_name_is_removed() -> None:
    """MariaDB generates such constraints for Boolean and JSON columns."""
    template = "CREATE TABLE t (a int,\n  CONSTRAINT `CONSTRAINT_1` CHECK (`a` in (0,1))\n) ENGINE=NDB;\n"
    template += "CREATE TABLE u (a int,\n  {0}CHECK (`a` in (0,1)),\n  {1}CHECK (a > 0)\n) ENGINE=NDB;"
    before = template.format("CONSTRAINT `CONSTRAINT_1` ", "CONSTRAINT `CONSTRAINT_2` ")
    names = [[check.name for check in table.checks] for table in conversion(before).after.tables]
    assert names == [["CONSTRAINT_1"], ["", "CONSTRAINT_2"]]
    assert "CONSTRAINT" not in alters(conversion(before))


@pytest.mark.parametrize(
    ("before", "after"),
    slow_after(
        2,
        [
            # Convert as few columns as possible, widest first, skipping indexed columns and those with a default.
            (
                "a varchar(5000) NOT NULL, b varchar(2000), c VARCHAR(6000) COLLATE utf8mb4_bin NOT NULL",
                "a varchar(5000) NOT NULL, b varchar(2000), c TEXT COLLATE utf8mb4_bin NOT NULL",
            ),
            ("a varchar(500), b varchar(9000), KEY (a)", "a varchar(500), b text, KEY (a)"),
            (
                "a varchar(7000) DEFAULT '', b varchar(600) DEFAULT NULL",
                "a varchar(7000) DEFAULT '', b text DEFAULT NULL",
            ),
            ("a varbinary(20000), b varbinary(9999), c varbinary(200)", "a blob, b varbinary(9999), c varbinary(200)"),
            ("a varchar(4000), b varchar(4000), c varchar(4000)", "a text, b text, c varchar(4000)"),
        ],
    ),
)
def test_oversized_row_converts_varchar_to_text(before: str, after: str) -> None:
    template = "CREATE TABLE t (id int PRIMARY KEY, {}) ENGINE=NDB"
    assert error_ids(template.format(before)) == ["row-size"]
    assert_converts(template.format(before), template.format(after))


@pytest.mark.parametrize(
    ("before", "after"),
    slow_after(
        3,
        [
            # As in Nova's `migrations` table: keep as many leading columns as fit.
            (
                "a varchar(500), b varchar(300), KEY k (id, a(9), b(9))",
                "a varchar(500), b varchar(300), KEY k (id, a(9))",
            ),
            (
                "a text, KEY k (`id` DESC , a(9)), KEY l (id)",
                "a text, KEY k (`id`), KEY l (id)",
            ),
            ("a text, KEY k (a(9)), KEY l (id)", "a text, KEY l (id)"),
            ("a text, KEY l (id), KEY k (a(9))", "a text, KEY l (id)"),
            ("a text, KEY j (a(8)), KEY l (id), KEY k (a(9)), KEY m (a(2))", "a text, KEY l (id)"),
            ("a geometry NOT NULL, SPATIAL KEY k (a)", "a geometry NOT NULL"),
            ("a int AS (id), UNIQUE KEY k (a)", "a int AS (id) STORED, UNIQUE KEY k (a)"),
            ("a int GENERATED ALWAYS AS (id) virtual, KEY (a)", "a int GENERATED ALWAYS AS (id) stored, KEY (a)"),
        ],
    ),
)
def test_unsupported_index_is_fixed_or_removed(before: str, after: str) -> None:
    template = "CREATE TABLE t (id int PRIMARY KEY, {}) ENGINE=NDB"
    assert len(error_ids(template.format(before))) >= 1
    assert_converts(template.format(before), template.format(after))


@pytest.mark.parametrize(
    ("before", "after"),
    slow_after(
        1,
        [
            # As in Keystone's *_option tables: use the row's free space, minus 2,048 bytes.
            ("t text NOT NULL", "t varchar(6983) NOT NULL"),
            ("t TEXT CHARACTER SET utf8mb3", "t VARCHAR(9311) CHARACTER SET utf8mb3"),
            ("t text, u blob", "t varchar(3491), u varbinary(13966)"),
            ("t tinytext, u tinyblob", "t varchar(255), u varbinary(255)"),
            ("t tinytext, u text", "t varchar(255), u varchar(6727)"),
        ],
    ),
)
def test_blobs_in_a_cascading_child_become_inline_columns(before: str, after: str) -> None:
    template = PARENT + "CREATE TABLE c (x int, {}, FOREIGN KEY (x) REFERENCES p (id) ON DELETE CASCADE) ENGINE=NDB"
    assert error_ids(template.format(before)) == ["fk-cascade-blob"]
    assert_converts(template.format(before), template.format(after))


@pytest.mark.parametrize(
    ("before", "after"),
    slow_after(
        1,
        [
            # As in Octavia's `pool` table.
            ("x varchar(16) NOT NULL", "x varchar(30) NOT NULL"),
            ("x VARCHAR(16), y varchar(16) REFERENCES p (n)", "x VARCHAR(30), y varchar(30) REFERENCES p (n)"),
            ("x varchar(30)", "x varchar(30)"),
        ],
    ),
)
def test_foreign_key_column_is_widened_to_match_its_parent(before: str, after: str) -> None:
    template = "CREATE TABLE p (n varchar(30) PRIMARY KEY) ENGINE=NDB;"
    template += "CREATE TABLE c ({}, CONSTRAINT f FOREIGN KEY (x) REFERENCES p (n)) ENGINE=NDB"
    assert_converts(template.format(before), template.format(after))


@pytest.mark.parametrize(
    ("before", "after"),
    slow_after(
        1,
        [
            ("ALTER TABLE t ADD b text, ADD KEY k (b(9))", "ALTER TABLE t ADD b text"),
            ("CREATE INDEX k ON t (id, a(9));", "CREATE INDEX k ON t (id);"),
            ("CREATE INDEX k ON t (a(9)); DO 1;", " DO 1;"),
            ("CREATE UNIQUE INDEX k ON t (id DESC)", "CREATE UNIQUE INDEX k ON t (id)"),
            (
                "CREATE TABLE u (a date DEFAULT curdate()) ENGINE=NDB",
                "CREATE TABLE u (a date DEFAULT (curdate())) ENGINE=NDB",
            ),
            ("CREATE TABLE u (a int) ENGINE=Aria PAGE_CHECKSUM=1", "CREATE TABLE u (a int) ENGINE=NDB "),
            (
                "CREATE TABLE u (a text, KEY (a(1)) /*!80000 INVISIBLE */) ENGINE=NDB",
                "CREATE TABLE u (a text) ENGINE=NDB",
            ),
        ],
    ),
)
def test_other_statements_and_mariadb_syntax_are_converted(before: str, after: str) -> None:
    first = "CREATE TABLE t (id int, a text) ENGINE=NDB;"
    assert_converts(first + before, first + after)


def test_descending_keys_become_ascending() -> None:
    template = "CREATE TABLE t (a int, b int, UNIQUE u (a{0}), KEY k (a, b{1})) ENGINE=NDB"
    assert_converts(template.format(" DESC", "  desc"), template.format("", ""))


def test_mariadb_collation_is_replaced() -> None:
    """uca1400_ai_ci is the default since MariaDB 11.5."""
    template = "CREATE TABLE t (a varchar(9) COLLATE {0}_{1}, b text COLLATE utf8mb4_bin) ENGINE=NDB COLLATE={2}_{1};"
    for charset in ("utf8mb3", "utf8mb4"):
        before = template.format("utf8mb4", "uca1400_ai_ci", charset)
        assert_converts(before, template.format("utf8mb4", "unicode_520_ci", charset))


def test_two_cascades_in_one_table_produce_one_change() -> None:
    key = "CONSTRAINT {0} FOREIGN KEY ({0}) REFERENCES p (id) ON DELETE CASCADE"
    sql = PARENT + f"CREATE TABLE c (x int, y int, t text, {key.format('x')}, {key.format('y')})"
    result = conversion(sql)
    assert [(change.kind, change.column) for change in result.fixes[0].changes] == [
        ("fk-cascade-blob", "t"),
        ("engine", ""),
    ]
    assert "it holds at most 6,982 characters (before: 65,535 bytes)" in result.changes[0].reason


UNSAFE_FIXES = [
    ("CREATE TABLE t (a varchar(20), UNIQUE KEY u (a(10)))", "unique-prefix", "rows that are duplicates now"),
    ("CREATE TABLE t (a varchar(800), UNIQUE KEY u (a))", "key-size", "ignore the collation"),
    ("CREATE TABLE t (a bit(1), UNIQUE KEY u (a))", "key-bit", "would reject rows that are valid now"),
    ("CREATE TABLE t (a text, FULLTEXT KEY f (a))", "fulltext", "MATCH"),
    (
        f"{PARENT} CREATE TABLE c (x int, FOREIGN KEY (x) REFERENCES p (id) ON UPDATE CASCADE)",
        "fk-update-cascade",
        "1451",
    ),
    (
        "CREATE TABLE p (y int, KEY (y)); CREATE TABLE c (x int REFERENCES p (y))",
        "fk-not-unique",
        "key on the parent",
    ),
    (
        "SET foreign_key_checks = 0; CREATE TABLE p (id int PRIMARY KEY) ENGINE=MEMORY;"
        "CREATE TABLE c (x int REFERENCES p (id))",
        "fk-engine",
        "one of the two tables",
    ),
    (
        f"{PARENT} CREATE TABLE c (x int REFERENCES p (id) ON DELETE CASCADE, t mediumtext)",
        "fk-cascade-blob",
        "'t' is MEDIUMTEXT",
    ),
    (
        f"{PARENT} CREATE TABLE c (x int REFERENCES p (id) ON DELETE CASCADE, t json)",
        "fk-cascade-blob",
        "'t' is LONGTEXT",
    ),
    (
        f"{PARENT} CREATE TABLE c (x int REFERENCES p (id) ON DELETE CASCADE, t text, v varchar(7000))",
        "fk-cascade-blob",
        "do not fit",
    ),
    (
        f"{PARENT} CREATE TABLE c (x int REFERENCES p (id) ON DELETE CASCADE, a varchar(5000), b varchar(5000))",
        "row-size",
        "CASCADE does not allow",
    ),
    ("CREATE TABLE t (a varchar(8000) NOT NULL DEFAULT 'x')", "row-size", "would still have 32,012 bytes"),
    ("CREATE TABLE t (a text DEFAULT 'x')", "blob-default", "without the default"),
    ("CREATE TABLE t (a int AUTO_INCREMENT, KEY (a))", "auto-increment-primary", "add a primary key"),
    ("CREATE TABLE t (a int PRIMARY KEY) PARTITION BY HASH (a)", "partitions", "PARTITION BY KEY"),
    ("SAVEPOINT a", "savepoint", "remove the statement"),
    (
        "CREATE TABLE p (u int, UNIQUE a (u));CREATE TABLE c (x int REFERENCES p (u)); DROP INDEX a ON p",
        "fk-index-dropped",
        "drop the foreign key before it",
    ),
    # A required index is not shortened.
    (
        "CREATE TABLE p (u bit(8), UNIQUE (u));"
        "CREATE TABLE c (x bit(8), KEY k (x), CONSTRAINT f FOREIGN KEY (x) REFERENCES p (u))",
        "key-bit",
        "foreign key 'f' needs an index on all of its columns",
    ),
    (
        "CREATE TABLE t (id int PRIMARY KEY, n int AUTO_INCREMENT, b bit(1), KEY k (b, n)) ENGINE=MyISAM",
        "key-bit",
        "AUTO_INCREMENT column 'n' needs an index",
    ),
    ("CREATE TABLE t (a uuid)", "mariadb-syntax", "rewrite it"),
    ("CREATE TABLE t (a int); CALL p()", "not-checked", "correct or remove"),
    # The fix would violate another rule.
    (
        "CREATE TABLE t (id int PRIMARY KEY, a varchar(5000) DEFAULT '', b varchar(4999) AS (a), KEY (id, b(9)))",
        "row-size",
        "remains after the automatic fixes",
    ),
]


@pytest.mark.parametrize(("sql", "rule", "reason"), slow_if_repeated(UNSAFE_FIXES, column=1))
def test_unsafe_fix_is_refused(sql: str, rule: str, reason: str) -> None:
    refusals = refusal_reasons(sql)
    assert rule in [refusal[0] for refusal in refusals]
    assert any(reason in refusal[1] for refusal in refusals)


def test_one_refusal_leaves_the_whole_file_unchanged() -> None:
    sql = "CREATE TABLE t (a int) ENGINE=InnoDB;\nCREATE TABLE u (a text, FULLTEXT KEY f (a)) ENGINE=InnoDB"
    result = conversion(sql)
    assert result.changes == ()
    (only,) = result.refusals
    assert only.finding.table == "u"
    assert only.finding.column == "f"


def test_diff_includes_the_reason_for_each_change() -> None:
    lines = diff("t.sql", conversion("CREATE TABLE t (a text, KEY k (a(9)))")).splitlines()
    assert lines[0].startswith("# t.sql: t.k: key-blob: column 'a' of this index is TEXT; index removed")
    assert lines[1] == "# t.sql: t: engine: changed from InnoDB to NDB"
    assert "-  KEY `k` (`a`(9))" in lines


def test_converted_schema_has_no_findings_and_is_stable() -> None:
    sql = PARENT + (
        "CREATE TABLE c (x int, t text, b bit(1), v int AS (x) VIRTUAL, KEY k (b), KEY (x, b), KEY (v),"
        "FOREIGN KEY (x) REFERENCES p (id) ON DELETE CASCADE)"
    )
    once = converted(sql)
    assert rule_ids(once) == []
    assert_converts(once, once)


@pytest.mark.parametrize(
    ("before", "after"),
    slow_after(
        2,
        [
            ("PRIMARY KEY (a))", "PRIMARY KEY (a) USING HASH) COMMENT '{}'"),
            ("PRIMARY KEY (a, b)) COMMENT 'it''s'", "PRIMARY KEY (a, b)) COMMENT 'it''s {}'"),
            ("KEY (a)) COMMENT 'a NDB_TABLE=READ_BACKUP=0'", "KEY (a)) COMMENT 'a {},READ_BACKUP=0'"),
            ("KEY (a)) COMMENT 'NDB_TABLE=FULLY_REPLICATED=1'", None),
            ("KEY (a)) PARTITION BY KEY (a) PARTITIONS 2", None),
            ("c int) ENGINE=MEMORY", None),
        ],
    ),
)
def test_small_tables_get_one_partition_and_a_hash_only_key(before: str, after: str | None) -> None:
    start = "CREATE TABLE t (a int, b int, "
    option = "NDB_TABLE=PARTITION_BALANCE=FOR_RA_BY_NODE"
    assert_converts(start + before, start + (after or before).format(option), small=True)


@pytest.mark.slow
def test_small_table_without_room_in_its_comment_is_unchanged() -> None:
    sql = f"CREATE TABLE t (a int, b int, KEY (a)) COMMENT '{2006 * 'a'}'"
    assert_converts(sql, sql, small=True)
