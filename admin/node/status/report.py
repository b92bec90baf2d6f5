"""Combine the nodes' observations into one verdict per instance and one for the cluster. No I/O.

Invariant: the verdict is OK only if Pacemaker reports no problem, every instance on a node that was asked has passed
its check, and those nodes know of no problem with the instances on the other nodes. A readiness check that did not
run or finish counts as passed only if the instance's sentinel says that it is ready.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from quorate.admin.node.doctor import queues
from quorate.admin.node.doctor.resources import QUORATE
from quorate.admin.node.status import activities, clients, sick_nodes, traffic, waiting
from quorate.admin.node.status.addresses import with_address_tests, with_stand_in
from quorate.admin.node.status.capacity_warnings import merge_warnings
from quorate.admin.node.status.causes import with_root_causes
from quorate.admin.node.status.findings import Majority
from quorate.admin.node.status.indirect import Symptom
from quorate.admin.node.status.model import Report
from quorate.admin.node.status.observation import Check, Observation, Readiness
from quorate.admin.node.status.rows import CLUSTER, ClusterState, Row, Verdict, cluster_row, for_command
from quorate.agents import registry
from quorate.agents.common.membership import Membership, separated
from quorate.agents.common.rebuild import rebuild_command
from quorate.agents.common.recovery import COMMAND as RECOVER
from quorate.agents.sentinel.decide.reports import NOT_READY, READY, UNKNOWN
from quorate.lib.cluster import crm_mon, stranded
from quorate.lib.cluster.crm_mon import ClusterStatus, Instance, NodeState
from quorate.lib.cluster.status_codes import Code
from quorate.lib.ocf.daemon import Daemon
from quorate.lib.redact import redact

# Pacemaker's exit reason for crm_resource --fail, although the failure is real.
_REPORTED = "Simulated failure"
_READY_BY_SENTINEL = "ready (sentinel)"
_RESTORE_QUORUM = "restore quorum first"
_END_MAINTENANCE = "end the maintenance, because no test write is made until then"
_WAIT_FOR_JOIN = "wait until it has joined, and stop no other node meanwhile"
_WAIT_LONGER = "{node} is busy, hung or off; to wait longer for it, add --timeout 60"
_CONFIRM_OFF = "Only if you have seen that it is off, run: stonith_admin --confirm {node}"
_ASK_THE_NODE = "run quorate-status on {node} for the cause"
_CHECK_FIREWALL = "if this lasts, check the firewall and the network of {node}"
_CLEAN_UP = "correct the cause, then run: quorate-recover {resource} --cleanup"


@dataclass(frozen=True)
class _NodeProblem:
    state: ClusterState
    code: Code
    advice: str

    @property
    def cause(self) -> str:
        return f"The node is {self.state}"


def _daemon_class(instance: Instance) -> type[Daemon] | None:
    """Return our agent for *instance*, or None if the instance has another agent or one without a live check."""
    name = instance.agent.removeprefix(QUORATE)
    if not instance.agent.startswith(QUORATE) or name not in registry.CLASSES:
        return None
    agent = registry.load(name)
    return agent if issubclass(agent, Daemon) else None


def _cluster_view(observations: Sequence[Observation]) -> ClusterStatus | None:
    """Return Pacemaker's status, preferably from a partition with quorum and a DC, or None if no node has one."""
    views = [observation.pacemaker for observation in observations if observation.pacemaker]
    return max(views, key=lambda view: (view.quorate, bool(view.dc)), default=None)


def build_report(observations: Sequence[Observation], login_errors: Mapping[str, str] | None = None) -> Report:
    """Judge a cluster by the *observations* of its nodes.

    A node without an observation is judged by what the others know. *login_errors* say why it has none, by node.
    """
    majority = sick_nodes.agreed(observations)
    report = _judge(sick_nodes.without_sick_claims(observations, majority), majority, login_errors or {})
    change = activities.combine([observation.change for observation in observations])
    shortages = merge_warnings({observation.node: observation.shortages for observation in observations})
    return replace(
        report,
        redundancy=clients.with_full_disks(report.redundancy, shortages),
        rows=tuple(activities.explained(row, change) for row in report.rows),
        activities=tuple(activities.describe(change, report.rows)),
        findings=tuple(majority.findings),
        decisions=tuple(majority.decisions),
        shortages=shortages,
        unmeasured=tuple(f"{source.node}: {cause}" for source in observations for cause in source.unmeasured),
    )


