"""The ``quorate config`` commands."""

from __future__ import annotations

import shlex
from pathlib import Path

import click

from quorate.admin.workstation.deploy.site.directory import SiteDirectory
from quorate.admin.workstation.deploy.site.identification import is_for_other_nodes
from quorate.admin.workstation.nodeconfig.output import PLAY, render_to
from quorate.admin.workstation.nodeconfig.render import HYPERVISORS
from quorate.cib.topology.reader import read_topology
from quorate.lib.errors import Problem


@click.group()
def config() -> None:
    """Generate the nodes' configuration files."""


@config.command("render")
@click.argument("topology")
@click.option("-o", "--output", metavar="DIR", required=True, help="Write to DIR. Use the same directory every time.")
@click.option(
    "--overlay", "overlays", metavar="FILE", multiple=True, help="Merge FILE into the topology. Can be repeated."
)
def render_command(topology: str, output: str, overlays: tuple[str, ...]) -> None:
    """Write each node's high-availability configuration for the file TOPOLOGY.

    DIR/nodes/NODE/install.sh installs the files that are shown in DIR/nodes/NODE/files. Passwords and keys are
    generated once, in DIR/secrets, and never overwritten. To use existing ones, put them there first.

    \b
    Example:
      quorate config render topology.yaml -o site
      ssh root@n1 sh -s -- --replace-keys < site/nodes/n1/install.sh
    """
    if not output:
        raise click.BadParameter("must not be empty", param_hint="--output")
    directory = SiteDirectory(Path(output))
    parsed = read_topology(topology, overlays, default_tls=directory.default_tls())
    site = directory.state()
    if site.is_deployed and is_for_other_nodes(site, parsed):
        raise Problem(f"{output} has the secrets of another cluster, so nothing was written. Choose another --output")
    rendered, generated = render_to(parsed, Path(output), offline=True)
    for warning in (*parsed.warnings, *(f"{topology}: {message}" for message in rendered.warnings)):
        click.echo(f"warning: {warning}", err=True)
    if generated:
        click.echo(f"Generated in {Path(output, 'secrets')} (keep a backup): {', '.join(generated)}")
    count = sum(map(len, rendered.files.values()))
    nodes = len(rendered.files.keys() - {HYPERVISORS})
    click.echo(f"Wrote {count} files for {nodes} node(s). To install them and set up the cluster, run:")
    options = [argument for overlay in overlays for argument in ("--overlay", overlay)]
    click.echo(f"  {shlex.join(['quorate', 'deploy', topology, *options, '--site', output])}")
    click.echo("Only if you do not use `quorate deploy`, install them on each node with:")
    click.echo(f"  ssh root@NODE sh -s < {Path(output, 'nodes/NODE/install.sh')}")
    if HYPERVISORS in rendered.files:
        click.echo(f"When the cluster runs, use the play {Path(output, 'nodes', PLAY)} for the hypervisors, or:")
        click.echo(f"  ssh root@HYPERVISOR sh -s -- --any-host < {Path(output, 'nodes', HYPERVISORS, 'install.sh')}")
