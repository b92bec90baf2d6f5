"""Run rabbitmqctl locally, or through a command prefix such as ``ssh n1`` or ``docker exec rabbitmq``."""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence

from quorate.lib.errors import Failed, Unavailable
from quorate.lib.system.host import RealHost, Result

Run = Callable[[Sequence[str], float], Result]
"""Runs a command on the broker's host, with a timeout in seconds."""

TIMEOUT = 60.0
"""Default seconds per command. Listing unresponsive queues is slow."""
_COMMAND_NOT_FOUND = 127


def local(via: Sequence[str] = ()) -> Run:
    """Return a runner that executes commands on this machine, prefixed with *via*."""
    host = RealHost()

    def run(argv: Sequence[str], timeout: float) -> Result:
        return host.run([*via, *argv], timeout=timeout)

    return run


class Ctl:
    """rabbitmqctl for the broker with Erlang name *node* (default: the host's own broker)."""

    def __init__(self, run: Run, node: str = "", timeout: float = TIMEOUT) -> None:
        self._run = run
        self._timeout = timeout
        self._node = ("--node", node) if node else ()

    def text(self, *args: str) -> str:
        """Run a command and return its output. Raises Unavailable if rabbitmqctl is missing, Failed if it fails."""
        argv = ["rabbitmqctl", "--quiet", *self._node, "--timeout", f"{self._timeout:.0f}", *args]
        result = self._run(argv, self._timeout + 5)
        if result.rc == _COMMAND_NOT_FOUND:
            raise Unavailable(f"cannot run rabbitmqctl: {result.last_line()} (use --via or --lab for another host)")
        if result.rc:
            raise Failed(f"rabbitmqctl {args[0]}: {_error_line(result)}")
        return result.out

    def rows(self, *args: str) -> list[dict[str, object]]:
        """Run a ``list_*`` command and return its rows."""
        data = self._json(args)
        if isinstance(data, list) and all(isinstance(row, dict) for row in data):
            return data
        raise Failed(f"rabbitmqctl {args[0]}: expected a JSON list of objects: {str(data)[:80]}")

    def mapping(self, *args: str) -> dict[str, object]:
        """Run a command that prints one JSON object, and return that object."""
        data = self._json(args)
        if isinstance(data, dict):
            return {str(key): value for key, value in data.items()}
        raise Failed(f"rabbitmqctl {args[0]}: expected a JSON object: {str(data)[:80]}")

    def _json(self, args: Sequence[str]) -> object:
        text = self.text(*args, "--formatter", "json")
        try:
            return json.loads(text or "[]")
        except ValueError:
            raise Failed(f"rabbitmqctl {args[0]}: invalid JSON: {text.strip()[:80]!r}") from None


def _error_line(result: Result) -> str:
    """Return the error message, skipping any usage text that follows it."""
    lines = [line.strip() for line in (result.err + "\n" + result.out).splitlines()]
    return next((line for line in lines if line.startswith("Error")), result.last_line())