def _judge(observations: Sequence[Observation], majority: Majority, login_errors: Mapping[str, str]) -> Report:
    by_node = {observation.node: observation for observation in observations}
    view = _cluster_view(observations)
    if view is None:
        sick = [sick_nodes.finding_row(finding, majority) for finding in majority.findings]
        return Report((*sick, *_rows_without_pacemaker(observations), *_rows_from_sentinels(by_node)))
    view = _with_sentinels_reasons(view, by_node)
    rows = list(_cluster_rows(view))
    unavailable = []
    for resource in dict.fromkeys(instance.resource for instance in view.instances):
        resource_rows = [*_active_rows(view, resource, by_node), *_stopped_rows(view, resource)]
        resource_rows = [_without_outdated_advice(view, row, observations) for row in resource_rows]
        first = _instances(view, resource)[0]
        resource_rows = [with_address_tests(row, observations, majority) for row in resource_rows]
        resource_rows = [sick_nodes.with_finding(row, first, majority) for row in resource_rows]
        resource_rows = [with_stand_in(row, observations, majority) for row in resource_rows]
        resource_rows = _with_divergence(resource_rows, resource, by_node)
        rows += [
            *resource_rows,
            *_blocker_rows(resource, observations),
            *_safeguard_rows(resource, observations),
            *_membership_rows(resource, resource_rows, by_node),
        ]
        if symptom := _symptoms(by_node, resource).get(""):
            advice = stranded.ADVICE.format(resource=for_command(resource, "RESOURCE"))
            rows.append(cluster_row(ClusterState.STRANDED, Verdict.WARNING, Code.STRANDED, symptom.problem, advice))
        usable = any(
            row.verdict in (Verdict.OK, Verdict.UNKNOWN) or row.code is Code.ADDRESS_STAND_IN for row in resource_rows
        )
        if not usable and not any(instance.agent.startswith("stonith:") for instance in _instances(view, resource)):
            unavailable.append(resource)
    unavailable += [name for name in sick_nodes.held_up_resources(view, rows, majority) if name not in unavailable]
    rows = traffic.with_records(rows, observations)
    rows += traffic.warnings(view, rows, observations)
    rows = with_root_causes(view, rows, unavailable, by_node)
    rows = sick_nodes.with_sick_nodes(view, rows, unavailable=unavailable, observations=by_node, majority=majority)
    rows += waiting.request_rows(view, rows, majority)
    rows = waiting.with_peers_as_causes(view, rows, majority)
    online = [node.name for node in view.nodes if node.online and not node.unclean]
    indirect = {name: login_errors.get(name, "") for name in online if name not in by_node}
    if indirect and all(observation.error for observation in observations):
        cause = next(observation.error for observation in observations if observation.crm_mon)
        advice = "try again, or name every node with --host"
        rows.append(cluster_row(ClusterState.UNKNOWN, Verdict.UNKNOWN, Code.CHECK_LATE, cause, advice))
    checked = tuple(observation.node for observation in observations if observation.checks or observation.delegated)
    return Report(
        rows=tuple(rows),
        unavailable=tuple(unavailable),
        checked=checked,
        indirect=indirect,
        backends=traffic.describe_backends(observations),
        aliases=traffic.describe_aliases(observations),
        clients=tuple(clients.client_views(view, rows, unavailable, observations, majority)),
        redundancy=clients.redundancy(view, rows),
        nodes=tuple(clients.node_summaries(view, rows, observations)),
    )


def _with_sentinels_reasons(view: ClusterStatus, observations: Mapping[str, Observation]) -> ClusterStatus:
    """Replace Pacemaker's fixed exit reason for a failure that a sentinel has reported with the sentinel's reason."""
    failures = []
    for failure in view.failures:
        own = observations.get(failure.node)
        verdict = _readiness(observations, failure.resource, failure.node)
        current = verdict.reason if verdict and verdict.state == NOT_READY else ""
        reason = own.reported.get(failure.resource, current) if own else current
        failures.append(replace(failure, reason=reason) if reason and failure.reason == _REPORTED else failure)
    return replace(view, failures=tuple(failures))


def _readiness(observations: Mapping[str, Observation], resource: str, node: str) -> Readiness | None:
    """Return the verdict of the sentinel on *node*, preferably as reported by that node and not by a peer."""
    sources = sorted(observations.values(), key=lambda observation: observation.node != node)
    return next((source.readiness[node].get(resource) for source in sources if node in source.readiness), None)


