"""Make Pacemaker try again after a stop has failed on this node.

A stop also fails if the node briefly lacks something, such as a free process id. Pacemaker would fence the node for
that, so a topology gives its stops ``on-fail=block`` instead. The peers evict the node if the retries do not help.
"""

from __future__ import annotations

from functools import partial

from quorate.agents.sentinel.background import Tasks
from quorate.agents.sentinel.decide.majority import EVICT_AFTER
from quorate.agents.sentinel.decide.reports import NEVER
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.lib.system.cib import LONGEST_RETRIED_STOP

INTERVAL = 10.0
TIMEOUT = 60.0
PERIOD = 2.0 * LONGEST_RETRIED_STOP
"""The retries fill only the first EVICT_AFTER seconds of this period, because each hides the failure from the peers."""


class StopRetries:
    """Cleans up this node's failures in the background."""

    def __init__(self, cluster: Cluster, tasks: Tasks) -> None:
        self._cluster = cluster
        self._tasks = tasks
        self._began_at = NEVER

    def retry(self, now: float) -> None:
        """Call this for as long as a stop is known to have failed."""
        if now - self._began_at >= PERIOD:
            self._began_at = now
        if now - self._began_at < EVICT_AFTER:
            # Include the failed monitors, so that a service which has kept running is not restarted.
            # quorate-recover could wait for pending operations until the peers have evicted this node.
            command = ["crm_resource", "--cleanup", "--node", self._cluster.known_node]
            self._tasks.start("retry a failed stop", partial(self._cluster.output, command, TIMEOUT), interval=INTERVAL)

    def may_cause_probes(self, now: float) -> bool:
        """Return whether a probe at the time *now* may result from a retry, instead of an operator's cleanup."""
        return now - self._began_at < EVICT_AFTER + TIMEOUT
