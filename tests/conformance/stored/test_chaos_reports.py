"""The chaos reports of earlier releases open with the verdicts that they have stored."""

from __future__ import annotations

import html
import json
from collections import Counter
from collections.abc import Iterator
from dataclasses import asdict
from pathlib import Path

import pytest

from quorate.lab.report.comparison import compare
from quorate.lab.report.html import render_comparison
from quorate.lab.report.markdown import markdown
from quorate.lab.report.model import read_report
from quorate.lab.report.write import rebuild
from tests.support.stored import unpack

REPORTS = ("chaos-report-1-first", "chaos-report-1", "chaos-report-2")


def values(document: object) -> Iterator[object]:
    if isinstance(document, dict | list | tuple):
        for inner in document.values() if isinstance(document, dict) else document:
            yield from values(inner)
    else:
        yield document


@pytest.mark.parametrize("name", REPORTS)
def test_no_stored_value_is_dropped(name: str, tmp_path: Path) -> None:
    stored = json.loads((unpack(name, tmp_path) / "report.json").read_text())
    assert stored.pop("format") == int(name.split("-")[2])
    report = read_report(tmp_path)
    assert Counter(values(stored)) <= Counter(values(asdict(report)))
    for entry, saved in zip(report.entries, stored["entries"], strict=True):
        assert entry.value == saved["value"]
        assert list(values([asdict(verdict) for verdict in entry.verdicts])) == list(values(saved["verdicts"]))
    lossy = report.entries[1]
    assert (lossy.value, lossy.lost, lossy.duplicated) == ("invalid", 12, 4)
    assert lossy.all_recovered_s == pytest.approx(48.7)
    assert not report.passed


@pytest.mark.parametrize("name", REPORTS)
def test_the_page_is_written_again(name: str, tmp_path: Path) -> None:
    stored = (unpack(name, tmp_path) / "report.json").read_bytes()
    report = rebuild(tmp_path)
    page = html.unescape((tmp_path / "index.html").read_text())
    assert all(verdict.message in page for entry in report.entries for verdict in entry.verdicts)
    assert "| power-off | **invalid** (valid was expected) |" in markdown(report)
    assert (tmp_path / "report.json").read_bytes() == stored
    has_failover_times = name == "chaos-report-2"
    assert (report.entries[0].failover_time is not None) == has_failover_times
    assert ("the longest time without a success was" in page) != has_failover_times


def test_two_formats_are_compared_without_inventing_figures(tmp_path: Path) -> None:
    comparison = compare(unpack("chaos-report-1", tmp_path / "a"), unpack("chaos-report-2", tmp_path / "b"))
    killed, lossy = comparison.pairs
    assert killed.failover_time.a is None
    assert killed.metric("sql-set: bad requests").a is None
    assert killed.failover_time.b > 0
    assert (lossy.a, lossy.metric("lost").a) == ("invalid", 12)
    assert "power-off" in render_comparison(comparison)
