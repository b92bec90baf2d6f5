"""What an answer is made of: causes in sentences, and changes that can be applied to a copy and simulated."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

from lxml import etree

from quorate.cib.scheduler.runner import Injection

Edit = Callable[[etree._Element], None]


@dataclass(frozen=True)
class Change:
    """One change of the cluster: in words, and as a command of crmsh and of pcs.

    *edit* makes it on a whole CIB; *injections* are what else it brings about (a node that joins).
    """

    text: str
    crm: str
    pcs: str
    edit: Edit = field(repr=False, compare=False)
    injections: tuple[Injection, ...] = ()


@dataclass(frozen=True)
class Cause:
    """One reason: its *kind* (a word of the list), a *sentence*, the ids of the *elements* behind it.

    *node* is where it counts, empty when everywhere. *changes* would each take it away; *because* are the causes of
    what it comes from (why the resource that this one goes with does not run).
    """

    kind: str
    sentence: str
    elements: tuple[str, ...] = ()
    node: str = ""
    changes: tuple[Change, ...] = ()
    because: tuple[Cause, ...] = ()

    def all_changes(self) -> tuple[Change, ...]:
        """Its own changes, then those of what is behind it."""
        return (*self.changes, *(change for cause in self.because for change in cause.all_changes()))
