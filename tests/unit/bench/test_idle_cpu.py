"""Tests for attributing an idle node's CPU usage to its components."""

from __future__ import annotations

import os
import subprocess
import sys
from dataclasses import replace

import pytest

from quorate.lib.errors import Failed
from tests.bench import idle_cpu, processes
from tests.bench.processes import Process, Sample

EXECUTOR = Process(40, 100, "pacemaker-execd", ("/usr/lib/pacemaker/pacemaker-execd",), 1.0, 50.0, 9 << 20)
FENCER = Process(41, 100, "pacemaker-fence", ("/usr/lib/pacemaker/pacemaker-fenced",), 1.0, 2.0, 9 << 20)
PARENT = Process(39, 99, "pacemakerd", ("pacemakerd", "-f"), 0.5, 300.0, 9 << 20)
SENTINEL = Process(
    60, 200, "quorate-sentine", ("/usr/bin/python3", "-IS", "/usr/sbin/quorate-sentinel", "daemon"), 2.0, 0.5, 18 << 20
)
DATABASE = Process(70, 300, "mariadbd", ("/usr/sbin/mariadbd",), 30.0, 0.0, 400 << 20)
BEFORE = (PARENT, EXECUTOR, FENCER, SENTINEL, DATABASE)
AFTER = (
    replace(PARENT, own=0.6, children=900.0),
    replace(EXECUTOR, own=1.2, children=53.0),
    replace(FENCER, own=1.1, children=2.4),
    replace(SENTINEL, own=2.1, children=0.6, rss=19 << 20),
    replace(DATABASE, own=31.0),
    Process(90, 900, "sh", ("sh",), 4.0, 0.0, 1 << 20),
)


def test_cpu_is_attributed_to_each_component() -> None:
    cost = idle_cpu.attribute_cpu("n1", Sample(10.0, BEFORE), Sample(110.0, AFTER), 0.061)
    assert (cost.node, cost.seconds, cost.total) == ("n1", 100.0, 0.061)
    assert cost.actions == pytest.approx(0.03)
    assert cost.sentinel == pytest.approx(0.002)
    assert cost.cluster == pytest.approx(0.001 + 0.002 + 0.005)
    assert cost.services == pytest.approx(0.01)
    assert cost.sentinel_rss == 19 << 20


def test_sentinel_cost_is_zero_without_a_sentinel() -> None:
    before, after = ([process for process in sample if process.pid != SENTINEL.pid] for sample in (BEFORE, AFTER))
    cost = idle_cpu.attribute_cpu("n1", Sample(0.0, tuple(before)), Sample(100.0, tuple(after)), 0.05)
    assert (cost.sentinel, cost.sentinel_rss) == (0.0, 0)
    assert idle_cpu.table([cost]).rows[0][-1] == "-"


@pytest.mark.parametrize("daemon", [EXECUTOR, SENTINEL])
def test_daemon_restart_invalidates_the_measurement(daemon: Process) -> None:
    after = tuple(replace(process, pid=999, start=950) if process.pid == daemon.pid else process for process in AFTER)
    with pytest.raises(Failed, match=r"node n1: .* exited during the measurement"):
        idle_cpu.attribute_cpu("n1", Sample(0.0, BEFORE), Sample(100.0, after), 0.05)


def test_measurement_requires_pacemaker() -> None:
    with pytest.raises(Failed, match="pacemaker-execd is not running"):
        idle_cpu.attribute_cpu("n1", Sample(0.0, (DATABASE,)), Sample(100.0, (DATABASE,)), 0.05)


def test_is_sentinel_matches_only_the_daemon() -> None:
    assert idle_cpu.is_sentinel(SENTINEL)
    assert not idle_cpu.is_sentinel(replace(SENTINEL, argv=("python3", "/usr/sbin/quorate-sentinel", "status")))
    assert not idle_cpu.is_sentinel(DATABASE)


def test_the_table_ends_with_the_mean() -> None:
    cost = idle_cpu.attribute_cpu("n1", Sample(0.0, BEFORE), Sample(100.0, AFTER), 0.06)
    table = idle_cpu.table([cost, replace(cost, node="n2", total=0.08, actions=0.05)])
    cells = table.rows
    assert [line[0] for line in cells] == ["n1", "n2", "mean"]
    assert cells[-1] == ["mean", "7.00", "4.00", "0.20", "0.80", "1.00", "19.0"]
    assert all(len(line) == len(table.headings) for line in cells)


def test_sampling_script_reports_increasing_cpu_time() -> None:
    def take_sample() -> Sample:
        argv = [sys.executable, "-I", "-S", "-"]
        return processes.parse_sample(
            subprocess.run(argv, input=processes._SCRIPT, capture_output=True, text=True, check=True).stdout
        )

    first = take_sample()
    sum(number * number for number in range(2_000_000))
    second = take_sample()
    (before,), (after,) = (
        [process for process in sample.processes if process.pid == os.getpid()] for sample in (first, second)
    )
    assert (before.start, before.argv[0]) == (after.start, after.argv[0])
    assert after.own > before.own
    assert after.children > before.children, "the first sampling script was a child of this process"
    assert after.rss > 1 << 20
    assert second.at > first.at


@pytest.mark.parametrize("text", ["", "[]", '{"at": 1}', '{"at": 1, "processes": [{"pid": 1}]}'])
def test_malformed_process_list_is_rejected(text: str) -> None:
    with pytest.raises(Failed, match="cannot parse"):
        processes.parse_sample(text)
