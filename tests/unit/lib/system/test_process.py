"""Finding and terminating a resource's processes, on the fake host and on the real one."""

from __future__ import annotations

import errno
import os
import signal
import socket
import subprocess
import sys
import time
import uuid
from collections.abc import Iterator
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.lib.ocf.termination import terminate
from quorate.lib.rc import OcfError
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import RealHost
from quorate.lib.system.ownership import members
from quorate.lib.system.process import (
    TAG,
    PidRecord,
    Process,
    describe,
    parse_stat,
    read_process,
    read_recorded_process,
)
from tests.support.fake_host import FakeHost
from tests.support.waiting import until

# --- reading /proc


@pytest.mark.parametrize("comm", ["sleep", "a b", "tmux: server", "(sd-pam)", ") S 1 1 (", "x) R 9 9 9", "", "\n"])
def test_any_command_name_is_read(comm: str) -> None:
    line = f"17 ({comm}) T 3 5 6 0 -1 " + " ".join(str(n) for n in range(9, 22)) + " 777 1 2"
    process = parse_stat(line)
    assert process.pid == 17
    assert process.comm == comm
    assert process.state == "T"
    assert process.parent == 3
    assert process.session == 6
    assert process.start == 777
    assert process.threads == 20


def test_own_process_is_read_correctly() -> None:
    process = read_process(RealHost(), os.getpid())
    assert process is not None
    assert process.pid == os.getpid()
    assert process.parent == os.getppid()
    assert process.session == os.getsid(0)
    ticks = process.start / os.sysconf("SC_CLK_TCK")
    assert 0 < ticks <= time.clock_gettime(time.CLOCK_BOOTTIME)


@pytest.mark.parametrize(
    ("state", "dead", "stopped"),
    [("Z", True, False), ("X", True, False), ("T", False, True), ("t", False, True), ("S", False, False)],
)
def test_states(state: str, dead: bool, stopped: bool) -> None:
    process = Process(1, "x", state, parent=1, session=1, start=1)
    assert process.dead == dead
    assert process.stopped == stopped


@pytest.mark.parametrize(
    ("state", "threads", "gone"), [("Z", 1, True), ("Z", 2, False), ("X", 0, True), ("D", 1, False)]
)
def test_zombie_with_threads_is_not_gone(state: str, threads: int, gone: bool) -> None:
    assert Process(1, "x", state, parent=1, session=1, start=1, threads=threads).gone is gone


@pytest.mark.parametrize("data", [b"", b"\n", b"17", b"17 ", b"17 x", b"17 5 3", b"-1 5", b"\xff\xfe\x00", b"1.5 2"])
def test_malformed_pid_file_is_rejected(data: bytes) -> None:
    assert PidRecord.decode(data) is None


@given(st.integers(2, 2**22), st.integers(0, 2**62))
def test_pid_record_round_trip(pid: int, start: int) -> None:
    record = PidRecord.decode(PidRecord(pid, start).encode())
    assert record is not None
    assert record.pid == pid
    assert record.start == start


# --- on the fake machine


def test_a_reused_pid_is_not_the_recorded_process() -> None:
    host = FakeHost()
    host.add("sshd", pid=17, start=900)
    assert read_recorded_process(host, PidRecord(17, 5)) is None
    assert read_recorded_process(host, PidRecord(17, 900)) is not None


def test_session_of_a_reused_pid_is_not_ours() -> None:
    # The daemon's pid now leads another session. The kernel reuses a pid only after its old session is empty.
    host = FakeHost()
    host.add("sshd", pid=17, start=900)
    host.add("bash", pid=18, session=17, start=901)
    assert members(host, "r1", PidRecord(17, 5)) == []


def test_members_are_the_session_and_the_tagged() -> None:
    host = FakeHost()
    host.add("main", {TAG: "r1"}, pid=17, start=100)
    host.add("no-tag", pid=18, session=17, start=101)
    host.add("own-session", {TAG: "r1", "A": "b"}, pid=19, start=102)
    host.add("other", {TAG: "r10"}, pid=20)
    host.add("prefix", {"X" + TAG: "r1"}, pid=21)
    host.add("foreign", pid=22)
    zombie = host.add("zombie", {TAG: "r1"}, pid=23)
    zombie.state = "Z"
    assert sorted(p.pid for p in members(host, "r1", PidRecord(17, 100))) == [17, 18, 19]
    assert sorted(p.pid for p in members(host, "r1", None)) == [17, 19]


