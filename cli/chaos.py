"""``quorate chaos``: inject faults into the lab and report availability and data loss."""

from __future__ import annotations

import random
import time
from pathlib import Path

import click
from rich.console import Console

from quorate.admin.progress import ConsoleProgress
from quorate.cib.duration import milliseconds
from quorate.cli import chaos_report
from quorate.cli.lab.cluster import NAME, SUBNET, TOPOLOGY
from quorate.lab import faults, layout, paths, workloads
from quorate.lab.chaos import scenarios, schedule, suite
from quorate.lab.chaos.scenario import Scenario
from quorate.lab.docker import bringup, engine, state
from quorate.lab.docker.lab import Lab, open_lab
from quorate.lab.docker.restore import LabRestorer
from quorate.lab.images import apt
from quorate.lab.interrupt import terminable
from quorate.lab.report import comparison, html, write
from quorate.lab.report.markdown import MARKDOWN, markdown
from quorate.lab.report.model import read_report, write_atomically


@click.group()
def chaos() -> None:
    """Inject faults into the lab under client load, and report availability and data loss.

    \b
    Examples:
      quorate chaos list
      quorate chaos run smoke --report out/
      quorate chaos run all --report out/
      quorate chaos compare out/a out/b
    """


@chaos.command(name="list")
@click.argument("group", required=False, type=click.Choice(list(scenarios.GROUPS)), metavar="[GROUP]")
def list_(group: str | None) -> None:
    """List the basic scenarios, scenario groups, faults and workloads, or the scenarios of GROUP."""
    if group:
        members = [(each.name, each.description) for each in scenarios.select([group])]
        chaos_report.print_listing(Console(), {"Scenarios": members})
        return
    loads = [kind() for kind in workloads.WORKLOADS]
    chaos_report.print_listing(
        Console(),
        {
            "Scenarios": [
                *((each.name, each.description) for each in scenarios.SCENARIOS),
                (schedule.NAME, schedule.DESCRIPTION),
            ],
            "Groups": [
                (name, f"{description} ({len(group)})") for name, (description, group) in scenarios.GROUPS.items()
            ],
            "Faults": [(each.name, each.description) for each in faults.FAULTS],
            "Workloads": [(each.name, each.description) for each in loads],
        },
    )


@chaos.command(name="run")
@NAME
@click.argument("names", nargs=-1, required=True, metavar="SCENARIO|GROUP...")
@click.option(
    "--report",
    type=click.Path(path_type=Path),
    default=None,
    help="New or empty directory for the report.  [default: chaos-DATE-TIME]",
)
@click.option("--seed", type=int, default=None, help="Random seed. The same seed selects the same nodes.")
@click.option("--duration", metavar="TIME", help="Length of the scenario random, from 30s to 3h.  [default: 10m]")
@TOPOLOGY
@click.option(
    "--db",
    type=click.Choice(paths.DATABASES),
    default=None,
    help=f"Database to use without --topology.  [default: that of the existing lab, or {paths.DATABASES[0]}]",
)
@SUBNET
@click.option(
    "--release",
    type=int,
    default=None,
    help=f"Debian release of the nodes.  [default: that of the existing lab, or {apt.DEFAULT_RELEASE}]",
)
def run_(
    name: str,
    names: tuple[str, ...],
    report: Path | None,
    seed: int | None,
    duration: str | None,
    topology: Path | None,
    db: str | None,
    subnet: str | None,
    release: int | None,
) -> int:
    """Run scenarios against the lab and print the path of the HTML report.

    Starts the lab if necessary, and rebuilds it if it does not recover from a scenario. Exits with 1 if a scenario
    has an unexpected verdict and with 130 if interrupted. The report is written in both cases.

    \b
    Examples:
      quorate chaos run smoke
      quorate chaos run kill-rabbitmq power-off --report out/
      quorate chaos run all --report out/ --seed 7
      quorate chaos run random --seed 7 --duration 1h
      quorate chaos run ndb-data-subsets --db ndb --report out/
      quorate chaos run all --name heartbeat --subnet 172.30.80.0/24 --topology lab/topologies/heartbeat.yaml
    """
    selected = scenarios.select([each for each in names if each != schedule.NAME])
    seconds = _random_duration(names, duration)
    folder = report or Path(time.strftime("chaos-%Y%m%d-%H%M%S"))
    suite.check_folder(folder)
    console = Console()
    progress = ConsoleProgress(console)
    if release is None:
        release = saved.release if (saved := state.read(name)) else apt.DEFAULT_RELEASE
    source = (
        topology or (None if db else _saved_topology(name)) or paths.default_topology(release, db or paths.DATABASES[0])
    )
    lab = _bring_up(name, source, subnet, release, progress)
    if seconds:
        seed = random.SystemRandom().randrange(2**31) if seed is None else seed
        selected.append(schedule.random_scenario(lab, seed, seconds, progress.note))
    skipped = suite.skipped(selected, lab) if len(selected) > 1 else {}
    for scenario, reason in skipped.items():
        console.print(f"Skipping {scenario}: {reason}", highlight=False)
    runs = [scenario for scenario in selected if scenario.name not in skipped]
    console.print(f"Running {len(runs)} scenario(s), about {suite.estimate(runs) / 60:.0f} min; output in {folder}/")
    return _run(lab, runs, folder, seed, release, console, progress)


