"""Combine the nodes' observations into one verdict per instance and one for the cluster. No I/O.

Invariant: the verdict is OK only if Pacemaker reports no problem, every instance on a node that was asked has passed
its check, and those nodes know of no problem with the instances on the other nodes.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from enum import IntEnum

from quorate.admin.doctor.resources import QUORATE
from quorate.admin.status.indirect import Symptom
from quorate.admin.status.observe import Check, Observation
from quorate.agents import registry
from quorate.agents.common.membership import Membership, separated
from quorate.agents.common.rebuild import rebuild_command
from quorate.lib.cluster import crm_mon
from quorate.lib.cluster.crm_mon import ClusterStatus, Instance, NodeState
from quorate.lib.errors import Failed
from quorate.lib.redact import redact
from quorate.lib.untrusted import printable

_CHECKED_AGENTS = frozenset(QUORATE + name for name in registry.SERVICE_CLASSES)
_CLUSTER = "(cluster)"
# Pacemaker's exit reason for crm_resource --fail, although the failure is real.
_REPORTED = "Simulated failure"
_RESTORE_QUORUM = "restore quorum first"
_WAIT_FOR_JOIN = "wait until it has joined, and stop no other node meanwhile"
_CLEAN_UP = "correct the cause, then run: quorate-recover {resource} --cleanup"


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
        advice: The next step, with the placeholders ``{resource}`` and ``{node}``.
    """

    resource: str
    node: str
    pacemaker: str
    answers: bool | None = None
    replication: str = ""
    verdict: Verdict = Verdict.OK
    cause: str = ""
    advice: str = ""

    @property
    def next_step(self) -> str:
        """What the operator should do, or "" if the row is OK."""
        return _next_step([self])


@dataclass(frozen=True)
class Report:
    """The rows of a cluster.

    Attributes:
        unavailable: The resources that no node provides.
        checked: The nodes on which the live checks ran.
        indirect: The online nodes that are judged by what the others know, each with the error of its login, if any.
    """

    rows: tuple[Row, ...]
    unavailable: tuple[str, ...] = ()
    checked: tuple[str, ...] = ()
    indirect: dict[str, str] = field(default_factory=dict)

    @classmethod
    def of_error(cls, message: str) -> Report:
        """Return the UNKNOWN report of a run that could not begin."""
        return cls((_cluster_row("unknown", Verdict.UNKNOWN, message, "see --help"),))

    @property
    def verdict(self) -> Verdict:
        """The worst verdict. It is CRITICAL if a resource is unavailable."""
        found = {row.verdict for row in self.rows} | {Verdict.CRITICAL if self.unavailable else Verdict.OK}
        return min(found, key=_BY_SEVERITY.index)

    @property
    def problems(self) -> list[Row]:
        """The rows that are not OK, worst first."""
        return sorted((row for row in self.rows if row.verdict), key=lambda row: _BY_SEVERITY.index(row.verdict))

    def _problems_by_cause(self) -> list[list[Row]]:
        groups: dict[tuple[str, str], list[Row]] = {}
        for row in self.problems:
            groups.setdefault((row.cause, row.advice), []).append(row)
        return list(groups.values())

    @property
    def summary(self) -> str:
        """One line, which monitoring systems display."""
        groups = self._problems_by_cause()
        # Without quorum, this is the view of a minority, and the resources may be available elsewhere.
        if self.unavailable and not any(row.verdict is Verdict.CRITICAL for row in self.rows):
            text = f"no usable instance of {', '.join(self.unavailable)}"
        elif groups:
            text = _describe(groups[0]) + (f" (and {len(groups) - 1} more)" if groups[1:] else "")
        elif not self.checked:
            text = f"{len(self.rows)} instances according to Pacemaker; none has a live check"
        else:
            text = f"{len(self.rows)} instances, checked on {', '.join(self.checked)}"
            text += f"; {', '.join(self.indirect)} only as seen from there" if self.indirect else ""
        return printable(f"{self.verdict.name}: {text}")

    def as_json(self) -> str:
        """Return one line of JSON."""
        rows = [{**asdict(row), "verdict": row.verdict.name, "next_step": row.next_step} for row in self.rows]
        for row in rows:
            del row["advice"]
        return json.dumps({**asdict(self), "verdict": self.verdict.name, "summary": self.summary, "rows": rows})

    def as_text(self) -> str:
        """Return the summary, a table of resources by node, and each cause with its next step."""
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
        if self.indirect:
            lines += [
                "",
                f"The live checks did not run on {', '.join(self.indirect)}. What is shown there comes from Pacemaker,",
                "the agents' node attributes, and a connection to each service's port.",
                *(f"  {error}" for error in self.indirect.values() if error),
            ]
        for group in self._problems_by_cause():
            lines += ["", _describe(group), f"  Next step: {_next_step(group)}"]
        return "\n".join(map(printable, lines))


