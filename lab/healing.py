"""Retries, and cleanup steps that all run even if some fail. Used to undo faults and temporary changes."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager

from quorate.lib.errors import Failed, Unavailable
from quorate.lib.system.deadline import Deadline

_RETRY_INTERVAL = 0.5
HEALING_TIMEOUT = 20.0
"""Seconds to retry a healing step. Longer than a restart of the Docker engine takes."""


def retry(step: Callable[[], object], timeout: float = HEALING_TIMEOUT) -> None:
    """Call *step* until it raises neither Failed nor Unavailable. Re-raises after *timeout* seconds."""
    for _ in Deadline(time, timeout).polls(_RETRY_INTERVAL):
        try:
            step()
            return
        except (Failed, Unavailable) as error:
            last_error = error
    raise last_error


@contextmanager
def healed_by(*steps: Callable[[], object]) -> Iterator[None]:
    """Run all *steps* in order when the block exits, even if the block or some of the steps fail.

    Errors of the steps are added as notes to the block's exception, or raised as Failed if there is none.
    """
    try:
        yield
    except BaseException as error:
        for message in _run_all(steps):
            error.add_note(f"healing: {message}")
        raise
    errors = _run_all(steps)
    if errors:
        raise Failed(f"healing is incomplete: {'; '.join(errors)}")


def _run_all(steps: Sequence[Callable[[], object]]) -> list[str]:
    errors = []
    for step in steps:
        try:
            step()
        except Exception as error:
            errors.append(str(error) or type(error).__name__)
    return errors
