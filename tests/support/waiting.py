"""Wait for what another thread or process does, however busy the machine is."""

from __future__ import annotations

import time
from collections.abc import Callable


def until(condition: Callable[[], object], seconds: float = 60.0, what: str = "") -> None:
    """Wait until *condition* is true. Raises AssertionError, mentioning *what*, on timeout."""
    end = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < end, f"not within {seconds} s: {what or condition}"
        time.sleep(0.02)
