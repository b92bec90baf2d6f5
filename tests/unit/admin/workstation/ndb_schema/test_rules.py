"""Test each NDB rule on a schema that violates it and on a similar schema that does not."""

from __future__ import annotations

from dataclasses import replace

import pytest

from quorate.admin.workstation.ndb_schema import rules
from quorate.admin.workstation.ndb_schema.check import check
from quorate.admin.workstation.ndb_schema.rules import RULES, Severity
from quorate.admin.workstation.ndb_schema.schema import KeyPart, Schema
from tests.support.matrix import slow_if_repeated
from tests.support.schemas import findings, rule_ids, schema

PARENT = "CREATE TABLE p (id int PRIMARY KEY, u int, v int, w int, UNIQUE (u), KEY (v), UNIQUE (u, w), KEY (u, v));"


def columns(count: int, kind: str) -> str:
    return ", ".join(f"c{number} {kind}" for number in range(count))


def child(reference: str, more: str = "") -> str:
    return f"{PARENT} CREATE TABLE c (id int PRIMARY KEY, x int, y int{more}, CONSTRAINT f {reference})"


# Rule ID, violating schema, compliant schema.
CASES = [
    (
        "row-size",
        f"CREATE TABLE t (id int PRIMARY KEY, {columns(4, 'varchar(2000)')})",
        "CREATE TABLE t (a text, b text)",
    ),
    ("row-size", "CREATE TABLE t (a varbinary(29998) NOT NULL)", "CREATE TABLE t (a varbinary(29990) NOT NULL)"),
    ("columns", f"CREATE TABLE t ({columns(513, 'int')})", f"CREATE TABLE t ({columns(512, 'int')})"),
    ("fixed-width", f"CREATE TABLE t ({columns(10, 'char(255)')})", f"CREATE TABLE t ({columns(9, 'char(255)')})"),
    ("bit-width", f"CREATE TABLE t ({columns(65, 'bit(64)')})", f"CREATE TABLE t ({columns(64, 'bit(64)')})"),
    ("blob-default", "CREATE TABLE t (a text DEFAULT 'x')", "CREATE TABLE t (a text DEFAULT NULL)"),
    ("name-length", f"CREATE TABLE {'t' * 65} (a int)", f"CREATE TABLE {'t' * 64} (a int)"),
    ("name-length", f"CREATE TABLE t ({'a' * 65} int)", f"CREATE TABLE t ({'a' * 64} int)"),
    ("name-length", f"CREATE TABLE t (a int, KEY {'k' * 65} (a))", f"CREATE TABLE t (a int, KEY {'k' * 64} (a))"),
    (
        "check-name",
        "CREATE TABLE t (a int, CONSTRAINT `c` CHECK (a > 0)); CREATE TABLE u (a int, CONSTRAINT C CHECK (a > 1))",
        "CREATE DATABASE d; CREATE TABLE t (a int CHECK (a > 0), CONSTRAINT c CHECK (a > 0)); USE d;"
        "CREATE TABLE t (a int CHECK (a > 0), CHECK (a > 2), CONSTRAINT c CHECK (a > 1))",
    ),
    (
        "collation",
        "CREATE TABLE t (a int) COLLATE=utf8mb4_uca1400_ai_ci",
        "CREATE TABLE t (a int) COLLATE=utf8mb4_unicode_ci",
    ),
    (
        "collation",
        "CREATE TABLE t (a varchar(9) COLLATE utf8mb4_nopad_bin)",
        "CREATE TABLE t (a varchar(9) COLLATE utf8mb4_bin COMMENT 'nopad')",
    ),
    ("collation", "CREATE DATABASE d COLLATE utf8mb4_uca1400_ai_ci; CREATE TABLE t (a int)", "CREATE TABLE t (a int)"),
    (
        "key-size",
        "CREATE TABLE t (a int); ALTER TABLE t ADD b varchar(769), ADD UNIQUE (b)",
        "CREATE TABLE t (a int) CHARSET=utf8mb3; ALTER TABLE t ADD b varchar(1024), ADD KEY (b)",
    ),
    ("key-descending", "CREATE TABLE t (a int, KEY (a DESC))", "CREATE TABLE t (a int, KEY (a ASC))"),
    (
        "fk-width",
        "CREATE TABLE p (n varchar(30) PRIMARY KEY); CREATE TABLE c (x varchar(16) REFERENCES p (n))",
        "CREATE TABLE p (n varchar(30) PRIMARY KEY); CREATE TABLE c (x varchar(30) REFERENCES p (n))",
    ),
    (
        "fk-width",
        "CREATE TABLE p (n char(36) PRIMARY KEY); CREATE TABLE c (x varchar(36), FOREIGN KEY (x) REFERENCES p (n))",
        "CREATE TABLE p (n char(36) PRIMARY KEY); CREATE TABLE c (x char(36), FOREIGN KEY (x) REFERENCES p (n))",
    ),
    ("key-size", "CREATE TABLE t (a varchar(769), UNIQUE (a))", "CREATE TABLE t (a varchar(768), KEY (a))"),
    (
        "key-size",
        "CREATE TABLE t (a varchar(769), PRIMARY KEY (a))",
        "CREATE TABLE t (a varchar(1024), PRIMARY KEY (a)) CHARSET=utf8mb3",
    ),
    (
        "key-size",
        "CREATE TABLE t (a varchar(768), b int, UNIQUE (a, b))",
        "CREATE TABLE t (a varchar(767), b int, UNIQUE (a, b))",
    ),
    (
        "key-parts",
        f"CREATE TABLE t ({columns(17, 'int')}, KEY ({columns(17, '')}))",
        f"CREATE TABLE t ({columns(16, 'int')}, KEY ({columns(16, '')}))",
    ),
    (
        "keys",
        f"CREATE TABLE t (a int, {', '.join(['KEY (a)'] * 65)})",
        f"CREATE TABLE t (a int, {', '.join(['KEY (a)'] * 64)})",
    ),
    ("key-blob", "CREATE TABLE t (a text, KEY (a(10)))", "CREATE TABLE t (a varchar(100), KEY (a))"),
    ("key-bit", "CREATE TABLE t (a bit(1), KEY (a))", "CREATE TABLE t (a tinyint(1), KEY (a))"),
    ("unique-prefix", "CREATE TABLE t (a varchar(20), UNIQUE (a(10)))", "CREATE TABLE t (a varchar(20), UNIQUE (a))"),
    (
        "unique-prefix",
        "CREATE TABLE t (a varchar(20), PRIMARY KEY (a(10)))",
        "CREATE TABLE t (a varchar(20), PRIMARY KEY (a(20)))",
    ),
    (
        "unique-prefix",
        "CREATE TABLE t (a text); CREATE UNIQUE INDEX u ON t (a(10))",
        "CREATE TABLE t (a int); CREATE UNIQUE INDEX u ON t (a)",
    ),
    ("fulltext", "CREATE TABLE t (a text, FULLTEXT KEY f (a))", "CREATE TABLE t (a text)"),
    ("spatial", "CREATE TABLE t (a geometry NOT NULL, SPATIAL KEY s (a))", "CREATE TABLE t (a geometry NOT NULL)"),
    (
        "virtual-key",
        "CREATE TABLE t (a int, b int AS (a + 1), KEY (b))",
        "CREATE TABLE t (a int, b int AS (a + 1) STORED, KEY (b))",
    ),
    (
        "auto-increment-key",
        "CREATE TABLE t (a int PRIMARY KEY, b int AUTO_INCREMENT)",
        "CREATE TABLE t (a int PRIMARY KEY AUTO_INCREMENT)",
    ),
    (
        "auto-increment-primary",
        "CREATE TABLE t (a int AUTO_INCREMENT, KEY (a))",
        "CREATE TABLE t (a int AUTO_INCREMENT, b int PRIMARY KEY, KEY (a))",
    ),
    (
        "fk-update-cascade",
        child("FOREIGN KEY (x) REFERENCES p (id) ON UPDATE CASCADE"),
        child("FOREIGN KEY (x) REFERENCES p (u) ON UPDATE CASCADE"),
    ),
    (
        "fk-update-cascade",
        child("FOREIGN KEY (x) REFERENCES p (ID) ON DELETE SET NULL ON UPDATE CASCADE"),
        child("FOREIGN KEY (x) REFERENCES p (id) ON UPDATE SET NULL"),
    ),
    (
        "fk-update-cascade",
        f"{PARENT} CREATE TABLE c (x int REFERENCES p (id) ON UPDATE CASCADE)",
        f"{PARENT} CREATE TABLE c (x int REFERENCES p (id))",
    ),
    (
        "fk-cascade-blob",
        child("FOREIGN KEY (x) REFERENCES p (id) ON DELETE CASCADE", ", t text"),
        child("FOREIGN KEY (x) REFERENCES p (id) ON DELETE CASCADE", ", t varchar(9)"),
    ),
    (
        "fk-cascade-blob",
        child("FOREIGN KEY (x) REFERENCES p (id) ON DELETE CASCADE", ", t json"),
        child("FOREIGN KEY (x) REFERENCES p (id) ON DELETE SET NULL", ", t json"),
    ),
    ("fk-not-unique", child("FOREIGN KEY (x) REFERENCES p (v)"), child("FOREIGN KEY (x) REFERENCES p (u)")),
    ("fk-not-unique", child("FOREIGN KEY (x, y) REFERENCES p (u, v)"), child("FOREIGN KEY (x, y) REFERENCES p (u, w)")),
    (
        "fk-index-dropped",
        child("FOREIGN KEY (x) REFERENCES p (id)", ", KEY kx (x)") + "; ALTER TABLE c DROP INDEX kx",
        child("FOREIGN KEY (x) REFERENCES p (id)", ", KEY kx (x)")
        + "; ALTER TABLE c DROP FOREIGN KEY f; ALTER TABLE c DROP INDEX kx",
    ),
    ("temporary", "CREATE TEMPORARY TABLE t (a int)", "CREATE TABLE t (a int)"),
    ("temporary", "CREATE TEMPORARY TABLE t (a int) ENGINE=NDB", "CREATE TABLE t (a int) ENGINE=NDB"),
    (
        "partitions",
        "CREATE TABLE t (a int PRIMARY KEY) PARTITION BY HASH (a) PARTITIONS 4",
        "CREATE TABLE t (a int PRIMARY KEY) /*!50100 PARTITION BY LINEAR KEY (a) */",
    ),
    ("savepoint", "SAVEPOINT a", "COMMIT"),
    ("mariadb-syntax", "CREATE TABLE t (a inet6)", "CREATE TABLE t (inet6 int)"),
    ("mariadb-syntax", "CREATE SEQUENCE s", "CREATE TABLE sequence (a int)"),
    ("mariadb-syntax", "CREATE TABLE t (a int) WITH SYSTEM VERSIONING", "CREATE TABLE t (a int)"),
    ("stored-object", "CREATE VIEW v AS SELECT 1; CREATE OR REPLACE VIEW v AS SELECT 2", "CREATE TABLE view (a int)"),
    ("not-checked", "CALL p()", "DO 1"),
    ("index-prefix", "CREATE TABLE t (a varchar(20), KEY (a(10)))", "CREATE TABLE t (a varchar(20), KEY (a(20)))"),
    ("other-engine", "CREATE TABLE t (a int) ENGINE=MEMORY", "CREATE TABLE t (a int) ENGINE=MyISAM"),
    (
        "fk-outside",
        "SET foreign_key_checks = 0; CREATE TABLE c (x int, FOREIGN KEY (x) REFERENCES p (id))",
        child("FOREIGN KEY (x) REFERENCES p (id)"),
    ),
]


