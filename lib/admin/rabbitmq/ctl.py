"""rabbitmqctl as a function: on this machine, or behind a prefix such as ``ssh n1`` or ``docker exec rabbitmq``."""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence

from quorate.lib.errors import Failed, Unavailable
from quorate.lib.system.host import RealHost, Result

Run = Callable[[Sequence[str], float], Result]
"""Runs a command to its end within so many seconds. How the machine is reached is the caller's business."""

TIMEOUT = 60.0
"""Seconds for one command, unless more are given: a broker whose queues do not answer takes long to say so."""
_MISSING = 127


def local(via: Sequence[str] = ()) -> Run:
    """Commands on this machine, each behind the words *via*."""
    host = RealHost()

    def run(argv: Sequence[str], timeout: float) -> Result:
        return host.run([*via, *argv], timeout=timeout)

    return run


class Ctl:
    """Asks one broker, for rows and objects in JSON. *node* is its Erlang name; empty: the machine's own broker."""

    def __init__(self, run: Run, node: str = "", timeout: float = TIMEOUT) -> None:
        self._run = run
        self._timeout = timeout
        self._node = ("--node", node) if node else ()

    def text(self, *words: str) -> str:
        """Standard output of ``rabbitmqctl *words*``. Raises :class:`Unavailable` or :class:`Failed`."""
        argv = ["rabbitmqctl", "--quiet", *self._node, "--timeout", f"{self._timeout:.0f}", *words]
        result = self._run(argv, self._timeout + 5)
        if result.rc == _MISSING:
            raise Unavailable(f"rabbitmqctl cannot be run: {result.last_line()} (--lab, --node and --via say where)")
        if result.rc:
            raise Failed(f"rabbitmqctl {words[0]}: {_complaint(result)}")
        return result.out

    def rows(self, *words: str) -> list[dict[str, object]]:
        """The rows of a ``list_*`` command."""
        said = self._json(words)
        if isinstance(said, list) and all(isinstance(row, dict) for row in said):
            return said
        raise Failed(f"rabbitmqctl {words[0]}: not a list of rows: {str(said)[:80]}")

    def facts(self, *words: str) -> dict[str, object]:
        """What a command says about one thing."""
        said = self._json(words)
        if isinstance(said, dict):
            return {str(key): value for key, value in said.items()}
        raise Failed(f"rabbitmqctl {words[0]}: not an object: {str(said)[:80]}")

    def _json(self, words: Sequence[str]) -> object:
        text = self.text(*words, "--formatter", "json")
        try:
            return json.loads(text or "[]")
        except ValueError:
            raise Failed(f"rabbitmqctl {words[0]}: not JSON: {text.strip()[:80]!r}") from None


def _complaint(result: Result) -> str:
    """What went wrong: the line that says so, since help on how to call it may follow."""
    lines = [line.strip() for line in (result.err + "\n" + result.out).splitlines()]
    return next((line for line in lines if line.startswith("Error")), result.last_line())
