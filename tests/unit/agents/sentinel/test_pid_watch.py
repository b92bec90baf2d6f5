"""Detection of real process exits, with and without pidfd."""

from __future__ import annotations

import errno
import os
import select
import subprocess
from collections.abc import Iterator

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


def test_exit_is_returned_once(children: list[subprocess.Popen[bytes]]) -> None:
    poll = select.poll()
    watcher = PidWatcher(HOST, poll)
    first = child(children, "a")
    second = child(children, "b")
    assert watcher.add(first)
    assert watcher.add(second)
    assert not watcher.needs_polling
    assert poll.poll(0) == []
    children[0].kill()
    [(fd, _)] = poll.poll(5000)
    assert fd in watcher
    # An unreaped zombie counts as exited.
    assert watcher.exited([fd]) == [first]
    assert watcher.exited([fd]) == []
    assert fd not in watcher
    assert poll.poll(0) == []


def test_stale_event_for_a_reused_descriptor_is_ignored(children: list[subprocess.Popen[bytes]]) -> None:
    poll = select.poll()
    watcher = PidWatcher(HOST, poll)
    first = child(children, "a")
    watcher.add(first)
    children[0].kill()
    [(fd, _)] = poll.poll(5000)
    # Before the event is handled, the first process is dropped and its descriptor number is reused.
    watcher.drop(first)
    second = child(children, "b")
    watcher.add(second)
    assert fd in watcher
    assert watcher.exited([fd]) == []
    children[1].kill()
    assert [fd for fd, _ in poll.poll(5000)] == [fd]
    assert watcher.exited([fd]) == [second]


def test_a_process_that_is_gone_is_not_added(children: list[subprocess.Popen[bytes]]) -> None:
    watcher = PidWatcher(HOST, select.poll())
    before = len(os.listdir("/proc/self/fd"))
    key = child(children)
    children[0].kill()
    os.waitid(os.P_PID, children[0].pid, os.WEXITED | os.WNOWAIT)
    assert not watcher.add(key), "a zombie"
    children[0].wait()
    assert not watcher.add(key), "nothing"
    assert len(os.listdir("/proc/self/fd")) == before


def test_a_reused_pid_is_not_the_recorded_process(children: list[subprocess.Popen[bytes]]) -> None:
    watcher = PidWatcher(HOST, select.poll())
    key = child(children)
    before = len(os.listdir("/proc/self/fd"))
    assert not watcher.add(ProcessKey(key.instance, key.pid, key.start - 1))
    assert len(os.listdir("/proc/self/fd")) == before


def test_a_pid_that_is_reused_while_the_descriptor_is_opened(
    children: list[subprocess.Popen[bytes]], monkeypatch: pytest.MonkeyPatch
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
    assert not PidWatcher(HOST, select.poll()).add(first)


def _refuse(error: int) -> int:
    raise OSError(error, os.strerror(error))


@pytest.mark.parametrize("error", [errno.ENOSYS, errno.EPERM, errno.EMFILE])
def test_polling_is_the_fallback_without_pidfd(
    error: int, children: list[subprocess.Popen[bytes]], monkeypatch: pytest.MonkeyPatch
) -> None:
    poll = select.poll()
    monkeypatch.setattr(pidfd, "open_process", lambda pid: _refuse(error))
    watcher = PidWatcher(HOST, poll)
    key = child(children)
    other = child(children)
    assert watcher.add(key)
    assert watcher.add(other)
    assert watcher.needs_polling
    assert watcher.poll_exited() == []
    children[0].kill()
    os.waitid(os.P_PID, children[0].pid, os.WEXITED | os.WNOWAIT)
    assert watcher.poll_exited() == [key]
    assert watcher.poll_exited() == []
    watcher.drop(other)
    assert not watcher.needs_polling
    assert not watcher.add(key)


def test_add_and_drop_are_idempotent(children: list[subprocess.Popen[bytes]]) -> None:
    watcher = PidWatcher(HOST, select.poll())
    before = len(os.listdir("/proc/self/fd"))
    key = child(children)
    assert watcher.add(key)
    assert watcher.add(key)
    assert len(os.listdir("/proc/self/fd")) == before + 1
    watcher.drop(key)
    watcher.drop(key)
    assert len(os.listdir("/proc/self/fd")) == before
