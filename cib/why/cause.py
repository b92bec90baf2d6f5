"""The parts of an explanation: causes, and the changes that would remove them."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

from lxml import etree

from quorate.cib.scheduler.runner import Injection

Edit = Callable[[etree._Element], None]


@dataclass(frozen=True)
class Change:
    """A change to the cluster, with a description and the equivalent crmsh and pcs commands.

    To simulate it, call *edit* on a copy of the ``<cib>`` and pass *injections* to the scheduler.
    """

    text: str
    crm: str
    pcs: str
    edit: Edit = field(repr=False, compare=False)
    injections: tuple[Injection, ...] = ()


@dataclass(frozen=True)
class Cause:
    """One reason for a resource's placement.

    Attributes:
        kind: A stable identifier for programs, such as ``standby``.
        elements: The ids of the CIB elements responsible.
        node: The node concerned; empty if the cause applies to all nodes.
        changes: Alternative ways to remove the cause.
        underlying: The causes of this cause.
        dependency: The id of a stopped resource whose causes the registry adds as *underlying*.
    """

    kind: str
    message: str
    elements: tuple[str, ...] = ()
    node: str = ""
    changes: tuple[Change, ...] = ()
    underlying: tuple[Cause, ...] = ()
    dependency: str = ""

    def all_changes(self) -> tuple[Change, ...]:
        """Return this cause's changes, followed by those of its underlying causes."""
        return (*self.changes, *(change for cause in self.underlying for change in cause.all_changes()))
