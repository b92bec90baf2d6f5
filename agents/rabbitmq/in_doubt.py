"""A broker that goes first and stands still, because only another one knows what it waits for.

An outage may cut off a change of RabbitMQ's tables, such as a mirrored queue's, between its two halves. Mnesia then
reads no table before a broker that took part has said what became of the change; and the others do not start before the
one that goes first has its tables. So that one asks them, one after the other, to start beside it.

It never asks those that it has outlived. What was cut off came after their time; and with all members there and none
sure that it ran longest, Mnesia would take the tables of the first name, which may be theirs.
"""

from __future__ import annotations

from quorate.agents.rabbitmq.absent_nodes import Claim
from quorate.agents.rabbitmq.election import FORM

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping

    from quorate.lib.system.host import Clock

# Seconds without a new line in its log after which a broker that boots stands still: it logs every few seconds.
PATIENCE = 8.0
# Seconds of patience with one whose log says nothing at all (it may log elsewhere): what it does is not known.
SILENCE = 30.0
# Milliseconds after which a change that was cut off counts as not made: while others may start beside this broker and
# tell, and when there is nobody to ask (there may be many such changes, one waited for after the other). Mnesia itself
# would wait for ever, also for one that never comes back.
_TELLING, _ALONE = 60_000, 1_000


def undecided(*, alone: bool) -> list[str]:
    """What tells an Erlang machine how long its Mnesia waits for others to know more."""
    return ["-mnesia", "max_wait_for_decision", str(_ALONE if alone else _TELLING)]


class Standstill:
    """Watches the log of node *me*'s broker, which goes first and had *outlived* some of the others."""

    def __init__(self, me: str, outlived: frozenset[str], clock: Clock) -> None:
        self._me = me
        self._outlived = outlived
        self._clock = clock
        self._lines: list[str] = []
        self._since = clock.monotonic()
        self._asked: tuple[str, ...] = ()

    def word(self, lines: list[str], said: Mapping[str, str]) -> str:
        """What the node says now that its broker has logged *lines*, and the others have *said* what they do."""
        now = self._clock.monotonic()
        if lines != self._lines:
            self._lines, self._since = lines, now
        if now - self._since > (PATIENCE if lines else SILENCE):
            left = said.keys() - self._outlived - set(self._asked)
            willing = [name for name in sorted(left) if self._may_help(said[name])]
            if willing:
                self._asked += (willing[0],)
                self._since = now
        return f"{FORM}:{','.join(self._asked)}" if self._asked else FORM

    def _may_help(self, word: str) -> bool:
        """Not one that thinks it has outlived this node's broker: it would not wait for this one's tables."""
        claim = Claim.decode(word)
        return claim is not None and self._me not in claim.outlived


def asked_by(me: str, said: Mapping[str, str]) -> str:
    """The node that goes first and asks *me* to start beside it; empty when none does."""
    for name, text in said.items():
        word, _, asked = text.partition(":")
        if word == FORM and name != me and me in asked.split(","):
            return name
    return ""
