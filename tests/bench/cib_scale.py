"""Measure ``quorate cib generate`` and ``quorate cib lint`` for a large cluster. No lab is needed."""

from __future__ import annotations

import ipaddress
import resource
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

import yaml

from quorate.lib.errors import Failed
from tests.bench.results import Table

NODES = 1300
CONTROLLERS = 3
_LIMITS = {"generate": 5.0, "lint": 5.0}
"""CPU seconds allowed for up to NODES nodes. Larger clusters get proportionally more."""


@dataclass(frozen=True)
class Timing:
    """The median CPU and elapsed time of a command, including Python's startup, and its CPU limit. All in seconds."""

    command: str
    cpu: float
    elapsed: float
    limit: float


def topology(nodes: int) -> str:
    """Return a topology of controllers and remote nodes, each listed separately and with its own BMC."""
    network, bmc_network = ipaddress.ip_address("10.1.0.1"), ipaddress.ip_address("10.2.0.1")
    hosts = [{"name": f"node{number}", "address": str(network + number)} for number in range(nodes)]
    bmcs = {host["name"]: str(bmc_network + number) for number, host in enumerate(hosts)}
    login = {"username": "fence", "password_script": "/etc/quorate/ipmi-password"}
    return yaml.safe_dump(
        {
            "nodes": hosts[:CONTROLLERS],
            "remotes": [{**host, "roles": ["compute"]} for host in hosts[CONTROLLERS:]],
            "fencing": [{"name": "ipmi", "template": "ipmi", "hosts": bmcs, "parameters": login}],
            "services": {name: {} for name in ("galera", "rabbitmq", "keystone", "nova-api", "dashboard", "sentinel")},
        }
    )


def measure(nodes: int, rounds: int) -> list[Timing]:
    """Run each command *rounds* times in a new process. Raises Failed if one fails or lint objects to the CIB."""
    timings = []
    with tempfile.TemporaryDirectory(prefix="quorate-bench-") as directory:
        source, cib = Path(directory, "topology.yaml"), Path(directory, "cib.xml")
        source.write_text(topology(nodes), encoding="utf-8")
        for command, *arguments in (("generate", str(source), "-o", str(cib)), ("lint", str(cib))):
            cpu, elapsed = zip(*(_run(command, arguments) for _ in range(rounds)), strict=True)
            limit = _LIMITS[command] * max(1, nodes / NODES)
            timings.append(Timing(command, statistics.median(cpu), statistics.median(elapsed), limit))
    return timings


def problems(timings: Sequence[Timing]) -> list[str]:
    """Return a message for each command that reached its limit."""
    return [
        f"{each.command} took {each.cpu:.2f} s of CPU; the limit is {each.limit:g} s"
        for each in timings
        if each.cpu >= each.limit
    ]


def table(nodes: int, timings: Sequence[Timing]) -> Table:
    """Format the results."""
    rows = [(each.command, *(f"{value:.2f} s" for value in (each.cpu, each.limit, each.elapsed))) for each in timings]
    return Table(f"CIB for {nodes} nodes", ("Command", "CPU", "CPU limit", "Elapsed"), rows)


def _run(command: str, arguments: Sequence[str]) -> tuple[float, float]:
    argv = [sys.executable, "-c", "from quorate.cli.main import main; main()", "cib", command, *arguments]
    cpu, start = _child_cpu(), time.monotonic()
    result = subprocess.run(argv, capture_output=True, text=True, check=False)
    if result.returncode:
        raise Failed(f"quorate cib {command} failed: {result.stdout}{result.stderr}")
    return _child_cpu() - cpu, time.monotonic() - start


def _child_cpu() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime
