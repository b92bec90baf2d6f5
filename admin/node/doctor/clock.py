"""The check of time synchronisation, and of the skew between nodes."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from quorate.admin.node.doctor.model import Check, Finding, Severity
from quorate.admin.node.doctor.node import Node
from quorate.lib.system.ownership import all_processes

MAX_SKEW = 1.0
"""The tolerated clock skew in seconds. NTP achieves milliseconds, so a larger skew means that NTP is not working."""
_DAEMONS = ("chronyd", "ntpd", "ntp-daemon", "systemd-timesyn", "phc2sys")
_CONTAINER_MARKERS = ("/run/systemd/container", "/run/.containerenv", "/.dockerenv")
_FIX = "synchronise all nodes with the same NTP servers, for example with chrony, and check 'chronyc tracking'"


def _inspect(node: Node) -> Iterator[Finding]:
    # A container has no time synchronisation of its own, because it uses the clock of its host.
    in_container = any(map(node.host.files.exists, _CONTAINER_MARKERS))
    if not in_container and not any(process.comm in _DAEMONS for process in all_processes(node.host)):
        yield Finding("ntp", "no time synchronisation daemon is running", _FIX, Severity.WARNING)


def _compare(facts: Mapping[str, Any]) -> Iterator[Finding]:
    """Compare each node's clock with the median clock.

    *facts* are each node's offset from this machine's clock and the uncertainty of that offset, in seconds.
    """
    offsets = {node: offset for node, (offset, _) in facts.items()}
    reference = sorted(offsets, key=lambda node: offsets[node])[(len(offsets) - 1) // 2]
    reference_offset, reference_uncertainty = facts[reference]
    for node, (offset, uncertainty) in facts.items():
        skew = offset - reference_offset
        margin = uncertainty + reference_uncertainty
        if node == reference or abs(skew) + margin <= MAX_SKEW:
            continue
        if abs(skew) - margin > MAX_SKEW:
            message = f"the clock is {abs(skew):.1f} s {'ahead of' if skew > 0 else 'behind'} that of {reference}"
            yield Finding("skew", message, _FIX, node=node)
        else:
            message = f"the clock differs from that of {reference} by {abs(skew):.1f} s, give or take {margin:.1f} s"
            yield Finding(
                "skew", message, "run the doctor again, from a host closer to the nodes", Severity.UNKNOWN, node=node
            )


CLOCK = Check("clock", _inspect, _compare)
