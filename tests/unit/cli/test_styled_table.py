"""The colours of a table's cells."""

from __future__ import annotations

from rich.text import Text

from quorate.cli.styled_table import styled_lines


def test_each_cell_keeps_its_style_and_its_column() -> None:
    rows = [
        [Text("case"), Text("lost"), Text("left"), Text("note")],
        [Text("n1"), Text(""), Text("1", style="red"), Text("")],
    ]
    heading, row = styled_lines(rows)
    assert heading.plain == "case  lost  left  note"
    assert row.plain == "n1          1"
    assert [(span.start, span.end) for span in row.spans if span.style == "red"] == [(12, 13)]
