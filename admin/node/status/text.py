"""The parts of the status as lines of text. No line is wrapped, so that every command can be pasted. No I/O."""

from __future__ import annotations

import time
from collections.abc import Iterable, Mapping, Sequence

from quorate.admin.node.status.activities import Activity
from quorate.admin.node.status.clients import ClientGroup, ClientState, ClientView, NodeSummary, Redundancy
from quorate.admin.node.status.diagnosis import Cause, name_rows
from quorate.admin.node.status.findings import Decision, Finding, Step
from quorate.admin.node.status.rows import CLUSTER, Row, Verdict
from quorate.lib.cluster import crm_mon
from quorate.lib.table import aligned

WIDTH = 80
"""The columns that the table of the nodes may use."""
_SHOWN_CAUSES = 3
_SHOWN_FURTHER = 2
_SHOWN_REASONS = 2


def headline(
    verdict: Verdict, activities: Sequence[Activity], clients: Sequence[ClientView], causes: Sequence[Cause]
) -> str:
    """Return the first line: the verdict, what an operator is doing, what the clients see, and the first cause."""
    sentences = [activity.title for activity in activities]
    states = []
    for state in ClientState:
        if groups := [view.group for view in clients if view.state is state]:
            states.append(f"{', '.join(groups)} {state}")
    sentences.append("; ".join(states) or "What the clients see is not known")
    if causes:
        place = f" on {', '.join(causes[0].nodes)}" if causes[0].nodes else ""
        more = f" (and {len(causes) - 1} more)" if causes[1:] else ""
        sentences.append(f"Cause: {causes[0].code}{place}{more}")
    return f"{verdict.name}: {'. '.join(sentences)}"


def overview(activities: Sequence[Activity], clients: Sequence[ClientView], redundancy: Redundancy) -> list[str]:
    """Return the lines that explain the headline."""
    lines = [f"{activity.title} [{activity.code}]. {activity.text}." for activity in activities]
    for view in clients:
        if view.state in (ClientState.FAILING, ClientState.DEGRADED):
            problem = "no usable instance of" if view.state is ClientState.FAILING else "requests fail or are late at"
            lines.append(f"{view.group}: {problem} {', '.join(view.resources)}.")
    reasons = "; ".join(redundancy.reasons[:_SHOWN_REASONS])
    if redundancy.survives:
        lines.append("The failure of any one node would be survived.")
    elif redundancy.survives is False:
        lines.append(f"A further failure may NOT be survived: {reasons}.")
    elif reasons:
        lines.append(f"Whether a failure would be survived is not known: {reasons}.")
    return lines


def describe_causes(causes: Sequence[Cause], *, details: bool) -> list[str]:
    """Return the first causes with their consequences and next steps, or all of them with *details*."""
    shown = causes if details else causes[:_SHOWN_CAUSES]
    lines = []
    for cause in shown:
        lines += ["", f"[{cause.code}] {cause.subject}: {cause.text}"]
        further = cause.further if details else cause.further[:_SHOWN_FURTHER]
        lines += [f"  Also: {text}" for text in further]
        if len(further) < len(cause.further):
            lines.append(f"  Also: {len(cause.further) - len(further)} more, which --details shows")
        if details:
            lines += [f"  Affected by it: {name_rows([row])}: {row.cause}" for row in cause.affected]
        elif instances := [row for row in cause.affected if row.resource != CLUSTER]:
            lines.append(f"  Affected by it: {name_rows(instances)}")
        lines += [f"  Next step: {cause.next_step}", f"  Runbook: {cause.code.runbook}"]
    if hidden := causes[len(shown) :]:
        codes = ", ".join(dict.fromkeys(cause.code for cause in hidden))
        lines += ["", f"{len(hidden)} more, which --details shows: {codes}"]
    return lines


