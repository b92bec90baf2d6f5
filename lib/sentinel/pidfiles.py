"""Resources of other providers: their main process by its pid file, which anybody may have written."""

from __future__ import annotations

import os

from quorate.lib.system import process as processes
from quorate.lib.system.files import RealFiles

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.system.host import Host
    from quorate.lib.system.process import Process

LARGEST = 64


def read_pid(path: str) -> int:
    """The pid that the file says; 0 for no file, and for anything that is not one number."""
    try:
        data = RealFiles().head(path, LARGEST + 1)
    except (OSError, ValueError):
        return 0
    text = data.strip() if len(data) <= LARGEST else b""
    return int(text) if text.isdigit() and len(text) < 10 else 0


def main_process(host: Host, path: str) -> Process | None:
    """The living process that the pid file names; never init, never this daemon."""
    pid = read_pid(path)
    if pid in (0, 1, os.getpid()):
        return None
    process = processes.read_process(host, pid)
    return None if process is None or process.dead else process
