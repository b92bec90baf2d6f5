"""Writing, reading and validating a report directory."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from quorate.lab.checkers.base import INVALID, UNKNOWN, VALID, Verdict
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.history import FAULT, INFO, OK, History, Mark, Op
from quorate.lab.report import formatting, header, metrics, model, write
from quorate.lab.report.model import Machine, Report, read_report, write_report
from quorate.lib.cluster.remote import Unreachable
from quorate.lib.errors import Failed, Problem, Unavailable
from tests.support import chaos_runs as runs
from tests.support.lab.fake_cluster import fake_cluster
from tests.support.remote import FakeRemote

KILL = replace(runs.KILL, rate=5.0)
POWER = replace(runs.POWER, rate=5.0)


def report(folder: Path) -> Report:
    return runs.save(folder, [runs.outcome(KILL, folder), runs.outcome(POWER, folder)])


def test_report_round_trip(tmp_path: Path) -> None:
    result = report(tmp_path)
    assert read_report(tmp_path) == result


def test_output_is_deterministic_and_the_page_can_be_rebuilt(tmp_path: Path) -> None:
    report(tmp_path / "a")
    report(tmp_path / "b")
    for name in ("report.json", "index.html"):
        assert (tmp_path / "a" / name).read_bytes() == (tmp_path / "b" / name).read_bytes()
    page = (tmp_path / "a" / "index.html").read_bytes()
    (tmp_path / "a" / "index.html").unlink()
    write.rebuild(tmp_path / "a")
    assert (tmp_path / "a" / "index.html").read_bytes() == page


def test_entry_has_the_metrics_of_the_checkers(tmp_path: Path) -> None:
    entry = report(tmp_path).entries[1]
    assert entry.name == "power-off"
    assert entry.folder == "power-off"
    assert entry.value == VALID
    assert entry.expected is True
    assert entry.detected_s == 3.6
    assert entry.first_recovered_s == 13.9
    assert entry.all_recovered_s == 48.7
    assert entry.injected == "power: n2 is off"
    assert entry.lost == 0
    assert entry.duplicated == 1
    workloads = {load.workload: load for load in entry.workloads}
    assert tuple(workloads) == tuple(runs.LOADS)
    assert workloads["dashboard"].errors == 0
    assert workloads["queue-quorum"].failover_time == pytest.approx(7.4, abs=0.6)
    assert len(entry.events) == len(runs.POWER.events)


def test_unchecked_losses_are_none_rather_than_zero(tmp_path: Path) -> None:
    plan = replace(KILL, verdicts=(Verdict("recovery", UNKNOWN, "who knows"),))
    entry = write.build_entry(runs.outcome(plan, tmp_path), tmp_path)
    assert entry.lost is None
    assert entry.duplicated is None
    assert entry.value == UNKNOWN


def test_a_scenario_outside_of_the_folder_is_refused(tmp_path: Path) -> None:
    outcome = runs.outcome(KILL, tmp_path / "elsewhere")
    with pytest.raises(Problem, match="must be inside the report directory"):
        write.build_entry(outcome, tmp_path / "here")


def test_metrics_of_non_json_types_are_converted(tmp_path: Path) -> None:
    verdict = Verdict(
        "odd", VALID, "fine", {"nodes": {"n2", "n1"}, "mean": float("nan"), "path": Path("x"), "by": {1: 2}}
    )
    result = Report(
        runs.HEADER, (write.build_entry(runs.outcome(replace(KILL, verdicts=(verdict,)), tmp_path), tmp_path),)
    )
    write_report(tmp_path, result)
    (entry,) = read_report(tmp_path).entries
    assert entry.verdicts[0].metrics == {"nodes": ["n1", "n2"], "mean": "nan", "path": "x", "by": {"1": 2}}


def test_a_folder_that_cannot_be_written_is_named(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    with pytest.raises(Failed, match=r"file/report\.json: cannot be written: "):
        write_report(tmp_path / "file", Report(runs.HEADER, ()))


# -- malformed input ---------------------------------------------------------------------------------------


def read_error(folder: Path, text: str | bytes) -> str:
    (folder / "report.json").write_bytes(text if isinstance(text, bytes) else text.encode())
    with pytest.raises(Problem) as caught:
        read_report(folder)
    message = str(caught.value)
    assert "\n" not in message
    assert str(folder) in message
    return message.replace(f"{folder}/", "")


def test_a_folder_without_a_report(tmp_path: Path) -> None:
    with pytest.raises(Problem, match=r"nowhere: not a report directory: report\.json is missing"):
        read_report(tmp_path / "nowhere")
    (tmp_path / "report.json").mkdir()
    with pytest.raises(Problem, match="cannot be read"):
        read_report(tmp_path)


def test_broken_json(tmp_path: Path) -> None:
    assert read_error(tmp_path, '{\n"format": 1,\n') == (
        "report.json:3: not JSON: Expecting property name enclosed in double quotes"
    )
    assert read_error(tmp_path, b"\xff\xfe") == "report.json: invalid chaos report: not UTF-8 text"
    assert read_error(tmp_path, "[" * 100_000).startswith("report.json: invalid chaos report: ")
    assert read_error(tmp_path, "[]") == "report.json: Expected `object`, got `array`"


def test_a_newer_format(tmp_path: Path) -> None:
    message = read_error(tmp_path, '{"format": 3, "anything": "else"}')
    assert message == "report.json: format 3 is newer than this version of quorate, which reads up to 2"


def test_a_malformed_report_of_format_1(tmp_path: Path) -> None:
    message = read_error(tmp_path, '{"format": 1, "entries": [{"verdicts": 1, "loads": [7]}]}')
    assert message.endswith("- at `$.entries[0].verdicts`")


@pytest.mark.parametrize(
    ("path", "value", "message", "location"),
    [
        (("format",), "1", "Expected `int`", "format"),
        (("header",), None, "Expected `object`", "header"),
        (("header", "machine", "cores"), True, "Expected `int`", "header.machine.cores"),
        (("entries",), {}, "Expected `array`", "entries"),
        (("entries", 1, "value"), "fine", "A verdict must be valid, invalid or unknown, got 'fine'", "entries[1]"),
        (("entries", 0, "marks", "fault"), "x", "Expected `float`", "entries[0].marks[...]"),
        (("entries", 0, "all_recovered_s"), float("inf"), "Expected `float", "entries[0].all_recovered_s"),
        (("entries", 0, "workloads", 2, "bad"), [], "Expected `int`", "entries[0].workloads[2].bad"),
        (("entries", 0, "workloads", 2, "during", "p95"), "", "Expected `float", "entries[0].workloads[2].during.p95"),
        (("entries", 0, "verdicts", 0, "offending"), [1], "Expected `str`", "entries[0].verdicts[0].offending[0]"),
        (("entries", 0, "folder"), "../..", "`folder` must be inside the report directory", "entries[0]"),
        (("entries", 0, "folder"), "/etc", "`folder` must be inside the report directory", "entries[0]"),
    ],
)
def test_invalid_value_is_reported_with_its_json_path(
    tmp_path: Path, path: tuple[str | int, ...], value: object, message: str, location: str
) -> None:
    report(tmp_path)
    document = json.loads((tmp_path / "report.json").read_text())
    parent: Any = document
    for key in path[:-1]:
        parent = parent[key]
    parent[path[-1]] = value
    error = read_error(tmp_path, json.dumps(document))
    assert error.startswith(f"report.json: {message}")
    assert error.endswith(f" - at `$.{location}`")


def test_a_key_that_is_missing_is_named(tmp_path: Path) -> None:
    report(tmp_path)
    document = json.loads((tmp_path / "report.json").read_text())
    del document["entries"][1]["seed"]
    assert (
        read_error(tmp_path, json.dumps(document))
        == "report.json: Object missing required field `seed` - at `$.entries[1]`"
    )


# -- metrics -----------------------------------------------------------------------------------------------


def op(index: int, began: float, ended: float, outcome: str = OK) -> Op:
    return Op(
        index=index, workload="sql-set", worker=1, f="insert", value=index, began=began, ended=ended, outcome=outcome
    )


def test_errors_before_the_fault_are_counted_separately() -> None:
    ops = [op(n, n / 10, n / 10 + 0.01, INFO if n == 3 else OK) for n in range(30)]
    ops.append(op(30, 3.05, 3.9, INFO))
    load = metrics.workload_stats(History({}, tuple(ops), (Mark(FAULT, 3.0, 3.0),)), "sql-set")
    assert load.requests == 31
    assert load.failed_before_fault == 1
    assert load.failed == 0
    assert load.unknown == 1
    assert load.errors == 1
    assert load.before.ok == 29
    assert load.during.ok == 0
    assert load.judged == 1
    assert load.bad == 1
    assert load.failover_s is None


def test_empty_history_has_empty_metrics() -> None:
    nothing = History({"workloads": ["sql-set"]}, (), ())
    assert metrics.workload_stats(nothing, "sql-set").requests == 0
    assert metrics.recovery(nothing) == (None, None, None)
    assert metrics.marks(nothing) == {}
    assert metrics.cluster_events(nothing) == ()


def test_number_formatting() -> None:
    message = [formatting.seconds(value) for value in (None, 0.0, 0.004, 0.41, 9.999, 12.34, 287.3)]
    assert message == ["\u2013", "0 s", "0 s", "0.41 s", "10.00 s", "12.3 s", "287 s"]
    message = [formatting.latency(value) for value in (None, 0.0034, 0.24, 1.2)]
    assert message == ["\u2013", "3.4 ms", "240 ms", "1.20 s"]
    assert [formatting.listed(list("abc"[:n])) for n in range(4)] == ["", "a", "a and b", "a, b and c"]
    assert formatting.metrics({"lost": 0, "rate": 19.98765, "by": {"n1": 3}, "nodes": ["n1", "n2"], "none": None}) == (
        "lost 0 \u00b7 rate 19.99 \u00b7 by n1 3 \u00b7 nodes n1, n2 \u00b7 none \u2013"
    )


# -- the header --------------------------------------------------------------------------------------------

CIB = """<cib><configuration><resources>
<primitive id="power" class="stonith" type="fence_quorate_lab"/>
<clone id="galera-clone"><primitive id="galera" class="ocf" provider="heartbeat" type="galera"/></clone>
<group id="g"><clone id="x-clone"><primitive id="x" class="systemd" type="apache2"/></clone></group>
</resources></configuration></cib>"""


def test_the_agents_are_those_of_the_clones(tmp_path: Path) -> None:
    cib = tmp_path / "cib-before.xml"
    assert header.agents(cib) == {}
    cib.write_text(CIB[:90])
    assert header.agents(cib) == {}
    cib.write_text(CIB)
    assert header.agents(cib) == {"galera": "ocf:heartbeat:galera", "x": "systemd:apache2"}


def test_outside_of_a_checkout_there_is_no_commit(tmp_path: Path) -> None:
    assert header.commit(tmp_path) == ""


def unreachable() -> ClusterUnderTest:
    """Return a cluster whose container engine is down."""
    machines = Mock(version=Mock(side_effect=Unavailable("gone")))
    return fake_cluster(FakeRemote(default=Unreachable("gone")), machines=machines)


def test_header_tolerates_an_unreachable_lab(tmp_path: Path) -> None:
    result = header.header(unreachable(), [runs.outcome(KILL, tmp_path)])
    assert result.machine.engine == "unknown"
    assert result.versions == {}
    assert result.agents == {}
    assert result.seed == 7
    assert result.machine.cores >= 1
    assert result.machine != Machine(0, 0.0, "", "")


def test_overall_verdict_is_the_worst_of_all_scenarios(tmp_path: Path) -> None:
    outcomes = [runs.outcome(KILL, tmp_path), runs.outcome(replace(POWER, verdicts=(runs.LOST,)), tmp_path)]
    assert runs.save(tmp_path, outcomes).value == INVALID
    assert model.Report(runs.HEADER, ()).value == UNKNOWN


# -- while it runs -----------------------------------------------------------------------------------------


def test_header_is_cached_and_has_a_seed_only_if_all_scenarios_share_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    calls: list[str] = []
    lab = unreachable()

    def versions(of: object) -> dict[str, str]:
        calls.append("versions")
        return {} if len(calls) == 1 else {"pacemaker": "2.1.5"}

    monkeypatch.setattr(header, "versions", versions)
    with write.ReportWriter(tmp_path, lab) as writer:
        seeds = [writer.add(runs.outcome(KILL, tmp_path, 1, subfolder=name)).header.seed for name in "abc"]
        seeds.append(writer.add(runs.outcome(POWER, tmp_path, 2)).header.seed)
    assert seeds == [1, 1, 1, None]
    assert len(calls) == 2, "retried only until the lab responds"
    assert read_report(tmp_path).header.versions == {"pacemaker": "2.1.5"}


def test_json_is_written_after_each_scenario_and_html_on_exit(tmp_path: Path) -> None:
    with write.ReportWriter(tmp_path, unreachable(), runs.HEADER) as writer:
        for number, plan in enumerate((KILL, POWER), 1):
            writer.add(runs.outcome(plan, tmp_path))
            assert read_report(tmp_path).entries == writer.entries
            assert len(writer.entries) == number
            assert not (tmp_path / write.PAGE).exists()
    page = (tmp_path / write.PAGE).read_text()
    assert KILL.name in page
    assert POWER.name in page


def test_page_of_a_killed_run_can_be_rebuilt(tmp_path: Path) -> None:
    write.ReportWriter(tmp_path, unreachable(), runs.HEADER).add(runs.outcome(KILL, tmp_path))
    assert [entry.name for entry in write.rebuild(tmp_path).entries] == [KILL.name]
    assert (tmp_path / write.PAGE).exists()


def abort_run(folder: Path, ending: BaseException) -> None:
    with write.ReportWriter(folder, unreachable(), runs.HEADER) as writer:
        writer.add(runs.outcome(KILL, folder))
        raise ending


@pytest.mark.parametrize("ending", [KeyboardInterrupt(), Failed("the lab is gone")])
def test_page_is_written_after_an_exception(tmp_path: Path, ending: BaseException) -> None:
    with pytest.raises(type(ending)) as caught:
        abort_run(tmp_path, ending)
    assert caught.value is ending
    assert KILL.name in (tmp_path / write.PAGE).read_text()


def test_a_page_that_cannot_be_written_does_not_hide_why_the_run_ended(tmp_path: Path) -> None:
    (tmp_path / write.PAGE).mkdir()
    with pytest.raises(Failed, match=r"index\.html: cannot be written"):
        runs.save(tmp_path, [runs.outcome(KILL, tmp_path)])
    ending = KeyboardInterrupt()
    with pytest.raises(KeyboardInterrupt):
        abort_run(tmp_path, ending)
    assert "index.html: cannot be written" in ending.__notes__[0]


def test_no_files_are_written_without_scenarios(tmp_path: Path) -> None:
    with write.ReportWriter(tmp_path, unreachable(), runs.HEADER):
        pass
    assert list(tmp_path.iterdir()) == []


def test_lab_rebuilt_reason_is_stored_and_optional(tmp_path: Path) -> None:
    reason = "after kill-galera: galera data: table a differs"
    runs.save(tmp_path, [replace(runs.outcome(KILL, tmp_path), lab_rebuilt_reason=reason)])
    assert [entry.lab_rebuilt_reason for entry in read_report(tmp_path).entries] == [reason]
    document = json.loads((tmp_path / "report.json").read_text())
    del document["entries"][0]["lab_rebuilt_reason"]
    (tmp_path / "report.json").write_text(json.dumps(document))
    assert [entry.lab_rebuilt_reason for entry in read_report(tmp_path).entries] == [""]
