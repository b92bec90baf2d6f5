"""What information_schema does not show is kept or reported."""

from __future__ import annotations

import pytest

from tests.support.matrix import slow_after
from tests.support.schemas import conversion, converted, refusal_reasons, rule_ids


@pytest.mark.parametrize(
    ("definition", "clause"),
    slow_after(
        2,
        [
            (") /*!50100 TABLESPACE `ts` */ ENGINE=NDB", "TABLESPACE"),
            (", KEY (b) USING HASH)", "USING HASH"),
            (") storage  disk", "STORAGE DISK"),
            ("/*!80000 COLUMN_FORMAT FIXED */)", "COLUMN_FORMAT"),
            ("/*!80023 INVISIBLE */)", "INVISIBLE"),
            (", CHECK (b > 0) /*!80016 NOT ENFORCED */)", "NOT ENFORCED"),
            (", FOREIGN KEY (b) REFERENCES t (a) ON DELETE SET DEFAULT)", "ON DELETE SET DEFAULT"),
        ],
    ),
)
def test_omitted_clause_is_reported(definition: str, clause: str) -> None:
    (warning,) = conversion(f"-- it's\nCREATE TABLE t (a int PRIMARY KEY, b int\n{definition}").warnings
    assert warning.rule.id == "omitted-clause"
    assert warning.line == 3
    assert warning.reason.startswith(clause)


def test_names_strings_and_comments_are_not_clauses() -> None:
    assert not rule_ids(r"CREATE TABLE t (`tablespace` int COMMENT '\' USING HASH') /* TABLESPACE */ # STORAGE DISK")


def test_hash_only_key_is_kept() -> None:
    sql = "CREATE TABLE t (a int, PRIMARY KEY USING HASH (a))"
    assert "PRIMARY KEY (`a`) USING HASH" in converted(sql)
    assert not rule_ids(sql)


def test_period_does_not_become_a_weaker_key() -> None:
    sql = "CREATE TABLE t (i int, a date, b date, PERIOD FOR p (a, b), UNIQUE (i, p WITHOUT OVERLAPS))"
    assert [rule for rule, _ in refusal_reasons(sql)] == ["mariadb-syntax"]
