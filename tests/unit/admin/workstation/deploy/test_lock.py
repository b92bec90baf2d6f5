"""The lock that keeps two runs apart. Its script runs in a real shell, with one file for each node."""

from __future__ import annotations

import os
import socket
import subprocess
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

import pytest

from quorate.admin.workstation.cluster import Cluster
from quorate.admin.workstation.deploy.nodes import lock
from quorate.admin.workstation.deploy.nodes.lock import Lock
from quorate.admin.workstation.progress import Progress
from quorate.lab.drill.leftovers import DrillRestorer
from quorate.lib.cluster.parallel import call_each
from quorate.lib.cluster.remote import Unreachable
from quorate.lib.errors import Failed
from quorate.lib.system.host import Result
from tests.support.deploy.sites import topology
from tests.support.remote import Call, FakeRemote


class Nodes:
    """Three nodes, whose lock files are in *directory*."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.remote = FakeRemote(default=self._run)
        self.cluster = Cluster(topology(), self.remote)

    def _run(self, call: Call) -> Result:
        argv = [word.replace("/run/quorate-deploy.lock", str(self.directory / call.node)) for word in call.argv]
        done = subprocess.run(argv, capture_output=True, text=True, check=False)
        return Result(done.returncode, done.stdout, done.stderr)

    def lock(self, workstation: str, pid: int | None = None) -> Lock:
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(socket, "gethostname", lambda: workstation)
            if pid:
                patch.setattr(os, "getpid", lambda: pid)
            return Lock(self.cluster)

    def kill(self, run: Lock) -> None:
        """Leave the files as they are while *run* holds the lock."""
        with run.held():
            files = {path: path.read_text() for path in self.directory.iterdir()}
        for path, text in files.items():
            path.write_text(text)

    def advance(self, seconds: int) -> None:
        """Make the locks that much older."""
        for path in self.directory.iterdir():
            until, owner = path.read_text().split(" ", 1)
            path.write_text(f"{int(until) - seconds} {owner}")


@pytest.fixture
def nodes(tmp_path: Path) -> Nodes:
    return Nodes(tmp_path)


def eventually(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.02)


def is_refused(run: Lock) -> bool:
    try:
        with run.held():
            return False
    except Failed as error:
        return "is being changed by" in str(error)


def test_second_run_is_refused_until_the_first_has_ended(nodes: Nodes) -> None:
    with nodes.lock("desk").held():
        with pytest.raises(Failed, match=r"changed by process \d+ on desk"), nodes.lock("laptop").held():
            pass
        assert is_refused(nodes.lock("laptop"))
    assert not is_refused(nodes.lock("laptop"))


def test_exactly_one_of_several_simultaneous_runs_gets_the_lock(nodes: Nodes) -> None:
    def attempt(run: Lock) -> bool:
        try:
            held.enter_context(run.held())
        except Failed:
            return False
        return True

    with ExitStack() as held:
        assert sum(call_each(attempt, [nodes.lock(f"desk{number}") for number in range(5)]).values()) == 1


def test_reboot_of_one_node_lets_no_other_run_in(nodes: Nodes) -> None:
    with nodes.lock("desk").held():
        (nodes.directory / "n1").unlink()
        assert is_refused(nodes.lock("laptop"))
    # The refused run has given n1 back.
    assert not is_refused(nodes.lock("third"))


def test_lock_is_released_after_a_failure(nodes: Nodes) -> None:
    with pytest.raises(KeyboardInterrupt), nodes.lock("desk").held():
        raise KeyboardInterrupt
    nodes.remote.unreachable.add("n3")
    with pytest.raises(Unreachable), nodes.lock("laptop").held():
        pass
    nodes.remote.unreachable.clear()
    assert not is_refused(nodes.lock("third"))


def test_lock_of_a_killed_run_ends_by_itself(nodes: Nodes) -> None:
    nodes.kill(nodes.lock("desk"))
    assert is_refused(nodes.lock("laptop"))
    nodes.advance(lock.LIFETIME)
    assert not is_refused(nodes.lock("laptop"))


def test_same_workstation_takes_over_as_soon_as_the_process_is_gone(nodes: Nodes) -> None:
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as process:
        nodes.kill(nodes.lock(socket.gethostname(), process.pid))
        assert is_refused(Lock(nodes.cluster))
        process.kill()
    assert not is_refused(Lock(nodes.cluster))


def test_process_of_another_workstation_is_not_looked_for_here(nodes: Nodes) -> None:
    nodes.kill(nodes.lock("another-workstation", 2**22 + 1))
    assert is_refused(Lock(nodes.cluster))


def test_renewal_restores_the_lock_and_notices_a_takeover(nodes: Nodes, monkeypatch: pytest.MonkeyPatch) -> None:
    def has_stopped() -> bool:
        try:
            run.require()
        except Failed as error:
            return "process 7 on laptop has taken over" in str(error)
        return False

    monkeypatch.setattr(lock, "RENEWAL", 0.02)
    run = nodes.lock("desk")
    file = nodes.directory / "n2"
    rival = f"{2**40} process 7 on laptop\n"
    with run.held():
        file.unlink()
        eventually(lambda: file.exists() and "on desk" in file.read_text())
        run.require()
        subprocess.run(["flock", file, "sh", "-c", 'printf %s "$1" >"$0"', file, rival], check=True)
        eventually(has_stopped)
    assert file.read_text() == rival


def test_drill_takes_the_same_lock_even_if_a_node_is_off(nodes: Nodes) -> None:
    drill = DrillRestorer(nodes.cluster, Progress())
    with nodes.lock("desk").held(), pytest.raises(Failed, match="on desk"), drill.locked():
        pass
    nodes.remote.unreachable.add("n1")
    with drill.locked():
        nodes.remote.unreachable.clear()
        assert is_refused(nodes.lock("desk"))
