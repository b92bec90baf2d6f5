"""Make Pacemaker try again after a stop has failed on this node.

A stop also fails if the node briefly lacks something, such as a free process id. Pacemaker would fence the node for
that, so a topology gives its stops ``on-fail=block`` instead. The peers evict the node if the retries do not help.
"""

from __future__ import annotations

from functools import partial
from pathlib import Path

from quorate.agents.sentinel.background import Tasks
from quorate.agents.sentinel.decide.majority import EVICT_AFTER
from quorate.agents.sentinel.decide.reports import NEVER
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.lib.ocf import Log
from quorate.lib.system.cib import LONGEST_RETRIED_STOP

AGENT = Path("/usr/lib/ocf/resource.d/quorate/sentinel")
INTERVAL = 10.0
TIMEOUT = 60.0
PERIOD = 2.0 * LONGEST_RETRIED_STOP
"""The retries fill only the first EVICT_AFTER seconds of this period, because each hides the failure from the peers."""


class StopRetries:
    """Cleans up this node's failures in the background."""

    def __init__(self, cluster: Cluster, log: Log, tasks: Tasks) -> None:
        self._cluster = cluster
        self._log = log
        self._tasks = tasks
        self._began_at = NEVER

    def retry(self, resource: str, now: float) -> None:
        """Call this for as long as the stop of *resource* is known to have failed."""
        if now - self._began_at >= PERIOD:
            self._began_at = now
        if now - self._began_at < EVICT_AFTER:
            self._tasks.start("retry a failed stop", partial(self._clean_up, resource), interval=INTERVAL)

    def may_cause_probes(self, now: float) -> bool:
        """Return whether a probe at the time *now* may result from a retry, instead of an operator's cleanup."""
        return now - self._began_at < EVICT_AFTER + TIMEOUT

    def _clean_up(self, resource: str) -> None:
        # Pacemaker takes a resource for stopped if its probe finds no agent, although the service may still run.
        if not AGENT.exists():
            raise OSError(f"{AGENT} is missing: install the package quorate-agents")
        self._log.warning(f"The stop of {resource} has failed. Cleaning up this node's failures, to try again")
        # Include the failed monitors, so that a service which has kept running is not restarted.
        # quorate-recover could wait for pending operations until the peers have evicted this node.
        self._cluster.output(["crm_resource", "--cleanup", "--node", self._cluster.known_node], TIMEOUT)
