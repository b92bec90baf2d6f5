"""Nothing imports a test module or a conftest. What several tests need belongs in ``tests/support``."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

TESTS = Path(__file__).parents[1]
# Parsing only these statements is much faster than parsing the files, and also finds them in embedded scripts.
IMPORT_FROM_TESTS = re.compile(r"^ *((?:from (?:tests\b|\.)\S* import |import tests\.)(?:\([^)]*\)|.*))", re.MULTILINE)


def forbidden_imports(source: str) -> Iterator[str]:
    for statement in IMPORT_FROM_TESTS.findall(source):
        without_comments = ast.unparse(ast.parse(statement))
        if re.search(r"\b(test_\w+|conftest)\b", without_comments):
            yield without_comments


def test_no_module_imports_a_test_module() -> None:
    found = [
        f"{file.relative_to(TESTS)}: {statement}"
        for file in sorted(TESTS.rglob("*.py"))
        for statement in forbidden_imports(file.read_text())
    ]
    assert found == [], "move what is shared to tests/support"


@pytest.mark.parametrize(
    "source",
    [
        "from tests.unit.test_a import b",
        "from tests.unit import (\n    a,\n    test_b,\n)",
        "import tests.unit.test_a",
        "def f():\n    from .conftest import a",
    ],
)
def test_each_form_of_import_is_found(source: str) -> None:
    assert list(forbidden_imports(source))
