"""``quorate status``: show the state of a running cluster."""

from __future__ import annotations

import click

from quorate.admin.status.command import DEFAULT_TIMEOUT, collect, show
from quorate.admin.status.report import Verdict

WATCH = click.option(
    "--watch", type=int, is_flag=False, flag_value=5, metavar="[SECONDS]", help="Repeat, by default every 5 s."
)


class MonitoringPlugin(click.Command):
    """A command whose usage errors exit with UNKNOWN, because a monitoring system takes click's 2 for CRITICAL."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        try:
            return super().parse_args(ctx, args)
        except click.UsageError as error:
            error.show()
            ctx.exit(Verdict.UNKNOWN.value)


@click.command(cls=MonitoringPlugin)
@click.argument("hosts", nargs=-1)
@click.option("--local", is_flag=True, help="Check only this node, and trust Pacemaker for the others.")
@click.option("--json", "as_json", is_flag=True, help="Print JSON, one line per report.")
@WATCH
@click.option("--ssh", metavar="COMMAND", default="ssh", help="The ssh command, with any options.")
@click.option("--timeout", metavar="SECONDS", default=DEFAULT_TIMEOUT, show_default=True, help="Limit per host.")
def status(hosts: tuple[str, ...], local: bool, as_json: bool, watch: int | None, ssh: str, timeout: int) -> int:
    """Show every resource by node: Pacemaker's state, whether it answers, and its replication state.

    Each problem is listed with its cause and the next step. Run this on a cluster node, or name one as HOST or
    USER@HOST. The other nodes are checked over ssh. All need the node package.

    Exits like a monitoring plugin: 0 OK, 1 WARNING (an instance or node is not usable), 2 CRITICAL (a resource has no
    usable instance, or there is no quorum), 3 UNKNOWN (something was not checked).

    \b
    Examples:
      quorate status n1
      quorate status --local --json
      quorate status n1 n2 n3 --watch
    """
    return show(lambda: collect(hosts, local=local, command=ssh, timeout=timeout), as_json=as_json, watch=watch)
