"""Combine the nodes' observations into one verdict per instance and one for the cluster. No I/O.

Invariant: the verdict is OK only if Pacemaker reports no problem and every instance that has a check has passed it.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass
from enum import IntEnum

from quorate.agents import registry
from quorate.agents.status.observe import Check, Observation
from quorate.lib.admin import crm_mon
from quorate.lib.admin.crm_mon import ClusterStatus, Instance, NodeState
from quorate.lib.admin.doctor.resources import QUORATE
from quorate.lib.errors import Failed
from quorate.lib.redact import redact

_CHECKED_AGENTS = frozenset(QUORATE + name for name in registry.SERVICE_CLASSES)
_CLUSTER = "(cluster)"
# Pacemaker's exit reason for crm_resource --fail, although the failure is real.
_REPORTED = "Simulated failure"


class Verdict(IntEnum):
    """The exit codes of a monitoring plugin (https://www.monitoring-plugins.org/doc/guidelines.html)."""

    OK = 0
    WARNING = 1
    CRITICAL = 2
    UNKNOWN = 3


_BY_SEVERITY = (Verdict.CRITICAL, Verdict.WARNING, Verdict.UNKNOWN, Verdict.OK)


@dataclass(frozen=True)
class Row:
    """One instance of a resource, or a problem of a node or the cluster.

    Attributes:
        node: Empty for an instance that runs nowhere.
        pacemaker: Its state according to Pacemaker.
        answers: Whether it responded to the live check. None if it was not checked.
        verdict: WARNING if clients cannot rely on this instance, UNKNOWN if its check did not run.
    """

    resource: str
    node: str
    pacemaker: str
    answers: bool | None = None
    replication: str = ""
    verdict: Verdict = Verdict.OK
    cause: str = ""
    next_step: str = ""


@dataclass(frozen=True)
class Report:
    """The rows of a cluster. *unavailable* names the resources that no node provides."""

    rows: tuple[Row, ...]
    unavailable: tuple[str, ...] = ()
    checked: tuple[str, ...] = ()

    @property
    def verdict(self) -> Verdict:
        """The worst verdict. It is CRITICAL if a resource is unavailable."""
        found = {row.verdict for row in self.rows} | {Verdict.CRITICAL if self.unavailable else Verdict.OK}
        return min(found, key=_BY_SEVERITY.index)

    @property
    def problems(self) -> list[Row]:
        """The rows that are not OK, worst first."""
        return sorted((row for row in self.rows if row.verdict), key=lambda row: _BY_SEVERITY.index(row.verdict))

    @property
    def summary(self) -> str:
        """One line, which monitoring systems display."""
        if self.unavailable:
            text = f"no usable instance of {', '.join(self.unavailable)}"
        elif problems := self.problems:
            text = f"{_label(problems[0])}: {problems[0].cause}" + f" (and {len(problems) - 1} more)" * (
                len(problems) > 1
            )
        else:
            text = f"{len(self.rows)} instances, checked on {', '.join(self.checked)}"
        return f"{self.verdict.name}: {text}"

    def as_json(self) -> str:
        """Return one line of JSON."""
        rows = [{**asdict(row), "verdict": row.verdict.name} for row in self.rows]
        return json.dumps({**asdict(self), "verdict": self.verdict.name, "summary": self.summary, "rows": rows})

    def as_text(self) -> str:
        """Return the summary, a table of resources by node, and the cause and next step for each problem."""
        nodes = sorted({row.node for row in self.rows} - {""})
        cells: dict[str, dict[str, str]] = {}
        for row in self.rows:
            if row.resource != _CLUSTER:
                cells.setdefault(row.resource, {})[row.node] = _cell(row)
        table = [["RESOURCE", *nodes]]
        table += [
            [name, *(by_node.get(node, by_node.get("", "-")) for node in nodes)] for name, by_node in cells.items()
        ]
        widths = [max(map(len, column)) for column in zip(*table)]
        lines = [self.summary, ""]
        if cells:
            lines += ["  ".join(map(str.ljust, line, widths)).rstrip() for line in table]
        for row in self.problems:
            lines += ["", f"{_label(row)}: {row.cause}", f"  Next step: {row.next_step}"]
        return "\n".join(lines)


def _label(row: Row) -> str:
    if row.resource == _CLUSTER:
        return row.node or "cluster"
    return f"{row.resource} on {row.node}" if row.node else row.resource


def _cell(row: Row) -> str:
    if row.answers is None:
        state = "not checked" if row.verdict is Verdict.UNKNOWN else ""
    elif row.answers:
        state = "UNUSABLE" if row.verdict and row.pacemaker in crm_mon.ACTIVE_ROLES else row.replication or "answers"
    else:
        state = "NO ANSWER"
    return f"{row.pacemaker}: {state}" if state else row.pacemaker


def cluster_view(observations: Sequence[Observation]) -> ClusterStatus | None:
    """Return Pacemaker's status, preferably from a partition with quorum and a DC, or None if no node has one."""
    views = []
    for each in observations:
        try:
            views.append(crm_mon.parse(each.crm_mon))
        except Failed:
            continue
    return max(views, key=lambda view: (view.quorate, bool(view.dc)), default=None)


def build_report(observations: Sequence[Observation], *, complete: bool = True) -> Report:
    """Judge a cluster by the *observations* of its nodes.

    If *complete* is false, the other nodes were deliberately not checked, and only Pacemaker's view of them counts.
    """
    by_node = {each.node: each for each in observations}
    view = cluster_view(observations)
    if view is None:
        return Report(tuple(_rows_without_pacemaker(observations)))
    rows = list(_cluster_rows(view))
    unavailable = []
    for resource in dict.fromkeys(each.resource for each in view.instances):
        found = list(_resource_rows(view, resource, by_node, complete))
        rows += found
        usable = any(row.verdict in (Verdict.OK, Verdict.UNKNOWN) for row in found)
        if not usable and not any(each.agent.startswith("stonith:") for each in _instances(view, resource)):
            unavailable.append(resource)
    return Report(tuple(rows), tuple(unavailable), tuple(each.node for each in observations if each.checks))


def _instances(view: ClusterStatus, resource: str) -> list[Instance]:
    return [each for each in view.instances if each.resource == resource]


def _rows_without_pacemaker(observations: Sequence[Observation]) -> Iterator[Row]:
    for each in observations:
        if each.checks:
            yield Row(_CLUSTER, each.node, "down", None, "", Verdict.CRITICAL, each.error, "systemctl start pacemaker")
        else:
            yield _not_checked(_CLUSTER, each.node, "unknown", each)
        for resource, check in each.checks.items():
            yield Row(resource, each.node, "unknown", check.answers, check.replication, cause=check.problem)


def _cluster_rows(view: ClusterStatus) -> Iterator[Row]:
    if not view.quorate:
        cause = "No quorum" if view.dc else "No DC has been elected"
        step = "start or reconnect a majority of the nodes; see corosync-quorumtool"
        yield Row(_CLUSTER, "", "no quorum", verdict=Verdict.CRITICAL, cause=cause, next_step=step)
    for node in view.nodes:
        if problem := _node_problem(node):
            state, step = problem
            yield Row(_CLUSTER, node.name, state, verdict=Verdict.WARNING, cause=f"The node is {state}", next_step=step)


def _node_problem(node: NodeState) -> tuple[str, str] | None:
    if node.unclean:
        return "unclean", f"wait for fencing, which blocks recovery; see stonith_admin --history {node.name}"
    if not node.online or node.pending:
        return "offline", "power it on, and start Pacemaker there"
    if node.standby:
        return "in standby", f"crm node online {node.name}"
    return ("in maintenance", f"crm node ready {node.name}") if node.maintenance else None


def _resource_rows(
    view: ClusterStatus, resource: str, observations: Mapping[str, Observation], complete: bool
) -> Iterator[Row]:
    instances = _instances(view, resource)
    active = {each.node: each for each in instances if each.node}
    for node, instance in sorted(active.items()):
        observation = observations.get(node)
        checked = instance.agent in _CHECKED_AGENTS and (complete or observation is not None)
        check = _check_of(observations, resource, node)
        row = _active_row(view, instance, check)
        yield (
            _not_checked(resource, node, row.pacemaker, observation)
            if checked and not check and not row.verdict
            else row
        )
    stopped = [each for each in instances if not each.node]
    if stopped:
        # crm_mon does not say where an instance should run. A clone with one per node belongs on the remaining nodes.
        idle = [node.name for node in view.nodes if node.name not in active and not node.remote]
        for node in idle if len(idle) == len(stopped) and stopped[0].clone else [""]:
            yield _stopped_row(view, stopped[0], node)


def _check_of(observations: Mapping[str, Observation], resource: str, node: str) -> Check | None:
    """Return the instance's own check, which counts as failed if no other node can connect to it."""
    checks = {name: each.checks[resource] for name, each in observations.items() if resource in each.checks}
    own = checks.get(node)
    reached = {name: each.peers[node] for name, each in checks.items() if name != node and node in each.peers}
    if own and own.peers and reached and not any(reached.values()):
        # The checks are not simultaneous, so the service may also have just started.
        peers = " or ".join(reached)
        return Check(True, True, f"It answers locally, but not to {peers}: if this lasts, check the firewall")
    return own


def _not_checked(resource: str, node: str, state: str, observation: Observation | None) -> Row:
    cause = f"Not checked: {observation.error if observation and observation.error else 'the node sent no result'}"
    step = f"make sure that 'ssh root@{node} quorate-status --local' works without a prompt"
    return Row(resource, node, state, verdict=Verdict.UNKNOWN, cause=cause, next_step=step)


def _last_reason(view: ClusterStatus, resource: str, node: str) -> str:
    failures = [each for each in view.failures if each.resource == resource and node in ("", each.node)]
    reason = redact(failures[-1].reason or str(failures[-1])) if failures else ""
    return "Failure reported by the sentinel or an operator; see pacemaker.log" if reason == _REPORTED else reason


def _active_row(view: ClusterStatus, instance: Instance, check: Check | None) -> Row:
    """Judge an instance by its live check. Old failures and warnings stay in crm_mon long after they have ended."""
    resource, node = instance.resource, instance.node
    # A first monitor is pending for as long as another operation delays it.
    pending = "" if instance.pending == "Monitoring" else instance.pending
    state = "blocked" if instance.blocked else "FAILED" if instance.failed else pending or instance.role
    answers, replication, problem = (check.answers, check.replication, check.problem) if check else (None, "", "")
    reason = _last_reason(view, resource, node)
    if check and not check.running and state not in crm_mon.ACTIVE_ROLES:
        # Between two attempts to start, the last exit reason says more than the missing process.
        problem = reason or problem
    verdict, cause = Verdict.WARNING, problem or reason or f"The instance is {state}"
    if instance.blocked:
        step = f"correct the cause, then run: crm_resource --cleanup --resource {resource} --node {node}"
    elif not instance.managed and problem:
        step = "Pacemaker does not manage this resource: repair it manually, or end the maintenance"
    elif state not in crm_mon.ACTIVE_ROLES:
        step = "wait for Pacemaker to finish; if this lasts, read the service's log on that node"
    elif not problem:
        state += "" if instance.managed else " (unmanaged)"
        verdict, cause, step = Verdict.OK, "", ""
    elif answers is None:
        verdict, step = Verdict.UNKNOWN, "run quorate-doctor on that node"
    elif check and check.joining:
        step = "wait until it has joined, and stop no other node meanwhile"
    elif answers:
        step = "correct the cause; see the troubleshooting guide"
    else:
        step = "wait for the next monitor, which restarts it unless it is overloaded or a back end is down"
    return Row(resource, node, state, answers, replication, verdict, cause, step)


def _stopped_row(view: ClusterStatus, instance: Instance, node: str) -> Row:
    resource = instance.resource
    node_problem = next((_node_problem(each) for each in view.nodes if each.name == node), None)
    if node_problem:
        cause, step = f"The node is {node_problem[0]}", node_problem[1]
    elif instance.disabled:
        cause, step = "Disabled with target-role=Stopped", f"crm resource start {instance.clone or resource}"
    elif cause := _last_reason(view, resource, node):
        step = f"correct the cause, then run: crm_resource --cleanup --resource {resource}"
    else:
        cause, step = "Not started, without a failure of its own", f"quorate cib why {resource} {node}".strip()
    return Row(resource, node, "Stopped", verdict=Verdict.WARNING, cause=cause, next_step=step)
