"""Find out whether a file system accepts writes. A hung disk returns no error: the writer waits in state D."""

from __future__ import annotations

import errno
import os
import tempfile
import threading
import time

# Seconds after which a write that has not finished shows a hung disk, not a slow one.
HUNG_AFTER = 3.0
# These errors mean that this process lacks resources, not that the disk has failed.
LOCAL_ERRORS = (errno.EMFILE, errno.ENFILE, errno.ENOMEM)


class DiskProblem(Exception):
    """A write has failed or is late."""

    def __init__(self, detail: str) -> None:
        super().__init__(detail)
        self.detail = detail


class DiskProbe:
    """Writes and syncs one byte in a file without a name, so that *directory* itself does not change.

    No signal can interrupt a write to a hung disk, so the write runs in a thread. Until that write returns, no other
    write begins, and the process cannot exit.
    """

    def __init__(self, directory: str) -> None:
        self._directory = directory
        self._thread: threading.Thread | None = None
        self._started = 0.0
        self._ended = 0.0
        self._error: OSError | None = None

    def check(self, timeout: float) -> None:
        """Wait up to *timeout* seconds for a write. Raises DiskProblem."""
        if self._thread is None or not self._thread.is_alive():
            self._started = time.monotonic()
            self._error = None
            self._thread = threading.Thread(target=self._write, name="disk check", daemon=True)
            self._thread.start()
        self._thread.join(timeout)
        if self._thread.is_alive():
            raise DiskProblem(f"The disk of {self._directory} has not finished a write for {self.seconds():.1f} s")
        if self._error is not None and self._error.errno not in LOCAL_ERRORS:
            raise DiskProblem(f"The disk of {self._directory} refuses writes: {self._error.strerror}")

    def seconds(self) -> float:
        """Return how long the last write has taken, or has been waiting so far."""
        return (self._ended if self._ended >= self._started else time.monotonic()) - self._started

    def _write(self) -> None:
        try:
            with tempfile.TemporaryFile(dir=self._directory, buffering=0) as file:
                file.write(b"\0")
                os.fsync(file.fileno())
        except OSError as error:
            self._error = error
        self._ended = time.monotonic()
