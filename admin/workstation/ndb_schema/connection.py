"""Query a MariaDB or MySQL server through its command-line client, which may run on another host."""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass

_ESCAPES = str.maketrans({"\\": "\\\\", "'": "''", "\0": "\\0", "\n": "\\n", "\r": "\\r", "\x1a": "\\Z"})
_CONTROLS = {"0": "\0", "n": "\n", "r": "\r", "t": "\t", "Z": "\x1a"}
_SESSION = "SET NAMES utf8mb4; SET sql_mode = '', time_zone = '+00:00';"

Record = dict[str, str]


@dataclass(frozen=True)
class Connection:
    """A connection to a database server, through its command-line client.

    *execute* passes statements to ``mysql --batch --skip-column-names``, and returns the output or raises Failed.
    *database* is the default database. The schema model calls it "", so that the result can be loaded under any name.
    """

    execute: Callable[[str], str]
    database: str

    def rows(self, statements: str) -> list[list[str]]:
        """Return the rows of all *statements*, with times in UTC. NULL is returned as "NULL"."""
        output = self.execute(f"{_SESSION} USE {quoted(self.database)}; {statements}")
        return [[unescaped(value) for value in line.split("\t")] for line in output.split("\n")[:-1]]

    def records(self, **queries: tuple[str, str]) -> dict[str, list[Record]]:
        """Run several queries in one call. Each is a list of columns, separated by spaces, and what follows FROM.

        Return the records of each query by its keyword. A record lacks the columns that are NULL.
        """
        statements = []
        for name, (columns, source) in queries.items():
            values = ", ".join(f"HEX(CONVERT({column} USING utf8mb4))" for column in columns.split())
            statements.append(f"SELECT '{name}', {values} FROM {source};")
        result: dict[str, list[Record]] = {name: [] for name in queries}
        for name, *row in self.rows("".join(statements)):
            pairs = zip(queries[name][0].split(), row, strict=True)
            result[name].append({column: decoded(value) for column, value in pairs if value != "NULL"})
        return result


def decoded(digits: str) -> str:
    """Return the UTF-8 text for a result of HEX()."""
    return bytes.fromhex(digits).decode(errors="surrogateescape")


def unescaped(value: str) -> str:
    """Undo the backslash escapes of the client's batch output."""
    return re.sub(r"\\(.)", lambda match: _CONTROLS.get(match[1], match[1]), value)


def quoted(*names: str) -> str:
    """Return a quoted identifier, qualified with those of *names* that are not empty."""
    return ".".join("`" + name.replace("`", "``") + "`" for name in names if name)


def literal(text: str) -> str:
    """Return *text* as a string literal."""
    return f"'{text.translate(_ESCAPES)}'"
