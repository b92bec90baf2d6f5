"""Render findings as text, JSON or SARIF, and the rule reference as Markdown."""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from pathlib import Path
from urllib.parse import quote

import quorate
from quorate.cib.lint.rule import LintRule, LintSeverity
from quorate.cib.lint.run import LintFinding
from quorate.cib.sources.document import Document

_GROUP_SIZE = 5
_SARIF = "https://json.schemastore.org/sarif-2.1.0.json"


def as_text(document: Document, findings: Iterable[LintFinding]) -> list[str]:
    """Return one ``file:line: severity: rule: message; fix`` line per finding."""
    return [
        f"{_position(document, finding)}: {finding.rule.severity.value}: {finding.rule.id}: {finding.message}; "
        f"{finding.rule.fix}"
        for finding in findings
    ]


def as_grouped_text(document: Document, findings: Iterable[LintFinding]) -> list[str]:
    """Like :func:`as_text`, but indent further findings of a rule below its first, and list at most _GROUP_SIZE."""
    groups: dict[tuple[str, LintSeverity], list[LintFinding]] = {}
    for finding in findings:
        groups.setdefault((finding.rule.id, finding.rule.severity), []).append(finding)
    lines = []
    for group in groups.values():
        lines += as_text(document, group[:1])
        lines += [f"  {_position(document, finding)}: {finding.message}" for finding in group[1:_GROUP_SIZE]]
        if len(group) > _GROUP_SIZE:
            lines.append(f"  and {len(group) - _GROUP_SIZE} more; --no-group lists them all")
    return lines


def _position(document: Document, finding: LintFinding) -> str:
    return document.name if finding.line is None else f"{document.name}:{finding.line}"


def summary(findings: Sequence[LintFinding]) -> str:
    """Return the counts by severity, such as ``2 errors, 1 warning, 0 notes``."""
    counts = [
        (sum(finding.rule.severity is severity for finding in findings), severity.value) for severity in LintSeverity
    ]
    return ", ".join(f"{count} {name}{'' if count == 1 else 's'}" for count, name in counts)


def as_json(document: Document, findings: Iterable[LintFinding]) -> str:
    """Return a JSON object with the keys ``file`` and ``findings``."""
    entries = [
        {
            "rule": finding.rule.id,
            "severity": finding.rule.severity.value,
            "message": finding.message,
            "id": finding.id,
            "line": finding.line,
            "why": finding.rule.why,
            "fix": finding.rule.fix,
        }
        for finding in findings
    ]
    return json.dumps({"file": document.name, "findings": entries}, indent=2)


def as_sarif(document: Document, findings: Iterable[LintFinding], rules: Sequence[LintRule]) -> str:
    """Return a SARIF 2.1.0 log. *rules* are the rules that were run."""
    index = {rule.id: number for number, rule in enumerate(rules)}
    results = [
        {
            "ruleId": finding.rule.id,
            "ruleIndex": index[finding.rule.id],
            "level": finding.rule.severity.value,
            "message": {"text": f"{finding.message}; {finding.rule.fix}."},
            "locations": [_location(document, finding)],
        }
        for finding in findings
    ]
    driver = {
        "name": "quorate cib lint",
        "semanticVersion": quorate.__version__,
        "rules": [
            {
                "id": rule.id,
                "shortDescription": {"text": rule.title},
                "fullDescription": {"text": rule.why},
                "help": {"text": f"{rule.fix}."},
                "defaultConfiguration": {"level": rule.severity.value},
            }
            for rule in rules
        ],
    }
    run = {"tool": {"driver": driver}, "columnKind": "unicodeCodePoints", "results": results}
    return json.dumps({"$schema": _SARIF, "version": "2.1.0", "runs": [run]}, indent=2)


def _location(document: Document, finding: LintFinding) -> dict[str, object]:
    physical: dict[str, object] = {"artifactLocation": {"uri": _uri(document.name)}}
    if finding.line is not None:
        physical["region"] = {"startLine": finding.line}
    location: dict[str, object] = {"physicalLocation": physical}
    if finding.id:
        location["logicalLocations"] = [{"name": finding.id, "kind": "element"}]
    return location


def _uri(name: str) -> str:
    return Path(name).as_uri() if Path(name).is_absolute() else quote(name)


def as_markdown(themes: Iterable[tuple[str, Sequence[LintRule]]]) -> str:
    """Return the rule reference, with one section per (heading, rules) pair in *themes*."""
    lines: list[str] = []
    for theme, rules in themes:
        lines += [f"## {theme}", ""]
        for rule in rules:
            lines += [f"### {rule.id}", "", f"*{rule.severity.value}*: {rule.title}."]
            lines += ["", rule.why, "", f"**Fix**: {rule.fix}."]
            lines.append("")
    return "\n".join(lines).rstrip("\n") + "\n"
