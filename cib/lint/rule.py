"""What a rule is: a declaration for people, and a function from facts to what is wrong."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from enum import Enum

from lxml import etree

from quorate.cib.agent_metadata import BuiltinCatalogue, Catalogue
from quorate.cib.lint.repair import Repair
from quorate.cib.query.cluster import CibView


class Severity(Enum):
    """How bad: an error breaks the cluster or its promise, a warning will hurt one day, a note is worth a look."""

    ERROR = "error"
    WARNING = "warning"
    NOTE = "note"

    @property
    def rank(self) -> int:
        """Higher is worse."""
        return ("note", "warning", "error").index(self.value)


@dataclass(frozen=True)
class Subject:
    """What is judged: the facts of a CIB, and whoever knows agents."""

    facts: CibView
    agents: Catalogue

    @classmethod
    def of(cls, facts: CibView, agents: Catalogue | None = None) -> Subject:
        """With our own agents known unless *agents* says otherwise."""
        return cls(facts, agents or BuiltinCatalogue())


@dataclass(frozen=True)
class Hit:
    """One place where a rule is broken: *message* is a sentence about it without a full stop."""

    element: etree._Element
    message: str
    repairs: tuple[Repair, ...] = ()


Check = Callable[[Subject], Iterator[Hit]]


@dataclass(frozen=True)
class Rule:
    """A known mistake. *title* names it, *why* says what it does to a cluster, *fix* what to do instead."""

    id: str
    severity: Severity
    title: str
    why: str
    fix: str
    check: Check


def rule(id: str, severity: Severity, title: str, *, why: str, fix: str) -> Callable[[Check], Rule]:
    """Make a :class:`Rule` of the function below it."""

    def declare(check: Check) -> Rule:
        return Rule(id, severity, title, why, fix, check)

    return declare


ERROR, WARNING, NOTE = Severity.ERROR, Severity.WARNING, Severity.NOTE
