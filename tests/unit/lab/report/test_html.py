"""The HTML report: well-formed, escaped, self-contained and small."""

from __future__ import annotations

import re
from dataclasses import replace
from pathlib import Path

import lxml.html
import pytest
from lxml import etree

from quorate.lab.chaos.runner import Outcome
from quorate.lab.checkers.base import UNKNOWN, Verdict
from quorate.lab.history import History, Mark
from quorate.lab.report import svg, write
from quorate.lab.report.axis import Axis, axis_for
from quorate.lab.report.model import ClusterEvent
from quorate.lab.report.track import offline_periods, track
from tests.support import chaos_runs as runs

KILL = replace(runs.KILL, rate=5.0)
POWER = replace(runs.POWER, rate=5.0)
BAD = replace(
    POWER,
    name="power-off-with-losses",
    error=runs.HOSTILE_TEXT,
    description=f"about {runs.HOSTILE_TEXT}",
    injected=f"seen {runs.HOSTILE_TEXT}",
    run_error=f"error {runs.HOSTILE_TEXT}",
    events=[
        *POWER.events,
        (2.0, runs.HOSTILE_TEXT, "n1", runs.HOSTILE_TEXT),
        (2.5, "failed", "", f"failed {runs.HOSTILE_TEXT}"),
    ],
    verdicts=(
        runs.LOST,
        Verdict(f"c{runs.HOSTILE_TEXT}", UNKNOWN, f"w{runs.HOSTILE_TEXT}", {runs.HOSTILE_TEXT: runs.HOSTILE_TEXT}),
    ),
)


def page(folder: Path, *outcomes: Outcome) -> str:
    runs.save(folder, outcomes)
    return (folder / "index.html").read_text(encoding="utf-8")


def parsed(text: str) -> lxml.html.HtmlElement:
    """Parse the page, after verifying that it is well-formed XML apart from void elements."""
    body = re.sub(r"<(meta|br)([^>]*)>", r"<\1\2/>", text.removeprefix("<!DOCTYPE html>\n"))
    etree.fromstring(body.encode())
    return lxml.html.fromstring(text)


@pytest.fixture(scope="module")
def hostile(tmp_path_factory: pytest.TempPathFactory) -> str:
    folder = tmp_path_factory.mktemp("report")
    return page(folder, runs.outcome(KILL, folder), runs.outcome(BAD, folder))


def test_page_is_well_formed_and_has_every_scenario(hostile: str) -> None:
    tree = parsed(hostile)
    assert [heading.text for heading in tree.findall(".//section/header/h2")] == [KILL.name, BAD.name]
    targets = {str(each.get("id")) for each in tree.iter() if each.get("id")}
    links = [str(link.get("href")) for link in tree.iter("a")]
    assert {link[1:] for link in links if link.startswith("#")} <= targets
    assert len(tree.findall(".//section//figure")) == 2


def test_recorded_text_is_escaped(hostile: str) -> None:
    tree = parsed(hostile)
    assert list(tree.iter("script")) == []
    assert "<script" not in hostile
    text = "&lt;script&gt;alert(&#39;&amp;&#34;&#39;)&lt;/script&gt;\ufffd[31m\ufffd"
    # Description, injection message, run error, events, offending operation, tooltip, checker name and message.
    for before in ("About ", "Seen ", "error ", ": ", "failed ", "ok (", "\u00d7 ", "<td>c", "<td>w"):
        assert f"{before}{text}" in hostile


def test_page_is_self_contained(hostile: str) -> None:
    tree = parsed(hostile)
    for element in tree.iter():
        for name, value in element.attrib.items():
            if name in ("src", "href", "xlink:href", "srcset", "data", "action"):
                assert not re.match(r"(?i)\s*([a-z]+:|//)", value), (element.tag, name, value)
    assert "@import" not in hostile
    assert 'system-ui, "Segoe UI"' in tree.findtext("head/style"), "the CSS is inlined without escaping"
    assert set(re.findall(r"url\(([^)]*)\)", hostile)) <= {"#hatch", "#offline"}
    assert not {"link", "iframe", "img", "object"} & {element.tag for element in tree.iter()}


def test_offending_operations_are_in_a_collapsed_list(hostile: str) -> None:
    (section,) = (each for each in parsed(hostile).iter("section") if each.findtext("header/h2") == BAD.name)
    folded = [block for block in section.iter("details") if "queue-quorum" in (block.findtext("summary") or "")]
    assert [len(block.findall("ol/li")) for block in folded] == [2]
    assert "12 acknowledged messages lost" in section.text_content()


def test_single_scenario_is_named_in_the_title(tmp_path: Path) -> None:
    tree = parsed(page(tmp_path, runs.outcome(KILL, tmp_path)))
    assert tree.findtext(".//title") == f"Chaos report: {KILL.name}, 2026-11-22 16:20:00 UTC"
    assert len(tree.findall(".//section")) == 1
    assert "kill-galera is valid, as expected." in tree.text_content()


