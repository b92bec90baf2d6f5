"""``quorate lab``: create, inspect and remove the Docker test cluster."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import click
from rich.console import Console

from quorate.admin.workstation.cluster import File
from quorate.admin.workstation.progress import ConsoleProgress
from quorate.cli.lab.options import NAME, SUBNET, TOPOLOGY
from quorate.lab import layout, paths
from quorate.lab.cluster import catalog, cloud
from quorate.lab.docker import bringup, engine, state
from quorate.lab.docker.lab import Lab, open_lab
from quorate.lab.docker.terminal import interactive
from quorate.lab.images import apt
from quorate.lab.services import PROFILES

_NODE_CLOUDS = "/root/.config/openstack/clouds.yaml"

DB = click.option(
    "--db",
    type=click.Choice(paths.DATABASES),
    default=paths.DATABASES[0],
    show_default=True,
    help="Database to use without --topology. ndb (MySQL NDB Cluster) is compiled on first use.",
)
PROFILE = click.option(
    "--profile",
    type=click.Choice(PROFILES),
    default=PROFILES[0],
    show_default=True,
    help="Services to add to the topology. cloud can boot servers, and full also has Cinder, Heat and Ceilometer.",
)
RELEASE = click.option(
    "--release", default=paths.DEFAULT_RELEASE, show_default=True, help="The Debian release of the nodes."
)


@click.group()
def lab() -> None:
    """Run a real cluster in Docker: three nodes, real services, real fencing.

    \b
    Examples:
      quorate lab up
      quorate status --lab quorate
      quorate lab exec n1 -- crm_mon -1
      quorate lab up --name second --subnet 172.30.78.0/24
      quorate collect --lab quorate -o report.tar.gz
      quorate lab down
    """


@lab.command()
def setup() -> int:
    """Install the missing Debian packages on this host, and start Docker. Needs root if anything is missing.

    \b
    Examples:
      sudo "$(command -v quorate)" lab setup
    """
    return subprocess.run(["bash", str(paths.LAB / "setup.sh"), "engine"], check=False).returncode


@lab.command()
@NAME
@TOPOLOGY
@DB
@PROFILE
@SUBNET
@RELEASE
@click.option("--bare", is_flag=True, help="Stop when the nodes have formed a cluster, with an empty CIB.")
@click.option(
    "--systemd/--no-systemd",
    default=None,
    help="Boot systemd, or let the agents supervise the services directly.  [default: systemd if Docker can run it]",
)
def up(
    *,
    name: str,
    topology: Path | None,
    db: str,
    profile: str,
    subnet: str | None,
    release: int,
    bare: bool,
    systemd: bool | None,
) -> None:
    """Create or update the lab and wait until it is healthy.

    \b
    Examples:
      quorate lab up
      quorate lab up --topology mine.yaml
      quorate lab up --db ndb
      quorate lab up --profile cloud
      quorate lab up --name second --subnet 172.30.78.0/24
    """
    apt.suite_of(release)
    source = topology or paths.default_topology(release, db)
    text = layout.topology_text(source, subnet, profile, release)
    opened = open_lab(name, engine.connect(), source, subnet=subnet, profile=profile, release=release)
    with state.exclusive_lock(name):
        fresh = bringup.up(opened, release, text, ConsoleProgress(Console()), bare=bare, with_systemd=systemd)
    click.echo(f"lab {name!r} is up{'' if fresh else ' (already existed)'}: {', '.join(_node_addresses(opened))}")
    if not bare:
        _show_how_to_use(opened)


def _show_how_to_use(opened: Lab) -> None:
    """Write clouds.yaml to the lab's nodes, and print how to use the cloud.

    The OpenStack client must run on a node, because only the lab's machines resolve the names in the catalog.
    """
    services = {service.name for service in opened.topology.services}
    if "keystone" not in services:
        return
    settings = File(_NODE_CLOUDS, cloud.clouds_yaml(opened, aliases=True), mode=0o600)
    for node in opened.nodes:
        opened.put(node, [settings])
    clouds = cloud.write_clouds_yaml(opened)
    if "dashboard" in services:
        click.echo(f"Dashboard: {catalog.dashboard_url(opened.topology)} (the passwords are in {clouds})")
    if layout.HYPERVISOR in opened.layout.servers:
        click.echo(f"OpenStack, from this host: export OS_CLIENT_CONFIG_FILE={clouds} OS_CLOUD=demo")
    name = "" if opened.name == layout.DEFAULT_NAME else f" --name {opened.name}"
    click.echo("Each node has the OpenStack client, with the clouds demo and admin:")
    click.echo(f"  quorate lab exec{name} {opened.nodes[0]} -- openstack --os-cloud demo catalog list")


@lab.command()
@NAME
@click.option("--images", is_flag=True, help="Remove the images too, unless another lab uses them.")
def down(name: str, images: bool) -> None:
    """Remove the lab's containers, network, disks and secrets. Images are kept by default.

    \b
    Examples:
      quorate lab down
      quorate lab down --name second --images
    """
    with state.exclusive_lock(name):
        existed = bringup.down(name, engine.connect(), ConsoleProgress(Console()), with_images=images)
    click.echo(f"lab {name!r} was removed" if existed else f"there was no lab {name!r}")


@lab.command(name="exec", context_settings={"ignore_unknown_options": True})
@NAME
@click.option("--timeout", default=60.0, show_default=True, help="Seconds after which the command is killed.")
@click.option("-i", "--stdin", "piped", is_flag=True, help="Pass standard input to the command.")
@click.argument("node")
@click.argument("command", nargs=-1, required=True, type=click.UNPROCESSED)
def exec_(name: str, timeout: float, piped: bool, node: str, command: tuple[str, ...]) -> None:
    """Run COMMAND on NODE and pass on its output and exit code.

    \b
    Examples:
      quorate lab exec n1 -- crm_mon -1
      quorate lab exec --timeout 5 n2 -- rabbitmqctl cluster_status
      quorate lab exec -i n1 -- mariadb < statements.sql
    """
    data = sys.stdin.buffer.read() if piped else None
    result = _open(name).exec(node, command, timeout=timeout, check=False, stdin=data)
    click.echo(result.out, nl=False)
    click.echo(result.err, nl=False, err=True)
    sys.exit(result.rc if 0 <= result.rc < 256 else 1)


@lab.command()
@NAME
@click.argument("node", default="")
def shell(name: str, node: str) -> None:
    """Open a shell on NODE (the first one by default).

    \b
    Examples:
      quorate lab shell n2
    """
    opened = _open(name)
    sys.exit(interactive(opened, node or opened.nodes[0], ["bash", "-l"]))


def _open(name: str) -> Lab:
    return open_lab(name, engine.connect())


def _node_addresses(opened: Lab) -> list[str]:
    return [f"{node} {opened.address(node)}" for node in opened.nodes]