@pytest.mark.parametrize(
    ("rule", "violating", "compliant"),
    slow_if_repeated(CASES, column=0),
    ids=[f"{number}-{case[0]}" for number, case in enumerate(CASES)],
)
def test_rule_matches_only_the_violating_schema(rule: str, violating: str, compliant: str) -> None:
    assert rule_ids(violating) == [rule]
    for finding in findings(compliant):
        assert finding.rule.id != rule
        assert finding.rule.severity is not Severity.ERROR


def test_every_rule_has_a_test_case_and_a_unique_id() -> None:
    assert {rule.id for rule in RULES} == {case[0] for case in CASES} | {
        "narrowed",
        "data-too-long",
        "fk-engine",
        "json-columns",
        "fk-set-default",
        "omitted-clause",
    }
    assert len({rule.id for rule in RULES}) == len(RULES)
    named = {value for name, value in vars(rules).items() if name.isupper() and isinstance(value, rules.Rule)}
    assert named == set(RULES)


@pytest.mark.parametrize(
    ("rule", "error"),
    [
        ("row-size", "1005/738 or 1296/140"),
        ("columns", "1005/4318"),
        ("check-name", "3822"),
        ("key-size", "1071"),
        ("key-blob", "1073"),
        ("unique-prefix", "1089"),
        ("fulltext", "1214"),
        ("virtual-key", "1478"),
        ("savepoint", "1178"),
        ("fk-update-cascade", "21000"),
        ("fk-cascade-blob", "21034"),
        ("fk-not-unique", "6125"),
        ("fk-engine", "1824"),
        ("fk-index-dropped", "1553"),
    ],
)
def test_measured_errors(rule: str, error: str) -> None:
    (matched,) = (candidate for candidate in RULES if candidate.id == rule)
    assert matched.error == error
    assert str(matched.evidence) == "measured"
    assert matched.severity == Severity.ERROR


