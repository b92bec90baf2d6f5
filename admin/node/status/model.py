"""The report of ``quorate status``, and its forms as text and as JSON. No I/O."""

from __future__ import annotations

import json
import time
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, field
from enum import IntEnum, StrEnum
from itertools import groupby

from quorate.admin.node.status.findings import Decision, Finding, Step
from quorate.admin.node.status.shortages import Shortage
from quorate.lib.cluster import crm_mon
from quorate.lib.untrusted import is_plain_name, printable

CLUSTER = "(cluster)"
"""The *resource* of a row that is about a node or the whole cluster."""


class ClusterState(StrEnum):
    """The *pacemaker* field of a row that is about a node or the whole cluster. The values appear in the JSON."""

    UNKNOWN = "unknown"
    DOWN = "down"
    """Pacemaker does not respond."""
    NO_QUORUM = "no quorum"
    EMPTY = "empty"
    """No resource is configured."""
    UNFENCED = "unfenced"
    """Fencing is disabled although there is a fence device."""
    UNMANAGED = "unmanaged"
    UNCLEAN = "unclean"
    OFFLINE = "offline"
    IN_STANDBY = "in standby"
    IN_MAINTENANCE = "in maintenance"
    SICK = "sick"
    """The majority of the sentinels finds the node, or a part of it, sick."""
    STRANDED = "stranded"
    """A resource has no other node to run on."""
    INCOMPLETE = "incomplete"
    """A database or broker cluster has fewer members than Pacemaker runs."""
    HINDERED = "hindered"
    """An instance is ready, but some of its clients are held up."""
    DEGRADED = "degraded"
    """An instance is ready, but its last monitor returned OCF_DEGRADED."""
    UNPROTECTED = "unprotected"
    """An instance lacks a safeguard."""
    UNREPLICATED = "unreplicated"
    """Some queues have too few replicas."""
    NO_SERVER = "no server"
    """The node's HAProxy has no usable server for a service."""
    UNCHECKED = "unchecked"
    """A database server refuses the account of HAProxy's check."""
    MISROUTED = "misrouted"
    """The traffic does not follow the instances' readiness."""


class Verdict(IntEnum):
    """The exit codes of a monitoring plugin (https://www.monitoring-plugins.org/doc/guidelines.html)."""

    OK = 0
    WARNING = 1
    CRITICAL = 2
    UNKNOWN = 3


_BY_SEVERITY = (Verdict.CRITICAL, Verdict.WARNING, Verdict.UNKNOWN, Verdict.OK)
_MAX_STEPS = 5


@dataclass(frozen=True)
class Row:
    """One instance of a resource, or a problem of a node or the cluster.

    Attributes:
        node: Empty for an instance that runs nowhere.
        pacemaker: Its state according to Pacemaker, such as ``Started``, or a ClusterState.
        answers: Whether it responded to the live check. None if it was not checked.
        verdict: WARNING if clients cannot rely on this instance, UNKNOWN if that could not be verified.
        advice: The next step, with the placeholders ``{resource}`` and ``{node}``.
        affected_by: The :attr:`label` of the row that has the root cause, if this row's problem only follows from it.
        withdrawn: Whether its sentinel has taken it out of HAProxy and the DNS aliases.
        concerns: In a node's warning about an instance that clients can still use, the resource of that instance.
        age: The seconds since its sentinel's successful check began, unless the full live check has replaced that.
    """

    resource: str
    node: str
    pacemaker: str
    answers: bool | None = None
    replication: str = ""
    verdict: Verdict = Verdict.OK
    cause: str = ""
    advice: str = ""
    affected_by: str = ""
    withdrawn: bool = False
    concerns: str = ""
    age: float | None = None

    @property
    def label(self) -> str:
        """``RESOURCE on NODE``, or only the resource if it runs nowhere."""
        return f"{self.resource} on {self.node}" if self.node else self.resource

    @property
    def next_step(self) -> str:
        """What the operator should do, or "" if the row is OK."""
        if self.affected_by:
            return f"correct {self.affected_by} first"
        # Not str.format, because the advice can contain names that came from a node.
        step = self.advice.replace("{resource}", for_command(self.resource, "RESOURCE"))
        return step.replace("{node}", for_command(self.node, "NODE"))


