"""Find code that fails on Python 3.9 and that neither ruff (syntax) nor vermin (library names) reports.

``make check`` runs this on the directories that are installed on nodes. tests/lab/test_python39.py runs the code.
"""

from __future__ import annotations

import ast
import re
import sys
from collections.abc import Iterator
from pathlib import Path

_TYPE = re.compile(r"None|(\w+\.)*(_?[A-Z]+[a-z]\w*|bool|bytes|dict|float|frozenset|int|list|set|str|tuple)(\[.*\])?")
_NEW_REGEX_SYNTAX = re.compile(r"(?:[\]).]|\\[A-Za-z])(?:[*+?]|\{[\d,]+\})\+|\(\?>")


def problems(node: ast.AST) -> Iterator[tuple[int, str]]:
    """Yield the line and description of each problem in the code below *node* that is evaluated at run time."""
    if isinstance(node, ast.If) and ast.unparse(node.test) == "TYPE_CHECKING":
        return
    if isinstance(node, ast.BinOp) and isinstance(node.op, ast.BitOr) and _TYPE.fullmatch(ast.unparse(node.right)):
        yield node.lineno, "'|' between types needs Python 3.10: use a tuple or Union, or move it under TYPE_CHECKING"
        return
    if isinstance(node, ast.Call) and _lacks_byte_order(node):
        yield node.lineno, "the default byte order needs Python 3.11"
    if isinstance(node, ast.Constant) and _NEW_REGEX_SYNTAX.search(str(node.value)):
        yield node.lineno, "possessive quantifiers and atomic groups need Python 3.11"
    annotations = (getattr(node, "annotation", None), getattr(node, "returns", None))
    for child in ast.iter_child_nodes(node):
        if child not in annotations:
            yield from problems(child)


def _lacks_byte_order(call: ast.Call) -> bool:
    arguments = len(call.args) + sum(keyword.arg != "signed" for keyword in call.keywords)
    return getattr(call.func, "attr", "") in ("from_bytes", "to_bytes") and arguments < 2


if __name__ == "__main__":
    paths = sorted(path for directory in sys.argv[1:] for path in Path(directory).rglob("*.py"))
    found = [f"{path}:{line}: {text}" for path in paths for line, text in problems(ast.parse(path.read_bytes()))]
    sys.exit("\n".join(found) or 0)