def test_description() -> None:
    first = Process(17, "beam.smp", "S", parent=1, session=1, start=1)
    second = Process(18, "epmd", "S", parent=1, session=1, start=1)
    assert describe([]) == "no process"
    assert describe([first]) == "beam.smp (pid 17)"
    assert describe([first, second, second]) == "beam.smp (pid 17) and 2 more"


def terminate_all(host: FakeHost, main: int, seconds: float = 10.0) -> Deadline:
    deadline = Deadline(host.clock, seconds)
    terminate(host, lambda: members(host, "r1", PidRecord(main, main * 10)), main, deadline, 0.7)
    return deadline


def test_unreadable_process_is_not_treated_as_gone() -> None:
    """Otherwise, running out of descriptors would make a live service appear stopped."""
    host = FakeHost()
    main = host.add("main", {TAG: "r1"})

    def out_of_descriptors(path: str) -> bytes:
        raise OSError(errno.EMFILE, "Too many open files", path)

    host.files.read = out_of_descriptors  # type: ignore[method-assign]
    with pytest.raises(OSError, match="Too many open files"):
        read_recorded_process(host, PidRecord(main.pid, main.start))


def test_suspended_workers_are_resumed() -> None:
    """Otherwise the main process would wait for them until it gets SIGKILL."""
    host = FakeHost()
    main = host.add("main", {TAG: "r1"})
    worker = host.add("worker", {TAG: "r1"}, session=main.pid)
    for process in (main, worker):
        process.signalled(signal.SIGSTOP)
    terminate_all(host, main.pid)
    assert worker.signals[1] == signal.SIGCONT


def test_sigterm_goes_to_the_main_process_then_to_leftovers() -> None:
    """epmd outlives its broker, and must not delay the stop until SIGKILL."""
    host = FakeHost()
    main = host.add("main", {TAG: "r1"})
    mapper = host.add("epmd", {TAG: "r1"}, session=77)
    began = host.clock.now
    terminate_all(host, main.pid)
    assert main.signals == [signal.SIGTERM]
    assert mapper.signals == [signal.SIGTERM]
    assert host.clock.now - began < 1


def test_sigkill_follows_after_the_graceful_share() -> None:
    host = FakeHost()
    main = host.add("main", {TAG: "r1"})
    main.ignores = {signal.SIGTERM}
    began = host.clock.now
    deadline = terminate_all(host, main.pid)
    assert main.gone
    assert main.signals[-1] == signal.SIGKILL
    assert 7 <= host.clock.now - began <= 8
    assert not deadline.passed()


def test_without_the_main_process_all_get_term() -> None:
    host = FakeHost()
    remaining = [host.add(f"left{i}", {TAG: "r1"}) for i in range(3)]
    terminate_all(host, 9999)
    assert all(signal.SIGTERM in p.signals and signal.SIGKILL not in p.signals for p in remaining)


def test_surviving_sigkill_fails_at_the_deadline() -> None:
    host = FakeHost()
    stuck = host.add("dstate", {TAG: "r1"})
    stuck.signalled = lambda signal: None  # type: ignore[method-assign]
    began = host.clock.now
    with pytest.raises(OcfError, match=rf"dstate \(pid {stuck.pid}\) still running after SIGKILL"):
        terminate_all(host, stuck.pid)
    assert host.clock.now - began == pytest.approx(10, abs=0.2)


def test_a_process_that_forks_while_it_dies_is_followed() -> None:
    host = FakeHost()
    main = host.add("main", {TAG: "r1"})
    main.ignores = {signal.SIGTERM}
    host.clock.at(7.02, lambda: host.add("forked", {TAG: "r1"}))
    terminate_all(host, main.pid)
    assert all(p.gone for p in host.processes.values())


def test_no_wait_without_processes() -> None:
    host = FakeHost()
    began = host.clock.now
    terminate_all(host, 17)
    assert host.clock.now == began


