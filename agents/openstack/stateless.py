"""The base class of HTTP services and RPC daemons. It applies the rule in :mod:`.liveness`."""

# The depth-0 monitor loads this module, so expensive modules are imported where they are used.
# ruff: noqa: PLC0415

from __future__ import annotations

from quorate.lib.ocf.daemon import Daemon
from quorate.lib.ocf.declare import RUN_DIR, NodeAttribute, Parameter, StateFile
from quorate.lib.rc import DEGRADED, ERR_GENERIC, OcfError
from quorate.lib.system.process import descendants

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import TypeVar

    from quorate.lib.probes.tcp import HealthCheckError
    from quorate.lib.system.deadline import Deadline
    from quorate.lib.system.process import Process

    T = TypeVar("T")

# The share of a monitor's remaining time for one step. If Pacemaker's timeout expired, it would restart the service.
TIME_SHARE = 0.7
# Seconds for the request that shows whether a suspended worker belongs to this resource.
SUSPENDED_TIMEOUT = 0.5

UNRESPONSIVE = StateFile(
    "{run}/{id}.unresponsive",
    purpose="The service does not answer. The first line has the monotonic time at which `unresponsive_timeout` began "
    "to count, if it has. The second has the first error of an RPC daemon that has not answered since it started.",
    lifetime="Until the service answers, or the stop.",
    if_lost="The timer for `unresponsive_timeout` starts again, and the exit reason does not quote that error.",
)
UNRESPONSIVE_ATTRIBUTE = NodeAttribute(
    "quorate-{id}-unresponsive",
    purpose="The last monitor of this HTTP service or RPC daemon got no answer.",
    lifetime="Until the service answers, or the stop.",
    if_lost="The next monitor that gets no answer publishes it again.",
)


def project_parameters(project: str, config_name: str = "") -> tuple[Parameter, Parameter]:
    """Declare ``config`` and ``user``. *config_name* is the configuration file, if it is not ``PROJECT.conf``."""
    return (
        Parameter(
            "config",
            default=f"/etc/{project}/{config_name or project + '.conf'}",
            shortdesc="Service configuration",
            longdesc=f"The configuration file of {project}. The depth-10 monitor reads the service's "
            "credentials from it and from the directory of the same name with '.d' appended. It should not be "
            "world-readable.",
        ),
        Parameter("user", default=project, shortdesc="User", longdesc="The system user that the service runs as."),
    )


def unresponsive_timeout_parameter(default: str, advice: str = "") -> Parameter:
    """Declare the grace period. *advice* ends its description."""
    return Parameter(
        "unresponsive_timeout",
        "time",
        default,
        shortdesc="Time until an unresponsive service is restarted",
        longdesc="How long the service may fail to answer while a peer and its back ends work. It is reported as "
        f"degraded meanwhile. Keep this longer than the monitor's interval. {advice}".strip(),
        minimum=0,
        maximum=3600,
        reloadable=True,
    )


