"""How the reports show the failover time, its limit and goal, and known failures."""

from __future__ import annotations

import math
from dataclasses import replace
from pathlib import Path

import lxml.html
import pytest
from lxml import etree

from quorate.lab.chaos import runner
from quorate.lab.chaos.runner import Outcome
from quorate.lab.checkers.base import INVALID, UNKNOWN, VALID, Verdict
from quorate.lab.report import summary, write
from quorate.lab.report.comparison import compare
from quorate.lab.report.conclusion import conclusion
from quorate.lab.report.html import render_comparison
from quorate.lab.report.junit import junit
from quorate.lab.report.markdown import markdown
from quorate.lab.report.model import Report, read_report
from tests.support import chaos_runs as runs

KNOWN = "Every third request fails."


@pytest.fixture
def listed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(runner, "KNOWN_FAILURES", {runs.SICK.name: KNOWN})


def sick(folder: Path, outage: float = runs.SICK.hold) -> Outcome:
    return runs.judged(replace(runs.SICK, outages={"nova-api": outage}), folder)


def report_of(outcome: Outcome, folder: Path) -> Report:
    return Report(runs.HEADER, (write.build_entry(outcome, folder),))


@pytest.mark.usefixtures("listed")
def test_a_known_failure_never_passes(tmp_path: Path) -> None:
    report = runs.save(tmp_path, [sick(tmp_path)])
    assert read_report(tmp_path).entries[0].known_failure == KNOWN
    assert not report.passed
    assert report.value == INVALID
    assert conclusion(report).startswith("The cluster did not pass. It has 1 known failure: sick-node.\n")
    assert summary.headline(report.entries * 2) == "2 scenarios: 2 known failures; 2 did not pass."
    assert "| sick-node | **known failure** | never (nova-api) | 15 s |" in markdown(report)

    (failure,) = etree.fromstring(junit(report).encode()).iter("failure")
    assert failure.attrib["message"].startswith("Known failure: ")

    page = lxml.html.parse(tmp_path / write.PAGE).getroot()
    assert page.find_class("lead")[0].text_content().startswith("The cluster did not pass.")
    assert [each.text for each in page.find_class("unexpected")].count("known failure") == 2
    assert KNOWN in page.text_content()
    assert "as expected" not in page.text_content()


@pytest.mark.usefixtures("listed")
@pytest.mark.parametrize("verdict", [runs.LOST, Verdict("recovery", INVALID, ""), Verdict("audits", INVALID, "")])
def test_lost_data_and_lasting_damage_are_never_a_known_failure(tmp_path: Path, verdict: Verdict) -> None:
    outcome = sick(tmp_path)
    report = report_of(replace(outcome, verdicts=(*outcome.verdicts, verdict)), tmp_path)
    assert report.entries[0].known_failure == ""
    assert conclusion(report).startswith("The cluster did not pass. It failed sick-node.\n")


@pytest.mark.usefixtures("listed")
def test_only_a_listed_scenario_that_misses_its_limit_is_a_known_failure(tmp_path: Path) -> None:
    outcome = sick(tmp_path)
    assert outcome.known_failure == KNOWN
    assert replace(outcome, scenario=replace(outcome.scenario, name="another")).known_failure == ""
    assert replace(outcome, error="the healing failed").known_failure == ""
    assert replace(outcome, verdicts=(Verdict("availability of nova-api", UNKNOWN, ""),)).known_failure == ""
    cured = sick(tmp_path, outage=3)
    assert cured.value == VALID
    assert cured.known_failure == ""


@pytest.mark.parametrize(
    ("outage", "passed", "names_goal"), [(4, True, False), (12, True, True), (20, False, False), (45, False, False)]
)
def test_the_conclusion_names_the_limit_and_the_goal(
    tmp_path: Path, outage: float, passed: bool, names_goal: bool
) -> None:
    report = report_of(sick(tmp_path, outage), tmp_path)
    text = conclusion(report)
    assert report.passed == passed
    assert "The limit is 15 s." in text
    assert ("Within the limit, but above the goal of 10 s: sick-node (" in text) == names_goal
    assert ("Clients did not fail over in sick-node." in text) == (outage == runs.SICK.hold)


def test_the_picture_follows_the_verdict_and_the_versions_come_last(tmp_path: Path) -> None:
    runs.save(tmp_path, [sick(tmp_path, outage=12), runs.outcome(replace(runs.KILL, rate=2.0), tmp_path)])
    page = lxml.html.parse(tmp_path / write.PAGE).getroot()
    picture = page.get_element_by_id("failover")
    versions = page.get_element_by_id("versions")
    assert picture.getprevious().get("class") == "lead"
    assert versions.getnext() is None
    assert runs.HEADER.versions["pacemaker"] in versions.text_content()

    (drawing,) = picture.findall("svg")
    styles = [shape.get("class") for shape in drawing.iter("path", "rect")]
    assert {"request-good", "request-slow", "request-bad"} <= set(styles)
    assert styles.count("fault") == 2
    assert styles.count("limit") == 1
    assert {"sick-node", "kill-galera", "API", "SQL", "limit 15 s", "no limit"} <= {
        text.text for text in drawing.iter("text")
    }
    assert "monitor of galera" in drawing.text_content()


def test_clients_that_never_fail_over_are_compared_as_never(tmp_path: Path) -> None:
    for name, outage in (("a", 4), ("b", runs.SICK.hold)):
        runs.save(tmp_path / name, [sick(tmp_path / name, outage)])
    comparison = compare(tmp_path / "a", tmp_path / "b")
    metric = comparison.pairs[0].failover_time
    assert metric.b == math.inf
    assert metric.format(metric.b) == "never"
    assert metric.ratio is None
    assert metric.trend == 1
    page = lxml.html.fromstring(render_comparison(comparison))
    assert "never" in page.text_content()
    assert not [each for each in page.iter() if "inf" in each.get("style", "") or "nan" in each.get("style", "")]
    assert compare(tmp_path / "b", tmp_path / "b").pairs[0].failover_time.trend == 0
