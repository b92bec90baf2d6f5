"""Decide whether a Keystone that rejects a token is at fault, by showing the same token to its peers.

Invariants:
    1. An instance is blamed only after a majority of the running instances has accepted a token that it rejects. No
       majority accepts a revoked token, one of another cloud, or one that is valid only for a single faulty instance.
    2. That token is tried again until this instance accepts it, or until a majority no longer accepts it. Other tokens
       prove no recovery, because this instance may have issued them.
    3. The peers are asked only after a rejection.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from enum import Enum, auto

from quorate.lib.rc import DEGRADED, OcfError


class Answer(Enum):
    ACCEPTED = auto()
    REJECTED = auto()
    UNKNOWN = auto()


class TokenCheck:
    """Remembers the rejected tokens between the readiness checks of one Keystone. There is no I/O here.

    Attributes:
        disputed: A token that this instance has rejected and a majority has accepted, or "".
    """

    def __init__(self) -> None:
        self.disputed = ""
        self._invalid: set[str] = set()
        self._witnesses: list[str] = []
        self._turn = 0

    def next_token(self, tokens: Collection[str]) -> str:
        """Return each of the current *tokens* in turn, except those known to be invalid. Return "" if none is left."""
        self._invalid.intersection_update(tokens)
        candidates = sorted(set(tokens) - self._invalid)
        if not candidates:
            return ""
        self._turn += 1
        return candidates[self._turn % len(candidates)]

    def record_acceptance(self) -> None:
        """Record that this instance has accepted a token."""
        self.disputed = ""

    def record_rejection(self, token: str, answers: Mapping[str, Answer]) -> None:
        """Compare this instance's rejection of *token* with the peers' *answers*, which are by node.

        Raises OcfError(DEGRADED) if this instance is at fault.
        """
        majority = (len(answers) + 1) // 2 + 1
        accepting = sorted(node for node, answer in answers.items() if answer is Answer.ACCEPTED)
        unknown = list(answers.values()).count(Answer.UNKNOWN)
        if len(accepting) >= majority:
            self.disputed = token
            self._witnesses = accepting
        elif len(accepting) + unknown < majority:
            self.disputed = ""
            self._invalid.add(token)
        if self.disputed:
            raise OcfError(
                DEGRADED,
                f"It rejects a token that {', '.join(self._witnesses)} accept: compare the clocks and the Fernet keys",
            )
