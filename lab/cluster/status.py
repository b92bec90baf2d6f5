"""``quorate status`` for a lab, whose nodes are reached through Docker instead of ssh."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor

from quorate.admin.status.command import DEFAULT_TIMEOUT, OBSERVE
from quorate.admin.status.observe import Observation
from quorate.admin.status.report import Report, build_report
from quorate.lab.cluster.lab import Lab
from quorate.lib.errors import Failed


def status(lab: Lab) -> Report:
    """Check every node of *lab*. This takes a few seconds."""

    def observe(node: str) -> Observation:
        if node not in running:
            return Observation(node, error="the node is powered off")
        try:
            result = lab.exec(node, OBSERVE, timeout=DEFAULT_TIMEOUT, check=False)
        except Failed as failure:
            return Observation(node, error=str(failure))
        return Observation.decode(node, result.out, result.err)

    running = lab.running()
    with ThreadPoolExecutor(len(lab.nodes)) as pool:
        return build_report(list(pool.map(observe, lab.nodes)))
