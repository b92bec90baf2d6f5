"""``quorate cib prove``: what a CIB promises, held against Pacemaker's own scheduler."""

from __future__ import annotations

import json
from dataclasses import replace

import click
from rich.console import Console
from rich.markup import escape
from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn, TimeElapsedColumn
from rich.table import Table

from quorate.cib.document import LIVE, Document, document_of
from quorate.cib.files import write_atomically
from quorate.cib.prove import html as page
from quorate.cib.prove import report
from quorate.cib.prove.engine import Options, prove
from quorate.cib.prove.invariants import NAMES, Promises, of_topology
from quorate.cib.prove.proof import BROKEN, HELD, NOT_JUDGED, REMAINS, Counterexample, Proof, Result
from quorate.cib.topology.reader import read_topology
from quorate.cib.yaml_source import read_text
from quorate.lib.errors import Problem

_STYLE = {HELD: "green", BROKEN: "bold red", REMAINS: "yellow", NOT_JUDGED: "dim"}
_ACTIONS = 12


@click.command("prove")
@click.argument("file", metavar="TOPOLOGY|CIB")
@click.option("-k", "--active", type=click.IntRange(0), help="Instances of each service that must stay.  [default: 1]")
@click.option("--service", "services", multiple=True, metavar="ID=K", help="The same for one service; repeatable.")
@click.option("--without", multiple=True, type=click.Choice(NAMES[1:]), help="Do not ask for this promise.")
@click.option("--even-split", type=click.Choice(["stop", "one"]), help="What half of the nodes does without the other.")
@click.option(
    "--depth", type=click.IntRange(1, 2), default=2, show_default=True, help="2: losses of two nodes as well."
)
@click.option("--samples", type=click.IntRange(0), default=10, show_default=True, help="Sequences of three events.")
@click.option("--seed", type=int, default=1, show_default=True, help="What those are drawn with.")
@click.option("--only", default="*", metavar="PATTERN", help="Only the cases of this name, as in 'loss of *'.")
@click.option("--no-symmetry", is_flag=True, help="Ask every node, interchangeable or not.")
@click.option("-j", "--jobs", type=click.IntRange(1), help="Simulations at once.  [default: one per processor]")
@click.option("--limit", type=click.IntRange(1), help="At most so many simulations; what is left is not judged.")
@click.option("--time-limit", type=click.FloatRange(1), metavar="SECONDS", help="Begin no case after so long.")
@click.option("--json", "as_json", is_flag=True, help="The whole proof as JSON on standard output.")
@click.option("--html", metavar="FILE", help="Write the matrix as a page that needs no other file.")
@click.option("-q", "--quiet", is_flag=True, help="No matrix and no progress: the counterexamples and the verdict.")
def prove_command(
    file: str,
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
    quiet: bool,
) -> int:
    """Ask the scheduler about every fault, and hold what it would do against what is promised.

    TOPOLOGY|CIB is a topology, a CIB in XML or crmsh text, - for standard input, or "live". Faults: every loss of one
    and of two nodes, every failure and failed start of an instance, every split of the network, sampled sequences of
    three; each is healed again. Nothing is touched; only Pacemaker's tools are needed, no cluster.

    \b
    Examples:
      quorate cib prove topology.yaml
      quorate cib prove cib.xml -k 2 --service vip=1 --html proof.html
      quorate cib prove live --depth 1 --json > proof.json

    \b
    Exit codes: 0 every promise is held; 1 one is broken, or a case was not judged; 2 bad input; 3 no crm_simulate.
    """
    document = document_of(file)
    promises = _promises(_of_file(file, document), active, services, without, even_split)
    options = Options(depth, samples, seed, jobs or 0, limit, time_limit, only=only, symmetry=not no_symmetry)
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
            promises,
            options,
            name=document.name,
            progress=lambda done, of: progress.update(task, completed=done, total=of),
        )
    if html is not None:
        write_atomically(html, page.page(proof))
    if as_json:
        click.echo(json.dumps(report.document(proof), indent=2))
    else:
        _print(proof, quiet)
    return 0 if proof.proven else 1


def _of_file(file: str, document: Document) -> Promises:
    """What a topology promises; the defaults for a bare CIB, and for a topology on standard input, read already."""
    if file in ("-", LIVE) or document.form != "xml" or read_text(file).lstrip("\ufeff \t\r\n").startswith("<"):
        return Promises()
    return of_topology(read_topology(file).invariants)


def _promises(
    declared: Promises,
    active: int | None,
    services: tuple[str, ...],
    without: tuple[str, ...],
    even_split: str | None,
) -> Promises:
    # -k is for all services, those that the topology names as well.
    named = dict(declared.services) if active is None else {}
    for given in services:
        name, sign, number = given.rpartition("=")
        if not sign or not number.isdecimal():
            raise Problem(f"--service {given}: write it as ID=K, as in keystone-clone=2")
        named[name] = int(number)
    return replace(
        declared,
        active=declared.active if active is None else active,
        services=named,
        even_split=even_split or declared.even_split,
        **dict.fromkeys(without, False),
    )


def _print(proof: Proof, quiet: bool) -> None:
    console = Console(width=None if Console().is_terminal else 150, soft_wrap=True)
    if not quiet:
        console.print(matrix(proof))
        for line in proof.assumptions:
            console.print(f"assumed: {line}", style="dim", markup=False)
        for line in proof.not_judged:
            console.print(line, style="dim", markup=False)
    for example in proof.broken:
        _print_example(console, example)
    console.print(
        f"{proof.name}: {report.summary(proof)}",
        style="red" if proof.broken else "green" if proof.proven else "yellow",
        markup=False,
    )


def _print_example(console: Console, example: Counterexample) -> None:
    console.print(f"broken: {example.breach.invariant}: {example.breach.message}", style="bold red", markup=False)
    console.print(f"  {page.origin(example)}", markup=False)
    for line in example.because:
        console.print(f"  because {line}", markup=False)
    for action in example.actions[:_ACTIONS]:
        console.print(f"    {action}", style="dim", markup=False)
    if len(example.actions) > _ACTIONS:
        console.print(f"    and {len(example.actions) - _ACTIONS} more", style="dim", markup=False)
    if example.scores:
        console.print(f"  scores: {'; '.join(example.scores)}", style="dim", markup=False)


def matrix(proof: Proof) -> Table:
    """One row per case: what is left of each service, the broken promises, the verdict."""
    grid = Table(title=f"{proof.name}: active instances after each fault")
    grid.add_column("case", overflow="fold")
    grid.add_column("for", justify="right")
    # The services that some fault touches have a column, if the terminal has room for them.
    shown = [name for name in proof.services if any(_less(proof, result, name) for result in proof.results)][:8]
    for name in shown:
        grid.add_column(f"{name.removesuffix('-clone')}\n({proof.services[name]})", justify="right")
    for name in ("broken", "fenced", "verdict"):
        grid.add_column(name)
    for result in proof.results:
        style = _STYLE[result.verdict]
        grid.add_row(
            escape(str(result.case)),
            str(result.weight),
            *(_cell(proof, result, name) for name in shown),
            " ".join(name for name in NAMES if result.broke(name)),
            escape(" ".join(result.fenced)),
            f"[{style}]{result.verdict}[/]",
        )
    return grid


def _less(proof: Proof, result: Result, name: str) -> bool:
    return result.counts.get(name, proof.services[name]) < proof.services[name]


def _cell(proof: Proof, result: Result, name: str) -> str:
    left = result.counts.get(name)
    if left is None:
        return ""
    return f"[yellow]{left}[/]" if _less(proof, result, name) else str(left)