def _membership_rows(resource: str, rows: Sequence[Row], observations: Mapping[str, Observation]) -> Iterator[Row]:
    """Yield a warning if a database or broker has fewer members than working instances.

    This applies only if some nodes were not checked, because those nodes may form a second cluster.
    """
    working = [row.node for row in rows if not row.verdict]
    if all(node in observations for node in working):
        return
    for node, observation in observations.items():
        count = len(observation.checks[resource].members) if resource in observation.checks else 0
        if 0 < count < len(working):
            cause = f"Its {resource} cluster has {count} member(s), but Pacemaker runs {len(working)} instances"
            advice = "if this lasts, run quorate-status on the other nodes: one of them may form a second cluster"
            yield cluster_row(ClusterState.INCOMPLETE, Verdict.WARNING, Code.MEMBERS_MISSING, cause, advice, node=node)


def _symptoms(observations: Mapping[str, Observation], resource: str) -> dict[str, Symptom]:
    """Return one known problem of *resource* for each node that has no live check of it.

    A degraded monitor is returned only if no other problem is known.
    """
    symptoms: dict[str, Symptom] = {}
    known = [symptom for observation in observations.values() for symptom in observation.symptoms]
    for symptom in sorted(known, key=lambda candidate: candidate.degraded):
        own = observations.get(symptom.node)
        if symptom.resource == resource and not (own and resource in own.checks and not own.checks[resource].late):
            symptoms.setdefault(symptom.node, symptom)
    return symptoms


def _blocker_rows(resource: str, observations: Sequence[Observation]) -> Iterator[Row]:
    """Yield a warning for each instance on which some clients are blocked. The instance's own row stays OK."""
    for observation in observations:
        if resource in observation.checks and (cause := observation.checks[resource].hindrance):
            advice = "let the blocking session finish, or end it with KILL; a restart does not help"
            row = cluster_row(
                ClusterState.HINDERED,
                Verdict.WARNING,
                Code.DATABASE_WAITS,
                f"{resource}: {cause}",
                advice,
                node=observation.node,
            )
            yield replace(row, concerns=resource)


def _safeguard_rows(resource: str, observations: Sequence[Observation]) -> Iterator[Row]:
    """Yield a warning for each instance that lacks a protection. Its own row stays OK, because clients can use it."""
    for observation in observations:
        if resource in observation.checks and (cause := observation.checks[resource].missing_safeguard):
            advice = f"restart {resource} there, one node at a time"
            yield cluster_row(
                ClusterState.UNPROTECTED, Verdict.WARNING, Code.UNPROTECTED, cause, advice, node=observation.node
            )
        if resource in observation.checks and (cause := observation.checks[resource].unreplicated):
            yield cluster_row(ClusterState.UNREPLICATED, Verdict.WARNING, Code.QUEUES_UNREPLICATED, cause, queues.FIX)


def _without_outdated_advice(view: ClusterStatus, row: Row, observations: Sequence[Observation]) -> Row:
    """Return *row* without an exit reason's advice to start without absent nodes, unless that is still needed.

    Pacemaker keeps an exit reason after its cause has gone. Following outdated advice could discard data that only the
    absent nodes have.
    """
    if row.cause.split()[-2:] != [RECOVER, row.resource]:
        return row
    # Remove the last sentence of the exit reason, which advises the command quorate-recover.
    cause = row.cause.rpartition(". ")[0]
    peers = {name for observation in observations for name in observation.peers.get(row.resource, ())}
    present = {node.name for node in view.nodes if (node.online or node.pending) and not node.standby}
    is_running = any(instance.healthy and instance.node in present for instance in _instances(view, row.resource))
    if (absent := ", ".join(sorted(peers - present))) and not is_running:
        remaining = " or ".join(sorted(peers & present)) or "{node}"
        step = f"bring back {absent}, which is safest; if you cannot, run that command once, as root on {remaining}"
        return replace(row, code=Code.MEMBER_ABSENT, advice=step) if view.quorate and row.node else row
    step = "wait for Pacemaker's next attempt; if this lasts, compare the nodes: quorate-recover {resource} --dry-run"
    return replace(row, cause=f"An earlier start failed: {cause}", advice=step if view.quorate else _RESTORE_QUORUM)


