"""``quorate chaos`` refuses what it cannot do in one sentence, before anything is touched."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

from quorate.cli import chaos
from quorate.cli.main import quorate_command
from quorate.lab import faults, paths, workloads
from quorate.lab.chaos import scenarios, suite
from quorate.lab.chaos.runner import Outcome
from quorate.lab.chaos.scenario import Scenario
from quorate.lab.cluster import state
from quorate.lab.report import header, write
from quorate.lab.report.model import Report, read_report
from quorate.lib.errors import Failed, Problem
from tests.support import chaos_runs as runs


def refusal(*arguments: str) -> str:
    result = CliRunner().invoke(quorate_command, ["chaos", *arguments])
    assert isinstance(result.exception, Problem), result.output
    assert result.exception.exit_code == 2
    return str(result.exception)


def test_the_list_names_everything() -> None:
    result = CliRunner().invoke(quorate_command, ["chaos", "list"], terminal_width=200)
    assert result.exit_code == 0
    words = set(result.output.split())
    assert {each.name for each in scenarios.SCENARIOS} <= words
    assert {each.name for each in faults.FAULTS} <= words
    assert {kind().name for kind in workloads.WORKLOADS} <= words


def test_an_unknown_scenario() -> None:
    assert "'kill-everything'" in refusal("run", "kill-everything")


def test_a_report_is_not_written_over_anything(tmp_path: Path) -> None:
    (tmp_path / "kept").write_text("kept")
    assert str(tmp_path) in refusal("run", "kill-keystone", "--report", str(tmp_path))
    assert str(tmp_path / "kept") in refusal("run", "kill-keystone", "--report", str(tmp_path / "kept"))
    assert [path.name for path in tmp_path.iterdir()] == ["kept"]


def test_a_folder_without_a_report(tmp_path: Path) -> None:
    assert str(tmp_path) in refusal("report", str(tmp_path))
    assert str(tmp_path) in refusal("report", str(tmp_path), "--markdown")
    assert str(tmp_path) in refusal("compare", str(tmp_path), str(tmp_path))


@pytest.mark.parametrize("ending", [None, Failed("the lab is gone"), KeyboardInterrupt()])
def test_the_page_is_written_once_however_the_run_ends(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, ending: BaseException | None
) -> None:
    folder = tmp_path / "out"
    plans = [replace(runs.KILL, name=name, rate=2.0) for name in ("kill-galera", "kill-keystone")]
    pages: list[int] = []

    def fake(wanted: list[Scenario], lab: object, into: Path, **_: object) -> Iterator[Outcome]:
        for number, plan in enumerate(plans, 1):
            yield runs.outcome(plan, into)
            assert [one.name for one in read_report(into).entries] == [each.name for each in plans[:number]]
            assert pages == []
        if ending:
            raise ending

    def rebuild(into: Path) -> Report:
        pages.append(len(read_report(into).entries))
        return rebuilt(into)

    rebuilt = write.rebuild
    monkeypatch.setattr(write, "rebuild", rebuild)
    monkeypatch.setattr(suite, "run_all", fake)
    monkeypatch.setattr(suite, "skipped", lambda scenarios, lab: {})
    monkeypatch.setattr(chaos, "_lab", lambda *_: object())
    monkeypatch.setattr(header, "header", lambda lab, outcomes: runs.HEADER)
    result = CliRunner().invoke(
        quorate_command,
        ["chaos", "run", *(plan.name for plan in plans), "--report", str(folder)],
        standalone_mode=False,
    )
    if ending is None:
        assert (result.exception, result.return_value) == (None, 0), result.output
    elif isinstance(ending, Failed):
        assert result.exception is ending
    else:
        assert isinstance(result.exception, KeyboardInterrupt | click.Abort | SystemExit)
    assert pages == [2]
    assert (folder / "index.html").exists()


@pytest.mark.parametrize(
    ("options", "release", "source"),
    [
        ([], 13, "kept"),
        (["--release", "12"], 12, "kept"),
        (["--db", "ndb"], 13, str(paths.NDB_TOPOLOGY)),
        (["--topology", "mine.yaml"], 13, "mine.yaml"),
        (["--name", "another"], 12, str(paths.DEFAULT_TOPOLOGY)),
    ],
)
def test_a_lab_that_is_there_is_used_as_it_is_unless_told_otherwise(
    options: list[str], release: int, source: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("QUORATE_STATE", str(tmp_path / "state"))
    state.write("mine", state.Record(13))
    state.save_topology("mine", "nodes: []")
    asked: list[tuple[str, int]] = []

    def bring_up(name: str, source: Path, subnet: str | None, release: int, progress: object) -> None:
        asked.append(("kept" if source == state.topology_file("mine") else str(source), release))
        raise Failed("far enough")

    monkeypatch.setattr(chaos, "_lab", bring_up)
    arguments = ["chaos", "run", "kill-keystone", "--report", str(tmp_path / "out"), "--name", "mine", *options]
    CliRunner().invoke(quorate_command, arguments)
    assert asked == [(source, release)]


def test_groups_are_scenarios_and_each_is_run_once() -> None:
    chosen = [scenario.name for scenario in scenarios.select(["subset", scenarios.SUBSET[0]])]
    assert chosen == list(scenarios.SUBSET)
    assert [scenario.name for scenario in scenarios.select(["all"])] == [each.name for each in scenarios.SCENARIOS]


def test_the_estimate_counts_what_is_held() -> None:
    short, long = scenarios.find("kill-keystone"), scenarios.find("hang-keystone")
    assert suite.estimate([short, long]) == pytest.approx(2 * suite.estimate([short]) + long.hold)


def test_the_estimate_counts_a_node_s_boot() -> None:
    service, node = scenarios.find("kill-keystone"), scenarios.find("reset")
    assert suite.estimate([node]) - suite.estimate([service]) == suite.NODE_BACK - suite.SERVICE_BACK
