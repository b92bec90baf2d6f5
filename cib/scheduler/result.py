"""Parse the output of ``crm_simulate --output-as=xml``.

The format is defined by ``/usr/share/pacemaker/api/crm_simulate-*.rng``. Tested with Pacemaker 2.1.5.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from functools import cached_property

from lxml import etree

from quorate.cib.formats.safe_xml import parse_xml
from quorate.cib.query.resources import base_id
from quorate.cib.query.values import as_score, boolean
from quorate.lib.errors import Failed

_FENCE = re.compile(r"Fence \((\S+)\)")
_POWER_OFF_ACTIONS = ("reboot", "off", "poweroff")


@dataclass(frozen=True)
class PlannedAction:
    """One entry of the scheduler's transition summary.

    Attributes:
        kind: start, stop, restart, recover, reload, move, migrate, promote, demote, fence, unfence or shutdown.
        resource: The primitive's id; empty for a node action.
        instance: The id with the clone instance number assigned in this run (``galera:1``).
        node: The node of the action, or the source of a move.
        to: The destination, if it differs from *node*.
        role: The current role of a promotable instance; *next_role* is its role after the action.
        reason: The scheduler's explanation, often empty.
        blocked: The action is unrunnable.
    """

    kind: str
    resource: str
    instance: str
    node: str
    to: str = ""
    role: str = ""
    next_role: str = ""
    reason: str = ""
    blocked: bool = False

    def __str__(self) -> str:
        action = f"{self.kind} {self.instance or self.node}"
        where = f" from {self.node} to {self.to}" if self.to and self.node else f" on {self.node or self.to}"
        role = f" ({self.role} to {self.next_role})" if self.role and self.next_role else ""
        reason = f": {self.reason}" if self.reason else ""
        return f"{action}{where if self.instance else ''}{role}{reason}{' (blocked)' if self.blocked else ''}"


class ExecutedActionKind(StrEnum):
    """What carries out an action: an agent, the fencer, nothing (for a pseudo-action), or the controller."""

    RESOURCE = "resource"
    FENCE = "fence"
    PSEUDO = "pseudo"
    CLUSTER = "cluster"


@dataclass(frozen=True)
class ExecutedAction:
    """One executed action of a transition.

    Attributes:
        task: The operation, such as ``start``, ``monitor`` or ``reboot``.
        interval: In milliseconds.
    """

    kind: ExecutedActionKind
    task: str
    resource: str
    node: str
    interval: int = 0


@dataclass(frozen=True)
class Stall:
    """A planned action that never begins, because of *reason*, which names the order *constraints* involved.

    *task* is a noun such as ``stop`` or ``probe``. *resource* is the primitive's id, or empty for a node action.
    """

    task: str
    resource: str
    node: str
    reason: str
    constraints: tuple[str, ...]

    def __str__(self) -> str:
        subject = f"{self.resource} on {self.node}" if self.resource else self.node
        return f"the {self.task} of {subject} is blocked: {self.reason}"


@dataclass(frozen=True)
class SimulatedInstance:
    """A resource instance that Pacemaker considers active on a node. A multiply active one appears once per node.

    Attributes:
        resource: The primitive's id.
        instance: The id that crm_mon shows, which is numbered only for globally unique clones.
        owner: The id of the top-level resource.
        role: Started, Promoted, Unpromoted, Starting, etc.
    """

    resource: str
    instance: str
    owner: str
    node: str
    role: str
    failed: bool = False
    managed: bool = True
    orphaned: bool = False
    blocked: bool = False


@dataclass(frozen=True)
class SimulatedNode:
    """The state of a node. *kind* is member, remote or ping; *container* is the resource that runs a guest node."""

    name: str
    online: bool
    unclean: bool = False
    standby: bool = False
    maintenance: bool = False
    kind: str = "member"
    container: str = ""

    @property
    def guest(self) -> bool:
        """Whether this is a guest or bundle node."""
        return bool(self.container)


@dataclass(frozen=True)
class Score:
    """The score of an instance or clone on *node*, as reported by the scheduler's *function*."""

    function: str
    resource: str
    node: str
    score: int


