"""The interface between an agent, which decides when a service runs, and whatever runs its processes."""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.lib.ocf.declare import Command
    from quorate.lib.system.deadline import Deadline
    from quorate.lib.system.process import Process


class Supervisor:
    """Runs the processes of one resource. The defaults suit a supervisor that keeps no state between actions.

    Methods that take a deadline raise OcfError if they fail. The agent also finds and terminates processes that the
    supervisor does not know.
    """

    def validate(self, deadline: Deadline) -> None:
        """Check that the service can be started on this host."""

    def spawn(self, command: Command, deadline: Deadline) -> int:
        """Start the service without waiting for it to be ready. Return its main pid, or 0 if it has already exited."""
        raise NotImplementedError

    def exit_status(self, pid: int, deadline: Deadline) -> int | None:
        """Return how the spawned process ended (negative for a signal), or None if that is unknown."""
        raise NotImplementedError

    def output(self, lines: int) -> list[str]:
        """Return the last *lines* of the service's stdout and stderr since :meth:`spawn`."""
        raise NotImplementedError

    def skip_output(self) -> None:
        """Make :meth:`output` omit what was written so far. Not needed if it only covers the current action."""

    def find_main(self, deadline: Deadline) -> Process | None:
        """Return the main process if the supervisor is running the service, whoever asked it to."""
        return None

    def is_active(self) -> bool:
        """Return whether the service had completed its startup when its main process was last looked up."""
        return False

    def mark_foreign(self) -> None:
        """Record that the main process belongs to another resource, so that :meth:`stop` leaves it alone."""

    def require_available(self) -> None:
        """Raise OcfError if the supervisor is running another resource's service instead of ours.

        See :meth:`mark_foreign`.
        """

    def is_idle(self) -> bool:
        """Return whether :meth:`find_main` saw nothing that :meth:`stop` would have to end or cancel."""
        return True

    def pending_start(self) -> str:
        """Describe a start that the supervisor had scheduled when :meth:`find_main` found nothing, or return ""."""
        return ""

    def may_be_starting(self, deadline: Deadline) -> bool:
        """Return whether the service has not reported that its startup is complete."""
        return False

    def processes(self) -> list[Process]:
        """Return the current processes of the service that an earlier call has found or started."""
        return []

    def is_taken_over(self) -> bool:
        """Return whether :meth:`take_over` or :meth:`spawn` is in effect, possibly from an earlier action."""
        return True

    def take_over(self, deadline: Deadline) -> None:
        """Leave restarts and the shutdown order to Pacemaker from now on, without disturbing the service."""

    def hand_back(self, deadline: Deadline) -> None:
        """Undo :meth:`take_over` for a server that keeps running although no resource uses it."""

    def prepare_stop(self, deadline: Deadline) -> Process | None:
        """Return the main process without waiting for a pending start. Call this before :meth:`stop`."""
        return None

    def stop(self, deadline: Deadline) -> None:
        """Cancel any pending start, ask the service to shut down, and wait for that. Processes may remain."""

    def clean_up(self, deadline: Deadline) -> None:
        """Forget the service after all its processes have exited."""