class StatelessService(Daemon):
    """A service whose instances do not wait for each other. A restart is never urgent while its processes run."""

    def validate_declaration(self) -> None:
        """Raise OcfError if a generic agent's parameters describe a service that must not run."""

    def _backend_problem(self, *, deep: bool) -> str:
        """Describe a database that is down, or return "". deep: Also run a query with the service's login."""
        return ""

    def sentinel_check(self, deadline: Deadline) -> str:
        if suspended := suspended_worker(descendants(self.host, self.processes.pid())):
            # In a shared Apache, the suspended worker may belong to another resource. A full health check shows whether
            # this resource is affected.
            if not self.probes_tcp_port or not self.liveness.healthy:
                return suspended
            self.liveness.needs_full_check = True
            deadline = deadline.within(SUSPENDED_TIMEOUT)
        return self.check_liveness(deadline)

    def is_failure_urgent(self, error: HealthCheckError) -> bool:
        return error.refused

    def is_healthy(self) -> bool:
        # Let the real monitor run while the instance is marked as unresponsive, because only the monitor clears that
        # mark.
        return self.is_service_healthy() and not self.host.files.exists(self._marker(UNRESPONSIVE))

    def check_deadline(self) -> Deadline:
        available = self.deadline.share(TIME_SHARE) if self.context.action == "monitor" else self.deadline
        return available.within(self.params.seconds("check_timeout"))

    def after_stop(self, *, was_running: bool) -> None:
        self._withdraw_attribute()

    def run_with_timeout(self, step: Callable[[], T]) -> T:
        """Return the result of a monitor's *step*. Raises OcfError(DEGRADED) well before Pacemaker's timeout."""
        results: list[T] = []
        timeout = max(0.05, self.deadline.remaining() * TIME_SHARE)
        try:
            self.host.call_with_timeout(lambda: results.append(step()), timeout)
        except TimeoutError as error:
            raise OcfError(DEGRADED, f"the monitor's further checks {error}") from None
        return results[0]

    def note_answer(self) -> None:
        """Record that the instance has answered, which ends the grace period before its restart.

        If this fails, the next monitor tries again.
        """

        def clear() -> None:
            self._write_unresponsive(None, "")
            self._withdraw_attribute()
            self.host.files.remove(self._marker(UNRESPONSIVE))

        if self.host.files.exists(self._marker(UNRESPONSIVE)):
            self.processes.best_effort("recording that the service answers", clear)

    def judge_unresponsive(self, problem: str, exemption: str = "", *, answers: bool = False) -> OcfError:
        """Record that a monitor got no answer, tell the peers, and return the monitor's result.

        Args:
            problem: Describes the failed check.
            exemption: Describes a back end that is already known to fail.
            answers: The service gave a server error. It is not restarted, but its peers do not count it as working.
        """
        from quorate.agents.openstack.liveness import decide

        if suspended := suspended_worker(self.processes.members()):
            return OcfError(ERR_GENERIC, suspended)
        since, start_error = self._read_unresponsive()
        peers: dict[str, bool] = {}
        try:
            peers, exemption = self.run_with_timeout(lambda: self._investigate(exemption))
        except (OcfError, OSError) as error:
            exemption = exemption or str(error)
        if answers and not exemption:
            exemption = "it answers"
        grace = self.params.seconds("unresponsive_timeout")
        decision = decide(since, self.host.clock.monotonic(), grace=grace, exemption=exemption, peers=peers)
        self._write_unresponsive(decision.since, start_error)
        reason = f"{decision.reason}; {problem}" if exemption else f"{problem}. {decision.reason}"
        return OcfError(ERR_GENERIC if decision.restart else DEGRADED, reason)

    def _investigate(self, known_problem: str) -> tuple[dict[str, bool], str]:
        """Return whether each running peer answers, and a description of a failed back end or "". Raises OcfError."""
        peers = self._exchange_with_peers()
        return peers, known_problem or self._backend_problem(deep=False) or self._outage()

    def _exchange_with_peers(self) -> dict[str, bool]:
        """Publish that this instance is unresponsive, and return whether each running peer answers. Raises OcfError."""
        from quorate.lib.system.attributes import COMMAND_TIMEOUT, ENVIRONMENT

        instance = self.context.instance
        node = self.context.node
        if not node:
            # Assume no peers, because a manual call may run without a cluster.
            return {}
        self.host.attributes.set(UNRESPONSIVE_ATTRIBUTE.name(instance), "true")
        unresponsive = self.host.attributes.all(UNRESPONSIVE_ATTRIBUTE.name(instance))
        locate = ["crm_resource", "--locate", "--quiet", "--resource", instance]
        running = self.host.run(locate, timeout=self.deadline.at_most(COMMAND_TIMEOUT), env=ENVIRONMENT)
        if running.rc:
            raise OcfError(DEGRADED, f"its peers are unknown: {running.last_line()}")
        return {peer: peer not in unresponsive for peer in running.out.split() if peer != node}

    def _outage(self) -> str:
        """Ask the sentinel whether a back end is down.

        It also detects one that accepts connections but does no work.
        """
        from quorate.lib.ocf import sentinel_client

        reply, _, agent = sentinel_client.ask(self.host, f"outage {self.name}", RUN_DIR).partition(" ")
        return f"{agent} is not ready on any node" if reply == "outage" else ""

    def _withdraw_attribute(self) -> None:
        if self.context.node:
            self.host.attributes.clear(UNRESPONSIVE_ATTRIBUTE.name(self.context.instance))

    def _read_unresponsive(self) -> tuple[float | None, str]:
        """Return the time and the start error in :data:`UNRESPONSIVE`."""
        try:
            text = self.host.files.read(self._marker(UNRESPONSIVE)).decode("utf-8", "replace")
            since, _, start_error = text.partition("\n")
            return float(since) if since else None, start_error
        except (OSError, ValueError):
            return None, ""

    def _write_unresponsive(self, since: float | None, start_error: str) -> None:
        text = f"{'' if since is None else since}\n{start_error}"
        try:
            self.host.files.write(self._marker(UNRESPONSIVE), text.encode())
        except OSError as error:
            self.log.warning(f"{self._marker(UNRESPONSIVE)} cannot be written: {error.strerror}")


def suspended_worker(workers: list[Process]) -> str:
    """Describe one of *workers* that a signal has stopped, or return "". A tracer's brief stops do not count."""
    stopped = (worker for worker in workers if worker.state == "T")
    return next((f"{worker.comm} (pid {worker.pid}) is suspended by SIGSTOP" for worker in stopped), "")
