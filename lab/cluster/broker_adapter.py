"""Adapter that lets the RabbitMQ administration tools run their commands in a lab."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from quorate.admin.rabbitmq.ctl import Run
from quorate.lib.errors import Failed
from quorate.lib.system.host import Result

if TYPE_CHECKING:
    from quorate.lab.cluster.lab import Lab


def command_runner(lab: Lab, node: str = "", *, without: str = "") -> Run:
    """Return a function that runs commands on *node*, by default the first running node other than *without*."""
    if not node:
        running = [name for name in lab.running() if name != without]
        if not running:
            raise Failed(f"no other node of the lab {lab.name!r} is running" if without else "no node is running")
        node = running[0]

    def run(argv: Sequence[str], timeout: float) -> Result:
        result = lab.exec(node, argv, timeout=timeout, check=False)
        return Result(result.rc, result.out, result.err)

    return run
