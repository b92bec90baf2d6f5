"""Return the lab to a clean state between scenarios, recreating it if necessary."""

from __future__ import annotations

from collections.abc import Callable

import docker.errors

from quorate.lab.audits import runner
from quorate.lab.checkers.base import INVALID
from quorate.lab.cluster import health, provision
from quorate.lab.cluster.lab import Lab
from quorate.lab.progress import Progress
from quorate.lab.services import service
from quorate.lab.workloads.queue import delete_old_queues
from quorate.lib.errors import Failed

FRESH = 60.0
"""Seconds in which what is passing in a lab that was just made may pass."""


def unsettled(lab: Lab) -> str:
    """Why *lab* does not serve although past failures were forgotten and it had its time; empty when it does."""
    try:
        lab.cleanup()
        health.wait_serving(lab, health.PATIENCE)
    except (Failed, OSError, docker.errors.DockerException) as failure:
        return (str(failure) or type(failure).__name__).splitlines()[0]
    return ""


def findings(lab: Lab, cib_before: str = "", patience: float = runner.PATIENCE) -> dict[str, str]:
    """What audits find in *lab* and time does not mend, such as tables that differ: their names, and what they saw.

    With *cib_before* also a configuration that is not that CIB's. What an audit cannot look at is no finding: a lab
    made anew would not show it either.
    """
    found = runner.audit(lab, cib_before, patience)
    return {one.name: one.detail for one in found if one.value == INVALID}


def reset_brokers(lab: Lab, *, users: bool = True) -> None:
    """The brokers as a run expects them: without the queues of runs that are over, and with the services' user.

    A queue that stayed would expire, perhaps in a later run's fault: RabbitMQ deletes none at one stroke, and what a
    power cut leaves of a half deleted quorum queue is listed for ever and answers nobody.
    """
    if service("rabbitmq").clone in lab.clones():
        delete_old_queues(lab)
        if users:
            provision.amqp_user(lab, lab.nodes[0])


class LabRestorer:
    """Sees to it that a scenario gets a lab that is whole: the one that is there, or one made anew by *mend*."""

    def __init__(self, lab: Lab, mend: Callable[[], None] | None = None, progress: Progress | None = None) -> None:
        self._lab = lab
        self._mend = mend
        self._progress = progress or Progress()
        self._usual: frozenset[str] = frozenset()

    def restore(self, cib_before: str = "", *, audited: bool = False) -> str:
        """Make the lab serve and have the audits find nothing; why it had to be made anew, empty when it had not.

        Former runs' queues go first. The audits are not asked when they have found nothing since the last fault
        (*audited*). Else a user that the brokers have lost comes back before: that is in those runs' reports, and
        mended in seconds. Raises :class:`Failed` when the lab is not whole and nothing can make it anew.
        """
        with self._progress.step("seeing that the lab is whole"):
            why = unsettled(self._lab)
            if not why:
                reset_brokers(self._lab, users=not audited)
                why = "" if audited else self._found(cib_before)
        if why:
            self._anew(why)
        return why

    def settle(self) -> None:
        """Make the lab serve, whatever the audits find: that stays there to be looked at. Raises as :meth:`restore`."""
        if why := unsettled(self._lab):
            self._anew(why)

    def _found(self, cib_before: str) -> str:
        found = findings(self._lab, cib_before)
        return "; ".join(f"{name}: {seen}" for name, seen in found.items() if name not in self._usual)

    def _anew(self, why: str) -> None:
        if self._mend is None:
            raise Failed(f"the lab {self._lab.name!r} is not whole: {why}")
        with self._progress.step(f"making the lab anew: {why}"):
            self._mend()
            # What is found in a lab that was just made is how labs are here: making it again would not help.
            self._usual = frozenset(findings(self._lab, patience=FRESH))
