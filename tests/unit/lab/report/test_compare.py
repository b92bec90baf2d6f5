"""Comparison of two reports, and the terminal output of ``quorate chaos``."""

from __future__ import annotations

import io
from dataclasses import replace
from pathlib import Path

import lxml.html
import pytest
from rich.console import Console

from quorate.cli import chaos_report
from quorate.lab.chaos import keepalived
from quorate.lab.checkers.availability import Availability
from quorate.lab.report import write
from quorate.lab.report.comparison import COUNT, LATENCY, SECONDS, Comparison, Metric, compare
from quorate.lab.report.html import render_comparison
from quorate.lab.report.model import save
from quorate.lib.errors import Problem
from tests.support import chaos_runs as runs

KILL = replace(runs.KILL, rate=5.0)
POWER = replace(runs.POWER, rate=5.0)
HEARTBEAT_HEADER = replace(runs.HEADER, agents={name: f"ocf:heartbeat:{name}" for name in runs.HEADER.agents})


@pytest.fixture(scope="module")
def comparison(tmp_path_factory: pytest.TempPathFactory) -> Comparison:
    a, b = (tmp_path_factory.mktemp(name) for name in "ab")
    only_a = replace(KILL, name="only-in-a")
    only_b = replace(KILL, name="only-in-b")
    runs.save(a, [runs.outcome(plan, a) for plan in (KILL, POWER, only_a)])
    worse = replace(KILL, all_recovered_s=28.6, verdicts=(runs.LOST,))
    runs.save(b, [runs.outcome(plan, b) for plan in (only_b, POWER, worse)], HEARTBEAT_HEADER)
    return compare(a, b)


def test_common_scenarios_keep_the_order_of_the_first_report(comparison: Comparison) -> None:
    assert [(pair.name, pair.a, pair.b) for pair in comparison.pairs] == [
        ("kill-galera", "valid", "invalid"),
        ("power-off", "valid", "valid"),
    ]
    assert comparison.a.only == ("only-in-a",)
    assert comparison.b.only == ("only-in-b",)


def test_metrics_have_both_values_and_a_ratio(comparison: Comparison) -> None:
    kill, power = comparison.pairs
    recovery = kill.recovery_time
    assert recovery.a == 14.3
    assert recovery.b == 28.6
    assert recovery.ratio == 2.0
    assert recovery.trend == 1
    assert kill.metric("lost").a == 0
    assert kill.metric("lost").b == 12
    assert {metric.trend for metric in power.metrics} == {0}
    assert [metric.name for metric in kill.metrics][9:15] == [
        f"keystone: {name}"
        for name in ("failover time", "return time", "bad requests", "p95 before", "p95 during", "p99 during")
    ]
    times = [metric.a for metric in kill.metrics if metric.name.endswith(": failover time") and metric.a is not None]
    assert kill.failover_time.a == max(times)
    assert kill.metric("no such metric").a is None


def test_only_the_apis_are_compared_with_the_keepalived_peer(tmp_path: Path) -> None:
    ours, peer = tmp_path / "ours", tmp_path / "peer"
    runs.save(ours, [runs.outcome(replace(KILL, verdicts=(runs.LOST,)), ours)])
    outcome = runs.outcome(KILL, peer)
    verdicts = (Availability("keystone").check(outcome.history),)
    outcome = replace(outcome, scenario=keepalived.against_peer(outcome.scenario), verdicts=verdicts)
    runs.save(peer, [outcome], replace(runs.HEADER, peer=keepalived.NAME))
    result = compare(ours, peer)
    (pair,) = result.pairs
    assert {metric.name.partition(":")[0] for metric in pair.metrics if ":" in metric.name} == {"keystone"}
    assert pair.failover_time.a == pair.metric("keystone: failover time").a
    assert pair.metric("lost").a is None
    assert "not Kolla itself" in render_comparison(result)
    assert "not Kolla itself" in (peer / write.PAGE).read_text()


def test_rounds_give_medians_but_never_hide_a_loss(tmp_path: Path) -> None:
    rounds = {
        "a": KILL,
        "b/1": replace(KILL, all_recovered_s=40.0),
        "b/2": replace(KILL, all_recovered_s=15.0, verdicts=(runs.LOST,)),
        "b/3": replace(KILL, all_recovered_s=20.0),
    }
    for name, plan in rounds.items():
        runs.save(tmp_path / name, [runs.outcome(plan, tmp_path / name)])
    comparison = compare(tmp_path / "a", tmp_path / "b")
    (pair,) = comparison.pairs
    assert pair.b == "invalid"
    assert pair.recovery_time.b == 20.0
    assert pair.metric("lost").b == 12
    assert "A has 1 round and B has 3." in render_comparison(comparison)


def test_ratios_and_trends() -> None:
    assert Metric("x", 4.0, 1.0, SECONDS).ratio == 0.25
    assert Metric("x", 0.0, 1.0, SECONDS).ratio is None
    assert Metric("x", None, 1.0, SECONDS).ratio is None
    trends = [
        Metric("x", a, b, unit).trend
        for a, b, unit in (
            (4.0, 1.0, SECONDS),
            (0.1, 0.4, SECONDS),
            (100.0, 110.0, SECONDS),
            (0, 1, COUNT),
            (0.005, 0.012, LATENCY),
            (0.005, 0.120, LATENCY),
            (None, 1.0, SECONDS),
        )
    ]
    assert trends == [-1, 0, 0, 1, 0, 1, 0]


