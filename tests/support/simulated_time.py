"""A clock for code with threads, whose results must not depend on how much CPU the test gets."""

from __future__ import annotations

import math
import threading
from collections.abc import Callable
from functools import partial
from types import SimpleNamespace
from typing import Any


class SimulatedTime:
    """Replaces the module ``time``, and its attribute *threading* replaces that module.

    The threads are real. The clock does not advance until all of them sleep or wait for an event, and then jumps to the
    earliest deadline. A thread must therefore not sleep while it holds a lock that another one needs.
    """

    def __init__(self) -> None:
        self.threading = SimpleNamespace(Lock=threading.Lock, Event=partial(_Event, self), Thread=self._thread)
        self._now = 0.0
        self._threads = 1
        self._waiting: dict[int, tuple[float, Callable[[], bool]]] = {}
        self._changed = threading.Condition()

    def monotonic(self) -> float:
        return self._now

    time = monotonic

    def sleep(self, seconds: float) -> None:
        self.wait_for(lambda: False, seconds)

    def wait_for(self, condition: Callable[[], bool], timeout: float) -> bool:
        """Wait until *condition* holds or *timeout* seconds have passed, and return whether it holds."""
        with self._changed:
            deadline = self._now + timeout
            self._waiting[threading.get_ident()] = deadline, condition
            self._advance()
            try:
                self._changed.wait_for(lambda: condition() or self._now >= deadline)
            finally:
                del self._waiting[threading.get_ident()]
            return condition()

    def _advance(self) -> None:
        if len(self._waiting) == self._threads:
            if not any(condition() for _, condition in self._waiting.values()):
                self._now = min(deadline for deadline, _ in self._waiting.values())
            self._changed.notify_all()

    def _thread(self, target: Callable[..., None], args: tuple[Any, ...], **options: Any) -> threading.Thread:
        """Return a thread that already counts as running, so the caller must start it."""

        def run() -> None:
            try:
                target(*args)
            finally:
                with self._changed:
                    self._threads -= 1
                    self._advance()

        with self._changed:
            self._threads += 1
        return threading.Thread(target=run, **options)


class _Event(threading.Event):
    def __init__(self, clock: SimulatedTime) -> None:
        super().__init__()
        self._clock = clock

    def wait(self, timeout: float | None = None) -> bool:
        return self._clock.wait_for(self.is_set, math.inf if timeout is None else timeout)
