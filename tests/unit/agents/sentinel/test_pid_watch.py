"""Detection of real process exits."""

from __future__ import annotations

import asyncio
import os
import subprocess
from collections.abc import Iterator
from contextlib import closing

import pytest

from quorate.agents.sentinel.decide.state_machine import ProcessKey
from quorate.agents.sentinel.observe.pid_watch import PidWatcher
from quorate.lib.system import pidfd
from quorate.lib.system.host import RealHost
from quorate.lib.system.process import read_process

HOST = RealHost()


@pytest.fixture
def children() -> Iterator[list[subprocess.Popen[bytes]]]:
    started: list[subprocess.Popen[bytes]] = []
    yield started
    for child in started:
        child.kill()
        child.wait()


def child(children: list[subprocess.Popen[bytes]], name: str = "a") -> ProcessKey:
    process = subprocess.Popen(["/bin/sleep", "60"])
    children.append(process)
    found = read_process(HOST, process.pid)
    assert found is not None
    return ProcessKey(name, process.pid, found.start)


@pytest.fixture
def loop() -> Iterator[asyncio.AbstractEventLoop]:
    with closing(asyncio.new_event_loop()) as created:
        yield created


@pytest.fixture
def exited() -> list[ProcessKey]:
    return []


@pytest.fixture
def watcher(loop: asyncio.AbstractEventLoop, exited: list[ProcessKey]) -> PidWatcher:
    return PidWatcher(HOST, loop, exited.append)


def kill(process: subprocess.Popen[bytes]) -> None:
    """Leave a zombie, which counts as exited."""
    process.kill()
    os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOWAIT)


def test_exit_is_passed_on_once(
    children: list[subprocess.Popen[bytes]],
    watcher: PidWatcher,
    loop: asyncio.AbstractEventLoop,
    exited: list[ProcessKey],
) -> None:
    first = child(children, "a")
    second = child(children, "b")
    assert watcher.add(first)
    assert watcher.add(second)
    kill(children[0])
    loop.run_until_complete(asyncio.sleep(0.05))
    assert exited == [first]
    watcher.drop(second)


def test_stale_event_for_a_reused_descriptor_is_ignored(
    children: list[subprocess.Popen[bytes]],
    watcher: PidWatcher,
    loop: asyncio.AbstractEventLoop,
    exited: list[ProcessKey],
) -> None:
    first = child(children, "a")
    second = child(children, "b")
    watcher.add(first)
    kill(children[0])
    # Before the event is handled, the first process is dropped and its descriptor number is reused.
    loop.call_soon(watcher.drop, first)
    loop.call_soon(watcher.add, second)
    loop.run_until_complete(asyncio.sleep(0.05))
    assert exited == []
    kill(children[1])
    loop.run_until_complete(asyncio.sleep(0.05))
    assert exited == [second]


def test_a_process_that_is_gone_is_not_added(children: list[subprocess.Popen[bytes]], watcher: PidWatcher) -> None:
    before = len(os.listdir("/proc/self/fd"))
    key = child(children)
    children[0].kill()
    os.waitid(os.P_PID, children[0].pid, os.WEXITED | os.WNOWAIT)
    assert not watcher.add(key), "a zombie"
    children[0].wait()
    assert not watcher.add(key), "nothing"
    assert len(os.listdir("/proc/self/fd")) == before


def test_a_reused_pid_is_not_the_recorded_process(children: list[subprocess.Popen[bytes]], watcher: PidWatcher) -> None:
    key = child(children)
    before = len(os.listdir("/proc/self/fd"))
    assert not watcher.add(ProcessKey(key.instance, key.pid, key.start - 1))
    assert len(os.listdir("/proc/self/fd")) == before


def test_a_pid_that_is_reused_while_the_descriptor_is_opened(
    children: list[subprocess.Popen[bytes]], watcher: PidWatcher, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The pidfd may refer to a new process, so the identity must be checked after opening it."""
    first = child(children)
    second = child(children)
    open_process = pidfd.open_process

    def late(pid: int) -> int:
        children[0].kill()
        children[0].wait()
        return open_process(second.pid)

    monkeypatch.setattr(pidfd, "open_process", late)
    assert not watcher.add(first)


def test_add_and_drop_are_idempotent(children: list[subprocess.Popen[bytes]], watcher: PidWatcher) -> None:
    before = len(os.listdir("/proc/self/fd"))
    key = child(children)
    assert watcher.add(key)
    assert watcher.add(key)
    assert len(os.listdir("/proc/self/fd")) == before + 1
    watcher.drop(key)
    watcher.drop(key)
    assert len(os.listdir("/proc/self/fd")) == before
