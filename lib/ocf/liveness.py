"""The state of the check that the sentinel runs every second: either a full request or a bare TCP connection."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(kw_only=True)
class Liveness:
    """The results of the sentinel's checks of one instance.

    Attributes:
        full_check_every: Every Nth check sends a request.
        healthy: The last full check has passed, and no check has failed since.
        needs_full_check: The next check sends a request, even if it is not the Nth.
        count: The number of checks so far.
    """

    full_check_every: int
    healthy: bool = False
    needs_full_check: bool = True
    count: int = 0

    def begin_check(self) -> bool:
        """Count a check, and return whether it must be a full check."""
        is_full = self.needs_full_check or self.count % self.full_check_every == 0
        self.count += 1
        # Assume that this check will fail. The caller clears the flag after a successful check, so a failure or an
        # exception makes the next check a full one.
        self.needs_full_check = True
        return is_full
