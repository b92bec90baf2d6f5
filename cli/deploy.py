"""The commands that lock a cluster, such as ``quorate deploy``, ``restart`` and ``backup``."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click
from click.core import ParameterSource
from rich.console import Console

from quorate.admin.node.access import SSH_HELP
from quorate.admin.workstation.cluster import Cluster
from quorate.admin.workstation.deploy.backup.archive import Archive
from quorate.admin.workstation.deploy.changes.back_up import back_up
from quorate.admin.workstation.deploy.changes.deploy import plan_deployment
from quorate.admin.workstation.deploy.changes.restart import plan_restart
from quorate.admin.workstation.deploy.changes.restore import plan_restore
from quorate.admin.workstation.deploy.changes.rotate import KINDS, plan_rotation
from quorate.admin.workstation.deploy.changes.standby import plan_online, plan_standby
from quorate.admin.workstation.deploy.compare.cluster import compare
from quorate.admin.workstation.deploy.compare.file_differences import describe_files
from quorate.admin.workstation.deploy.executor import execute
from quorate.admin.workstation.deploy.session import DEFAULT_TIMEOUT, Intent, Session
from quorate.admin.workstation.deploy.site.directory import CLOUDS, SiteDirectory
from quorate.admin.workstation.deploy.steps import Plan
from quorate.admin.workstation.deploy.verification import status_after_restart, verify_deployment
from quorate.admin.workstation.nodeconfig.output import PLAY
from quorate.admin.workstation.progress import ConsoleProgress
from quorate.cib.topology.reader import read_topology
from quorate.cli.output import echo
from quorate.lab.interrupt import terminable
from quorate.lib.cluster.ssh import SshRemote
from quorate.lib.errors import Failed, Problem, Unavailable

if TYPE_CHECKING:
    from quorate.lab.docker.rehearsal import Rehearsal


class _ClusterCommand(click.Command):
    """With ``--lab``, the argument TOPOLOGY may be left out. It is then an empty string."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        values, _, _ = self.make_parser(ctx).parse_args(list(args))
        if isinstance(values.get("lab"), str) and not str(values.get("topology")).endswith((".yaml", ".yml")):
            args = ["", *args]
        return super().parse_args(ctx, args)


def _session_options(command: Callable[..., Any]) -> Callable[..., Any]:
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
        click.option(
            "--lab",
            metavar="NAME",
            help="Work on the lab NAME, with its site directory. Without a TOPOLOGY that ends in .yaml or .yml, "
            "use the lab's present topology.",
        ),
        click.option(
            "--site",
            metavar="DIR",
            default="site",
            show_default=True,
            type=click.Path(file_okay=False, path_type=Path),
            help="The directory with the cluster's secrets. Use the same one every time, and for no other cluster.",
        ),
        click.option(
            "--timeout",
            metavar="SECONDS",
            type=click.IntRange(1, 86400),
            default=DEFAULT_TIMEOUT,
            show_default=True,
            help="Limit for each wait, such as for apt, a boot or a state transfer.",
        ),
    )
    for option in reversed(options):
        command = option(command)
    return command


def _common_options(command: Callable[..., Any]) -> Callable[..., Any]:
    options = (
        click.option("--dry-run", is_flag=True, help="Show the plan, and change nothing."),
        click.option("--yes", is_flag=True, help="Do not ask before making the changes."),
        click.option(
            "--allow-outage",
            is_flag=True,
            help="Accept a step that stops all instances of a service, or removes a URL of the front end.",
        ),
    )
    for option in reversed(options):
        command = option(command)
    return _session_options(command)


@dataclass(frozen=True)
class _Options:
    """The values of the options that the commands share."""

    topology: str
    overlays: Sequence[str]
    ssh: str
    lab: str | None
    site: Path
    timeout: int
    dry_run: bool = False
    yes: bool = False
    allow_outage: bool = False

    @contextmanager
    def session(self, intent: Intent) -> Iterator[Session]:
        """Read the topology, and yield a session that holds the lock unless this is a dry run."""
        progress = ConsoleProgress(Console())
        if self.rehearsal:
            cluster = self.rehearsal.cluster(progress)
            site = self.rehearsal.site
        else:
            site = self.site
            topology = read_topology(self.topology, self.overlays, default_tls=SiteDirectory(site).default_tls())
            cluster = Cluster(topology, SshRemote([*(node.name for node in topology.nodes), *intent.removes], self.ssh))
        for warning in cluster.topology.warnings:
            echo(f"warning: {warning}", err=True)
        for name in intent.removes:
            if name in cluster.nodes:
                raise Problem(f"--remove-node {name}: first delete that node from {self.topology or 'the topology'}")
        session = Session(cluster, site, progress, timeout=self.timeout, intent=intent)
        with terminable(), session.locked(dry_run=self.dry_run):
            yield session

    @cached_property
    def rehearsal(self) -> Rehearsal | None:
        """The lab, if ``--lab`` is given. Raises Problem or Unavailable."""
        if self.lab is None:
            return None
        for name in ("ssh", "site"):
            if click.get_current_context().get_parameter_source(name) is not ParameterSource.DEFAULT:
                raise Problem(f"--lab cannot be combined with --{name}")
        try:
            # Only --lab needs the package docker.
            from quorate.lab.docker.rehearsal import Rehearsal  # noqa: PLC0415
        except ModuleNotFoundError as error:
            raise Unavailable(f"--lab needs the Python package {error.name}; install it") from None
        return Rehearsal(self.lab, self.topology, self.overlays)


