"""The sentinel's health check: the state of the main process, followed by the agent's depth-0 check."""

from __future__ import annotations

import traceback
from collections.abc import Callable
from dataclasses import KW_ONLY, dataclass
from typing import TYPE_CHECKING

from quorate.agents.sentinel.decide.state_machine import ProcessKey
from quorate.lib.ocf import Log
from quorate.lib.ocf.agent import ActionContext, Agent
from quorate.lib.ocf.watch_records import WatchRecord
from quorate.lib.system import process as processes
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.process import PidRecord

if TYPE_CHECKING:
    from quorate.lib.ocf.daemon import Daemon
    from quorate.lib.system.host import Host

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
        started: Seconds on the monotonic clock.
        detail: Why the check failed, or "" if there is nothing to report.
        gone: The main process has exited.
        timed_out: The check failed by reaching its deadline.
        check_timeout: Seconds that the agent's own monitor would wait for a response.
        healthy: A depth-0 monitor would succeed and have no work to do, so a health lease may be granted.
    """

    key: ProcessKey
    started: float
    detail: str
    _: KW_ONLY
    gone: bool
    timed_out: bool
    check_timeout: float
    healthy: bool = False


class HealthChecker:
    """Checks one process of one instance. Not thread-safe.

    *load* returns the agent class for an agent name. An exception from it or from the agent is logged once and
    otherwise ignored, because an error in the sentinel is not a failure of the service. *is_ready* returns whether
    an instance has passed its last readiness check.
    """

    def __init__(
        self,
        host: Host,
        log: Log,
        load: Callable[[str], type[Agent]],
        watched: WatchRecord,
        is_ready: Callable[[str], bool] = lambda _: False,
    ) -> None:
        self._is_ready = is_ready
        self._skips = 0
        self._host = host
        self._log = log
        self._load = load
        self._record = PidRecord(watched.pid, watched.start)
        self._agent: Daemon | None = None
        self._error_logged = False
        self.watched = watched
        self.check_timeout = DEFAULT_CHECK_TIMEOUT

    def check(self) -> CheckResult | None:
        """Run one check. Return None if the check itself raised an exception."""
        clock = self._host.clock
        started = clock.monotonic()
        detail = ""
        gone = False
        timed_out = False
        healthy = False
        process = processes.read_recorded_process(self._host, self._record)
        if process is None:
            gone = True
        elif process.stopped:
            detail = f"{process.comm} (pid {process.pid}) is suspended by SIGSTOP or a debugger"
        elif self._skips and self._is_ready(self.watched.instance):
            self._skips -= 1
            healthy = True
        else:
            self._skips = 0
            try:
                agent = self._load_agent()
                deadline = Deadline(clock, self.check_timeout)
                # The agent object is reused, so its original action deadline has expired.
                agent.deadline = deadline
                detail = agent.sentinel_check(deadline)
                timed_out = bool(detail) and deadline.remaining() < 0.01
                healthy = not detail and agent.is_healthy()
                self._skips = SKIPPED_WHILE_READY if healthy else 0
            except Exception as error:
                self._log_once(error)
                return None
        return CheckResult(
            ProcessKey.of(self.watched),
            started,
            detail,
            gone=gone,
            timed_out=timed_out,
            check_timeout=self.check_timeout,
            healthy=healthy,
        )

    def _load_agent(self) -> Daemon:
        if self._agent is None:
            agent_class = self._load(self.watched.agent)
            context = ActionContext(
                self._host,
                self._log,
                instance=self.watched.instance,
                action="monitor",
                timeout=agent_class.action_timeout("monitor", 0),
            )
            agent = agent_class.create(context, self.watched.parameters)
            if any(parameter.name == "check_timeout" for parameter in agent_class.parameters):
                self.check_timeout = max(MIN_CHECK_TIMEOUT, agent.params.seconds("check_timeout"))
            self._agent = agent  # type: ignore[assignment]
        assert self._agent is not None
        return self._agent

    def _log_once(self, error: Exception) -> None:
        if not self._error_logged:
            self._error_logged = True
            frame = traceback.extract_tb(error.__traceback__)[-1]
            self._log.error(
                f"{self.watched.instance}: cannot run health checks, watching only the process: "
                f"{type(error).__name__}: {error} ({frame.filename}:{frame.lineno})"
            )
