"""``quorate chaos``: inject faults into the lab or a real cluster, and report availability and data loss."""

from __future__ import annotations

import math
import random
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import nullcontext
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import click
from rich.console import Console

from quorate.admin.workstation.progress import ConsoleProgress
from quorate.cib.formats.duration import milliseconds
from quorate.cib.topology.reader import read_topology
from quorate.cli import chaos_report, drill
from quorate.cli.lab.options import NAME, SUBNET, TOPOLOGY
from quorate.lab import faults, paths, workloads
from quorate.lab.chaos import composed, keepalived, scenarios, schedule, suite
from quorate.lab.chaos.scenario import FAILOVER_LIMIT, Scenario, with_limits
from quorate.lab.chaos.sick import SLOW_LIMIT
from quorate.lab.checkers.failover import DEADLINE, GOAL
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.drill.leftovers import DrillRestorer
from quorate.lab.faults.composed import draw, vocabulary
from quorate.lab.healing import healed_by
from quorate.lab.interrupt import terminable
from quorate.lab.report import comparison, conclusion, header, html, write
from quorate.lab.report.markdown import MARKDOWN, markdown
from quorate.lab.report.model import Report, Weakness, read_report, save, write_report
from quorate.lib.errors import Unavailable

_EFFECTS = "effects"
_LAB_OPTIONS = ("name", "count", "duration", "peer", "topology", "db", "subnet", "release")


@click.group()
def chaos() -> None:
    """Inject faults into the lab or your own cluster under client load, and report availability and data loss.

    \b
    Examples:
      quorate chaos list
      quorate chaos run smoke --report out/
      quorate chaos run all --report out/
      quorate chaos run --host n1
      quorate chaos compare out/a out/b
    """


@chaos.command(name="list")
@click.argument("group", required=False, type=click.Choice([*scenarios.GROUPS, _EFFECTS]), metavar="[GROUP]")
@click.option("--topology", type=click.Path(path_type=Path), help="Include the services that this topology declares.")
def list_(group: str | None, topology: Path | None) -> None:
    """List the basic scenarios, scenario groups, faults and workloads, or the scenarios of GROUP.

    `quorate chaos list effects` shows the parts from which you can compose a fault of your own.
    """
    if group == _EFFECTS:
        chaos_report.print_listing(Console(), vocabulary.listing())
        return
    described = read_topology(topology) if topology else None
    if group:
        members = [(scenario.name, scenario.description) for scenario in scenarios.select([group], described)]
        chaos_report.print_listing(Console(), {"Scenarios": members})
        return
    loads = workloads.available(described)
    chaos_report.print_listing(
        Console(),
        {
            "Scenarios": [
                *((scenario.name, scenario.description) for scenario in scenarios.SCENARIOS),
                *((scenario.name, scenario.description) for scenario in scenarios.declared(described)),
                (schedule.NAME, schedule.DESCRIPTION),
                *((name, f"drawn from --seed: {series.description}") for name, series in composed.SERIES.items()),
            ],
            "Groups": [
                (name, f"{group.description} ({len(group.scenarios)})")
                for name, group in scenarios.groups(described).items()
            ],
            "Faults": [(fault.name, fault.description) for fault in faults.FAULTS],
            "Workloads": [(load.name, load.description) for load in loads],
        },
    )


