"""The options of ``quorate chaos`` for an operator's own cluster, its plan, and the confirmation."""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import click

from quorate.admin.node.access import SSH_HELP
from quorate.cli.output import echo
from quorate.lab import workloads
from quorate.lab.chaos import suite
from quorate.lab.chaos.scenario import Scenario
from quorate.lab.drill import plan, undo
from quorate.lab.drill.access import NamedRemote, addresses_of, read_cloud
from quorate.lab.drill.cluster import RealCluster
from quorate.lab.drill.leftovers import require_healthy
from quorate.lab.drill.targets import Targets
from quorate.lab.faults.power import PowerFault
from quorate.lab.report.conclusion import by_reason
from quorate.lab.report.model import Weakness
from quorate.lab.workloads.rpc import RPC
from quorate.lib.cluster.ssh import SshRemote
from quorate.lib.errors import Failed, Problem

_Command = Callable[..., Any]
_SITE_CLOUDS = Path("site/clouds.yaml")
_SETTLE_TIMEOUT = 15.0
"""Seconds to wait before refusing a cluster. A monitor that is running for the first time looks like a problem."""


def _combined(*options: Callable[[_Command], _Command]) -> Callable[[_Command], _Command]:
    def add(command: _Command) -> _Command:
        for option in reversed(options):
            command = option(command)
        return command

    return add


access_options = _combined(
    click.option(
        "--host",
        "hosts",
        metavar="[USER@]HOST",
        multiple=True,
        help="Use your own cluster, and reach this node over ssh. Name every node, or confirm the others.",
    ),
    click.option("--ssh", metavar="COMMAND", default="ssh", help=SSH_HELP),
    click.option(
        "--clouds",
        type=click.Path(path_type=Path),
        envvar="OS_CLIENT_CONFIG_FILE",
        help=f"The clouds.yaml for the API clients.  [default: $OS_CLIENT_CONFIG_FILE, or {_SITE_CLOUDS} if it exists]",
    ),
    click.option(
        "--cloud", metavar="NAME", envvar="OS_CLOUD", help="Its cloud.  [default: $OS_CLOUD, or the only one]"
    ),
)
run_options = _combined(
    click.option("--dashboard", metavar="URL", default="", help="Also log in to Horizon at this URL."),
    click.option(
        "--hypervisor",
        "hypervisors",
        metavar="[USER@]HOST",
        multiple=True,
        help="Run RPC clients on this hypervisor, with Nova's settings. Can be repeated.  [default: the controllers]",
    ),
    click.option(plan.POWER, is_flag=True, help="Accept faults that power off a node, or make the cluster fence one."),
    click.option(
        plan.OUTAGE, is_flag=True, help="Accept faults that affect several nodes, or that the cluster cannot survive."
    ),
    click.option("--confirm", metavar="NAME", help="The cluster's name. With it, the command does not ask."),
    click.option("--dry-run", is_flag=True, help="Show the plan and the weak points, and change nothing."),
)


def connect(
    hosts: Sequence[str],
    ssh: str,
    clouds: Path | None,
    cloud: str | None,
    *,
    dashboard: str = "",
    hypervisors: Sequence[str] = (),
) -> RealCluster:
    """Return the cluster that the options name. Raises Problem."""
    clouds = clouds or (_SITE_CLOUDS if _SITE_CLOUDS.exists() else None)
    if dashboard and urlsplit(dashboard).scheme not in ("http", "https"):
        raise Problem("--dashboard needs a URL such as https://cloud.example.com/horizon")
    if dashboard and not clouds:
        raise Problem(f"--dashboard needs a login, and there is no {_SITE_CLOUDS} here: name a file with --clouds")
    login = read_cloud(clouds, cloud) if clouds else None
    remote = SshRemote(hosts, ssh)
    cluster = RealCluster(NamedRemote(remote), login, dashboard, _reach_hypervisors(hypervisors, ssh))
    for host in remote.nodes:
        if addresses_of(host) & set(cluster.floating_addresses.values()):
            raise Problem(f"--host {host}: this is a floating address, which a fault would move; name a node instead")
    if unknown := sorted(set(cluster.remote.nodes) - set(cluster.nodes)):
        raise Problem(f"{cluster} has no node {unknown[0]!r}, or Pacemaker does not answer there; correct --host")
    if others := [node for node in cluster.nodes if node not in cluster.remote.nodes]:
        return connect(
            [*hosts, *_confirmed_hosts(hosts[0], others)],
            ssh,
            clouds=clouds,
            cloud=cloud,
            dashboard=dashboard,
            hypervisors=hypervisors,
        )
    return cluster


def _reach_hypervisors(hypervisors: Sequence[str], ssh: str) -> NamedRemote | None:
    """Return a remote for the *hypervisors*. Raises Problem or Failed unless each answers and has Nova installed."""
    if not hypervisors:
        return None
    remote = NamedRemote(SshRemote(hypervisors, ssh))
    for host in remote.nodes:
        if remote.run(host, ["test", "-e", "/etc/nova/nova.conf"], timeout=30).rc:
            raise Problem(f"--hypervisor {host}: it has no /etc/nova/nova.conf, which the RPC clients would use")
    return remote


