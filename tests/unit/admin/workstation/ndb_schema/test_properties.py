"""Property tests: conversion is idempotent and preserves unrelated text."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorate.admin.workstation.ndb_schema.live import alters
from quorate.admin.workstation.ndb_schema.rewriting import STRICT
from quorate.admin.workstation.ndb_schema.schema import Table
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
WHITESPACE = st.sampled_from((" ", "\n  ", "\t", " -- c, KEY (\n", " /* ; */ ", "\r\n"))
ENGINES = st.sampled_from(
    ("", " ENGINE=InnoDB", " engine = 'myisam' COMMENT=';'", " ENGINE=NDB", " /*!40101 ENGINE=InnoDB */")
)
BETWEEN = st.sampled_from(
    (
        "\n",
        "\n-- CREATE TABLE x (a text, KEY (a(1))) ENGINE=InnoDB;\n",
        "/*!40101 SET a = 'ENGINE=InnoDB' */;\n",
        "SET b = 1;",
    )
)


@st.composite
def keys(draw: st.DrawFn, name: str, kinds: list[str]) -> str:
    used = draw(st.lists(st.sampled_from(range(len(kinds))), min_size=1, max_size=4, unique=True))
    parts = [f"`c{at}`{draw(st.sampled_from(('', ' (5)'))) if 'CHAR' in kinds[at].upper() else ''}" for at in used]
    keyword = draw(st.sampled_from(("KEY", "index", "KEY", "INDEX", "UNIQUE KEY")))
    return f"{keyword} {name} ({draw(WHITESPACE)}{', '.join(parts)})"


@st.composite
def tables(draw: st.DrawFn, name: str, parent: str = "") -> str:
    whitespace = draw(WHITESPACE)
    kinds = draw(st.lists(KINDS, min_size=1, max_size=6))
    elements = [f"`c{number}` {kind}{draw(ATTRIBUTES)}" for number, kind in enumerate(kinds)]
    elements += [draw(keys(f"k{number}", kinds)) for number in range(draw(st.integers(0, 2)))]
    if parent:
        action = draw(st.sampled_from(("", " ON DELETE CASCADE")))
        elements.append(f"CONSTRAINT f{name} FOREIGN KEY (id) REFERENCES {parent} (id){action}")
    elements = ["id int NOT NULL PRIMARY KEY", *draw(st.permutations(elements))]
    return f"CREATE TABLE {name} ({whitespace}" + f",{whitespace}".join(elements) + f"{whitespace}){draw(ENGINES)};"


@st.composite
def files(draw: st.DrawFn) -> str:
    return "".join((draw(BETWEEN), draw(tables("p")), draw(BETWEEN), draw(tables("c", "p")), draw(BETWEEN)))


@pytest.mark.slow
@given(files())
@settings(max_examples=80)
def test_conversion_is_idempotent(sql: str) -> None:
    result = conversion(sql)
    if result.refusals:
        assert result.text == sql
        assert error_ids(sql) != []
        return
    assert error_ids(result.text) == []
    assert converted(result.text) == result.text
    assert alters(conversion(result.text)) == "-- Nothing to change.\n"


def elements(table: Table) -> dict[str, str]:
    text = table.create.source.text
    named = [(column.name, column.element) for column in table.columns]
    named += [(key.name, key.element) for key in table.keys if not key.inline]
    named += [(key.name, key.element) for key in table.foreign_keys]
    return {name: text[element.span.start : element.span.end] for name, element in named if element is not None}


def surrounding_text(sql: str) -> list[str]:
    """Return the text outside the tables' definition lists, excluding the engine names."""
    pieces, offset = [], 0
    for table in schema(sql).tables:
        pieces.append(sql[offset : table.elements[0].start])
        offset = table.options_at
        if table.engine_span:
            pieces.append(sql[offset : table.engine_span.start])
            offset = table.engine_span.end
        else:
            pieces.append("")
    return [*pieces, sql[offset:]]


@pytest.mark.slow
@given(files())
@settings(max_examples=80)
def test_unrelated_text_is_preserved(sql: str) -> None:
    result = conversion(sql)
    if result.refusals:
        return
    after = schema(result.text)
    for before in schema(sql).tables:
        changed = {change.column for change in result.changes if change.table == before.label}
        converted_table = after.table(before.database, before.name)
        assert converted_table is not None
        original, current = elements(before), elements(converted_table)
        assert set(original) - set(current) <= changed
        assert set(current) <= set(original)
        assert {name: text for name, text in original.items() if name not in changed} == {
            name: text for name, text in current.items() if name not in changed
        }
    engines = [bool(table.engine_span) for table in schema(sql).tables]
    if all(engines):
        # The fk-cascade-blob fix deliberately inserts a statement that enables strict mode.
        assert surrounding_text(result.text.replace(f"{STRICT}\n", "")) == surrounding_text(sql)
