"""The Markdown report."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest
from click.testing import CliRunner

from quorate.cli.main import quorate_command
from quorate.lab.checkers.base import INVALID, UNKNOWN, Verdict
from quorate.lab.report import write
from quorate.lab.report.markdown import markdown
from quorate.lab.report.model import Entry, Report, read_report
from tests.support import chaos_runs as runs

KILL = replace(runs.KILL, rate=5.0)
POWER = replace(runs.POWER, rate=5.0)


def build_entry(folder: Path, plan: runs.Plan) -> Entry:
    return write.build_entry(runs.outcome(plan, folder), folder)


def rows(text: str) -> list[list[str]]:
    return [line.strip("| ").split(" | ") for line in text.splitlines() if line.startswith("|")]


def test_a_row_for_each_scenario(tmp_path: Path) -> None:
    kill = build_entry(tmp_path, KILL)
    power = replace(build_entry(tmp_path, POWER), rebooted=("n2",))
    lost = replace(kill, name="lost", value=INVALID, verdicts=(runs.LOST,), all_recovered_s=None)
    head, rule, *table = rows(markdown(Report(runs.HEADER, (kill, power, lost))))
    assert head == [
        "scenario",
        "verdict",
        "failover time",
        "limit",
        "return time",
        "bad / requests",
        "all recovered (s)",
        "lost / duplicated",
        "rebooted",
    ]
    assert rule == ["---", "---", *["--:"] * 7]
    bad = sum(load.bad for load in power.workloads)
    requests = sum(load.judged for load in power.workloads)
    assert bad > 0
    assert table[1] == [
        "power-off",
        "valid",
        f"{power.failover_time:.1f} s (queue-quorum)",
        "\u2013",
        f"{power.return_time:.1f} s",
        f"{bad:,} / {requests:,}",
        "48.7",
        "0 / 1",
        "1",
    ]
    assert [row[0] for row in table] == ["kill-galera", "power-off", "lost"]
    assert table[2][1] == "**invalid** (valid was expected)"
    assert table[2][6:] == ["\u2013", "12 / 4", "\u2013"]


def test_header_describes_the_environment_on_one_line() -> None:
    first = markdown(Report(runs.HEADER, ())).splitlines()[0]
    for text in (
        "date 2026-11-22 16:20:00 UTC",
        "code quorate 0.1.0 (4ad4261fe012)",
        "topology quorate",
        "seed 7",
        "2 cores",
        "23.5 GiB",
        "kernel 6.1.0-41-cloud-amd64",
        "pacemaker 2.1.5-1+deb12u1",
        # Unescaped tildes would render as strikethrough.
        "nova 2:26.2.2-1\\~deb12u3",
    ):
        assert text in first
    assert "seed \u2013" in markdown(Report(replace(runs.HEADER, seed=None), ()))


def test_a_run_without_clients_has_a_row(tmp_path: Path) -> None:
    no_clients = replace(
        build_entry(tmp_path, KILL),
        workloads=(),
        all_recovered_s=None,
        verdicts=(Verdict("x", UNKNOWN, ""),),
        value=UNKNOWN,
    )
    (*_, row) = rows(markdown(Report(runs.HEADER, (no_clients,))))
    assert row[2:] == [*["\u2013"] * 5, "\u2013 / \u2013", "\u2013"]


def test_recorded_text_is_escaped(tmp_path: Path) -> None:
    hostile = replace(build_entry(tmp_path, KILL), name=f"a|b\n{runs.HOSTILE_TEXT}*")
    text = markdown(Report(runs.HEADER, (hostile,)))
    assert len(text.splitlines()) == 5
    assert "\n| a\\|b \\<script\\>alert('\\&\"')\\</script\\> \\[31m \\* | valid |" in text


def test_lab_rebuild_is_mentioned(tmp_path: Path) -> None:
    kill = build_entry(tmp_path, KILL)
    power = build_entry(tmp_path, POWER)
    assert "rebuilt" not in markdown(Report(runs.HEADER, (kill, power)))
    rebuilt = replace(power, lab_rebuilt_reason="after kill-galera: galera data: table a differs")
    assert markdown(Report(runs.HEADER, (kill, rebuilt))).endswith("\n\nThe lab was rebuilt before power-off.\n")


# -- the command -------------------------------------------------------------------------------------------


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    runs.save(tmp_path / "out", [runs.outcome(plan, tmp_path / "out") for plan in (KILL, POWER)])
    (tmp_path / "out" / write.PAGE).unlink()
    return tmp_path / "out"


def test_report_command_writes_to_stdout_or_a_file(folder: Path, tmp_path: Path) -> None:
    def report(*arguments: str) -> str:
        result = CliRunner().invoke(quorate_command, ["chaos", "report", *arguments], standalone_mode=False)
        assert result.exception is None, result.output
        return result.output

    expected = markdown(read_report(folder))
    assert report(str(folder), "--markdown", "-") == expected
    assert report(str(folder), "--markdown").strip() == str(folder / "report.md")
    assert report(str(folder), "--markdown", str(tmp_path / "docs" / "run.md")).strip() == str(tmp_path / "docs/run.md")
    for path in (folder / "report.md", tmp_path / "docs" / "run.md"):
        assert path.read_text(encoding="utf-8") == expected
    assert not (folder / write.PAGE).exists(), "only what was asked for"
    assert report(str(folder)).strip() == str(folder / write.PAGE)
    assert (folder / write.PAGE).exists()
