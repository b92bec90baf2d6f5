"""Run command-line tools with a deadline that holds even if they cannot be killed."""

from __future__ import annotations

import subprocess
import time
from contextlib import suppress

from quorate.lib.system.host import TIMED_OUT, Result

NOT_STARTED = 127
# Seconds to read the output of a command whose result is collected only after its deadline.
READ_TIMEOUT = 0.05
# Seconds to wait for a killed command. One that waits for a hung disk (state D) does not exit.
KILL_TIMEOUT = 0.5


class RunningCommand:
    """A command running in the background. Call :meth:`result` exactly once to reap it."""

    def __init__(self, argv: list[str], timeout: float, env: dict[str, str], stdin: str = "") -> None:
        """Start *argv*, searching the PATH in *env*. It may run for *timeout* seconds."""
        self._input = stdin.encode() or None
        self._program = argv[0]
        self._timeout = timeout
        self._deadline = time.monotonic() + timeout
        self._process: subprocess.Popen[bytes] | None = None
        self._start_error = ""
        try:
            self._process = subprocess.Popen(
                argv,
                env=env,
                stdin=subprocess.PIPE if stdin else subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
            )
        except OSError as error:
            self._start_error = (error.strerror or str(error)).lower()

    def result(self) -> Result:
        """Wait for the command. The exit status is 124 if it timed out and 127 if it could not be started."""
        if self._process is None:
            return Result(NOT_STARTED, "", f"{self._program}: {self._start_error}\n")
        try:
            out, err = self._process.communicate(
                self._input, timeout=max(READ_TIMEOUT, self._deadline - time.monotonic())
            )
        except subprocess.TimeoutExpired:
            _kill(self._process)
            return Result(TIMED_OUT, "", f"{self._program} timed out after {self._timeout:.1f} s")
        return Result(self._process.returncode, out.decode(errors="replace"), err.decode(errors="replace"))


def run(argv: list[str], timeout: float, env: dict[str, str], stdin: str = "") -> Result:
    """Run *argv* and wait for it, killing it after *timeout* seconds."""
    return RunningCommand(argv, timeout, env, stdin).result()


def _kill(process: subprocess.Popen[bytes]) -> None:
    """Kill the command. If it exits only later, ``subprocess`` reaps it when the next command is started."""
    process.kill()
    for pipe in (process.stdout, process.stderr):
        if pipe is not None:
            pipe.close()
    with suppress(subprocess.TimeoutExpired):
        process.wait(KILL_TIMEOUT)
