"""Compare a cluster with how it worked before a step, and undo the step if it has made things worse.

A cluster need not be healthy to be changed, because the change may be its repair. So only new problems count.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager

from quorate.admin.deploy.pacemaker import Hopeless, Pacemaker, is_chosen
from quorate.admin.status.model import CLUSTER, Report, Row
from quorate.lib.errors import Failed

TIMEOUT = 60.0
"""Seconds for a new problem to end by itself."""
SETTLING_TIME = 5.0
"""Seconds until the checks of HAProxy and the sentinels have run with the new settings."""


def new_problems(before: Report, after: Report) -> list[Row]:
    """Return the problems of each resource that has fewer working instances than *before*, and of each worse proxy.

    Instances are counted, because a resource may move. One that the change has removed has no row, and so no problem.
    """
    fewer = _working(before) - _working(after)
    was_working = bool(_working(before))
    had_problem = {(row.node, row.pacemaker) for row in before.problems if row.resource == CLUSTER}
    problems = []
    for row in after.problems:
        if row.resource != CLUSTER:
            is_new = row.resource in fewer
        elif row.pacemaker == "misrouted":
            # The proxies disagree with each other until all of them have the change.
            is_new = bool(row.node) and (row.node, row.pacemaker) not in had_problem
        else:
            # Without quorum or without any answer, the report may have no instances to count.
            is_new = was_working and not _working(after)
        if is_new:
            problems.append(row)
    return problems


def _working(report: Report) -> Counter[str]:
    return Counter(row.resource for row in report.rows if not row.verdict)


class Trial:
    """Reads the status of the cluster now, as the standard that it must meet after a step."""

    def __init__(self, pacemaker: Pacemaker) -> None:
        self._pacemaker = pacemaker
        self._before = pacemaker.report()

    def require_alike(self, changed: Collection[str]) -> None:
        """Raise Failed if a service fails on a node that an earlier run has *changed*, while it works on another."""
        for row in self._before.problems:
            if row.node in changed and row.resource in _working(self._before):
                raise Failed(f"{row.label}: {row.cause}\nThat node has this change already, so no other has got it")

    def require_no_harm(self, *, proxy: str = "") -> None:
        """Wait until whatever worked before works again, including the routes of the HAProxy on the node *proxy*.

        Raises Failed after TIMEOUT, or as soon as two reports in a row show no usable instance of a service.
        """
        lost: set[str] = set()

        def problems() -> list[str]:
            nonlocal lost
            report = self._pacemaker.report()
            rows = new_problems(self._before, report)
            rows = [row for row in rows if row.pacemaker != "misrouted" or row.node == proxy]
            instances = self._pacemaker.status().instances if rows else ()
            rows = [row for row in rows if not is_chosen(row, instances)]
            lost_before, lost = lost, {row.resource for row in rows}.intersection(report.unavailable)
            causes = [f"{row.label}: {row.cause}" for row in rows]
            if lost & lost_before:
                raise Hopeless(causes[0])
            return causes

        time.sleep(SETTLING_TIME)
        self._pacemaker.settle()
        self._pacemaker.wait("the services to work as before", problems, TIMEOUT)

    @contextmanager
    def undone_by(self, undo: Callable[[], None], subject: str, *, proxy: str = "") -> Iterator[None]:
        """Run the block and then :meth:`require_no_harm`. If either fails or gets Ctrl-C, call *undo*.

        Raises Failed with the cause, and with whether the change of *subject* has been undone.
        """
        try:
            yield
            self.require_no_harm(proxy=proxy)
        except KeyboardInterrupt:
            self._pacemaker.progress.note(f"Undoing the change of {subject}. Press Ctrl-C again to leave it as it is.")
            undo()
            raise
        except Failed as failure:
            try:
                undo()
            except Failed as obstacle:
                raise Failed(
                    f"{failure}\nThe change of {subject} could not be undone: {obstacle}\n"
                    "Correct the topology, and run `quorate deploy` again"
                ) from None
            raise Failed(f"{failure}\nThe change of {subject} has been undone. Correct it, and try again") from None
