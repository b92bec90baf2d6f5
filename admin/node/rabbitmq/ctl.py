"""Run rabbitmqctl on a node, and check the shape of its output."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence

from quorate.lib.cluster.gateway import Gateway
from quorate.lib.errors import Failed, Unavailable
from quorate.lib.system.host import Result

Row = Mapping[str, object]

TIMEOUT = 60.0
"""Default seconds per command. Listing unresponsive queues is slow."""
PROBE = ("rabbitmqctl", "--quiet", "--timeout", "20", "cluster_status")
"""Succeeds on a node whose broker is running."""
_COMMAND_NOT_FOUND = 127


class Ctl:
    """rabbitmqctl for the broker on the node of *cluster*. Every method can also raise Unreachable."""

    def __init__(self, cluster: Gateway, timeout: float = TIMEOUT) -> None:
        self._cluster = cluster
        self._timeout = timeout

    def text(self, *args: str, tool: str = "rabbitmqctl") -> str:
        """Run a command and return its output. Raises Unavailable if *tool* is missing, Failed if it fails."""
        argv = [tool, "--quiet", "--timeout", f"{self._timeout:.0f}", *args]
        result = self._cluster.run(argv, timeout=self._timeout + 5)
        if result.rc == _COMMAND_NOT_FOUND:
            raise Unavailable(f"cannot run {tool} on {self._cluster.node}; name a broker's node with --host")
        if result.rc:
            raise Failed(f"{tool} {args[0]}: {_error_line(result)}")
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
        except (ValueError, RecursionError):
            raise Failed(f"rabbitmqctl {args[0]}: invalid JSON: {text.strip()[:80]!r}") from None


def text(row: Row, key: str) -> str:
    """Return a field as a string. Null and the Erlang atoms ``none`` and ``undefined`` give an empty string."""
    value = row.get(key)
    return "" if value is None or value in ("none", "undefined") else str(value)


def strings(row: Row, key: str) -> tuple[str, ...]:
    """Return the items of a field that is a list.

    rabbitmqctl prints an empty string for a column that does not apply, and the result is then empty.
    """
    value = row.get(key)
    return tuple(map(str, value)) if isinstance(value, list) else ()


def _error_line(result: Result) -> str:
    """Return the error message, skipping any usage text that follows it."""
    lines = [line.strip() for line in (result.err + "\n" + result.out).splitlines()]
    return next((line for line in lines if line.startswith("Error")), result.last_line())
