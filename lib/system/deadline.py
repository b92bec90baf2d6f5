"""Deadlines derived from an action's timeout."""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator

    from quorate.lib.system.host import Clock

# Finish early by this fraction of the timeout, up to MAX_MARGIN seconds. If Pacemaker's timer expires, the action has
# failed, and the operator sees 'timed out' instead of our exit reason.
MARGIN = 0.08
MAX_MARGIN = 3.0


class Deadline:
    """A point on the monotonic clock, *length* seconds after its creation."""

    __slots__ = ("clock", "end", "length")

    def __init__(self, clock: Clock, length: float) -> None:
        self.clock = clock
        self.length = length
        self.end = clock.monotonic() + length

    @classmethod
    def of_action(cls, clock: Clock, timeout: float, spent: float = 0.0) -> Deadline:
        """Return a deadline that expires a safety margin before the action's *timeout* in seconds.

        The deadline began *spent* seconds ago. That counts for at most half of its length, so that a wrong value still
        leaves a stop time to work.
        """
        deadline = cls(clock, timeout - min(timeout * MARGIN, MAX_MARGIN))
        deadline.end -= min(spent, deadline.length / 2)
        return deadline

    def remaining(self) -> float:
        """Seconds left, never negative."""
        return max(0.0, self.end - self.clock.monotonic())

    def elapsed(self) -> float:
        """Seconds since the deadline was created, but at most its length."""
        return self.length - self.remaining()

    def passed(self) -> bool:
        return self.clock.monotonic() >= self.end

    def share(self, fraction: float) -> Deadline:
        """Return a deadline that expires after *fraction* of the remaining time."""
        return Deadline(self.clock, self.remaining() * fraction)

    def within(self, seconds: float) -> Deadline:
        """Return a deadline that expires after *seconds*, or with this one if that is earlier. See :meth:`at_most`."""
        return Deadline(self.clock, self.at_most(seconds))

    def at_most(self, seconds: float) -> float:
        """Limit *seconds* to the remaining time, but return at least 10 ms so that a socket call can be attempted."""
        return max(0.01, min(seconds, self.remaining()))

    def polls(self, interval: float) -> Iterator[None]:
        """Yield at once, then after each pause of *interval* seconds, and for the last time at the deadline.

        This is how to wait for a condition. The code after the loop handles the timeout::

            for _ in deadline.polls(0.2):
                if is_ready():
                    return
            raise OcfError(ERR_GENERIC, "The service is not ready")
        """
        yield
        while not self.passed():
            self.clock.sleep(self.at_most(interval))
            yield
