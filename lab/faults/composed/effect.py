"""An effect: one action on one object of a node, such as starving the database."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from enum import StrEnum

from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.guard.mechanism import Mechanism

MAX_SECONDS = 1200.0
"""Seconds after which an effect ends by itself. No scenario holds an effect for that long."""


class EffectAction(StrEnum):
    STOP = "stop"
    STARVE = "starve"
    DROP = "drop"
    LIMIT = "limit"
    REMOVE = "remove"
    RUN = "run"
    """The action for routine work, which is not a fault."""


class CorosyncLink(StrEnum):
    SERVICE = "service"
    RING = "ring"


ALL_LINKS = frozenset(CorosyncLink)


@dataclass(frozen=True)
class Scale:
    """The severities of an effect.

    Attributes:
        unit: Follows the number in a fault's name.
        lowest, highest: The range that a name may give.
        default: The severity that applies if the fault's name has no severity.
        drawn: The severities that a seed can draw.
    """

    unit: str
    lowest: float
    highest: float
    default: float
    drawn: tuple[float, ...]


@dataclass(frozen=True)
class Hit:
    """One use of an effect. *severity* is in the unit of the effect's scale, or 0 if it has none."""

    cluster: ClusterUnderTest
    node: str
    severity: float = 0.0


def _nothing(*arguments: object) -> str:
    return ""


@dataclass(frozen=True, kw_only=True)
class Effect:
    """What can be done to one object.

    Attributes:
        name: The action and the object, such as ``starve-database``.
        clause: What happens, as a clause that may contain ``{severity:g}``.
        occupies: The parts of the node that the effect uses. Two effects on the same part would hide each other.
        hold: Returns a context manager that holds the effect. The context manager raises Failed if the effect cannot be
            caused or is not gone afterwards, and NoEffect if the effect hit nothing.
        unavailable_reason: Returns why the cluster does not support the effect, or an empty string.
        prepare: Brings the healthy cluster into the state that the effect needs, before the clients start.
        scale: The effect's severities, if it has any.
        can_pulse: Whether the effect can be ended and caused again within seconds.
        is_instant: Whether the effect is over as soon as it has been caused, as a kill is.
        survives_reboot: Whether the effect's cause lies outside the node.
        runs_commands: Whether the effect runs commands on the node, which another effect could prevent.
        needs_clients: Whether the effect does nothing unless the node holds the clients' address.
        needs_machines: Whether the effect is possible, and safe, only in the lab.
        disturbs_corosync: The links on which the effect keeps the node's Corosync from working.
        restarts: The services that the effect restarts on purpose.
        max_seconds: The time after which the effect ends by itself.
    """

    name: str
    clause: str = field(compare=False)
    occupies: frozenset[str] = field(compare=False)
    hold: Callable[[Hit], AbstractContextManager[object]] = field(compare=False, repr=False)
    unavailable_reason: Callable[[ClusterUnderTest], str] = field(default=_nothing, compare=False, repr=False)
    prepare: Callable[[ClusterUnderTest], object] = field(default=_nothing, compare=False, repr=False)
    scale: Scale | None = None
    can_pulse: bool = True
    is_instant: bool = False
    survives_reboot: bool = False
    runs_commands: bool = False
    needs_clients: bool = False
    needs_machines: bool = True
    disturbs_corosync: frozenset[CorosyncLink] = frozenset()
    restarts: tuple[str, ...] = ()
    max_seconds: float = MAX_SECONDS


@dataclass(frozen=True)
class Guarded:
    """The ``hold`` and ``unavailable_reason`` of an effect that a guard on the host causes.

    Attributes:
        mechanism: Returns the mechanism for a hit.
        missing_object_reason: Returns why the cluster lacks the object, or an empty string.
    """

    mechanism: Callable[[Hit], Mechanism]
    missing_object_reason: Callable[[ClusterUnderTest], str] = _nothing

    def hold(self, hit: Hit) -> AbstractContextManager[None]:
        return hit.cluster.require_machines().hold(hit.node, self.mechanism(hit), MAX_SECONDS)

    def unavailable_reason(self, cluster: ClusterUnderTest) -> str:
        if reason := self.missing_object_reason(cluster):
            return reason
        node = cluster.any_node()
        return cluster.require_machines().missing_mechanism_reason(node, self.mechanism(Hit(cluster, node)))
