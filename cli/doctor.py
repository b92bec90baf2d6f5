"""``quorate doctor``: check nodes for configuration faults."""

from __future__ import annotations

import click

from quorate.admin.doctor.command import CHECK_NAMES, DEFAULT_TIMEOUT, examine, host_of, parse_targets
from quorate.admin.doctor.model import EXIT_CODES
from quorate.admin.doctor.node import Request
from quorate.admin.doctor.resources import QUORATE, REMOTE, Resource
from quorate.cib.topology.model import Topology
from quorate.cib.topology.placement import Nodes, allowed_nodes
from quorate.cib.topology.reader import read_topology
from quorate.lib.errors import Problem


@click.command()
@click.argument("hosts", nargs=-1)
@click.option("--topology", metavar="FILE", help="Check the nodes and resources in FILE. HOSTS selects some of them.")
@click.option("--check", "checks", type=click.Choice(CHECK_NAMES), multiple=True, help="Run only this check.")
@click.option("--ssh", metavar="COMMAND", default="ssh", help="The ssh command, with any options.")
@click.option("--timeout", metavar="SECONDS", default=DEFAULT_TIMEOUT, show_default=True, help="Limit per host.")
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
def doctor(
    hosts: tuple[str, ...], topology: str | None, checks: tuple[str, ...], ssh: str, timeout: int, as_json: bool
) -> int:
    """Check nodes for configuration faults, and print the fix for each. Nothing is changed.

    Without arguments, check this node. Otherwise log in to each node with ssh, as root or as USER@HOST with sudo, and
    also compare their keys, clocks and settings. The nodes need only Python 3.9.

    Exits with 1 if there are errors, and otherwise with 4 if a node was unreachable or a check did not finish.

    \b
    Examples:
      quorate doctor
      quorate doctor n1 n2 n3
      quorate doctor --topology topology.yaml --json
    """
    targets = parse_targets(hosts)
    if topology is not None:
        requests = topology_requests(read_topology(topology))
        for host in map(host_of, hosts):
            if host not in requests:
                raise Problem(f"{topology} has no node {host}; its nodes are {', '.join(requests)}")
        targets = {target: requests[host_of(target)] for target in hosts or requests}
    report = examine(targets, checks, ssh, timeout)
    click.echo(report.as_json() if as_json else report.as_text())
    return EXIT_CODES[report.verdict]


def topology_requests(topology: Topology) -> dict[str, Request]:
    """Return the resources of each node by its name. Only our agents' parameters are included: others may be secret."""
    nodes: Nodes = (*topology.nodes, *topology.remotes)
    placed = [
        (each.placement, Resource(each.id, QUORATE + each.name, dict(each.parameters))) for each in topology.services
    ]
    for resource in topology.resources:
        for each in resource.primitives:
            parameters = dict(each.parameters) if each.agent.startswith(QUORATE) else {}
            placed.append((resource.placement, Resource(each.id, each.agent, parameters)))
    addresses = {node.name: [*filter(None, (node.address, node.ring1_address))] for node in topology.nodes}
    requests = {}
    for node in nodes:
        resources = [resource for placement, resource in placed if node in allowed_nodes(placement, nodes)]
        resources += (
            Resource(device.name, f"stonith:{device.agent}")
            for device in topology.fencing
            if node.name in addresses and node.name != device.avoids
        )
        resources += (Resource(remote.name, REMOTE, optional=True) for remote in topology.remotes)
        requests[node.name] = Request(node.name, resources, addresses)
    return requests
