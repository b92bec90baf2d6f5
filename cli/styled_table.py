"""Add colours to the table of :mod:`quorate.lib.table`."""

from __future__ import annotations

from collections.abc import Sequence

from rich.text import Text

from quorate.lib.table import aligned


def styled_lines(rows: Sequence[Sequence[Text]]) -> list[Text]:
    """Return the lines of :func:`aligned`, in which each cell keeps its style."""
    lines = []
    for row, plain in zip(rows, aligned([[cell.plain for cell in row] for row in rows]), strict=True):
        line = Text()
        for cell in row:
            start = plain.find(cell.plain, len(line))
            line.append(plain[len(line) : start])
            line.append_text(cell)
        lines.append(line)
    return lines
