"""The input of the cause finders: a CIB with its simulation results, and the resource to explain."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime

from lxml import etree

from quorate.cib.document import Document
from quorate.cib.query.cluster import CibView, read_cib
from quorate.cib.query.placement import Preference, preferences
from quorate.cib.query.resources import Primitive, base_id
from quorate.cib.query.rules import parse_time
from quorate.cib.query.status import recorded_resources
from quorate.cib.query.values import INFINITY
from quorate.cib.safe_xml import parse_xml
from quorate.cib.scheduler.result import ActiveInstance, NodeState, Simulation
from quorate.cib.scheduler.runner import DEFAULT_TIME, simulate, steady_state
from quorate.cib.yaml_source import suggest
from quorate.lib.errors import Problem


@dataclass(frozen=True)
class Situation:
    """A CIB and the scheduler's view of it.

    Attributes:
        current: The state in the CIB, with scores and the pending transition.
        planned: The state after that transition.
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
        found = [
            each
            for each in self.current.active
            if (each.resource in primitives or each.owner == id) and _is_running(each)
        ]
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

    def preferences(self, id: str, node: str) -> Iterator[Preference]:
        """Yield the location scores of the resource *id* on *node*."""
        return preferences(self.cib, id, node, self.time)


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
    return Situation(read_cib(root, time), current, planned, when, time, synthetic)


def _last_change_time(root: etree._Element) -> str:
    """Return the time of the last CIB write or operation result, whichever is later."""
    text = re.sub(r"\s+", " ", root.get("cib-last-written", ""))
    found = []
    try:
        found.append(datetime.strptime(text, "%a %b %d %H:%M:%S %Y").replace(tzinfo=UTC))
    except ValueError:
        pass
    changes = [op.get("last-rc-change", "") for op in root.iter("lrm_rsc_op")]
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
        dependents: The resources whose explanation led to this one, used to detect cycles.
    """

    requested: str
    id: str
    primitive: Primitive | None
    lineage: tuple[str, ...]
    clone: str | None
    bundle: str | None
    dependents: tuple[str, ...]

    @classmethod
    def of(cls, cib: CibView, requested: str, id: str, dependents: tuple[str, ...] = ()) -> Resource:
        """Look up the primitive *id* in *cib*."""
        lineage = cib.lineage(id)
        parents = {cib.container_by_id[name].kind: name for name in lineage[1:]}
        return cls(requested, id, cib.by_id.get(id), lineage, parents.get("clone"), parents.get("bundle"), dependents)

    @property
    def owner(self) -> str:
        """The id of the top-level resource, which commands and constraints refer to."""
        return self.lineage[-1]


def find_resource(situation: Situation, requested: str, node: str = "") -> Resource:
    """Select the first primitive in *requested* that is not running (on *node*, if given), or else its first one.

    Raises Problem, suggesting a similar name, if the resource does not exist.
    """
    cib, id = situation.cib, base_id(requested)
    primitives = cib.primitive_ids(id)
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
        each for each in primitives if not any(active.node == node or not node for active in situation.active(each))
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
