"""``quorate deploy``, ``quorate restart`` and ``quorate rotate``: build a cluster, and change it while it serves."""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import click
from rich.console import Console

from quorate.admin.access import SSH_HELP
from quorate.admin.cluster import Cluster
from quorate.admin.deploy import rotation
from quorate.admin.deploy.deployment import DEFAULT_TIMEOUT, Deployment
from quorate.admin.deploy.planner import CLOUDS
from quorate.admin.deploy.restart import Restart
from quorate.admin.progress import ConsoleProgress
from quorate.cib.topology.reader import read_topology
from quorate.cli.output import echo
from quorate.lib.cluster.ssh import SshRemote
from quorate.lib.errors import Failed, Problem

_SITE = click.option(
    "--site",
    metavar="DIR",
    default="site",
    show_default=True,
    type=click.Path(file_okay=False, path_type=Path),
    help="The directory with the cluster's secrets. Use the same one every time.",
)
_ALLOW = click.option(
    "--allow", "allowed", metavar="RULE", multiple=True, help="Accept the errors of this lint rule, or of cold-start."
)


def _common_options(command: Callable[..., Any]) -> Callable[..., Any]:
    options = (
        click.argument("topology"),
        click.option(
            "--overlay",
            "overlays",
            metavar="FILE",
            multiple=True,
            help="Merge FILE into the topology. Can be repeated.",
        ),
        click.option("--ssh", metavar="COMMAND", default="ssh", help=f"{SSH_HELP} It logs in to the nodes by name."),
        click.option("--dry-run", is_flag=True, help="Show the plan, and change nothing."),
        click.option("--yes", is_flag=True, help="Do not ask before making the changes."),
        click.option("--allow-outage", is_flag=True, help="Accept a step that stops all instances of a service."),
        click.option(
            "--timeout",
            metavar="SECONDS",
            type=click.IntRange(1, 86400),
            default=DEFAULT_TIMEOUT,
            show_default=True,
            help="Limit for each wait, such as a boot or a state transfer.",
        ),
    )
    for option in reversed(options):
        command = option(command)
    return command


def _cluster(topology: str, overlays: Sequence[str], ssh: str) -> Cluster:
    parsed = read_topology(topology, overlays)
    for warning in parsed.warnings:
        echo(f"warning: {warning}", err=True)
    return Cluster(parsed, SshRemote([node.name for node in parsed.nodes], ssh))


def _show(cluster: Cluster, steps: Sequence[str]) -> None:
    echo(f"Plan for {cluster} ({', '.join(cluster.nodes)}):" if steps else "The cluster matches the topology.")
    for number, step in enumerate(steps, 1):
        echo(f"{number:3}. " + step.replace("\n", "\n     "))


def _confirm(yes: bool) -> None:
    if not yes and not sys.stdin.isatty():
        raise Problem("nothing was changed, because there is no terminal to confirm the plan; add --yes")
    if not yes and not click.confirm("Make these changes?"):
        raise Failed("nothing was changed")


def _deploy(
    rotate: Sequence[str],
    *,
    topology: str,
    overlays: Sequence[str],
    ssh: str,
    site: Path,
    allowed: Sequence[str],
    dry_run: bool,
    yes: bool,
    allow_outage: bool,
    timeout: int,
) -> None:
    cluster = _cluster(topology, overlays, ssh)
    deployment = Deployment(cluster, site, ConsoleProgress(Console()), timeout)
    with deployment.locked(dry_run=dry_run):
        plan = deployment.plan(rotate, allowed)
        for warning in plan.warnings:
            echo(f"warning: {warning}", err=True)
        _show(cluster, plan.steps())
        if dry_run:
            if plan.outages and not allow_outage:
                echo("To make these changes, you must add --allow-outage.")
            return
        plan.require_permission(allow_outage)
        _confirm(yes or not plan.steps())
        deployment.apply(plan)
        report, endpoints = deployment.verify()
    echo(f"\n{report.as_text()}")
    if endpoints:
        echo("\n".join(["", "These endpoints have answered a request:", *(f"  {url}" for url in endpoints)]))
        echo(f"To use them: export OS_CLIENT_CONFIG_FILE={(site / CLOUDS).absolute()} OS_CLOUD=admin")
    if dashboard := deployment.site.services.get("dashboard"):
        echo(f"Horizon is at {deployment.site.external_endpoint(dashboard).url}/horizon/")
    if any(node.is_new for node in plan.nodes) or rotate:
        echo(f"Keep a backup of {site}, which has the cluster's passwords and keys.")


@click.command()
@_common_options
@_SITE
@_ALLOW
def deploy(**options: Any) -> None:
    """Bring the machines in the file TOPOLOGY to the state that it describes.

    New machines need Debian 12 or 13, and a login as root or with sudo. They get the packages, the configuration, the
    CIB, the databases, and Keystone's users and endpoints. Run the command again to apply a change of the topology,
    including its list of nodes, or to continue after an interruption. It restarts only the affected services, one node
    at a time, and stops at the first failure.

    \b
    Examples:
      quorate deploy topology.yaml
      quorate deploy topology.yaml --dry-run
      quorate deploy topology.yaml --ssh 'ssh -l admin' --yes
    """
    _deploy((), **options)


@click.command()
@_common_options
@click.argument("kinds", nargs=-1, required=True, type=click.Choice(rotation.KINDS))
@_SITE
@_ALLOW
def rotate(kinds: tuple[str, ...], **options: Any) -> None:
    """Replace Fernet keys, the services' passwords or the nodes' certificates, while the cluster serves.

    The site directory gets the new secrets first, and the rest is a deployment. If that is interrupted, continue it
    with `quorate deploy`. Valid tokens stay valid.

    \b
    Examples:
      quorate rotate topology.yaml fernet-keys --yes
      quorate rotate topology.yaml passwords certificates
    """
    _deploy(kinds, **options)


@click.command()
@_common_options
@click.argument("services", nargs=-1)
@click.option("--machines", is_flag=True, help="Reboot the machines instead of restarting services.")
@click.option("--upgrade", is_flag=True, help="With --machines, upgrade each one's packages before its reboot.")
@click.option("--node", "nodes", metavar="NAME", multiple=True, help="Only this node. Can be repeated.")
def restart(
    *,
    topology: str,
    overlays: tuple[str, ...],
    ssh: str,
    services: tuple[str, ...],
    machines: bool,
    upgrade: bool,
    nodes: tuple[str, ...],
    dry_run: bool,
    yes: bool,
    allow_outage: bool,
    timeout: int,
) -> int:
    """Restart SERVICES, or reboot the machines, one node at a time.

    A node is taken out only when the others are ready and every replicated queue can do without it. HAProxy lets its
    requests end first. The command stops at the first node that does not become ready again, and also exits with 1
    if the status is not OK afterwards.

    \b
    Examples:
      quorate restart topology.yaml keystone nova-api
      quorate restart topology.yaml galera --node n2
      quorate restart topology.yaml --machines --upgrade
    """
    if machines == bool(services) or (upgrade and not machines):
        raise click.UsageError("name either services, or --machines with or without --upgrade")
    cluster = _cluster(topology, overlays, ssh)
    progress = ConsoleProgress(Console())
    planned = Restart(cluster, services, nodes, progress, timeout, upgrade=upgrade, allow_outage=allow_outage)
    _show(cluster, planned.steps())
    if dry_run:
        return 0
    _confirm(yes)
    report = planned.apply()
    echo(report.summary)
    return int(bool(report.verdict))