def describe_steps(findings: Iterable[Finding], decisions: Iterable[Decision]) -> list[str]:
    """Return who has decided what, and which steps the sentinels may only report."""
    lines = []
    for finding in findings:
        if finding.obstacle:
            lines += ["", f"Only reported: {', '.join(finding.witnesses)} would {_action(finding)}"]
            lines.append(f"  Obstacle: {finding.obstacle}")
    last = None
    for decision in decisions:
        try:
            when = time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(decision.at))
        except (OverflowError, OSError, ValueError):
            when = "an unknown time"
        is_repeated = last == (decision.node, decision.evidence)
        last = (decision.node, decision.evidence)
        lines += [] if is_repeated else [""]
        lines.append(f"Decision: {', '.join(decision.witnesses)} decided to {_action(decision)} at {when}")
        lines += [] if is_repeated else [f"  Evidence: {decision.evidence}"]
        lines.append(f"  {'What follows' if decision.step is Step.EVICT else 'To undo it'}: {decision.undo}")
    return lines


def _action(entry: Finding | Decision) -> str:
    if entry.service and entry.step is not Step.EVICT:
        return f"{entry.step} {entry.service} on {entry.node}"
    return f"{entry.step} {entry.node}"


def node_table(nodes: Sequence[NodeSummary], causes: Sequence[Cause]) -> list[str]:
    """Return a table with one line for each node. A name is shortened if the table would be wider than WIDTH."""
    header = ["PACEMAKER", *(group.upper() for group in ClientGroup), "ROLES", "CAUSE"]
    cells = []
    for node in nodes:
        code = next((cause.code.value for cause in causes if node.name in cause.nodes), "-")
        instances = [node.instances.get(group, "-") for group in ClientGroup]
        cells.append([node.state, *instances, ",".join(node.roles) or "-", code])
    room = WIDTH - sum(max(map(len, column)) + 2 for column in zip(header, *cells, strict=True))
    lines = [[_shortened(node.name, room), *line] for node, line in zip(nodes, cells, strict=True)]
    return _table(["NODE", *header], lines)


def _shortened(name: str, width: int) -> str:
    """Shorten a host name in the middle, because host names differ in their first part or in a final number."""
    if len(name) <= width:
        return name
    tail = (width - 1) // 3
    return f"{name[: width - 1 - tail]}~{name[-tail:]}"


def resource_table(rows: Sequence[Row]) -> list[str]:
    """Return a table with each resource's state on each node."""
    cells: dict[str, dict[str, str]] = {}
    for row in rows:
        if row.resource != CLUSTER:
            cells.setdefault(row.resource, {})[row.node] = _cell(row)
    return matrix("RESOURCE", sorted({row.node for row in rows} - {""}), cells)


def matrix(title: str, columns: Sequence[str], cells: Mapping[str, Mapping[str, str]]) -> list[str]:
    """Return a table with a line for each key of *cells*.

    A line's cell with the column name "" is the default for the line's missing cells.
    """
    lines = [[name, *(line.get(column, line.get("", "-")) for column in columns)] for name, line in cells.items()]
    return _table([title, *columns], lines)


def _table(header: Sequence[str], lines: Sequence[Sequence[str]]) -> list[str]:
    """Return an empty line and a table, or nothing if there are no *lines*."""
    return ["", *aligned([header, *lines])] if lines else []


def _cell(row: Row) -> str:
    text = row.pacemaker
    if result := _check_result(row):
        text += f": {result}"
    if row.withdrawn:
        text += ", withdrawn"
    return text


def _check_result(row: Row) -> str:
    is_active = row.pacemaker in crm_mon.ACTIVE_ROLES
    if row.affected_by:
        return "affected"
    if row.answers is None:
        if row.verdict is Verdict.WARNING and is_active:
            return "UNUSABLE"
        if row.verdict is Verdict.UNKNOWN:
            return row.replication or "not checked"
        return row.replication
    if row.verdict is Verdict.UNKNOWN:
        return "not verified"
    if not row.answers:
        return "NO ANSWER"
    if row.verdict and is_active:
        return "UNUSABLE"
    return row.replication or "answers"
