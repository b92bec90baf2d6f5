"""Reading CPU counters from ``/proc/stat``."""

from __future__ import annotations

from quorate.lab.chaos.cpu_load import Ticks, parse_ticks, ticks


def test_nice_idle_and_iowait_count_as_free() -> None:
    stat = "cpu  100 5 50 800 40 3 2 10 60 0\ncpu0 1 2 3 4 5 6 7 8 9 0\n"
    assert parse_ticks(stat) == Ticks(busy=100 + 50 + 3 + 2 + 10, total=100 + 5 + 50 + 800 + 40 + 3 + 2 + 10)


def test_reads_the_counters_of_this_host() -> None:
    counters = ticks()
    assert 0 < counters.busy <= counters.total
