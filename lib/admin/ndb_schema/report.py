"""Findings, differences and changes as text and as values for JSON."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from quorate.lib.admin.ndb_schema.behaviour import DIFFERENCES
from quorate.lib.admin.ndb_schema.convert import Conversion
from quorate.lib.admin.ndb_schema.fixes import Refusal
from quorate.lib.admin.ndb_schema.rules import Finding, Severity
from quorate.lib.admin.ndb_schema.schema import Schema

Json = dict[str, object]


def refused(findings: Iterable[Finding]) -> tuple[Finding, ...]:
    """The findings that NDB refuses."""
    return tuple(finding for finding in findings if finding.rule.severity is Severity.REFUSES)


def as_text(name: str, schema: Schema, findings: Sequence[Finding]) -> str:
    """One line per finding, a verdict, and how NDB behaves differently."""
    no = len(refused(findings))
    tables = f"{len(schema.tables)} table{'' if len(schema.tables) == 1 else 's'}"
    verdict = f"{name}: {tables}: " + (
        f"NDB refuses {no} thing{'' if no == 1 else 's'}" if no else "NDB takes them all"
    )
    lines = [*(_line(name, finding) for finding in findings), verdict, "", "Behaves differently on NDB:"]
    for difference in DIFFERENCES:
        error = f" ({difference.error})" if difference.error else ""
        lines += [f"  {difference.id}{error}: {difference.what};", f"    {difference.answer}"]
    return "\n".join(lines) + "\n"


def as_json(name: str, schema: Schema, findings: Sequence[Finding]) -> Json:
    """What :func:`as_text` says, as values."""
    return {
        "file": name,
        "tables": len(schema.tables),
        "taken": not refused(findings),
        "findings": [_finding(finding) for finding in findings],
        "differences": [
            {
                "id": difference.id,
                "error": difference.error or None,
                "known": str(difference.known),
                "what": difference.what,
                "answer": difference.answer,
            }
            for difference in DIFFERENCES
        ],
    }


def refusals(name: str, refused: Iterable[Refusal]) -> Iterator[str]:
    """One line for each thing that is not converted."""
    for refusal in refused:
        yield f"{_line(name, refusal.finding)}; not converted: {refusal.why}"


def changes_json(name: str, conversion: Conversion) -> Json:
    """The changes with their reasons."""
    return {
        "file": name,
        "changes": [
            {
                "what": change.what,
                "table": change.table,
                "column": change.column or None,
                "line": change.line,
                "reason": change.reason,
            }
            for change in conversion.changes
        ],
    }


def _line(name: str, finding: Finding) -> str:
    about = f"{finding.table}.{finding.column}" if finding.column else finding.table
    rule = finding.rule
    error = f" (error {rule.error})" if rule.error else ""
    where = f"{name}:{finding.line}: {about}: " if about else f"{name}:{finding.line}: "
    return f"{where}{rule.severity} {rule.id}{error}: {finding.reason}"


def _finding(finding: Finding) -> Json:
    return {
        "rule": finding.rule.id,
        "severity": str(finding.rule.severity),
        "error": finding.rule.error or None,
        "known": str(finding.rule.known),
        "table": finding.table or None,
        "column": finding.column or None,
        "line": finding.line,
        "reason": finding.reason,
    }
