"""Time the commands that need no cluster, for a usual topology and for one with ten times the nodes."""

from __future__ import annotations

import os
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
from lxml import etree

from quorate.admin.workstation.progress import Progress
from quorate.cib.scheduler.runner import steady_state
from quorate.lab import paths
from quorate.lib.errors import Failed
from tests.bench.results import Table

USUAL_NODES = 3
SIZES = (USUAL_NODES, 10 * USUAL_NODES)
COMMANDS = (
    "quorate --help",
    "quorate agent list",
    "quorate cib init",
    "quorate cib schema",
    "quorate cib generate topology.yaml",
    "quorate cib generate topology.yaml --format crm",
    "quorate cib generate changed.yaml --against cib.xml",
    "quorate cib verify topology.yaml",
    "quorate cib lint cib.xml",
    "quorate cib diff cib.xml changed.yaml",
    "quorate cib drift topology.yaml cib.xml",
    "quorate cib plan changed.yaml --against running.xml",
    "quorate cib import cib.xml",
    "quorate config render topology.yaml -o site",
    "crm configure load update cib.crm",
    "crm configure show",
)
_EXAMPLE = paths.PROJECT / "examples/vip-haproxy.yaml"
_REPEAT_FOR = 2.0
"""Seconds after which a command is not repeated again."""
_MAX_RUNS = 3
_TIMEOUT = 300


@dataclass(frozen=True)
class Cost:
    """Median seconds, including the start of Python. *cpu* has all child processes, and depends less on other load."""

    elapsed: float
    cpu: float


@dataclass(frozen=True)
class Timing:
    """The *costs* of *command* for each of :data:`SIZES`."""

    command: str
    costs: tuple[Cost, ...]


def measure(progress: Progress) -> list[Timing]:
    """Run each command at each size. Raises Failed if one of them fails."""
    with tempfile.TemporaryDirectory() as temporary:
        directories = [Path(temporary, str(nodes)) for nodes in SIZES]
        with progress.step("writing the inputs"):
            for nodes, directory in zip(SIZES, directories, strict=True):
                _write_inputs(directory, nodes)
        timings = []
        for command in COMMANDS:
            with progress.step(command):
                timings.append(Timing(command, tuple(_median(command, directory) for directory in directories)))
        return timings


def table(timings: Sequence[Timing]) -> Table:
    rows = []
    for timing in timings:
        usual, large = timing.costs
        seconds = (f"{value:.2f} s" for value in (usual.elapsed, large.elapsed, usual.cpu, large.cpu))
        rows.append((f"`{timing.command}`", *seconds, f"{large.cpu / usual.cpu:.1f}"))
    headings = (f"{kind}, {nodes} nodes" for kind in ("Elapsed", "CPU") for nodes in SIZES)
    return Table("Offline commands", ("Command", *headings, "CPU ratio"), rows)


def _write_inputs(directory: Path, nodes: int) -> None:
    """Write the example with that many *nodes*, each with its BMC and all services, and the files derived from it."""
    directory.mkdir()
    topology = yaml.safe_load(_EXAMPLE.read_text())
    topology["nodes"] = [
        {"name": f"n{number}", "address": f"192.0.2.{10 + number}", "ring1-address": f"198.51.100.{10 + number}"}
        for number in range(1, nodes + 1)
    ]
    bmcs, pdu = topology["fencing"]
    bmcs["hosts"] = {f"n[1-{nodes}]": f"198.51.100.[151-{150 + nodes}]"}
    pdu["hosts"] = {f"n[1-{nodes}]": f"[1-{nodes}]"}
    (directory / "topology.yaml").write_text(yaml.safe_dump(topology))
    topology["cluster"]["options"] = {"stonith-timeout": "90s"}
    (directory / "changed.yaml").write_text(yaml.safe_dump(topology))

    _run("quorate cib generate topology.yaml -o cib.xml", directory)
    _run("quorate cib generate topology.yaml -o cib.crm --format crm", directory)
    cib = etree.parse(directory / "cib.xml").getroot()
    (directory / "running.xml").write_text(steady_state(cib).after)
    for section in cib.xpath("configuration/*[not(self::nodes)]"):
        section.clear()
    etree.strip_elements(cib, "fencing-topology")
    (directory / "empty.xml").write_bytes(etree.tostring(cib))


def _median(command: str, directory: Path) -> Cost:
    runs: list[float] = []
    cpu_times = []
    while len(runs) < _MAX_RUNS and sum(runs) < _REPEAT_FOR:
        # crmsh works on this file instead of a cluster.
        initial = "empty.xml" if " load " in command else "cib.xml"
        (directory / "crmsh.xml").write_bytes((directory / initial).read_bytes())
        cpu_before = _childrens_cpu()
        began = time.perf_counter()
        _run(command, directory)
        runs.append(time.perf_counter() - began)
        cpu_times.append(_childrens_cpu() - cpu_before)
        if b"<primitive " not in (directory / "crmsh.xml").read_bytes():
            raise Failed(f"`{command}` has loaded no resource")
    return Cost(statistics.median(runs), statistics.median(cpu_times))


def _childrens_cpu() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def _run(command: str, directory: Path) -> None:
    argv = command.split()
    if argv[0] == "crm":
        # Otherwise crmsh refuses the agents that are not installed on this machine.
        argv.insert(1, "--force")
    environment = {
        **os.environ,
        "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}:/usr/sbin",
        "CIB_file": str(directory / "crmsh.xml"),
    }
    done = subprocess.run(
        argv,
        cwd=directory,
        env=environment,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        timeout=_TIMEOUT,
        check=False,
    )
    # Like diff(1), this command exits with 1 if it finds a difference.
    expected = 1 if " diff " in command else 0
    if done.returncode != expected:
        raise Failed(f"`{command}` exited with {done.returncode}: {(done.stderr or done.stdout).decode()[-500:]}")
