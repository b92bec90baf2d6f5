"""Render Markdown tables."""

from __future__ import annotations

from collections.abc import Sequence


def table(headings: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    """Return a newline-terminated table with the first column left-aligned and the others right-aligned."""
    rules = ["---", *("---:" for _ in headings[1:])]
    lines = [headings, rules, *rows]
    return "".join(f"| {' | '.join(_cell(cell) for cell in line)} |\n" for line in lines)


def _cell(text: str) -> str:
    return " ".join(text.replace("|", "\\|").split())
