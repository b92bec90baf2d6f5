"""The edits of a CREATE TABLE: another type for a column, an element less, another engine."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from sqlglot import TokenType

from quorate.lib.admin.ndb_schema.edits import Edit
from quorate.lib.admin.ndb_schema.schema import Column, Table
from quorate.lib.admin.ndb_schema.source import Span

STRICT = "SET SESSION sql_mode = CONCAT_WS(',', NULLIF(@@SESSION.sql_mode, ''), 'STRICT_ALL_TABLES');"


def written(table: Table, column: Column) -> str:
    """The type word of *column* as it stands in the CREATE TABLE, in capitals; empty if it does not stand there."""
    if column.element is None or column.type_span is None:
        return ""
    return _text(table, column.type_span).partition("(")[0].strip().upper()


def retyped(table: Table, column: Column, kind: str) -> tuple[Edit, ...]:
    """*kind* in place of the type of *column*, in small letters where it was; all else of it stays."""
    place = column.type_span
    return () if place is None else (Edit(place, _like(_text(table, place), kind)),)


def stored(table: Table, column: Column) -> tuple[Edit, ...]:
    """A VIRTUAL column made STORED."""
    place = column.stored_span
    if place is None:
        return ()
    before = _text(table, place)
    return (Edit(place, _like(before, "STORED") if before else " STORED"),)


def engine(table: Table, name: str) -> Edit:
    """Another engine in place of the one that is named, or behind the columns if none is."""
    if table.engine_span is None:
        return Edit(Span(table.options_at, table.options_at), f" ENGINE={name}")
    return Edit(table.engine_span, name)


def without(table: Table, removed: Collection[int]) -> Mapping[int, tuple[Edit, ...]]:
    """The edits that take elements out, each with a comma and the blanks before or behind it; comments stay."""
    text = table.create.source.text
    last = max((index for index in range(len(table.elements)) if index not in removed), default=-1)
    edits: dict[int, tuple[Edit, ...]] = {}
    for index in removed:
        place = table.elements[index]
        if index < last:
            comma = _comma(table, index)
            end = comma.end
            while text[end].isspace():
                end += 1
            # A comment may stand before the comma.
            edits[index] = (
                (Edit(Span(place.start, end), ""),)
                if comma.start == place.end
                else (Edit(place, ""), Edit(Span(comma.start, end), ""))
            )
        else:
            start = place.start
            while text[start - 1].isspace():
                start -= 1
            comma = _comma(table, index - 1)
            edits[index] = (
                (Edit(Span(comma.start, place.end), ""),)
                if comma.end == start
                else (Edit(comma, ""), Edit(Span(start, place.end), ""))
            )
    return edits


def _comma(table: Table, index: int) -> Span:
    """The comma behind an element."""
    end = table.elements[index].end
    token = next(one for one in table.create.tokens if one.start >= end and one.token_type == TokenType.COMMA)
    return Span(token.start, token.end + 1)


def _text(table: Table, place: Span) -> str:
    return table.create.source.text[place.start : place.end]


def _like(before: str, after: str) -> str:
    return after.lower() if before == before.lower() else after
