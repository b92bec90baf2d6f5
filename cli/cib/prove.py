"""``quorate cib prove``: check a CIB's invariants under simulated faults."""

from __future__ import annotations

import json
import time
from dataclasses import replace

import click
from rich.console import Console
from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn, TimeElapsedColumn
from rich.text import Text

from quorate.cib.formats.files import refuse_overwriting, write_atomically
from quorate.cib.prove import report
from quorate.cib.prove.engine import ProofOptions, prove
from quorate.cib.prove.html import render_html
from quorate.cib.prove.invariants import NAMES, Invariants, from_topology
from quorate.cib.prove.proof import INVALID, NO_QUORUM, UNKNOWN, VALID, CaseResult, Counterexample, Proof
from quorate.cib.scheduler.time_limit import UNLIMITED, TimeLimit
from quorate.cli.access import Access, cluster_options
from quorate.cli.styled_table import styled_lines
from quorate.lib.errors import Inconclusive, Problem
from quorate.lib.untrusted import printable

_STYLE = {VALID: "green", INVALID: "bold red", NO_QUORUM: "yellow", UNKNOWN: "dim"}
_EXIT_CODES = {VALID: 0, INVALID: 1, UNKNOWN: Inconclusive.exit_code}
_MAX_ACTIONS_SHOWN = 12


@click.command("prove")
@click.argument("file", metavar="TOPOLOGY|CIB")
@click.option("-k", "--active", type=click.IntRange(0), help="Minimum active instances of each service.  [default: 1]")
@click.option(
    "--service",
    "services",
    multiple=True,
    metavar="ID=K",
    help="Minimum active instances of the service ID. Repeatable.",
)
@click.option("--without", multiple=True, type=click.Choice(NAMES[1:]), help="Do not check this invariant. Repeatable.")
@click.option(
    "--even-split",
    type=click.Choice(["stop", "one"]),
    help="In an even split, both halves lose quorum (stop) or one keeps it, as with a quorum device.  "
    "[default: one for 2 nodes that can fence each other, else stop]",
)
@click.option(
    "--depth", type=click.IntRange(1, 2), default=2, show_default=True, help="Maximum number of nodes lost at once."
)
@click.option(
    "--samples", type=click.IntRange(0), default=10, show_default=True, help="Number of random three-event sequences."
)
@click.option("--seed", type=int, default=1, show_default=True, help="Random seed for sampled cases.")
@click.option(
    "--only", default="*", metavar="PATTERN", help="Check only cases that match PATTERN, such as 'loss of *'."
)
@click.option("--no-symmetry", is_flag=True, help="Simulate faults on every node, even interchangeable ones.")
@click.option("-j", "--jobs", type=click.IntRange(1), help="Number of parallel simulations.  [default: one per CPU]")
@click.option(
    "--limit",
    type=click.IntRange(1),
    help="Stop after this many simulations. Remaining cases have an unknown verdict.",
)
@click.option(
    "--time-limit",
    type=click.FloatRange(1),
    metavar="SECONDS",
    help="Stop after SECONDS. Remaining cases have an unknown verdict.",
)
@click.option("--json", "as_json", is_flag=True, help="Print the full result as JSON.")
@click.option("--html", metavar="FILE", help="Also write a self-contained HTML report to FILE.")
@click.option("--table", is_flag=True, help="Also print a table of all cases, with the instances that remain in each.")
@click.option("-q", "--quiet", is_flag=True, help="Omit the progress bar, the assumptions and what was not checked.")
@cluster_options
def prove_command(
    *,
    file: str,
    access: Access,
    active: int | None,
    services: tuple[str, ...],
    without: tuple[str, ...],
    even_split: str | None,
    depth: int,
    samples: int,
    seed: int,
    only: str,
    no_symmetry: bool,
    jobs: int | None,
    limit: int | None,
    time_limit: float | None,
    as_json: bool,
    html: str | None,
    table: bool,
    quiet: bool,
) -> int:
    """Simulate faults with Pacemaker's scheduler and check the availability invariants.

    TOPOLOGY|CIB is a topology file, a CIB in XML or crmsh syntax, - for standard input, or "live". The faults are the
    loss of one or two nodes, a monitor failure and a failed start of each instance, network partitions, and random
    sequences of three events. Recovery from each fault is checked too. No cluster is needed or modified.
    The output has an example of each violation, the cases that failed, and the conclusion.

    \b
    Examples:
      quorate cib prove topology.yaml
      quorate cib prove cib.xml -k 2 --service vip=1 --html proof.html
      quorate cib prove live --depth 1 --json > proof.json

    \b
    Exit codes: 0 all invariants hold; 1 violation; 2 invalid input; 3 crm_simulate missing; 4 unknown verdict.
    """
    started_at = time.monotonic()
    refuse_overwriting(html, file)
    document = access.document(file)
    declared = from_topology(document.topology) if document.topology else Invariants()
    invariants = _apply_overrides(declared, active=active, services=services, without=without, even_split=even_split)
    options = ProofOptions(
        depth=depth,
        samples=samples,
        seed=seed,
        jobs=jobs or 0,
        limit=limit,
        time_limit=UNLIMITED if time_limit is None else TimeLimit(time_limit, started_at),
        only=only,
        symmetry=not no_symmetry,
    )
    with Progress(
        TextColumn("{task.description}"),
        BarColumn(),
        MofNCompleteColumn(),
        TimeElapsedColumn(),
        console=Console(stderr=True),
        disable=quiet,
        transient=True,
    ) as progress:
        task = progress.add_task("cases")
        proof = prove(
            document.root,
            invariants,
            options,
            name=document.name,
            progress=lambda done, total: progress.update(task, completed=done, total=total),
        )
    if html is not None:
        write_atomically(html, render_html(proof))
    if as_json:
        click.echo(json.dumps(report.document(proof), indent=2))
    else:
        _print(proof, table=table, quiet=quiet)
    return _EXIT_CODES[proof.verdict]


