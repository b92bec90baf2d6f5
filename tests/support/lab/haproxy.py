"""Wait for HAProxy's health checks in a sandbox."""

from __future__ import annotations

import time

from tests.support.lab.sandbox import Sandbox


def wait_for_check(sandbox: Sandbox, proxy: str, expected: str) -> None:
    """Wait until HAProxy reports ``STATUS,CHECK_STATUS`` for the first node."""
    command = f"echo show stat | socat -t 20 - /run/haproxy/admin.sock | grep ^{proxy},n1 | cut -d, -f18,37"
    deadline = time.monotonic() + 240
    while (state := sandbox.sh(command)) != expected:
        assert time.monotonic() < deadline, (proxy, state, sandbox.sh("journalctl -n 30"))
        time.sleep(2)
