"""Record the progress of a restore in markers on the nodes, because the data itself does not show it.

Invariant: a marker is written only after its step has finished on all nodes. So the highest step number on any node is
the restore's progress.
"""

from __future__ import annotations

import re
import time
from collections.abc import Sequence
from dataclasses import replace
from functools import partial

from quorate.admin.workstation.deploy.nodes import markers
from quorate.admin.workstation.deploy.session import Session
from quorate.admin.workstation.deploy.steps import Step
from quorate.lib.errors import Failed

_UNFINISHED = (
    "The restore is unfinished, and what it has stopped stays stopped. Run this command again, or see "
    "'If a restore is interrupted' in docs/guides/backup.md"
)


class Journal:
    """The restore of the archive with *archive_id* on the identified cluster of *session*. Methods raise Failed.

    Attributes:
        is_resumed: Whether an earlier run has prepared this archive, and has begun the outage.
        is_pending: Whether a restore of any archive has begun its outage, and has not finished.
        finished: The number of steps that earlier runs have finished.
        job_id: See :attr:`.engine.RestoreJob.id`.
    """

    def __init__(self, session: Session, archive_id: str) -> None:
        self._cluster = session.cluster
        pending = {name for facts in session.facts.values() for name in facts.pending}
        self.is_pending = markers.RESTORE in pending
        self._written = {name for name in pending if name.startswith(markers.RESTORE_STEP)}
        pattern = re.escape(markers.RESTORE_STEP) + rf"([0-9]{{8}}T[0-9]{{6}}Z-{archive_id})\.([0-9]{{1,3}})"
        matches = filter(None, (re.fullmatch(pattern, name) for name in self._written))
        progress = [(match[1], int(match[2])) for match in matches if self.is_pending]
        self.is_resumed = bool(progress)
        new_id = f"{time.strftime('%Y%m%dT%H%M%SZ', time.gmtime())}-{archive_id}"
        self.job_id, self.finished = max(progress, default=(new_id, 0))

    def forget_steps(self) -> None:
        """Remove the markers of the finished steps, so that no earlier restore is resumed."""
        markers.remove(self._cluster, self._cluster.nodes, self._written)

    def remaining(self, steps: Sequence[Step]) -> list[Step]:
        """Return the *steps* that no run has finished. Each returned step writes its marker when it finishes."""
        recording = [replace(step, apply=partial(self._apply, step, number)) for number, step in enumerate(steps, 1)]
        return recording[self.finished :]

    def _apply(self, step: Step, number: int) -> None:
        if number == 1:
            self._record(0)
        try:
            step.apply()
            self._record(number)
        except Failed as failure:
            raise Failed(f"{failure}\n{_UNFINISHED}") from None

    def _record(self, number: int) -> None:
        name = f"{markers.RESTORE_STEP}{self.job_id}.{number}"
        self._written.add(name)
        markers.add(self._cluster, self._cluster.nodes, [markers.RESTORE, name])

    def close(self) -> None:
        """Record that the restore has finished."""
        # Remove the marker RESTORE before the markers of the steps. Otherwise an interruption could leave RESTORE with
        # only the markers of the early steps, and the next run would repeat the later steps.
        markers.remove(self._cluster, self._cluster.nodes, [markers.RESTORE])
        self.forget_steps()
