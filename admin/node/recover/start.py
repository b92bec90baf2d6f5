"""Start a database or the brokers without their absent nodes, by publishing an approval for the agents."""

from __future__ import annotations

import argparse
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING
from xml.etree.ElementTree import Element

from quorate.admin.node.doctor.node import Node, Request
from quorate.admin.node.recover.shared import (
    Refused,
    await_agents,
    confirm,
    running_nodes,
)
from quorate.admin.node.recover.situation import Situation, StartPlan
from quorate.agents import registry
from quorate.agents.common.recovery import (
    APPROVAL_ATTRIBUTE,
    Approval,
    DataState,
    read_reports,
)
from quorate.agents.rabbitmq.state import NEEDS_APPROVAL
from quorate.lib.table import aligned

if TYPE_CHECKING:
    from quorate.lib.system.host import Host


def start_cluster(host: Host, options: argparse.Namespace) -> None:
    """Show the state of each node, and start without the absent nodes if no node is running. Raises Refused."""
    resource = options.resource
    if not read_reports(host, resource):
        local = Node(host, Request(), registry.BY_NAME)
        if peers := _broker_nodes(local, resource):
            start_brokers(host, options, peers, _failed_starts(local.cib, resource))
            return
    situation = Situation(host, resource, options.without)
    for node in options.without:
        if node not in situation.peers:
            raise Refused(f"'{node}' is not a node of {resource} ({', '.join(situation.peers)})")
    print(situation.table(), end="\n\n", flush=True)
    if situation.running:
        print(situation.advise_running_cluster())
        return
    _approve_start(host, options, situation.peers, situation.plan_start())


def _broker_nodes(local: Node, resource: str) -> list[str]:
    """Return the peers of *resource*, or [] unless it uses our RabbitMQ agent and may run on the *local* node."""
    brokers = (service for service in local.services("rabbitmq") if service.is_ours and service.resource.id == resource)
    return [node for broker in brokers for node in broker.peers]


def _failed_starts(cib: Element, resource: str) -> dict[str, str]:
    """Return the exit reason of the last failed start of *resource* on each node."""
    return {
        state.get("uname", ""): reason
        for state in cib.iterfind("status/node_state")
        for history in state.iter("lrm_resource")
        if history.get("id", "").partition(":")[0] == resource
        for operation in history.iterfind("lrm_rsc_op[@operation='start']")
        if (reason := operation.get("exit-reason"))
    }


def start_brokers(host: Host, options: argparse.Namespace, peers: Sequence[str], reasons: Mapping[str, str]) -> None:
    """Show the brokers' *peers* with the *reasons* of their failed starts, and start without the offline ones.

    Raises Refused, also if no broker has asked for approval. The brokers may then still start without losing data.
    """
    if options.without:
        raise Refused("RabbitMQ can give up only offline nodes. Stop Pacemaker and Corosync there, and omit --without")
    running = running_nodes(host, options.resource)
    online = host.attributes.members()
    absent = tuple(node for node in peers if node not in online)
    states = {**reasons, **dict.fromkeys(absent, "absent"), **dict.fromkeys(running, "running")}
    rows = [(node, states.get(node, "no start has failed")) for node in peers]
    print(*aligned([("NODE", "STATE"), *rows]), sep="\n")
    print(flush=True)
    if running or (options.dry_run and not absent):
        print("The cluster is running." if running else "Every node is online, so none has to be given up.")
        return
    if not absent:
        raise Refused("No broker runs, but every node is online. Act on the exit reasons above")
    names = ", ".join(absent)
    if not any(states.get(node, "").startswith(NEEDS_APPROVAL) for node in peers):
        raise Refused(
            f"No broker has failed to start for want of {names}. Wait for the next attempt, and try again. "
            "With Khepri, only the return of a majority of the brokers helps"
        )
    warning = (
        f"The brokers can remove {names} from their cluster, and start from the newest data among them.\n"
        "First make sure that each of the others has its data volume mounted, and is not in standby.\n"
        f"MAY BE LOST: the messages, queues, users and policies that {names} has and the first broker lacks,\n"
        "and any quorum queue that is left without a majority of its members.\n"
        "A node that returns moves its data aside, and joins as a new member."
    )
    _approve_start(host, options, peers, StartPlan(absent, DataState(), warning))


def _approve_start(host: Host, options: argparse.Namespace, peers: Sequence[str], plan: StartPlan) -> None:
    """Print the warning, ask for confirmation, and publish the approval until one of *peers* runs. Raises Refused."""
    print(plan.warning, flush=True)
    resource = options.resource
    if options.dry_run:
        return
    if not host.attributes.quorate():
        raise Refused("This partition has no quorum")
    if not options.yes:
        confirm()
    approval = Approval(plan.excluded, plan.data, int(host.clock.time()) + options.timeout)
    starting = [node for node in peers if node not in plan.excluded]
    try:
        host.attributes.set(APPROVAL_ATTRIBUTE.name(resource), approval.encode())
        print(f"Waiting for Pacemaker to start {resource} on {', '.join(starting)} ...", flush=True)
        has_started = await_agents(
            host, resource, nodes=starting, timeout=options.timeout, is_done=lambda: bool(running_nodes(host, resource))
        )
        if not has_started:
            raise Refused(f"Not done after {options.timeout} s. The approval is withdrawn; crm_mon -1 shows the cause")
    finally:
        host.attributes.clear(APPROVAL_ATTRIBUTE.name(resource))
    print("The cluster is running.")
