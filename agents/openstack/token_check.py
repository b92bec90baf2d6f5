"""Decide whether a Keystone that rejects a token is at fault, by showing the same token to its peers.

Invariants:
    1. An instance is blamed only after a majority of the running instances has accepted a token that it rejects. No
       majority accepts a revoked token, one of another cloud, or one that is valid only for a single faulty instance.
    2. That token is tried until this instance accepts it, or no majority can. Other tokens prove no recovery, because
       this instance may have issued them.
    3. The peers are asked only after a rejection.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from enum import Enum, auto

from quorate.lib.rc import DEGRADED, OcfError


class Answer(Enum):
    ACCEPTED = auto()
    REJECTED = auto()
    UNKNOWN = auto()


class TokenCheck:
    """Remembers the rejected tokens between the readiness checks of one Keystone."""

    def __init__(self) -> None:
        self._invalid: set[str] = set()
        self._disputed = ""
        self._witnesses: list[str] = []
        self._turn = 0

    def run(
        self, tokens: Collection[str], accepts: Callable[[str], bool], ask_peers: Callable[[str], Mapping[str, Answer]]
    ) -> bool:
        """Return whether this instance accepts the next of *tokens*. Raises OcfError(DEGRADED) if it is at fault.

        Args:
            accepts: Validates a token on this instance.
            ask_peers: Validates a token on each other running instance, and returns the answers by node.
        """
        self._invalid.intersection_update(tokens)
        if self._disputed:
            # This alone proves no recovery, because an instance whose clock is behind accepts any token in the end.
            self._validate(self._disputed, accepts, ask_peers)
        candidates = sorted(set(tokens) - self._invalid)
        if not candidates:
            return False
        self._turn += 1
        return self._validate(candidates[self._turn % len(candidates)], accepts, ask_peers)

    def _validate(
        self, token: str, accepts: Callable[[str], bool], ask_peers: Callable[[str], Mapping[str, Answer]]
    ) -> bool:
        if accepts(token):
            self._disputed = ""
            return True
        answers = ask_peers(token)
        majority = (len(answers) + 1) // 2 + 1
        accepting = sorted(node for node, answer in answers.items() if answer is Answer.ACCEPTED)
        unknown = list(answers.values()).count(Answer.UNKNOWN)
        if len(accepting) >= majority:
            self._disputed = token
            self._witnesses = accepting
        elif len(accepting) + unknown < majority:
            self._disputed = ""
            self._invalid.add(token)
        if self._disputed:
            raise OcfError(
                DEGRADED,
                f"It rejects a token that {', '.join(self._witnesses)} accept: compare the clocks and the Fernet keys",
            )
        return False