def _describe(rows: Sequence[Row]) -> str:
    """Return ``RESOURCES on NODES: CAUSE`` for rows with one cause. If a node itself is affected, only it is named."""
    resources: dict[str, list[str]] = {}
    for row in rows:
        resources.setdefault(row.node, []).append(row.resource)
    nodes: dict[str, list[str]] = {}
    for node, names in resources.items():
        nodes.setdefault("" if _CLUSTER in names else ", ".join(names), []).append(node)
    labels = (" on ".join(filter(None, (what, ", ".join(filter(None, where))))) for what, where in nodes.items())
    return f"{'; '.join(labels) or 'cluster'}: {rows[0].cause}"


def _next_step(rows: Sequence[Row]) -> str:
    """Return the common advice of *rows*, with RESOURCE and NODE where they differ."""
    resources, nodes = {row.resource for row in rows}, {row.node for row in rows}
    resource = resources.pop() if len(resources) == 1 else "RESOURCE"
    node = nodes.pop() if len(nodes) == 1 else "NODE"
    # Not str.format, because the advice can contain names that came from a node.
    return rows[0].advice.replace("{resource}", resource).replace("{node}", node)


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
        except (Failed, ValueError):
            continue
    return max(views, key=lambda view: (view.quorate, bool(view.dc)), default=None)


def build_report(observations: Sequence[Observation], login_errors: Mapping[str, str] | None = None) -> Report:
    """Judge a cluster by the *observations* of its nodes.

    A node without an observation is judged by what the others know. *login_errors* say why it has none, by node.
    """
    by_node = {each.node: each for each in observations}
    view = cluster_view(observations)
    if view is None:
        return Report(tuple(_rows_without_pacemaker(observations)))
    rows = list(_cluster_rows(view))
    unavailable = []
    for resource in dict.fromkeys(each.resource for each in view.instances):
        found = _with_divergence(list(_resource_rows(view, resource, by_node)), resource, by_node)
        rows += [*found, *_safeguard_rows(resource, observations), *_membership_rows(resource, found, by_node)]
        usable = any(row.verdict in (Verdict.OK, Verdict.UNKNOWN) for row in found)
        if not usable and not any(each.agent.startswith("stonith:") for each in _instances(view, resource)):
            unavailable.append(resource)
    online = [each.name for each in view.nodes if each.online and not each.unclean]
    indirect = {name: (login_errors or {}).get(name, "") for name in online if name not in by_node}
    if indirect and all(each.error for each in observations):
        cause = next(each.error for each in observations if each.crm_mon)
        rows.append(_cluster_row("unknown", Verdict.UNKNOWN, cause, "try again, or name every node with --host"))
    return Report(tuple(rows), tuple(unavailable), tuple(each.node for each in observations if each.checks), indirect)


