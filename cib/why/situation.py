"""The input of the cause finders: a CIB with its simulation results, and the resource to explain."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import cached_property

from lxml import etree

from quorate.cib.document import Document
from quorate.cib.query.cluster import CibView, read_cib
from quorate.cib.query.constraints import Edge
from quorate.cib.query.placement import Colocation, Preference, all_colocations, preferences, start_orders
from quorate.cib.query.resources import PROMOTED_ROLES, UNPROMOTED_ROLES, Primitive, base_id
from quorate.cib.query.rules import parse_time
from quorate.cib.query.status import recorded_resources
from quorate.cib.query.values import INFINITY, as_score, format_score
from quorate.cib.safe_xml import parse_xml
from quorate.cib.scheduler.result import ActiveInstance, NodeState, Simulation
from quorate.cib.scheduler.runner import DEFAULT_TIME, simulate, steady_state
from quorate.cib.why.bundles import on_hosts
from quorate.cib.yaml_source import suggest
from quorate.lib.errors import Problem


@dataclass(frozen=True)
class Situation:
    """A CIB and the scheduler's view of it.

    Attributes:
        current: The state in the CIB, with scores and the pending transition.
        planned: The state after that transition, or after the part of it that can run.
        timestamp: The time for rules and failure expiry, as passed to crm_simulate. *time* is its parsed form.
        synthetic: The CIB had no status section, so its steady state was simulated.
    """

    cib: CibView
    current: Simulation
    planned: Simulation
    timestamp: str
    time: datetime
    synthetic: bool

    def node(self, name: str) -> NodeState | None:
        """Return the current state of a node, or None if it is unknown."""
        return next((node for node in self.current.nodes if node.name == name), None)

    def active(self, id: str) -> tuple[ActiveInstance, ...]:
        """Return the currently active instances of the primitives in the resource or tag *id*."""
        primitives = self.cib.primitive_ids(id) or (id,)
        found = [each for each in self.current.active if each.resource in primitives and _is_running(each)]
        return tuple(sorted(found, key=lambda each: (each.resource, each.node)))

    def where(self, id: str) -> tuple[str, ...]:
        """Return the sorted nodes on which the resource *id* is currently active."""
        return tuple(sorted({each.node for each in self.active(id)}))

    def scores(self, id: str) -> Mapping[str, int]:
        """Return the final allocation score of the primitive *id* per node, taking the highest among instances."""
        found: dict[str, int] = {}
        for each in self.current.scores:
            if base_id(each.resource) == id and each.function.endswith("primitive_assign") and each.node:
                found[each.node] = max(found.get(each.node, -INFINITY), each.score)
        return found

    def preferences(self, id: str, node: str, *, promoted: bool = False) -> Iterator[Preference]:
        """Yield the location scores of the resource *id* for running, or being *promoted*, on *node*."""
        return preferences(self.cib, id, node, self.time, promoted=promoted)

    def parts(self, id: str) -> tuple[str, ...]:
        """Return the ids of the primitives in *id*. A bundle without a primitive stands for itself."""
        clone = self.cib.clone_of(id)
        return self.cib.primitive_ids(id) or ((id,) if clone and clone.kind == "bundle" else ())

    def available_on(self, id: str, role: str = "") -> tuple[str, ...]:
        """Return the sorted nodes on which dependents can use *id*, in *role*, after the pending transition."""
        roles = next((each for each in (PROMOTED_ROLES, UNPROMOTED_ROLES) if role in each), None)
        parts = self.parts(id) or (id,)
        return tuple(
            sorted(
                {
                    each.node
                    for each in self._available
                    if each.resource in parts and (roles is None or each.role in roles)
                }
            )
        )

    def stickiness(self, id: str) -> tuple[int, str]:
        """Return the total stickiness of *id* and the other members of its group, and a description with its source."""
        members = self.cib.primitive_ids(self.cib.top_level_id(id))
        pairs = [pair for name in members if (pair := self.cib.meta(name, "resource-stickiness"))]
        total = min(INFINITY, sum(as_score(pair.value) for pair in pairs))
        summed = f", summed over {len(members)} group members" if len(members) > 1 else ""
        return (
            total,
            f"stickiness {format_score(total)} ({', '.join(dict.fromkeys(pair.id for pair in pairs))}{summed})",
        )

    def guests_on(self, host: str) -> list[str]:
        """Return the guest and bundle nodes that currently run on *host*."""
        return [each.name for each in self.current.nodes if each.guest and self.current.host(each.name) == host]

    @cached_property
    def hosts(self) -> tuple[str, ...]:
        """The nodes that can run any resource, which excludes bundle nodes."""
        return tuple(
            each.name
            for each in self.current.nodes
            if each.kind != "ping" and (not each.guest or each.name in self.cib.remotes)
        )

    @cached_property
    def colocations(self) -> tuple[Colocation, ...]:
        """All colocations, including those within groups."""
        return tuple(all_colocations(self.cib))

    @cached_property
    def orders(self) -> tuple[Edge, ...]:
        """The mandatory orders that wait for a start or promotion."""
        return tuple(edge for edge in start_orders(self.cib) if edge.score)

    @cached_property
    def _available(self) -> list[ActiveInstance]:
        return available_instances(self.planned)


def reachable_nodes(state: Simulation) -> set[str]:
    """Return the nodes that are online and clean. Pacemaker lists instances on other nodes until they are fenced."""
    return {node.name for node in state.nodes if node.online and not node.unclean}


def available_instances(state: Simulation) -> list[ActiveInstance]:
    """Return the instances that run on reachable nodes and are not blocked by a failure."""
    nodes = reachable_nodes(state)
    return [
        each for each in state.active if each.node in nodes and _is_running(each) and not (each.failed and each.blocked)
    ]


def read_situation(document: Document, at: str | None = None) -> Situation:
    """Run the scheduler on *document* at the time *at* (ISO 8601; by default when the CIB was last written).

    Raises Problem for an invalid time, and the errors of :func:`quorate.cib.scheduler.runner.simulate`.
    """
    root = document.root
    synthetic = next(root.iterfind("status/node_state"), None) is None
    if at is not None and parse_time(at) is None:
        raise Problem(f"{at!r} is not a valid time; use ISO 8601, such as 2024-01-02T12:00:00Z")
    when = at or (DEFAULT_TIME if synthetic else _last_change_time(root))
    if synthetic:
        root = parse_xml(steady_state(root).after)
    current = simulate(root, scores=True, run=False, now=when)
    planned = simulate(root, now=when) if current.actions else current
    time = parse_time(when) or datetime.now(UTC)
    cib = read_cib(root, time)
    return Situation(cib, on_hosts(cib, current), on_hosts(cib, planned), when, time, synthetic)


def _last_change_time(root: etree._Element) -> str:
    """Return the time of the last CIB write, operation result or scheduler run (in a pe-input file)."""
    text = re.sub(r"\s+", " ", root.get("cib-last-written", ""))
    found = []
    try:
        found.append(datetime.strptime(text, "%a %b %d %H:%M:%S %Y").replace(tzinfo=UTC))
    except ValueError:
        pass
    changes = [root.get("execution-date", ""), *(op.get("last-rc-change", "") for op in root.iter("lrm_rsc_op"))]
    stamps = [int(text) for text in changes if text.isdecimal() and len(text) <= 10]
    found += [datetime.fromtimestamp(max(stamps), UTC)] if stamps else []
    return max(found).isoformat().replace("+00:00", "Z") if found else DEFAULT_TIME


@dataclass(frozen=True)
class Resource:
    """The primitive *id* that is analysed to explain the *requested* resource.

    Attributes:
        primitive: Its configuration; None for an orphan.
        lineage: Its id followed by those of its parents, innermost first.
        clone: The id of its clone, if any.
        bundle: The id of its bundle, if any.
        promoting: Its promotion is explained, rather than its start.
    """

    requested: str
    id: str
    primitive: Primitive | None
    lineage: tuple[str, ...]
    clone: str | None
    bundle: str | None
    promoting: bool = False

    @classmethod
    def of(cls, cib: CibView, requested: str, id: str) -> Resource:
        """Look up the primitive *id* in *cib*."""
        lineage = cib.lineage(id)
        parents = {cib.container_by_id[name].kind: name for name in lineage if name in cib.container_by_id}
        return cls(requested, id, cib.by_id.get(id), lineage, parents.get("clone"), parents.get("bundle"))

    @property
    def is_cloned(self) -> bool:
        """Whether it is in a clone or bundle."""
        return bool(self.clone or self.bundle)

    @property
    def subject(self) -> str:
        """What is explained, as the subject of a message."""
        return f"the promoted instance of {self.id}" if self.promoting else self.id

    @property
    def owner(self) -> str:
        """The id of the top-level resource, which commands and constraints refer to."""
        return self.lineage[-1]


def find_resource(situation: Situation, requested: str, node: str = "") -> Resource:
    """Select the first primitive in *requested* that is not running (on *node*, if given), or else its first one.

    Raises Problem, suggesting a similar name, if the resource does not exist.
    """
    cib, id = situation.cib, base_id(requested)
    primitives = situation.parts(id)
    if not primitives:
        known_to_status = {name for name, _ in recorded_resources(cib)} | {
            each.resource for each in situation.current.active
        }
        if id in known_to_status:
            return Resource.of(cib, requested, id)
        known = [*cib.resources, *sorted(known_to_status - set(cib.resources))]
        if not known:
            raise Problem(f"there is no resource {requested!r}: the CIB has none")
        raise Problem(f"there is no resource {requested!r}{suggest(requested, known)}")
    stopped = [
        each
        for each in primitives
        if not any(node in ("", host) for host in set(situation.where(each)).intersection(situation.available_on(each)))
    ]
    chosen = (stopped or list(primitives))[0]
    return Resource.of(cib, requested, chosen)


def find_node(situation: Situation, requested: str) -> str:
    """Return the node name that matches *requested*, ignoring case. Raises Problem if there is none."""
    names = [node.name for node in situation.current.nodes]
    for name in names:
        if name.lower() == requested.lower():
            return name
    raise Problem(f"there is no node {requested!r}{suggest(requested, names)}")


def _is_running(active: ActiveInstance) -> bool:
    return active.role.lower() not in ("stopped", "unknown", "")
