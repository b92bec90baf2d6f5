"""Render findings and conversions as text or as JSON-compatible data."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from quorate.lib.admin.ndb_schema.behaviour import DIFFERENCES
from quorate.lib.admin.ndb_schema.convert import Conversion
from quorate.lib.admin.ndb_schema.fixes import Refusal
from quorate.lib.admin.ndb_schema.rules import Finding, Severity
from quorate.lib.admin.ndb_schema.schema import Schema

Json = dict[str, object]


def errors(findings: Iterable[Finding]) -> tuple[Finding, ...]:
    """Return the findings that would make a statement fail on NDB."""
    return tuple(finding for finding in findings if finding.rule.severity is Severity.ERROR)


def format_count(count: int, noun: str) -> str:
    """Return, for example, ``1 table`` or ``2 tables``."""
    return f"{count} {noun}{'' if count == 1 else 's'}"


def as_text(name: str, schema: Schema, findings: Sequence[Finding]) -> str:
    """Render one line per finding, a summary, and the list of runtime differences from InnoDB."""
    error_count = len(errors(findings))
    verdict = format_count(error_count, "error") if error_count else "compatible with NDB"
    summary = f"{name}: {format_count(len(schema.tables), 'table')}: {verdict}"
    lines = [*(_format_finding(name, finding) for finding in findings), summary, "", "Runtime differences from InnoDB:"]
    for difference in DIFFERENCES:
        error = f" ({difference.error})" if difference.error else ""
        lines += [f"  {difference.id}{error}: {difference.description};", f"    {difference.workaround}"]
    return "\n".join(lines) + "\n"


def as_json(name: str, schema: Schema, findings: Sequence[Finding]) -> Json:
    """Return the contents of :func:`as_text` as data."""
    return {
        "file": name,
        "tables": len(schema.tables),
        "compatible": not errors(findings),
        "findings": [_finding_json(finding) for finding in findings],
        "differences": [
            {
                "id": difference.id,
                "error": difference.error or None,
                "evidence": str(difference.evidence),
                "description": difference.description,
                "workaround": difference.workaround,
            }
            for difference in DIFFERENCES
        ],
    }


def refusals(name: str, refused: Iterable[Refusal]) -> Iterator[str]:
    """Yield one line for each error that cannot be fixed automatically."""
    for refusal in refused:
        yield f"{_format_finding(name, refusal.finding)}; not converted: {refusal.reason}"


def changes_json(name: str, conversion: Conversion) -> Json:
    """Return the changes and their reasons as data."""
    return {
        "file": name,
        "changes": [
            {
                "kind": change.kind,
                "table": change.table,
                "column": change.column or None,
                "line": change.line,
                "reason": change.reason,
            }
            for change in conversion.changes
        ],
    }


def _format_finding(name: str, finding: Finding) -> str:
    subject = f"{finding.table}.{finding.column}" if finding.column else finding.table
    rule = finding.rule
    error = f", MySQL error {rule.error}" if rule.error else ""
    location = f"{name}:{finding.line}: {subject}: " if subject else f"{name}:{finding.line}: "
    return f"{location}{rule.severity}: {finding.reason} [{rule.id}{error}]"


def _finding_json(finding: Finding) -> Json:
    return {
        "rule": finding.rule.id,
        "severity": str(finding.rule.severity),
        "error": finding.rule.error or None,
        "evidence": str(finding.rule.evidence),
        "table": finding.table or None,
        "column": finding.column or None,
        "line": finding.line,
        "reason": finding.reason,
    }