def _with_divergence(rows: list[Row], resource: str, observations: Mapping[str, Observation]) -> list[Row]:
    """Return *rows*, with CRITICAL for each node that has diverged or that serves clients in a second cluster."""
    checks = {
        name: observation.checks[resource]
        for name, observation in observations.items()
        if resource in observation.checks
    }
    views = {
        name: Membership(check.cluster, check.members, check.member) for name, check in checks.items() if check.members
    }
    causes = {
        name: f"It does not form one cluster with {', '.join(others)}, and may have writes that they lack"
        for name, others in separated(views).items()
    }
    causes.update({name: check.problem for name, check in checks.items() if check.diverged})
    causes.update(
        {name: symptom.problem for name, symptom in _symptoms(observations, resource).items() if symptom.diverged}
    )
    advice = "keep the data of the other nodes by running this on {node}, which sets its own data aside: "
    advice += rebuild_command("{resource}", "{node}")
    unlisted = [Row(resource, name, "Stopped") for name in causes if all(row.node != name for row in rows)]
    return [
        row.failing(Verdict.CRITICAL, Code.DIVERGED, causes[row.node], advice) if row.node in causes else row
        for row in (*rows, *unlisted)
    ]


def _instances(view: ClusterStatus, resource: str) -> list[Instance]:
    return [instance for instance in view.instances if instance.resource == resource]


def _rows_without_pacemaker(observations: Sequence[Observation]) -> Iterator[Row]:
    for observation in observations:
        if observation.checks and not observation.is_pacemaker_down:
            yield cluster_row(
                ClusterState.UNKNOWN,
                Verdict.UNKNOWN,
                Code.CHECK_LATE,
                observation.error,
                "read pacemaker.log on {node}",
                node=observation.node,
            )
        elif observation.checks:
            yield cluster_row(
                ClusterState.DOWN,
                Verdict.CRITICAL,
                Code.PACEMAKER_DOWN,
                observation.error,
                "systemctl start pacemaker",
                node=observation.node,
            )
        elif observation.late:
            yield _not_checked(CLUSTER, observation.node, ClusterState.UNKNOWN, observation)
        else:
            advice = "use --host USER@HOST with a node that runs Pacemaker, and that needs no prompt to log in"
            yield replace(_not_checked(CLUSTER, observation.node, ClusterState.UNKNOWN, observation), advice=advice)
        for resource, check in observation.checks.items():
            row = Row(
                resource,
                observation.node,
                ClusterState.UNKNOWN,
                answers=check.answers,
                replication=check.replication,
                cause=check.problem,
            )
            if check.problem and not observation.is_pacemaker_down:
                verdict = Verdict.UNKNOWN if check.answers is None or check.unverified else Verdict.WARNING
                row = row.failing(verdict, _code_of_check(check), check.problem, "correct the cause on {node}")
            yield row


def _rows_from_sentinels(observations: Mapping[str, Observation]) -> Iterator[Row]:
    """Yield what the sentinels know about the nodes without live checks, for a report without Pacemaker's state."""
    known = {node: verdicts for source in observations.values() for node, verdicts in source.readiness.items()}
    for node, verdicts in known.items():
        if node in observations and observations[node].checks:
            continue
        for resource, readiness in verdicts.items():
            row = Row(resource, node, ClusterState.UNKNOWN, withdrawn=readiness.withdrawn, age=readiness.age)
            if _is_out_of_service(readiness, None):
                yield _not_ready(row, readiness, None)
            elif readiness.state == READY:
                yield replace(row, replication=_READY_BY_SENTINEL)


