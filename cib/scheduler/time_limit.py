"""One time limit for a series of scheduler runs."""

from __future__ import annotations

import math
import time
from dataclasses import dataclass

from quorate.lib.errors import Failed


class TimeLimitReached(Failed):
    """The time for the whole series has run out."""

    def __init__(self, seconds: float) -> None:
        super().__init__(f"the time limit of {seconds:g} s was reached")


@dataclass(frozen=True)
class TimeLimit:
    """A limit of *seconds* from *started_at*, which is a value of :func:`time.monotonic`."""

    seconds: float
    started_at: float

    def remaining(self) -> float:
        """Return the seconds that are left. Raises :class:`TimeLimitReached` if there are none."""
        seconds = self.started_at + self.seconds - time.monotonic()
        if seconds <= 0:
            raise TimeLimitReached(self.seconds)
        return seconds


UNLIMITED = TimeLimit(math.inf, 0.0)
