"""The types and the decorator for declaring a lint rule."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from enum import Enum
from functools import cached_property

from lxml import etree

from quorate.cib.lint.relations import Relations
from quorate.cib.pacemaker.agent_metadata import Catalogue
from quorate.cib.query.cluster import CibView
from quorate.cib.scheduler.verify import VerifyMessages, run_crm_verify
from quorate.cib.topology.model import Topology


class LintSeverity(Enum):
    """An error breaks the cluster.

    A warning is a mistake in nearly every cluster. A note is a risk that some accept.
    """

    ERROR = "error"
    WARNING = "warning"
    NOTE = "note"

    @property
    def rank(self) -> int:
        """The severity as a number. A higher number is more severe."""
        return ("note", "warning", "error").index(self.value)


@dataclass(frozen=True)
class Context:
    """The input of a rule: the CIB, a source of agent metadata, and the topology if the CIB came from one."""

    cib: CibView
    agents: Catalogue
    topology: Topology | None = None

    @cached_property
    def relations(self) -> Relations:
        """The orders and colocations between top-level resources."""
        return Relations(self.cib)

    @cached_property
    def verify_messages(self) -> VerifyMessages:
        """What ``crm_verify`` reports. Raises Unavailable if it cannot be run."""
        return run_crm_verify(self.cib.root)


@dataclass(frozen=True)
class Violation:
    """An element that violates a rule. *message* has no final full stop, because the fix text is appended.

    An *advisory* violation is only a note, because that variant is deliberate in many clusters.
    """

    element: etree._Element
    message: str
    advisory: bool = False


Check = Callable[[Context], Iterator[Violation]]


@dataclass(frozen=True)
class LintRule:
    """A check for one known misconfiguration.

    *title* names the problem, *why* explains its effect, and *fix* tells the operator what to do.
    """

    id: str
    severity: LintSeverity
    title: str
    why: str
    fix: str
    check: Check


def rule(id: str, severity: LintSeverity, title: str, *, why: str, fix: str) -> Callable[[Check], LintRule]:
    """Return a decorator that turns a check function into a :class:`LintRule`."""

    def declare(check: Check) -> LintRule:
        return LintRule(id=id, severity=severity, title=title, why=why, fix=fix, check=check)

    return declare


ERROR = LintSeverity.ERROR
WARNING = LintSeverity.WARNING
NOTE = LintSeverity.NOTE
