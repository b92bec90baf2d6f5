"""Set the transient node attributes that resource agents would set, because ``crm_simulate`` runs no agent."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from lxml import etree

from quorate.cib.query.cluster import CibView, read_cib
from quorate.cib.query.nvpairs import value
from quorate.cib.query.resources import PROMOTED_ROLES, Primitive, base_id
from quorate.cib.query.values import as_score, number
from quorate.cib.scheduler.result import SimulatedInstance, Simulation
from quorate.cib.scheduler.synthetic_status import Instances, set_transient_attribute

PROMOTION_PREFIX = "master-"
_DEFAULT_PROMOTION_SCORE = 100
_STATEFUL = "ocf:pacemaker:Stateful"
_PING_AGENTS = ("ocf:pacemaker:ping", "ocf:pacemaker:pingd", "ocf:heartbeat:pingd")
_ETHMONITOR = "ocf:heartbeat:ethmonitor"
_ATTRIBUTE = "ocf:pacemaker:attribute"
_ATTRIBUTE_TYPES = frozenset(agent.rpartition(":")[2] for agent in (*_PING_AGENTS, _ETHMONITOR, _ATTRIBUTE))


@dataclass(frozen=True)
class AgentAttribute:
    """The attribute *name*, which is *active* where the primitive *resource* runs and *stopped* after it stops."""

    resource: str
    name: str
    active: str
    stopped: str | None = None


def agent_attributes(cib: CibView) -> Iterator[AgentAttribute]:
    """Yield the attributes of the known agents, with their values on a healthy network. Excludes promotion scores."""
    for primitive in cib.primitives:
        parameters = primitive.parameters
        name = value(parameters, "name")
        multiplier = number(value(parameters, "multiplier")) or 1
        if primitive.agent in _PING_AGENTS:
            if hosts := (value(parameters, "host_list") or "").split():
                yield AgentAttribute(primitive.id, name or "pingd", str(len(hosts) * multiplier))
        elif primitive.agent == _ETHMONITOR:
            yield AgentAttribute(primitive.id, name or f"ethmonitor-{value(parameters, 'interface')}", str(multiplier))
        elif primitive.agent == _ATTRIBUTE:
            active = value(parameters, "active_value") or "1"
            stopped = value(parameters, "inactive_value") or "0"
            yield AgentAttribute(primitive.id, name or f"opa-{primitive.id}", active, stopped)


def set_agent_attributes(root: etree._Element, state: Simulation, keep: Instances = ()) -> bool:
    """Make the :func:`agent_attributes` in *root* match the instances in *state*. Return whether *root* changed.

    The attributes of the instances in *keep* are left as they are.
    """
    if _ATTRIBUTE_TYPES.isdisjoint(root.xpath("configuration/resources//@type")):
        return False
    cib = read_cib(root)
    running = {(item.resource, item.node) for item in state.active if not item.failed}
    wanted: dict[tuple[str, str], str | None] = {}
    for attribute in agent_attributes(cib):
        for node in state.online:
            if (attribute.resource, node) in keep:
                continue
            if (attribute.resource, node) in running:
                wanted[node, attribute.name] = attribute.active
            elif attribute.name in cib.transient_attributes(node):
                wanted.setdefault((node, attribute.name), attribute.stopped)
    return _update(cib, wanted)


def set_promotion_scores(root: etree._Element, state: Simulation, unscored: Instances = ()) -> bool:
    """Give each promotable instance in *state* a promotion score, and remove the scores of stopped instances.

    Failed instances and those in *unscored* are left as they are. Returns whether *root* changed.
    """
    if not may_promote(root):
        return False
    cib = read_cib(root)
    promotable = _promotable(cib)
    if not promotable:
        return False
    current = {
        (node, name): pair.value
        for node in cib.node_states
        for name, pair in cib.transient_attributes(node).items()
        if name.startswith(PROMOTION_PREFIX) and base_id(name.removeprefix(PROMOTION_PREFIX)) in promotable
    }
    wanted: dict[tuple[str, str], str | None] = dict.fromkeys(current)
    for item in state.active:
        if item.resource in promotable:
            key = _promotion_attribute(cib, state, item)
            if item.failed or (item.resource, item.node) in unscored:
                wanted.pop(key, None)
            else:
                _, attribute = key
                peers = [as_score(score) for (_, name), score in current.items() if name == attribute]
                wanted[key] = _promotion_score(cib.by_id[item.resource], item.role, current.get(key), peers)
    return _update(cib, wanted)


def may_promote(root: etree._Element) -> bool:
    """Return False if the CIB certainly has no promotable resource. This is much cheaper than :func:`read_cib`."""
    return bool(root.xpath("configuration//master | configuration//bundle | configuration//nvpair[@name='promotable']"))


def score_changes(cib: CibView) -> set[tuple[str, str]]:
    """Return the (primitive id, operation) pairs that change a promotion score."""
    return {
        (name, operation)
        for name in _promotable(cib)
        for operation in ("start", "stop", *(("promote", "demote") if cib.by_id[name].agent == _STATEFUL else ()))
    }


def _promotable(cib: CibView) -> set[str]:
    return {name for clone in cib.containers if clone.promotable for name in cib.primitive_ids(clone.id)}


def _promotion_attribute(cib: CibView, state: Simulation, item: SimulatedInstance) -> tuple[str, str]:
    """Return the (node, name) of the attribute that holds the promotion score of *item*.

    See Pacemaker Explained, "Bundle Node Attributes", for ``container-attribute-target``.
    """
    on_host = value(cib.by_id[item.resource].meta, "container-attribute-target") == "host"
    return state.host(item.node) if on_host else item.node, PROMOTION_PREFIX + item.instance


def _promotion_score(primitive: Primitive, role: str, current: str | None, peers: list[int]) -> str:
    if primitive.agent == _STATEFUL and current in (None, "5", "10"):
        return "10" if role in PROMOTED_ROLES else "5"
    # A new instance must not outrank the instances whose scores come from a real cluster.
    return current or str(min((score for score in peers if score > 0), default=_DEFAULT_PROMOTION_SCORE))


def _update(cib: CibView, wanted: dict[tuple[str, str], str | None]) -> bool:
    changed = False
    for node, name in sorted(wanted):
        changed |= set_transient_attribute(cib.root, node, name, wanted[node, name])
    return changed
