"""Reading CPU counters from ``/proc/stat``."""

from __future__ import annotations

import itertools
import os
import queue
import subprocess
import sys

import pytest

from quorate.lab.chaos import cpu_load
from quorate.lab.chaos.cpu_load import Ticks, parse_ticks, saturation, ticks
from quorate.lab.docker import other_work


def test_idle_and_iowait_count_as_free() -> None:
    stat = "cpu  100 5 50 800 40 3 2 10 60 0\ncpu0 1 2 3 4 5 6 7 8 9 0\n"
    busy = 100 + 5 + 50 + 3 + 2 + 10
    assert parse_ticks(stat) == Ticks(busy=busy, total=busy + 800 + 40, stolen=10)


def test_reads_the_counters_of_this_host() -> None:
    counters = ticks()
    assert 0 < counters.busy <= counters.total


def test_the_host_is_saturated_only_if_other_work_has_left_no_cpu_free() -> None:
    assert "used 40% of them" in saturation(Ticks(0, 0), Ticks(99, 100), other_work=40)
    assert not saturation(Ticks(0, 0), Ticks(99, 100), other_work=3)
    assert not saturation(Ticks(0, 0), Ticks(70, 100), other_work=40)


def test_time_that_a_hypervisor_has_stolen_is_other_work() -> None:
    assert "used 30% of them" in saturation(Ticks(0, 0, 5), Ticks(99, 100, 32), other_work=3)


def test_other_work_is_what_runs_outside_the_labs_cgroups() -> None:
    code = "import time\nwhile time.process_time() < 0.2: pass\nprint(flush=True); input()"
    with subprocess.Popen([sys.executable, "-c", code], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as child:
        assert child.stdout
        child.stdout.readline()
        assert other_work.cpu_ticks(["no-such-container"]) >= os.sysconf("SC_CLK_TCK") / 10
        assert other_work.cpu_ticks([":/"]) == 0
        child.communicate(b"\n")


def test_one_saturated_window_is_reported_although_the_rest_was_idle(monkeypatch: pytest.MonkeyPatch) -> None:
    # The first window is saturated by other work. The host is idle in each later one.
    counters = itertools.chain([Ticks(0, 0)], (Ticks(100, total) for total in itertools.count(100, 1000)))
    other_ticks = itertools.chain([0], itertools.repeat(50))
    monkeypatch.setattr(cpu_load, "ticks", lambda: next(counters))
    reasons: queue.Queue[str] = queue.Queue()
    with cpu_load.watching(lambda: next(other_ticks), reasons.put, window=0.01):
        assert "used 50% of them" in reasons.get(timeout=30)
    assert reasons.empty()
