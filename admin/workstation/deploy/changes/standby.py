"""The planners of ``quorate standby`` and ``quorate online``: take a node out of service, and bring it back."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from quorate.admin.workstation.deploy.changes.restart import outages_without
from quorate.admin.workstation.deploy.cib import objects
from quorate.admin.workstation.deploy.cluster.pacemaker import LiveState
from quorate.admin.workstation.deploy.cluster.rollout import Rollout
from quorate.admin.workstation.deploy.compare import preflight
from quorate.admin.workstation.deploy.nodes.survey import Questions
from quorate.admin.workstation.deploy.session import Session
from quorate.admin.workstation.deploy.site import identification
from quorate.admin.workstation.deploy.steps import Plan, Step, nothing_to_undo, outage_details, outage_interruption


def plan_standby(session: Session, node: str) -> Plan:
    """Identify the cluster, and return the step that puts *node* in standby. Changes nothing. Raises Problem."""
    live = _identify(session, [node])
    running = {instance.resource for instance in live.status.instances if instance.clone and instance.node == node}
    outages = outages_without(session, live, running, node)
    keeps_quorum = objects.primitive_of(live.cib, "rabbitmq") not in outages
    rollout = Rollout(session.pacemaker, session.site, keeps_quorum=keeps_quorum)
    step = Step(
        f"Move the clients away from {node}, and put it in standby",
        partial(rollout.enter_standby, node),
        details=outage_details(outages),
        undo=nothing_to_undo,
        interruption=outage_interruption(outages),
    )
    return Plan([step])


def plan_online(session: Session, nodes: Sequence[str]) -> Plan:
    """Identify the cluster, and return the step that ends the standby of *nodes*. Changes nothing. Raises Problem."""
    _identify(session, nodes)
    description = f"End the standby of {', '.join(nodes)}, and wait until the services are ready"
    return Plan([Step(description, partial(session.rollout.leave_standby, nodes), undo=nothing_to_undo)])


def _identify(session: Session, nodes: Sequence[str]) -> LiveState:
    """Identify the cluster, and return its live state. Raises Problem if a node outside *nodes* is out of service."""
    for node in nodes:
        session.cluster.address(node)
    with session.progress.step("examining the machines"):
        session.identify(lambda node: Questions(), needs_site=False)
        identification.require_same_name(session.site, session.members)
        session.require_deployed()
        live = session.pacemaker.live_state()
        preflight.require_managed(live.status, set(session.cluster.nodes).difference(nodes))
    return live
