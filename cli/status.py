"""``quorate status``: show the state of a running cluster."""

from __future__ import annotations

from functools import cache

import click

from quorate.admin.node.status.command import DEFAULT_TIMEOUT, DETAILS_HELP, FULL_HELP, LOCAL_HELP, collect, show
from quorate.admin.node.status.model import Verdict
from quorate.admin.node.status.observation import Evidence
from quorate.cli.access import Access, cluster_options


class MonitoringPlugin(click.Command):
    """A command whose usage errors exit with UNKNOWN, because a monitoring system takes click's 2 for CRITICAL."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        try:
            return super().parse_args(ctx, args)
        except click.UsageError as error:
            error.show()
            ctx.exit(Verdict.UNKNOWN.value)


@click.command(cls=MonitoringPlugin)
@cluster_options
@click.option("--local", is_flag=True, help=LOCAL_HELP)
@click.option("--full", is_flag=True, help=FULL_HELP)
@click.option("--details", is_flag=True, help=DETAILS_HELP)
@click.option("--json", "as_json", is_flag=True, help="Print JSON, one line per report.")
@click.option(
    "--watch", type=int, is_flag=False, flag_value=5, metavar="[SECONDS]", help="Repeat, by default every 5 s."
)
@click.option("--timeout", metavar="SECONDS", default=DEFAULT_TIMEOUT, show_default=True, help="Limit for the report.")
def status(
    *, access: Access, local: bool, full: bool, details: bool, as_json: bool, watch: int | None, timeout: int
) -> int:
    """Show whether APIs, SQL and RPC work, and one cause and next step for each sick node.

    A running change, a restore and maintenance are named first. Each cause has a stable code, which leads to its
    runbook. On a cluster node, the other members are checked over ssh if that needs no prompt. With --host, only the
    nodes that you name are. The rest are judged by their sentinels, Pacemaker's state, their node attributes and a
    connection to their ports. All need the node package.

    Wherever a sentinel runs, its results replace the expensive checks. --full runs all checks.

    Exits like a monitoring plugin: 0 OK, 1 WARNING (an instance or node is not usable, or something will run out),
    2 CRITICAL (a resource has no usable instance, clients wait for a sick node or cannot reach an address, or there is
    no quorum), 3 UNKNOWN (something was not verified).

    \b
    Examples:
      quorate status --host root@n1
      quorate status --local --json
      quorate status --lab quorate --watch
    """
    # One Remote for all reports, so that --watch keeps its connections. Without --host, --ssh reaches the peers.
    remote = cache((access if access.hosts or access.lab is not None else Access()).remote)
    ssh = None if local or access.lab is not None else access.ssh
    evidence = Evidence.FULL if full else Evidence.RECENT
    return show(lambda: collect(remote(), ssh, timeout, evidence), as_json=as_json, watch=watch, details=details)
