"""The local member of a database or broker cluster, and its report to the other sentinels."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import replace

from quorate.agents.common.clustered import Clustered
from quorate.agents.common.engine import Confirmation, Engine
from quorate.agents.sentinel.background import Tasks
from quorate.agents.sentinel.decide.reports import NEVER, Member
from quorate.agents.sentinel.decide.rule import CUT_OFF_AFTER
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import OcfError
from quorate.lib.system.deadline import Deadline

CONFIRMATION_LIFETIME = 4.0
"""Seconds for which a confirmation is valid, counted from the start of the query."""
TASK_LIFETIME = 3 * CONFIRMATION_LIFETIME
"""Seconds for which a task is reported without a new answer. A busy server answers slowly, and is asked less often."""
CONFIRMATION_INTERVAL = 0.9
KILL_TIMEOUT = 10.0
PEAK_LIFETIME = 300.0
"""Seconds for which a member still reports clients that have left, because it is busiest just after they have."""
CATCH_UP_SHARE = 0.5
"""After a task, a member is excused for this share of the task's length, up to its engine's limit."""


class LocalMember:
    """The local database or broker that *agent* manages, as a member of its cluster.

    No other object may use the same *agent*. Any thread may call *on_change*.

    Attributes:
        engine: None until :meth:`refresh` has loaded it, and if the agent has none.
    """

    def __init__(self, agent: Clustered, on_change: Callable[[], None]) -> None:
        self.agent = agent
        self.engine: Engine | None = None
        self._on_change = on_change
        self._since = time.monotonic()
        self._tasks = Tasks(agent.log)
        self._test_queue = ""
        self._most_clients, self._most_clients_at = 0, NEVER
        self._confirmation: tuple[float, Confirmation | None] = (NEVER, None)
        self._confirm_at = NEVER
        self._task = ""
        self._task_began_at = self._task_seen_at = self._excused_until = NEVER

    def refresh(self) -> None:
        """Load the agent's engine, and read the name of the test queue.

        This can block, so it is called from the thread of the readiness check.
        """
        try:
            self.engine = self.engine or self.agent.engine()
        except OcfError:
            # Ignore the error here, because the readiness check reports the same missing library or wrong parameter.
            return
        self._test_queue = self.engine.test_queue() if self.engine else ""

    def report(self, now: float) -> Member | None:
        """Return the member's report for the peers at the time *now*."""
        if self.engine is None:
            return None
        clients = self.engine.clients()
        if clients >= self._most_clients or now - self._most_clients_at > PEAK_LIFETIME:
            self._most_clients, self._most_clients_at = clients, now
        return Member(
            nodes=self.engine.nodes,
            since=self._since,
            client_service=self.engine.client_service,
            test_queue=self._test_queue,
            clients=self._most_clients,
            confirmation=self._valid_confirmation(now),
        )

    def confirm(self, now: float, *, is_needed: bool, waited: float) -> None:
        """Ask the server for its state in the background, if that *is_needed* for a decision and is due.

        Also look for a shared task once the node's own work has *waited* for long. The last member to finish such a
        task is suspected as soon as the others have finished, and its excuse must be known by then.
        """
        may_run_task = self.engine and self.engine.has_shared_tasks and waited >= CUT_OFF_AFTER
        if (is_needed or may_run_task) and now >= self._confirm_at:
            self._tasks.start(f"confirm the data of {self.agent.context.instance}", self._confirm)

    def kill(self) -> None:
        """Kill the server, and close its sockets."""
        self.agent.deadline = Deadline(time, KILL_TIMEOUT)
        self.agent.processes.cut_off()

    def _valid_confirmation(self, now: float) -> Confirmation | None:
        asked_at, confirmation = self._confirmation
        if now - asked_at <= CONFIRMATION_LIFETIME:
            return confirmation
        return Confirmation(is_current=False, task=self._task) if now - self._task_seen_at <= TASK_LIFETIME else None

    def _confirm(self) -> None:
        assert self.engine
        asked_at = time.monotonic()
        self.agent.deadline = Deadline(time, CONFIRMATION_LIFETIME)
        try:
            self._confirmation = (asked_at, self._with_last_task(self.engine.confirm(self.agent.deadline), asked_at))
        except (HealthCheckError, OcfError):
            self._confirmation = (NEVER, None)
        finally:
            # After a slow answer, pause for as long as the answer took, so that the queries do not overload the server.
            self._confirm_at = asked_at + max(CONFIRMATION_INTERVAL, 2 * (time.monotonic() - asked_at))
        self._on_change()

    def _with_last_task(self, confirmation: Confirmation, now: float) -> Confirmation:
        """Keep reporting a task that has just ended, because the member needs time to catch up with its peers."""
        assert self.engine
        length = self._task_seen_at - self._task_began_at if self._task_seen_at > NEVER else 0.0
        catch_up = max(CUT_OFF_AFTER, min(CATCH_UP_SHARE * length, self.engine.longest_catch_up))
        had_task = now - self._task_seen_at <= max(TASK_LIFETIME, catch_up)
        if confirmation.task:
            if not had_task:
                self._task_began_at = now
            self._task, self._task_seen_at = confirmation.task, now
            return confirmation
        # Count from the first answer without the task, because a slow member is asked less often.
        if had_task:
            self._excused_until, self._task_seen_at = now + catch_up, NEVER
        return replace(confirmation, task=self._task) if now < self._excused_until else confirmation
