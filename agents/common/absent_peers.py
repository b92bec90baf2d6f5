"""Track for how long peers have been absent after a total outage, across start attempts."""

from __future__ import annotations

from quorate.lib.ocf.declare import StateFile

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable

    from quorate.lib.system.host import Host

# The timers restart after this many seconds without a check, because a peer may have returned unnoticed.
MAX_CHECK_GAP = 300.0

ABSENT = StateFile(
    "{run}/{id}.absent",
    purpose="Since when each peer has been absent, for `absent_node_timeout`.",
    lifetime="Until the service runs.",
    if_lost="The timers start again.",
)


class AbsentPeers:
    """One timer per absent peer, kept in :data:`ABSENT`. *timeout* is in seconds; 0 never expires."""

    __slots__ = ("_host", "_path", "_timeout")

    def __init__(self, host: Host, instance: str, timeout: float) -> None:
        self._host = host
        self._path = ABSENT.path(instance)
        self._timeout = timeout

    def timed_out(self, silent: Iterable[str]) -> frozenset[str]:
        """Call :meth:`update` for the *silent* nodes (no published state) that are also not cluster members."""
        names = set(silent)
        return self.update(names - self._host.attributes.members() if names else names)

    def update(self, absent: Iterable[str], starting: Iterable[str] = ()) -> frozenset[str]:
        """Update the timers, and return the *absent* nodes whose timeout has expired.

        The timer of a *starting* node keeps running, because its start may fail. All other timers are cleared.
        """
        # Round as the file does, so that the previous check never appears to be in the future.
        now = round(self._host.clock.monotonic(), 3)
        recorded, last_check = self._read()
        if not last_check <= now <= last_check + MAX_CHECK_GAP:
            recorded = {}
        absent_now = set(absent)
        since = {name: recorded.get(name, now) for name in sorted(absent_now | (recorded.keys() & set(starting)))}
        if since or recorded:
            lines = [f"{now:.3f}", *(f"{name} {time:.3f}" for name, time in since.items())]
            self._host.files.write(self._path, "\n".join(lines).encode())
        return frozenset(name for name in absent_now if self._timeout and now - since[name] >= self._timeout)

    def _read(self) -> tuple[dict[str, float], float]:
        """Return ``{node: absent since}`` and the time of the last check, in monotonic seconds."""
        try:
            last_check, *lines = self._host.files.read(self._path).decode().splitlines()
            return {name: float(time) for name, time in (line.split() for line in lines)}, float(last_check)
        except (OSError, ValueError):
            return {}, 0.0

    def reset(self) -> None:
        """Clear all timers. Call this once the service is running."""
        self._host.files.remove(self._path)
