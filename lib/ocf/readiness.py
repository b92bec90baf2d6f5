"""The special results of a readiness check (:meth:`quorate.lib.ocf.daemon.Daemon.check_readiness`)."""

from __future__ import annotations

from quorate.lib.rc import DEGRADED, ERR_GENERIC, OcfError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.system.disk import DiskProbe

ACTION = "readiness"
"""The ``Context.action`` under which the sentinel runs the checks. It runs none while a resource is unmanaged."""


HUNG_DISK, BROKEN_SERVICE = "disk", "service"
"""The kinds of :class:`LocalFault`. A service whose disk hangs cannot shut down, so its stop kills it at once."""


class Unverified(OcfError):
    """The check could not do what a client does, for example without its account. That says nothing about clients."""

    def __init__(self, reason: str) -> None:
        super().__init__(DEGRADED, reason)


class LocalFault(OcfError):
    """The instance is not ready for a cause that was found on this node, and that only its recovery removes."""

    def __init__(self, reason: str, kind: str) -> None:
        super().__init__(ERR_GENERIC, reason)
        self.kind = kind


def require_working_disk(probe: DiskProbe, timeout: float) -> None:
    """Raise LocalFault if the disk hangs, or OcfError(DEGRADED) if it refuses a write or needs *timeout* seconds."""
    from quorate.lib.system.disk import DiskProblem

    try:
        probe.check(timeout)
    except DiskProblem as problem:
        raise LocalFault(problem.detail, HUNG_DISK) if problem.hung else OcfError(DEGRADED, problem.detail) from None
