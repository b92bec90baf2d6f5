"""Freeze or throttle a node's disk. The requester must have verified that the disk is the lab's own."""

from __future__ import annotations

import errno
import fcntl
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from quorate.lab.guard.container import Container
from quorate.lab.guard.mechanism import Mechanism, Watch, undo_with

# The ioctl numbers from linux/fs.h.
FIFREEZE = 0xC0045877
FITHAW = 0xC0045878


def thaw(descriptor: int) -> bool:
    """Let writes to the file system of *descriptor* continue, and return whether it was frozen. Raises OSError."""
    try:
        fcntl.ioctl(descriptor, FITHAW, 0)
    except OSError as error:
        if error.errno == errno.EINVAL:
            return False
        raise
    return True


@dataclass(frozen=True)
class FreezeDisk(Mechanism):
    """Block all writes to the file system of *descriptor*, which the guard inherits."""

    descriptor: int

    def cause(self, container: Container, undo: ExitStack) -> Watch:
        # This returns when the file system is frozen, and fails if it was frozen already.
        fcntl.ioctl(self.descriptor, FIFREEZE, 0)
        undo_with(undo, thaw, self.descriptor)
        return Watch(has_effect=lambda: True, remains=lambda: thaw(self.descriptor))


@dataclass(frozen=True)
class ThrottleDisk(Mechanism):
    """Allow the node *writes* write operations per second to *device*, which is given as ``MAJOR:MINOR``."""

    device: str
    writes: int

    def _file(self, container: Container) -> Path | None:
        return container.control_file("blkio", "blkio.throttle.write_iops_device", "io.max")

    def unavailable_reason(self, container: Container) -> str:
        if self._file(container):
            return ""
        return "a slow disk requires root, a local Docker engine, and the cgroup controller blkio or io"

    def cause(self, container: Container, undo: ExitStack) -> Watch:
        file = self._file(container)
        if file is None:
            raise OSError(self.unavailable_reason(container))
        limit, no_limit = (f"wiops={self.writes}", "wiops=max") if file.name == "io.max" else (str(self.writes), "0")
        file.write_text(f"{self.device} {limit}")
        undo_with(undo, file.write_text, f"{self.device} {no_limit}")

        def is_limited() -> bool:
            return self.device in file.read_text().split()

        return Watch(has_effect=is_limited, remains=is_limited)
