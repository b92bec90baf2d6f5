"""Changes to a text that leave everything else as it was, byte for byte."""

from __future__ import annotations

import difflib
from collections.abc import Iterable
from dataclasses import dataclass

from quorate.lib.admin.ndb_schema.source import Span


@dataclass(frozen=True)
class Edit:
    """*text* in place of what stands at *span*."""

    span: Span
    text: str


@dataclass(frozen=True)
class Change:
    """One change of a table, with its reason. *what* is the id of the rule, or ``engine``."""

    what: str
    table: str
    column: str
    """The column or key that changes; empty for the table itself."""
    line: int
    reason: str
    edits: tuple[Edit, ...]


def edited(text: str, edits: Iterable[Edit], within: Span | None = None) -> str:
    """*text* (or the part *within*) with the *edits* that fall into it; they must not overlap."""
    whole = within or Span(0, len(text))
    pieces = []
    here = whole.start
    for edit in sorted(edits, key=lambda edit: (edit.span.start, edit.span.end)):
        if whole.start <= edit.span.start and edit.span.end <= whole.end:
            pieces += [text[here : edit.span.start], edit.text]
            here = edit.span.end
    return "".join([*pieces, text[here : whole.end]])


def diff(name: str, before: str, after: str, changes: Iterable[Change]) -> str:
    """A unified diff, after a line of reason for each change; `patch` skips those. Empty if nothing changes."""
    if before == after:
        return ""
    reasons = [f"# {name}:{change.line}: {place(change)}: {change.what}: {change.reason}\n" for change in changes]
    lines = difflib.unified_diff(
        before.splitlines(keepends=True), after.splitlines(keepends=True), f"{name}", f"{name} (NDB)"
    )
    return "".join([*reasons, *(_whole(line) for line in lines)])


def place(change: Change) -> str:
    """``table.column``, or ``table``."""
    return f"{change.table}.{change.column}" if change.column else change.table


def _whole(line: str) -> str:
    return line if line.endswith("\n") else f"{line}\n\\ No newline at end of file\n"
