"""The checks with which ``quorate deploy`` and ``quorate restart`` end. They change nothing."""

from __future__ import annotations

from contextlib import suppress
from functools import partial

from quorate.admin.node.status.model import Report
from quorate.admin.node.status.observation import Evidence
from quorate.admin.workstation.deploy.cluster.rollout import PEER_TIMEOUT
from quorate.admin.workstation.deploy.context import Context
from quorate.admin.workstation.deploy.session import Session
from quorate.lib.errors import Failed

_TIMEOUT = 300.0
_UNCHANGED_TIMEOUT = 60.0
"""Seconds for the status to become OK after a run that has changed nothing, and so repaired nothing."""


def verify_deployment(context: Context) -> tuple[Report, list[str]]:
    """Return the status, in which every instance is ready, and the endpoints that have answered. Raises Failed."""
    session = context.session
    pacemaker = session.pacemaker
    timeout = _TIMEOUT if context.diff.has_work else _UNCHANGED_TIMEOUT
    services = [name for name in session.site.services if context.cib.has_service(name)]
    with session.progress.step("checking the status and the endpoints"):
        # Run the full checks, because only they notice a broker without its safeguards, or a queue without replicas.
        report = pacemaker.wait_ready("the status to be OK", lambda row: True, timeout, evidence=Evidence.FULL)
        if "keystone" not in services:
            return report, []
        use_endpoints = partial(session.keystone.use_endpoints, services)
        endpoints = pacemaker.retry("the endpoints to answer", use_endpoints, timeout)
    if "dashboard" in services:
        with session.progress.step("logging in to Horizon"):
            pacemaker.retry("the page after Horizon's login to load", session.keystone.use_dashboard, timeout)
    return report, endpoints


def status_after_restart(session: Session) -> Report:
    """Wait up to PEER_TIMEOUT for the status to be OK, and return the status even if it is not OK.

    The wait lets HAProxy and the DNS aliases notice that the last restarted node is back.
    """
    with suppress(Failed):
        return session.pacemaker.wait_ready("the status to be OK", lambda row: True, PEER_TIMEOUT)
    return session.pacemaker.report()
