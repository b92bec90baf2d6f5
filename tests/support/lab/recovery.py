"""Waiting for a database that needs the operator, and running ``quorate-recover``."""

from __future__ import annotations

import time
from collections.abc import Callable

from quorate.lab.docker.lab import Lab


def wait_until(what: str, condition: Callable[[], object], timeout: float = 180) -> None:
    deadline = time.monotonic() + timeout
    while not condition():
        assert time.monotonic() < deadline, f"timed out after {timeout:.0f} s waiting until {what}"
        time.sleep(0.5)


def wait_for_exit_reason(lab: Lab, text: str) -> None:
    """Wait until ``crm_mon`` on n1 shows *text*. A node may have to boot and start its services first."""
    wait_until(f"crm_mon shows '{text}'", lambda: text in lab.exec("n1", ["crm_mon", "-1"], check=False).out, 400)


def recover(lab: Lab, *arguments: str) -> str:
    """Run ``quorate-recover`` on n1, confirm its question, and return its output."""
    return lab.exec("n1", ["quorate-recover", *arguments, "--timeout", "300"], stdin="yes\n", timeout=330).out
