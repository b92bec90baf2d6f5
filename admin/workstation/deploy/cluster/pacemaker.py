"""Control Pacemaker during a change: load configurations, stop instances for a time, and wait for readiness."""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import partial
from typing import TypeVar

from lxml import etree
from lxml.builder import E

from quorate.admin.node.status.command import collect
from quorate.admin.node.status.model import Report, Row, Verdict
from quorate.admin.node.status.observation import Evidence
from quorate.admin.workstation.cluster import Cluster
from quorate.admin.workstation.cluster_health import membership_problems
from quorate.admin.workstation.deploy.cib import objects
from quorate.admin.workstation.deploy.cib.objects import HOLD
from quorate.admin.workstation.progress import Progress
from quorate.agents.common.bans import BANNED
from quorate.cib.canonical.normalize import configuration as configuration_of
from quorate.cib.canonical.normalize import normalize
from quorate.cib.plan import push
from quorate.cib.plan.errors import StalePlan
from quorate.cib.plan.history_workarounds import delete_probe_records, probe_records
from quorate.cib.scheduler.runner import parse
from quorate.lib.cluster.crm_mon import ACTIVE_ROLES, INFINITY, ClusterStatus, Failure, Instance
from quorate.lib.cluster.gateway import Gateway
from quorate.lib.cluster.parallel import call_each
from quorate.lib.cluster.status_codes import Code
from quorate.lib.errors import Failed
from quorate.lib.rc import ERR_CONFIGURED
from quorate.lib.system.deadline import Deadline

_HOLD_LIFETIME = 20 * 60
# A long wait polls less often. That makes the wait at most 10% longer.
_POLL_INTERVAL = 1.0
_LONG_POLL_INTERVAL = 4.0
# Seconds for one status. The status runs its checks one after another only if it has enough time. Otherwise they run
# together, overload a small node, and time out.
_STATUS_TIMEOUT = 180
_SHORTEST_STATUS_TIMEOUT = 20
_SETTLE_TIMEOUT = 60.0
_LOAD_ATTEMPTS = 5
_CLEANUP_ROUNDS = 3
_CHOSEN = (
    Code.FENCING_DISABLED,
    Code.FENCE_DEVICE_FAILS,
    Code.QUEUES_UNREPLICATED,
    Code.STRANDED,
    Code.NOT_STEERED,
    Code.NO_CREDENTIALS,
)
"""The causes that waiting cannot resolve. A dead BMC must not prevent the replacement of its node."""
_Result = TypeVar("_Result")


class _NotYet(Failed):
    """Raised inside a wait while its condition does not hold yet. *problems* are the reasons."""

    def __init__(self, problems: Sequence[str]) -> None:
        super().__init__(problems[0])
        self.problems = problems


class PermanentFailure(Failed):
    """A failure that ends a wait at once. After any other Failed, the wait continues."""


@dataclass(frozen=True)
class LiveState:
    """The *cib* and the *status* of a running cluster at one time."""

    cib: etree._Element
    status: ClusterStatus


