"""Ctrl-C (or a closed terminal) while a cluster is broken: it ends the run, and never the healing."""

from __future__ import annotations

import os
import signal
import stat
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType


class Interrupted(Exception):
    """The user, or whoever sent a signal, wants the run to end."""


def _hang_up() -> None:
    """Nobody reads what we print any more; writing to a terminal that is gone is an error, also in the healing."""
    null = os.open(os.devnull, os.O_WRONLY)
    for stream in (1, 2):
        if stat.S_ISCHR(os.fstat(stream).st_mode):  # a file or a pipe is still there
            os.dup2(null, stream)
    os.close(null)


def _ending() -> tuple[signal.Signals, ...]:
    """The signals that ask us to end. Who started us with `nohup` wants us to go on when the terminal closes."""
    if signal.getsignal(signal.SIGHUP) is signal.SIG_IGN:
        return signal.SIGINT, signal.SIGTERM
    return signal.SIGINT, signal.SIGTERM, signal.SIGHUP


class Interrupts:
    """What such a signal does: raise :class:`Interrupted` once, where it is welcome; then only be remembered."""

    def __init__(self) -> None:
        self.received = ""
        self._held = 0
        self._raised = False

    def handle(self, number: int, frame: FrameType | None) -> None:
        if number == signal.SIGHUP:
            _hang_up()
        self.received = self.received or signal.Signals(number).name
        if not self._held:
            self.check()

    def check(self) -> None:
        """Raise what came while it was held back, once."""
        if self.received and not self._raised:
            self._raised = True
            raise Interrupted(self.received)

    @contextmanager
    def deferred(self) -> Iterator[None]:
        """Inside, nothing is interrupted. What came is raised by the next :meth:`check`."""
        self._held += 1
        try:
            yield
        finally:
            self._held -= 1


@contextmanager
def interrupts() -> Iterator[Interrupts]:
    """These signals are handled so within. Only a process's main thread can have it; elsewhere nothing changes."""
    caught = Interrupts()
    if threading.current_thread() is not threading.main_thread():
        yield caught
        return
    numbers = _ending()
    before = [signal.signal(number, caught.handle) for number in numbers]
    try:
        yield caught
    finally:
        for number, handler in zip(numbers, before, strict=True):
            signal.signal(number, handler)


@contextmanager
def terminable() -> Iterator[None]:
    """The other signals are what Ctrl-C is within, so that what has to be done at the end is done.

    Only in the main thread.
    """
    if threading.current_thread() is not threading.main_thread():
        yield
        return

    def end(number: int, frame: FrameType | None) -> None:
        if number == signal.SIGHUP:
            _hang_up()
        raise KeyboardInterrupt

    before = {number: signal.signal(number, end) for number in _ending() if number != signal.SIGINT}
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
