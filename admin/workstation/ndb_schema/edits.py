"""Text edits that preserve the rest of the file byte for byte."""

from __future__ import annotations

import difflib
from collections.abc import Iterable
from dataclasses import dataclass

from quorate.admin.workstation.ndb_schema.source import Span


@dataclass(frozen=True)
class Edit:
    """Replace the contents of *span* with *text*."""

    span: Span
    text: str


@dataclass(frozen=True)
class Change:
    """One change to a table. *kind* is a rule ID, ``engine``, ``one-partition`` or ``hash-only``."""

    kind: str
    table: str
    column: str
    """The column or key that changes; empty for the table itself."""
    line: int
    reason: str
    edits: tuple[Edit, ...]


def apply_edits(text: str, edits: Iterable[Edit], within: Span | None = None) -> str:
    """Return *text*, or only the span *within*, with the edits inside it applied.

    Repeated edits are applied once, and an edit that starts inside another is omitted.
    """
    bounds = within or Span(0, len(text))
    pieces = []
    offset = bounds.start
    for edit in sorted(dict.fromkeys(edits), key=lambda edit: (edit.span.start, edit.span.end)):
        if offset <= edit.span.start and edit.span.end <= bounds.end:
            pieces += [text[offset : edit.span.start], edit.text]
            offset = edit.span.end
    return "".join([*pieces, text[offset : bounds.end]])


def diff(name: str, before: str, after: str, changes: Iterable[Change]) -> str:
    """Return a unified diff, or "" if nothing changed. It starts with one comment per change, which patch ignores."""
    if before == after:
        return ""
    reasons = [f"# {name}:{change.line}: {_subject(change)}{change.kind}: {change.reason}\n" for change in changes]
    lines = difflib.unified_diff(
        before.splitlines(keepends=True), after.splitlines(keepends=True), f"{name}", f"{name} (NDB)"
    )
    return "".join([*reasons, *(_terminate_line(line) for line in lines)])


def _subject(change: Change) -> str:
    """``table.column: ``, ``table: `` or nothing."""
    return f"{'.'.join(filter(None, (change.table, change.column)))}: " if change.table else ""


def _terminate_line(line: str) -> str:
    return line if line.endswith("\n") else f"{line}\n\\ No newline at end of file\n"
