"""Render findings and conversions as text or as JSON-compatible data."""

from __future__ import annotations

import difflib
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import asdict
from enum import StrEnum

from quorate.admin.workstation.ndb_schema.behaviour import DIFFERENCES
from quorate.admin.workstation.ndb_schema.convert import Conversion
from quorate.admin.workstation.ndb_schema.definitions import create_table
from quorate.admin.workstation.ndb_schema.fixes import Change, Refusal
from quorate.admin.workstation.ndb_schema.rules import RULES, Finding, Severity
from quorate.admin.workstation.ndb_schema.schema import Schema

Json = dict[str, object]


class Verdict(StrEnum):
    """The result of checking a schema."""

    VALID = "valid"
    INVALID = "invalid"
    UNKNOWN = "unknown"


def verdict(findings: Iterable[Finding]) -> Verdict:
    """Return INVALID if NDB would reject something, else UNKNOWN if something was not checked, or else VALID."""
    severities = {finding.rule.severity for finding in findings}
    if Severity.ERROR in severities:
        return Verdict.INVALID
    if Severity.UNKNOWN in severities:
        return Verdict.UNKNOWN
    return Verdict.VALID


def summary(findings: Iterable[Finding]) -> str:
    """Count the errors and the statements that were not checked. Return "" if there are none."""
    counts = Counter(finding.rule.severity for finding in findings)
    errors = counts[Severity.ERROR]
    unknown = counts[Severity.UNKNOWN]
    parts = []
    if errors:
        parts.append(format_count(errors, "error"))
    if unknown:
        parts.append(f"{format_count(unknown, 'statement')} not checked")
    return ", ".join(parts)


def format_count(count: int, noun: str) -> str:
    """Return, for example, ``1 table`` or ``2 tables``."""
    return f"{count} {noun}{'' if count == 1 else 's'}"


def as_text(name: str, schema: Schema, findings: Sequence[Finding], *, differences: bool = False) -> str:
    """Render one line per finding and a summary. With *differences*, add the runtime differences from InnoDB."""
    lines = [format_finding(name, finding) for finding in findings]
    lines.append(f"{name}: {format_count(len(schema.tables), 'table')}: {summary(findings) or 'compatible with NDB'}")
    if differences:
        lines += ["", "Runtime differences from InnoDB:"]
        for difference in DIFFERENCES:
            error = f" ({difference.error})" if difference.error else ""
            lines += [f"  {difference.id}{error}: {difference.description};", f"    {difference.workaround}"]
    return "\n".join(lines) + "\n"


def as_json(name: str, schema: Schema, findings: Sequence[Finding], *, differences: bool = False) -> Json:
    """Return the contents of :func:`as_text` as data. ``compatible`` is None if the verdict is unknown."""
    data: Json = {
        "file": name,
        "tables": len(schema.tables),
        "compatible": {Verdict.VALID: True, Verdict.INVALID: False}.get(verdict(findings)),
        "findings": [_finding_json(finding) for finding in findings],
    }
    if differences:
        data["differences"] = [{**asdict(difference), "error": difference.error or None} for difference in DIFFERENCES]
    return data


def notes(name: str, conversion: Conversion) -> Iterator[str]:
    """Yield one line for each warning, and for each other change to a column, key or option."""
    narrowed = {(narrowing.table.label, narrowing.column.name) for narrowing in conversion.narrowings}
    fixed = {rule.id for rule in RULES}
    lines = [(finding.table, format_finding(name, finding)) for finding in conversion.warnings]
    lines += [
        (change.table, f"{_place(name, change)}changed: {change.reason} [{change.kind}]")
        for change in conversion.changes
        if change.kind in fixed and (change.table, change.column) not in narrowed
    ]
    return (printable(text) for _, text in sorted(lines))


def refusals(name: str, refused: Iterable[Refusal]) -> Iterator[str]:
    """Yield one line for each error that cannot be fixed automatically."""
    for refusal in refused:
        yield f"{format_finding(name, refusal.finding)}; not converted: {refusal.reason}"


def changes_json(name: str, conversion: Conversion) -> Json:
    """Return the changes and their reasons as data."""
    return {
        "file": name,
        "changes": [
            {
                "kind": change.kind,
                "table": change.table or None,
                "column": change.column or None,
                "reason": change.reason,
            }
            for change in conversion.changes
        ],
        "warnings": [_finding_json(finding) for finding in conversion.warnings],
    }


def format_finding(name: str, finding: Finding) -> str:
    """Return the line for *finding* in the file *name*."""
    rule = finding.rule
    error = f", MySQL error {rule.error}" if rule.error else ""
    return printable(f"{_place(name, finding)}{rule.severity}: {finding.reason} [{rule.id}{error}]")


def diff(name: str, conversion: Conversion) -> str:
    """Return the reason for each change, and a unified diff of the table definitions."""
    lines = [printable(f"# {_place(name, change)}{change.kind}: {change.reason}") for change in conversion.changes]
    before, after = ("\n".join(map(create_table, schema.tables)) for schema in (conversion.schema, conversion.after))
    lines += difflib.unified_diff(before.split("\n"), after.split("\n"), name, f"{name} (NDB)", lineterm="")
    return "".join(f"{line}\n" for line in lines)


def printable(text: str) -> str:
    """Replace control characters, so that a name from the file can neither end a comment nor control a terminal."""
    return "".join(character if character.isprintable() else "?" for character in text)


def _place(name: str, item: Finding | Change) -> str:
    subject = ".".join(filter(None, (item.table, item.column)))
    if isinstance(item, Finding) and item.line:
        name = f"{name}:{item.line}"
    return f"{name}: {subject}: " if subject else f"{name}: "


def _finding_json(finding: Finding) -> Json:
    return {
        "rule": finding.rule.id,
        "severity": str(finding.rule.severity),
        "error": finding.rule.error or None,
        "evidence": str(finding.rule.evidence),
        "table": finding.table or None,
        "column": finding.column or None,
        "line": finding.line or None,
        "reason": finding.reason,
    }
