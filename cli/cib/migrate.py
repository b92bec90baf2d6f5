"""The commands ``quorate cib import`` and ``migrate``."""

from __future__ import annotations

import ipaddress
from pathlib import Path

import click

from quorate.cib.formats.files import write_atomically
from quorate.cib.migrate.importer import UNKNOWN_ADDRESS, import_cib
from quorate.cib.migrate.switch import migrate
from quorate.cib.plan.apply import SettleTimeout
from quorate.cib.sources.document import LIVE, document_of, load_document
from quorate.cib.topology.model import TlsMode
from quorate.cli.access import Access, cluster_options
from quorate.cli.cib.options import ALLOW, TIMEOUT
from quorate.cli.output import echo, echo_data
from quorate.lib.cluster.gateway import Gateway
from quorate.lib.errors import Failed, Problem
from quorate.lib.system.addresses import lookup


@click.command("import")
@click.argument("source", metavar="[live|CIB]", default=LIVE)
@click.option("-o", "--output", metavar="FILE", help="Create FILE instead of writing to standard output.")
@click.option(
    "--address",
    "addresses",
    metavar="NODE=IP",
    multiple=True,
    help="The address of NODE. By default it is taken from the resources, or its name is resolved. Can be repeated.",
)
@cluster_options
def import_command(source: str, output: str | None, addresses: tuple[str, ...], access: Access) -> None:
    """Describe an existing cluster as a topology, and list what cannot be imported.

    Galera, RabbitMQ, Apache and OpenStack resources become services with the same ids. The list goes to standard
    error, and into the topology as comments. Secrets are left out. The cluster is not modified.
    A resource is imported only if it would keep its nodes, its number of instances and its storage.

    \b
    Examples:
      quorate cib import live -o topology.yaml --host root@n1
      quorate cib import saved.xml --address n1=192.0.2.11 --address n2=192.0.2.12 --address n3=192.0.2.13

    \b
    Exit codes: 0 success; 1 the topology was written, but lacks an address; 2 invalid input; 3 cluster unavailable.
    """
    if output and output != "-" and Path(output).is_file():
        raise Problem(f"{output} exists and may have your edits: remove it, or choose another file")
    cluster = access.gateway_for(source)
    pairs = (argument.partition("=") for argument in addresses)
    known = {node: address for node, _, address in pairs}
    imported = import_cib(load_document(source, cluster).root, known, lambda host: _resolve(host, cluster))
    if output is None or output == "-":
        echo_data(imported.text)
    else:
        write_atomically(output, imported.text)
    for note in imported.notes:
        echo(note, err=True)
    if imported.without_address:
        raise Failed(
            f"no address found for {', '.join(imported.without_address)}: replace {UNKNOWN_ADDRESS} in the topology, "
            "or use --address NODE=IP"
        )


def _resolve(host: str, cluster: Gateway | None) -> str:
    """Return the first address of *host* that other nodes can use. Debian resolves a node's own name to 127.0.1.1.

    The name is resolved on a node of *cluster*, if there is one: a workstation may know it by another network.
    """
    try:
        if cluster is None:
            addresses = list(lookup(host))
        else:
            lines = cluster.run(["getent", "ahosts", "--", host]).out.splitlines()
            addresses = [line.partition(" ")[0] for line in lines]
        parsed = [ipaddress.ip_address(address) for address in addresses]
    except (OSError, ValueError):
        return ""
    return next((str(address) for address in parsed if not (address.is_loopback or address.is_link_local)), "")


@click.command("migrate")
@click.argument("source", metavar="TOPOLOGY|CIB")
@click.option("--dry-run", is_flag=True, help="Only check the cluster and list the resources that would be switched.")
@ALLOW
@TIMEOUT
@cluster_options
def migrate_command(source: str, dry_run: bool, allowed: tuple[str, ...], timeout: float, access: Access) -> None:
    """Switch running resources to or from the ocf:quorate agents, without restarting them.

    Each resource that has another agent in the given file gets its definition from there. The cluster is in maintenance
    mode while the new agents probe the services. Unless they find every instance running, the old agents are restored.

    \b
    Examples:
      quorate cib migrate topology.yaml
      quorate cib migrate before.xml      (back to the agents of a saved CIB)

    \b
    Exit codes: 0 success; 1 failed; 2 invalid input, or the cluster is not healthy; 3 tool or cluster unavailable;
    5 the old agents were restored.
    """
    # A migration does not restart the services, so it cannot switch them to TLS.
    wanted = document_of(source, default_tls=TlsMode.SST).root
    migrate(access.gateway, wanted, SettleTimeout(timeout), echo, dry_run=dry_run, allowed=allowed)
