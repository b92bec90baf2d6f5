"""The fake :class:`~quorate.lib.cluster.remote.Remote` for tests that need no real node."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from quorate.lib.cluster.remote import Unreachable
from quorate.lib.system.host import Result


@dataclass(frozen=True)
class Call:
    """The arguments of one call of :meth:`FakeRemote.run`."""

    node: str
    argv: tuple[str, ...]
    timeout: float
    stdin: bytes | None
    user: str

    @property
    def line(self) -> str:
        """The arguments joined by spaces, without quoting."""
        return " ".join(self.argv)


Reply = Result | str | Exception
"""A string is the output of a successful command. An exception is raised."""

Answer = Reply | Callable[[Call], Reply | None]
"""A function that returns None leaves the call to the answers that were scripted earlier."""


class FakeRemote:
    """Gives scripted answers, and records each command in ``calls``.

    A command without a scripted answer gets *default*, or fails the test if that is None. The nodes in the set
    ``unreachable``, and nodes that do not exist, raise Unreachable.
    """

    def __init__(self, nodes: Sequence[str] = ("n1", "n2", "n3"), default: Answer | None = None) -> None:
        self.nodes: tuple[str, ...] = tuple(nodes)
        self.calls: list[Call] = []
        self.unreachable: set[str] = set()
        self._answers: list[tuple[str | None, tuple[str, ...], Answer]] = []
        if default is not None:
            self.on((), default)

    def on(self, prefix: str | Sequence[str], answer: Answer = "", *, node: str | None = None) -> FakeRemote:
        """Answer the commands that begin with the words of *prefix*, on *node* or on all. The latest answer wins."""
        self._answers.append((node, tuple(shlex.split(prefix) if isinstance(prefix, str) else prefix), answer))
        return self

    def run(
        self, node: str, argv: Sequence[str], *, timeout: float, stdin: bytes | None = None, user: str = "root"
    ) -> Result:
        call = Call(node, tuple(argv), timeout=timeout, stdin=stdin, user=user)
        self.calls.append(call)
        if node in self.unreachable or node not in self.nodes:
            raise Unreachable(f"{node} is unreachable")
        for only_on, prefix, answer in reversed(self._answers):
            if only_on not in (None, node) or call.argv[: len(prefix)] != prefix:
                continue
            reply = answer(call) if callable(answer) else answer
            if isinstance(reply, Exception):
                raise reply
            if reply is not None:
                return Result(0, reply, "") if isinstance(reply, str) else reply
        raise AssertionError(f"no answer is scripted for `{call.line}` on {node}")

    def lines(self, node: str | None = None) -> list[str]:
        """Return the commands that were tried on *node*, or on any node, in order."""
        return [call.line for call in self.calls if node in (None, call.node)]
