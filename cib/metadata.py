"""What an installed agent says about itself: its parameters and the timeouts that it advises."""

from __future__ import annotations

import shutil
import subprocess
from dataclasses import dataclass
from functools import cache

from lxml import etree

from quorate.cib import duration
from quorate.cib.topology.names import valid_agent_name

TIMEOUT = 20
"""Seconds for one agent's metadata."""


@dataclass(frozen=True)
class Metadata:
    """An agent's *parameters*, those of them that are *required*, and the least timeouts (ms) by operation."""

    parameters: frozenset[str]
    required: frozenset[str]
    timeouts: tuple[tuple[str, int], ...]


@cache
def metadata(agent: str) -> Metadata | None:
    """The metadata of *agent* (``ocf:heartbeat:IPaddr2``), or None where it is not installed here or says nothing."""
    program = shutil.which("crm_resource")
    # crm_resource runs the agent. '@' separates a systemd template from its instance.
    if program is None or not all(map(valid_agent_name, agent.replace("@", ":").split(":"))):
        return None
    try:
        done = subprocess.run(
            [program, "--show-metadata", agent],
            capture_output=True,
            timeout=TIMEOUT,
            check=False,
            stdin=subprocess.DEVNULL,
        )
    except (OSError, subprocess.TimeoutExpired):
        return None
    return parse(done.stdout) if done.returncode == 0 else None


def parse(text: bytes) -> Metadata | None:
    """The metadata document *text*, or None where it is not one."""
    parser = etree.XMLParser(resolve_entities=False, no_network=True, recover=False)
    try:
        root = etree.fromstring(text, parser)
    except etree.XMLSyntaxError:
        return None
    parameters = [each for each in root.iterfind("parameters/parameter") if each.get("name")]
    timeouts: dict[str, int] = {}
    for action in root.iterfind("actions/action"):
        value = duration.milliseconds(action.get("timeout", ""))
        name = action.get("name", "")
        if value is not None:
            timeouts[name] = min(value, timeouts.get(name, value))
    return Metadata(
        parameters=frozenset(each.get("name", "") for each in parameters),
        required=frozenset(
            each.get("name", "")
            for each in parameters
            if each.get("required") in ("1", "true", "yes") and each.find("content[@default]") is None
        ),
        timeouts=tuple(sorted(timeouts.items())),
    )
