"""Terminal output of ``quorate chaos``."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import islice

from rich.console import Console
from rich.markup import escape
from rich.text import Text

from quorate.cli.styled_table import styled_lines
from quorate.lab.chaos.runner import Outcome
from quorate.lab.chaos.scenario import Scenario
from quorate.lab.checkers.base import INVALID, UNKNOWN, VALID
from quorate.lab.checkers.failover import GOAL
from quorate.lab.report import conclusion, summary
from quorate.lab.report.comparison import Comparison, Metric
from quorate.lab.report.formatting import NONE, duration, seconds
from quorate.lab.report.model import Entry, Header, Report
from quorate.lab.report.write import build_entry
from quorate.lib.table import aligned
from quorate.lib.untrusted import printable

_STYLES = {VALID: "green", INVALID: "bold red", UNKNOWN: "bold yellow"}
_SYMBOLS = {VALID: "\u2713", INVALID: "\u2717", UNKNOWN: "?"}
_TREND_STYLES = {-1: "green", 0: "", 1: "red"}
_SUMMARY_HEADINGS = (
    ("verdict",),
    ("failover\ntime", "limit", "workload"),
    ("return\ntime",),
    ("bad\nrequests",),
    ("lost", "duplicated", "rebooted"),
    ("detected", "all\nrecovered"),
)
_COMPARISON_HEADINGS = (
    ("A", "B"),
    ("failover time\nA", "\nB", "\nB/A"),
    ("all recovered\nA", "\nB", "\nB/A"),
    ("bad per 1,000\nA", "\nB"),
    ("lost\nA", "\nB"),
    ("rebooted\nA", "\nB"),
)


def print_listing(console: Console, groups: Mapping[str, Sequence[tuple[str, str]]]) -> None:
    """Print ``(name, description)`` pairs under their group headings."""
    # All groups share one table, so that their descriptions begin in the same column.
    lines = iter(aligned([pair for pairs in groups.values() for pair in pairs]))
    for number, (heading, pairs) in enumerate(groups.items()):
        if number:
            console.print()
        console.print(Text(heading, style="bold"))
        for line in islice(lines, len(pairs)):
            console.print(Text(f"  {line}"), soft_wrap=True)


def print_drawn(console: Console, series: str, seed: int, drawn: Sequence[Scenario]) -> None:
    """Print each name on a line of its own, so that it can be copied to repeat that scenario."""
    console.print(Text(f"Drawn by: quorate chaos run {series} --seed {seed} --count {len(drawn)}"), soft_wrap=True)
    for scenario in drawn:
        console.print(Text(f"  {scenario.name}", style="bold"), soft_wrap=True)
        console.print(Text(f"    {summary.sentence(scenario.description)}"), soft_wrap=True)


def print_outcome(console: Console, outcome: Outcome, number: int, total: int) -> None:
    """Print the verdict of a finished scenario, with the reasons if it is unexpected."""
    entry = build_entry(outcome, outcome.folder)
    line = Text(f"{number}/{total} ") + Text(entry.name, style="bold") + Text(": ") + _verdict(entry)
    console.print(line + Text(f"  {summary.describe_recovery(entry)}", style="dim"), soft_wrap=True)
    for message in _problems(entry):
        console.print(Text(f"  {printable(message)}", style="red"), soft_wrap=True)


def print_summary(console: Console, entries: Sequence[Entry]) -> None:
    """Print a table of all scenarios, the reasons for unexpected verdicts, and the totals."""
    if not entries:
        console.print("no scenario ran")
        return
    _print_table(console, _SUMMARY_HEADINGS, [_summary_row(entry) for entry in entries])
    for entry in entries:
        for message in _problems(entry):
            console.print(Text(f"{entry.name}: ", style="bold") + Text(printable(message)), soft_wrap=True)
    console.print(Text(summary.headline(entries), style="bold"))


def print_conclusion(console: Console, report: Report) -> None:
    """Print the weak points, the likely cause of each unexpected verdict, and whether the cluster passed."""
    lines = [f"Weak point: {weakness.message}" for weakness in report.weaknesses]
    for entry in (other for other in report.entries if not other.expected):
        lines.append(
            f"Likely cause for {entry.name}: {conclusion.likely_cause(entry, report.weaknesses, report.header.peer)}"
        )
    for line in (*lines, *conclusion.conclusion(report).splitlines()):
        console.print(Text(printable(line)), soft_wrap=True)


def _print_table(console: Console, groups: Sequence[Sequence[str]], rows: Sequence[Sequence[Text]]) -> None:
    """Print *rows*, which have a scenario's name and then a cell for each heading in *groups*.

    A heading has one or two lines. A group of columns that does not fit the terminal begins another table.
    """
    headings = ["scenario", *(heading for group in groups for heading in group)]
    upper = [Text(heading.rpartition("\n")[0], style="bold") for heading in headings]
    lower = [Text(heading.rpartition("\n")[2], style="bold") for heading in headings]

    def table(first: int, end: int) -> list[Text]:
        return styled_lines([[row[0], *row[first:end]] for row in (upper, lower, *rows)])

    tables = []
    first = end = 1
    for group in groups:
        width = max(len(line) for line in table(first, end + len(group)))
        if console.is_terminal and end > first and width > console.width:
            tables.append(table(first, end))
            first = end
        end += len(group)
    tables.append(table(first, end))
    for lines in tables:
        console.print()
        for line in lines:
            console.print(line, soft_wrap=True)
    console.print()


def _summary_row(entry: Entry) -> list[Text]:
    worst = entry.slowest_failover
    bad = sum(stats.bad for stats in entry.judged)
    requests = sum(stats.judged for stats in entry.judged)
    return [
        Text(entry.name),
        _verdict(entry),
        _time(entry.failover_time, entry.limit),
        Text(NONE if entry.limit is None else f"{entry.limit:g} s"),
        Text(worst.workload if worst and worst.failover_time else ""),
        _time(entry.return_time, entry.limit),
        Text(f"{bad:,} of {requests:,}" if requests else NONE, style="" if bad else "dim"),
        *(_number(value) for value in (entry.lost, entry.duplicated, entry.reboots)),
        *(Text(seconds(value)) for value in (entry.detected_s, entry.all_recovered_s)),
    ]


def _problems(entry: Entry) -> list[str]:
    """Return the reasons for an unexpected verdict, or an empty list."""
    if entry.expected:
        return []
    if entry.error and not entry.injected and entry.value == UNKNOWN:
        # Return only the error, because every checker would only repeat that it had nothing to check.
        return [entry.error]
    problems = [
        f"{verdict.checker} is {verdict.value}: {verdict.message}"
        for verdict in entry.verdicts
        if verdict.value != VALID
    ]
    if entry.error and not any(entry.error in line for line in problems):
        problems.insert(0, entry.error)
    return problems or [f"the verdict is {entry.value}, but {entry.expect} was expected"]


def print_comparison(console: Console, comparison: Comparison) -> None:
    """Print the verdicts, main metrics and ratios of each scenario that is in both reports."""
    console.print(
        Text(f"A: {comparison.a.folder}  ({_providers(comparison.a.header)}; {comparison.a.header.date})"),
        soft_wrap=True,
    )
    console.print(
        Text(f"B: {comparison.b.folder}  ({_providers(comparison.b.header)}; {comparison.b.header.date})"),
        soft_wrap=True,
    )
    for note in filter(None, (comparison.rounds_note, comparison.peer_note)):
        console.print(Text(printable(note)), soft_wrap=True)
    rows = [
        [
            Text(printable(pair.name)),
            _value(pair.a),
            _value(pair.b),
            *_metric_cells(pair.failover_time),
            *_metric_cells(pair.recovery_time),
            *_metric_cells(pair.bad_requests)[:2],
            *_metric_cells(pair.metric("lost"))[:2],
            *_metric_cells(pair.metric("rebooted nodes"))[:2],
        ]
        for pair in comparison.pairs
    ]
    if rows:
        _print_table(console, _COMPARISON_HEADINGS, rows)
    else:
        console.print("the reports have no scenario in common")
    for letter, side in (("A", comparison.a), ("B", comparison.b)):
        if side.only:
            console.print(Text(f"only in {letter}: {', '.join(side.only)}"), soft_wrap=True)


def _providers(header: Header) -> str:
    """Return the peer, or the distinct ``class:provider`` prefixes of the agents."""
    prefixes = sorted({agent.rpartition(":")[0] for agent in header.agents.values()})
    return escape(header.peer or ", ".join(prefixes) or "agents unknown")


def _metric_cells(metric: Metric) -> list[Text]:
    return [
        Text(metric.format(metric.a)),
        Text(metric.format(metric.b)),
        Text(metric.format_ratio(), style=_TREND_STYLES[metric.trend]),
    ]


def _verdict(entry: Entry) -> Text:
    if entry.known_failure:
        return Text(f"{_SYMBOLS[INVALID]} {summary.KNOWN_FAILURE}", style=_STYLES[INVALID])
    return _value(entry.value) + Text("" if entry.expected else " (unexpected)", style="red")


def _value(value: str) -> Text:
    return Text(f"{_SYMBOLS[value]} {value}", style=_STYLES[value])


def _time(value: float | None, limit: float | None) -> Text:
    """Return a failover time or a return time, coloured by the goal and the *limit*."""
    if not value:
        style = "dim"
    elif limit is not None and value > limit:
        style = "red"
    elif value > GOAL:
        style = "yellow"
    else:
        style = ""
    return Text(duration(value), style=style)


def _number(value: int | None) -> Text:
    return Text(NONE if value is None else f"{value:,}", style="" if value else "dim")
