"""Plain-text tables."""

import pytest

from quorate.lib.table import aligned


def test_columns_are_as_wide_as_their_longest_cell_and_lines_end_without_spaces() -> None:
    rows = [("NODE", "STATE"), ("n1", "running"), ("controller", "")]
    assert aligned(rows) == ["NODE        STATE", "n1          running", "controller"]


def test_a_short_row_is_refused_instead_of_cutting_off_a_column() -> None:
    with pytest.raises(ValueError, match="shorter"):
        aligned([("NODE", "STATE"), ("n1",)])