def _membership_rows(resource: str, rows: Sequence[Row], observations: Mapping[str, Observation]) -> Iterator[Row]:
    """Yield a warning if a checked instance has fewer members than seem to work, while some were not checked."""
    working = [row.node for row in rows if not row.verdict]
    if all(node in observations for node in working):
        return
    for node, each in observations.items():
        if resource in each.checks and 0 < (count := len(each.checks[resource].members)) < len(working):
            cause = f"Its {resource} cluster has {count} member(s), but Pacemaker runs {len(working)} instances"
            advice = "if this lasts, run quorate-status on the other nodes: one of them may form a second cluster"
            yield _cluster_row("incomplete", Verdict.WARNING, cause, advice, node)


def _symptoms(observations: Mapping[str, Observation], resource: str) -> dict[str, Symptom]:
    """Return the first known problem of *resource* on each node that has not checked it."""
    found: dict[str, Symptom] = {}
    for symptom in (each for observation in observations.values() for each in observation.symptoms):
        own = observations.get(symptom.node)
        if symptom.resource == resource and not (own and resource in own.checks):
            found.setdefault(symptom.node, symptom)
    return found


def _safeguard_rows(resource: str, observations: Sequence[Observation]) -> Iterator[Row]:
    """Yield a warning for each instance that lacks a protection. Its own row stays OK, because clients can use it."""
    for each in observations:
        if resource in each.checks and (cause := each.checks[resource].missing_safeguard):
            advice = f"restart {resource} there, one node at a time; if this remains, see the troubleshooting guide"
            yield _cluster_row("unprotected", Verdict.WARNING, cause, advice, each.node)


def _with_divergence(rows: list[Row], resource: str, observations: Mapping[str, Observation]) -> list[Row]:
    """Return *rows*, with CRITICAL for each node that has diverged or that serves clients in a second cluster."""
    checks = {name: each.checks[resource] for name, each in observations.items() if resource in each.checks}
    views = {name: Membership(each.cluster, each.members, each.member) for name, each in checks.items() if each.members}
    causes = {
        name: f"It does not form one cluster with {', '.join(others)}, and may have writes that they lack"
        for name, others in separated(views).items()
    }
    causes.update({name: each.problem for name, each in checks.items() if each.diverged})
    causes.update({name: each.problem for name, each in _symptoms(observations, resource).items() if each.diverged})
    advice = "keep the data of the other nodes by running this on {node}, which sets its own data aside: "
    advice += rebuild_command("{resource}", "{node}")
    unlisted = [Row(resource, name, "Stopped") for name in causes if all(row.node != name for row in rows)]
    return [
        replace(row, verdict=Verdict.CRITICAL, cause=causes[row.node], advice=advice) if row.node in causes else row
        for row in (*rows, *unlisted)
    ]


def _instances(view: ClusterStatus, resource: str) -> list[Instance]:
    return [each for each in view.instances if each.resource == resource]


def _rows_without_pacemaker(observations: Sequence[Observation]) -> Iterator[Row]:
    for each in observations:
        if each.checks:
            yield _cluster_row("down", Verdict.CRITICAL, each.error, "systemctl start pacemaker", each.node)
        else:
            advice = "use --host USER@HOST with a node that runs Pacemaker, and that needs no prompt to log in"
            yield replace(_not_checked(_CLUSTER, each.node, "unknown", each), advice=advice)
        for resource, check in each.checks.items():
            yield Row(resource, each.node, "unknown", check.answers, check.replication, cause=check.problem)


def _cluster_row(state: str, verdict: Verdict, cause: str, advice: str, node: str = "") -> Row:
    return Row(_CLUSTER, node, state, verdict=verdict, cause=cause, advice=advice)


