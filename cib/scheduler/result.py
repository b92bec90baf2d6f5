"""What Pacemaker's scheduler said it would do, as values: the XML that ``crm_simulate --output-as=xml`` prints.

Its form is described by ``/usr/share/pacemaker/api/crm_simulate-*.rng``; seen with Pacemaker 2.1.5.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass, field

from lxml import etree

from quorate.cib.query.values import as_score
from quorate.cib.safe_xml import parse_xml
from quorate.lib.errors import Failed

_INSTANCE = re.compile(r":\d+$")
_FENCE = re.compile(r"Fence \((\S+)\)")
_CUTS = ("reboot", "off", "poweroff")


def base_id(instance: str) -> str:
    """The id of the primitive behind the id of a clone's instance: ``galera`` for ``galera:1``."""
    return _INSTANCE.sub("", instance)


@dataclass(frozen=True)
class Planned:
    """One line of the scheduler's plan.

    *kind* is its word: start, stop, restart, recover, reload, move, migrate, promote, demote, fence, unfence,
    shutdown. *resource* is the primitive's id, *instance* the one with the number that the scheduler gave it in
    this run (``galera:1``); both are empty for what is done to a node. *node* is where it happens or comes from,
    *to* where it goes if that is another node. *role* → *next_role* are those of an instance of a promotable clone.
    A *blocked* action cannot be carried out. *reason* is the scheduler's own, often empty.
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
        what = f"{self.kind} {self.instance or self.node}"
        where = f" from {self.node} to {self.to}" if self.to and self.node else f" on {self.node or self.to}"
        role = f" ({self.role} to {self.next_role})" if self.role and self.next_role else ""
        because = f": {self.reason}" if self.reason else ""
        return f"{what}{where if self.instance else ''}{role}{because}{' (blocked)' if self.blocked else ''}"


@dataclass(frozen=True)
class Step:
    """One thing that was carried out, in order. *kind*: resource, fence, pseudo or cluster.

    *task* is the operation (``start``, ``monitor``; for fence ``reboot``); *interval* is in milliseconds.
    """

    kind: str
    task: str
    resource: str
    node: str
    interval: int = 0


@dataclass(frozen=True)
class Active:
    """One resource instance that runs (or is believed to) on one node.

    *resource* is the primitive's id; *instance* the id shown (numbered only for unique clones); *owner* the outermost
    clone, group or bundle, or the primitive itself. *role* is Started, Promoted, Unpromoted, Starting, …
    An instance active on two nodes gives two values.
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
class NodeState:
    """One node. *kind* is member, remote or ping; a guest node (a container of a bundle, say) has *guest* set."""

    name: str
    online: bool
    unclean: bool = False
    standby: bool = False
    maintenance: bool = False
    kind: str = "member"
    guest: bool = False


@dataclass(frozen=True)
class Score:
    """What *function* of the scheduler gave *resource* (instance or clone) for *node*; infinite is ±1,000,000."""

    function: str
    resource: str
    node: str
    score: int


@dataclass(frozen=True)
class Simulation:
    """One run of the scheduler. *active* and *nodes* are those after the transition (before it, with ``run=False``).

    *fenced* are the nodes that the transition really cuts off; *after* is the CIB that it leads to, fit for
    the next run; *errors* are the tool's complaints, empty as a rule.
    """

    actions: tuple[Planned, ...]
    steps: tuple[Step, ...]
    active: frozenset[Active]
    scores: tuple[Score, ...]
    fenced: frozenset[str]
    nodes: tuple[NodeState, ...]
    quorum: bool
    after: str = field(repr=False)
    errors: str = ""

    @property
    def at_rest(self) -> bool:
        """Whether nothing was done that could lead to more: at most monitors were started."""
        return all(
            step.kind == "pseudo" or (step.kind == "resource" and step.task == "monitor" and step.interval > 0)
            for step in self.steps
        )

    @property
    def online(self) -> frozenset[str]:
        """The nodes that are online, remote and guest nodes too."""
        return frozenset(node.name for node in self.nodes if node.online)

    @property
    def offline(self) -> frozenset[str]:
        """The nodes that are not online, those whose state is not known (unclean) among them."""
        return frozenset(node.name for node in self.nodes if not node.online)

    def where(self, resource: str) -> tuple[str, ...]:
        """The nodes where *resource* (a primitive's id) is active, sorted."""
        return tuple(sorted({active.node for active in self.active if active.resource == resource}))


