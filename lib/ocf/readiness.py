"""The special results of a readiness check (:meth:`quorate.lib.ocf.daemon.Daemon.check_readiness`)."""

from __future__ import annotations

from quorate.lib.rc import DEGRADED, ERR_GENERIC, OcfError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.system.disk import DiskProbe

ACTION = "readiness"
"""The ``Context.action`` under which the sentinel runs the checks. It runs none while a resource is unmanaged."""


class Unverified(OcfError):
    """The check could not do what a client does, for example without its account. That says nothing about clients."""

    def __init__(self, reason: str) -> None:
        super().__init__(DEGRADED, reason)


class LocalFault(OcfError):
    """The instance is not ready for a cause that was found on this node, and that only its recovery removes."""

    def __init__(self, reason: str) -> None:
        super().__init__(ERR_GENERIC, reason)


def require_working_disk(probe: DiskProbe, timeout: float) -> None:
    """Raise OcfError(DEGRADED) if the disk refuses a write or needs *timeout* seconds."""
    from quorate.lib.system.disk import DiskProblem

    try:
        probe.check(timeout)
    except DiskProblem as problem:
        raise OcfError(DEGRADED, problem.detail) from None