def _cluster_rows(view: ClusterStatus) -> Iterator[Row]:
    if not view.quorate:
        online = ", ".join(node.name for node in view.nodes if node.online and not node.unclean)
        cause = f"No quorum in the partition with {online}" if view.dc else "No DC has been elected"
        advice = "start or reconnect a majority of the nodes; see corosync-quorumtool"
        yield _cluster_row("no quorum", Verdict.CRITICAL, cause, advice)
    for node in view.nodes:
        if problem := _node_problem(node):
            yield _cluster_row(problem[0], Verdict.WARNING, f"The node is {problem[0]}", problem[1], node.name)
    if not view.instances:
        yield _cluster_row("empty", Verdict.UNKNOWN, "No resource is configured", "load the configuration")
    explained = {"", *(node.name for node in view.nodes if node.maintenance)}
    if unmanaged := {each.resource for each in view.instances if not each.managed and each.node not in explained}:
        cause = f"Pacemaker does not manage or recover {', '.join(sorted(unmanaged))}"
        advice = "end the maintenance with 'crm maintenance off' or 'crm resource manage RESOURCE'"
        yield _cluster_row("unmanaged", Verdict.WARNING, cause, advice)


def _node_problem(node: NodeState) -> tuple[str, str] | None:
    """Return the state and the advice for a node that cannot run resources normally."""
    if node.unclean:
        return "unclean", "wait for fencing, which blocks recovery; see stonith_admin --history {node}"
    if not node.online or node.pending:
        return "offline", "power it on, and start Pacemaker there"
    if node.standby:
        return "in standby", "crm node online {node}"
    return ("in maintenance", "crm node ready {node}") if node.maintenance else None


def _resource_rows(view: ClusterStatus, resource: str, observations: Mapping[str, Observation]) -> Iterator[Row]:
    instances = _instances(view, resource)
    active = {each.node: each for each in instances if each.node}
    lost = {each.name: _node_problem(each) for each in view.nodes if each.unclean or not each.online}
    for node, instance in sorted(active.items()):
        observation = observations.get(node)
        checked = instance.agent in _CHECKED_AGENTS and observation is not None
        check = _check_of(observations, resource, node)
        row = _active_row(view, instance, check)
        if not check and (problem := lost.get(node)):
            # Pacemaker shows the resources of a lost node as Started until it has been fenced.
            state, advice = problem
            yield Row(resource, node, state, verdict=Verdict.WARNING, cause=f"The node is {state}", advice=advice)
        elif not check and not row.verdict and (symptom := _indirect_symptom(observations, resource, node)):
            step = _WAIT_FOR_JOIN if symptom.joining else "run quorate-status on {node} for the cause"
            yield replace(row, verdict=Verdict.WARNING, cause=symptom.problem, advice=step)
        elif checked and not check and not row.verdict:
            yield _not_checked(resource, node, row.pacemaker, observation)
        else:
            yield row
    stopped = [each for each in instances if not each.node]
    if stopped:
        # crm_mon does not say where an instance should run. A clone with one per node belongs on the remaining nodes.
        idle = [node.name for node in view.nodes if node.name not in active and not node.remote]
        for node in idle if len(idle) == len(stopped) and stopped[0].clone else [""]:
            yield _stopped_row(view, stopped[0], node)


def _check_of(observations: Mapping[str, Observation], resource: str, node: str) -> Check | None:
    """Return the instance's own check, which counts as failed if no other node can connect to it."""
    own = observations[node].checks.get(resource) if node in observations else None
    if own and own.peers and (peers := _cannot_connect(observations, resource, node)):
        # The checks are not simultaneous, so the service may also have just started.
        return Check(True, True, f"It answers locally, but not to {peers}: if this lasts, check the firewall")
    return own


def _indirect_symptom(observations: Mapping[str, Observation], resource: str, node: str) -> Symptom | None:
    """Return what the other nodes know to be wrong with an instance that has no check of its own."""
    if symptom := _symptoms(observations, resource).get(node):
        return symptom
    peers = _cannot_connect(observations, resource, node)
    return Symptom(resource, node, f"Its port accepts no connection from {peers}") if peers else None


