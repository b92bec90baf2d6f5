"""Work out the values in Python settings files without executing them, because the reader is root.

Strings, numbers, lists and dictionaries are followed through assignments, ``%``, ``+``, f-strings and the methods of
strings. Whatever depends on other code is UNKNOWN, never a guess. A list that is only partly known contains UNKNOWN.
"""

from __future__ import annotations

import ast
import posixpath

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from typing import Any

UNKNOWN = object()
_MAX_VALUE_LENGTH = 1 << 16
_STRING_METHODS = (
    *("format", "format_map", "join", "lower", "lstrip", "removeprefix", "removesuffix", "replace", "rstrip"),
    *("split", "strip", "upper"),
)
_CONVERSIONS: dict[int, Callable[[object], str]] = {ord("s"): str, ord("r"): repr, ord("a"): ascii}
_EVALUATION_ERRORS = (ArithmeticError, AttributeError, LookupError, MemoryError, RecursionError, TypeError, ValueError)


class KeyFile:
    """The result of Horizon's ``secret_key.generate_or_read_from_file(path)``."""

    def __init__(self, path: str) -> None:
        self.path = path


class Settings:
    """The *values* of the global names by name, and the *paths* of the files that set them last."""

    def __init__(self) -> None:
        self.values: dict[str, object] = {}
        self.paths: dict[str, str] = {}

    def apply(self, path: str, statements: list[ast.stmt]) -> None:
        """Follow the *statements* of the file *path*."""
        for statement in statements:
            match statement:
                case ast.Assign(targets, expression):
                    value = evaluate(expression, self.values)
                    for target in targets:
                        self._assign(path, target, value)
                case ast.AnnAssign(target, _, expression):
                    if expression:
                        self._assign(path, target, evaluate(expression, self.values))
                case ast.AugAssign(target, operator, expression):
                    self._assign(path, target, evaluate(ast.BinOp(target, operator, expression), self.values))
                case ast.Expr(ast.Call(ast.Attribute(ast.Name() as target, "append"), [item])):
                    self._assign(path, target, evaluate(ast.List([ast.Starred(target), item]), self.values))
                case ast.Expr(ast.Call(ast.Attribute(ast.Name() as target, "extend"), [items])):
                    self._assign(path, target, evaluate(ast.BinOp(target, ast.Add(), items), self.values))
                case ast.If(test, body, otherwise) if _is_known(condition := evaluate(test, self.values)):
                    self.apply(path, body if condition else otherwise)
                case _:
                    self._forget(path, statement)

    def _assign(self, path: str, target: ast.expr, value: object) -> None:
        match target, value:
            case ast.Name(name), _:
                self.values[name] = value
                self.paths[name] = path
            case ast.Tuple(targets) | ast.List(targets), [*items] if len(items) == len(targets) and _is_known(items):
                for part, item in zip(targets, items, strict=True):
                    self._assign(path, part, item)
            case _:
                self._forget(path, target)

    def _forget(self, path: str, code: ast.AST) -> None:
        """Mark each name that *code* may change as unknown. A list keeps the items that are known so far."""
        for name in _changed_names(code):
            before = self.values.get(name)
            self.values[name] = [*before, UNKNOWN] if isinstance(before, (list, tuple)) else UNKNOWN
            self.paths[name] = path


def _changed_names(code: ast.AST) -> Iterator[str]:
    pending = [code]
    while pending:
        match node := pending.pop():
            case ast.FunctionDef() | ast.ClassDef():
                yield node.name
                # The variables of a function or class are local, except those that it declares as global.
                pending += [inner for inner in ast.walk(node) if isinstance(inner, ast.Global)]
                continue
            case ast.Global(names):
                yield from names
            case ast.alias(name, alias):
                yield alias or name
            case ast.Name(name, ast.Store() | ast.Del()):
                yield name
            case ast.Subscript(_, _, ast.Store() | ast.Del()) | ast.Expr(ast.Call(ast.Attribute())):
                yield from _owner(node)
        pending += ast.iter_child_nodes(node)


