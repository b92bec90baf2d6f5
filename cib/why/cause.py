"""The parts of an explanation: causes, and the changes that would remove them."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field

from lxml import etree

from quorate.cib.scheduler.runner import Injection

Edit = Callable[[etree._Element], None]


@dataclass(frozen=True)
class Change:
    """A change to the cluster, with a description and the equivalent crmsh and pcs commands.

    To simulate it, call *edit* on a copy of the ``<cib>`` and pass *injections* to the scheduler. *forced* marks a
    move or ban, which overrides the scheduler instead of removing a cause.
    """

    text: str
    crm: str
    pcs: str
    edit: Edit = field(repr=False, compare=False)
    injections: tuple[Injection, ...] = ()
    forced: bool = False


@dataclass(frozen=True)
class Dependency:
    """A primitive that needs to be running, or *promoted*, on *node* or, if that is empty, anywhere."""

    resource: str
    node: str = ""
    promoted: bool = False


@dataclass(frozen=True)
class Cause:
    """One reason for a resource's placement.

    Attributes:
        kind: A stable identifier for programs, such as ``standby``.
        elements: The ids of the CIB elements responsible.
        node: The node concerned; empty if the cause applies to all nodes.
        changes: Alternative ways to remove the cause.
        underlying: The causes of this cause.
        dependency: The unmet dependency whose causes :mod:`.trace` adds as *underlying*.
        is_root: The trace ends here: no other cause explains this one.
    """

    kind: str
    message: str
    elements: tuple[str, ...] = ()
    node: str = ""
    changes: tuple[Change, ...] = ()
    underlying: tuple[Cause, ...] = ()
    dependency: Dependency | None = None
    is_root: bool = False


def flatten(causes: Iterable[Cause]) -> Iterator[Cause]:
    """Yield each of *causes*, followed by its underlying causes."""
    for cause in causes:
        yield cause
        yield from flatten(cause.underlying)