def parse_simulation(output: str, after: str, complaints: str = "") -> Simulation:
    """The value of what crm_simulate printed. *after* is the CIB that it saved. Raises Failed on other output."""
    try:
        root = parse_xml(output)
    except etree.XMLSyntaxError as error:
        raise Failed(f"crm_simulate printed no XML: {error.msg}") from None
    revised = root.find("revised_cluster_status")
    state = revised if revised is not None else root.find("cluster_status")
    if state is None:
        raise Failed(f"crm_simulate printed no cluster status: {' '.join(complaints.split()) or 'no reason given'}")
    actions = tuple(_planned(root))
    steps = tuple(_steps(root))
    fenced = {step.node for step in steps if step.kind == "fence" and step.task in _CUTS}
    if revised is None:
        fenced = {action.node for action in actions if action.kind == "fence"}
    words = [complaints.strip(), *((error.text or "").strip() for error in root.iterfind("status/errors/error"))]
    return Simulation(
        actions=actions,
        steps=steps,
        active=frozenset(_active(state)),
        scores=tuple(_scores(root)),
        fenced=frozenset(fenced),
        nodes=tuple(_nodes(state)),
        quorum=_has_quorum(after),
        after=after,
        errors="\n".join(word for word in words if word),
    )


def _planned(root: etree._Element) -> Iterator[Planned]:
    for element in root.iterfind("actions/*"):
        reason = element.get("reason", "")
        if element.tag == "node_action":
            task = element.get("task", "")
            fence = _FENCE.match(task)
            kind = task.split(" ")[0].lower() if fence is None else "fence" if fence[1] in _CUTS else "unfence"
            yield Planned(kind, "", "", element.get("node", ""), reason=reason)
        elif element.tag == "rsc_action":
            instance = element.get("resource", "")
            source = element.get("source") or element.get("node") or ""
            target = element.get("dest", "")
            yield Planned(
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


def _steps(root: etree._Element) -> Iterator[Step]:
    for element in root.iterfind("transition/*"):
        node = element.get("node") or element.get("target") or ""
        if element.tag == "rsc_action":
            interval = int(element.get("interval") or 0)
            yield Step("resource", element.get("op", ""), base_id(element.get("resource", "")), node, interval)
        elif element.tag == "fencing_action":
            yield Step("fence", element.get("op", ""), "", node)
        else:
            kind = "pseudo" if element.tag == "pseudo_action" else "cluster"
            yield Step(kind, element.get("task", ""), element.get("id", ""), node)


def _active(state: etree._Element) -> Iterator[Active]:
    for top in state.iterfind("resources/*"):
        for element in top.iter("resource"):
            instance = element.get("id", "")
            for node in element.iterfind("node"):
                yield Active(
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


def _nodes(state: etree._Element) -> Iterator[NodeState]:
    for element in state.iterfind("nodes/node"):
        yield NodeState(
            name=element.get("name", ""),
            online=element.get("online") == "true",
            unclean=element.get("unclean") == "true",
            standby="true" in (element.get("standby"), element.get("standby_onfail")),
            maintenance=element.get("maintenance") == "true",
            kind=element.get("type", ""),
            guest=element.get("id_as_resource") is not None,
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
    found = re.search(r"""\bhave-quorum=["'](\w+)["']""", start[0]) if start else None
    return found is not None and found[1] in ("1", "true", "yes", "on", "y")
