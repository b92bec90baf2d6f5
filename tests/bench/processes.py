"""Sample the CPU time and memory of every process on a lab node."""

from __future__ import annotations

from dataclasses import dataclass

import msgspec

from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lib.errors import Failed
from quorate.lib.scripts import read_script

_SCRIPT = read_script(__name__, "sample_processes.py")


@dataclass(frozen=True)
class Process:
    """One process, identified by *pid* and *start* (clock ticks since boot).

    *own* is its CPU time and *children* that of its reaped children, in seconds. *rss* is in bytes.
    """

    pid: int
    start: int
    command: str
    argv: tuple[str, ...]
    own: float
    children: float
    rss: int


@dataclass(frozen=True)
class Sample:
    """The processes of a node at the monotonic time *at*, in seconds."""

    at: float
    processes: tuple[Process, ...]


def sample(lab: ClusterUnderTest, node: str, timeout: float = 30.0) -> Sample:
    """List the processes of *node*. Raises Failed if the node does not respond within *timeout* seconds."""
    return parse_sample(lab.exec(node, ["/usr/bin/python3", "-I", "-S", "-"], stdin=_SCRIPT, timeout=timeout).out)


def parse_sample(output: str) -> Sample:
    """Parse the output of the sampling script. Raises Failed if it is malformed."""
    try:
        return msgspec.json.decode(output, type=Sample)
    except msgspec.DecodeError as error:
        raise Failed(f"cannot parse the node's process list: {error}") from None