def _apply_overrides(
    declared: Invariants,
    active: int | None,
    services: tuple[str, ...],
    without: tuple[str, ...],
    even_split: str | None,
) -> Invariants:
    # -k also overrides the topology's per-service values.
    minimums = dict(declared.services) if active is None else {}
    for argument in services:
        name, sign, number = argument.rpartition("=")
        if not sign or not number.isdecimal():
            raise Problem(f"invalid --service {argument}: expected ID=K, such as keystone-clone=2")
        minimums[name] = int(number)
    return replace(
        declared,
        active=declared.active if active is None else active,
        services=minimums,
        even_split=even_split or declared.even_split,
        **dict.fromkeys(without, False),
    )


def _print(proof: Proof, *, table: bool, quiet: bool) -> None:
    console = Console(soft_wrap=True)
    if table:
        _print_cases(console, proof)
    if not quiet:
        if waiting := ", ".join(proof.waiting_for_fencing):
            _print_line(console, f"not recovered while a lost node cannot be fenced: {waiting}", style="dim")
        for line in proof.assumptions:
            _print_line(console, f"assumed: {line}", style="dim")
        for line in proof.not_checked:
            _print_line(console, line, style="dim")
    for line in proof.unknown:
        _print_line(console, f"unknown: {line}", style="yellow")
    for example in proof.counterexamples:
        _print_example(console, example)
    if not table and (failed := [str(result.case) for result in proof.results if result.verdict == INVALID]):
        _print_line(console, f"failed cases: {'; '.join(failed)}", style="red")
    if proof.counterexamples:
        style = "red"
    elif proof.proven:
        style = "green"
    else:
        style = "yellow"
    _print_line(console, f"{proof.name}: {report.summary(proof)}", style=style)


def _print_line(console: Console, text: str, style: str | None = None) -> None:
    console.print(printable(text), style=style, markup=False)


def _print_example(console: Console, example: Counterexample) -> None:
    _print_line(console, f"violated: {example.violation.invariant}: {example.violation.message}", style="bold red")
    _print_line(console, f"  {example.trigger}")
    for line in example.causes:
        _print_line(console, f"  because {line}")
    for action in example.actions[:_MAX_ACTIONS_SHOWN]:
        _print_line(console, f"    {action}", style="dim")
    if len(example.actions) > _MAX_ACTIONS_SHOWN:
        _print_line(console, f"    and {len(example.actions) - _MAX_ACTIONS_SHOWN} more", style="dim")
    if example.scores:
        _print_line(console, f"  scores: {'; '.join(example.scores)}", style="dim")


def _print_cases(console: Console, proof: Proof) -> None:
    """Print a table with one row per case: remaining instances, violated invariants and verdict."""
    # Show only services that lose instances in some case, and at most eight so that the table fits a terminal.
    reduced = [name for name in proof.services if any(_lost_instances(proof, result, name) for result in proof.results)]
    shown = reduced[:8]
    services = [printable(name.removesuffix("-clone")) for name in shown]
    totals = [f"({proof.services[name]})" for name in shown]
    headings = [["", "", *services, "", "", ""], ["case", "covers", *totals, "violated", "fenced", "verdict"]]
    rows = [[Text(heading, style="bold") for heading in line] for line in headings]
    for result in proof.results:
        rows.append(
            [
                Text(printable(str(result.case))),
                Text(str(result.weight)),
                *(_cell(proof, result, name) for name in shown),
                Text(" ".join(name for name in NAMES if result.violates(name))),
                Text(printable(" ".join(result.fenced))),
                Text(result.verdict, style=_STYLE[result.verdict]),
            ]
        )
    _print_line(console, f"{proof.name}: active instances after each fault")
    for line in styled_lines(rows):
        console.print(line)
    console.print()


def _lost_instances(proof: Proof, result: CaseResult, name: str) -> bool:
    return result.counts.get(name, proof.services[name]) < proof.services[name]


def _cell(proof: Proof, result: CaseResult, name: str) -> Text:
    return Text(str(result.counts.get(name, "")), style="yellow" if _lost_instances(proof, result, name) else "")
