"""The signalling script, run locally against real processes."""

from __future__ import annotations

import os
import random
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from quorate.lab.faults import daemons, helpers
from quorate.lab.faults.base import NotInjected
from quorate.lab.faults.process import Processes, Signal, SignalResult
from quorate.lib.errors import Failed
from quorate.lib.system.host import Result

NAME = f"qrt{os.getpid()}"
"""A command name that is unique on this host."""
PROCESSES = Processes("", (NAME,))


class LocalLab:
    """A lab that runs every node's commands on the local host."""

    nodes = ("n1", "n2", "n3")

    def clones(self) -> dict[str, int]:
        return {"galera-clone": 0}

    def exec(self, node: str, argv: Sequence[str], *, timeout: float, stdin: str = "") -> Result:
        result = subprocess.run(
            [sys.executable, *argv[1:]], input=stdin, capture_output=True, text=True, timeout=timeout, check=False
        )
        if result.returncode:
            raise Failed(result.stderr)
        return Result(result.returncode, result.stdout, result.stderr)


@pytest.fixture
def sleepers(tmp_path: Path) -> Iterator[list[subprocess.Popen[bytes]]]:
    """Start three processes called NAME. Zombies count as exited, so they are only reaped at teardown."""
    program = shutil.copy("/bin/sleep", tmp_path / NAME)
    started = [subprocess.Popen([program, "60"]) for _ in range(3)]
    deadline = time.monotonic() + 10
    while len(PROCESSES.find(LocalLab(), "n1")) < len(started):  # type: ignore[arg-type]
        assert time.monotonic() < deadline
        time.sleep(0.01)
    yield started
    for process in started:
        process.kill()
        process.wait()


@pytest.mark.parametrize("signal", ["KILL", "TERM", "STOP"])
def test_send_signal_returns_pids_and_timestamps(sleepers: list[subprocess.Popen[bytes]], signal: str) -> None:
    began = time.time()
    result = PROCESSES.send_signal(LocalLab(), "n1", signal)  # type: ignore[arg-type]
    assert {pid for pid, _ in result.processes} == {process.pid for process in sleepers}
    assert all(start > 0 for _, start in result.processes)
    assert began <= result.sent <= result.confirmed <= time.time()
    if signal == "STOP":
        assert {pid for pid, _ in PROCESSES.find(LocalLab(), "n1")} == {process.pid for process in sleepers}  # type: ignore[arg-type]
        PROCESSES.resume(LocalLab(), "n1")  # type: ignore[arg-type]
    else:
        assert {process.wait(10) for process in sleepers} == {-9 if signal == "KILL" else -15}


def test_slow_exit_is_confirmed_later_than_the_signal_was_sent(tmp_path: Path) -> None:
    """The process exits half a second after SIGTERM."""
    program = shutil.copy(os.path.realpath(sys.executable), tmp_path / NAME)
    code = "import signal, sys, time; signal.signal(15, lambda *_: (time.sleep(0.5), sys.exit())); print(flush=True)"
    slow = subprocess.Popen([program, "-c", f"{code}; time.sleep(60)"], stdout=subprocess.PIPE)
    try:
        assert slow.stdout is not None
        assert slow.stdout.readline() == b"\n"
        result = PROCESSES.send_signal(LocalLab(), "n1", "TERM")  # type: ignore[arg-type]
    finally:
        slow.kill()
        slow.communicate()
    assert [pid for pid, _ in result.processes] == [slow.pid]
    assert 0.4 < result.confirmed - result.sent < 5


def test_no_matching_process_raises_not_injected() -> None:
    with pytest.raises(NotInjected, match="there is no process"):
        PROCESSES.send_signal(LocalLab(), "n1", "KILL")  # type: ignore[arg-type]


def test_fault_facts_include_timestamps_by_node(monkeypatch: pytest.MonkeyPatch) -> None:
    results = {"n1": SignalResult(((11, 5),), 100.0, 100.5), "n2": SignalResult(((21, 6), (22, 7)), 101.0, 101.5)}
    monkeypatch.setattr(Processes, "send_signal", lambda _, lab, node, signal, respawn_window=0.3: results[node])
    monkeypatch.setattr(helpers, "choose", lambda lab, rng, count: ("n1", "n2")[: count or 2])
    with Signal("KILL", "galera", 2).inject(LocalLab(), random.Random(1)) as injected:  # type: ignore[arg-type]
        assert injected.facts == {
            "pids": {"n1": [11], "n2": [21, 22]},
            "sent": {"n1": 100.0, "n2": 101.0},
            "confirmed": {"n1": 100.5, "n2": 101.5},
        }
        assert injected.message == "SIGKILL to galera, all exited: n1: 1 processes; n2: 2 processes"

    monkeypatch.setattr(helpers, "boot_state", lambda lab, node: ("running", "today"))
    monkeypatch.setattr(helpers, "is_off", lambda lab, node: False)
    monkeypatch.setattr(daemons, "_reset_if_cluster_stack_down", lambda lab, node: None)
    with daemons.KillDaemon("pacemaker-execd").inject(LocalLab(), random.Random(1)) as injected:  # type: ignore[arg-type]
        assert injected.facts == {"pid": 11, "sent": {"n1": 100.0}, "confirmed": {"n1": 100.5}}


def test_no_timestamps_if_the_node_goes_down_with_the_daemon(monkeypatch: pytest.MonkeyPatch) -> None:
    boots = iter([("running", "today"), ("exited", "today"), ("exited", "today")])

    def send_signal(*_: object, respawn_window: float) -> SignalResult:
        raise Failed("n1 does not answer")

    monkeypatch.setattr(Processes, "send_signal", send_signal)
    monkeypatch.setattr(helpers, "boot_state", lambda lab, node: next(boots))
    monkeypatch.setattr(helpers, "power_on_if_off", lambda lab, node: None)
    monkeypatch.setattr(daemons, "_reset_if_cluster_stack_down", lambda lab, node: None)
    with daemons.KillDaemon("corosync").inject(LocalLab(), random.Random(1)) as injected:  # type: ignore[arg-type]
        assert injected.facts == {"pid": 0}
