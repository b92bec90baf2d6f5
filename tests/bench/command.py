"""``make bench``: run a benchmark on the lab and print its results."""

from __future__ import annotations

import functools
import json
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from dataclasses import asdict
from pathlib import Path
from typing import Any

import click
import rich.table
from rich.console import Console

from quorate.admin.workstation.progress import ConsoleProgress
from quorate.cli.lab.options import NAME
from quorate.lab.docker import engine
from quorate.lab.docker.lab import Lab, open_lab
from quorate.lib.errors import Inconclusive, Problem
from tests.bench import (
    agent_cpu,
    commands,
    commit_latency,
    false_positives,
    idle_cpu,
)
from tests.bench.amqp_scale import run as amqp_run
from tests.bench.amqp_scale import settings as amqp_settings
from tests.bench.results import Table, as_markdown
from tests.support.lab import sentinels

_FILE = click.Path(dir_okay=False, path_type=Path)
_SENTINEL = click.option(
    "--sentinel/--polling",
    default=True,
    help="Detect failures with the sentinel, or with recurring monitors only. The CIB is restored afterwards.",
)


class Session:
    """The lab and the output options of one benchmark run."""

    def __init__(self, lab_name: str, markdown: Path | None, as_json: bool) -> None:
        self._lab_name = lab_name
        self._markdown = markdown
        self._as_json = as_json
        self.progress = ConsoleProgress(Console(stderr=as_json))

    @functools.cached_property
    def lab(self) -> Lab:
        """The lab. It is opened on first use, so that invalid options are reported even without Docker."""
        return open_lab(self._lab_name, engine.connect())

    def measuring(self, sentinel: bool | None = None) -> AbstractContextManager[None]:
        """Lock the lab, wait until it is healthy, and turn the sentinel on or off. None leaves it as it is."""
        return sentinels.measuring(self.lab, sentinel, self.progress)

    def report(
        self, data: object, tables: Sequence[Table], problems: Sequence[str] = (), unknown: Sequence[str] = ()
    ) -> int:
        """Print *data* as JSON or else the *tables*, and write the Markdown file. Return the exit code."""
        if self._as_json:
            click.echo(json.dumps(data, indent=2, default=asdict))
        else:
            for table in tables:
                _print_table(table)
        for problem in problems:
            click.echo(f"Failed: {problem}", err=self._as_json)
        for reason in unknown:
            click.echo(f"Unknown: {reason}", err=self._as_json)
        if self._markdown is not None:
            self._markdown.parent.mkdir(parents=True, exist_ok=True)
            self._markdown.write_text(as_markdown(tables, problems, unknown), encoding="utf-8")
        if unknown:
            return Inconclusive.exit_code
        return 1 if problems else 0


def _print_table(table: Table) -> None:
    grid = rich.table.Table(title=table.title)
    for column, heading in enumerate(table.headings):
        grid.add_column(heading, justify="right" if column else "left")
    for row in table.rows:
        grid.add_row(*row)
    Console(width=None if Console().is_terminal else 150).print(grid)


def _pass_session(command: Callable[..., int]) -> Callable[..., int]:
    """Add the options that all benchmarks have, and pass them to *command* as a Session."""

    @NAME
    @click.option("--markdown", type=_FILE, help="Also write a Markdown report to FILE.")
    @click.option("--json", "as_json", is_flag=True, help="Print the results as JSON.")
    @functools.wraps(command)
    def wrapper(name: str, markdown: Path | None, as_json: bool, **options: Any) -> int:
        return command(Session(name, markdown, as_json), **options)

    return wrapper


@click.group(context_settings={"show_default": True})
def bench() -> None:
    """Measure CPU usage, commit latency, false positives and the failover of many AMQP clients on a running lab.

    \b
    Examples:
      make bench ARGS=agent-cpu
      make bench ARGS='idle-cpu --polling --markdown out/idle-cpu.md'
    """


@bench.command("agent-cpu")
@_SENTINEL
@_pass_session
def bench_agent_cpu(session: Session, sentinel: bool) -> int:
    """Measure the CPU time of the agents' meta-data and monitor actions.

    Results are multiples of the CPU time of starting Python. The "monitor" rows always run the real health check.
    With the sentinel, extra rows show a monitor that returns early because of a valid health lease. Exits with 1 if
    an action exceeds its limit.

    \b
    Example:
      make bench ARGS='agent-cpu --json'
    """
    with session.measuring(sentinel):
        costs = agent_cpu.measure(session.lab, session.progress)
    problems = [f"{cost.action} exceeds its CPU limit" for cost in costs if not cost.within_limit]
    return session.report(costs, [agent_cpu.table(costs)], problems)


@bench.command("commands")
@_pass_session
def bench_commands(session: Session) -> int:
    """Time the offline commands and crmsh, for three nodes and for thirty. This needs no lab.

    \b
    Example:
      make bench ARGS='commands --markdown out/commands.md'
    """
    timings = commands.measure(session.progress)
    return session.report(timings, [commands.table(timings)])