# --- real processes


class Started:
    """Real daemons for one test, tagged with a unique resource name."""

    def __init__(self, directory: Path) -> None:
        self.host = RealHost()
        self.tag = f"test-{uuid.uuid4().hex}"
        self.directory = directory

    def spawn(self, *argv: str) -> PidRecord:
        env = {"PATH": "/usr/bin:/bin", TAG: self.tag}
        pid = self.host.spawn(argv, user="root", env=env, log=str(self.directory / "out"), cwd="/")
        process = read_process(self.host, pid)
        assert process is not None
        return PidRecord(pid, process.start)

    def python(self, code: str) -> PidRecord:
        """Run *code* as a daemon; returns when it has printed 'ready'."""
        record = self.spawn(sys.executable, "-I", "-S", "-c", code)
        until(lambda: b"ready" in (self.directory / "out").read_bytes())
        return record

    def members(self, record: PidRecord | None) -> list[Process]:
        return members(self.host, self.tag, record)

    def terminate(self, record: PidRecord | None, seconds: float) -> float:
        began = time.monotonic()
        terminate(self.host, lambda: self.members(record), record.pid if record else 0, Deadline(time, seconds), 0.5)
        return time.monotonic() - began


@pytest.fixture
def started(tmp_path: Path) -> Iterator[Started]:
    created = Started(tmp_path)
    yield created
    for process in created.members(None):
        created.host.kill(process.pid, signal.SIGKILL)


FORK_AND_SLEEP = """
import os, time
if os.fork() == 0:
    if os.fork() == 0:
        os.setsid()
    os.write(1, b'ready ')
    time.sleep(120)
time.sleep(120)
"""


def test_orphans_are_found_and_ended_after_the_main_process_was_killed(started: Started) -> None:
    record = started.python(FORK_AND_SLEEP)
    # Wait until the grandchild has called setsid.
    until(lambda: len({p.session for p in started.members(record)}) == 2 and len(started.members(record)) == 3)
    os.kill(record.pid, signal.SIGKILL)
    until(lambda: read_recorded_process(started.host, record) is None)
    remaining = started.members(record)
    assert len(remaining) == 2
    # The process that called setsid can be found only by its tag.
    assert sorted(p.session == record.pid for p in remaining) == [False, True]
    assert {p.pid for p in started.members(None)} == {p.pid for p in remaining}
    assert started.terminate(record, 5) < 5
    assert started.members(record) == started.members(None) == []


def test_untagged_child_is_found_by_its_session(started: Started) -> None:
    code = (
        "import os\nif os.fork() == 0:\n os.execve('/bin/sleep', ['sleep', '60'], {})\nos.write(1, b'ready')\nos.wait()"
    )
    record = started.python(code)
    until(lambda: "sleep" in [p.comm for p in started.members(record)])
    os.kill(record.pid, signal.SIGKILL)
    until(lambda: [p.comm for p in started.members(record)] == ["sleep"])
    assert "sleep" not in [p.comm for p in started.members(None)]
    started.terminate(record, 5)
    assert started.members(record) == []


def test_a_process_that_ignores_term_is_killed_within_the_deadline(started: Started) -> None:
    record = started.python(
        "import signal,os,time\nsignal.signal(15, signal.SIG_IGN)\nos.write(1,b'ready')\ntime.sleep(120)"
    )
    took = started.terminate(record, 6)
    assert 2.9 <= took < 6
    assert started.host.exit_status(record.pid) == -signal.SIGKILL


def test_suspended_process_exits_on_sigterm(started: Started) -> None:
    record = started.spawn("/bin/sleep", "60")
    os.kill(record.pid, signal.SIGSTOP)
    until(lambda: (read_process(started.host, record.pid) or Process(0, "", "?", parent=0, session=0, start=0)).stopped)
    assert started.terminate(record, 10) < 5
    assert started.host.exit_status(record.pid) == -signal.SIGTERM


