"""Tests for the false-positive soak test."""

from __future__ import annotations

import random
import time
from collections import Counter
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from quorate.lab.logs.events import Event
from quorate.lib.errors import Failed
from tests.bench import false_positives
from tests.bench.false_positives import PHASES, Result, Settings
from tests.support.lab import sentinels
from tests.support.lab.fake_cluster import answer_healthy, crm_mon_xml, fake_cluster
from tests.support.remote import Call, FakeRemote

FULL = Settings()
RESULT = Result("planned", "200 planned stops and starts", 1999.6, (), 0, ("x",), (), 5000, 12)


def test_default_settings() -> None:
    assert (FULL.saturation_s, FULL.pauses, FULL.planned_restarts, FULL.rolling_restarts) == (3600, 10, 200, 1)
    assert FULL.sentinel_kills * FULL.kill_interval_s == 600
    assert FULL.scaled(1) == FULL


def test_scaled_settings_run_every_phase_at_least_once() -> None:
    short = FULL.scaled(0.01)
    assert (short.saturation_s, short.pauses, short.planned_restarts, short.rolling_restarts, short.sentinel_kills) == (
        36.0,
        1,
        2,
        1,
        1,
    )
    assert (short.kill_interval_s, short.rate) == (FULL.kill_interval_s, FULL.rate)
    assert FULL.scaled(2).planned_restarts == 400
    with pytest.raises(ValueError, match="greater than 0"):
        FULL.scaled(0)


def test_pause_durations_span_the_configured_range() -> None:
    pause_durations = FULL.pause_durations(0.5, 3.0)
    assert (len(pause_durations), pause_durations[0], pause_durations[-1]) == (10, 3.0, 0.5)
    assert pause_durations == sorted(set(pause_durations), reverse=True)
    assert replace(FULL, pauses=1).pause_durations(0.5, 3.0) == [3.0]


def test_the_table_has_a_cell_for_each_heading() -> None:
    assert false_positives.table([RESULT]).rows == [
        ["planned: 200 planned stops and starts", "33 min 20 s", "0", "1", "0", "5000", "12", "0", "0"]
    ]
    table = false_positives.table([RESULT])
    assert len(table.rows[0]) == len(table.headings)
    assert false_positives.format_duration(59.4) == "59 s"


def test_only_the_active_database_server_counts_as_a_change() -> None:
    line = "Jan 01 10:00:00 sentinel[7] WARNING: {}: withdrawn from HAProxy and DNS, because only it fails: slow\n"
    logs = {"n1": f"other\n{line.format('galera')}{line.format('keystone')}", "n2": line.format("galera")}
    withdrawn = false_positives.withdrawals(logs)
    assert len(withdrawn) == 3
    stat = "# pxname,svname,act,chkdown\ngalera,n1,1,{}\ngalera,n2,0,9\ngalera,BACKEND,1,9\nkeystone,n2,1,9\n\n"
    before, after = ({"n3": false_positives.times_marked_down(stat.format(count))} for count in (4, 5))
    assert false_positives.database_changes(withdrawn, before, after) == (withdrawn[0], "n3: HAProxy marked n1 down")


STATE = """<cib><configuration/><status>
<node_state id="1" uname="n1"><transient_attributes id="1"><instance_attributes id="status-1">
  <nvpair id="a" name="fail-count-keystone#asyncmon_0" value="1"/>
  <nvpair id="b" name="last-failure-keystone#asyncmon_0" value="1790000000"/>
  <nvpair id="c" name="fail-count-sentinel#monitor_10000" value="3"/>
  <nvpair id="d" name="fail-count-web:1#start_0" value="INFINITY"/>
  <nvpair id="e" name="fail-count-galera#monitor_10000" value="0"/>
</instance_attributes></transient_attributes></node_state>
<node_state id="2" uname="n2"/>
</status></cib>"""


def test_fail_counts_are_read_from_the_status() -> None:
    assert false_positives.fail_counts(STATE, ["sentinel"]) == (
        "n1: keystone#asyncmon_0 1",
        "n1: web:1#start_0 INFINITY",
    )
    assert "n1: sentinel#monitor_10000 3" in false_positives.fail_counts(STATE)
    assert false_positives.fail_counts("<cib><configuration/></cib>") == ()


def test_formatted_events_include_the_time() -> None:
    assert false_positives.format_events([Event(1790000000.0, "failed", "n2", "asyncmon of galera: error")]) == (
        "14:13:20 n2: asyncmon of galera: error",
    )


def test_restarted_sentinel_counts_from_zero() -> None:
    before = {"n1": (10, 3), "n2": (11, 1), "n3": (12, 0)}
    after = {"n1": (10, 4), "n2": (77, 2), "n3": (12, 0)}
    assert false_positives._count_new_reports(before, after) == 3


# CPU saturation


def test_idle_fraction_includes_iowait() -> None:
    before = "cpu  100 0 100 1000 50 0 0 0 0 0\ncpu0 1 1 1 1\n"
    after = "cpu  190 0 100 1008 52 0 0 0 7 0\ncpu0 9 9 9 9\n"
    assert false_positives.idle_fraction(before, after) == pytest.approx(0.1)
    assert false_positives.idle_fraction(before, before) == 0


