"""The check that the sentinel runs every second, which alternates between a request and a bare TCP connection."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorate.lib.probes.tcp import Connection, HealthCheckError
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from quorate.lib.system.host import Host


@dataclass(kw_only=True)
class LivenessCheck:
    """The state of the sentinel's checks of one instance.

    Attributes:
        full_check: Sends one request. Raises HealthCheckError.
        is_failure_urgent, full_check_every, forks_per_connection: See :class:`quorate.lib.ocf.daemon.Daemon`.
        healthy: The last full check has passed, and no check has failed since.
        needs_full_check: The next check is a full one, even if that is not due.
        count: The number of checks so far.
    """

    host: Host
    full_check: Callable[[Deadline], None]
    is_failure_urgent: Callable[[HealthCheckError], bool]
    full_check_every: int
    forks_per_connection: bool
    healthy: bool = False
    needs_full_check: bool = True
    count: int = 0

    def run(self, endpoint: tuple[str, int] | None, deadline: Deadline) -> str:
        """Run the next check of the service that listens on *endpoint*. Return an urgent failure, or ""."""
        is_due = self.needs_full_check or self.count % self.full_check_every == 0
        self.count += 1
        # After a failure or an exception, run full checks until one passes.
        self.needs_full_check = True
        try:
            if is_due or endpoint is None:
                self.full_check(deadline)
                self.healthy = True
            elif not self.forks_per_connection:
                # A successful connection does not override the result of the last full check.
                Connection(self.host, endpoint, deadline).close()
        except HealthCheckError as error:
            self.healthy = False
            if self.is_failure_urgent(error):
                return error.detail
        self.needs_full_check = False
        return ""
