"""The guard process. Its standard input has a pickled container, mechanism and time limit in seconds.

It prints ``held`` once it has caused the fault. It ends the fault when its standard input is closed, at the time limit,
on SIGTERM, and when the node is killed, unless the fault survives a reboot.
"""

from __future__ import annotations

import pickle
import select
import signal
import sys
import time
from contextlib import ExitStack, suppress

from quorate.lab.guard.container import Container, is_exiting
from quorate.lab.guard.mechanism import POLL_INTERVAL, Mechanism
from quorate.lab.guard.protocol import HELD, NO_EFFECT, REMAINS

_ENDING_SIGNALS = {signal.SIGTERM, signal.SIGINT, signal.SIGHUP}


def hold(container: Container, mechanism: Mechanism, seconds: float) -> int:
    """Cause the fault, wait, end it, and return the exit code."""
    deadline = time.monotonic() + seconds

    def has_ended_with_node() -> bool:
        return not mechanism.survives_reboot and is_exiting(container.init)

    had_effect = False
    with ExitStack() as undo:
        watch = mechanism.cause(container, undo)
        print(HELD, flush=True)
        while True:
            # The node may be off, or booting.
            with suppress(OSError):
                had_effect = had_effect or watch.has_effect()
                watch.renew()
            is_released = select.select([sys.stdin], [], [], POLL_INTERVAL)[0] or signal.sigpending()
            if is_released or time.monotonic() > deadline or has_ended_with_node():
                break
        with suppress(OSError):
            had_effect = had_effect or watch.has_effect()
    with suppress(OSError):
        if not has_ended_with_node() and watch.remains():
            return REMAINS
    return 0 if had_effect else NO_EFFECT


if __name__ == "__main__":
    signal.pthread_sigmask(signal.SIG_BLOCK, _ENDING_SIGNALS)
    sys.exit(hold(*pickle.load(sys.stdin.buffer)))
