"""Estimate the length of an outage from the times that Pacemaker has recorded on this cluster. There is no I/O here."""

from __future__ import annotations

from collections.abc import Collection
from graphlib import CycleError, TopologicalSorter

from lxml import etree

from quorate.admin.workstation.deploy.cib import objects

# The constants are in seconds. Stop times must be assumed: the CIB keeps only the last operation of a resource, which
# is the start if the resource is running.
STOP = 5.0
"""The assumed time for the stop of each resource."""
UNRECORDED_START = 20.0
"""The assumed start time of a resource that was found running, or whose history has been cleaned up."""
NEW_MEMBERSHIP = 30.0
"""The assumed time for the restart of Corosync and Pacemaker, with the election of a DC and the probes."""


def restart_seconds(cib: etree._Element, resources: Collection[str]) -> float:
    """Return how long the primitives *resources* of the live *cib* need to stop and start, or 0 if there are none.

    Resources start at the same time unless they are ordered, so this is the time of the slowest chain.
    """
    tops = objects.primitives(cib)
    own = {tops[name]: STOP + _start_seconds(cib, name) for name in resources if name in tops}
    earlier: dict[str, set[str]] = {top: set() for top in own}
    for order in cib.iterfind("configuration/constraints/rsc_order"):
        first, then = order.get("first", ""), order.get("then", "")
        if first in own and then in own and order.get("first-action") != "stop":
            earlier[then].add(first)
    finished: dict[str, float] = {}
    try:
        for top in TopologicalSorter(earlier).static_order():
            finished[top] = own[top] + max((finished[first] for first in earlier[top]), default=0)
    except CycleError:
        return sum(own.values())
    return max(finished.values(), default=0)


def _start_seconds(cib: etree._Element, resource: str) -> float:
    starts = "status//lrm_resource[@id=$id]/lrm_rsc_op[@operation='start'][@rc-code='0']/@exec-time"
    milliseconds = [int(text) for text in cib.xpath(starts, id=resource) if text.isdecimal() and len(text) < 9]
    return max(milliseconds) / 1000 if milliseconds else UNRECORDED_START
