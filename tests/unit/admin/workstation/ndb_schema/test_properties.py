"""Property tests: conversion is idempotent, and changes only what it reports."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.support.schemas import conversion, converted, error_ids, schema

LENGTHS = st.sampled_from((1, 20, 255, 600, 900, 4000, 7000))
KINDS = st.one_of(
    st.sampled_from(
        ("int", "BIGINT(20) unsigned", "bit(3)", "text", "TINYTEXT", "json", "char(36)", "datetime(6)", "blob")
    ),
    LENGTHS.map("varchar({})".format),
    LENGTHS.map("VARBINARY ({})".format),
    LENGTHS.map("varchar({}) CHARACTER SET latin1".format),
)
ATTRIBUTES = st.sampled_from(("", " NOT NULL", " DEFAULT NULL", " COMMENT 'a, (b) -- c; ENGINE=InnoDB'", " /* , ( */"))


@st.composite
def keys(draw: st.DrawFn, name: str, kinds: list[str]) -> str:
    used = draw(st.lists(st.sampled_from(range(len(kinds))), min_size=1, max_size=4, unique=True))
    parts = [f"`c{at}`{draw(st.sampled_from(('', ' (5)'))) if 'CHAR' in kinds[at].upper() else ''}" for at in used]
    keyword = draw(st.sampled_from(("KEY", "index", "KEY", "INDEX", "UNIQUE KEY")))
    return f"{keyword} {name} ({', '.join(parts)})"


@st.composite
def tables(draw: st.DrawFn, name: str, parent: str = "") -> str:
    kinds = draw(st.lists(KINDS, min_size=1, max_size=6))
    elements = [f"`c{number}` {kind}{draw(ATTRIBUTES)}" for number, kind in enumerate(kinds)]
    elements += [draw(keys(f"k{number}", kinds)) for number in range(draw(st.integers(0, 2)))]
    if parent:
        action = draw(st.sampled_from(("", " ON DELETE CASCADE")))
        elements.append(f"CONSTRAINT f{name} FOREIGN KEY (id) REFERENCES {parent} (id){action}")
    elements = ["id int NOT NULL PRIMARY KEY", *draw(st.permutations(elements))]
    return f"CREATE TABLE {name} ({', '.join(elements)});"


@pytest.mark.slow
@given(tables("p"), tables("c", "p"))
@settings(max_examples=40, deadline=None)
def test_conversion_is_idempotent_and_reports_every_change(parent: str, child: str) -> None:
    result = conversion(parent + child)
    if result.refusals:
        return
    script = converted(parent + child)
    assert error_ids(script) == []
    for fixes, after in zip(result.fixes, schema(script).tables, strict=True):
        changed = {column.name for column in set(fixes.before.columns) ^ set(after.columns)}
        changed |= {key.name for key in set(fixes.before.keys) ^ set(after.keys)}
        assert changed == {change.column for change in fixes.changes if change.column}
