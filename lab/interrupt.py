"""Signal handling that lets Ctrl-C, SIGTERM or SIGHUP end a run without interrupting the healing of a fault."""

from __future__ import annotations

import os
import signal
import stat
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType


class Interrupted(Exception):
    """A signal requested the end of the run."""


def _detach_from_terminal() -> None:
    """Redirect terminal output to /dev/null after SIGHUP. A write to the closed terminal would abort the healing."""
    null = os.open(os.devnull, os.O_WRONLY)
    for stream in (1, 2):
        if stat.S_ISCHR(os.fstat(stream).st_mode):  # files and pipes remain writable
            os.dup2(null, stream)
    os.close(null)


def _termination_signals() -> tuple[signal.Signals, ...]:
    """Return the signals that end a run. SIGHUP is excluded under `nohup`."""
    if signal.getsignal(signal.SIGHUP) is signal.SIG_IGN:
        return signal.SIGINT, signal.SIGTERM
    return signal.SIGINT, signal.SIGTERM, signal.SIGHUP


class Interrupts:
    """A signal handler that raises :class:`Interrupted` at most once, and never inside :meth:`deferred`."""

    def __init__(self) -> None:
        self.received = ""
        self._defer_depth = 0
        self._raised = False

    def handle(self, number: int, frame: FrameType | None) -> None:
        if number == signal.SIGHUP:
            _detach_from_terminal()
        self.received = self.received or signal.Signals(number).name
        if not self._defer_depth:
            self.check()

    def check(self) -> None:
        """Raise :class:`Interrupted` if a signal was received and has not been raised yet."""
        if self.received and not self._raised:
            self._raised = True
            raise Interrupted(self.received)

    @contextmanager
    def deferred(self) -> Iterator[None]:
        """Defer signals during the block. The next :meth:`check` raises them."""
        self._defer_depth += 1
        try:
            yield
        finally:
            self._defer_depth -= 1


@contextmanager
def interrupts() -> Iterator[Interrupts]:
    """Install an :class:`Interrupts` handler for the block. Has no effect outside the main thread."""
    caught = Interrupts()
    if threading.current_thread() is not threading.main_thread():
        yield caught
        return
    previous = {}
    for number in _termination_signals():
        previous[number] = signal.signal(number, caught.handle)
    try:
        yield caught
    finally:
        for number, handler in previous.items():
            signal.signal(number, handler)


def is_interrupted() -> bool:
    """Return whether :func:`interrupts` has received a signal.

    A long injection calls this function between its steps.
    """
    handler = getattr(signal.getsignal(signal.SIGINT), "__self__", None)
    return isinstance(handler, Interrupts) and bool(handler.received)


@contextmanager
def terminable() -> Iterator[None]:
    """Turn SIGTERM and SIGHUP into KeyboardInterrupt so that cleanup runs. Has no effect outside the main thread."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return

    def raise_interrupt(number: int, frame: FrameType | None) -> None:
        if number == signal.SIGHUP:
            _detach_from_terminal()
        raise KeyboardInterrupt

    previous = {}
    for number in _termination_signals():
        if number != signal.SIGINT:
            previous[number] = signal.signal(number, raise_interrupt)
    try:
        yield
    finally:
        for number, handler in previous.items():
            signal.signal(number, handler)