def _confirm_and_execute(session: Session, plan: Plan, options: _Options) -> None:
    _get_consent(session, plan, options)
    _execute(session, plan)


def _get_consent(session: Session, plan: Plan, options: _Options, differences: Sequence[str] = ()) -> None:
    """Show *plan* and the files' *differences*, and return only if it may run. A dry run exits."""
    _show(session.cluster, plan)
    if differences:
        echo("\n".join([*differences, ""]))
    if estimate := plan.outage_estimate():
        echo(estimate)
    if options.dry_run:
        if plan.interrupts_clients and not options.allow_outage:
            echo("To make these changes, you must add --allow-outage.")
        raise click.exceptions.Exit(0)
    if not options.allow_outage:
        plan.require_no_interruption()
    if plan.has_changes and not options.yes:
        _confirm()


def _execute(session: Session, plan: Plan) -> None:
    try:
        execute(session, plan.steps)
    except KeyboardInterrupt:
        echo("The change is unfinished. See 'If a run is interrupted' in docs/guides/change.md.", err=True)
        raise


def _show(cluster: Cluster, plan: Plan) -> None:
    for warning in plan.warnings:
        echo(f"warning: {warning}", err=True)
    if plan.has_changes:
        echo(f"Plan for {cluster} ({', '.join(cluster.nodes)}):")
    else:
        echo("The cluster matches the topology.")
    echo("\n".join(plan.lines()))


def _confirm() -> None:
    if not sys.stdin.isatty():
        raise Problem("nothing was changed, because there is no terminal to confirm the plan; add --yes")
    if not click.confirm("Make these changes?"):
        raise Failed("nothing was changed")


def _advise_backup(options: _Options) -> None:
    if options.lab is None:
        site = options.site
        echo(
            f"Keep a backup of {site}, which has the cluster's passwords and keys. Earlier copies are now out of date."
        )


@click.command(cls=_ClusterCommand)
@_common_options
@click.option(
    "--allow", "allowed", metavar="RULE", multiple=True, help="Accept the errors of this lint rule, or of cold-start."
)
@click.option(
    "--remove-node",
    "removes",
    metavar="NAME",
    multiple=True,
    help="Remove this node, which the topology no longer has. Can be repeated.",
)
@click.option("--adopt", is_flag=True, help="Use a site directory that is out of date, or was made for other machines.")
@click.option("--allow-downgrade", is_flag=True, help="Replace the nodes' agents by the older ones of this version.")
@click.option("--diff", is_flag=True, help="Show with the plan how each file differs, without its secrets.")
def deploy(
    *, allowed: tuple[str, ...], removes: tuple[str, ...], adopt: bool, allow_downgrade: bool, diff: bool, **common: Any
) -> None:
    """Bring the machines in the file TOPOLOGY to the state that it describes.

    New machines need Debian 12 or 13, and a login as root or with sudo. They get the packages, the configuration, the
    CIB, the databases, and Keystone's users and endpoints. Run the command again to apply a change of the topology,
    including its list of nodes, or to continue after an interruption. It restarts only the affected services, one node
    at a time, and stops at the first failure.

    \b
    Examples:
      quorate deploy topology.yaml
      quorate deploy topology.yaml --dry-run --diff
      quorate deploy --lab quorate --overlay change.yaml
      quorate deploy topology.yaml --ssh 'ssh -l admin' --yes
      quorate deploy topology.yaml --remove-node n4
    """
    options = _Options(**common)
    with options.session(Intent(removes, adopts=adopt, downgrades=allow_downgrade)) as session:
        context = compare(session, allowed)
        plan = plan_deployment(context)
        _get_consent(session, plan, options, describe_files(context) if diff else ())
        if options.rehearsal and plan.has_changes:
            options.rehearsal.reach_repositories()
            options.rehearsal.grant_aliases(context.files.rendered)
        _execute(session, plan)
        if options.rehearsal:
            options.rehearsal.save_topology()
        report, endpoints = verify_deployment(context)
    echo(f"\n{report.as_text()}")
    if endpoints:
        echo("\n".join(["", "These endpoints have answered a request:", *(f"  {url}" for url in endpoints)]))
    if options.rehearsal:
        return
    if endpoints:
        echo(f"To use them: export OS_CLIENT_CONFIG_FILE={(options.site / CLOUDS).absolute()} OS_CLOUD=admin")
    if dashboard := session.site.services.get("dashboard"):
        echo(f"Horizon is at {session.site.external_endpoint(dashboard).url}/horizon/")
    if "nova-conductor" in session.site.services:
        echo(f"To attach or update hypervisors: ansible-playbook -i INVENTORY {options.site / 'nodes' / PLAY}")
    if plan.has_changes:
        _advise_backup(options)