@chaos.command(name="run")
@NAME
@click.argument("names", nargs=-1, metavar="[SCENARIO|GROUP]...")
@click.option(
    "--report",
    type=click.Path(path_type=Path),
    default=None,
    help="New or empty directory for the report.  [default: chaos-DATE-TIME]",
)
@click.option("--seed", type=int, default=None, help="Random seed. The same seed draws the same faults and nodes.")
@click.option(
    "--count",
    type=click.IntRange(1, draw.MAX_COUNT),
    metavar="N",
    help="How many scenarios to draw.  "
    f"[default: {', and '.join(f'{series.count} for {name}' for name, series in composed.SERIES.items())}]",
)
@click.option("--duration", metavar="TIME", help="Length of the scenario random, from 30s to 3h.  [default: 10m]")
@click.option(
    "--peer",
    type=click.Choice([keepalived.NAME]),
    help="Test keepalived and HAProxy with Kolla-Ansible's settings instead of Quorate, and judge only the APIs. "
    "This needs virtual IPs. It uses a lab of its own, NAME-keepalived, and removes that afterwards.",
)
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
    help=f"Debian release of the nodes.  [default: that of the existing lab, or {paths.DEFAULT_RELEASE}]",
)
@click.option(
    "--max-failover",
    type=click.FloatRange(0, 900),
    metavar="SECONDS",
    help="Fail a scenario whose failover time or return time is longer than this. A fault on one node lasts longer "
    f"than this.  [default: {FAILOVER_LIMIT:g} for a fault on one node, {SLOW_LIMIT:g} if it only makes it slow, and "
    f"{GOAL:g} for a composed name]",
)
@click.option(
    "--deadline",
    type=click.FloatRange(0, 10, min_open=True),
    metavar="SECONDS",
    help="Count a request as bad if it takes longer than this. Most clients give up after 10 s.  "
    f"[default: {DEADLINE:g}]",
)
@click.option(
    "--max-failed",
    type=click.IntRange(0),
    metavar="N",
    help="Fail a scenario in which more than N requests of a workload fail.",
)
@click.option(
    "--max-recovery",
    type=click.FloatRange(0),
    metavar="SECONDS",
    help="Fail a scenario if the cluster needs longer than this to be healthy once the fault has ended.",
)
@drill.access_options
@drill.run_options
def run_(
    *,
    name: str,
    names: tuple[str, ...],
    report: Path | None,
    seed: int | None,
    count: int | None,
    duration: str | None,
    peer: str | None,
    topology: Path | None,
    db: str | None,
    subnet: str | None,
    release: int | None,
    deadline: float | None,
    max_failover: float | None,
    max_failed: int | None,
    max_recovery: float | None,
    **options: Any,
) -> int:
    """Run scenarios against the lab, or with --host against your own cluster, and write an HTML and a JUnit report.

    Starts the lab if necessary, and rebuilds it if it does not recover from a scenario. For your own cluster, the
    default is the group drill. The command shows its plan, asks for the cluster's name, and stops if the cluster is
    not healthy.

    Exits with 1 if a scenario has an unexpected verdict or exceeds a limit, or if your cluster's configuration has a
    weak point. Exits with 130 if interrupted. The report is written in both cases.

    \b
    Examples:
      quorate chaos run smoke
      quorate chaos run kill-rabbitmq power-off --report out/
      quorate chaos run all --report out/ --seed 7
      quorate chaos run sick --topology lab/topologies/vip.yaml
      quorate chaos run random-single random-harmless --seed 7 --count 3
      quorate chaos run stop-database-3s-every-6s+drop-pings-25pct-on-writer
      quorate chaos run random --seed 7 --duration 1h
      quorate chaos run ndb-data-subsets --db ndb --report out/
      quorate chaos run all --name heartbeat --subnet 172.30.80.0/24 --topology lab/topologies/heartbeat.yaml
      quorate chaos run comparison --peer keepalived --topology lab/topologies/vip.yaml
      quorate chaos run --host n1 --dry-run
      quorate chaos run --host n1 --allow-power --max-failover 10
    """
    limits: dict[str, Any] = {
        "deadline": deadline,
        "max_failover": max_failover,
        "max_failed": max_failed,
        "max_recovery": max_recovery,
    }
    for key, limit in limits.items():
        if limit is not None and math.isnan(limit):
            raise click.UsageError(f"--{key.replace('_', '-')} must be a number")
    folder = report or Path(time.strftime("chaos-%Y%m%d-%H%M%S"))
    series = [requested for requested in dict.fromkeys(names) if requested in composed.SERIES]
    if options["hosts"]:
        _refuse(_LAB_OPTIONS, "applies only to the lab, not to --host")
        if schedule.NAME in names:
            raise click.UsageError(f"the scenario {schedule.NAME} overlaps faults, so it runs only in the lab")
        if series:
            raise click.UsageError(f"{series[0]} causes its faults from the host, so it runs only in the lab")
        wanted = [with_limits(scenario, **limits) for scenario in scenarios.select(names or ["drill"])]
        console = Console()
        return _run_drill(
            wanted,
            names,
            folder=folder,
            seed=seed,
            console=console,
            progress=ConsoleProgress(console),
            wants_report=bool(report),
            **options,
        )
    _refuse(tuple(options), "needs --host")
    if not names:
        raise click.UsageError("name a scenario or a group for the lab, or your own cluster with --host")
    if not series:
        _refuse(("count",), f"applies only to {' and '.join(composed.SERIES)}")
    request = _LabRequest(names, seed=seed, count=count, seconds=_random_duration(names, duration), peer=peer)
    return _run_in_lab(
        request, name=name, topology=topology, db=db, subnet=subnet, release=release, limits=limits, folder=folder
    )


