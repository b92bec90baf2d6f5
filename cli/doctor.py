"""``quorate doctor``: check nodes for configuration faults."""

from __future__ import annotations

from dataclasses import replace

import click

from quorate.admin.node.doctor.command import CHECK_NAMES, DEFAULT_TIMEOUT, examine
from quorate.admin.node.doctor.model import EXIT_CODES
from quorate.admin.workstation.deploy.compare.preflight import topology_requests
from quorate.cib.topology.reader import read_topology
from quorate.cli.access import Access, cluster_options
from quorate.lib.errors import Problem


@click.command()
@cluster_options
@click.option("--topology", metavar="FILE", help="Check the nodes and resources in FILE. --host selects some nodes.")
@click.option("--check", "checks", type=click.Choice(CHECK_NAMES), multiple=True, help="Run only this check.")
@click.option("--timeout", metavar="SECONDS", default=DEFAULT_TIMEOUT, show_default=True, help="Limit per host.")
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
def doctor(access: Access, topology: str | None, checks: tuple[str, ...], timeout: int, as_json: bool) -> int:
    """Check nodes for configuration faults, and print the fix for each. Nothing is changed.

    Without options, check this node. With --host, --lab or --topology, check each of those nodes, and also compare
    their keys, clocks and settings. The nodes need only Python 3.11.

    Exits with 1 if there are errors, and otherwise with 4 if a node was unreachable or a check did not finish.

    \b
    Examples:
      quorate doctor
      quorate doctor --host root@n1 --host root@n2 --host root@n3
      quorate doctor --topology topology.yaml --json
    """
    requests = {} if topology is None else topology_requests(read_topology(topology))
    if not access.hosts and access.lab is None:
        access = replace(access, hosts=tuple(requests))
    remote = access.remote()
    for node in remote.nodes:
        if requests and node not in requests:
            raise Problem(f"{topology} has no node {node}; its nodes are {', '.join(requests)}")
    report = examine(remote, requests, checks, timeout)
    click.echo(report.as_json() if as_json else report.as_text())
    return EXIT_CODES[report.verdict]
