"""Inspect a node through a Remote.

The node needs only Python 3.11: the doctor's code is sent with the request, and is never written to the node's disk.

The node reads two lines of JSON, the code and the Request. Its last line of output is the Inspection as JSON.
"""

from __future__ import annotations

import json
import math
import sys
import time
from collections.abc import Callable, Mapping
from dataclasses import asdict

from quorate.admin.node.doctor.clock import CLOCK, MAX_SKEW
from quorate.admin.node.doctor.model import Finding, Inspection, Severity
from quorate.admin.node.doctor.node import TIMEOUT, Request, Source
from quorate.admin.node.doctor.resources import Resource
from quorate.lib.cluster.remote import Remote, run_checked
from quorate.lib.errors import Failed
from quorate.lib.scripts import read_script
from quorate.lib.untrusted import decode_dataclass

CLOCK_SAMPLES = 5


def pack(sources: Mapping[str, str], module: str) -> bytes:
    """Return the line that makes a node call ``serve()`` of *module*. *sources* are text files by relative path."""
    return json.dumps({"sources": dict(sources), "module": module}).encode() + b"\n"


def answer(inspect: Callable[[Request], Inspection]) -> None:
    """Run the node's side of the protocol on standard input and output."""
    message = json.loads(sys.stdin.readline())
    if message["resources"] is not None:
        message["resources"] = [Resource(**resource) for resource in message["resources"]]
    print(json.dumps(asdict(inspect(Request(**message)))), flush=True)


def inspect_remote(remote: Remote, node: str, program: bytes, request: Request, *, timeout: float) -> Inspection:
    """Run *program* as root on *node*, within *timeout* seconds. Any failure is an UNKNOWN finding.

    If the clock is checked, its offset is added to the facts.
    """
    stdin = program + json.dumps(asdict(request)).encode() + b"\n"
    try:
        result = remote.run(
            node, ("python3", "-IBSc", read_script(__name__, "run_from_memory.py")), timeout=timeout, stdin=stdin
        )
        if result.rc:
            raise Failed(result.last_line())
        inspection = _decode(result.out.strip().rpartition("\n")[2])
        if not request.checks or CLOCK.name in request.checks:
            inspection.facts[CLOCK.name] = clock_offset(remote, node)
    except (Failed, ValueError) as error:
        cause = error if isinstance(error, Failed) else "invalid response"
        fix = f"make sure that {node} is up and has Python 3.11, and that you can become root there without a prompt"
        return Inspection("", [Finding(node, f"the node was not checked: {cause}", fix, Severity.UNKNOWN, check="ssh")])
    return inspection


def _decode(line: str) -> Inspection:
    """Parse the answer of a node, which is untrusted. Raises ValueError."""
    inspection = decode_dataclass(line, Inspection)
    if inspection.source not in ("", *Source):
        raise ValueError("the source of the resources is unknown")
    # The decoder drops a finding whose severity it does not know. The node would then seem healthy.
    if len(inspection.findings) != len(json.loads(line)["findings"]):
        raise ValueError("a finding has an unknown severity")
    return inspection


def clock_offset(remote: Remote, node: str) -> tuple[float, float]:
    """Return the seconds by which the clock of *node* is ahead of ours, and the largest possible error of that.

    As in NTP, the node read its clock at some time during the round trip, so the shortest trip gives the best
    estimate. Raises Failed, or ValueError if the answer is not a time.
    """
    samples = []
    for _ in range(CLOCK_SAMPLES):
        sent = time.time()
        started = time.monotonic()
        theirs = float(run_checked(remote, node, ("date", "+%s.%N"), timeout=TIMEOUT).out)
        half_trip = (time.monotonic() - started) / 2
        if not math.isfinite(theirs):
            raise ValueError(theirs)
        samples.append((half_trip, theirs - sent - half_trip))
        if half_trip < MAX_SKEW / 20:
            break
    uncertainty, offset = min(samples)
    return offset, uncertainty