def test_finding_includes_location_and_reason() -> None:
    sql = (
        "CREATE DATABASE nova; USE nova;\nCREATE TABLE m (\n deleted int,\n host varchar(600),\n node varchar(600),\n"
        " KEY by_host (deleted,\n host(100), node(100))\n) CHARSET=utf8mb3"
    )
    finding, *prefixes = findings(sql)
    assert finding.rule.id == "key-size"
    assert finding.table == "nova.m"
    assert finding.column == "by_host"
    assert finding.reason == "this index is 3,604 bytes long; the limit is 3,072 (prefix lengths are ignored)"
    assert [prefix.rule.id for prefix in prefixes] == ["index-prefix", "index-prefix"]


def test_rules_for_definitions_that_only_mysql_keeps() -> None:
    """MariaDB stores JSON as LONGTEXT, ignores SET DEFAULT, and has no keys on expressions."""
    table, parent = schema(child("FOREIGN KEY (x) REFERENCES p (id)", f", {columns(4, 'json')}")).tables
    for column in table.columns[3:]:
        assert check(Schema((table, parent))) == ()
        table = table.with_column(replace(column, kind="JSON"))
    table = table.with_key(replace(table.keys[1], parts=(KeyPart("", expression="x + 1"),)))
    table = replace(table, foreign_keys=(replace(table.foreign_keys[0], on_delete="SET DEFAULT"),))
    assert [finding.rule.id for finding in check(Schema((table, parent)))] == [
        "json-columns",
        "virtual-key",
        "fk-set-default",
    ]


def test_foreign_keys_across_databases_and_to_the_table_itself() -> None:
    sql = (
        "CREATE DATABASE a; CREATE DATABASE b; USE a; CREATE TABLE p (id int PRIMARY KEY, up int,"
        " CONSTRAINT f FOREIGN KEY (up) REFERENCES p (id) ON DELETE CASCADE);"
        "USE b; CREATE TABLE c (x int, CONSTRAINT g FOREIGN KEY (x) REFERENCES a.p (id));"
    )
    assert rule_ids(sql) == []


def test_ndb_limits_do_not_apply_to_special_engines() -> None:
    assert rule_ids("CREATE TABLE t (a bit, KEY (a)) ENGINE=MEMORY") == ["other-engine"]
    sql = "CREATE TABLE p (id int PRIMARY KEY) ENGINE=MEMORY; CREATE TABLE c (x int, FOREIGN KEY (x) REFERENCES p (id))"
    assert rule_ids(f"SET foreign_key_checks = 0; {sql}") == ["fk-engine", "other-engine"]