@dataclass(frozen=True)
class _LabRequest:
    """The scenario *names* and the options that choose scenarios. *seconds* is the length of ``random``, or 0."""

    names: tuple[str, ...]
    seed: int | None
    count: int | None
    seconds: float
    peer: str | None

    @property
    def listed(self) -> list[str]:
        """The names of the fixed scenarios and groups, without those that are generated at random from the seed."""
        return [name for name in self.names if name != schedule.NAME and name not in composed.SERIES]

    def draw(self, lab: ClusterUnderTest, seed: int, console: Console) -> Iterator[Scenario]:
        """Print and yield the scenarios that depend on *seed*."""
        for name in dict.fromkeys(self.names):
            if name in composed.SERIES:
                drawn = composed.SERIES[name].scenarios(lab, seed, self.count)
                chaos_report.print_drawn(console, name, seed, drawn)
                yield from (scenario for scenario in drawn if scenario.name not in self.names)
        if self.seconds:
            yield schedule.random_scenario(lab, seed, self.seconds, ConsoleProgress(console).note)


def _run_in_lab(
    request: _LabRequest,
    *,
    name: str,
    topology: Path | None,
    db: str | None,
    subnet: str | None,
    release: int | None,
    limits: Mapping[str, Any],
    folder: Path,
) -> int:
    try:
        # A drill on a real cluster works without the package docker.
        from quorate.cli import chaos_lab  # noqa: PLC0415
    except ModuleNotFoundError as error:
        raise Unavailable(f"the lab needs the Python package {error.name}; install it, or use --host") from None
    console = Console()
    progress = ConsoleProgress(console)
    if release is None:
        release = chaos_lab.default_release(name)
    source = topology or chaos_lab.default_topology(name, release, db)
    described = read_topology(source)
    selected = scenarios.select(request.listed, described)
    if request.peer:
        keepalived.require_virtual_ips(described)
    suite.check_folder(folder)
    if request.peer:
        name = f"{name}-{request.peer}"
        click.get_current_context().with_resource(chaos_lab.removed_afterwards(name, progress))
    lab = chaos_lab.bring_up(name, source, subnet=subnet, release=release, progress=progress)
    seed = request.seed
    if len(request.listed) < len(request.names):
        seed = random.SystemRandom().randrange(2**31) if seed is None else seed
        selected += request.draw(lab, seed, console)
    selected = suite.without_other_database(selected, lab, request.names)
    selected = [with_limits(scenario, **limits) for scenario in selected]
    if request.peer:
        selected = [keepalived.against_peer(scenario) for scenario in selected]
    skipped = suite.skipped(selected, lab) if len(selected) > 1 else {}
    for scenario, reason in skipped.items():
        console.print(f"Skipping {scenario}: {reason}", highlight=False)
    runs = [scenario for scenario in selected if scenario.name not in skipped]
    minutes = suite.estimate(runs, len(lab.nodes)) / 60
    console.print(f"Running {len(runs)} scenario(s), about {minutes:.0f} min; output in {folder}/")
    progress = ConsoleProgress(console, step_log=folder / "steps.log")
    return _run(
        lab,
        chaos_lab.restorer(lab, release, progress),
        runs,
        skipped=skipped,
        folder=folder,
        seed=seed,
        console=console,
        progress=progress,
    )


def _refuse(names: Sequence[str], reason: str) -> None:
    """Raise UsageError if the command line has one of the options *names*."""
    context = click.get_current_context()
    for option in (parameter for parameter in context.command.params if parameter.name in names):
        if context.get_parameter_source(option.name or "") is click.core.ParameterSource.COMMANDLINE:
            raise click.UsageError(f"{option.opts[0]} {reason}")


