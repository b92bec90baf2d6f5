"""Files that have no name and are kept in memory."""

from __future__ import annotations

import os


def memory_file(label: str) -> int:
    """Return the descriptor of a new empty file, which is closed on exec. Raises OSError."""
    # A Python built for glibc before 2.27, such as conda-forge's, lacks os.memfd_create().
    if hasattr(os, "memfd_create"):
        return os.memfd_create(label)
    return os.open("/dev/shm", os.O_TMPFILE | os.O_EXCL | os.O_RDWR, 0o600)
