"""The signalling script, run locally against real processes."""

from __future__ import annotations

import os
import random
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.faults import daemons
from quorate.lab.faults.base import NotInjected
from quorate.lab.faults.process import Processes, Signal, SignalName, SignalResult
from quorate.lab.faults.selection import RandomNodes
from quorate.lab.services import Owner
from quorate.lib.errors import Failed
from tests.support.lab.fake_cluster import fake_cluster, run_here
from tests.support.remote import Call, FakeRemote

NAME = f"qrt{os.getpid()}"
"""A command name that is unique on this host."""
PROCESSES = Processes("", (NAME,))


def local() -> ClusterUnderTest:
    """Return a cluster that runs every node's scripts on this machine."""
    return fake_cluster(FakeRemote(default=run_here))


@pytest.fixture
def sleepers(tmp_path: Path) -> Iterator[list[subprocess.Popen[bytes]]]:
    """Start three processes called NAME. Zombies count as exited, so they are only reaped at teardown."""
    program = shutil.copy("/bin/sleep", tmp_path / NAME)
    started = [subprocess.Popen([program, "60"]) for _ in range(3)]
    deadline = time.monotonic() + 60
    while len(PROCESSES.find(local(), "n1")) < len(started):
        assert time.monotonic() < deadline
        time.sleep(0.01)
    yield started
    for process in started:
        process.kill()
        process.wait()


@pytest.mark.parametrize("signal", [SignalName.KILL, SignalName.TERM, SignalName.STOP])
def test_send_signal_returns_pids_and_timestamps(sleepers: list[subprocess.Popen[bytes]], signal: SignalName) -> None:
    began = time.time()
    result = PROCESSES.send_signal(local(), "n1", signal)
    assert {pid for pid, _ in result.processes} == {process.pid for process in sleepers}
    assert all(start > 0 for _, start in result.processes)
    assert began <= result.sent <= result.confirmed <= time.time()
    if signal == SignalName.STOP:
        assert {pid for pid, _ in PROCESSES.find(local(), "n1")} == {process.pid for process in sleepers}
        PROCESSES.resume(local(), "n1")
    else:
        assert {process.wait(60) for process in sleepers} == {-9 if signal == SignalName.KILL else -15}


def test_only_an_owner_selects_processes_of_any_name(sleepers: list[subprocess.Popen[bytes]], tmp_path: Path) -> None:
    (tmp_path / "pid").write_text(str(sleepers[0].pid))
    owned = Processes("", (), owner=Owner(pid_files=(str(tmp_path / "pid"),)))
    assert [pid for pid, _ in owned.find(local(), "n1")] == [sleepers[0].pid]
    assert Processes("", ()).find(local(), "n1") == []


def test_slow_exit_is_confirmed_later_than_the_signal_was_sent(tmp_path: Path) -> None:
    """The process exits half a second after SIGTERM."""
    program = shutil.copy(os.path.realpath(sys.executable), tmp_path / NAME)
    code = "import signal, sys, time; signal.signal(15, lambda *_: (time.sleep(0.5), sys.exit())); print(flush=True)"
    slow = subprocess.Popen([program, "-c", f"{code}; time.sleep(60)"], stdout=subprocess.PIPE)
    try:
        assert slow.stdout is not None
        assert slow.stdout.readline() == b"\n"
        result = PROCESSES.send_signal(local(), "n1", SignalName.TERM)
    finally:
        slow.kill()
        slow.communicate()
    assert [pid for pid, _ in result.processes] == [slow.pid]
    assert 0.4 < result.confirmed - result.sent < 50


def test_no_matching_process_raises_not_injected() -> None:
    with pytest.raises(NotInjected, match="there is no process"):
        PROCESSES.send_signal(local(), "n1", SignalName.KILL)


def test_fault_facts_include_timestamps_by_node(monkeypatch: pytest.MonkeyPatch) -> None:
    results = {"n1": SignalResult(((11, 5),), 100.0, 100.5), "n2": SignalResult(((21, 6), (22, 7)), 101.0, 101.5)}
    monkeypatch.setattr(Processes, "send_signal", lambda _, lab, node, signal, respawn_window=0.3: results[node])
    monkeypatch.setattr(RandomNodes, "choose", lambda self, lab, rng: ("n1", "n2")[: self.count])
    with Signal(SignalName.KILL, "galera", RandomNodes(2)).inject(local(), random.Random(1)) as injected:
        assert injected.facts == {
            "pids": {"n1": [11], "n2": [21, 22]},
            "sent": {"n1": 100.0, "n2": 101.0},
            "confirmed": {"n1": 100.5, "n2": 101.5},
        }
        assert injected.message == "SIGKILL to galera, all exited: n1: 1 processes; n2: 2 processes"

    monkeypatch.setattr(daemons, "reset_if_cluster_stack_down", lambda lab, node: None)
    with daemons.KillDaemon("pacemaker-execd").inject(local(), random.Random(1)) as injected:
        assert injected.facts == {"pid": 11, "sent": {"n1": 100.0}, "confirmed": {"n1": 100.5}}


def test_no_timestamps_if_the_node_goes_down_with_the_daemon(monkeypatch: pytest.MonkeyPatch) -> None:
    def go_down(call: Call) -> Failed:
        cluster.power.off(call.node)
        return Failed(f"{call.node} does not answer")

    cluster = fake_cluster(FakeRemote(default=go_down))
    monkeypatch.setattr(daemons, "reset_if_cluster_stack_down", lambda cluster, node: None)
    with daemons.KillDaemon("corosync").inject(cluster, random.Random(1)) as injected:
        assert injected.facts == {"pid": 0}
    assert cluster.power.state(injected.nodes[0]).status == "running"
