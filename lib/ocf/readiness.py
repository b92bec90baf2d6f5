"""The special results and the timeout of a readiness check (:meth:`quorate.lib.ocf.daemon.Daemon.check_readiness`)."""

from __future__ import annotations

from contextlib import suppress
from importlib import import_module

from quorate.lib.ocf.params import Params
from quorate.lib.rc import DEGRADED, ERR_GENERIC, OcfError
from quorate.lib.system import libraries
from quorate.lib.system.disk import DiskProbe, DiskProblem

ACTION = "readiness"
"""The value of ``ActionContext.action`` while the sentinel runs a readiness check.

The sentinel runs no readiness check while the resource is unmanaged.
"""


class Unverified(OcfError):
    """Inconclusive: the check could not act as a client, for example because its account is missing."""

    def __init__(self, reason: str) -> None:
        super().__init__(DEGRADED, reason)


class NoCredentials(Unverified):
    """The resource is configured without an account for the check, so waiting does not help."""


class LocalFault(OcfError):
    """The instance is not ready. The cause is on this node, and only a restart of the instance removes it."""

    def __init__(self, reason: str) -> None:
        super().__init__(ERR_GENERIC, reason)


def check_timeout(params: Params) -> float:
    """Return the seconds that the sentinel allows for a readiness check."""
    return params.seconds("readiness_timeout" if params.get("readiness_timeout", "") else "check_timeout")


def require_working_disk(probe: DiskProbe, timeout: float) -> None:
    """Raise OcfError(DEGRADED) if the disk refuses a write or needs *timeout* seconds."""
    try:
        probe.check(timeout)
    except DiskProblem as problem:
        raise OcfError(DEGRADED, problem.detail) from None


def require_module(name: str) -> None:
    """Import the module *name*. Raises Unverified if that fails, because restarting the service installs no library."""
    try:
        import_module(name)
    except Exception as error:
        raise Unverified(libraries.explain(error) or f"Cannot import {name}: {error}") from None


def preload(name: str) -> None:
    """Import the module *name*, unless it is "", before the deadline of a readiness check begins.

    An import error is ignored here, because the check itself reports it.
    """
    if name:
        with suppress(Unverified):
            require_module(name)