def ticks(pid: int) -> int:
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return int(fields[11]) + int(fields[12])


def test_busy_loops_use_cpu_and_exit_with_the_block() -> None:
    with false_positives.saturate_cpus(60, cores=2) as pids:
        deadline = time.monotonic() + 30
        while not all(ticks(pid) > 5 for pid in pids):
            assert time.monotonic() < deadline, "the loops use no CPU"
            time.sleep(0.05)
        assert len(set(pids)) == 2
    assert not any(Path(f"/proc/{pid}").exists() for pid in pids)


def test_busy_loops_exit_after_an_exception() -> None:
    started: list[int] = []

    def fail() -> None:
        with false_positives.saturate_cpus(60, cores=1) as pids:
            started.extend(pids)
            raise ZeroDivisionError

    with pytest.raises(ZeroDivisionError):
        fail()
    assert started
    assert not Path(f"/proc/{started[0]}").exists()


def test_busy_loops_exit_at_their_time_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(false_positives, "_BUSY_LOOP", false_positives._BUSY_LOOP.replace("int(sys.argv[1])", "1"))
    with false_positives.saturate_cpus(60, cores=1) as (pid,):
        deadline = time.monotonic() + 30
        while "Z" not in Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]:
            assert time.monotonic() < deadline, "SIGALRM did not terminate the loop"
            time.sleep(0.05)


def test_saturation_phase_fails_if_the_cpus_were_idle(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(false_positives, "idle_fraction", lambda before, after: 0.4)
    lab: Any = None
    with pytest.raises(Failed, match="idle for 40%"):
        false_positives._run_cpu_saturation(lab, replace(FULL, saturation_s=0.01), false_positives.Progress())


# Planned restarts


class Bans:
    """The answers of a cluster in which bans take effect immediately, or never if *stuck*."""

    def __init__(self, stuck: bool = False) -> None:
        self.stuck = stuck
        self.banned: set[tuple[str, str]] = set()
        self.stopped: list[tuple[str, str]] = []
        self.clones = ("galera-clone", "haproxy-clone", "sentinel-clone")
        remote = answer_healthy(FakeRemote(), *self.clones).on("crm_resource", self._change).on("crm_mon", self._status)
        self.cluster = fake_cluster(remote)

    def _change(self, call: Call) -> str:
        assert (call.argv[2], call.argv[4]) == ("--resource", "--node")
        instance = (call.argv[3], call.argv[5])
        if call.argv[1] == "--ban":
            self.banned.add(instance)
            self.stopped.append(instance)
        else:
            assert call.argv[1] == "--clear"
            self.banned.discard(instance)
        return ""

    def _status(self, call: Call) -> str:
        instances = {(clone, node) for clone in self.clones for node in self.cluster.nodes}
        return crm_mon_xml(self.cluster.nodes, instances if self.stuck else instances - self.banned)


def test_every_clone_except_the_sentinel_is_restarted() -> None:
    bans = Bans()
    false_positives._run_planned_restarts(bans.cluster, replace(FULL, planned_restarts=40), false_positives.Progress())
    clones = [clone for clone, _ in bans.stopped]
    assert len(clones) == 40
    assert {frozenset(turn) for turn in zip(clones[::2], clones[1::2], strict=True)} == {
        frozenset({"galera-clone", "haproxy-clone"})
    }
    assert {node for _, node in bans.stopped} == set(bans.cluster.nodes)
    assert not bans.banned


def test_bans_are_cleared_after_a_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(false_positives.operations.await_state, "__defaults__", (0.05,))
    bans = Bans(stuck=True)
    with pytest.raises(Failed, match="galera-clone stopped on n2"):
        false_positives.stop_and_start(bans.cluster, [("galera-clone", "n2"), ("haproxy-clone", "n1")])
    assert not bans.banned


def test_batches_repeat_no_clone_or_node() -> None:
    clones, nodes = [f"c{number}" for number in range(5)], ("n1", "n2", "n3")
    batches = list(false_positives.random_batches(clones, nodes, 51, random.Random(1)))
    assert sum(map(len, batches)) == 51
    assert all(
        len({node for _, node in batch}) == len({clone for clone, _ in batch}) == len(batch) for batch in batches
    )
    assert {len(batch) for batch in batches} == {1, 2, 3}
    counted = Counter(clone for batch in batches for clone, _ in batch)
    assert max(counted.values()) - min(counted.values()) <= 1


# Phases


@pytest.mark.parametrize("sentinel", [True, False])
def test_sentinel_kill_phase_requires_a_sentinel(monkeypatch: pytest.MonkeyPatch, sentinel: bool) -> None:
    monkeypatch.setattr(sentinels, "is_configured", lambda lab: sentinel)
    monkeypatch.setattr(
        false_positives,
        "_measure_phase",
        lambda lab, phase, settings, progress, has_sentinel: replace(RESULT, phase=phase.name),
    )
    notified: list[Result] = []
    lab: Any = None
    results = false_positives.measure(lab, FULL.scaled(0.01), on_result=notified.append)
    assert notified == results
    names = [phase.name for phase in PHASES]
    assert names[-1] == "sentinel-kill"
    assert [result.phase for result in results] == (names if sentinel else names[:-1])