class Pacemaker:
    """The Pacemaker of *cluster*, of which only some nodes may be running. Each wait lasts at most *timeout* seconds.

    Resources are given as the ids of primitives. Every method raises Failed.
    """

    def __init__(self, cluster: Cluster, progress: Progress, timeout: float) -> None:
        self.cluster = cluster
        self.progress = progress
        self.timeout = timeout
        self._waiting = threading.local()

    def gateway(self) -> Gateway:
        """Return an online node on which to run Pacemaker's commands.

        This waits for such a node, because all nodes may still be joining just after the election of a DC.
        """
        nodes: list[str] = []

        def problems() -> list[str]:
            online = {node.name for node in self.status().nodes if node.online and not node.pending}
            nodes[:] = [node for node in self.cluster.nodes if node in online]
            return [] if nodes else [f"no node of {self.cluster} is online; see crm_mon"]

        self.wait("a node to join", problems, 60)
        return Gateway(self.cluster.remote, nodes[0])

    def status(self) -> ClusterStatus:
        """Return the status, waiting for the end of a DC election."""
        statuses: list[ClusterStatus] = []

        def problems() -> list[str]:
            statuses[:] = [self.cluster.health(timeout=30)]
            return [] if statuses[0].dc else ["no DC"]

        self.wait("Pacemaker to elect a DC", problems, 120)
        return statuses[0]

    def run(self, *argv: str) -> str:
        """Run a command on a node that is online, and return its output."""
        return self.cluster.exec(self.gateway().node, argv, timeout=240).out

    def cib(self) -> etree._Element:
        """Return the live CIB."""
        return parse(self.run("cibadmin", "--query"))

    def live_state(self) -> LiveState:
        """Return the live CIB and the status."""
        return LiveState(self.cib(), self.status())

    def forget(self, node: str) -> None:
        """Remove *node*, which has left Corosync, from the CIB and from the caches of Pacemaker's daemons."""

        # In Pacemaker 2.0.5 to 2.1.6, crm_node does not wait for the controller, and a busy one misses the request.
        # It then puts the node back into the CIB when another joins. https://github.com/ClusterLabs/pacemaker/pull/3171
        def problems() -> list[str]:
            self.run("crm_node", "--force", "--remove", node)
            cached = [line.split()[1:2] for line in self.run("crm_node", "--list").splitlines()]
            advice = f"repeat 'crm_node --force --remove {node}' until 'crm_node --list' no longer shows it"
            return [advice] if [node] in cached else []

        self.wait(f"Pacemaker to forget {node}", problems)

    def hosts_of(self, service: str) -> list[str]:
        """Return the nodes on which *service*, the name of an agent, has started. Waits until there is one."""
        resource = objects.primitive_of(self.cib(), service)
        hosts: list[str] = []

        def problems() -> list[str]:
            started = {
                instance.node
                for instance in self.status().instances
                if instance.resource == resource and instance.healthy
            }
            hosts[:] = [node for node in self.cluster.nodes if node in started]
            return [] if hosts else [f"{service} runs on no node"]

        self.wait(f"{service} to start", problems)
        return hosts

    def load(self, change: Callable[[etree._Element], etree._Element]) -> None:
        """Replace the configuration with the result of ``change(live CIB)``, in one atomic step."""
        for attempt in range(1, _LOAD_ATTEMPTS + 1):
            gateway = self.gateway()
            live = parse(self.cluster.exec(gateway.node, ["cibadmin", "--query"]).out)
            target = change(live)
            if normalize(target) == normalize(live):
                return
            delete_probe_records(gateway, live)
            section = etree.tostring(configuration_of(target), encoding="unicode", with_tail=False)
            try:
                return push.load(gateway, live, section, target.get("validate-with", ""))
            except StalePlan:
                # Retry the load, because Pacemaker itself changes the configuration when a node joins.
                if attempt == _LOAD_ATTEMPTS:
                    raise

    def hold(self, resources: Collection[str], node: str = "") -> None:
        """Stop *resources* on *node*, or everywhere, and keep them stopped until :meth:`release`."""
        tops = objects.primitives(self.cib())
        end = datetime.fromtimestamp(self.clock() + _HOLD_LIFETIME, UTC).strftime("%Y-%m-%d %H:%M:%SZ")
        rule = E.rule(
            E.date_expression(id=f"{HOLD}-end", operation="lt", end=end), id=f"{HOLD}-rule", score="-INFINITY"
        )
        if node:
            rule.append(E.expression(id=f"{HOLD}-node", attribute="#uname", operation="eq", value=node))
        references = (E.resource_ref(id=top) for top in sorted({tops[resource] for resource in resources}))
        constraint = E.rsc_location(E.resource_set(*references, id=f"{HOLD}-set"), rule, id=HOLD)

        def change(live: etree._Element) -> etree._Element:
            target = objects.without_hold(live)
            target.xpath("configuration/constraints")[0].append(constraint)
            return target

        self.load(change)
        self.wait(f"{', '.join(sorted(resources))} to stop", lambda: self._active(resources, node))

    def ban(self, constraint: str, resources: Collection[str]) -> None:
        """Stop *resources* on all nodes with a constraint that has the id *constraint*, and wait until they stop.

        Unlike the constraint of :meth:`hold`, this constraint does not expire. If *resources* is empty, the constraint
        is removed.
        """
        self.load(lambda live: objects.with_ban(live, constraint, resources))
        self.wait(f"{', '.join(sorted(resources))} to stop", lambda: self._active(resources, ""))

    def clock(self) -> int:
        """Return the time on the nodes, in seconds since 1970. The workstation's clock may differ."""
        answer = self.run("date", "+%s").strip()
        if not answer.isdecimal() or len(answer) > 11:
            raise Failed(f"a node has sent the invalid time {answer[:40]!r}")
        return int(answer)

    def _active(self, resources: Collection[str], node: str) -> list[str]:
        instances = [
            instance for instance in self.status().instances if instance.resource in resources and _is_active(instance)
        ]
        return [_state(instance) for instance in instances if node in ("", instance.node)]

    def wait_vacated(self, node: str) -> None:
        """Wait until no resource is active on *node*."""

        def problems() -> list[str]:
            instances = self.status().instances
            return [_state(instance) for instance in instances if instance.node == node and _is_active(instance)]

        self.wait(f"the resources to leave {node}", problems)

    def release(self) -> None:
        """Let the instances start again that :meth:`hold` has stopped, in this run or in an interrupted one."""
        self.load(objects.without_hold)

    def forget_failures(self, resources: Collection[str], node: str) -> None:
        """Erase the history of the stopped *resources* that have failed on *node*.

        A failure could block their start.
        """

        def failed() -> set[str]:
            status = self.status()
            failed_resources = {failure.resource for failure in status.failures if failure.node == node}
            failed_resources |= {fail_count.resource for fail_count in status.fail_counts if fail_count.node == node}
            return failed_resources.intersection(resources)

        probed = {resource for resource, where in probe_records(self.cib()) if where == node}
        for resource in sorted(failed() | probed.intersection(resources)):
            self.run("crm_resource", "--refresh", "--resource", resource, "--node", node)
        self.wait("the failures to be cleared", lambda: sorted(failed()))

    def clean_up(self) -> None:
        """Erase the failures, so that Pacemaker retries the starts that it has given up. Banned members stay banned."""
        command = ("quorate-recover", "--cleanup", f"--timeout={math.ceil(min(150, self.timeout))}")
        status = self.status()
        sick = _sick_members(status)
        if not sick:
            self.run(*command)
            return
        places = {(failure.resource, failure.node) for failure in status.failures}
        places |= {(fail_count.resource, fail_count.node) for fail_count in status.fail_counts}
        for resource, node in sorted(places - sick):
            self.run(*command, "--node", node, resource)

    def retry_failed_starts(self) -> None:
        """After a rollback, let Pacemaker try again the starts that have failed."""
        # Wait for the transition first, because a start with the bad parameters may still be running.
        self.settle()
        if starts_to_retry(self.status(), attempts=1):
            self.clean_up()

    def settle(self, timeout: float = _SETTLE_TIMEOUT) -> bool:
        """Give Pacemaker *timeout* seconds to finish its transition, and return whether it has."""
        try:
            self.cluster.settle(min(timeout, self.timeout))
        except Failed:
            return False
        return True

    def clear_failures(self) -> None:
        """Wait until every instance is ready, and erase the failures that were recorded while their peers were down."""
        # Repeat the cleanup: it restarts the monitors, and on a busy node a monitor can report a warning again.
        for remaining in range(_CLEANUP_ROUNDS, -1, -1):
            # Wait for the end of the transition, by which time the restarted monitors have delivered their first
            # results.
            self.settle()
            self.wait_ready("the cluster to be ready", lambda row: True)
            failures = self.status().failures
            if not failures:
                return
            if remaining:
                self.clean_up()
        self.progress.note(f"warning: every instance is ready, but crm_mon keeps reporting {failures[0]}")

    def wait_online(self, nodes: Iterable[str]) -> None:
        """Wait until *nodes* are members that can run resources."""
        self.wait("the nodes to join", lambda: membership_problems(self.cluster.health(timeout=30), nodes))

    def wait_started(self, resources: Collection[str], node: str = "", attempts: int = 0) -> None:
        """Wait until Pacemaker has started *resources* on *node*, or everywhere.

        Raises PermanentFailure, with the agent's reason, once the start of an instance has failed *attempts* times.
        By default that is half of its migration-threshold, which is high for the agents of Galera and RabbitMQ, because
        they fail a start on purpose while they wait for a peer. One failure is enough if Pacemaker will not retry.
        """

        def problems() -> list[str]:
            status = self.status()
            instances = [
                instance for instance in status.instances if instance.resource in resources and not instance.disabled
            ]
            # crm_mon shows no node for a stopped instance. So wait for that instance unless *node* already has one.
            here = {instance.resource for instance in instances if node and instance.node == node}
            waiting = [
                instance
                for instance in instances
                if not has_started(instance)
                and (node in ("", instance.node) or (not instance.node and instance.resource not in here))
            ]
            for failure in failed_starts(status, attempts):
                if failure.resource in {instance.resource for instance in waiting} and node in ("", failure.node):
                    raise PermanentFailure(
                        f"{failure.resource} does not start on {failure.node}: {failure.reason or failure}"
                    )
            if waiting:
                self._require_no_standby(status)
            unknown = set(resources) - {instance.resource for instance in status.instances}
            return [*map(_state, waiting), *(f"{name} is not configured" for name in sorted(unknown))]

        self.wait(f"the services to start{f' on {node}' if node else ''}", problems)

    def report(self, timeout: int = _STATUS_TIMEOUT, evidence: Evidence = Evidence.FRESH) -> Report:
        """Return the status within *timeout* seconds. By default, no readiness result predates this call."""
        timeout = min(timeout, max(_SHORTEST_STATUS_TIMEOUT, math.ceil(self._remaining())))
        return collect(self.cluster.remote, None, timeout, evidence)

    def wait_node_ready(self, node: str, resources: Collection[str], timeout: float = 0) -> None:
        """Wait until the instances of *resources* on *node* are ready for clients."""
        self.wait_ready(f"{node} to be ready", lambda row: row.resource in resources and row.node == node, timeout)

    def wait_ready(
        self,
        what: str,
        matters: Callable[[Row], bool],
        timeout: float = 0,
        *,
        is_exempt: Callable[[Row], bool] = lambda row: False,
        evidence: Evidence = Evidence.FRESH,
    ) -> Report:
        """Wait until every status row for which ``matters(row)`` is true is OK, and return that status.

        A row is ignored if its problem follows from the operator's choices, such as a topology without a sentinel. A
        whole resource is ignored if ``is_exempt(row)`` is true for one of its failing instances.
        """
        # Give each status at most half of a short wait, such as the wait before a node stops. One hung check must not
        # use all of that time, or let the other results become outdated.
        limit = min(_STATUS_TIMEOUT, math.ceil(timeout / 2)) if timeout else _STATUS_TIMEOUT

        def ready_report() -> Report:
            report = self.report(limit, evidence)
            # A degraded instance may serve its clients and still be unfit to replace a peer that is about to stop.
            reported = [replace(row, resource=row.concerns or row.resource) for row in report.problems]
            failing = (row for row in report.problems if row.verdict in (Verdict.WARNING, Verdict.CRITICAL))
            exempt = {row.resource for row in failing if is_exempt(row)}
            rows = [row for row in reported if matters(row) and row.resource not in exempt]
            if not rows:
                return report
            status = self.status()
            self._require_no_standby(status)
            if problems := [f"{row.label}: {row.cause}" for row in rows if not is_chosen(row, status.instances)]:
                raise _NotYet(problems)
            return report

        return self.retry(what, ready_report, timeout)

    def _require_no_standby(self, status: ClusterStatus) -> None:
        for node in status.nodes:
            if node.standby and node.name in self.cluster.nodes:
                raise PermanentFailure(f"{node.name} is in standby. End that with: crm node online {node.name}")

    def wait(self, what: str, problems: Callable[[], Sequence[str]], timeout: float = 0) -> None:
        """Wait for *what* until ``problems()`` returns nothing. If ``problems()`` raises Failed, keep waiting.

        A *timeout* in seconds can only shorten the wait.
        """

        def require_no_problems() -> None:
            if found := problems():
                raise _NotYet(found)

        self.retry(what, require_no_problems, timeout)

    def retry(self, what: str, action: Callable[[], _Result], timeout: float = 0) -> _Result:
        """Repeat *action* until it does not raise Failed, and return its result. See :meth:`wait`."""
        seconds = min(timeout or self.timeout, self._remaining())
        outer = getattr(self._waiting, "deadline", math.inf)
        self._waiting.deadline = time.monotonic() + seconds
        try:
            return self._poll(what, action, seconds)
        finally:
            self._waiting.deadline = outer

    def retry_on_each(self, nodes: Iterable[str], what: str, action: Callable[[str], None]) -> None:
        """Like :meth:`retry`, but for all *nodes* at the same time, so that a fenced node delays no other node."""
        call_each(lambda node: self.retry(f"{node} {what}", partial(action, node)), nodes)

    def _remaining(self) -> float:
        """Return the seconds for a wait that begins now. A nested wait inherits the outer deadline."""
        deadline: float = getattr(self._waiting, "deadline", math.inf)
        return max(0.0, min(self.timeout, deadline - time.monotonic()))

    def _poll(self, what: str, action: Callable[[], _Result], seconds: float) -> _Result:
        deadline = Deadline(time, seconds)
        has_waited = False
        pause = 0.0
        for _ in deadline.polls(_POLL_INTERVAL):
            if pause > _POLL_INTERVAL:
                time.sleep(deadline.at_most(pause - _POLL_INTERVAL))
            asked = time.monotonic()
            try:
                result = action()
            except PermanentFailure:
                raise
            except Failed as failure:
                remaining = failure.problems if isinstance(failure, _NotYet) else [str(failure)]
            else:
                if has_waited:
                    self.progress.detail("")
                return result
            has_waited = True
            self.progress.detail(f"waiting for {what} ({remaining[0][:160]})")
            # A slow answer means that the nodes are busy, so pause for at least as long as the query took. Otherwise
            # the nodes' backlog grows until their monitors time out, and Pacemaker restarts healthy services.
            pause = max(time.monotonic() - asked, min(deadline.elapsed() / 10, _LONG_POLL_INTERVAL))
        raise Failed(f"waited {seconds:.0f} s for {what}: {'; '.join(remaining[:4])}{self._reasons()}")

    def _reasons(self) -> str:
        with suppress(Failed):
            return "".join(f"\n  failed: {failure}" for failure in self.cluster.health().failures)
        return ""


