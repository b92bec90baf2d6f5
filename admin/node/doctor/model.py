"""Checks, their findings, and the report."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import asdict, dataclass, field, replace
from enum import StrEnum
from typing import Any

from quorate.admin.node.doctor.node import Node, Source
from quorate.lib.errors import Problem
from quorate.lib.rc import OcfError
from quorate.lib.redact import redact
from quorate.lib.system import libraries
from quorate.lib.untrusted import printable


class Severity(StrEnum):
    """How much a finding counts. UNKNOWN marks something that could not be checked."""

    ERROR = "error"
    WARNING = "warning"
    UNKNOWN = "unknown"


class Verdict(StrEnum):
    """The result of all checks on all nodes."""

    HEALTHY = "healthy"
    UNHEALTHY = "unhealthy"
    UNKNOWN = "unknown"


EXIT_CODES = {Verdict.HEALTHY: 0, Verdict.UNHEALTHY: 1, Verdict.UNKNOWN: 4}


@dataclass(frozen=True)
class Finding:
    """A fault, or with *severity* UNKNOWN something that could not be checked.

    *subject* is the unit, setting, port or file concerned. The framework sets *check*, and *node* for the findings of
    ``Check.inspect``. An empty *node* means the cluster.
    """

    subject: str
    message: str
    fix: str
    severity: Severity = Severity.ERROR
    node: str = ""
    check: str = ""


@dataclass(frozen=True)
class Check:
    """A read-only check. Neither function may change anything.

    Attributes:
        inspect: Runs as root on each node. An exception becomes an UNKNOWN finding. It may store JSON data without
            secrets in ``node.facts[name]``.
        compare: Gets these facts by node, if at least two nodes have stored some.
    """

    name: str
    inspect: Callable[[Node], Iterable[Finding]]
    compare: Callable[[Mapping[str, Any]], Iterable[Finding]] | None = None


@dataclass
class Inspection:
    """The result from one node. *source* is the value of a Source, or empty if the node was not checked."""

    source: str
    findings: list[Finding]
    # Each check defines the shape of its own facts. Report treats them as untrusted.
    facts: dict = field(default_factory=dict)  # type: ignore[type-arg]


def inspect(node: Node, checks: Iterable[Check]) -> Inspection:
    """Run *checks* on *node*. A check that fails does not affect the others."""
    findings = []
    for check in checks:
        try:
            for finding in check.inspect(node):
                findings.append(replace(finding, check=check.name))
        except Exception as error:
            # The text of an unexpected exception could quote a file with secrets.
            cause = str(error) if isinstance(error, (OSError, OcfError, Problem)) else type(error).__name__
            fix = libraries.explain(error) or "remove the cause and run the doctor again"
            findings.append(
                Finding(check.name, f"the check did not finish: {cause}", fix, Severity.UNKNOWN, check=check.name)
            )
    return Inspection(node.source, list(dict.fromkeys(findings)), node.facts)


def disagreements(facts: Mapping[str, Mapping[str, str]]) -> Iterator[tuple[str, dict[str, list[str]]]]:
    """Given ``{node: {name: value}}``, yield each name on whose value the nodes disagree.

    Each name comes with ``{value: nodes}``, in which the most common value is first.
    """
    for name in dict.fromkeys(name for values in facts.values() for name in values):
        groups: dict[str, list[str]] = {}
        for node, values in facts.items():
            if name in values:
                groups.setdefault(values[name], []).append(node)
        if len(groups) > 1:
            yield name, dict(sorted(groups.items(), key=lambda group: -len(group[1])))


class Report:
    """The findings of *inspections*, which are given by node, and of comparing them with *checks*."""

    def __init__(self, inspections: Mapping[str, Inspection], checks: Iterable[Check]) -> None:
        self.sources = {node: inspection.source for node, inspection in inspections.items()}
        self.compared = sum(map(bool, self.sources.values())) > 1
        findings = [
            replace(finding, node=node) for node, inspection in inspections.items() for finding in inspection.findings
        ]
        for check in checks:
            facts = {
                node: inspection.facts[check.name]
                for node, inspection in inspections.items()
                if check.name in inspection.facts
            }
            if len(facts) > 1:
                findings += (replace(finding, check=check.name) for finding in _compare(check, facts))
        self.findings = [_displayable(finding) for finding in findings]

    @property
    def verdict(self) -> Verdict:
        """Errors take precedence over incomplete checks, and warnings do not count."""
        severities = {finding.severity for finding in self.findings}
        if Severity.ERROR in severities:
            return Verdict.UNHEALTHY
        return Verdict.UNKNOWN if Severity.UNKNOWN in severities else Verdict.HEALTHY

    def as_json(self) -> str:
        """Return the document that docs/guides/troubleshooting.md describes. Facts are never included."""
        nodes = {node: {"checked": bool(source), "resources_from": source} for node, source in self.sources.items()}
        findings = [asdict(finding) for finding in self.findings]
        document = {"verdict": self.verdict, "compared": self.compared, "nodes": nodes, "findings": findings}
        return json.dumps(document, indent=2)

    def as_text(self) -> str:
        """Return the findings and a summary."""
        lines = [
            f"{finding.node or 'cluster'}: {finding.severity} [{finding.check}] {finding.message}\n"
            f"    Fix: {finding.fix}"
            for finding in self.findings
        ]
        if guessed := [node for node, source in self.sources.items() if source == Source.INSTALLED]:
            lines.append(f"The CIB on {', '.join(guessed)} has no resources, so all installed services were checked.")
        if not self.compared:
            lines.append("Keys, clocks and settings were not compared with other nodes.")
        counts = Counter(finding.severity for finding in self.findings)
        summary = (
            f"{counts[Severity.ERROR]} error(s), {counts[Severity.WARNING]} warning(s), "
            f"{counts[Severity.UNKNOWN]} not checked"
        )
        return "\n".join([*lines, f"{', '.join(self.sources)}: {self.verdict} ({summary})"])


def _compare(check: Check, facts: Mapping[str, Any]) -> list[Finding]:
    """Run the comparison of *check*. The facts come from the nodes, and so may have any shape."""
    try:
        return list(check.compare(facts)) if check.compare else []
    except (AttributeError, LookupError, TypeError, ValueError, RuntimeError):
        fix = "run the doctor on one node at a time"
        return [
            Finding(check.name, "the nodes were not compared, because one sent invalid data", fix, Severity.UNKNOWN)
        ]


def _displayable(finding: Finding) -> Finding:
    """Remove secrets and control characters, because findings come from the nodes and quote other programs."""
    return replace(
        finding,
        subject=printable(str(finding.subject)),
        message=printable(redact(finding.message)),
        fix=printable(redact(finding.fix)),
        check=printable(finding.check),
    )
