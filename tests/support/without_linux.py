"""Run ``quorate`` without the names of the standard library that macOS lacks, and without Pacemaker or /proc."""

from __future__ import annotations

import importlib
import os
import re
import shutil
import sys

LINUX_ONLY = {
    "os": r"O_(PATH|TMPFILE|NOATIME|DIRECT)|pidfd_.*|memfd_.*|eventfd.*|pipe2|posix_f.*|sched_.*|SCHED_.*|.*xattr",
    "select": r"epoll|EPOLL.*|POLLRDHUP",
    "signal": r"pidfd_.*|SIGRT.*|SIGPWR",
    "socket": r"AF_(PACKET|NETLINK)|SOCK_(NONBLOCK|CLOEXEC)|SO_(BINDTODEVICE|PEERCRED)|TCP_(KEEPIDLE|USER_TIMEOUT)",
    "time": r"CLOCK_BOOTTIME",
}


def refuse_proc(event: str, arguments: tuple[object, ...]) -> None:
    # psutil chooses its implementation by the real platform.
    if event == "open" and str(arguments[0]).startswith("/proc/") and "psutil" not in sys.modules:
        raise FileNotFoundError(arguments[0])


if __name__ == "__main__":
    # On Linux, this function calls one of the deleted ones.
    os.process_cpu_count = os.cpu_count
    for module_name, pattern in LINUX_ONLY.items():
        module = importlib.import_module(module_name)
        for name in dir(module):
            if re.fullmatch(pattern, name):
                delattr(module, name)
    shutil.which = lambda *_, **__: None
    sys.addaudithook(refuse_proc)
    importlib.import_module("quorate.cli.main").main()