def _confirmed_hosts(first: str, members: Sequence[str]) -> list[str]:
    """Return *members* with the user of the host *first*, if the operator agrees to log in there. Raises Problem.

    A node has supplied these names, so they could be those of any machines that accept the operator's key.
    """
    user, at_sign, _ = first.rpartition("@")
    hosts = [f"{user}{at_sign}{member}" for member in members]
    listed = f"cluster also lists {', '.join(members)}"
    is_confirmed = sys.stdin.isatty() and click.confirm(f"The {listed}. Log in there too?")
    if not is_confirmed:
        options = " ".join(f"--host {host}" for host in hosts)
        raise Problem(f"nothing was changed, because the {listed}; if these are its nodes, add {options}")
    return hosts


@dataclass(frozen=True)
class DrillPlan:
    """The scenarios with their *targets*, the reason for each one that is *skipped*, and the cluster's weak points."""

    targets: Targets
    skipped: dict[str, str]
    weaknesses: list[Weakness]


def show_plan(cluster: RealCluster, wanted: Sequence[Scenario], *, allow_power: bool, allow_outage: bool) -> DrillPlan:
    """Print and return what will run, what is skipped, and the weak points. Raises Failed if it is not healthy."""
    try:
        require_healthy(cluster, _SETTLE_TIMEOUT)
    except Failed as failure:
        raise Failed(f"nothing was changed, because {failure}") from None
    allowed = []
    if allow_power:
        allowed.append(plan.POWER)
    if allow_outage:
        allowed.append(plan.OUTAGE)
    runs, skipped = plan.select(wanted, cluster, allowed)
    targets = Targets(cluster, runs)
    runs = targets.scenarios
    weaknesses = cluster.weaknesses
    minutes = suite.estimate(runs, len(cluster.nodes)) / 60
    echo(f"Plan for {cluster} ({', '.join(cluster.nodes)}), about {minutes:.0f} min:")
    for number, scenario in enumerate(runs, 1):
        echo(f"{number:3}. {scenario.name}: {targets.describe(scenario)}")
    if any(isinstance(scenario.fault, PowerFault) for scenario in runs):
        echo("Each target is looked up again before its fault. One power fault covers all roles that its node has.")
        echo("While a node is off, stonith-action is set to off, so that Pacemaker does not power it on.")
    _show_clients(cluster, runs)
    for reason, names in by_reason(skipped).items():
        echo(f"Skipping {names}: {reason}")
    for weakness in weaknesses:
        echo(f"Weak point: {weakness.message}", colour="yellow")
    if runs:
        echo(f"The clients create objects named {cluster.prefix}*, which are removed at the end.")
        echo(f"If this command dies, the nodes undo the fault after {undo.LEASE} s. Your users may see errors.")
    elif not weaknesses:
        raise Problem("none of the scenarios can run on this cluster, for the reasons above")
    return DrillPlan(targets, skipped, weaknesses)


def _show_clients(cluster: RealCluster, runs: Sequence[Scenario]) -> None:
    for name in dict.fromkeys(workloads.make(name).service for run in runs for name in run.workloads):
        path = cluster.client_path(name) or cluster.endpoints(name)
        places = (
            f"{endpoint.address}:{endpoint.port}" + (f" through ssh ({endpoint.node})" if endpoint.forwarded else "")
            for endpoint in path
        )
        echo(f"Clients of {name} connect to {cluster.url(name) or ', '.join(dict.fromkeys(places))}")
    if any(RPC in run.workloads for run in runs):
        hint = "" if cluster.hypervisors else " To test the path of a hypervisor, name some with --hypervisor."
        echo(f"RPC clients run on {', '.join(sorted(cluster.rpc_projects))}, with the services' own settings.{hint}")
    elif "rabbitmq" in cluster.services and not cluster.rpc_projects:
        echo("There are no RPC clients, because no controller has a transport_url: name a host with --hypervisor.")
    if not cluster.cloud:
        echo("There are no API clients, because there is no clouds.yaml: name one with --clouds.")
    elif "dashboard" in cluster.services and not cluster.url("dashboard"):
        echo("Horizon has no clients, because its URL is unknown: name it with --dashboard.")


def confirm(cluster: RealCluster, answer: str | None) -> None:
    """Raise Problem unless *answer*, or else what the operator types, is the name of *cluster*."""
    if answer is None and not sys.stdin.isatty():
        raise Problem("nothing was changed, because there is no terminal to confirm the plan; add --confirm NAME")
    if answer is None:
        answer = click.prompt("To inject these faults, type the cluster's name")
    if answer != cluster.name:
        raise Problem(f"nothing was changed, because this is {cluster}")