def _cluster_rows(view: ClusterStatus) -> Iterator[Row]:
    if not view.quorate:
        online = ", ".join(node.name for node in view.nodes if node.online and not node.unclean)
        cause = f"No quorum in the partition with {online}" if view.dc else "No DC has been elected"
        advice = "start or reconnect a majority of the nodes; see corosync-quorumtool"
        if not view.dc:
            advice = f"wait a minute for the election; if this lasts, {advice}"
        yield cluster_row(ClusterState.NO_QUORUM, Verdict.CRITICAL, Code.NO_QUORUM, cause, advice)
    for node in view.nodes:
        if problem := _node_problem(view, node):
            yield cluster_row(
                problem.state, Verdict.WARNING, problem.code, problem.cause, problem.advice, node=node.name
            )
    if not view.instances:
        yield cluster_row(
            ClusterState.EMPTY,
            Verdict.UNKNOWN,
            Code.NO_RESOURCES,
            "No resource is configured",
            "load the configuration",
        )
    # Disabled fencing is a problem only if there is a fence device. Otherwise the topology has `fencing: none`, about
    # which the generator warns.
    has_device = any(instance.agent.startswith("stonith:") for instance in view.instances)
    if has_device and view.options.get("stonith-enabled") == "false":
        cause = "Fencing is disabled, so a hung or partitioned node can cause a split brain"
        yield cluster_row(
            ClusterState.UNFENCED,
            Verdict.WARNING,
            Code.FENCING_DISABLED,
            cause,
            "crm_attribute --name stonith-enabled --update true",
        )
    for device, host in sorted(view.failing_devices):
        # The row names no node, because the node that monitors the device is not at fault.
        cause = f"The fence device {device} does not work from {host}. {_last_reason(view, device, host)}".strip()
        advice = f"read the errors of pacemaker-fenced in pacemaker.log on {for_command(host, 'that node')}"
        yield cluster_row(ClusterState.UNFENCED, Verdict.WARNING, Code.FENCE_DEVICE_FAILS, cause, advice)
    explained = {"", *(node.name for node in view.nodes if node.maintenance)}
    unmanaged = [instance for instance in view.instances if not instance.managed and instance.node not in explained]
    if unmanaged:
        resources = sorted({instance.resource for instance in unmanaged})
        cause = f"Pacemaker does not manage or recover {', '.join(resources)}"
        commands = sorted(
            {
                f"crm resource manage {for_command(instance.clone or instance.resource, 'RESOURCE')}"
                for instance in unmanaged
            }
        )
        whole_cluster = view.options.get("maintenance-mode") == "true"
        advice = f"end the maintenance with: {'crm maintenance off' if whole_cluster else '; '.join(commands)}"
        yield cluster_row(ClusterState.UNMANAGED, Verdict.WARNING, Code.MAINTENANCE, cause, advice)


def _node_problem(view: ClusterStatus, node: NodeState) -> _NodeProblem | None:
    """Return the state and the advice for a node that cannot run resources normally."""
    fences_others = view.quorate or view.options.get("no-quorum-policy") == "ignore"
    # Without a DC, the quorum is not known yet. A partition fences its own members even without quorum.
    if node.unclean and not node.online and view.dc and not fences_others:
        return _NodeProblem(ClusterState.UNCLEAN, Code.NODE_UNCLEAN, f"bring it back. {_CONFIRM_OFF}")
    if node.unclean and node.name in view.failed_fencing:
        return _NodeProblem(
            ClusterState.UNCLEAN,
            Code.FENCING_FAILED,
            f"its fencing has failed, so repair the fence device or switch the node off. {_CONFIRM_OFF}",
        )
    if node.unclean:
        # The advice includes --verbose, because the fencing history otherwise leaves out the attempts that have failed.
        return _NodeProblem(
            ClusterState.UNCLEAN,
            Code.NODE_UNCLEAN,
            "wait for fencing, which blocks recovery; see stonith_admin --history {node} --verbose",
        )
    if not node.online or node.pending:
        step = "unless it is booting, as after its fencing, power it on, and start Pacemaker there"
        return _NodeProblem(ClusterState.OFFLINE, Code.NODE_OFFLINE, step)
    if node.standby:
        return _NodeProblem(ClusterState.IN_STANDBY, Code.STANDBY, "crm node online {node}")
    if node.maintenance:
        return _NodeProblem(ClusterState.IN_MAINTENANCE, Code.MAINTENANCE, "crm node ready {node}")
    return None


