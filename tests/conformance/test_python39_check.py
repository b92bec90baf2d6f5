from __future__ import annotations

import ast

import pytest

from tests.support.python39 import problems


@pytest.mark.parametrize(
    ("code", "count"),
    [
        ("isinstance(x, list | exp.Column)", 1),
        ("Alias = dict[str, int | None]", 1),
        ("PATTERN = rf'{NAME}[a-z]*+'", 1),
        ("int.from_bytes(x, signed=True)", 1),
        ("def f(x: int | None) -> str | None: return os.O_RDONLY | os.O_PATH | set(x)", 0),
        ("if TYPE_CHECKING: Alias = int | None", 0),
    ],
)
def test_only_evaluated_code_is_reported(code: str, count: int) -> None:
    assert len(list(problems(ast.parse(code)))) == count
