"""Choose a Host header that Horizon accepts. See https://docs.djangoproject.com/en/stable/ref/settings/#allowed-hosts."""

from __future__ import annotations

import ast
from urllib.parse import urlsplit

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator

    from quorate.lib.system.host import Files

DIRECTORY = "/etc/openstack-dashboard"


def assignments(files: Files, setting: str) -> Iterator[tuple[str, ast.expr]]:
    """Yield the path and expression of each top-level assignment to *setting*. The files are parsed, never executed."""
    try:
        snippets = sorted(name for name in files.listdir(f"{DIRECTORY}/local_settings.d") if name.endswith(".py"))
    except OSError:
        snippets = []
    for name in ("local_settings", "local_settings.py", *(f"local_settings.d/{snippet}" for snippet in snippets)):
        try:
            statements = ast.parse(files.read(f"{DIRECTORY}/{name}")).body
        except (OSError, SyntaxError, ValueError, RecursionError, MemoryError):
            continue
        for statement in statements:
            if isinstance(statement, ast.Assign) and getattr(statement.targets[0], "id", "") == setting:
                yield f"{DIRECTORY}/{name}", statement.value


def allowed_hosts(files: Files) -> list[str]:
    """Return the string literals of the last assignment to ALLOWED_HOSTS."""
    allowed = []
    for _, expression in assignments(files, "ALLOWED_HOSTS"):
        allowed = [value.lower() for value in _literals(expression) if isinstance(value, str)]
    return allowed


def keystone_address(files: Files) -> tuple[str, int]:
    """Return the host and port in OPENSTACK_KEYSTONE_URL. The host is "" unless the setting is a literal URL."""
    text = ""
    for _, expression in assignments(files, "OPENSTACK_KEYSTONE_URL"):
        text = str(expression.value) if isinstance(expression, ast.Constant) else ""
    try:
        url = urlsplit(text)
        return url.hostname or "", url.port or (443 if url.scheme == "https" else 80)
    except ValueError:
        return "", 0


def _literals(expression: ast.AST) -> list[object]:
    if isinstance(expression, (ast.List, ast.Tuple, ast.Starred, ast.BinOp)):
        return [value for child in ast.iter_child_nodes(expression) for value in _literals(child)]
    return [expression.value] if isinstance(expression, ast.Constant) else []


def choose_host(allowed: list[str], server_names: list[str]) -> str:
    """Return a name that matches the patterns in *allowed*, preferring those of the virtual host, then localhost."""
    candidates = [*map(str.lower, server_names), "localhost", *(pattern.lstrip(".") for pattern in allowed)]
    for name in candidates:
        if any(
            pattern in ("*", name) or (pattern.startswith(".") and f".{name}".endswith(pattern)) for pattern in allowed
        ):
            return name
    return candidates[0]
