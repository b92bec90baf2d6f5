"""Compare a cluster with how it worked before a step, to decide whether that step has done harm.

A cluster need not be healthy to be changed, because the change may be its repair. So only new problems count.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Collection

from quorate.admin.node.status.model import CLUSTER, ClusterState, Report, Row, Verdict
from quorate.admin.workstation.deploy.cluster.pacemaker import Pacemaker, PermanentFailure, is_chosen
from quorate.lib.errors import Failed

TIMEOUT = 120.0
"""Seconds for a new problem of some instances to end by itself."""
COLD_START_TIMEOUT = 600.0
"""The limit in seconds after an outage, when all instances have only just started."""
HARM_TIMEOUT = 15.0
"""The limit in seconds if clients are affected: a service has no usable instance, or a proxy avoids a ready one."""
SETTLING_TIME = 5.0
"""Seconds until the checks of HAProxy and the sentinels have run with the new settings."""
_TRANSITION_TIMEOUT = 60.0
_BASELINE_ATTEMPTS = 3


def new_problems(before: Report, after: Report, proxies: Collection[str]) -> list[Row]:
    """Return the problems of each resource with fewer working instances than *before*.

    The routes of *proxies* that have become wrong are problems too.

    Instances are counted and not compared by node, because a resource may move. A resource that the change has removed
    has no row, and so no problem.
    """
    fewer = _instances(before, Verdict.OK) - _instances(after, Verdict.OK)
    fewer += _instances(before, Verdict.OK, Verdict.UNKNOWN) - _instances(after, Verdict.OK, Verdict.UNKNOWN)
    worse_proxies = _wrong_routes(after) - _wrong_routes(before)
    problems = []
    for row in after.problems:
        if row.resource != CLUSTER:
            is_new = row.resource in fewer
        elif row.pacemaker == ClusterState.MISROUTED:
            is_new = row.node in proxies and row.node in worse_proxies
        else:
            # Without quorum or without any answer, the report may have no instances to count.
            is_new = bool(fewer) and not _instances(after, Verdict.OK)
        if is_new:
            problems.append(row)
    return problems


def _instances(report: Report, *verdicts: Verdict) -> Counter[str]:
    return Counter(row.resource for row in report.rows if row.resource != CLUSTER and row.verdict in verdicts)


def _wrong_routes(report: Report) -> Counter[str]:
    return Counter(row.node for row in report.rows if row.pacemaker == ClusterState.MISROUTED)


class Baseline:
    """The cluster's status before a step. After the step, the cluster must work at least as well.

    The constructor reads the status, and raises Failed. HAProxy's routes count only on the nodes *proxies*, because the
    other nodes may not have got the change yet.
    """

    def __init__(self, pacemaker: Pacemaker, proxies: Collection[str] = ()) -> None:
        self._pacemaker = pacemaker
        self._proxies = proxies
        for _ in range(_BASELINE_ATTEMPTS):
            self._before = pacemaker.report()
            if all(row.pacemaker != ClusterState.UNKNOWN for row in self._before.rows):
                return
        raise Failed(f"the next step could not be checked, so it was not taken. {self._before.summary}")

    def require_like_peers(self, node: str, exempt: Collection[str]) -> None:
        """Raise Failed if a resource fails on *node*, which an earlier run has changed, but works on another node."""
        working = _instances(self._before, Verdict.OK)
        for row in self._before.problems:
            if row.node == node and row.resource in working and row.resource not in exempt:
                raise Failed(f"{row.label}: {row.cause}\nThat node has this change already, so no other has got it")

    def require_no_harm(self, *, is_outage: bool = False) -> None:
        """Wait until whatever worked before works again. Raises Failed after one of this module's timeouts.

        Args:
            is_outage: Wait for COLD_START_TIMEOUT instead of TIMEOUT and HARM_TIMEOUT.
        """
        began = time.monotonic()
        harmful_since: float | None = None
        last_seen: list[Row] = []

        def problems() -> list[str]:
            nonlocal harmful_since
            is_settled = self._pacemaker.settle(SETTLING_TIME)
            report = self._pacemaker.report()
            rows = new_problems(self._before, report, self._proxies)
            instances = self._pacemaker.status().instances if rows else ()
            rows = [row for row in rows if not is_chosen(row, instances)]
            harm = [
                row for row in rows if row.resource in report.unavailable or row.pacemaker == ClusterState.MISROUTED
            ]
            if not harm or is_outage:
                harmful_since = None
            elif harmful_since is None:
                harmful_since = time.monotonic()
            elif time.monotonic() - harmful_since >= HARM_TIMEOUT:
                raise PermanentFailure(f"{harm[0].label}: {harm[0].cause}")
            # Limit the wait for the transition, because a resource that was already failing can keep Pacemaker busy for
            # ever.
            has_waited = time.monotonic() - began > min(_TRANSITION_TIMEOUT, self._pacemaker.timeout / 2)
            if not (rows or is_settled or has_waited):
                return ["Pacemaker has not finished its transition"]
            # The last status gets only the remaining time, and may have timed out. Its timeout must not hide the cause
            # that an earlier status has found.
            if rows and all(row.pacemaker == ClusterState.UNKNOWN for row in rows):
                rows = [*last_seen, *rows]
            else:
                last_seen[:] = rows
            return [f"{row.label}: {row.cause}" for row in rows]

        time.sleep(SETTLING_TIME)
        timeout = COLD_START_TIMEOUT if is_outage else TIMEOUT
        self._pacemaker.wait("the services to work as before", problems, timeout)