def _random_duration(names: tuple[str, ...], duration: str | None) -> float:
    """Return the seconds for the scenario ``random``, or 0 if it is not among *names*."""
    if schedule.NAME not in names:
        if duration is not None:
            raise click.UsageError(f"--duration applies only to the scenario {schedule.NAME}")
        return 0.0
    seconds = (milliseconds("10m" if duration is None else duration) or 0) / 1000
    # The workloads' tokens expire after four hours.
    if not 30 <= seconds <= 3 * 3600:
        raise click.UsageError(f"--duration must be between 30s and 3h, in one unit such as 90m, not {duration!r}")
    return seconds


def _run(
    lab: Lab,
    runs: list[Scenario],
    folder: Path,
    seed: int | None,
    release: int,
    console: Console,
    progress: ConsoleProgress,
) -> int:
    def rebuild_lab() -> None:
        text = state.topology_file(lab.name).read_text(encoding="utf-8")
        with_systemd = lab.has_systemd
        bringup.down(lab.name, lab.client)
        bringup.up(lab, release, text, with_systemd=with_systemd)

    interrupted = False
    with terminable(), write.ReportWriter(folder, lab) as writer:
        outcomes = suite.run_all(
            runs, lab, folder, LabRestorer(lab, rebuild_lab, progress), seed=seed, progress=progress
        )
        for number, outcome in enumerate(outcomes, 1):
            chaos_report.print_outcome(console, outcome, number, len(runs))
            writer.add(outcome)
            interrupted = outcome.interrupted
    chaos_report.print_summary(console, writer.entries)
    if writer.entries:
        click.echo(f"Report: {(folder / write.PAGE).absolute()}")
    if interrupted:
        return 130
    return 0 if all(entry.expected for entry in writer.entries) else 1


def _saved_topology(name: str) -> Path | None:
    """Return the topology file that the lab *name* was created from, if any."""
    saved = state.topology_file(name)
    return saved if saved.exists() else None


def _bring_up(name: str, source: Path, subnet: str | None, release: int, progress: ConsoleProgress) -> Lab:
    """Start and provision the lab. A running lab with the same topology and release is reused."""
    apt.suite_of(release)
    text = layout.topology_text(source, subnet)
    lab = open_lab(name, engine.connect(), source, subnet)
    with state.exclusive_lock(name):
        bringup.up(lab, release, text, progress)
    return lab


@chaos.command()
@click.argument("folder", type=click.Path(path_type=Path))
@click.option(
    "--markdown",
    "file",
    is_flag=False,
    flag_value="",
    default=None,
    metavar="[FILE]",
    help="Write a Markdown summary to FILE instead of HTML; - is stdout.  [default: FOLDER/report.md]",
)
def report(folder: Path, file: str | None) -> None:
    """Regenerate the HTML report in FOLDER from report.json and the histories, for example after an aborted run.

    \b
    Examples:
      quorate chaos report out/
      quorate chaos report out/ --markdown -
      quorate chaos report out/ --markdown results.md
    """
    if file is None:
        write.rebuild(folder)
        click.echo(f"{folder / write.PAGE}")
        return
    text = markdown(read_report(folder))
    if file == "-":
        click.echo(text, nl=False)
        return
    click.echo(f"{write_atomically(Path(file) if file else folder / MARKDOWN, text)}")


@chaos.command()
@click.argument("first", type=click.Path(path_type=Path))
@click.argument("second", type=click.Path(path_type=Path))
@click.option(
    "--html", "html_file", type=click.Path(path_type=Path), help="Also write the comparison to this HTML file."
)
def compare(first: Path, second: Path, html_file: Path | None) -> None:
    """Compare the reports in two directories, for example of two sets of agents or before and after a change.

    \b
    Example:
      quorate chaos compare out/quorate out/heartbeat --html comparison.html
    """
    result = comparison.compare(first, second)
    chaos_report.print_comparison(Console(), result)
    if html_file is not None:
        click.echo(write_atomically(html_file, html.render_comparison(result)))