@dataclass(frozen=True)
class Report:
    """The rows of a cluster.

    Attributes:
        unavailable: The resources that no node provides.
        checked: The nodes on which the live checks ran.
        indirect: The online nodes that are judged by what the others know, each with the error of its login, if any.
        backends: Where HAProxy sends clients, as text by backend and by the node of the proxy.
        aliases: The nodes, or foreign addresses, that each DNS name resolves to.
        findings: What the majority of the sentinels finds sick now.
        decisions: Its stops and evictions whose node is not fully back. They do not count for the verdict.
        shortages: What will run out. They count for the verdict, but not for the health or the problems.
        unmeasured: Why some shortages may be missing. That does not count for the verdict.
    """

    rows: tuple[Row, ...]
    unavailable: tuple[str, ...] = ()
    checked: tuple[str, ...] = ()
    indirect: dict[str, str] = field(default_factory=dict)
    backends: dict[str, dict[str, str]] = field(default_factory=dict)
    aliases: dict[str, list[str]] = field(default_factory=dict)
    findings: tuple[Finding, ...] = ()
    decisions: tuple[Decision, ...] = ()
    shortages: tuple[Shortage, ...] = ()
    unmeasured: tuple[str, ...] = ()

    @classmethod
    def of_error(cls, message: str) -> Report:
        """Return the UNKNOWN report of a run that could not begin."""
        return cls((cluster_row(ClusterState.UNKNOWN, Verdict.UNKNOWN, message, "see --help"),))

    @property
    def verdict(self) -> Verdict:
        """The :attr:`health`, but at least WARNING if something will run out."""
        return min(self.health, Verdict.WARNING if self.shortages else Verdict.OK, key=_BY_SEVERITY.index)

    @property
    def health(self) -> Verdict:
        """The worst verdict of the rows. It is CRITICAL if a resource is unavailable."""
        verdicts = {row.verdict for row in self.rows} | {Verdict.CRITICAL if self.unavailable else Verdict.OK}
        return min(verdicts, key=_BY_SEVERITY.index)

    @property
    def problems(self) -> list[Row]:
        """The rows that are not OK. Root causes come first: the worst, those of an outage, and then sick nodes."""
        outages = {row.affected_by or row.label for row in self.rows if row.resource in self.unavailable}
        return sorted(
            (row for row in self.rows if row.verdict),
            key=lambda row: (
                bool(row.affected_by),
                _BY_SEVERITY.index(row.verdict),
                row.label not in outages,
                row.pacemaker != ClusterState.SICK,
            ),
        )

    def _root_causes(self) -> list[list[Row]]:
        groups: dict[tuple[str, str], list[Row]] = {}
        for row in self.problems:
            if not row.affected_by:
                groups.setdefault((row.cause, row.advice), []).append(row)
        return list(groups.values())

    @property
    def summary(self) -> str:
        """One line, which monitoring systems display."""
        groups = self._root_causes()
        if self.verdict is not self.health:
            others = len(self.shortages) - 1 + len(groups)
            text = self.shortages[0].describe() + (f" (and {others} more)" if others else "")
        elif groups:
            text = _describe(groups[0]) + (f" (and {len(groups) - 1} more)" if groups[1:] else "")
            # Without quorum, this is the view of a minority, and the resources may be available elsewhere.
            if self.unavailable and groups[0][0].verdict is not Verdict.CRITICAL:
                text += f"; no usable instance of {', '.join(self.unavailable)}"
        elif not self.checked:
            text = f"{len(self.rows)} instances according to Pacemaker; none has a live check"
        else:
            text = f"{len(self.rows)} instances, checked on {', '.join(self.checked)}"
            if self.indirect:
                text += f"; {', '.join(self.indirect)} only as seen from there"
            if self.unmeasured:
                text += "; not everything that can run out was measured"
        return printable(f"{self.verdict.name}: {text}")

    def as_json(self) -> str:
        """Return one line of JSON."""
        rows = [{**asdict(row), "verdict": row.verdict.name, "next_step": row.next_step} for row in self.rows]
        for row in rows:
            del row["advice"]
        shortages = [{**asdict(shortage), "next_step": shortage.next_step} for shortage in self.shortages]
        verdicts = {"verdict": self.verdict.name, "health": self.health.name, "summary": self.summary}
        return json.dumps({**asdict(self), **verdicts, "rows": rows, "shortages": shortages})

    def as_text(self) -> str:
        """Return the summary, each root cause with its next step, and the tables of the resources and the traffic."""
        lines = [self.summary]
        for group in self._root_causes():
            labels = {row.label for row in group}
            affected = [row for row in self.rows if row.affected_by in labels]
            lines += ["", _describe(group)]
            if affected:
                lines.append(f"  Affected by it: {_name(affected)}")
            lines += _next_steps(group)
        for finding in self.findings:
            if finding.obstacle:
                lines += ["", *_describe_obstacle(finding)]
        for decision in self.decisions:
            lines += ["", *_describe_decision(decision)]
        lines += _describe_shortages(self.shortages, self.unmeasured)
        cells: dict[str, dict[str, str]] = {}
        for row in self.rows:
            if row.resource != CLUSTER:
                cells.setdefault(row.resource, {})[row.node] = _cell(row)
        lines += _table("RESOURCE", sorted({row.node for row in self.rows} - {""}), cells)
        lines += _table(
            "HAPROXY BACKEND", sorted({n for servers in self.backends.values() for n in servers}), self.backends
        )
        aliases = {name: {"RECORDS": ", ".join(nodes) or "none"} for name, nodes in self.aliases.items()}
        lines += _table("DNS ALIAS", ["RECORDS"], aliases)
        if ages := [row.age for row in self.rows if row.age is not None]:
            lines += [
                "",
                f"The sentinels' results are up to {max(ages):.0f} s old. To check everything now, add --full.",
            ]
        if self.indirect:
            lines += [
                "",
                f"The live checks did not run on {', '.join(self.indirect)}. What is shown there comes from their",
                "sentinels, Pacemaker, the agents' node attributes, and a connection to each service's port.",
                "To check a node first-hand, name it with --host.",
                *(f"  {error}" for error in self.indirect.values() if error),
            ]
        return "\n".join(map(printable, lines))