def _run_drill(
    wanted: Sequence[Scenario],
    names: Sequence[str],
    *,
    folder: Path,
    seed: int | None,
    console: Console,
    progress: ConsoleProgress,
    wants_report: bool,
    allow_power: bool,
    allow_outage: bool,
    confirm: str | None,
    dry_run: bool,
    **access: Any,
) -> int:
    cluster = drill.connect(**access)
    wanted = suite.without_other_database(wanted, cluster, names)
    restorer = DrillRestorer(cluster, progress)
    with nullcontext() if dry_run else restorer.locked():
        plan = drill.show_plan(cluster, wanted, allow_power=allow_power, allow_outage=allow_outage)
        runs = plan.targets.scenarios
        if plan.weaknesses and (dry_run or not runs):
            findings = Report(header.header(cluster, []), (), tuple(plan.weaknesses), plan.skipped)
            click.echo(conclusion.conclusion(findings))
            if wants_report or not dry_run:
                suite.check_folder(folder, private=True)
                write_report(folder, findings)
                write.rebuild(folder)
                click.echo(f"Report: {(folder / write.PAGE).absolute()}")
            return 1
        if dry_run:
            return 0
        drill.confirm(cluster, confirm)
        suite.check_folder(folder, private=True)
        with terminable(), healed_by(restorer.clean):
            restorer.clean()
            return _run(
                cluster,
                restorer,
                runs,
                skipped=plan.skipped,
                folder=folder,
                seed=seed,
                console=console,
                progress=progress,
                weaknesses=plan.weaknesses,
                selector=plan.targets,
            )


@chaos.command()
@drill.access_options
def clean(**access: Any) -> None:
    """Remove what a killed run has left on your own cluster.

    Undoes any fault that is still in place, and deletes the databases, accounts, queues and key pairs whose names
    begin with quorate_drill_. It does not clear Pacemaker's failure history.

    \b
    Example:
      quorate chaos clean --host n1
    """
    if not access["hosts"]:
        raise click.UsageError("name a node of the cluster with --host")
    restorer = DrillRestorer(drill.connect(**access), ConsoleProgress(Console()))
    with restorer.locked():
        restorer.clean()


def _random_duration(names: tuple[str, ...], duration: str | None) -> float:
    """Return the seconds for the scenario ``random``, or 0 if it is not among *names*."""
    if schedule.NAME not in names:
        if duration is not None:
            raise click.UsageError(f"--duration applies only to the scenario {schedule.NAME}")
        return 0.0
    seconds = (milliseconds("10m" if duration is None else duration) or 0) / 1000
    # The duration is limited, because the workloads' tokens expire after four hours.
    if not 30 <= seconds <= 3 * 3600:
        raise click.UsageError(f"--duration must be between 30s and 3h, in one unit such as 90m, not {duration!r}")
    return seconds


def _run(
    cluster: ClusterUnderTest,
    restorer: suite.Restorer,
    runs: Sequence[Scenario],
    *,
    skipped: Mapping[str, str],
    folder: Path,
    seed: int | None,
    console: Console,
    progress: ConsoleProgress,
    weaknesses: Sequence[Weakness] = (),
    selector: suite.TargetSelector | None = None,
) -> int:
    selector = selector or suite.TargetSelector()
    planned = [run.name for run in runs]
    writer = write.ReportWriter(folder, cluster, planned=planned, skipped=skipped, weaknesses=weaknesses)
    interrupted = False
    try:
        with terminable(), writer:
            outcomes = suite.run_all(runs, cluster, folder, restorer, seed=seed, progress=progress, selector=selector)
            for number, outcome in enumerate(outcomes, 1):
                writer.drop(selector.covered)
                written = writer.add(outcome)
                chaos_report.print_outcome(console, outcome, number, number + len(written.unfinished))
                interrupted = outcome.interrupted
    finally:
        # Print the summary even if the run ends because the cluster has not recovered.
        chaos_report.print_summary(console, writer.entries)
        if writer.report:
            chaos_report.print_conclusion(console, writer.report)
            click.echo(f"Report: {(folder / write.PAGE).absolute()}")
    if interrupted:
        return 130
    return 0 if writer.report is None or writer.report.passed else 1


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
    click.echo(f"{save(Path(file) if file else folder / MARKDOWN, text)}")


@chaos.command()
@click.argument("first", type=click.Path(path_type=Path))
@click.argument("second", type=click.Path(path_type=Path))
@click.option(
    "--html", "html_file", type=click.Path(path_type=Path), help="Also write the comparison to this HTML file."
)
def compare(first: Path, second: Path, html_file: Path | None) -> None:
    """Compare the reports in two directories, for example of two sets of agents or before and after a change.

    To compare several rounds, name directories that contain one report directory for each round.

    \b
    Example:
      quorate chaos compare out/quorate out/heartbeat --html comparison.html
    """
    result = comparison.compare(first, second)
    chaos_report.print_comparison(Console(), result)
    if html_file is not None:
        click.echo(save(html_file, html.render_comparison(result)))
