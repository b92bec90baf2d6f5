"""Runs the rules over a document."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass

from lxml import etree

from quorate.cib.agent_metadata import Catalogue
from quorate.cib.document import Document
from quorate.cib.lint.repair import Repair
from quorate.cib.lint.rule import Rule, Severity, Subject
from quorate.cib.lint.rules import BY_ID, RULES
from quorate.cib.query.cluster import read_cib
from quorate.cib.secret import Redactor
from quorate.cib.yaml_source import suggest
from quorate.lib.errors import Problem


@dataclass(frozen=True)
class Finding:
    """One broken rule at one place. *line* is None where the source has no lines (a topology)."""

    rule: Rule
    message: str
    element: etree._Element
    id: str
    line: int | None
    repairs: tuple[Repair, ...]


def choose(only: Collection[str] = (), ignore: Collection[str] = (), least: Severity = Severity.NOTE) -> list[Rule]:
    """The rules in *only* (all, if empty) without those in *ignore*, of severity *least* or worse.

    Raises :class:`Problem` for an id that is no rule's.
    """
    for name in (*only, *ignore):
        if name not in BY_ID:
            raise Problem(f"there is no rule {name!r}{suggest(name, BY_ID)}")
    return [
        rule
        for rule in RULES
        if (not only or rule.id in only) and rule.id not in ignore and rule.severity.rank >= least.rank
    ]


def lint(document: Document, rules: Iterable[Rule] = RULES, agents: Catalogue | None = None) -> list[Finding]:
    """What *rules* find in *document*, by line; *agents* knows agents beside our own."""
    subject = Subject.of(read_cib(document.root), agents)
    redactor = Redactor([document.root])
    found = []
    for rule in rules:
        for hit in rule.check(subject):
            identifier, line = _nearest_id(hit.element), document.line(hit.element)
            found.append(Finding(rule, redactor.redact(hit.message), hit.element, identifier, line, hit.repairs))
    return sorted(found, key=lambda finding: finding.line or 0)


def _nearest_id(element: etree._Element) -> str:
    """The id of the element, or of what it is in."""
    current: etree._Element | None = element
    while current is not None:
        if current.get("id"):
            return current.get("id", "")
        current = current.getparent()
    return ""
