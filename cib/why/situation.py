"""A CIB, what the scheduler says of it, and the resource that is asked about: what every cause looks at."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, datetime

from lxml import etree

from quorate.cib.document import Document
from quorate.cib.query.values import INFINITY, boolean
from quorate.cib.safe_xml import parse_xml
from quorate.cib.scheduler.result import Active, NodeState, Simulation, base_id
from quorate.cib.scheduler.runner import NOON, running, simulate
from quorate.cib.why.facts import Facts
from quorate.cib.why.failures import recorded
from quorate.cib.why.rules import moment
from quorate.cib.yaml_source import suggest
from quorate.lib.errors import Problem


@dataclass(frozen=True)
class Situation:
    """*now* is the state that the CIB describes, with scores and what is planned; *then* what the plan leads to.

    *made_up*: the CIB has no state, so that of its configuration at rest was made.
    """

    root: etree._Element
    facts: Facts
    now: Simulation
    then: Simulation
    moment: str
    made_up: bool

    def node(self, name: str) -> NodeState | None:
        return next((node for node in self.now.nodes if node.name == name), None)

    def active(self, id: str) -> tuple[Active, ...]:
        """Where the primitives of the resource *id* are active now."""
        wanted = self.facts.primitives(id) or (id,)
        found = [each for each in self.now.active if (each.resource in wanted or each.owner == id) and _runs(each)]
        return tuple(sorted(found, key=lambda each: (each.resource, each.node)))

    def where(self, id: str) -> tuple[str, ...]:
        return tuple(sorted({each.node for each in self.active(id)}))

    def scores(self, id: str) -> Mapping[str, int]:
        """The best score of any instance of the primitive *id* per node, as the scheduler used it in the end."""
        found: dict[str, int] = {}
        for each in self.now.scores:
            if base_id(each.resource) == id and each.function.endswith("primitive_assign") and each.node:
                found[each.node] = max(found.get(each.node, -INFINITY), each.score)
        return found

    @property
    def fencing(self) -> bool:
        """Whether the cluster fences at all."""
        enabled = self.facts.option("stonith-enabled")
        return enabled is None or boolean(enabled.value) is not False


def situation(document: Document, at: str | None = None) -> Situation:
    """The situation of *document*. *at* (ISO 8601) is the moment for rules and expiry: else when the CIB was written.

    Raises :class:`Problem` for a moment that is none, and what :func:`quorate.cib.scheduler.runner.simulate` raises.
    """
    root = document.root
    made_up = next(root.iterfind("status/node_state"), None) is None
    if at is not None and moment(at) is None:
        raise Problem(f"{at!r} is not a moment such as 2024-01-02T12:00:00Z")
    when = at or (NOON if made_up else _written(root))
    if made_up:
        root = parse_xml(running(root).after)
    now = simulate(root, scores=True, run=False, now=when)
    then = simulate(root, now=when) if now.actions else now
    return Situation(root, Facts(root, moment(when) or datetime.now(UTC)), now, then, when, made_up)


def _written(root: etree._Element) -> str:
    """When the newest thing in *root* happened."""
    text = re.sub(r"\s+", " ", root.get("cib-last-written", ""))
    found = []
    try:
        found.append(datetime.strptime(text, "%a %b %d %H:%M:%S %Y").replace(tzinfo=UTC))
    except ValueError:
        pass
    changes = [op.get("last-rc-change", "") for op in root.iter("lrm_rsc_op")]
    stamps = [int(text) for text in changes if text.isdecimal() and len(text) <= 10]
    found += [datetime.fromtimestamp(max(stamps), UTC)] if stamps else []
    return max(found).isoformat().replace("+00:00", "Z") if found else NOON


@dataclass(frozen=True)
class Resource:
    """The primitive *id* that is looked at for the one that was *asked* about.

    *chain* is its element and those around it, innermost first. *trail* are the resources that led to it, when it is
    looked at since another one depends on it.
    """

    asked: str
    id: str
    chain: tuple[etree._Element, ...]
    trail: tuple[str, ...] = ()

    @property
    def owner(self) -> str:
        """The outermost resource: what operators and constraints name."""
        return self.chain[-1].get("id", self.id) if self.chain else self.id

    @property
    def clone(self) -> etree._Element | None:
        return next((each for each in self.chain if each.tag in ("clone", "master")), None)

    @property
    def group(self) -> etree._Element | None:
        return next((each for each in self.chain if each.tag == "group"), None)

    @property
    def names(self) -> tuple[str, ...]:
        return tuple(each.get("id", "") for each in self.chain)


def find_resource(situation: Situation, asked: str, node: str = "") -> Resource:
    """The primitive to look at for *asked*: of a group the first member that does not run (on *node*), else the first.

    Raises :class:`Problem` that suggests a name.
    """
    facts, id = situation.facts, base_id(asked)
    primitives = facts.primitives(id)
    if not primitives:
        known_to_status = {name for name, _ in recorded(facts)} | {each.resource for each in situation.now.active}
        if id in known_to_status:
            return Resource(asked, id, ())
        known = [*facts.resources, *sorted(known_to_status - set(facts.resources))]
        if not known:
            raise Problem(f"there is no resource {asked!r}: the CIB has none")
        raise Problem(f"there is no resource {asked!r}{suggest(asked, known)}")
    idle = [
        each for each in primitives if not any(active.node == node or not node for active in situation.active(each))
    ]
    chosen = (idle or list(primitives))[0]
    return Resource(asked, chosen, facts.chain(chosen))


def find_node(situation: Situation, asked: str) -> str:
    """The name of the node *asked*. Raises :class:`Problem` that suggests one."""
    names = [node.name for node in situation.now.nodes]
    for name in names:
        if name.lower() == asked.lower():
            return name
    raise Problem(f"there is no node {asked!r}{suggest(asked, names)}")


def _runs(active: Active) -> bool:
    return active.role.lower() not in ("stopped", "unknown", "")
