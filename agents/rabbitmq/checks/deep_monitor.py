"""The monitors at depth 10 (partitions, alarms, a test message) and depth 20 (also queues and configuration).

Problems are reported as OCF_DEGRADED, because a restart would not fix them. The monitor fails only if the broker
rejects ``cluster_status``, is unresponsive twice in a row without being overloaded, serves as a minority, or has lost
one of its own processes.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from enum import StrEnum
from typing import TYPE_CHECKING

from quorate.agents.rabbitmq.checks import lost_processes, partitions, tls_check
from quorate.agents.rabbitmq.checks.status_cache import StatusCache, read_links
from quorate.agents.rabbitmq.queues import policies
from quorate.agents.rabbitmq.queues.queue_check import MIN_COMMAND_TIME, OutOfTime, QueueCheck, run_check
from quorate.agents.rabbitmq.server import cluster_status, stores
from quorate.agents.rabbitmq.server.broker import Broker
from quorate.agents.rabbitmq.server.ctl import EX_TEMPFAIL, EX_UNAVAILABLE, TOOL_TIMED_OUT, ControlError
from quorate.lib.ocf.readiness import LocalFault, Unverified
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import DEGRADED, ERR_GENERIC, OcfError
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from quorate.agents.rabbitmq.server.cluster_status import Status
    from quorate.lib.ocf.supervised import Processes


class CriticalCheck(StrEnum):
    """The checks whose second failure in a row restarts the broker."""

    STATUS = "status"
    MESSAGE = "message"


# The fraction of the action's time for these checks. On an overloaded node, the checks use all of their time, and the
# agent needs seconds to start and to exit. If Pacemaker's timeout expired, it would restart a broker that serves.
TIME_SHARE = 0.85
# If a depth-20 monitor runs out of time, a depth-10 monitor repeats its checks after at least this many seconds. The
# delay is needed because both monitors first run while the node is still starting its services.
RETRY_DELAY = 30.0
NO_RETRY = "no retry"


class DeepMonitor:
    """One deep monitor. Its checks return lists of problems, worded for the exit reason.

    Args:
        processes: The broker's processes, whose load can explain a timeout.
        check_readiness: See :meth:`Daemon.check_readiness`.
    """

    def __init__(
        self,
        broker: Broker,
        *,
        processes: Processes,
        check_readiness: Callable[[Deadline], None],
    ) -> None:
        self._broker = broker
        self._processes = processes
        self._check_readiness = check_readiness
        self._host = broker.host
        self._params = broker.params
        self._depth = broker.context.depth
        self._deadline = broker.deadline()
        links = read_links(broker.host, broker.params.number("distribution_port"), broker.other_peers().values())
        self._cache = StatusCache(broker.state.status_cache, broker.host.clock, links)
        self._control = broker.control()

    def run(self) -> None:
        """Raise OcfError with DEGRADED and all problems found, or with ERR_GENERIC if the broker must restart."""
        # Probes and manual calls always query the broker.
        if self._broker.context.recurring:
            self._cache.load()
        if self._depth < 20 and (lost := lost_processes.describe(self._broker, "monitor")):
            raise OcfError(ERR_GENERIC, lost)
        status, problems = self._check_service()
        if self._depth < 20:
            problems = self._check_vhosts() + problems
        if self._params.number("tls_port"):
            problems += self._check_tls()
        if self._depth >= 20:
            problems += self._tolerate_one_timeout(self._check_cluster(status))
        elif self._broker.context.recurring and not problems:
            self._retry_unfinished(status)
        if problems:
            raise OcfError(DEGRADED, "; ".join(problems))

    # --- depth 10

    def _check_service(self) -> tuple[Status, list[str]]:
        """Return the cluster status, and the problems that affect this broker's clients."""
        cache = self._cache
        # A delivered message proves that there is no alarm, which makes the cached status sufficient.
        message_sent = bool(cache.status and self._params.text("credentials_file"))
        message_problems = self._check_message() if message_sent else []
        # No test message is sent while the resource is unmanaged.
        message_sent = message_sent and not self._broker.context.unmanaged
        if message_sent and not message_problems and (self._depth < 20 or cache.vhosts is not None):
            return cache.status, []
        cache.clear()
        status = self._query_status(message_sent=message_sent)
        partitions.fail_if_minority(self._broker, status)
        partitions.fail_if_separate(self._broker, status)
        if status.get("alarms"):
            # A blocked test message is no failure of this broker, because an alarm blocks publishers on purpose.
            self._clear_failure(CriticalCheck.MESSAGE)
        elif not message_sent:
            message_problems = self._check_message()
        problems = cluster_status.service_problems(status) + message_problems
        if not problems:
            cache.store_status(status)
        return status, problems

    def _query_status(self, *, message_sent: bool) -> Status:
        try:
            status = self._control.mapping("cluster_status")
        except ControlError as error:
            if error.status == TOOL_TIMED_OUT:
                # A timeout of the CLI tool means that the host is overloaded, which also explains a slow test message.
                # Report DEGRADED, because a failure could restart all brokers at once.
                if message_sent:
                    self._clear_failure(CriticalCheck.MESSAGE)
                raise OcfError(DEGRADED, error.reason) from None
            # With TLS, a CLI tool that gets too little CPU time exceeds the broker's 7 s limit for the handshake, and
            # an expired certificate fails the handshake on all nodes at once. A restart helps in neither case. The tool
            # does not always name the handshake as the cause, so any failure to connect counts.
            uses_tls = bool(self._params.number("tls_port"))
            if uses_tls and (error.cookie_refused or error.status == EX_UNAVAILABLE):
                raise OcfError(DEGRADED, error.reason) from None
            if error.status != EX_TEMPFAIL and not uses_tls:
                raise
            raise OcfError(DEGRADED, self._record_failure(CriticalCheck.STATUS, error.reason)) from None
        self._clear_failure(CriticalCheck.STATUS)
        return status

    def _check_message(self) -> list[str]:
        try:
            self._check_readiness(self._deadline.within(2 * self._params.seconds("check_timeout")))
        except LocalFault:
            raise
        except OcfError as error:
            # This error does not mean a hung broker: either the broker has answered, or no test message was sent.
            self._clear_failure(CriticalCheck.MESSAGE)
            is_expected = self._broker.context.unmanaged or not self._params.text("credentials_file")
            return [] if isinstance(error, Unverified) and is_expected else [error.reason]
        except HealthCheckError as error:
            return [self._record_failure(CriticalCheck.MESSAGE, error.detail)]
        self._clear_failure(CriticalCheck.MESSAGE)
        return []

    def _record_failure(self, check: CriticalCheck, detail: str) -> str:
        """Record that *check* got no proper response, and return the problem to report.

        Raises OcfError(ERR_GENERIC) on the second failure in a row at the same depth, unless the broker is overloaded.
        Failures at different depths do not add up, because both monitors may hit the same load peak.
        """
        marker = self._broker.state.unresponsive
        since = self._host.clock.time()
        failure = f"{self._depth} {check}"
        if marker.exists():
            previous, _, timestamp = marker.read().partition(" since ")
            since = float(timestamp or since)
            if previous == failure:
                cause, tolerated = self._processes.explain_timeout(since)
                detail = f"{cause}: {detail}" if cause else detail
                if not tolerated:
                    raise OcfError(ERR_GENERIC, f"{detail} (second consecutive failure)")
        marker.write(f"{failure} since {since:.3f}")
        return detail

    def _clear_failure(self, check: CriticalCheck) -> None:
        marker = self._broker.state.unresponsive
        if marker.exists() and marker.read().split()[1:2] == [check]:
            marker.remove()

    def _check_vhosts(self) -> list[str]:
        """Restart crashed virtual hosts.

        No command runs if the test message has already verified the only virtual host.
        """
        try:
            count = len(self._host.files.listdir(f"{self._broker.env().directory}/msg_stores/vhosts"))
        except OSError:
            return []
        tested = 1 if self._params.text("credentials_file") else 0
        if count <= tested or self._deadline.remaining() < 2 * MIN_COMMAND_TIME:
            return []
        return stores.restart_down_vhosts(self._broker)

    def _check_tls(self) -> list[str]:
        deadline = self._deadline.within(self._params.seconds("check_timeout"))
        try:
            tls_check.tls_handshake(self._host, self._broker.endpoint("tls_port"), deadline)
        except HealthCheckError as error:
            return [error.detail]
        return []

    # --- depth 20

    def _tolerate_one_timeout(self, problems: list[str]) -> list[str]:
        """Return *problems*, but report a timeout only if the previous recurring monitor also had a timeout.

        The first monitor runs just when a node starts all its services, and Pacemaker keeps showing what it reports.
        """
        marker = self._broker.state.unfinished
        late = [problem for problem in problems if isinstance(problem, OutOfTime)]
        if not self._broker.context.recurring:
            return problems
        if not late:
            marker.remove()
            return problems
        is_first = not marker.exists()
        try:
            marker.write(f"{self._host.clock.time():.3f}" if is_first else NO_RETRY)
        except OSError:
            # The marker cannot be written, so report the timeout now. Otherwise every timeout would be tolerated as the
            # first one.
            return problems
        if not is_first:
            return problems
        self._broker.log.warning(f"monitor: left to the next monitor: {'; '.join(late)}")
        return [problem for problem in problems if problem not in late]

    def _retry_unfinished(self, status: Status) -> None:
        """Make the repairs for which the last depth-20 monitor had no time, because its next run is minutes away.

        After an outage, a node can stay too busy for several attempts. The attempts end with the next depth-20 monitor,
        so that they add no lasting load to a slow broker. Only the depth-20 monitor reports the problems.
        """
        marker = self._broker.state.unfinished
        since = marker.read_time()
        if not since or self._host.clock.time() - since < RETRY_DELAY:
            return
        problems = self._check_cluster(status)
        if not problems:
            marker.remove()
            return
        self._broker.log.warning(f"monitor: {'; '.join(problems)}")
        if not any(isinstance(problem, OutOfTime) for problem in problems):
            with suppress(OSError):
                marker.write(NO_RETRY)

    def _check_cluster(self, status: Status) -> list[str]:
        broker = self._broker
        cache = self._cache
        queues = QueueCheck(broker, status, cache.vhosts)
        # Missing members are only logged: their own nodes report the failure, and this broker still serves.
        for message in cluster_status.missing_members(status, [broker.name_of(node) for node in broker.peers()]):
            broker.log.info(f"monitor: {message}")
        problems = self._check_runtime_state(status, queues)
        if cache.vhosts is not None and _has_finding(problems):
            if self._deadline.remaining() < 4 * MIN_COMMAND_TIME:
                cache.clear()
                return problems
            # The cached virtual hosts may be outdated. Repeat the check without them.
            cache.store_status(status)
            queues.vhosts = None
            problems = self._check_runtime_state(status, queues)
        if cache.is_configuration_checked:
            return problems
        misconfigured = self._check_configuration(status)
        if _has_finding(problems + misconfigured) or self._broker.context.unmanaged:
            cache.clear()
        elif queues.vhosts is not None:
            # Keep the partial result. Otherwise a slow node would repeat the whole check each time, and never finish.
            cache.store_full_check(queues.vhosts, is_configuration_checked=not misconfigured)
        return problems + misconfigured

    def _check_runtime_state(self, status: Status, queues: QueueCheck) -> list[str]:
        problems = cluster_status.maintenance_problems(status)
        return problems + run_check(self._deadline, "queues", queues.check_and_repair)

    def _check_configuration(self, status: Status) -> list[str]:
        """Check the settings that only an operator changes, and restore the policies."""
        broker = self._broker
        version = cluster_status.version_of(status, broker.name())
        problems = run_check(self._deadline, "policies", lambda: policies.apply(broker, version))
        if "partition_handling" in self._params.given:
            problems += run_check(self._deadline, "partition handling", self._check_partition_handling)
        return problems

    def _check_partition_handling(self) -> list[str]:
        expected = self._params.text("partition_handling")
        actual = partitions.effective_handling(self._control)
        if actual in (None, expected):
            return []
        return [f"RabbitMQ's configuration overrides partition_handling={expected} with {actual}"]


def _has_finding(problems: list[str]) -> bool:
    """Return whether any of *problems* is a real problem, and not just a check that ran out of time."""
    return not all(isinstance(problem, OutOfTime) for problem in problems)