@bench.command("idle-cpu")
@click.option("--seconds", type=click.FloatRange(1), default=600.0, help="Duration of the measurement.")
@_SENTINEL
@_pass_session
def bench_idle_cpu(session: Session, seconds: float, sentinel: bool) -> int:
    """Measure each node's CPU usage without client load.

    \b
    Example:
      make bench ARGS='idle-cpu --polling --seconds 60'
    """
    with session.measuring(sentinel):
        costs = idle_cpu.measure(session.lab, seconds, session.progress)
    return session.report(costs, [idle_cpu.table(costs)])


@bench.command("commit-latency")
@click.option("--commits", type=click.IntRange(1, 2000), default=100, help="Number of transactions of each kind.")
@_pass_session
def bench_commit_latency(session: Session, commits: int) -> int:
    """Compare the latency of commits on NDB, plain and as config.ndb-commits says, with Galera's.

    It needs a lab with NDB, on whose nodes it runs a temporary Galera cluster.

    \b
    Example:
      make bench ARGS=commit-latency
    """
    if not session.lab.on_ndb:
        raise Problem("commit-latency needs a lab with NDB: run `quorate lab up --db ndb`")
    with session.measuring():
        results = commit_latency.measure(session.lab, commits, session.progress)
    return session.report(results, [commit_latency.table(results)])


@bench.command("false-positives")
@click.option("--scale", default=1.0, help="Factor for the length of each phase. 0.01 takes a few minutes.")
@click.option("--seed", default=0, help="Random seed that selects the instances to restart.")
@_SENTINEL
@_pass_session
def bench_false_positives(session: Session, scale: float, seed: int, sentinel: bool) -> int:
    """Stress a healthy cluster and count wrongly reported failures.

    Under light client load, this saturates the CPUs for an hour, pauses a node twenty times with fencing disabled,
    restarts 200 clone instances, does a rolling restart, and kills a sentinel every 20 s for ten minutes. It takes
    about 2.5 hours. Exits with 1 if a failure was reported to Pacemaker.

    \b
    Example:
      make bench ARGS='false-positives --scale 0.01'
    """
    if not scale > 0:
        raise Problem(f"--scale {scale:g}: must be greater than 0")

    def print_failures(result: false_positives.Result) -> None:
        for line in result.failure_lines():
            session.progress.note(line)

    settings = false_positives.Settings(seed=seed).scaled(scale)
    with session.measuring(sentinel):
        results = false_positives.measure(session.lab, settings, session.progress, on_result=print_failures)
    problems = [
        f"false positives in phase {result.phase}"
        for result in results
        if result.false_positives or result.withdrawals or result.database_changes
    ]
    return session.report(results, [false_positives.table(results)], problems)


_AMQP = amqp_settings.Settings()


@bench.command("amqp-scale")
@click.option("--hypervisors", default=_AMQP.hypervisors, help="Number of hypervisors, including the real ones.")
@click.option("--real", type=int, show_default="a third, at most 30", help="How many use the real oslo.messaging.")
@click.option(
    "--fault",
    "faults",
    type=click.Choice(amqp_settings.FaultKind, case_sensitive=False),
    multiple=True,
    default=_AMQP.faults,
    help="Kill a broker, pull its node's plug, or stop the broker with SIGSTOP. Repeatable.",
)
@click.option(
    "--clients",
    type=click.Choice(amqp_settings.Clients, case_sensitive=False),
    multiple=True,
    default=_AMQP.clients,
    help="Use the rendered options and proxy, or oslo.messaging's defaults and direct connections. Repeatable.",
)
@click.option(
    "--client-option",
    "client_options",
    multiple=True,
    metavar="NAME=VALUE",
    help="Override one of our options in [oslo_messaging_rabbit]. Repeatable.",
)
@click.option("--rate", default=_AMQP.rate, help="Calls a second of all simulated hypervisors together.")
@click.option("--before", default=_AMQP.before, help="Seconds of steady load before each fault.")
@click.option("--recovery-timeout", default=_AMQP.recovery_timeout, help="Seconds allowed for each step of recovery.")
@click.option("--concurrency", default=_AMQP.concurrency, help="Maximum parallel connection attempts during ramp-up.")
@_pass_session
def bench_amqp_scale(session: Session, hypervisors: int, real: int | None, **options: Any) -> int:
    """Measure how the RPC calls of many hypervisors survive the failure of one broker.

    The faults are tried in turn, first with our clients and then with stock ones. Each hits the broker with the most
    connections, and is held until the calls are good again. The next one waits until that broker has rejoined. With
    1300 hypervisors, a run takes 40 minutes, and a small machine needs the lab of lab/topologies/brokers.yaml.

    Exits with 1 if, with our clients, a hypervisor or a broker does not recover, a confirmed message is lost, or the
    sentinels remove another member. Exits with 4 if the result is unknown, because the benchmark itself failed, was too
    slow or was interrupted.

    \b
    Examples:
      make bench ARGS=amqp-scale
      make bench ARGS='amqp-scale --hypervisors 325 --fault crash --clients ours'
    """
    real = min(_AMQP.real, hypervisors // 3) if real is None else real
    settings = amqp_settings.Settings(hypervisors, real, **options)
    with session.measuring():
        report = amqp_run.measure(session.lab, settings, session.progress)
    return session.report(report, report.tables(), report.problems(), report.unknown())