def _active_rows(view: ClusterStatus, resource: str, observations: Mapping[str, Observation]) -> Iterator[Row]:
    active = {instance.node: instance for instance in _instances(view, resource) if instance.node}
    lost = {node.name: _node_problem(view, node) for node in view.nodes if node.unclean or not node.online}
    for node, instance in sorted(active.items()):
        observation = observations.get(node)
        readiness = _readiness(observations, resource, node)
        check = _check_of(observations, resource, node)
        if check and check.late:
            check = None
        symptom = _symptoms(observations, resource).get(node)
        row = _active_row(view, instance, check)
        if row.code is Code.NOT_READY and observation and check is not observation.checks.get(resource):
            row = replace(row, code=Code.PORT_UNREACHABLE, advice=_CHECK_FIREWALL)
        row = replace(row, withdrawn=bool(readiness and readiness.withdrawn))
        row = replace(row, age=readiness.age if readiness and (check is None or check.brief) else None)
        if not check and (problem := lost.get(node)):
            # Pacemaker shows the resources of a lost node as Started until it has been fenced.
            yield Row(resource, node, problem.state).failing(
                Verdict.WARNING, problem.code, problem.cause, problem.advice
            )
        elif row.verdict in (Verdict.OK, Verdict.UNKNOWN) and readiness and _is_out_of_service(readiness, check):
            yield _not_ready(row, readiness, symptom)
        elif not check and not row.verdict and (peers := _blocked_peers(observations, resource, node)):
            cause = f"Its port accepts no connection from {peers}"
            yield row.failing(Verdict.WARNING, Code.PORT_UNREACHABLE, cause, _ASK_THE_NODE)
        elif not check and not row.verdict and symptom and not _only_prevents_checks(symptom, readiness):
            yield from _with_symptom(row, symptom, readiness)
        elif check or row.verdict or not _daemon_class(instance):
            yield row
        else:
            yield _without_check(row, instance, observation, readiness)


def _without_check(row: Row, instance: Instance, observation: Observation | None, readiness: Readiness | None) -> Row:
    """Judge a started instance whose live check has not run or not finished, and of which no problem is known."""
    late = observation.checks.get(row.resource) if observation else None
    is_ready = readiness is not None and readiness.state == READY
    is_delegated = observation is not None and row.resource in observation.delegated
    if observation and not late and not is_delegated:
        unchecked = _not_checked(row.resource, row.node, row.pacemaker, observation)
        return replace(unchecked, replication=_READY_BY_SENTINEL if is_ready else "", age=row.age)
    if is_ready:
        return replace(row, replication=_READY_BY_SENTINEL, answers=True if is_delegated else None)
    if late:
        step = "try again with --timeout 60; if the check still does not finish, read the service's log on {node}"
        return row.failing(Verdict.UNKNOWN, Code.CHECK_LATE, late.problem, step)
    agent = _daemon_class(instance)
    if readiness or (agent and agent.readiness_interval):
        cause = readiness.reason if readiness else "Not checked: no sentinel reports whether it is ready"
        if not instance.managed:
            return row.failing(Verdict.UNKNOWN, Code.MAINTENANCE, cause, _END_MAINTENANCE)
        return row.failing(Verdict.UNKNOWN, Code.NOT_VERIFIED, cause, "run quorate-status --full on {node}")
    return row


def _stopped_rows(view: ClusterStatus, resource: str) -> list[Row]:
    instances = _instances(view, resource)
    stopped = [instance for instance in instances if not instance.node]
    if not stopped:
        return []
    active = {instance.node for instance in instances if instance.node}
    idle = [node.name for node in view.nodes if node.name not in active and not node.remote]
    # crm_mon does not say where a stopped instance should run. If a clone has as many stopped instances as nodes
    # without an instance, assign one to each of those nodes.
    if len(idle) == len(stopped) and stopped[0].clone:
        return [_stopped_row(view, stopped[0], node) for node in idle]
    return [_stopped_row(view, stopped[0], node="")]


def _is_out_of_service(readiness: Readiness, check: Check | None) -> bool:
    """Return whether the sentinel's verdict makes an instance unusable.

    A full *check* is newer and overrides the verdict, unless the sentinel has withdrawn the instance.
    """
    return readiness.withdrawn or (readiness.state == NOT_READY and (check is None or check.brief))


def _not_ready(row: Row, readiness: Readiness, symptom: Symptom | None) -> Row:
    if readiness.state != NOT_READY:
        step = "wait: it gets its clients back within seconds"
        return row.failing(Verdict.WARNING, Code.WITHDRAWN, "It is ready again, but still withdrawn", step)
    cause = readiness.reason
    # Append the monitor's message. The sentinel only sees that requests fail, but the monitor also looks for a cause
    # such as overload.
    if symptom and cause not in symptom.problem:
        cause += f". {symptom.problem}"
    if symptom and symptom.joining:
        return row.failing(Verdict.WARNING, Code.JOINING, cause, _WAIT_FOR_JOIN)
    return row.failing(Verdict.WARNING, Code.NOT_READY, cause, "correct the cause on {node}")


