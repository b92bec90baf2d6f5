"""``quorate lab swarm``: thousands of simulated hypervisors on the lab's brokers."""

from __future__ import annotations

import json
from pathlib import Path

import click
from rich.console import Console

from quorate.cli.lab.bench import show
from quorate.cli.lab.cluster import NAME
from quorate.lab.cluster import sentinels
from quorate.lab.cluster.lab import open_lab
from quorate.lab.docker import engine
from quorate.lab.progress import ConsoleProgress
from quorate.lab.bench.amqp_scale import report as reports
from quorate.lab.bench.amqp_scale import run
from quorate.lab.bench.amqp_scale.settings import KINDS, Settings

_DEFAULT = Settings()


@click.command()
@NAME
@click.option("--hypervisors", type=click.IntRange(1), default=_DEFAULT.hypervisors, show_default=True)
@click.option(
    "--queues", type=click.Choice(KINDS), default=_DEFAULT.queues, show_default=True, help="Which are quorum."
)
@click.option("--kill", default="", metavar="NODE", help="SIGKILL the broker of this node when all is running.")
@click.option(
    "--patience",
    type=float,
    default=_DEFAULT.patience,
    show_default=True,
    help="Seconds for a connection and each step of it.",
)
@click.option("--answer", type=float, default=_DEFAULT.rpc_timeout, show_default=True, help="Seconds for an RPC.")
@click.option("--interval", type=float, default=_DEFAULT.interval, show_default=True, help="Seconds between reports.")
@click.option(
    "--heartbeat", type=click.IntRange(1), default=_DEFAULT.heartbeat, show_default=True, help="AMQP's, in s."
)
@click.option("--before", type=float, default=_DEFAULT.before, show_default=True, help="Seconds of calls before.")
@click.option("--after", type=float, default=_DEFAULT.after, show_default=True, help="Seconds of calls afterwards.")
@click.option(
    "--settle", type=float, default=_DEFAULT.recovery_timeout, show_default=True, help="Seconds to be whole again."
)
@click.option(
    "--at-once", type=click.IntRange(1), default=_DEFAULT.at_once, show_default=True, help="Opened at a time, at first."
)
@click.option("--markdown", "into", type=click.Path(path_type=Path), default=None, metavar="FILE", help="Also there.")
@click.option("--json", "as_json", is_flag=True, help="As JSON, for a program.")
def swarm(
    name: str,
    hypervisors: int,
    queues: str,
    kill: str,
    patience: float,
    answer: float,
    interval: float,
    heartbeat: int,
    before: float,
    after: float,
    settle: float,
    at_once: int,
    into: Path | None,
    as_json: bool,
) -> int:
    """Open three connections for each of many hypervisors, with nova-compute's queues, and have them call and answer.

    Reported are the seconds until all are there, the latencies of calls, what killing a broker does to them, and what
    the brokers take. Ends with 1 when somebody is missing at the end.

    \b
    Examples:
      quorate lab swarm --kill n2
      quorate lab swarm --kill n2 --queues all-quorum --markdown out/swarm.md
      quorate lab swarm --hypervisors 30 --json
    """
    settings = Settings(
        hypervisors=hypervisors,
        queues=queues,
        kill=kill,
        patience=patience,
        rpc_timeout=answer,
        interval=interval,
        heartbeat=heartbeat,
        before=before,
        after=after,
        recovery_timeout=settle,
        at_once=at_once,
    )
    opened = open_lab(name, engine.connect())
    progress = ConsoleProgress(Console(stderr=as_json))
    with sentinels.measuring(opened, None, progress):
        report = run.measure(opened, settings, progress)
    if as_json:
        click.echo(json.dumps(report.as_json(), indent=2))
    else:
        show("Swarm", ("", ""), reports.facts(report), None, quiet=False)
        show("Calls", reports.PHASES, reports.phases(report), None, quiet=False)
        show("Brokers", reports.BROKERS, reports.brokers(report), None, quiet=False)
        if report.errors:
            show("Connections", ("lost or refused", "times"), reports.errors(report), None, quiet=False)
        for phrase in report.problems:
            click.echo(f"not as it should be: {phrase}")
    if into is not None:
        into.parent.mkdir(parents=True, exist_ok=True)
        into.write_text(reports.as_markdown(report), encoding="utf-8")
    return 1 if report.problems else 0
