"""``quorate doctor``: check nodes for configuration faults."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from pathlib import Path

import click

from quorate.admin.node.doctor.command import CHECK_NAMES, DEFAULT_TIMEOUT, examine
from quorate.admin.node.doctor.model import EXIT_CODES
from quorate.admin.workstation.deploy.compare.preflight import topology_requests
from quorate.cib.topology.model import TlsMode, Topology
from quorate.cib.topology.reader import read_topology
from quorate.cli.access import Access, cluster_options
from quorate.cli.default_tls import SITE, tls_of_nodes, tls_of_site
from quorate.lib.cluster.remote import Remote
from quorate.lib.errors import Problem


@click.command()
@cluster_options
@click.option("--topology", metavar="FILE", help="Check the nodes and resources in FILE. --host selects some nodes.")
@SITE
@click.option("--check", "checks", type=click.Choice(CHECK_NAMES), multiple=True, help="Run only this check.")
@click.option("--timeout", metavar="SECONDS", default=DEFAULT_TIMEOUT, show_default=True, help="Limit per host.")
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
def doctor(
    *, access: Access, topology: str | None, site: Path | None, checks: tuple[str, ...], timeout: int, as_json: bool
) -> int:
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
    if topology is None:
        requests = {}
    else:
        requests = topology_requests(read_topology(topology, default_tls=partial(_present_tls, access, topology, site)))
    remote = _remote(access, topology, list(requests))
    report = examine(remote, requests, checks, timeout)
    click.echo(report.as_json() if as_json else report.as_text())
    return EXIT_CODES[report.verdict]


def _remote(access: Access, file: str | None, nodes: list[str]) -> Remote:
    """Return the nodes that were named, or else all *nodes* of the topology *file*. Raises Problem."""
    if not access.hosts and access.lab is None:
        access = replace(access, hosts=tuple(nodes))
    remote = access.remote()
    for node in remote.nodes:
        if nodes and node not in nodes:
            raise Problem(f"{file} has no node {node}; its nodes are {', '.join(nodes)}")
    return remote


def _present_tls(access: Access, file: str, site: Path | None, topology: Topology) -> TlsMode:
    nodes = list(topology_requests(topology))
    return tls_of_site(topology, file, site) or tls_of_nodes(_remote(access, file, nodes))
