"""Hold a disk fault, and end it whatever happens to the program that asked for it.

A frozen file system outlives its container, and its writers ignore SIGKILL, so Docker could neither kill nor remove the
node. This program therefore runs on the host, in its own session, and uses only the standard library::

    disk_guard.py PID SECONDS freeze DESCRIPTOR
    disk_guard.py PID SECONDS write FILE TEXT UNDO_TEXT

It prints ``held`` once the fault is in effect. It ends the fault when its standard input is closed, after SECONDS, when
the node's init process PID has been killed, and on SIGTERM. The caller must have verified DESCRIPTOR.
"""

from __future__ import annotations

import contextlib
import fcntl
import select
import signal
import sys
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

# From linux/fs.h and linux/sched.h.
FIFREEZE, FITHAW = 0xC0045877, 0xC0045878
_PF_EXITING = 0x4
HELD = "held"
_POLL_INTERVAL = 0.1
_ENDING_SIGNALS = {signal.SIGTERM, signal.SIGINT, signal.SIGHUP}


def is_exiting(pid: int) -> bool:
    """Return whether *pid* has begun to exit. A killed init process stays in that state until all its children end."""
    try:
        flags = int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[6])
    except OSError:
        return True
    return bool(flags & _PF_EXITING)


def main(argv: list[str]) -> None:
    """Cause the fault, wait, and end it. If it cannot be caused, nothing is undone: it may belong to another guard."""
    pid, deadline, kind, target = int(argv[0]), time.monotonic() + float(argv[1]), argv[2], argv[3]
    signal.pthread_sigmask(signal.SIG_BLOCK, _ENDING_SIGNALS)
    if kind == "freeze":
        fcntl.ioctl(int(target), FIFREEZE, 0)
        undo: Callable[[], object] = partial(fcntl.ioctl, int(target), FITHAW, 0)
    else:
        Path(target).write_text(argv[4])
        undo = partial(Path(target).write_text, argv[5])
    try:
        print(HELD, flush=True)
        while time.monotonic() < deadline and not is_exiting(pid) and not signal.sigpending():
            if select.select([sys.stdin], [], [], _POLL_INTERVAL)[0]:
                break
    finally:
        # `quorate lab down` may have thawed the disk, and a cgroup disappears with its container.
        with contextlib.suppress(OSError):
            undo()


if __name__ == "__main__":
    main(sys.argv[1:])
