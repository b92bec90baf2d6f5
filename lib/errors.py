"""Errors for command-line users, each with a message and an exit code.

Libraries raise these; only the CLI prints them and exits. Agents raise :class:`quorate.lib.rc.OcfError` instead.
"""

from __future__ import annotations

from quorate.lib.redact import redact
from quorate.lib.untrusted import printable


def with_notes(error: BaseException) -> str:
    """Return the message of *error*, followed by its notes (PEP 678), such as a cleanup that also failed."""
    return printable("; ".join([str(error), *getattr(error, "__notes__", ())]), keep="\n")


class Problem(Exception):
    """Bad input: an unknown key, a wrong type, a missing file, a bad flag. Exit code 2."""

    exit_code = 2

    def __str__(self) -> str:
        """Return the message without secrets or control characters: it may quote bad input or a node's output."""
        return printable(redact(super().__str__()), keep="\n")


class Failed(Problem):
    """The input was valid, but an operation or check failed. Exit code 1."""

    exit_code = 1


class Unavailable(Problem):
    """A prerequisite such as Docker, a program or a permission is unavailable. Exit code 3."""

    exit_code = 3


class Inconclusive(Problem):
    """The input is valid, but no verdict can be reached. Exit code 4."""

    exit_code = 4
