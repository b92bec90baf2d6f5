"""Find the main process of a non-Quorate resource from its pid file, which is untrusted input."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

from quorate.lib.system import process as processes
from quorate.lib.system.files import RealFiles
from quorate.lib.system.process import Process

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

MAX_SIZE = 64


def read_pid(path: str) -> int:
    """Return the pid in the file, or 0 if the file is unreadable or does not contain exactly one number."""
    try:
        data = RealFiles().head(path, MAX_SIZE + 1)
    except (OSError, ValueError):
        return 0
    text = data.strip() if len(data) <= MAX_SIZE else b""
    return int(text) if text.isdigit() and len(text) < 10 else 0


def main_process(host: Host, path: str) -> Process | None:
    """Return the live process named by the pid file, if any. PID 1 and the sentinel itself are ignored."""
    pid = read_pid(path)
    if pid in (0, 1, os.getpid()):
        return None
    process = processes.read_process(host, pid)
    return None if process is None or process.dead else process
