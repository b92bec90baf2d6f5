"""Run Pacemaker's command-line tools with minimal latency.

``subprocess`` needs several MB more memory and twice the time (measured for a trivial command: 1.6 ms against 0.8 ms).
Here, output goes to memfd files, which need no reader while the command runs, and a pidfd signals the exit.
"""

from __future__ import annotations

import os
import select
import signal
import time

from quorate.lib.system.host import TIMED_OUT, Result
from quorate.lib.system.memory_file import memory_file

# Seconds between checks for a command's exit if pidfd_open(2) is unavailable.
POLL_INTERVAL = 0.005


class RunningCommand:
    """A command running in the background. Call :meth:`result` exactly once to reap it."""

    __slots__ = ("_argv", "_deadline", "_err", "_out", "_pid", "_timeout")

    def __init__(self, argv: list[str], timeout: float, env: dict[str, str]) -> None:
        """Start *argv*, searching the PATH in *env*. It may run for *timeout* seconds."""
        self._argv = argv
        self._timeout = timeout
        self._deadline = time.monotonic() + timeout
        self._pid = 0
        self._out = memory_file("out")
        self._err = memory_file("err")
        try:
            self._pid = os.posix_spawn(
                find(argv[0], env.get("PATH", "")),
                argv,
                env,
                file_actions=(
                    (os.POSIX_SPAWN_OPEN, 0, "/dev/null", os.O_RDONLY, 0),
                    (os.POSIX_SPAWN_DUP2, self._out, 1),
                    (os.POSIX_SPAWN_DUP2, self._err, 2),
                ),
                setsigmask=(),
                setsigdef=(signal.SIGPIPE, signal.SIGINT, signal.SIGTERM),
            )
        except OSError as error:
            os.write(self._err, f"{argv[0]}: {(error.strerror or str(error)).lower()}\n".encode())

    def result(self) -> Result:
        """Wait for the command. The exit status is 124 if it timed out and 127 if it could not be started."""
        try:
            status = self._wait() if self._pid else 127
            if status == TIMED_OUT:
                return Result(TIMED_OUT, "", f"{self._argv[0]} timed out after {self._timeout:.1f} s")
            return Result(status, _read_output(self._out), _read_output(self._err))
        finally:
            os.close(self._out)
            os.close(self._err)

    def _wait(self) -> int:
        try:
            fd = os.pidfd_open(self._pid)
        except (OSError, AttributeError):
            return self._wait_polling()
        try:
            poll = select.poll()
            poll.register(fd, select.POLLIN)
            if not poll.poll(max(0.0, self._deadline - time.monotonic()) * 1000):
                os.kill(self._pid, signal.SIGKILL)
                os.waitpid(self._pid, 0)
                return TIMED_OUT
        finally:
            os.close(fd)
        return os.waitstatus_to_exitcode(os.waitpid(self._pid, 0)[1])

    def _wait_polling(self) -> int:
        while True:
            pid, status = os.waitpid(self._pid, os.WNOHANG)
            if pid:
                return os.waitstatus_to_exitcode(status)
            if time.monotonic() >= self._deadline:
                os.kill(self._pid, signal.SIGKILL)
                os.waitpid(self._pid, 0)
                return TIMED_OUT
            time.sleep(POLL_INTERVAL)


def run(argv: list[str], timeout: float, env: dict[str, str]) -> Result:
    """Run *argv* and wait for it, killing it after *timeout* seconds."""
    return RunningCommand(argv, timeout, env).result()


def find(program: str, path: str) -> str:
    """Search the colon-separated *path* for *program*. Return the bare name if it is not found."""
    for directory in path.split(":"):
        candidate = f"{directory}/{program}"
        if os.access(candidate, os.X_OK):
            return candidate
    return program


def _read_output(fd: int) -> str:
    return os.pread(fd, os.fstat(fd).st_size, 0).decode("utf-8", "replace")
