"""The sentinel's health check: the state of the main process, followed by the agent's depth-0 check."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from quorate.lib.ocf.daemon import Daemon
from quorate.lib.ocf.params import parse_time
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.process import Process

# Seconds, for agents without a check_timeout parameter.
DEFAULT_CHECK_TIMEOUT = 5.0
# Seconds. A shorter timeout would not tell a hung service from a stall of the sentinel that is too short to notice.
MIN_CHECK_TIMEOUT = 1.0
# While the more thorough readiness check succeeds, this many of the agent's health checks are skipped in a row.
SKIPPED_WHILE_READY = 2


@dataclass(frozen=True)
class CheckResult:
    """The result of one health check.

    Attributes:
        detail: Why the check failed, or "" if there is nothing to report.
        timed_out: The check failed by reaching its deadline.
        healthy: A depth-0 monitor would succeed and have no work to do, so a health lease may be granted.
    """

    detail: str = ""
    timed_out: bool = False
    healthy: bool = False


class HealthChecker:
    """Checks the instance of *agent*. Not thread-safe. *is_ready* returns whether its last readiness check has passed.

    Each check waits for *timeout* seconds, as the agent's monitor would. After a shorter wait, a busy service would do
    the work of each check twice, and then a third time for a monitor.
    """

    def __init__(self, agent: Daemon, is_ready: Callable[[str], bool]) -> None:
        timeout = agent.params.get("check_timeout", str(DEFAULT_CHECK_TIMEOUT))
        self.timeout = max(MIN_CHECK_TIMEOUT, parse_time(timeout))
        self._agent = agent
        self._is_ready = is_ready
        self._skips = 0

    def check(self, process: Process) -> CheckResult:
        """Check the instance whose main *process* is running. Any exception is an error of the sentinel."""
        agent = self._agent
        if process.stopped:
            return CheckResult(f"{process.comm} (pid {process.pid}) is suspended by SIGSTOP or a debugger")
        if self._skips and self._is_ready(agent.context.instance):
            self._skips -= 1
            return CheckResult(healthy=True)
        self._skips = 0
        # The agent object is reused, so its original action deadline has expired.
        deadline = agent.deadline = Deadline(agent.host.clock, self.timeout)
        if detail := agent.sentinel_check(deadline):
            return CheckResult(detail, timed_out=deadline.remaining() < 0.01)
        self._skips = SKIPPED_WHILE_READY if agent.is_healthy() else 0
        return CheckResult(healthy=bool(self._skips))
