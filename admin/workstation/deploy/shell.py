"""The shell scripts that a change runs on the nodes. A stock machine has no Python until its packages are installed.

Each script is sent with its command, so nothing has to be installed first. Values travel only as arguments or on
standard input, and never become part of a script's text.
"""

from __future__ import annotations

from typing import TypeVar

import msgspec

from quorate.lib.cluster.remote import Remote, TimedOut
from quorate.lib.errors import Failed
from quorate.lib.scripts import read_script

_Answer = TypeVar("_Answer")


def command(name: str, *arguments: str) -> list[str]:
    """Return the command line that runs the script ``scripts/NAME.sh``, with *name* as its ``$0``."""
    return ["sh", "-c", read_script(__name__, f"{name}.sh"), name, *arguments]


def python_command(name: str) -> list[str]:
    """Return the command line that runs the program ``scripts/NAME.py``, with Debian's libraries."""
    return ["python3", "-I", "-c", read_script(__name__, f"{name}.py")]


def run(remote: Remote, node: str, name: str, *arguments: str, stdin: bytes | None = None, timeout: float = 60) -> str:
    """Run the script *name* as root on *node*, and return its untrusted output.

    Raises Failed if its exit code is not 0, and Unreachable if it has none after *timeout* seconds.
    """
    try:
        result = remote.run(node, command(name, *arguments), stdin=stdin, timeout=timeout)
    except TimedOut:
        raise TimedOut(f"{node}: the step '{name}' has not finished in time") from None
    if result.rc:
        raise Failed(f"{node}: the step '{name}' failed: {result.summary()}")
    return result.out


def decode(node: str, output: str, kind: type[_Answer]) -> _Answer:
    """Return the JSON *output* of *node* as the type *kind*. Raises Failed if it is anything else."""
    try:
        return msgspec.json.decode(output, type=kind)
    except (msgspec.DecodeError, RecursionError) as error:
        raise Failed(f"{node} has sent an invalid answer: {str(error)[:200]}") from None
