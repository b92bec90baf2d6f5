"""Tests for comparing the rows of a file with the columns that the conversion narrows."""

from __future__ import annotations

import pytest

from tests.support.schemas import conversion

TABLES = """CREATE TABLE p (id int PRIMARY KEY);
CREATE TABLE c (x int, t text, b blob, FOREIGN KEY (x) REFERENCES p (id) ON DELETE CASCADE);
"""
LIMITS = {"t": 3491, "b": 13966}


@pytest.mark.parametrize(
    ("column", "statement", "unit"),
    [
        ("t", "INSERT INTO c VALUES (1, NULL, ''), (2, '{}', NULL)", "é"),
        ("t", "INSERT IGNORE `c` (b, `T`) VALUE (1, _utf8mb4'{}')", "\\n"),
        ("t", "REPLACE INTO c SET x = now(), t = '{}'", "''"),
        ("t", "UPDATE c SET t = '{}' WHERE x IN (1, 2)", "a"),
        ("t", "UPDATE p JOIN c ON p.id = c.x SET c.t = '{}'", "a"),
        ("t", "WITH w AS (SELECT p.* FROM p) UPDATE w, c AS d SET d.t := '{}'", "a"),
        ("t", "UPDATE db.c SET db.c.t = '{}'", "a"),
        ("t", "INSERT db.C (C.t) VALUES ('{}')", "a"),
        ("t", "INSERT c (t) VALUES (0x{})", "c3a9"),
        ("t", "INSERT c (t) VALUES ('') ON DUPLICATE KEY UPDATE t = VALUES(t), t = '{}'", "a"),
        ("t", "CREATE TABLE d LIKE c; INSERT d (t) VALUES ('{}')", "a"),
        ("t", "INSERT c (t) VALUES ('{}'); RENAME TABLE c TO d", "a"),
        ("b", "INSERT c (b) VALUES (X'{}')", "ff"),
        ("b", "INSERT c (b) VALUES (_binary '{}')", "\udcff"),
    ],
)
def test_longest_value_fits_and_one_more_character_is_refused(column: str, statement: str, unit: str) -> None:
    assert conversion(TABLES + statement.format(unit * LIMITS[column])).refusals == ()
    (refusal,) = conversion(TABLES + statement.format(unit * (LIMITS[column] + 1))).refusals
    assert (refusal.finding.rule.id, refusal.finding.column, refusal.finding.line) == ("data-too-long", column, 3)


@pytest.mark.parametrize(
    ("statement", "columns"),
    [
        ("INSERT c (t) VALUES (REPEAT('a', 9999))", ["t"]),
        ("INSERT c (x, b) SELECT id, id FROM p", ["b"]),
        ("UPDATE c SET t = b", ["t"]),
        ("LOAD DATA LOCAL INFILE 'f' INTO TABLE c", ["t", "b"]),
        ("UPDATE c d SET d.x = 1; WITH w AS (SELECT 1) SELECT c.* FROM c", []),
        ("UPDATE c SET x = x + 1; INSERT c (x) SELECT id FROM p; INSERT c () VALUES ()", []),
    ],
)
def test_value_of_unknown_length_is_refused(statement: str, columns: list[str]) -> None:
    assert [refusal.finding.column for refusal in conversion(TABLES + statement).refusals] == columns
