"""Terminate the processes of a service with SIGTERM, and then with SIGKILL."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from quorate.lib.ocf.supervised import STEP_SHARE, Processes
from quorate.lib.rc import ERR_GENERIC, OcfError
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.process import POLL_INTERVAL, SIGCONT, SIGKILL, SIGTERM, Process, describe

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

# Fraction of a stop's time allowed for exiting after SIGTERM. The rest is for SIGKILL and verification.
GRACEFUL_SHARE = 0.7


class Termination:
    """Ends the processes that the supervisor has left running, or does not know.

    Attributes:
        remaining: The processes that the last search has found, including helpers such as epmd.
    """

    def __init__(self, processes: Processes) -> None:
        self.remaining: list[Process] = []
        self._processes = processes
        # The pid and start time of the processes from the first search that are still alive.
        self._original: set[tuple[int, int]] | None = None

    def end_service(self, main: int, deadline: Deadline, *, kill_at: Deadline) -> None:
        """End all processes but the helpers, beginning with the pid *main*. Raises OcfError if one remains."""
        share = kill_at.remaining() / deadline.at_most(deadline.length)
        terminate(self._processes.host, lambda: self._find(helpers=False), main, deadline, share)

    def resume_helpers(self) -> None:
        """Send SIGCONT to the suspended helpers, so that they can answer whether they are in use."""
        for helper in self.remaining:
            if helper.stopped:
                self._processes.host.kill(helper.pid, SIGCONT)

    def end_helpers(self, deadline: Deadline) -> None:
        """End the helpers within a part of the remaining time. Raises OcfError if one remains."""
        terminate(self._processes.host, lambda: self._find(helpers=True), 0, deadline.share(STEP_SHARE), GRACEFUL_SHARE)

    def _find(self, *, helpers: bool) -> list[Process]:
        helper_names = self._processes.helpers
        # The service's account could keep creating processes that have the resource's name in their environment. So
        # such new processes count only up to the first search after the original processes have exited. That search
        # finds the children which they have left behind.
        accepts_new = self._original is None or bool(self._original)
        # A process stays ours while it exits, even after it has closed its files or lost its parent.
        self.remaining = self._processes.members(self.remaining, by_tag=accepts_new)
        alive = {(process.pid, process.start) for process in self.remaining if process.comm not in helper_names}
        self._original = alive if self._original is None else self._original & alive
        return [process for process in self.remaining if (process.comm in helper_names) == helpers]


def terminate(
    host: Host, find: Callable[[], list[Process]], main: int, deadline: Deadline, graceful_share: float
) -> None:
    """Terminate all processes returned by *find*, and wait until they are gone.

    SIGTERM goes to the pid *main* first, and to the others once it has exited. SIGKILL follows after the fraction
    *graceful_share* of the remaining time. Raises OcfError(ERR_GENERIC) if a process remains at the deadline.
    """
    kill_after = deadline.share(graceful_share)
    remaining = find()
    if not remaining:
        return
    targets = [p for p in remaining if p.pid == main] or remaining
    for process in targets:
        host.kill(process.pid, SIGTERM)
    for process in remaining:
        # A suspended process handles neither SIGTERM nor its parent's shutdown request until it is resumed.
        if process in targets or process.stopped:
            host.kill(process.pid, SIGCONT)
    while remaining and not kill_after.passed():
        host.clock.sleep(POLL_INTERVAL)
        remaining = find()
        if remaining and targets and all(process.pid != main for process in remaining):
            # The main process has exited. Leftovers such as epmd would otherwise keep running.
            for process in remaining:
                host.kill(process.pid, SIGTERM)
                host.kill(process.pid, SIGCONT)
            targets = []
    while remaining:
        # Search again after each round, because an exiting parent may still fork.
        for process in remaining:
            host.kill(process.pid, SIGKILL)
        host.clock.sleep(POLL_INTERVAL / 2)
        remaining = find()
        if remaining and deadline.passed():
            raise OcfError(ERR_GENERIC, f"{describe(remaining)} still running after SIGKILL")
