"""The special results and the timeout of a readiness check (:meth:`quorate.lib.ocf.daemon.Daemon.check_readiness`)."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from importlib import import_module

from quorate.lib.ocf.agent import Context
from quorate.lib.ocf.params import Params
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import DEGRADED, ERR_GENERIC, OcfError
from quorate.lib.system import libraries
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.disk import DiskProbe, DiskProblem

ACTION = "readiness"
"""The ``Context.action`` under which the sentinel runs the checks. It runs none while a resource is unmanaged."""


class Unverified(OcfError):
    """The check could not do what a client does, for example without its account. That says nothing about clients."""

    def __init__(self, reason: str) -> None:
        super().__init__(DEGRADED, reason)


class NoCredentials(Unverified):
    """The resource is configured without an account for the check, so waiting does not help."""


class LocalFault(OcfError):
    """The instance is not ready for a cause that was found on this node, and that only its recovery removes."""

    def __init__(self, reason: str) -> None:
        super().__init__(ERR_GENERIC, reason)


def check_timeout(params: Params) -> float:
    """Return the seconds that the sentinel allows for a readiness check."""
    return params.seconds("readiness_timeout" if params.get("readiness_timeout", "") else "check_timeout")


def require_ready(context: Context, check: Callable[[Deadline], None], deadline: Deadline) -> None:
    """Run the readiness *check* for a monitor. Raises OcfError, which is DEGRADED unless a restart can help."""
    try:
        check(deadline)
    except Unverified as error:
        context.log.info(f"{context.action}: {error.reason}")
    except HealthCheckError as error:
        raise OcfError(DEGRADED, f"Not ready: {error.detail}") from None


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
    """Import the module *name*, unless it is "", before a check's time begins. The check itself reports a failure."""
    if name:
        with suppress(Unverified):
            require_module(name)
