"""Limits, the conclusion, likely causes and the JUnit file."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest
from lxml import etree

from quorate.lab.chaos import runner, scenarios
from quorate.lab.chaos.scenario import with_limits
from quorate.lab.checkers.base import INVALID, Verdict
from quorate.lab.report import write
from quorate.lab.report.conclusion import conclusion, likely_cause
from quorate.lab.report.junit import junit
from quorate.lab.report.model import ClusterEvent, Entry, Report, Weakness, read_report, write_report
from quorate.lab.workloads import make
from tests.support import chaos_runs as runs

ONE_BROKER = Weakness("one-broker", "rabbitmq", "Only one broker <here>.")


@pytest.fixture
def entry(tmp_path: Path) -> Entry:
    return write.build_entry(runs.outcome(replace(runs.KILL, rate=2.0), tmp_path), tmp_path)


def failed(entry: Entry, verdict: Verdict) -> Entry:
    return replace(entry, value=INVALID, verdicts=(verdict,))


@pytest.mark.parametrize(
    ("limits", "invalid"),
    [
        ({"max_failover": None}, set()),
        ({"max_failover": 60, "max_failed": 1000, "max_recovery": 60}, set()),
        ({"max_failover": 3}, {"availability of sql-set"}),
        ({"max_failed": 0}, {"availability of sql-set"}),
        ({"max_recovery": 5}, {"recovery"}),
    ],
)
def test_limits_decide_the_verdict(limits: dict[str, float | None], invalid: set[str]) -> None:
    scenario = with_limits(scenarios.find("kill-galera"), **limits)
    history = runs.history(runs.KILL)
    checkers = [each for each in runner.checkers(scenario, [make("sql-set")]) if each.name != "sql-set"]
    assert {each.name for each in checkers if each.check(history).value == INVALID} == invalid


def test_a_limit_does_not_relax_a_scenario() -> None:
    strict = scenarios.find("hang-galera-without-outage")
    assert [with_limits(strict, max_failover=limit).max_failover for limit in (1, 99)] == [1, strict.max_failover]


def test_only_a_complete_run_without_weak_points_passes(entry: Entry) -> None:
    good = Report(runs.HEADER, (entry,), skipped={"pause": "needs Docker"})
    assert good.passed
    assert conclusion(good).startswith("The cluster passed.\nIt recovered from 1 of 1 fault.\n")
    assert "it lost 0." in conclusion(good)
    assert "1 skipped scenario" in conclusion(good)
    for change in ({"weaknesses": (ONE_BROKER,)}, {"unfinished": ("reset",)}, {"entries": (failed(entry, runs.LOST),)}):
        assert not replace(good, **change).passed
        expected = "The result is unknown." if "unfinished" in change else "The cluster did not pass."
        assert conclusion(replace(good, **change)).startswith(expected)


def test_likely_causes(entry: Entry) -> None:
    lost = failed(entry, runs.LOST)
    slow = failed(entry, Verdict("availability of sql-set", INVALID, ""))
    assert likely_cause(lost, [ONE_BROKER]) == ONE_BROKER.message
    assert "no synchronised replica" in likely_cause(lost)
    assert "noticed the fault after 3.9" in likely_cause(slow, [ONE_BROKER])
    assert "peer with keepalived" in likely_cause(slow, peer="keepalived")
    down = replace(failed(entry, Verdict("recovery", INVALID, "")), all_recovered_s=None)
    assert "on n2: monitor of galera" in likely_cause(down)
    fencing = ClusterEvent(9.0, "failed", "n2", "fencing (reboot) of n2 by n1: Timer expired")
    assert likely_cause(replace(down, events=(fencing, *entry.events))).startswith("A fence device does not work")


@pytest.mark.parametrize(("failover", "cause"), [(2.0, "The clients failed over in time"), (20.0, "The failover is")])
def test_a_slow_return_is_not_blamed_on_the_failover(entry: Entry, failover: float, cause: str) -> None:
    workloads = tuple(replace(stats, failover_s=failover, return_s=170.0) for stats in entry.workloads)
    slow = replace(failed(entry, Verdict("availability of sql-set", INVALID, "")), workloads=workloads, limit=15.0)
    assert likely_cause(slow).startswith(cause)


def test_failures_before_the_fault_are_named_first(entry: Entry) -> None:
    slow = failed(entry, Verdict("availability of sql-set", INVALID, ""))
    overloaded = replace(slow, workloads=tuple(replace(stats, failed_before_fault=2) for stats in slow.workloads))
    assert likely_cause(overloaded).startswith("Requests of sql-set already failed before the fault.")
    assert likely_cause(slow) in likely_cause(overloaded)


def test_an_interrupted_run_is_not_a_failure_to_recover(entry: Entry) -> None:
    interrupted = replace(entry, name="reset", value="unknown", all_recovered_s=None)
    down = replace(failed(entry, Verdict("recovery", INVALID, "")), all_recovered_s=None)
    text = conclusion(Report(runs.HEADER, (entry, down, interrupted)))
    assert "It recovered from 1 of 2 faults. It is unknown whether it recovered from reset." in text


def test_the_page_and_the_junit_file_have_every_result(entry: Entry, tmp_path: Path) -> None:
    entries = (entry, replace(failed(entry, runs.LOST), name="lossy\x1b"), replace(entry, name="cut", value="unknown"))
    report = Report(
        header=runs.HEADER,
        entries=entries,
        weaknesses=(ONE_BROKER,),
        skipped={"pause": "needs Docker"},
        unfinished=("reset",),
    )
    write_report(tmp_path, report)
    assert read_report(tmp_path).weaknesses == (ONE_BROKER,)
    write.rebuild(tmp_path)
    page = (tmp_path / write.PAGE).read_text()
    assert (
        page.index("did not pass") < page.index("Likely cause: Only one broker &lt;here&gt;") < page.index("Overview")
    )
    assert (tmp_path / "junit.xml").read_text() == junit(report)
    (suite,) = etree.parse(tmp_path / "junit.xml").getroot()
    assert [suite.get(name) for name in ("tests", "failures", "errors", "skipped")] == ["6", "2", "2", "1"]
    assert [[child.tag for child in case] for case in suite[1:4]] == [[], ["failure"], ["error"]]