def _state(instance: Instance) -> str:
    if instance.blocked:
        state = "blocked"
    elif instance.failed:
        state = "FAILED"
    else:
        state = instance.pending or instance.role
    return f"{instance.resource} is {state}{f' on {instance.node}' if instance.node else ''}"


def _is_active(instance: Instance) -> bool:
    """Return whether *instance* is active on a node.

    Pacemaker 3 keeps showing a stopped instance as "Monitoring" on its node if its first monitor was degraded.
    """
    is_stopped = instance.role == "Stopped" and instance.pending in ("", "Monitoring") and not instance.failed
    return bool(instance.node) and not is_stopped


def has_started(instance: Instance) -> bool:
    """Return whether the service of *instance* has started.

    A pending first monitor is ignored, because it can stay pending for minutes. ocf:heartbeat:galera starts its server
    only when it is promoted.
    """
    if instance.agent.endswith(":galera") and instance.role == "Unpromoted":
        return False
    return (
        instance.role in ACTIVE_ROLES
        and instance.pending in ("", "Monitoring")
        and not (instance.failed or instance.blocked)
    )


def is_chosen(row: Row, instances: Collection[Instance]) -> bool:
    """Return whether the problem in *row* follows from the configuration, so that waiting cannot resolve it."""
    return row.code in _CHOSEN or any(instance.resource == row.resource and instance.disabled for instance in instances)