def _cannot_connect(observations: Mapping[str, Observation], resource: str, node: str) -> str:
    """Return the nodes that tried the instance's port, as ``n1 or n2``, if all of them failed. Otherwise ""."""
    checks = {name: each.checks[resource] for name, each in observations.items() if resource in each.checks}
    reached = {name: each.peers[node] for name, each in checks.items() if name != node and node in each.peers}
    return "" if any(reached.values()) else " or ".join(reached)


def _not_checked(resource: str, node: str, state: str, observation: Observation | None) -> Row:
    cause = f"Not checked: {observation.error if observation and observation.error else 'the node sent no result'}"
    step = "make sure that {node} is up, and that you can run quorate-status there as root without a prompt"
    return Row(resource, node, state, verdict=Verdict.UNKNOWN, cause=cause, advice=step)


def _last_reason(view: ClusterStatus, resource: str, node: str) -> str:
    failures = [each for each in view.failures if each.resource == resource and node in ("", each.node)]
    reason = redact(failures[-1].reason or str(failures[-1])) if failures else ""
    standard, _, unit = _instances(view, resource)[0].agent.partition(":")
    if standard == "systemd" and reason not in ("", _REPORTED):
        # Pacemaker passes on only the job's result, such as "failed".
        return f"Unit {unit}: {reason}; the cause is in: journalctl -u {unit}"
    return "Reported by the sentinel or an operator; see quorate-sentinel status" if reason == _REPORTED else reason


def _active_row(view: ClusterStatus, instance: Instance, check: Check | None) -> Row:
    """Judge an instance by its live check. Old failures and warnings stay in crm_mon long after they have ended."""
    resource, node = instance.resource, instance.node
    # A first monitor is pending for as long as another operation delays it.
    pending = "" if instance.pending == "Monitoring" else instance.pending
    state = "blocked" if instance.blocked else "FAILED" if instance.failed else pending or instance.role
    answers, replication, problem = (check.answers, check.replication, check.problem) if check else (None, "", "")
    reason = _last_reason(view, resource, node)
    retrying = bool(reason) and state not in crm_mon.ACTIVE_ROLES and not (check and check.answers)
    if retrying:
        # In a restart loop, the last exit reason says more than a missing process or a closed port.
        problem = reason
    verdict, cause = Verdict.WARNING, problem or reason or f"The instance is {state}"
    if not view.quorate and (problem or state not in crm_mon.ACTIVE_ROLES):
        step = _RESTORE_QUORUM
    elif instance.blocked:
        step = _CLEAN_UP + " --node {node}"
    elif not instance.managed and problem:
        step = "Pacemaker does not manage this resource: repair it manually, or end the maintenance"
    elif retrying:
        step = "Pacemaker is retrying; if the same reason returns, act on it: see the troubleshooting guide"
    elif state not in crm_mon.ACTIVE_ROLES:
        step = "wait for Pacemaker to finish; if this lasts, read the service's log on that node"
    elif not problem:
        state += "" if instance.managed else " (unmanaged)"
        verdict, cause, step = Verdict.OK, "", ""
    elif answers is None:
        verdict, step = Verdict.UNKNOWN, "run quorate-doctor on that node"
    elif check and check.joining:
        step = _WAIT_FOR_JOIN
    elif answers:
        step = "correct the cause, and restart it if you change its files; see the troubleshooting guide"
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
    elif not view.quorate:
        cause, step = "Not started without quorum", _RESTORE_QUORUM
    elif cause := _last_reason(view, resource, node):
        step = f"if Pacemaker does not restart it, {_CLEAN_UP}"
    else:
        cause = "Not started, without a failure of its own"
        step = "it may wait for another resource; run: quorate cib why "
        step += "{resource} {node}" if node else "{resource}"
        step += f" --host root@{view.dc}"
    return Row(resource, node, "Stopped", verdict=Verdict.WARNING, cause=cause, advice=step)
