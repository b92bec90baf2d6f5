"""The fault-free state from which a proof starts, and the parts of the configuration that it does not exercise."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass

from quorate.cib.prove.invariants import Invariants
from quorate.cib.query.cluster import CibView
from quorate.cib.query.nvpairs import value
from quorate.cib.query.placement import locations_of, rule_attributes
from quorate.cib.query.resources import PROMOTED_ROLES, ResourceKind, TopLevelResource, base_id
from quorate.cib.query.status import FAILURE_ATTRIBUTE, recorded_resources
from quorate.cib.scheduler.agent_attributes import PROMOTION_PREFIX, agent_attributes
from quorate.cib.scheduler.result import SimulatedInstance, Simulation
from quorate.cib.scheduler.runner import settle, steady_state
from quorate.cib.scheduler.time_limit import TimeLimit
from quorate.lib.errors import Failed, Inconclusive


@dataclass(frozen=True)
class ProofBaseline:
    """The *state* without faults.

    If *recorded*, the state comes from the CIB's status section. Otherwise it is the result of a cold start.
    """

    state: Simulation
    recorded: bool


def find_baseline(cib: CibView, timeout: float, time_limit: TimeLimit) -> ProofBaseline:
    """Return the recorded state if it shows a complete, healthy cluster, or else the result of starting all nodes.

    Stickiness and promotion make placement depend on history, so only the recorded state predicts a running cluster.
    *timeout* is in seconds per crm_simulate run. Raises Failed if the scheduler rejects the CIB, TimeLimitReached, and
    Inconclusive if a demotion is pending in the recorded state.
    """
    transient = _transient_names(cib)
    if (
        any(recorded_resources(cib))
        and cib.root.get("crm_feature_set")  # Without a feature set, the scheduler ignores injected fail counts.
        and not any(
            match and base_id(match["resource"]) in cib.by_id for match in map(FAILURE_ATTRIBUTE.fullmatch, transient)
        )
        and not transient & unmodelled_attributes(cib)
    ):
        with suppress(Failed):
            transitions = settle(cib.root, timeout=timeout, time_limit=time_limit)
            state = transitions[-1]
            if state.settled and state.quorum and not state.offline and not any(item.failed for item in state.active):
                _require_no_pending_demotion(transitions[0])
                return ProofBaseline(state, recorded=True)
    return ProofBaseline(steady_state(cib.root, timeout=timeout, time_limit=time_limit), recorded=False)


def _require_no_pending_demotion(first: Simulation) -> None:
    # Even an idle cluster can have a pending demotion, which the next event triggers. A fault would share its
    # transition with that demotion, and the changed scores can then promote a different node.
    for step in first.steps:
        if step.task == "demote":
            raise Inconclusive(
                f"cannot be checked: the scheduler is about to demote {step.resource} on {step.node}, so the result of "
                "a fault depends on timing. Query the CIB again afterwards, or remove its status section"
            )


def unmodelled_attributes(cib: CibView) -> set[str]:
    """Return the attributes that location rules read, but that neither the nodes section nor a known agent sets."""
    known = {name for node in cib.nodes for name in node.attributes}
    known |= {attribute.name for attribute in agent_attributes(cib)}
    known |= {PROMOTION_PREFIX + name for name in cib.by_id}
    read = {name for location in cib.locations for name in rule_attributes(cib, location)}
    return {name for name in read - known if not name.startswith("#") or name.startswith("#health")}


def is_disabled(cib: CibView, resource: str) -> bool:
    """Return whether the operator has stopped *resource* or one of its parents with ``target-role``."""
    return any(_target_role(cib, name) == "stopped" for name in cib.lineage(resource))


def coverage_gaps(cib: CibView, invariants: Invariants, state: Simulation) -> Iterator[str]:
    """Yield a message for each service that the simulations from *state* do not test."""
    unmodelled = unmodelled_attributes(cib)
    transient = _transient_names(cib)
    services = [service for service in cib.top_level.values() if not service.has_fence_device]
    by_owner: dict[str, list[SimulatedInstance]] = {}
    for item in state.active:
        by_owner.setdefault(item.owner, []).append(item)
    for service in services:
        if invariants.min_active(service.id, service.primitives) == 0:
            continue
        locations = [location for name in (service.id, *service.primitives) for location in locations_of(cib, name)]
        read = unmodelled & {name for location in locations for name in rule_attributes(cib, location)}
        cause = f"its location rules read {', '.join(sorted(read))}, which cannot be simulated"
        if missing := _missing_role(cib, service, state, by_owner.get(service.id, [])):
            yield f"{missing} in the simulation; {cause if read else 'check its constraints'}"
        elif read & transient:
            yield f"{service.id} depends on run-time state: {cause}"
    if cib.services and all(is_disabled(cib, primitive.id) for primitive in cib.services):
        yield "every service has target-role=Stopped"


def _missing_role(
    cib: CibView, service: TopLevelResource, state: Simulation, active: list[SimulatedInstance]
) -> str | None:
    enabled = [name for name in service.primitives if not is_disabled(cib, name)]
    if stopped := [name for name in enabled if not state.where(name)]:
        return f"{', '.join(stopped)} never ran"
    if service.kind == ResourceKind.BUNDLE and not (active or service.primitives or is_disabled(cib, service.id)):
        return f"{service.id} never ran"
    promotable = service.promoted_max or (
        service.kind == ResourceKind.BUNDLE and cib.container_by_id[service.id].promotable
    )
    wanted = promotable and any(_target_role(cib, name) not in ("unpromoted", "slave") for name in enabled)
    if wanted and not any(item.role in PROMOTED_ROLES for item in active):
        return f"{service.id} was never promoted"
    return None


def _target_role(cib: CibView, resource: str) -> str:
    return (value(cib.resources[resource].meta, "target-role") or "").lower()


def _transient_names(cib: CibView) -> set[str]:
    return {name for node in cib.node_states for name in cib.transient_attributes(node)}