@dataclass(frozen=True)
class Simulation:
    """The result of one scheduler run.

    Attributes:
        active: The instances after the transition, or before it if it was only planned. The same applies to *nodes*.
        fenced: The nodes that the transition reboots or powers off.
        after: The resulting CIB as XML, usable as input for the next run.
        stalls: The actions that were left over when nothing more could run; see :mod:`.stalls`.
        graph: The transition graph as XML; see :mod:`.graph`.
        aborted: Only the first part of the graph was executed; see :mod:`.abort`.
    """

    actions: tuple[PlannedAction, ...]
    steps: tuple[ExecutedAction, ...]
    active: frozenset[SimulatedInstance]
    scores: tuple[Score, ...]
    fenced: frozenset[str]
    nodes: tuple[SimulatedNode, ...]
    quorum: bool
    after: str = field(repr=False)
    stalls: tuple[Stall, ...] = ()
    graph: str = field(default="", repr=False, compare=False)
    aborted: bool = False

    @property
    def settled(self) -> bool:
        """Whether the transition only started recurring monitors, so that no further transition follows."""
        return all(
            step.kind == ExecutedActionKind.PSEUDO
            or (step.kind == ExecutedActionKind.RESOURCE and step.task == "monitor" and step.interval > 0)
            for step in self.steps
        )

    @property
    def online(self) -> frozenset[str]:
        """The online nodes, including remote and guest nodes."""
        return frozenset(node.name for node in self.nodes if node.online)

    @property
    def offline(self) -> frozenset[str]:
        """The nodes that are not online, including unclean ones."""
        return frozenset(node.name for node in self.nodes if not node.online)

    @property
    def fenced_guests(self) -> frozenset[str]:
        """The guest nodes that the transition fences by stopping their container or fencing its host."""
        return frozenset(
            step.node
            for step in self.steps
            if step.kind == ExecutedActionKind.PSEUDO and step.task.startswith(f"stonith-{step.node}-")
        )

    def host(self, node: str) -> str:
        """Return the node on which the guest or bundle *node* runs. Any other node is its own host."""
        return self._hosts.get(node, node)

    @cached_property
    def _hosts(self) -> dict[str, str]:
        return {node.name: host for node in self.nodes if node.guest for host in self.where(node.container)}

    def where(self, resource: str) -> tuple[str, ...]:
        """Return the sorted nodes on which the primitive *resource* is active."""
        return tuple(sorted({active.node for active in self.instances(resource)}))

    def instances(self, resource: str) -> Sequence[SimulatedInstance]:
        """Return the active instances of the primitive *resource*."""
        return self._by_resource.get(resource, ())

    @cached_property
    def _by_resource(self) -> dict[str, list[SimulatedInstance]]:
        instances: dict[str, list[SimulatedInstance]] = {}
        for active in self.active:
            instances.setdefault(active.resource, []).append(active)
        return instances


def parse_simulation(output: str, after: str) -> Simulation:
    """Parse crm_simulate's *output*, given the CIB that it saved (*after*). Raises Failed if it is malformed."""
    try:
        root = parse_xml(output)
    except etree.XMLSyntaxError as error:
        raise Failed(f"crm_simulate printed no XML: {error.msg}") from None
    revised = root.find("revised_cluster_status")
    state = revised if revised is not None else root.find("cluster_status")
    if state is None:
        raise Failed("crm_simulate printed no cluster status")
    actions = tuple(_planned(root))
    steps = tuple(_steps(root))
    fenced = {step.node for step in steps if step.kind == ExecutedActionKind.FENCE and step.task in _POWER_OFF_ACTIONS}
    if revised is None:
        fenced = {action.node for action in actions if action.kind == "fence"}
    return Simulation(
        actions=actions,
        steps=steps,
        active=frozenset(_active(state)),
        scores=tuple(_scores(root)),
        fenced=frozenset(fenced),
        nodes=tuple(_nodes(state)),
        quorum=_has_quorum(after),
        after=after,
    )