def _owner(node: ast.AST) -> list[str]:
    """Return the variable that ``NAME[...]`` or ``NAME[...].method()`` begins with, if there is one."""
    while isinstance(node, (ast.Expr, ast.Call, ast.Attribute, ast.Subscript)):
        node = node.func if isinstance(node, ast.Call) else node.value
    return [node.id] if isinstance(node, ast.Name) else []


def evaluate(expression: ast.expr, names: dict[str, object]) -> object:
    """Return the value of *expression* with the variables *names*, or UNKNOWN."""
    try:
        value = _compute(expression, names)
        return value if len(repr(value)) <= _MAX_VALUE_LENGTH else UNKNOWN
    except _EVALUATION_ERRORS:
        return UNKNOWN


def _is_known(value: object) -> bool:
    if isinstance(value, (list, tuple)):
        return all(map(_is_known, value))
    return value is not UNKNOWN and not isinstance(value, KeyFile)


def _known(expression: ast.expr, names: dict[str, object]) -> Any:
    value = evaluate(expression, names)
    if not _is_known(value):
        raise ValueError("the value is unknown")
    return value


def _compute(expression: ast.expr, names: dict[str, object]) -> object:
    match expression:
        case ast.Constant(value):
            return value
        case ast.Name(name):
            return names[name]
        case ast.List(items):
            return _items(items, names)
        case ast.Tuple(items):
            return tuple(_items(items, names))
        case ast.Dict(keys, values) if all(keys):
            return {_known(key, names): _known(value, names) for key, value in zip(keys, values, strict=True) if key}
        case ast.JoinedStr(parts):
            return "".join(_known(part, names) for part in parts)
        case ast.FormattedValue(inner, conversion, specification):
            value = _known(inner, names)
            converted = _CONVERSIONS[conversion](value) if conversion in _CONVERSIONS else value
            return format(converted, _known(specification, names) if specification else "")
        case ast.Call():
            return _call(expression, names)
    return _operate(expression, names)


def _operate(expression: ast.expr, names: dict[str, object]) -> object:
    match expression:
        case ast.BinOp(left, ast.Add(), right):
            return _add(evaluate(left, names), evaluate(right, names))
        case ast.BinOp(left, ast.Mod(), right):
            return _known(left, names) % _known(right, names)
        case ast.Subscript(container, key):
            return _known(container, names)[_known(key, names)]
        case ast.IfExp(test, body, otherwise):
            return evaluate(body if _known(test, names) else otherwise, names)
        case ast.UnaryOp(ast.Not(), operand):
            return not _known(operand, names)
        case ast.Compare(left, [ast.Eq()], [right]):
            return _known(left, names) == _known(right, names)
        case ast.Compare(left, [ast.NotEq()], [right]):
            return _known(left, names) != _known(right, names)
    return UNKNOWN


def _items(expressions: list[ast.expr], names: dict[str, object]) -> list[object]:
    items: list[object] = []
    for expression in expressions:
        if isinstance(expression, ast.Starred):
            items += _as_sequence(evaluate(expression.value, names))
        else:
            items.append(evaluate(expression, names))
    return items


def _as_sequence(value: object) -> list[object]:
    return list(value) if isinstance(value, (list, tuple)) else [UNKNOWN]


def _add(left: Any, right: Any) -> object:
    if isinstance(left, (list, tuple)) or isinstance(right, (list, tuple)):
        items = _as_sequence(left) + _as_sequence(right)
        return tuple(items) if isinstance(left, tuple) else items
    return left + right


def _call(call: ast.Call, names: dict[str, object]) -> object:
    arguments = _known(ast.List(call.args), names)
    keywords: dict[str, object] = {}
    for keyword in call.keywords:
        value = _known(keyword.value, names)
        keywords.update({keyword.arg: value} if keyword.arg else value)
    match call.func, arguments:
        case ast.Name("str"), [value]:
            return str(value)
        case ast.Attribute(ast.Attribute(ast.Name("os"), "path"), "join"), _:
            return posixpath.join(*arguments)
        case ast.Attribute(_, "generate_or_read_from_file") | ast.Name("generate_or_read_from_file"), [str(path), *_]:
            return KeyFile(path)
        case ast.Attribute(text, method), _ if method in _STRING_METHODS:
            return getattr(str, method)(_known(text, names), *arguments, **keywords)
    return UNKNOWN