@pytest.mark.slow
def test_thirty_scenarios_stay_small(tmp_path: Path) -> None:
    text = page(tmp_path, *runs.thirty(tmp_path, rate=4.0))
    assert len(parsed(text).findall(".//section")) == 30
    assert len(text) < 5_000_000


def test_missing_history_only_omits_the_timeline(tmp_path: Path) -> None:
    page(tmp_path, runs.outcome(KILL, tmp_path))
    (tmp_path / KILL.name / "history.jsonl").unlink()
    write.rebuild(tmp_path)
    text = (tmp_path / "index.html").read_text(encoding="utf-8")
    assert "No timeline: history.jsonl is missing." in text
    assert "Availability and latency" in text


def test_run_aborted_before_the_load_has_a_page(tmp_path: Path) -> None:
    outcome = runs.outcome(KILL, tmp_path)
    empty = History({"type": "run", "workloads": ["sql-set"], "wall": 0.0}, (), (Mark("end", 0.5, 0.5),))
    runs.dump(empty, outcome.folder / "history.jsonl")
    aborted = replace(outcome, history=empty, verdicts=(), error="warm-up failed")
    text = page(tmp_path, aborted)
    parsed(text)
    assert "No timeline: the run recorded no operations." in text
    assert "? unknown" in text


def test_lab_rebuild_is_mentioned_in_the_following_scenario(tmp_path: Path) -> None:
    first = runs.outcome(KILL, tmp_path)
    second = runs.outcome(POWER, tmp_path)
    tree = parsed(
        page(tmp_path, first, replace(second, lab_rebuilt_reason="after kill-galera: galera data: a table differs"))
    )
    text = [section.text_content() for section in tree.iter("section")]
    assert "rebuilt" not in text[0]
    assert "The lab was rebuilt before this scenario: after kill-galera: galera data: a table differs" in text[1]


# -- timeline ----------------------------------------------------------------------------------------------


def test_the_axis_counts_from_the_fault_and_leaves_the_warm_up_out(tmp_path: Path) -> None:
    history = runs.history(POWER)
    axis = axis_for(history, 100.0, 1100.0)
    assert axis is not None
    assert axis.zero == 7.2
    assert axis.start == min(each.began for each in history.ops)
    assert axis.x(axis.start) == 100.0
    assert axis.x(axis.end) == 1100.0
    assert axis.x(-5.0) == 100.0
    labels = [label for _, label in axis.ticks()]
    assert "0" in labels
    assert labels == sorted(labels, key=float)
    late = Axis(start=0.0, end=4000.0, zero=0.0, left=0.0, right=100.0)
    assert len(list(late.ticks())) < 4
    longer = History(
        history.header, history.ops, tuple(replace(m, t=m.t + 40) if m.name == "fault" else m for m in history.marks)
    )
    shown = axis_for(longer, 0.0, 1.0)
    assert shown is not None
    assert shown.start == pytest.approx(27.2)


def test_timeline_has_a_lane_per_workload_and_a_track_per_node(tmp_path: Path) -> None:
    (tree,) = parsed(page(tmp_path, runs.outcome(POWER, tmp_path))).find(".//section").find_class("timeline")
    names = [text.text for text in tree.iter("text") if text.get("class") == "name"]
    assert names == [*runs.LOADS, *runs.NODES]
    phases = " ".join(text.text or "" for text in tree.iter("text") if text.get("class") == "phase")
    assert phases == "fault \u00b7 injected 0.11 s healing 6.00 s \u00b7 healed 6.20 s recovered 48.7 s"
    assert any("Lost connection" in (title.text or "") for title in tree.iter("title"))
    (ok, *_) = (path for path in tree.iter("path") if path.get("class") == "ok")
    assert "nan" not in (ok.get("d") or "")


def test_an_unknown_kind_of_event_is_drawn_too() -> None:
    drawn, height = track(
        "n1",
        [ClusterEvent(1.0, "novelty", "n1", "something new")],
        Axis(start=0, end=10, zero=0, left=0, right=100),
        0.0,
    )
    assert "+1.00 s novelty: something new" in [shape.tooltip for shape in drawn]
    assert height > 0


def test_node_is_offline_until_it_rejoins() -> None:
    lost, joined = (
        ClusterEvent(t, kind, "n2", "") for t, kind in ((2.0, "membership-lost"), (5.0, "membership-joined"))
    )
    assert list(offline_periods([lost, joined], 9.0)) == [(2.0, 5.0)]
    assert list(offline_periods([lost, replace(lost, t=3.0)], 9.0)) == [(2.0, 9.0)]
    assert list(offline_periods([joined], 9.0)) == []


def test_characters_forbidden_in_html_are_replaced(tmp_path: Path) -> None:
    outcome = runs.outcome(replace(KILL, run_error="\ud800\x85\x1b"), tmp_path)
    assert ">\ufffd\ufffd\ufffd<" in page(tmp_path, outcome)


def test_coordinates_have_at_most_one_decimal() -> None:
    assert [svg.num(value) for value in (0.0, -0.01, 1.04, 1.26)] == ["0", "0", "1", "1.3"]
