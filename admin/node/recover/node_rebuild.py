"""``--rebuild``: move the data of the local node aside, so that the node copies the data from its peers."""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING

from quorate.admin.node.doctor.node import Node, Request, Source
from quorate.admin.node.recover.shared import (
    POLL_INTERVAL,
    QUERY_TIMEOUT,
    Refused,
    allow_retry,
    await_agents,
    confirm,
    running_nodes,
)
from quorate.agents import registry
from quorate.agents.common import rebuild
from quorate.agents.common.clustered import Clustered
from quorate.lib.rc import OcfError
from quorate.lib.system.attributes import COMMAND_TIMEOUT, ENVIRONMENT
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

# Seconds for moving the data, which copies it if the target is on another file system.
MOVE_TIMEOUT = 86400.0


def local_agent(host: Host, resource: str, node: str) -> Clustered:
    """Return the agent of *resource*, with its parameters from the CIB. Raises Refused unless this is *node*."""
    local = Node(host, Request(), registry.BY_NAME)
    if node not in local.addresses:
        raise Refused(f"'{node}' is not a cluster node ({', '.join(local.addresses)})")
    if node != local.name:
        raise Refused(f"This is {local.name}. Run the command on {node}, which has the data")
    agents = {
        service.resource.id: service.agent
        for service in local.services()
        if service.is_ours and local.source is Source.CIB
    }
    agent = agents.get(resource)
    if not isinstance(agent, Clustered) or node not in agent.peers():
        raise Refused(f"'{resource}' is not a galera, ndb-data or rabbitmq primitive of {node}. Do not name its clone")
    return agent


def _sources(agent: Clustered, *, without_majority: bool) -> list[str]:
    """Return the peers that would supply the new copy. Raises Refused if they are too few to have every write."""
    _renew_deadline(agent)
    serving = agent.serving_peers()
    total = len(agent.peers())
    if total < 2:
        raise Refused("The service has no other node to copy the data from")
    if not agent.host.attributes.quorate():
        raise Refused("This partition has no quorum")
    if not rebuild.is_majority(len(serving), total) and not without_majority:
        missing = ", ".join(node for node in agent.peers() if node not in (agent.node(), *serving))
        advice = f"Check {missing} with quorate-status: start what is stopped, and wait for what is joining. "
        raise Refused(
            f"Only {len(serving)} of {total} nodes could supply the data, so this node may have the newest. "
            f"{advice if missing else ''}If you are sure that another node has the data to keep, add --without-majority"
        )
    return serving


def _replica(agent: Clustered) -> rebuild.Replica:
    _renew_deadline(agent)
    if (replica := agent.replica()) is None:
        raise Refused(f"The agent {agent.name} has no data that its peers could replace")
    return replica


def _stop_server(agent: Clustered, timeout: int) -> None:
    """Have Pacemaker stop the local server, and wait until it is gone. The caller's lock prevents the next start."""
    host = agent.host
    resource = agent.context.instance
    node = agent.node()
    _renew_deadline(agent)
    if agent.processes.main() or agent.data_users():
        if unmanaged := host.attributes.unmanaged_reason(resource, node):
            raise Refused(f"The server is running, and Pacemaker cannot stop it ({unmanaged}). Stop it first")
        print(f"Waiting for Pacemaker to stop {resource} on {node} ...", flush=True)
        argv = ["crm_resource", "--fail", "--resource", resource, "--node", node]
        host.run(argv, timeout=COMMAND_TIMEOUT, env=ENVIRONMENT)
    for _ in Deadline(host.clock, timeout).polls(POLL_INTERVAL):
        if not agent.processes.main() and not agent.data_users():
            return
    raise Refused(f"A server still uses the data after {timeout} s. Stop it first. The data was not changed")


def _remove_data(agent: Clustered, target: str) -> None:
    """Move the data to *target*, or delete the data if *target* is "".

    Starts of the resource are blocked before the first file changes.
    """
    host = agent.host
    resource = agent.context.instance
    replica = _replica(agent)
    if target:
        rebuild.set_aside(host, resource, replica, target, MOVE_TIMEOUT)
    else:
        rebuild.block_starts(host, resource, target)
        rebuild.delete(host, replica, MOVE_TIMEOUT)
    _renew_deadline(agent)
    agent.forget_data()
    rebuild.allow_starts(host, resource)


def _renew_deadline(agent: Clustered) -> None:
    """Give the agent a new deadline, because a prompt or a copy can last longer than one action."""
    agent.deadline = Deadline(agent.host.clock, QUERY_TIMEOUT)


def _describe_rebuild(agent: Clustered, serving: list[str], target: str, caveat: str) -> str:
    resource = agent.context.instance
    node = agent.node()
    lines = [
        f"The data of {resource} on {node} will be replaced by a copy from {', '.join(serving) or 'another node'}.",
        f"The old data is kept in {target}." if target else f"WILL BE LOST: everything that only {node} has.",
        *(
            f"An interrupted run has left old data in {interrupted}."
            for interrupted in rebuild.interrupted_targets(agent.host, resource)
        ),
        caveat,
    ]
    if not rebuild.is_majority(len(serving), len(agent.peers())):
        lines.append(f"NO MAJORITY IS RUNNING: {node} may have acknowledged writes that the cluster will then lack.")
    if not serving and agent.processes.main():
        lines.append(f"{node} runs the only server, which will be stopped.")
    return "\n".join(filter(None, lines))


def rebuild_node(agent: Clustered, options: argparse.Namespace) -> None:
    """Move the local data aside, and wait until the node has rejoined. Raises Refused, OcfError or OSError."""
    host = agent.host
    resource = agent.context.instance
    node = agent.node()
    agent.require_known_state()
    agent.require_mounted()
    replica = _replica(agent)
    serving = _sources(agent, without_majority=options.without_majority)
    target = "" if options.no_copy else rebuild.destination(host, replica, options.copy_to)
    try:
        if target:
            rebuild.require_free_space(host, replica, target)
    except OcfError as error:
        raise Refused(f"{error.reason}. Free some space, or add --copy-to DIRECTORY or --no-copy") from None
    rebuild.require_access(host, replica, target)
    print(_describe_rebuild(agent, serving, target, replica.caveat), flush=True)
    if options.dry_run:
        return
    if not options.yes:
        confirm()
    with rebuild.data_lock(host, resource, options.timeout, "A start or another rebuild is still running. Try again"):
        _stop_server(agent, options.timeout)
        # Check the peers again, because the confirmation and the stop may have taken a long time.
        serving = _sources(agent, without_majority=options.without_majority)
        _remove_data(agent, target)
        # No start is running now, so the cleanup cancels no operation. The cleanup ends a retry delay, and a ban that
        # the fail count has caused.
        allow_retry(host, resource, node)
    if not serving or host.attributes.unmanaged_reason(resource, node):
        print(f"{node} is empty now, and joins when Pacemaker starts it beside a running peer.")
        return
    print(f"Waiting for {node} to join. You can interrupt this without harm ...", flush=True)
    has_started = await_agents(
        host, resource, nodes=(), timeout=options.timeout, is_done=lambda: node in running_nodes(host, resource)
    )
    if not has_started:
        raise Refused(f"{node} has not joined after {options.timeout} s. Do not rebuild it again; see quorate-status")
    print(f"{node} has joined." + (f" Delete {target} when you no longer need it." if target else ""))
