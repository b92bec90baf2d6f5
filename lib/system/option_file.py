"""Read the client login from a MySQL option file (https://dev.mysql.com/doc/refman/8.4/en/option-files.html)."""

from __future__ import annotations

CLIENT_GROUPS = ("client", "client-mariadb", "client-server", "mariadb-client", "mysql")
_ESCAPES = {"b": "\b", "t": "\t", "n": "\n", "r": "\r", "s": " ", "\\": "\\", "'": "'", '"': '"'}
_SPACE = " \t\r"


def client_options(text: str) -> dict[str, str]:
    """Return the options that the command-line client would read. The last value wins. ``!include`` is ignored."""
    options = {}
    group = ""
    for line in text.split("\n"):
        line = _without_comment(line).strip(_SPACE)
        name, equals, value = line.partition("=")
        if line.startswith("["):
            group = line[1:].partition("]")[0].strip().lower()
        elif equals and group in CLIENT_GROUPS and not line.startswith(";"):
            options[name.strip()] = _unquote(value.strip(_SPACE))
    return options


def _without_comment(line: str) -> str:
    quote = ""
    escaped = False
    for index, character in enumerate(line):
        if character in (quote or "'\"") and not escaped:
            quote = "" if quote else character
        elif character == "#" and not quote:
            return line[:index]
        escaped = bool(quote) and character == "\\" and not escaped
    return line


def _unquote(value: str) -> str:
    if len(value) > 1 and value[0] == value[-1] and value[0] in "'\"":
        value = value[1:-1]
    result = ""
    characters = iter(value)
    for character in characters:
        following = next(characters, "") if character == "\\" else ""
        result += _ESCAPES.get(following, character + following)
    return result
