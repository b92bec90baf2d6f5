"""The commands that the node package installs. ``admin/node-command`` starts each of them."""

from __future__ import annotations

import sys
from importlib import import_module
from types import ModuleType

from quorate.lib.errors import Unavailable
from quorate.lib.system import libraries

# Command in /usr/sbin -> (module, summary for the manual page).
COMMANDS = {
    "quorate-doctor": ("quorate.admin.node.doctor.command", "check cluster nodes for configuration faults"),
    "quorate-rabbitmq-forget": ("quorate.admin.node.rabbitmq.forget_command", "remove a RabbitMQ member safely"),
    "quorate-recover": ("quorate.admin.node.recover", "start a database or the brokers without their absent nodes"),
    "quorate-sentinel": ("quorate.agents.sentinel.main", "detect service failures between Pacemaker's monitors"),
    "quorate-status": ("quorate.admin.node.status.command", "show whether each service of the cluster is usable"),
}


def load_command(name: str) -> ModuleType:
    """Import the module of command *name*, which has ``main()`` and ``argument_parser()``. Raises KeyError."""
    return import_module(COMMANDS[name][0])


def run_command(name: str) -> int:
    """Run command *name* with the arguments of this process, and return its exit code."""
    try:
        exit_code: int = load_command(name).main()
    except ModuleNotFoundError as error:
        message = libraries.explain(error)
        if not message:
            raise
        print(f"{name}: {message}", file=sys.stderr)
        return Unavailable.exit_code
    return exit_code
