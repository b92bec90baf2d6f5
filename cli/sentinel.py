"""``quorate sentinel``: show the status of the sentinels in the lab."""

from __future__ import annotations

import json
import time
from dataclasses import asdict

import click
from rich.console import Console
from rich.markup import escape
from rich.table import Table

from quorate.cli.lab.cluster import NAME
from quorate.lab.cluster import sentinels
from quorate.lab.cluster.lab import open_lab
from quorate.lab.cluster.sentinels import Status
from quorate.lab.docker import engine
from quorate.lib.errors import Failed


@click.group()
def sentinel() -> None:
    """Inspect the lab's sentinels, the per-node daemons that report service failures to Pacemaker.

    On a cluster node, use `quorate-sentinel status` instead.

    \b
    Examples:
      quorate sentinel status
      quorate sentinel status --node n1 --json
    """


@sentinel.command()
@NAME
@click.option("--node", default="", help="Show only this node.  [default: all nodes]")
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
def status(name: str, node: str, as_json: bool) -> int:
    """Show each watched resource with its state and last health check, and recent failure reports.

    Exits with 1 if the sentinel on any node does not respond.

    \b
    Examples:
      quorate sentinel status
      quorate sentinel status --node n1 --json
    """
    lab = open_lab(name, engine.connect())
    statuses: list[Status] = []
    errors: dict[str, str] = {}
    for each in [node] if node else lab.nodes:
        try:
            statuses.append(sentinels.status(lab, each))
        except Failed as failure:
            errors[each] = str(failure)
    if as_json:
        click.echo(json.dumps({"nodes": [asdict(daemon) for daemon in statuses], "errors": errors}, indent=2))
    else:
        console = Console(width=None if Console().is_terminal else 150)
        if statuses:
            console.print(table(statuses))
        for line in summary_lines(statuses, time.time()):
            console.print(escape(line), highlight=False)
        for error in errors.values():
            console.print(f"[red]{escape(error)}", highlight=False)
    return 1 if errors else 0


def table(statuses: list[Status]) -> Table:
    """Build a table with one row per watched instance."""
    grid = Table()
    for heading in ("node", "instance", "agent", "pid", "state", "failed checks", "last check", "reports", "detail"):
        right = heading in ("pid", "failed checks", "last check", "reports")
        grid.add_column(heading, justify="right" if right else "left")
    for daemon in statuses:
        for watch in daemon.watched:
            age = "-" if watch.last_check is None else f"{watch.last_check:.1f} s ago"
            agent = watch.agent or "(by pid file)"
            cells = (
                daemon.node,
                watch.instance,
                agent,
                watch.pid,
                watch.state,
                watch.failed_checks,
                age,
                watch.reports,
            )
            grid.add_row(*map(str, cells), escape(watch.detail))
        grid.add_section()
    return grid


def summary_lines(statuses: list[Status], now: float) -> list[str]:
    """Return a summary line for each sentinel, followed by its recent failure reports."""
    output = []
    for daemon in statuses:
        stalls = f", {daemon.stalls} stalls" if daemon.stalls else ""
        hours = max(0.0, now - daemon.since) / 3600
        output.append(f"{daemon.node}: pid {daemon.pid}, up {hours:.1f} h{stalls}, {daemon.reported} failures reported")
        for report in daemon.reports:
            when = time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(report.at))
            output.append(f"  {when} {report.instance}: {report.reason}: {report.outcome}")
    return output
