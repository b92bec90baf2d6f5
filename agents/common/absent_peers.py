"""Track for how long peers have been absent after a total outage, across start attempts."""

from __future__ import annotations

from quorate.lib.ocf.daemon import RUN_DIR

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable

    from quorate.lib.system.host import Host

# Seconds without a look after which an absence is no longer known to have lasted: starts follow each other faster.
INTERRUPTED = 300.0


class AbsentPeers:
    """The absent peers of the agent's *instance*, which waits for each *patience* seconds (0: for ever)."""

    __slots__ = ("_host", "_path", "_patience")

    def __init__(self, host: Host, instance: str, patience: float) -> None:
        self._host = host
        self._path = f"{RUN_DIR}/{instance}.absent"
        self._patience = patience

    def timed_out(self, silent: Iterable[str]) -> frozenset[str]:
        """Those of the *silent* nodes that have been out of Pacemaker's cluster for as long as they are waited for."""
        names = set(silent)
        return self.waited_for(names - self._host.attributes.members() if names else names)

    def waited_for(self, absent: Iterable[str], doubtful: Iterable[str] = ()) -> frozenset[str]:
        """Those of the *absent* nodes that have been so for long enough; remembered from start to start.

        Who is *doubtful* has said something, and may come to nothing: if it was absent before, it still counts as such.
        """
        # As it is written: what was looked at just now is not in the future.
        now = round(self._host.clock.monotonic(), 3)
        begun, last = self._read()
        if not last <= now <= last + INTERRUPTED:
            begun = {}
        away = set(absent)
        since = {name: begun.get(name, now) for name in sorted(away | (begun.keys() & set(doubtful)))}
        if since or begun:
            lines = [f"{now:.3f}", *(f"{name} {time:.3f}" for name, time in since.items())]
            self._host.files.write(self._path, "\n".join(lines).encode())
        return frozenset(name for name in away if self._patience and now - since[name] >= self._patience)

    def _read(self) -> tuple[dict[str, float], float]:
        """Since when each has been absent, and when that was last looked at (s, monotonic)."""
        try:
            last, *lines = self._host.files.read(self._path).decode().splitlines()
            return {name: float(time) for name, time in (line.split() for line in lines)}, float(last)
        except (OSError, ValueError):
            return {}, 0.0

    def reset(self) -> None:
        """The service runs: whoever is away now is waited for anew after the next outage."""
        self._host.files.remove(self._path)