def test_html_page_is_complete_and_deterministic(comparison: Comparison, tmp_path: Path) -> None:
    page = save(tmp_path / "new" / "side.html", render_comparison(comparison)).read_text(encoding="utf-8")
    assert page.startswith("<!DOCTYPE html>")
    tree = lxml.html.fromstring(page)
    assert [heading.text for heading in tree.findall(".//section/header/h2")] == ["kill-galera", "power-off"]
    text = tree.text_content()
    assert "Only in A" in text
    assert "only-in-b" in text
    assert "ocf:heartbeat:galera" in text
    assert "\u00d72.00" in text
    assert not [link for link in tree.iter("a") if not str(link.get("href")).startswith("#")]
    assert render_comparison(comparison) == page


def test_two_reports_with_nothing_in_common(tmp_path: Path) -> None:
    for name, plan in (("a", KILL), ("b", POWER)):
        runs.save(tmp_path / name, [runs.outcome(plan, tmp_path / name)])
    comparison = compare(tmp_path / "a", tmp_path / "b")
    assert comparison.pairs == ()
    assert "0 scenarios in common" in render_comparison(comparison)
    text = printed(lambda console: chaos_report.print_comparison(console, comparison))
    assert "the reports have no scenario in common" in text
    assert "only in A: kill-galera" in text


@pytest.mark.parametrize("which", [0, 1])
def test_error_names_the_invalid_report(tmp_path: Path, which: int) -> None:
    runs.save(tmp_path / "good", [runs.outcome(KILL, tmp_path / "good")])
    (tmp_path / "bad").mkdir()
    folders = [tmp_path / "good", tmp_path / "good"]
    folders[which] = tmp_path / "bad"
    for text, message in (
        (None, "bad: not a report directory: report.json is missing"),
        ("{", "bad/report.json:1: not JSON: "),
        ('{"format": 99}', "bad/report.json: format 99 is newer than this version of quorate, which reads up to 2"),
        ('{"format": 1}', "bad/report.json: Object missing required field `header`"),
        ('{"format": 2}', "bad/report.json: Object missing required field `header`"),
    ):
        if text is not None:
            (tmp_path / "bad" / "report.json").write_text(text)
        with pytest.raises(Problem) as caught:
            compare(*folders)
        assert message in str(caught.value)
        assert "\n" not in str(caught.value)


# -- on a terminal -----------------------------------------------------------------------------------------


def printed(show: object, width: int = 110) -> str:
    console = Console(file=io.StringIO(), width=width)
    assert callable(show)
    show(console)
    assert isinstance(console.file, io.StringIO)
    return console.file.getvalue()


def test_the_comparison_on_a_terminal(comparison: Comparison) -> None:
    text = printed(lambda console: chaos_report.print_comparison(console, comparison))
    (line,) = (line for line in text.splitlines() if line.split()[:1] == ["kill-galera"])
    assert line.split()[1:5] == ["\u2713", "valid", "\u2717", "invalid"]
    assert "14.3 s 28.6 s" in " ".join(line.split())
    assert "(ocf:heartbeat; " in text
    assert "only in A: only-in-a" in text


def test_summary_explains_unexpected_verdicts(tmp_path: Path) -> None:
    lost = replace(POWER, verdicts=(runs.LOST,), run_error="[bold]unhealthy[/bold]")
    entries = [write.build_entry(runs.outcome(plan, tmp_path), tmp_path) for plan in (KILL, lost)]
    text = printed(lambda console: chaos_report.print_summary(console, entries))
    lines = {line.split()[0]: line.split() for line in text.splitlines() if line.strip()}
    assert lines["kill-galera"][1:3] == ["\u2713", "valid"]
    assert lines["power-off"][1:4] == ["\u2717", "invalid", "(unexpected)"]
    assert "power-off: queue-quorum is invalid: 12 acknowledged messages lost" in text
    assert "power-off: [bold]unhealthy[/bold]" in text
    assert text.splitlines()[-1] == "2 scenarios: 1 valid and 1 invalid; 1 did not pass."
    assert "\u2026" not in text


def test_outcome_line_listing_and_empty_summary(tmp_path: Path) -> None:
    outcome = runs.outcome(KILL, tmp_path)
    text = printed(lambda console: chaos_report.print_outcome(console, outcome, 3, 30))
    assert text.startswith("3/30 kill-galera: \u2713 valid  Detected after 3.90 s")
    text = printed(
        lambda console: chaos_report.print_listing(console, {"Faults": [("kill-x", "kill -9 [x]")], "None": []})
    )
    assert "kill-x  kill -9 [x]" in text
    assert "no scenario ran" in printed(lambda console: chaos_report.print_summary(console, []))


def test_a_narrow_terminal_shows_every_figure(comparison: Comparison, tmp_path: Path) -> None:
    entry = write.build_entry(runs.outcome(replace(KILL, name="kill-pacemaker-schedulerd"), tmp_path), tmp_path)

    def words(width: int) -> set[str]:
        output = io.StringIO()
        console = Console(file=output, force_terminal=True, color_system=None, width=width, height=25)
        chaos_report.print_summary(console, [entry])
        chaos_report.print_comparison(console, comparison)
        rows = [line for line in output.getvalue().splitlines() if line.startswith(("scenario", "kill-"))]
        assert max(map(len, rows)) <= width
        return set(output.getvalue().split())

    assert words(80) == words(200)