def failed_starts(status: ClusterStatus, attempts: int = 0) -> list[Failure]:
    """Return the last failure of each instance that has not started. See :meth:`Pacemaker.wait_started`."""
    # From an instance's second failure on, the agent sets the fail count to INFINITY to delay the retry. See
    # quorate.lib.ocf.backoff.
    places = {
        (fail_count.resource, fail_count.node)
        for fail_count in status.fail_counts
        if (2 if fail_count.count == INFINITY else fail_count.count)
        >= (min(attempts, fail_count.threshold) or fail_count.threshold // 2)
    }
    places |= {(failure.resource, failure.node) for failure in status.failures if _is_given_up(failure, status)}
    places -= {(instance.resource, instance.node) for instance in status.instances if has_started(instance)}
    return [
        failure
        for failure in status.failures
        if (failure.resource, failure.node) in places and failure.operation.endswith("_start_0")
    ]


def starts_to_retry(status: ClusterStatus, attempts: int = 0) -> list[Failure]:
    """Return the :func:`failed_starts` that :meth:`Pacemaker.clean_up` erases."""
    sick = _sick_members(status)
    return [failure for failure in failed_starts(status, attempts) if (failure.resource, failure.node) not in sick]


def _sick_members(status: ClusterStatus) -> set[tuple[str, str]]:
    """Return the resource and node of each member that is banned. A cleanup would end the ban.

    A cluster that is down needs all its members to start again, so its members are left out.
    """
    started = [(instance.resource, instance.node) for instance in status.instances if has_started(instance)]
    running = {resource for resource, _ in started}
    return {
        (failure.resource, failure.node)
        for failure in status.failures
        if BANNED in failure.reason and failure.resource in running
    }.difference(started)


def _is_given_up(failure: Failure, status: ClusterStatus) -> bool:
    """Return whether Pacemaker will not retry the instance anywhere.

    A hard error bans the instance only from its node. A fatal error bans the instance from all nodes.
    """
    if not failure.is_hard:
        return False
    banned = {other.node for other in status.failures if other.is_hard and other.resource == failure.resource}
    remaining = {node.name for node in status.nodes if node.online and not node.remote} - banned
    instances = sum(instance.resource == failure.resource for instance in status.instances)
    return failure.exit_code == ERR_CONFIGURED or len(remaining) < instances
