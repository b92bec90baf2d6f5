"""Inspect a node through a Remote. It needs only Python 3.11: the code is sent along, and never written to its disk.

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
from quorate.lib.untrusted import decode_json

CLOCK_SAMPLES = 5
_FINDING = {
    **dict.fromkeys(("subject", "message", "fix", "check"), str),
    "severity": frozenset(Severity),
}
_INSPECTION = {"source": frozenset({"", *Source}), "findings": [_FINDING], "facts": dict}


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
        reply = decode_json(result.out.strip().rpartition("\n")[2], _INSPECTION)
        findings = [Finding(**{**fields, "severity": Severity(fields["severity"])}) for fields in reply["findings"]]
        inspection = Inspection(reply["source"], findings, reply["facts"])
        if not request.checks or CLOCK.name in request.checks:
            inspection.facts[CLOCK.name] = clock_offset(remote, node)
    except (Failed, ValueError, TypeError, KeyError) as error:
        cause = error if isinstance(error, Failed) else "invalid response"
        fix = f"make sure that {node} is up and has Python 3.11, and that you can become root there without a prompt"
        return Inspection("", [Finding(node, f"the node was not checked: {cause}", fix, Severity.UNKNOWN, check="ssh")])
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
