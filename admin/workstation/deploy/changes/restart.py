"""The planner of ``quorate restart``: restart services, or reboot machines, one node at a time."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from functools import partial

from quorate.admin.workstation.deploy.cib import durations, objects
from quorate.admin.workstation.deploy.cluster.pacemaker import LiveState
from quorate.admin.workstation.deploy.cluster.rollout import Rollout, restart_order, restart_outages
from quorate.admin.workstation.deploy.compare import preflight
from quorate.admin.workstation.deploy.nodes import upgrades
from quorate.admin.workstation.deploy.nodes.survey import Questions
from quorate.admin.workstation.deploy.session import Session
from quorate.admin.workstation.deploy.site import identification
from quorate.admin.workstation.deploy.steps import Plan, Step, nothing_to_undo, outage_details, outage_interruption
from quorate.cib.formats.yaml_source import suggest
from quorate.lib.cluster.parallel import call_each
from quorate.lib.errors import Problem

_REBOOT_SECONDS = 180.0
"""The seconds that a reboot is assumed to take, for the estimate of an outage."""


def plan_restart(
    session: Session, services: Sequence[str], nodes: Sequence[str] = (), *, upgrade: bool = False
) -> Plan:
    """Identify the cluster, and return the restarts in their order. Changes nothing. Raises Problem.

    Args:
        services: The services to restart. If there are none, the machines are rebooted.
        nodes: The nodes on which to restart. Empty means all nodes.
        upgrade: Upgrade a machine's packages before its reboot.
    """
    for node in nodes:
        session.cluster.address(node)
    with session.progress.step("examining the machines"):
        session.identify(lambda node: Questions(), needs_site=False)
        identification.require_same_name(session.site, session.members)
        # An interrupted reboot leaves its node stopped. The operator can finish it by naming only that node.
        reboots_one = not services and len(nodes) == 1 and session.running
        session.require_deployed(may_be_stopped=nodes if reboots_one else ())
        live = session.pacemaker.live_state()
        preflight.require_managed(live.status, session.cluster.nodes)
    resources = _resources(session, live, services)
    chosen = [node for node in session.cluster.nodes if node in nodes or not nodes]
    hosts = {instance.node for instance in live.status.instances if instance.resource in resources}
    # Skip the nodes without an instance of the services, unless an instance is stopped: crm_mon shows no node for a
    # stopped instance, so it could belong on any node.
    if services and "" not in hosts:
        chosen = [node for node in chosen if node in hosts]
    if not chosen:
        raise Problem(f"--node: {', '.join(nodes)} has no instance of {', '.join(services)}")

    tidy_up = session.rollout.end_temporary_measures
    steps = [Step("End any temporary measure of an interrupted run", tidy_up, undo=nothing_to_undo)]
    if upgrade:
        download = partial(call_each, partial(upgrades.download, session.cluster), chosen)
        steps.append(Step(f"Download the upgrades on {', '.join(chosen)}", download, undo=nothing_to_undo))
    for node in restart_order(live.status, chosen):
        outages = outages_without(session, live, resources, node)
        keeps_quorum = objects.primitive_of(live.cib, "rabbitmq") not in outages
        rollout = Rollout(session.pacemaker, session.site, keeps_quorum=keeps_quorum)
        if services:
            action = f"Restart {', '.join(services)} on"
            apply = partial(rollout.restart, node, services)
        else:
            action = "Upgrade the packages of, and reboot," if upgrade else "Reboot"
            apply = partial(rollout.reboot, node, upgrade=upgrade)
        step = Step(
            f"{action} {node}, and wait until it is ready",
            apply,
            details=outage_details(outages),
            undo=None if upgrade else nothing_to_undo,
            interruption=outage_interruption(outages),
            outage_seconds=durations.restart_seconds(live.cib, outages) + (0 if services else _REBOOT_SECONDS),
        )
        steps.append(step)
    return Plan(steps)


def _resources(session: Session, live: LiveState, services: Sequence[str]) -> set[str]:
    """Return the ids of the primitives of *services*, or those of all clones. Raises Problem for an unknown one."""
    clones = {instance.resource for instance in live.status.instances if instance.clone}
    for name in services:
        if objects.primitive_of(live.cib, name) not in clones:
            hint = suggest(name, sorted(clones)) or f"; it has {', '.join(sorted(clones))}"
            raise Problem(f"{session.cluster} has no service {name!r}{hint}")
    return {objects.primitive_of(live.cib, name) for name in services} or clones


def outages_without(session: Session, live: LiveState, resources: Collection[str], node: str) -> dict[str, str]:
    """Return ``{primitive id: cause}`` for each of *resources* that has an outage while it is stopped on *node*."""
    if len(session.cluster.nodes) == 1:
        return dict.fromkeys(sorted(resources), "the cluster has only one node")
    affected = [
        name
        for name, service in session.site.services.items()
        if objects.primitive_of(live.cib, name) in resources and node in service.hosts
    ]
    return restart_outages(session.pacemaker, session.site, affected)
