"""Run blocking work in threads, outside the sentinel's event loop.

On a sick node, even writing to the log can block.
"""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable, Hashable
from contextlib import suppress
from queue import Full, Queue
from time import monotonic

from quorate.lib.ocf import Log

MAX_WAITING_MESSAGES = 1000


class BackgroundLog(Log):
    """A log that a thread writes. While syslog or the file blocks, messages beyond MAX_WAITING_MESSAGES are dropped."""

    def __init__(self, name: str, environ: dict[str, str]) -> None:
        super().__init__(name, environ)
        self._queue: Queue[tuple[int, str, str] | None] = Queue(MAX_WAITING_MESSAGES)
        self._thread = threading.Thread(target=self._run, name="log", daemon=True)
        self._thread.start()

    def close(self, timeout: float = 2.0) -> None:
        """Wait up to *timeout* seconds until the messages are written. Later ones are dropped."""
        with suppress(Full):
            self._queue.put_nowait(None)
        self._thread.join(timeout)

    def _write(self, level: int, label: str, message: str) -> None:
        with suppress(Full):
            self._queue.put_nowait((level, label, message))

    def _run(self) -> None:
        for entry in iter(self._queue.get, None):
            super()._write(*entry)


class LogOnce:
    """Passes each message to *write*, unless it is among the last different ones. Any thread may call it."""

    def __init__(self, write: Callable[[str], None]) -> None:
        self._write = write
        self.recent: deque[str] = deque(maxlen=20)

    def __call__(self, message: str) -> None:
        if message not in self.recent:
            self.recent.append(message)
            self._write(message)


class Tasks:
    """Runs functions in threads, but only one for each key, so that those which hang do not pile up.

    *wake* is called after a function has succeeded that was started with ``then_wake``.
    """

    def __init__(self, log: Log, wake: Callable[[], None] = lambda: None) -> None:
        self._wake = wake
        self._log = log
        self._running: set[Hashable] = set()
        self._due_at: dict[Hashable, float] = {}
        self._errors: dict[Hashable, str] = {}

    def start(
        self, key: Hashable, function: Callable[[], object], *, interval: float = 0.0, then_wake: bool = False
    ) -> bool:
        """Run *function*, unless the last task with this *key* is still running, or began within *interval* seconds.

        Return whether the task has started. It does not start if the node is short of threads. An error is logged
        unless it repeats the previous error.
        """
        if key in self._running or monotonic() < self._due_at.get(key, 0.0):
            return False
        if interval:
            self._due_at[key] = monotonic() + interval
        self._running.add(key)
        try:
            threading.Thread(target=self._run, args=(key, function, then_wake), name=str(key), daemon=True).start()
        except RuntimeError as error:
            self._running.discard(key)
            self._note_error(key, error)
            return False
        return True

    def _note_error(self, key: Hashable, error: Exception) -> None:
        text = f"{type(error).__name__}: {error}"
        if self._errors.get(key) != text:
            self._log.error(f"The task '{key}' has failed: {text}")
        self._errors[key] = text

    def _run(self, key: Hashable, function: Callable[[], object], then_wake: bool = False) -> None:
        try:
            function()
        except Exception as error:
            self._note_error(key, error)
        else:
            self._errors.pop(key, None)
        finally:
            self._running.discard(key)
        if then_wake and key not in self._errors:
            self._wake()
