"""Tests for the check that the rows of a file fit the narrowed columns."""

from __future__ import annotations

import pytest

from tests.support.schemas import SQL_FILES, conversion


@pytest.mark.parametrize(("kind", "character", "limit"), [("TEXT", "é", 1745), ("BLOB", "e", 6982)])
@pytest.mark.parametrize("write", ["INSERT child SET id = 1,", "INSERT child (id) VALUES (1); UPDATE child SET"])
def test_only_a_value_above_the_limit_is_refused(kind: str, character: str, limit: int, write: str) -> None:
    sql = (SQL_FILES / "narrowing.sql").read_text().replace("TEXT", kind) + write
    assert conversion(f"{sql} c = REPEAT('{character}', {limit})").refusals == ()
    (refusal,) = conversion(f"{sql} c = REPEAT('{character}', {limit + 1})").refusals
    assert refusal.finding.rule.id == "data-too-long"
    assert refusal.finding.table == "child"
    assert refusal.finding.column == "c"