BIG_AND_LISTENING = """
import os, socket, threading, time
listener = socket.socket()
listener.bind(("127.0.0.1", 0))
listener.listen(5)
held = bytearray(256 << 20)
held[::4096] = b"x" * (len(held) // 4096)
for _ in range(8):
    threading.Thread(target=time.sleep, args=(60,), daemon=True).start()
os.write(1, b"%d ready" % listener.getsockname()[1])
time.sleep(120)
"""


def test_process_is_gone_only_after_releasing_its_port(started: Started) -> None:
    """A killed process appears as a zombie while the kernel frees its memory, before its sockets are closed."""
    record = started.python(BIG_AND_LISTENING)
    port = int((started.directory / "out").read_text().split()[0])
    socket.create_connection(("127.0.0.1", port), timeout=5).close()
    os.kill(record.pid, signal.SIGKILL)
    while started.members(record):
        pass
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.1", port), timeout=5)


def test_a_zombie_counts_as_gone(started: Started) -> None:
    record = started.spawn("/bin/sleep", "60")
    os.kill(record.pid, signal.SIGKILL)
    until(
        lambda: (
            (read_process(started.host, record.pid) or Process(0, "", "?", parent=0, session=0, start=0)).state == "Z"
        )
    )
    assert read_recorded_process(started.host, record) is None
    assert started.members(record) == []
    assert started.terminate(record, 5) < 2.5, "nothing was waited for"
    # The exit status is still available for the exit reason of a failed start.
    assert started.host.exit_status(record.pid) == -signal.SIGKILL
    assert started.host.exit_status(record.pid) is None


def test_a_spawned_daemon_has_its_own_session_no_input_and_a_log(started: Started) -> None:
    record = started.python("import os,sys,time\nos.write(2, b'message\\n')\nos.write(1, b'ready')\ntime.sleep(120)")
    assert os.getsid(record.pid) == record.pid
    assert os.readlink(f"/proc/{record.pid}/fd/0") == "/dev/null"
    assert started.host.files.tail(str(started.directory / "out"), 2)[0] == "message"
    names = {os.readlink(f"/proc/{record.pid}/fd/{fd}") for fd in os.listdir(f"/proc/{record.pid}/fd")}
    assert names <= {"/dev/null", str(started.directory / "out")}


def test_a_command_that_does_not_end_is_killed_with_its_children(started: Started) -> None:
    env = {"PATH": "/usr/bin:/bin", TAG: started.tag}
    began = time.monotonic()
    result = started.host.run(["/bin/sh", "-c", "sleep 120 & sleep 120"], timeout=0.3, env=env)
    assert time.monotonic() - began < 50
    assert result.rc == 124
    assert result.last_line() == "/bin/sh timed out after 0.3 s"
    until(lambda: not started.members(None))


def test_run_returns_status_and_output() -> None:
    host = RealHost()
    result = host.run(["/bin/sh", "-c", "cat; echo err >&2; exit 3"], timeout=10, stdin=b"in\n")
    assert result.rc == 3
    assert result.out == "in\n"
    assert result.err == "err\n"
    assert result.last_line() == "err"
    assert host.run(["/no/such"], timeout=1).rc == 127
    assert host.run(["/etc/passwd"], timeout=1).rc == 126
    assert host.run(["/bin/true"], timeout=10).last_line() == "exit status 0 and no message"


def test_spawn_rejects_an_unknown_user(tmp_path: Path) -> None:
    with pytest.raises(KeyError):
        RealHost().spawn(["/bin/true"], user="no-such-user", env={}, log=str(tmp_path / "out"), cwd="/")


@pytest.mark.root
def test_a_daemon_runs_as_its_user(started: Started) -> None:
    env = {"PATH": "/usr/bin:/bin", TAG: started.tag}
    pid = started.host.spawn(["/bin/sleep", "60"], user="nobody", env=env, log=str(started.directory / "out"), cwd="/")
    until(
        lambda: (read_process(started.host, pid) or Process(0, "", "?", parent=0, session=0, start=0)).comm == "sleep"
    )
    status = Path(f"/proc/{pid}/status").read_text()
    uid = subprocess.run(["/usr/bin/id", "-u", "nobody"], capture_output=True, text=True, check=True).stdout.strip()
    assert f"Uid:\t{uid}\t{uid}\t{uid}\t{uid}" in status
