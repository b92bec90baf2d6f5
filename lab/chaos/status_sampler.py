"""Record what ``quorate status`` says during a run.

Frequent samples take almost half of two slow cores, at a raised priority. So unless a scenario checks the text of the
status, the status is sampled only while a client keeps failing, and ever less often once it shows a problem.
"""

from __future__ import annotations

import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from itertools import takewhile

from quorate.admin.node.status.command import collect as collect_status
from quorate.admin.workstation.progress import Progress
from quorate.lab import history
from quorate.lab.chaos.recorder import Recorder
from quorate.lab.checkers.false_green import WINDOW
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.history import OK, HistoryLog, Op
from quorate.lib.errors import with_notes

_INTERVAL = 3.0
"""Seconds from the end of one sample to the start of the next."""
_LONGEST_INTERVAL = 24.0
_POLL_INTERVAL = 0.5


def keeps_failing(ops: Sequence[Op], now: float, deadline: float) -> bool:
    """Return whether requests have been bad for WINDOW, and are still bad. *ops* are sorted by their end."""
    recent = takewhile(lambda op: op.ended > now - 3 * WINDOW, reversed(ops))
    bad = [op for op in recent if op.outcome != OK or op.seconds > deadline]
    starts = [op.began for op in bad]
    return bool(bad) and bad[0].ended > now - WINDOW / 2 and max(starts) - min(starts) >= WINDOW


@dataclass
class StatusSampler:
    """Samples while one of the *recorders* keeps failing, and all the time while *is_continuous* is set."""

    cluster: ClusterUnderTest
    log: HistoryLog
    progress: Progress
    recorders: Sequence[Recorder]
    deadline: float
    is_continuous: bool = False

    @contextmanager
    def running(self) -> Iterator[None]:
        """Sample in a thread, so that a status that hangs does not prolong the block."""
        ended = threading.Event()
        threading.Thread(target=self._run, args=(ended,), name="status", daemon=True).start()
        try:
            yield
        finally:
            ended.set()

    def _run(self, ended: threading.Event) -> None:
        interval = _INTERVAL
        while not ended.wait(_POLL_INTERVAL):
            now = self.log.now()
            if self.is_continuous or any(keeps_failing(each.ops, now, self.deadline) for each in self.recorders):
                is_ok = self._sample()
                interval = _INTERVAL if is_ok or self.is_continuous else min(2 * interval, _LONGEST_INTERVAL)
                ended.wait(interval - _POLL_INTERVAL)
            else:
                interval = _INTERVAL

    def _sample(self) -> bool:
        """Record one sample, and return whether its verdict is OK."""
        began = self.log.now()
        try:
            # Ignore capacity warnings. A warning about an old backup would look as if the status had noticed the fault.
            report = replace(collect_status(self.cluster.remote), shortages=())
        except Exception as error:
            self.log.mark(history.HARNESS_ERROR, message=f"cannot sample the status: {with_notes(error)}")
            return False
        roots = (row for row in report.problems if not row.affected_by)
        self.log.mark(
            history.STATUS,
            began=began,
            healthy=not report.verdict,
            verdict=report.verdict.name,
            summary=report.summary,
            problems=[f"{row.verdict.name}: {row.resource} on {row.node}: {row.cause}" for row in roots],
        )
        self.progress.detail(report.summary)
        return not report.verdict
