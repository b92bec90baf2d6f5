"""What the sentinel asks the brokers while something is wrong. None of it appears in their logs."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from quorate.agents.rabbitmq.checks.alarms import AlarmWatch
from quorate.agents.rabbitmq.checks.mirrors import MirrorWatch
from quorate.agents.rabbitmq.server.broker import Broker
from quorate.lib.ocf.symptoms import Examination
from quorate.lib.probes.tcp import Connection, HealthCheckError
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.process import Process

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

# Seconds without an examination after which the broker may have paused and returned unnoticed, with empty mirrors.
MAX_GAP = 30.0


def probe_vm(host: Host, endpoint: tuple[str, int], deadline: Deadline) -> None:
    """Check that the Erlang VM at the distribution *endpoint* closes an empty connection. Raises HealthCheckError.

    The kernel accepts a connection for a hung process too, but does not close it. This is the same with TLS.
    """
    with Connection(host, endpoint, deadline) as connection:
        try:
            connection.finish_sending()
            connection.receive(1)
        except HealthCheckError as error:
            if error.timed_out:
                raise


class Examiner:
    """Examines the local *broker* repeatedly. *main_process* returns its Erlang VM."""

    def __init__(self, broker: Broker, main_process: Callable[[], Process | None]) -> None:
        self._broker = broker
        self._alarms: AlarmWatch | None = None
        self._main_process = main_process
        self._mirrors: MirrorWatch | None = None
        self._process_start: int | None = None
        self._served_at = 0.0

    def examine(self, deadline: Deadline, *, is_blocked: bool) -> Examination:
        """See :meth:`Daemon.examine`. is_blocked: An alarm of some broker blocks the readiness check."""
        broker = self._broker
        state = self._broker.state
        if not is_blocked:
            # The next alarm may be another broker's, so no answer is kept for it.
            self._alarms = None
        try:
            Connection(broker.host, broker.endpoint(), deadline).close()
        except HealthCheckError as error:
            if not error.refused:
                raise
            self._mirrors = None
            is_booting = state.is_booting() or state.background_boot.exists() or state.joining.exists()
            return Examination(is_current=False, task="is booting and restoring its replicas" if is_booting else "")
        probe_vm(broker.host, broker.endpoint("distribution_port"), deadline)
        is_current = self._is_current(deadline.remaining() / 2)
        if not is_blocked:
            return Examination(is_current=is_current)
        self._alarms = self._alarms or AlarmWatch(broker)
        symptoms = self._alarms.symptoms(deadline.remaining() / 2)
        if symptoms is None:
            return Examination(is_current=False)
        return Examination(is_current=is_current, symptoms=symptoms)

    def _is_current(self, timeout: float) -> bool:
        """Return whether the serving broker is in the majority, and lacks no message that only a leader has."""
        if self._broker.state.minority.exists():
            self._mirrors = None
            return False
        now = self._broker.host.clock.monotonic()
        process = self._main_process()
        start = process.start if process else None
        if self._mirrors is None or start != self._process_start or now - self._served_at > MAX_GAP:
            self._mirrors = MirrorWatch(self._broker)
        self._process_start = start
        self._served_at = now
        return self._mirrors.is_current(process, timeout)
