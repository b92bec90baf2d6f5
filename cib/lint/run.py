"""Select lint rules and run them on a document."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass, replace

from lxml import etree

from quorate.cib.formats.secret import Redactor
from quorate.cib.formats.yaml_source import suggest
from quorate.cib.lint.rule import Context, LintRule, LintSeverity
from quorate.cib.lint.rules import RULES
from quorate.cib.lint.rules.fence_parameters import fencing_parameter_unknown, unchecked_parameters
from quorate.cib.pacemaker.agent_metadata import BuiltinCatalogue, Catalogue
from quorate.cib.query.cluster import read_cib
from quorate.cib.sources.document import Document
from quorate.lib.errors import Problem


@dataclass(frozen=True)
class LintFinding:
    """A rule violation with its location. *line* is None if the CIB was generated from a topology."""

    rule: LintRule
    message: str
    element: etree._Element
    id: str
    line: int | None


def select_rules(
    only: Collection[str] = (),
    ignore: Collection[str] = (),
    min_severity: LintSeverity = LintSeverity.NOTE,
    among: Collection[LintRule] = RULES,
) -> list[LintRule]:
    """Return those rules from *among* that are in *only* (if given), are not in *ignore*, and reach *min_severity*.

    Raises Problem for an unknown rule id.
    """
    known = [rule.id for rule in among]
    for name in (*only, *ignore):
        if name not in known:
            raise Problem(f"unknown rule {name!r}{suggest(name, known)}")
    return [
        rule
        for rule in among
        if (not only or rule.id in only) and rule.id not in ignore and rule.severity.rank >= min_severity.rank
    ]


def lint(
    document: Document,
    rules: Iterable[LintRule] = RULES,
    agents: Catalogue | None = None,
    minimum: LintSeverity = LintSeverity.NOTE,
) -> list[LintFinding]:
    """Return the findings of at least *minimum* severity, sorted by line and with secrets redacted.

    By default, *agents* covers only ``ocf:quorate``. Raises Unavailable if a rule needs crm_verify and cannot run it.
    """
    context = Context(read_cib(document.root), agents or BuiltinCatalogue(), document.topology)
    redactor = Redactor([document.root])
    findings = []
    for rule in rules:
        for violation in rule.check(context):
            applied = replace(rule, severity=LintSeverity.NOTE) if violation.advisory else rule
            element = violation.element
            if applied.severity.rank >= minimum.rank:
                message = redactor.redact(violation.message)
                line = document.line(element)
                findings.append(
                    LintFinding(rule=applied, message=message, element=element, id=_nearest_id(element), line=line)
                )
    return sorted(findings, key=lambda finding: finding.line or 0)


def skipped_checks(document: Document, rules: Collection[LintRule], agents: Catalogue) -> list[str]:
    """Return a message for each part of *document* that *rules* cannot check with the metadata in *agents*."""
    if fencing_parameter_unknown not in rules:
        return []
    return unchecked_parameters(Context(read_cib(document.root), agents))


def _nearest_id(element: etree._Element) -> str:
    """Return the id of *element* or of its nearest ancestor that has one."""
    current: etree._Element | None = element
    while current is not None:
        if current.get("id"):
            return current.get("id", "")
        current = current.getparent()
    return ""