def _only_prevents_checks(symptom: Symptom, readiness: Readiness | None) -> bool:
    """Return whether *symptom* is the reason why the sentinel cannot check the instance, such as a refused login.

    Clients have their own accounts, so that symptom does not show that their requests fail.
    """
    return readiness is not None and readiness.state == UNKNOWN and symptom.repeats(readiness.reason)


def _with_symptom(row: Row, symptom: Symptom, readiness: Readiness | None) -> Iterator[Row]:
    """Yield the instance's *row* with the problem, or with a warning beside it if clients can still use it."""
    if symptom.degraded and readiness and readiness.state == READY:
        yield replace(row, replication=_READY_BY_SENTINEL)
        cause = f"{row.resource} is ready for clients. {symptom.problem}"
        step = "run quorate-status --full --timeout 60 on {node}"
        yield replace(
            cluster_row(ClusterState.DEGRADED, Verdict.WARNING, Code.DEGRADED, cause, step, node=row.node),
            concerns=row.resource,
        )
    elif symptom.joining:
        yield row.failing(Verdict.WARNING, Code.JOINING, symptom.problem, _WAIT_FOR_JOIN)
    else:
        yield row.failing(Verdict.WARNING, Code.NOT_READY, symptom.problem, _ASK_THE_NODE)


def _check_of(observations: Mapping[str, Observation], resource: str, node: str) -> Check | None:
    """Return the instance's own check, which counts as failed if no other node can connect to it."""
    own = observations[node].checks.get(resource) if node in observations else None
    if own and own.peers and (peers := _cannot_connect(observations, resource, node)):
        # The nodes' checks are not simultaneous, so the peers may also have failed because the service has just
        # started.
        return Check(True, True, f"It answers locally, but not to {peers}")
    return own


def _blocked_peers(observations: Mapping[str, Observation], resource: str, node: str) -> str:
    """Like :func:`_cannot_connect`, but return "" if the instance's agent has published a better explanation."""
    symptom = _symptoms(observations, resource).get(node)
    return "" if symptom and not symptom.degraded else _cannot_connect(observations, resource, node)


def _cannot_connect(observations: Mapping[str, Observation], resource: str, node: str) -> str:
    """Return the nodes that tried the instance's port, as ``n1 or n2``, if all of them failed. Otherwise ""."""
    checks = {
        name: observation.checks[resource]
        for name, observation in observations.items()
        if resource in observation.checks
    }
    reached = {name: check.peers[node] for name, check in checks.items() if name != node and node in check.peers}
    return "" if any(reached.values()) else " or ".join(reached)


def _not_checked(resource: str, node: str, state: str, observation: Observation | None) -> Row:
    cause = f"Not checked: {observation.error if observation and observation.error else 'the node sent no result'}"
    step = "make sure that {node} is up, and that you can run quorate-status there as root without a prompt"
    if observation and observation.late:
        return Row(resource, node, state).failing(Verdict.UNKNOWN, Code.CHECK_LATE, cause, _WAIT_LONGER)
    return Row(resource, node, state).failing(Verdict.UNKNOWN, Code.NOT_CHECKED, cause, step)


def _last_reason(view: ClusterStatus, resource: str, node: str) -> str:
    failures = [failure for failure in view.failures if failure.resource == resource and node in ("", failure.node)]
    reason = redact(failures[-1].reason or str(failures[-1])) if failures else ""
    standard, _, unit = _instances(view, resource)[0].agent.partition(":")
    if standard == "systemd" and reason not in ("", _REPORTED):
        # For a systemd resource, Pacemaker passes on only the result of systemd's job, such as "failed".
        return f"Unit {unit}: {reason}; the cause is in: journalctl -u {for_command(unit, 'UNIT')}"
    return "Reported by the sentinel or an operator; see quorate-sentinel status" if reason == _REPORTED else reason


def _pacemaker_state(instance: Instance) -> str:
    if instance.blocked:
        return "blocked"
    if instance.failed:
        return "FAILED"
    # Ignore a pending first monitor, which stays pending for as long as another operation delays it.
    if instance.pending and instance.pending != "Monitoring":
        return instance.pending
    return instance.role