def for_command(name: str, placeholder: str) -> str:
    """Return a *name* that a node supplied if it is safe in a command that the operator pastes, else *placeholder*."""
    return name if is_plain_name(name) else placeholder


def _table(title: str, columns: Sequence[str], cells: Mapping[str, Mapping[str, str]]) -> list[str]:
    """Return an empty line and a table, or nothing without *cells*. The cell of the column "" fills a line's gaps."""
    table = [[title, *columns]]
    table += [[name, *(line.get(column, line.get("", "-")) for column in columns)] for name, line in cells.items()]
    widths = [max(map(len, column)) for column in zip(*table, strict=False)]
    return ["", *("  ".join(map(str.ljust, line, widths)).rstrip() for line in table)] if cells else []


def _describe(rows: Sequence[Row]) -> str:
    return f"{_name(rows)}: {rows[0].cause}"


def _describe_shortages(shortages: Sequence[Shortage], unmeasured: Sequence[str]) -> list[str]:
    lines = []
    for step, group in groupby(shortages, key=lambda shortage: shortage.next_step):
        lines += ["", *(shortage.describe() for shortage in group), f"  Next step: {step}"]
    if unmeasured:
        lines += ["", *(f"Not measured on {cause}" for cause in unmeasured)]
    return lines


def _describe_obstacle(finding: Finding) -> list[str]:
    return [
        f"Only reported: {', '.join(finding.witnesses)} would {_action(finding)}",
        f"  Evidence: {finding.evidence}",
        f"  Obstacle: {finding.obstacle}",
        "  There is nothing to undo.",
    ]


def _describe_decision(decision: Decision) -> list[str]:
    try:
        when = time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(decision.at))
    except (OverflowError, OSError, ValueError):
        when = "an unknown time"
    return [
        f"Decision: {', '.join(decision.witnesses)} decided to {_action(decision)} at {when}",
        f"  Evidence: {decision.evidence}",
        f"  To undo it: {decision.undo}",
    ]


def _action(entry: Finding | Decision) -> str:
    if entry.service and entry.step is not Step.EVICT:
        return f"{entry.step} {entry.service} on {entry.node}"
    return f"{entry.step} {entry.node}"


def _name(rows: Sequence[Row]) -> str:
    """Return ``RESOURCES on NODES``. If a node itself is affected, only it is named."""
    resources: dict[str, list[str]] = {}
    for row in rows:
        resources.setdefault(row.node, []).append(row.resource)
    nodes: dict[str, list[str]] = {}
    for node, names in resources.items():
        nodes.setdefault("" if CLUSTER in names else ", ".join(names), []).append(node)
    labels = (" on ".join(filter(None, (what, ", ".join(filter(None, where))))) for what, where in nodes.items())
    return "; ".join(labels) or "cluster"


def _next_steps(rows: Sequence[Row]) -> list[str]:
    """Return a line for each different next step of *rows*, so that every command can be pasted."""
    steps = [f"  Next step: {step}" for step in dict.fromkeys(row.next_step for row in rows)]
    if len(steps) > _MAX_STEPS:
        return [*steps[:_MAX_STEPS], "  Do the same for the others."]
    return steps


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


def cluster_row(state: ClusterState, verdict: Verdict, cause: str, advice: str, *, node: str = "") -> Row:
    """Return the row for a problem of *node*, or of the whole cluster."""
    return Row(CLUSTER, node, state, verdict=verdict, cause=cause, advice=advice)
