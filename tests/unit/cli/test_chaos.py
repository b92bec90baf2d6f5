"""The ``quorate chaos`` commands: input validation, lab selection and report writing."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

from quorate.cli import chaos_lab
from quorate.cli.main import quorate_command
from quorate.lab import faults, paths, workloads
from quorate.lab.chaos import runner, scenarios, suite
from quorate.lab.chaos.runner import Outcome
from quorate.lab.chaos.scenario import Scenario
from quorate.lab.docker import state
from quorate.lab.report import header, write
from quorate.lab.report.model import Report, read_report
from quorate.lib.errors import Failed, Problem
from tests.support import chaos_runs as runs
from tests.support.lab.fake_cluster import fake_cluster
from tests.support.remote import FakeRemote


def usage_error(*arguments: str) -> str:
    result = CliRunner().invoke(quorate_command, ["chaos", *arguments])
    assert isinstance(result.exception, Problem), result.output
    assert result.exception.exit_code == 2
    return str(result.exception)


def test_list_shows_all_scenarios_faults_and_workloads() -> None:
    result = CliRunner().invoke(quorate_command, ["chaos", "list"], terminal_width=200)
    assert result.exit_code == 0
    tokens = set(result.output.split())
    assert {each.name for each in scenarios.SCENARIOS} <= tokens
    assert {each.name for each in faults.FAULTS} <= tokens
    assert {kind().name for kind in workloads.WORKLOADS} <= tokens


def test_list_shows_the_scenarios_of_a_group() -> None:
    result = CliRunner().invoke(quorate_command, ["chaos", "list", "damaged-files"], terminal_width=200)
    assert "zero-rabbitmq-wal" in result.output.split()


def test_unknown_scenario_is_rejected() -> None:
    assert "'kill-everything'" in usage_error("run", "kill-everything")


def test_list_shows_the_effects_and_how_to_join_them() -> None:
    output = CliRunner().invoke(quorate_command, ["chaos", "list", "effects"]).output
    assert {"starve-node-5pct", "limit-ports", "-on-writer", "-3s-every-6s"} <= set(output.split())


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["starve-node-500pct"], "must be from 0.1pct to 100pct"),
        (["smoke", "--peer", "keepalived", "--topology", str(paths.DEFAULT_TOPOLOGY)], "needs virtual IPs"),
    ],
)
def test_a_wrong_request_creates_no_report_directory(arguments: list[str], message: str, tmp_path: Path) -> None:
    assert message in usage_error("run", *arguments, "--report", str(tmp_path / "out"))
    assert not (tmp_path / "out").exists()


@pytest.mark.parametrize(
    ("arguments", "message"),
    [(["smoke", "--count", "3"], "--count applies only to"), (["random-single", "--host", "n1"], "only in the lab")],
)
def test_a_series_and_its_count_are_refused_where_they_do_not_apply(arguments: list[str], message: str) -> None:
    result = CliRunner().invoke(quorate_command, ["chaos", "run", *arguments], standalone_mode=False)
    assert isinstance(result.exception, click.UsageError)
    assert message in result.exception.message


def test_report_directory_must_be_empty(tmp_path: Path) -> None:
    (tmp_path / "kept").write_text("kept")
    assert str(tmp_path) in usage_error("run", "kill-keystone", "--report", str(tmp_path))
    assert str(tmp_path / "kept") in usage_error("run", "kill-keystone", "--report", str(tmp_path / "kept"))
    assert [path.name for path in tmp_path.iterdir()] == ["kept"]


def test_directory_without_a_report_is_rejected(tmp_path: Path) -> None:
    assert str(tmp_path) in usage_error("report", str(tmp_path))
    assert str(tmp_path) in usage_error("report", str(tmp_path), "--markdown")
    assert str(tmp_path) in usage_error("compare", str(tmp_path), str(tmp_path))


@pytest.mark.parametrize("ending", [None, Failed("the lab is gone"), KeyboardInterrupt()])
def test_the_page_is_written_once_however_the_run_ends(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, ending: BaseException | None
) -> None:
    folder = tmp_path / "out"
    plans = [replace(runs.KILL, name=name, rate=2.0) for name in ("kill-galera", "kill-keystone")]
    pages: list[int] = []

    def fake(selected: list[Scenario], lab: object, into: Path, restorer: object, **_: object) -> Iterator[Outcome]:
        for number, plan in enumerate(plans, 1):
            yield runs.outcome(plan, into)
            assert [entry.name for entry in read_report(into).entries] == [each.name for each in plans[:number]]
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
    monkeypatch.setattr(chaos_lab, "bring_up", lambda *_, **__: fake_cluster(FakeRemote()))
    monkeypatch.setattr(header, "header", lambda lab, outcomes: runs.HEADER)
    result = CliRunner().invoke(
        quorate_command,
        ["chaos", "run", *(plan.name for plan in plans), "--report", str(folder)],
        standalone_mode=False,
    )
    if ending is None:
        assert result.exception is None, result.output
        assert result.return_value == 0, result.output
        assert result.output.splitlines()[-1] == f"Report: {folder / 'index.html'}"
    elif isinstance(ending, Failed):
        assert result.exception is ending
    else:
        assert isinstance(result.exception, KeyboardInterrupt | click.Abort | SystemExit)
    assert pages == [2]
    assert (folder / "index.html").exists()


def test_a_known_failure_fails_the_command_and_limits_reach_the_scenario(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    limits = []

    def fake(selected: list[Scenario], lab: object, into: Path, restorer: object, **_: object) -> Iterator[Outcome]:
        limits.extend((scenario.max_failover, scenario.deadline) for scenario in selected)
        yield runs.judged(replace(runs.SICK, name="hang-galera"), into)

    monkeypatch.setattr(runner, "KNOWN_FAILURES", {"hang-galera": "Every third request fails."})
    monkeypatch.setattr(suite, "run_all", fake)
    monkeypatch.setattr(chaos_lab, "bring_up", lambda *_, **__: fake_cluster(FakeRemote()))
    monkeypatch.setattr(header, "header", lambda lab, outcomes: runs.HEADER)
    options = ["--report", str(tmp_path / "out"), "--max-failover", "12", "--deadline", "3"]
    result = CliRunner().invoke(quorate_command, ["chaos", "run", "hang-galera", *options], standalone_mode=False)
    assert result.exception is None, result.output
    assert result.return_value == 1
    assert limits == [(12, 3)]
    assert "hang-galera is a known failure." in result.output
    assert "The cluster did not pass." in result.output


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
def test_existing_lab_settings_are_reused_unless_overridden(
    options: list[str], release: int, source: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("QUORATE_STATE", str(tmp_path / "state"))
    state.write("mine", state.CreationRecord(13))
    state.save_topology("mine", paths.DEFAULT_TOPOLOGY.read_text())
    (tmp_path / "mine.yaml").write_text(paths.DEFAULT_TOPOLOGY.read_text())
    monkeypatch.chdir(tmp_path)
    calls: list[tuple[str, int]] = []

    def bring_up(name: str, source: Path, subnet: str | None, release: int, progress: object) -> None:
        calls.append(("kept" if source == state.topology_file("mine") else str(source), release))
        raise Failed("far enough")

    monkeypatch.setattr(chaos_lab, "bring_up", bring_up)
    arguments = ["chaos", "run", "kill-keystone", "--report", str(tmp_path / "out"), "--name", "mine", *options]
    CliRunner().invoke(quorate_command, arguments)
    assert calls == [(source, release)]


def test_groups_expand_without_duplicates() -> None:
    chosen = [scenario.name for scenario in scenarios.select(["subset", scenarios.SUBSET[0]])]
    assert chosen == list(scenarios.SUBSET)
    assert [scenario.name for scenario in scenarios.select(["all"])] == [each.name for each in scenarios.SCENARIOS]


def test_estimate_includes_the_hold_time() -> None:
    short = scenarios.find("kill-keystone")
    long = scenarios.find("hang-keystone")
    assert suite.estimate([short, long]) == pytest.approx(2 * suite.estimate([short]) + long.hold)


def test_estimate_includes_node_boot_time() -> None:
    service = scenarios.find("kill-keystone")
    node = scenarios.find("reset")
    assert suite.estimate([node]) - suite.estimate([service]) == suite.NODE_RECOVERY - suite.SERVICE_RECOVERY


@pytest.mark.parametrize("name", ["smoke-power-off", "power-off", "partition-isolate"])
def test_estimate_includes_node_boot_time_whatever_the_workloads(name: str) -> None:
    (node,) = (replace(each, workloads=("sql-set",)) for each in scenarios.select([name]))
    service = replace(node, fault=scenarios.find("kill-keystone").fault)
    assert suite.estimate([node]) - suite.estimate([service]) == suite.NODE_RECOVERY - suite.SERVICE_RECOVERY


def test_estimate_of_a_rolling_restart_counts_every_node() -> None:
    runs = [scenarios.find("rolling-restart")]
    assert suite.estimate(runs, nodes=5) - suite.estimate(runs, nodes=3) == 2 * suite.NODE_RECOVERY


@pytest.mark.parametrize(("group", "measured_minutes"), [("smoke", 8), ("drill", 14), ("cloud", 33)])
def test_estimate_matches_a_run_on_two_cores(group: str, measured_minutes: int) -> None:
    runs = [each for each in scenarios.select([group]) if "ndb" not in each.name]
    # The measured run did not have this scenario.
    runs = [run for run in runs if run.name != "servers-hung-node"]
    assert suite.estimate(runs) / 60 == pytest.approx(measured_minutes, rel=0.15)