@click.command(cls=_ClusterCommand)
@_common_options
@click.argument("kinds", nargs=-1, required=True, type=click.Choice(KINDS))
def rotate(kinds: tuple[str, ...], **common: Any) -> None:
    """Replace Fernet keys, passwords, the nodes' certificates or the metadata secret, while the cluster serves.

    Nothing else is changed, even if the topology differs from the cluster. Valid tokens stay valid. The next rotation
    of the Fernet keys finishes one that was interrupted. Finish the other kinds with `quorate deploy`.

    \b
    Examples:
      quorate rotate topology.yaml fernet-keys --yes
      quorate rotate topology.yaml passwords certificates
    """
    options = _Options(**common)
    with options.session(Intent()) as session:
        _confirm_and_execute(session, plan_rotation(session, kinds), options)
        echo(session.pacemaker.report().summary)
    _advise_backup(options)


@click.command(cls=_ClusterCommand)
@_common_options
@click.argument("services", nargs=-1)
@click.option("--machines", is_flag=True, help="Reboot the machines instead of restarting services.")
@click.option("--upgrade", is_flag=True, help="With --machines, upgrade each one's packages before its reboot.")
@click.option("--node", "nodes", metavar="NAME", multiple=True, help="Only this node. Can be repeated.")
def restart(*, services: tuple[str, ...], machines: bool, upgrade: bool, nodes: tuple[str, ...], **common: Any) -> int:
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
    options = _Options(**common)
    with options.session(Intent()) as session:
        plan = plan_restart(session, services, nodes, upgrade=upgrade)
        _get_consent(session, plan, options)
        if options.rehearsal and upgrade:
            options.rehearsal.reach_repositories()
        _execute(session, plan)
        report = status_after_restart(session)
    echo(report.summary)
    return int(bool(report.health))


@click.command(cls=_ClusterCommand)
@_common_options
@click.argument("node")
def standby(node: str, **common: Any) -> None:
    """Take NODE out of service, after its requests have ended.

    The other nodes must be ready, and every replicated queue must be able to do without NODE. It then stays in
    Pacemaker's standby, also after a reboot, until `quorate online`.

    \b
    Examples:
      quorate standby topology.yaml n2
    """
    options = _Options(**common)
    with options.session(Intent()) as session:
        _confirm_and_execute(session, plan_standby(session, node), options)
    echo(f"{node} is in standby, and may be shut down. To bring it back, use `quorate online`.")


@click.command(cls=_ClusterCommand)
@_common_options
@click.argument("nodes", nargs=-1, required=True)
def online(nodes: tuple[str, ...], **common: Any) -> int:
    """End the standby of NODES, and wait until their services are ready.

    The command exits with 1 if the status is not OK afterwards.

    \b
    Examples:
      quorate online topology.yaml n2
    """
    options = _Options(**common)
    with options.session(Intent()) as session:
        _confirm_and_execute(session, plan_online(session, nodes), options)
        report = status_after_restart(session)
    echo(report.summary)
    return int(bool(report.health))


@click.command(cls=_ClusterCommand)
@_session_options
@click.argument("destination", metavar="ARCHIVE", type=click.Path())
def backup(destination: str, **common: Any) -> None:
    """Write all databases and the site's secrets to the new file ARCHIVE, while the cluster serves.

    If ARCHIVE is a directory, the file in it is named after the cluster and the time. The file appears only when it is
    complete, and only you can read it. It is not encrypted.

    \b
    Examples:
      quorate backup topology.yaml cloud.tar
      quorate backup topology.yaml /srv/backups/
    """
    archive = Path(destination)
    if destination in ("", "-"):
        raise Problem("ARCHIVE must name a file or a directory. A backup cannot go to standard output")
    directory = archive if destination.endswith("/") else archive.parent
    if not directory.is_dir():
        raise Problem(f"{directory} is not a directory, so no backup was made. Create or mount it")
    with _Options(**common).session(Intent(only_reads=True)) as session:
        if archive.is_dir():
            archive /= f"{session.cluster.name}-{time.strftime('%Y%m%dT%H%M%SZ', time.gmtime())}.tar"
        back_up(session, archive)
    echo(f"The backup is in {archive}. Keep it private, because it has the cluster's passwords and keys.")


@click.command(cls=_ClusterCommand)
@_common_options
@click.argument("archive", type=click.Path(exists=True, dir_okay=False, path_type=Path))
def restore(archive: Path, **common: Any) -> None:
    """Replace all databases by those in ARCHIVE, which `quorate backup` has written.

    The archive, its site and the free space are checked first. Then the database and all OpenStack services stop, which
    needs --allow-outage. The nodes keep their present data. Run the command again to continue after an interruption.

    \b
    Examples:
      quorate restore topology.yaml cloud.tar --dry-run
      quorate restore topology.yaml cloud.tar --allow-outage
    """
    options = _Options(**common)
    with ConsoleProgress(Console()).step(f"checking {archive}"):
        checked = Archive(archive)
    with options.session(Intent(restores=True)) as session:
        _confirm_and_execute(session, plan_restore(session, checked), options)
        echo(session.pacemaker.report().summary)
