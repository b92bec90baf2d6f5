"""Causes that prevent a resource from running on any node."""

from __future__ import annotations

from collections.abc import Iterator

from quorate.cib.query.nvpairs import Pair
from quorate.cib.query.placement import inactive_date_rules, required_tickets
from quorate.cib.query.status import recorded_resources, ticket_has_flag
from quorate.cib.query.values import boolean
from quorate.cib.why import changes
from quorate.cib.why.cause import Cause
from quorate.cib.why.situation import Resource, Situation

_POLICY_EFFECTS = {
    "stop": "stops all resources",
    "freeze": "prevents new starts",
    "demote": "demotes promotable resources and stops all others",
    "fence": "fences all nodes in the partition",
    "suicide": "fences all nodes in the partition",
}


def no_quorum(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """The partition has no quorum."""
    setting = situation.cib.properties.get("no-quorum-policy")
    policy = situation.cib.no_quorum_policy
    if situation.current.quorum or policy == "ignore":
        return
    offline = [
        each.name for each in situation.current.nodes if not each.online and each.kind == "member" and not each.guest
    ]
    yield Cause(
        "no quorum",
        f"the cluster has no quorum, and no-quorum-policy={policy} {_POLICY_EFFECTS.get(policy, 'prevents starts')}"
        + (f"; offline nodes: {', '.join(offline)}" if offline else ""),
        (setting.id,) if setting else ("have-quorum",),
        changes=(changes.join(*offline, restores_quorum=True),) if offline else (),
    )


def maintenance_mode(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """The cluster is in maintenance mode."""
    setting = situation.cib.properties.get("maintenance-mode")
    if setting and setting.is_true:
        yield Cause(
            "maintenance mode",
            f"the cluster is in maintenance mode ({setting.id}): Pacemaker does not start or stop resources",
            (setting.id,),
            changes=(changes.set_property("maintenance-mode", "false", "take the cluster out of maintenance mode"),),
        )


def stop_all(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """The stop-all-resources property is set."""
    setting = situation.cib.properties.get("stop-all-resources")
    if setting and setting.is_true:
        yield Cause(
            "stop-all-resources",
            f"stop-all-resources is set ({setting.id}): every resource is kept stopped",
            (setting.id,),
            changes=(changes.set_property("stop-all-resources", "false", "let resources run again"),),
        )


def no_fencing_device(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """Fencing is enabled, but there is neither a fencing device nor a watchdog."""
    if not situation.cib.fencing_enabled or situation.cib.has_fencing_method:
        return
    setting = situation.cib.properties.get("stonith-enabled")
    yield Cause(
        "no fencing device",
        "fencing is enabled but no fencing device is configured, so Pacemaker does not start resources",
        (setting.id if setting else "stonith-enabled",),
    )


def fencing_pending(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """The resource may still be active on an unclean node."""
    unclean = {each.name for each in situation.current.nodes if each.unclean}
    clean_nodes = situation.available_on(resource.id) and set(situation.where(resource.id)) - unclean
    for each in situation.current.nodes:
        if each.unclean and each.name != node and situation.cib.fencing_enabled and not clean_nodes:
            note = "; fencing requires quorum" if not situation.current.quorum else ""
            yield Cause(
                "fencing pending",
                f"{each.name} is unclean: resources that may be active on it cannot be recovered "
                f"until it is fenced{note}",
                (each.name,),
                each.name,
                (changes.confirm(each.name),) if situation.current.quorum else (),
            )


def orphan(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """The resource has operation history but no configuration."""
    # The containers and connections of bundles are implicit resources, not orphans.
    implicit = any(resource.id.startswith(f"{each.id}-") for each in situation.cib.containers if each.kind == "bundle")
    if resource.id not in situation.cib.resources and not implicit:
        nodes = sorted({host for name, host in recorded_resources(situation.cib) if name == resource.id})
        yield Cause(
            "orphan",
            f"{resource.id} is an orphan: it is not configured, but has operation history on {', '.join(nodes)}",
            (resource.id,),
            changes=(changes.cleanup(situation.cib, resource.id),),
        )


def target_role(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """The resource is disabled."""
    setting = situation.cib.meta(resource.id, "target-role")
    if setting and setting.value.lower() == "stopped":
        target = _change_target(situation, resource, setting)
        yield Cause(
            "target-role",
            f"{target} is disabled: target-role=Stopped on {setting.owner} ({setting.id})",
            (setting.id,),
            changes=(changes.start(target),),
        )


def unmanaged(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """The resource is unmanaged."""
    setting = situation.cib.meta(resource.id, "is-managed")
    if setting and boolean(setting.value) is False:
        yield Cause(
            "unmanaged",
            f"is-managed=false on {setting.owner} ({setting.id}): Pacemaker does not start or stop the resource",
            (setting.id,),
            changes=(changes.manage(_change_target(situation, resource, setting)),),
        )


def maintenance(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """The resource is in maintenance mode."""
    setting = situation.cib.meta(resource.id, "maintenance")
    if setting and setting.is_true:
        yield Cause(
            "resource maintenance",
            f"maintenance=true on {setting.owner} ({setting.id}): the resource is not monitored, started or stopped",
            (setting.id,),
            changes=(changes.end_maintenance(_change_target(situation, resource, setting)),),
        )


def ticket(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """A required ticket is not granted or is in standby."""
    for constraint, name in required_tickets(situation.cib, resource.id, promoted=resource.promoting):
        if not ticket_has_flag(situation.cib, name, "granted"):
            yield Cause(
                "ticket",
                f"ticket {name}, required by {constraint}, is not granted to this site",
                (constraint,),
                changes=(changes.grant(name),),
            )
        elif ticket_has_flag(situation.cib, name, "standby"):
            yield Cause(
                "ticket standby",
                f"ticket {name}, required by {constraint}, is in standby",
                (constraint,),
                changes=(changes.activate(name),),
            )


def expired_rule(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """A date-based location rule is not in effect."""
    for constraint, rule in inactive_date_rules(situation.cib, resource.id, situation.time):
        yield Cause(
            "rule not in effect",
            f"rule {rule} of {constraint} has expired or is not yet in effect at {situation.timestamp}",
            (constraint, rule),
        )


def planned(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """The pending transition starts the resource."""
    now, then = situation.where(resource.id), situation.planned.where(resource.id)
    starting = [each for each in then if each not in now and node in ("", each)]
    if not starting:
        return
    fencing = [f"fence {each}" for each in sorted(situation.planned.fenced)]
    note = f" (after: {', '.join(fencing)})" if fencing else ""
    yield Cause(
        "planned", f"the scheduler is about to start {resource.id} on {', '.join(starting)}{note}", (resource.id,), node
    )


def stalled(situation: Situation, resource: Resource, node: str) -> Iterator[Cause]:
    """The pending transition has an action of the resource that can never begin."""
    for stall in situation.planned.stalls:
        if stall.resource == resource.id and node in ("", stall.node):
            yield Cause("stalled", str(stall), stall.constraints or (resource.id,), stall.node)
            return


def _change_target(situation: Situation, resource: Resource, setting: Pair) -> str:
    """Return the resource on which to override *setting*. Changing a default or template would affect others."""
    return setting.owner if setting.owner in situation.cib.resources else resource.owner
