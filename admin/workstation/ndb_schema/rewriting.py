"""Build the text edits that change a CREATE TABLE statement."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from quorate.admin.workstation.ndb_schema.edits import Edit
from quorate.admin.workstation.ndb_schema.schema import Column, Table
from quorate.admin.workstation.ndb_schema.source import Span

STRICT = "SET SESSION sql_mode = CONCAT_WS(',', NULLIF(@@SESSION.sql_mode, ''), 'STRICT_ALL_TABLES');"


def declared_type(table: Table, column: Column) -> str:
    """Return the column's type name as written in CREATE TABLE, in upper case, or "" if it was defined later."""
    if column.element is None or column.type_span is None:
        return ""
    return _text(table, column.type_span).partition("(")[0].strip().upper()


def change_type(table: Table, column: Column, kind: str) -> tuple[Edit, ...]:
    """Change the column's type to *kind*, preserving its letter case and attributes."""
    span = column.type_span
    return () if span is None else (Edit(span, _match_case(_text(table, span), kind)),)


def make_stored(table: Table, column: Column) -> tuple[Edit, ...]:
    """Change a VIRTUAL column to STORED."""
    span = column.stored_span
    if span is None or column.element is None:
        return ()
    before = _text(table, span)
    return (Edit(span, _match_case(before, "STORED") if before else " STORED"),)


def set_engine(table: Table, name: str) -> tuple[Edit, ...]:
    """Replace the engine name wherever it is given, and add an ENGINE option if CREATE TABLE has none."""
    edits = tuple(Edit(span, name) for span in table.engine_spans)
    return edits if table.engine_span else (Edit(Span(table.options_at, table.options_at), f" ENGINE={name}"), *edits)


def quoted(name: str) -> str:
    """Return *name* as a quoted identifier."""
    return "`" + name.replace("`", "``") + "`"


def quoted_table(table: Table) -> str:
    """Return the table's quoted name, qualified with the database if that is known."""
    return f"{quoted(table.database)}.{quoted(table.name)}" if table.database else quoted(table.name)


def remove_elements(table: Table, removed: Collection[int]) -> Mapping[int, tuple[Edit, ...]]:
    """Return, by element index, the edits that remove it with its comma and whitespace. Comments are preserved."""
    text = table.create.source.text
    last = max((index for index in range(len(table.elements)) if index not in removed), default=-1)
    edits: dict[int, tuple[Edit, ...]] = {}
    for index in removed:
        span = table.elements[index]
        if index < last:
            comma = _comma_after(table, index)
            end = comma.end
            while text[end].isspace():
                end += 1
            # There may be a comment before the comma.
            edits[index] = (
                (Edit(Span(span.start, end), ""),)
                if comma.start == span.end
                else (Edit(span, ""), Edit(Span(comma.start, end), ""))
            )
        else:
            start = span.start
            while text[start - 1].isspace():
                start -= 1
            comma = _comma_after(table, index - 1)
            edits[index] = (
                (Edit(Span(comma.start, span.end), ""),)
                if comma.end == start
                else (Edit(comma, ""), Edit(Span(start, span.end), ""))
            )
    return edits


def _comma_after(table: Table, index: int) -> Span:
    end = table.elements[index].end
    token = next(token for token in table.create.tokens if token.start >= end and token.keyword == ",")
    return Span(token.start, token.end)


def _text(table: Table, span: Span) -> str:
    return table.create.source.text[span.start : span.end]


def _match_case(before: str, after: str) -> str:
    return after.lower() if before == before.lower() else after
