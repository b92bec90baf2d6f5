"""The Erlang code that the agent runs in the broker, unless ``inject_code`` is false. SECURITY.md lists it.

The broker compiles the modules ``scripts/quorate_*.erl`` when it boots. Every other Erlang file there has only the
function ``run``, and comments only on lines of their own. That function is interpreted, and leaves no module behind.
"""

from __future__ import annotations

import os

from quorate.agents.rabbitmq.server.ctl import Control
from quorate.lib.scripts import read_script


def function(name: str, module: str = __name__) -> str:
    """Return the function ``run`` of ``scripts/NAME.erl`` beside *module* as a fun expression on one line."""
    _, _, clause = read_script(module, f"{name}.erl").partition("\nrun")
    lines = [line.strip() for line in clause.splitlines()]
    code = " ".join(line for line in lines if line and not line.startswith("%"))
    return f"fun{code.removesuffix('.')} end"


def call(name: str, *arguments: str, module: str = __name__) -> str:
    """Return the text for ``rabbitmqctl eval`` that calls :func:`function`. *arguments* are Erlang expressions."""
    return f"({function(name, module)})({', '.join(arguments)})."


def boot_flags() -> str:
    """Return the value of ERL_AFLAGS that makes a booting broker run ``scripts/inject.erl``."""
    # An upgrade keeps this directory until the node reboots: see admin/installer/snapshots.py.
    directory = os.path.join(os.path.dirname(__file__), "scripts")
    expression = call("inject", f'"{directory}"', function("preload"), function("sync_log"))
    return f"-eval '{expression}'"


def injection_problem(control: Control) -> str:
    """Describe what the running broker lacks of the agent's code, or return "". Raises ControlError."""
    value = control.mapping("eval", call("check_injection")).get("value")
    result = value if isinstance(value, dict) else {}
    problems = []
    if result.get("lacks_guard"):
        problems.append(
            "The broker runs without the minority guard (inject_code), and can lose messages in a partition"
        )
    if errors := result.get("errors"):
        problems.append(f"The broker could not load the agent's Erlang code: {str(errors)[:300]}")
    return ". ".join(problems)