def _active_row(view: ClusterStatus, instance: Instance, check: Check | None) -> Row:
    """Judge an instance by its live check. Old failures and warnings stay in crm_mon long after they have ended."""
    state = _pacemaker_state(instance)
    is_active = state in crm_mon.ACTIVE_ROLES
    row = Row(instance.resource, instance.node, state)
    problem = ""
    if check:
        row = replace(row, answers=check.answers, replication=check.replication)
        problem = check.problem
    if is_active and not problem:
        return row if instance.managed else replace(row, pacemaker=f"{state} (unmanaged)")
    reason = _last_reason(view, instance.resource, instance.node)
    is_retrying = bool(reason) and not is_active and not row.answers
    # In a restart loop, the last exit reason says more than a missing process or a closed port.
    cause = reason if is_retrying else problem or reason or f"The instance is {state}"
    if not view.quorate:
        return row.failing(Verdict.WARNING, Code.NO_QUORUM, cause, _RESTORE_QUORUM)
    if instance.blocked:
        return row.failing(Verdict.WARNING, Code.BLOCKED, cause, _CLEAN_UP + " --node {node}")
    if check and check.unverified and is_active:
        if not instance.managed and not check.lacks_credentials:
            return row.failing(Verdict.UNKNOWN, Code.MAINTENANCE, cause, _END_MAINTENANCE)
        step = "set up the check as the cause says; clients may be unaffected"
        return row.failing(Verdict.UNKNOWN, _code_of_check(check), cause, step)
    if not instance.managed and (problem or is_retrying):
        step = "Pacemaker does not manage this resource: repair it manually, or end the maintenance"
        return row.failing(Verdict.WARNING, _code_of_check(check) if check else Code.INSTANCE_FAILED, cause, step)
    if is_retrying:
        step = "Pacemaker is retrying; if the same reason returns, run quorate-doctor on {node}, and correct the cause"
        return row.failing(Verdict.WARNING, Code.INSTANCE_FAILED, cause, step)
    if check is None or not is_active:
        step = "wait for Pacemaker to finish; if this lasts, read the service's log on that node"
        return row.failing(Verdict.WARNING, Code.IN_TRANSITION, cause, step)
    verdict = Verdict.UNKNOWN if check.answers is None else Verdict.WARNING
    return row.failing(verdict, _code_of_check(check), cause, _step_after_check(instance, check))


def _code_of_check(check: Check) -> Code:
    """Return the code for the problem that *check* has found."""
    if check.late:
        return Code.CHECK_LATE
    if check.lacks_credentials:
        return Code.NO_CREDENTIALS
    if check.unverified or check.answers is None:
        return Code.NOT_VERIFIED
    if check.joining:
        return Code.JOINING
    if not check.running:
        return Code.NOT_RUNNING
    return Code.NOT_READY if check.answers else Code.NO_ANSWER


def _step_after_check(instance: Instance, check: Check) -> str:
    """Return the advice for a started and managed instance whose *check* has found a problem."""
    if check.answers is None:
        return "run quorate-doctor on {node}"
    if check.joining:
        return _WAIT_FOR_JOIN
    if not _daemon_class(instance):
        target = for_command(instance.clone or instance.resource, "RESOURCE")
        return f"its agent does not notice this, so run: crm_resource --restart --resource {target} --node {{node}}"
    if check.answers:
        return "correct the cause on {node}, and restart the service if you change its files"
    return "wait for the monitors, which restart it unless it is only slow or a back end is down"


def _stopped_row(view: ClusterStatus, instance: Instance, node: str) -> Row:
    resource = instance.resource
    node_problem = next((_node_problem(view, member) for member in view.nodes if member.name == node), None)
    if node_problem:
        code = node_problem.code
        cause = node_problem.cause
        step = node_problem.advice
    elif instance.disabled:
        code = Code.DISABLED
        cause = "Disabled with target-role=Stopped"
        step = f"crm resource start {for_command(instance.clone or resource, 'RESOURCE')}"
    elif not view.quorate:
        code = Code.NO_QUORUM
        cause = "Not started without quorum"
        step = _RESTORE_QUORUM
    elif cause := _last_reason(view, resource, node):
        code = Code.INSTANCE_FAILED
        step = f"if Pacemaker does not restart it, {_CLEAN_UP}"
        if instance.agent.startswith("stonith:"):
            step = "without this device, the loss of a node can block all recovery; read the errors of "
            step += f"pacemaker-fenced in pacemaker.log, {_CLEAN_UP}"
    else:
        code = Code.NOT_STARTED
        cause = "Not started, without a failure of its own"
        step = "it may wait for another resource; on a cluster node, run: crm_resource --why --resource {resource}"
        if node:
            step += " --node {node}"
    return Row(resource, node, "Stopped").failing(Verdict.WARNING, code, cause, step)
