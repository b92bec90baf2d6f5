"""Start a guard, and make it end its fault."""

from __future__ import annotations

import pickle
import select
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from quorate.lab.guard.container import Container
from quorate.lab.guard.mechanism import Mechanism
from quorate.lab.guard.protocol import HELD, NO_EFFECT
from quorate.lib.errors import Failed

_TIMEOUT = 30.0
"""Seconds for the guard to cause or end a fault. A freeze first writes back all dirty pages."""


class NoEffect(Failed):
    """The fault was caused and has ended, but it had no effect. For example, no packet matched its rule."""


@contextmanager
def guarded(
    container: Container, mechanism: Mechanism, seconds: float, pass_fds: tuple[int, ...] = ()
) -> Iterator[None]:
    """Hold the fault of *mechanism* during the block, but for at most *seconds*. It also ends if this program dies.

    Raises Failed if the fault cannot be caused, or is not gone afterwards, and :class:`NoEffect` after the block.
    """
    guard = _start(pickle.dumps((container, mechanism, seconds)), pass_fds)
    try:
        yield
    finally:
        output = b""
        with suppress(subprocess.TimeoutExpired):
            output, _ = guard.communicate(timeout=_TIMEOUT)
        if guard.returncode not in (0, NO_EFFECT):
            cause = _last_line(output) or "the kernel still shows it"
            raise Failed(f"the fault {mechanism} may still be in effect ({cause}): run `quorate lab down`")
    if guard.returncode == NO_EFFECT:
        raise NoEffect("the kernel showed no effect")


def _start(request: bytes, pass_fds: tuple[int, ...]) -> subprocess.Popen[bytes]:
    guard = subprocess.Popen(
        [sys.executable, "-P", "-m", __package__],
        bufsize=0,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        pass_fds=pass_fds,
        start_new_session=True,
    )
    assert guard.stdin is not None
    assert guard.stdout is not None
    guard.stdin.write(request)
    if not select.select([guard.stdout], [], [], _TIMEOUT)[0]:
        # With its input closed, the guard ends the fault as soon as it has caused the fault. Never kill a guard.
        guard.stdin.close()
        raise Failed(f"the fault did not take effect within {_TIMEOUT:.0f} s")
    if (first := guard.stdout.readline()).strip() != HELD.encode():
        rest, _ = guard.communicate()
        raise Failed(f"cannot cause the fault: {_last_line(first + rest)}")
    return guard


def _last_line(output: bytes) -> str:
    return output.decode(errors="replace").strip().rpartition("\n")[2]
