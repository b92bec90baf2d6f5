"""The report of ``quorate status``, and its forms as text and as JSON. No I/O."""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass, field
from functools import cached_property
from operator import attrgetter
from typing import Any

from quorate.admin.node.status import text
from quorate.admin.node.status.activities import Activity
from quorate.admin.node.status.capacity_warnings import CapacityWarning
from quorate.admin.node.status.clients import ClientView, NodeSummary, Redundancy
from quorate.admin.node.status.diagnosis import Cause, find_causes
from quorate.admin.node.status.findings import Decision, Finding
from quorate.admin.node.status.rows import CLUSTER, ClusterState, Row, Verdict, cluster_row
from quorate.lib.cluster.status_codes import Code
from quorate.lib.untrusted import printable

__all__ = ["CLUSTER", "ClusterState", "Report", "Row", "Verdict"]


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
        decisions: The sentinels' stops and evictions of nodes that have not recovered. They do not affect the verdict.
        shortages: The capacity warnings. They affect :attr:`verdict`, but not :attr:`health` or :attr:`problems`.
        unmeasured: Why some capacity was not measured. This does not affect the verdict.
        activities: What an operator is doing. A change or a restore does not count for the verdict.
        clients, redundancy, nodes: See :mod:`.clients`. They are empty if no node has Pacemaker's state.
    """

    rows: tuple[Row, ...]
    unavailable: tuple[str, ...] = ()
    checked: tuple[str, ...] = ()
    indirect: dict[str, str] = field(default_factory=dict)
    backends: dict[str, dict[str, str]] = field(default_factory=dict)
    aliases: dict[str, list[str]] = field(default_factory=dict)
    findings: tuple[Finding, ...] = ()
    decisions: tuple[Decision, ...] = ()
    shortages: tuple[CapacityWarning, ...] = ()
    unmeasured: tuple[str, ...] = ()
    activities: tuple[Activity, ...] = ()
    clients: tuple[ClientView, ...] = ()
    redundancy: Redundancy = field(default_factory=Redundancy)
    nodes: tuple[NodeSummary, ...] = ()

    @classmethod
    def of_error(cls, message: str) -> Report:
        """Return the UNKNOWN report of a run that could not begin."""
        return cls((cluster_row(ClusterState.UNKNOWN, Verdict.UNKNOWN, Code.NOT_CHECKED, message, "see --help"),))

    @property
    def verdict(self) -> Verdict:
        """The :attr:`health`, but at least WARNING if something will run out."""
        return min(self.health, Verdict.WARNING if self.shortages else Verdict.OK, key=attrgetter("rank"))

    @property
    def health(self) -> Verdict:
        """The worst verdict of the rows. It is CRITICAL if a resource is unavailable."""
        verdicts = {row.verdict for row in self.rows} | {Verdict.CRITICAL if self.unavailable else Verdict.OK}
        return min(verdicts, key=attrgetter("rank"))

    @property
    def problems(self) -> list[Row]:
        """The rows that are not OK. Root causes come first: the worst, those of an outage, and then sick nodes."""
        outages = {row.affected_by or row.label for row in self.rows if row.resource in self.unavailable}
        return sorted(
            (row for row in self.rows if row.verdict),
            key=lambda row: (
                bool(row.affected_by),
                row.verdict.rank,
                row.label not in outages,
                row.pacemaker != ClusterState.SICK,
            ),
        )

    @cached_property
    def causes(self) -> list[Cause]:
        """One cause for each sick node, and the causes that concern the whole cluster. Act on the first cause."""
        warnings = [row for warning in self.shortages for row in warning.as_rows()]
        return find_causes([*self.rows, *warnings], self.unavailable)

    @property
    def headline(self) -> str:
        """The first line of the text, which monitoring systems display."""
        return printable(text.headline(self.verdict, self.activities, self.clients, self.causes))

    @property
    def summary(self) -> str:
        """The verdict and the first cause in full, as one line for a log or an error message."""
        if self.causes:
            first, *others = self.causes
            line = f"{first.subject}: {first.text}" + (f" (and {len(others)} more)" if others else "")
            # Without quorum, this is the view of a minority, and the resources may be available elsewhere.
            if self.unavailable and first.code is not Code.NO_QUORUM:
                line += f"; no usable instance of {', '.join(self.unavailable)}"
        elif not self.checked:
            line = f"{len(self.rows)} instances according to Pacemaker; none has a live check"
        else:
            line = f"{len(self.rows)} instances, checked on {', '.join(self.checked)}"
            if self.indirect:
                line += f"; {', '.join(self.indirect)} only as seen from there"
            if self.unmeasured:
                line += "; not everything that can run out was measured"
        return printable(f"{self.verdict.name}: {line}")

    def as_json(self) -> str:
        """Return one line of JSON."""
        document = asdict(self)
        document.update(verdict=self.verdict.name, health=self.health.name, summary=self.summary)
        document["rows"] = [_row_as_data(row) for row in self.rows]
        document["shortages"] = [
            asdict(warning) | {"code": warning.code, "next_step": warning.next_step} for warning in self.shortages
        ]
        document["causes"] = [
            vars(cause) | {"affected": [row.label for row in cause.affected], "runbook": cause.code.runbook}
            for cause in self.causes
        ]
        return json.dumps(document)

    def as_text(self, *, details: bool = False) -> str:
        """Return the first screen. With *details*, add all causes and the tables of the resources and the traffic."""
        lines = [self.headline, *text.overview(self.activities, self.clients, self.redundancy)]
        lines += text.describe_causes(self.causes, details=details)
        lines += text.describe_steps(self.findings, self.decisions)
        lines += text.node_table(self.nodes, self.causes)
        if details:
            proxies = sorted({node for servers in self.backends.values() for node in servers})
            aliases = {name: {"RECORDS": ", ".join(nodes) or "none"} for name, nodes in self.aliases.items()}
            lines += text.resource_table(self.rows)
            lines += text.matrix("HAPROXY BACKEND", proxies, self.backends)
            lines += text.matrix("DNS ALIAS", ["RECORDS"], aliases)
        if notes := self._notes(details=details):
            lines += ["", *notes]
        return "\n".join(map(printable, lines))

    def _notes(self, *, details: bool) -> list[str]:
        """Return what the report is based on."""
        notes = []
        if details or not self.health:
            notes += [f"Not measured on {cause}" for cause in self.unmeasured]
        if self.indirect:
            nodes = ", ".join(self.indirect)
            notes.append(f"No answer from {nodes}: judged by the sentinels and Pacemaker, without the disks.")
        if details:
            notes += [f"  {error}" for error in self.indirect.values() if error]
            if ages := [row.age for row in self.rows if row.age is not None]:
                notes.append(f"The sentinels' results are up to {max(ages):.0f} s old. To check now, add --full.")
        return notes


def _row_as_data(row: Row) -> dict[str, Any]:
    data = asdict(row) | {"verdict": row.verdict.name, "next_step": row.next_step}
    del data["advice"]
    return data