def _planned(root: etree._Element) -> Iterator[PlannedAction]:
    for element in root.iterfind("actions/*"):
        reason = element.get("reason", "")
        if element.tag == "node_action":
            task = element.get("task", "")
            fence = _FENCE.match(task)
            if fence is None:
                kind = task.split(" ")[0].lower()
            elif fence[1] in _POWER_OFF_ACTIONS:
                kind = "fence"
            else:
                kind = "unfence"
            yield PlannedAction(kind, resource="", instance="", node=element.get("node", ""), reason=reason)
        elif element.tag == "rsc_action":
            instance = element.get("resource", "")
            source = element.get("source") or element.get("node") or ""
            target = element.get("dest", "")
            yield PlannedAction(
                kind=element.get("action", "").lower(),
                resource=base_id(instance),
                instance=instance,
                node=source or target,
                to=target if source and target != source else "",
                role=element.get("role", ""),
                next_role=element.get("next-role", ""),
                reason=reason,
                blocked=element.get("blocked") == "true",
            )


def _steps(root: etree._Element) -> Iterator[ExecutedAction]:
    for element in root.iterfind("transition/*"):
        node = element.get("node") or element.get("target") or ""
        if element.tag == "rsc_action":
            interval = int(element.get("interval") or 0)
            yield ExecutedAction(
                kind=ExecutedActionKind.RESOURCE,
                task=element.get("op", ""),
                resource=base_id(element.get("resource", "")),
                node=node,
                interval=interval,
            )
        elif element.tag == "fencing_action":
            yield ExecutedAction(ExecutedActionKind.FENCE, element.get("op", ""), "", node)
        else:
            kind = ExecutedActionKind.PSEUDO if element.tag == "pseudo_action" else ExecutedActionKind.CLUSTER
            yield ExecutedAction(kind, element.get("task", ""), element.get("id", ""), node)


def _active(state: etree._Element) -> Iterator[SimulatedInstance]:
    for top in state.iterfind("resources/*"):
        for element in top.iter("resource"):
            instance = element.get("id", "")
            for node in element.iterfind("node"):
                yield SimulatedInstance(
                    resource=base_id(instance),
                    instance=instance,
                    owner=base_id(top.get("id", "")),
                    node=node.get("name", ""),
                    role=element.get("role", ""),
                    failed=element.get("failed") == "true",
                    managed=element.get("managed") != "false",
                    orphaned=element.get("orphaned") == "true",
                    blocked=element.get("blocked") == "true",
                )


def _nodes(state: etree._Element) -> Iterator[SimulatedNode]:
    for element in state.iterfind("nodes/node"):
        yield SimulatedNode(
            name=element.get("name", ""),
            online=element.get("online") == "true",
            unclean=element.get("unclean") == "true",
            standby="true" in (element.get("standby"), element.get("standby_onfail")),
            maintenance=element.get("maintenance") == "true",
            kind=element.get("type", ""),
            container=element.get("id_as_resource", ""),
        )


def _scores(root: etree._Element) -> Iterator[Score]:
    for element in root.iterfind(".//node_weight"):
        yield Score(
            element.get("function", ""),
            element.get("id", ""),
            element.get("node", ""),
            as_score(element.get("score", "0")),
        )
    for element in root.iterfind(".//promotion_score"):
        yield Score("promotion", element.get("id", ""), element.get("node", ""), as_score(element.get("score", "0")))


def _has_quorum(cib: str) -> bool:
    start = re.search(r"<cib\b[^>]*>", cib)
    match = re.search(r"""\bhave-quorum=["'](\w+)["']""", start[0]) if start else None
    return match is not None and boolean(match[1]) is True
