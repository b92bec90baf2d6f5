"""Run Erlang code in a real VM that has no RabbitMQ."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

from quorate.agents.rabbitmq.server import erlang

SCRIPTS = Path(erlang.__file__).with_name("scripts")


def evaluate(expression: str, directory: Path, flags: str = "") -> str:
    """Return the printed value of *expression* in a VM that has booted in *directory* with ERL_AFLAGS=*flags*."""
    argv = ["erl", "-noshell", "-eval", f'io:format("~0p", [{expression}]), halt().']
    env = {**os.environ, "ERL_AFLAGS": flags}
    return subprocess.check_output(argv, env=env, cwd=directory, text=True, timeout=60)
