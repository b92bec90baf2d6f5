"""Retries, and cleanup steps that all run even if some fail. Used to undo faults and temporary changes."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager

import docker.errors
import requests.exceptions

from quorate.lib.errors import Failed

_PAUSE = 0.5
ENGINE_ERRORS = (docker.errors.APIError, requests.exceptions.RequestException)
"""How the engine says that it does not do something, or is not there."""
HEALING_TIMEOUT = 20.0
"""Seconds that one step of healing gets: more than an engine needs to come back."""


def retry(step: Callable[[], object], patience: float = HEALING_TIMEOUT) -> None:
    """Do *step* until it succeeds; after *patience* seconds raises what it raised."""
    until = time.monotonic() + patience
    while True:
        try:
            step()
            return
        except (Failed, *ENGINE_ERRORS):
            if time.monotonic() > until:
                raise
            time.sleep(_PAUSE)


@contextmanager
def healed_by(*steps: Callable[[], object]) -> Iterator[None]:
    """Leaving the context does every one of *steps*, whatever happened inside and whichever of them fail.

    A failed step is a :class:`Failed` at the end; when something is on its way out already it only adds to that.
    """
    try:
        yield
    except BaseException as error:
        for trouble in _all(steps):
            error.add_note(f"healing: {trouble}")
        raise
    troubles = _all(steps)
    if troubles:
        raise Failed(f"healing is incomplete: {'; '.join(troubles)}")


def _all(steps: Sequence[Callable[[], object]]) -> list[str]:
    troubles = []
    for step in steps:
        try:
            step()
        except Exception as error:
            troubles.append(str(error) or type(error).__name__)
    return troubles
