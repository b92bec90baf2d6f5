"""The wait for a recovery, on a host so busy that every query takes many seconds."""

from __future__ import annotations

import threading
from dataclasses import dataclass
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from quorate.admin.workstation.progress import Progress
from quorate.lab import history
from quorate.lab.chaos import runner
from quorate.lab.cluster import health
from quorate.lab.faults.base import Injected
from quorate.lib.errors import Failed
from tests.support.lab.fake_cluster import fake_cluster

TIMEOUT = 400


@dataclass
class BusyHost:
    """A clock, and a cluster whose answers describe the moment at which they were asked for. Times are in seconds."""

    actions_end: float
    problems_end: float
    query: float
    now: float = 0.0

    def sleep(self, seconds: float) -> None:
        self.now += seconds

    def is_before(self, moment: float) -> bool:
        answer = self.now < moment
        self.sleep(self.query)
        return answer


def wait_for_recovery(host: BusyHost, monkeypatch: pytest.MonkeyPatch, file: Path) -> None:
    monkeypatch.setattr(runner, "time", SimpleNamespace(monotonic=lambda: host.now, sleep=host.sleep))
    monkeypatch.setattr(health, "health_problems", lambda _: ("stopped",) * host.is_before(host.problems_end))
    cluster = fake_cluster()
    monkeypatch.setattr(
        type(cluster), "health", lambda _: SimpleNamespace(has_pending_actions=host.is_before(host.actions_end))
    )
    with history.HistoryLog(file, {}) as log:
        runner.wait_for_recovery(cluster, Injected(("n1",), "n1 is off"), TIMEOUT, log, Progress())


@pytest.mark.parametrize("query", [1, 10, 20])
def test_a_recovery_that_ends_with_its_last_action_is_not_given_up(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, query: int
) -> None:
    for end in range(TIMEOUT - 30, TIMEOUT + 60):
        host = BusyHost(end, end, query)
        file = tmp_path / f"{end}.jsonl"
        wait_for_recovery(host, monkeypatch, file)
        assert host.now >= end
        assert history.read_history(file).mark(history.RECOVERED)


@pytest.mark.parametrize(("actions_end", "limit"), [(0, TIMEOUT), (float("inf"), 2 * TIMEOUT)])
def test_a_lasting_problem_ends_the_wait(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, actions_end: float, limit: int
) -> None:
    host = BusyHost(actions_end, float("inf"), query=1)
    with pytest.raises(Failed, match=r"did not recover within \d+ s: stopped"):
        wait_for_recovery(host, monkeypatch, tmp_path / "history.jsonl")
    assert limit < host.now < limit + 10
    assert history.read_history(tmp_path / "history.jsonl").mark(history.GAVE_UP)


def test_hosts_start_while_the_other_workloads_are_prepared() -> None:
    both = threading.Barrier(2, timeout=20)

    def prepare(workload: Any) -> Any:
        both.wait()
        return workload.name

    loads: list[Any] = [SimpleNamespace(name="galera"), SimpleNamespace(name="rpc", hosts=lambda _: ())]
    assert runner.prepare_all(loads, prepare, concurrently=True) == ["galera", "rpc"]
