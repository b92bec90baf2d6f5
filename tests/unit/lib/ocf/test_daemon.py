"""Start, stop and monitor of a daemon agent on the fake machine."""

from __future__ import annotations

import errno
from collections.abc import Callable

import pytest

from quorate.lib.ocf.declare import RUN_DIR
from quorate.lib.ocf.supervised import LOG_DIR
from quorate.lib.rc import ERR_CONFIGURED, ERR_GENERIC, ERR_INSTALLED, NOT_RUNNING, SUCCESS
from quorate.lib.system.host import Result
from quorate.lib.system.process import TAG
from tests.support.calling import RecordingLog, Service, run_action
from tests.support.fake_host import HTTP_OK, SIGKILL, SIGSTOP, SIGTERM, FakeHost, FakeProcess

PORT = ("127.0.0.1", 8080)
RECORD = f"{RUN_DIR}/r1.pid"


@pytest.fixture
def host() -> FakeHost:
    """A machine where the service is installed and would answer half a second after its start."""
    created = FakeHost()
    created.files.put("/usr/bin/served", mode=0o755)
    created.on_spawn = lambda process: created.clock.at(0.5, lambda: created.serve(PORT, HTTP_OK))
    return created


def started(host: FakeHost) -> FakeProcess:
    assert run_action(Service, host, "start") == (SUCCESS, "")
    return list(host.processes.values())[-1]


# --- start


def test_start_returns_when_the_service_answers(host: FakeHost) -> None:
    began = host.clock.now
    process = started(host)
    assert host.spawned == [["/usr/bin/served", "--serve"]]
    assert 0.5 <= host.clock.now - began < 1
    assert host.files.content[RECORD] == f"{process.pid} {process.start}\n".encode()
    assert process.environ[TAG] == "r1"
    assert {RUN_DIR, LOG_DIR} <= host.files.directories


def test_start_of_a_running_service_starts_nothing(host: FakeHost) -> None:
    started(host)
    assert run_action(Service, host, "start") == (SUCCESS, "")
    assert len(host.spawned) == 1


@pytest.mark.parametrize("path", [f"{LOG_DIR}/r1.out", "/var/log/served.log"])
def test_start_of_a_running_service_quotes_only_new_errors(host: FakeHost, path: str) -> None:
    process = started(host)
    host.files.put(path, "[ERROR] last week\n")
    del host.sockets[PORT]
    host.clock.at(1, lambda: host.files.put(path, "[ERROR] last week\n[ERROR] just now\n"))
    host.clock.at(2, lambda: process.end(1))
    rc, reason = run_action(Service, host, "start")
    assert rc == ERR_GENERIC
    assert "just now" in reason
    assert "last week" not in reason


def test_start_terminates_leftover_processes(host: FakeHost) -> None:
    orphan = host.add("served", {TAG: "r1"})
    log = RecordingLog()
    assert run_action(Service, host, "start", log=log) == (SUCCESS, "")
    assert orphan.signals[0] == SIGTERM
    assert any("terminating leftover processes: served" in line for line in log.lines)


def test_port_in_use_fails_the_start_before_spawning(host: FakeHost) -> None:
    host.serve(PORT, HTTP_OK)
    rc, reason = run_action(Service, host, "start")
    assert rc == ERR_GENERIC
    assert reason == "port 8080 on 127.0.0.1 is already in use by another process"
    assert host.spawned == []
    assert RECORD not in host.files.content


def dies(host: FakeHost, status: int) -> Callable[[FakeProcess], object]:
    def on_spawn(process: FakeProcess) -> None:
        host.files.put(f"{LOG_DIR}/r1.out", "one\ntwo\nthree\ncannot bind\n")
        host.files.put("/var/log/served.log", "own log's last line\n")
        host.clock.at(0.3, lambda: process.end(status))

    return on_spawn


@pytest.mark.parametrize(("status", "expected"), [(3, "with status 3"), (-11, "on signal 11"), (0, "with status 0")])
def test_exit_during_startup_reports_status_and_last_log_line(host: FakeHost, status: int, expected: str) -> None:
    host.on_spawn = dies(host, status)
    began = host.clock.now
    log = RecordingLog()
    rc, reason = run_action(Service, host, "start", log=log)
    assert rc == ERR_GENERIC
    assert reason == f"Exited {expected}; last log line: own log's last line"
    # The agent's log has more lines than the exit reason.
    assert any("cannot bind\nown log's last line" in line for line in log.lines)
    assert host.clock.now - began < 2


def test_start_timeout_reports_the_last_check_error(host: FakeHost) -> None:
    host.on_spawn = lambda process: host.files.put(f"{LOG_DIR}/r1.out", "still loading\n")
    began = host.clock.now
    rc, reason = run_action(Service, host, "start", timeout=50)
    assert rc == ERR_GENERIC
    assert reason == ("service not ready after 47 s: 127.0.0.1:8080: connection refused; last log line: still loading")
    assert 47 <= host.clock.now - began < 50


def test_hung_start_fails_before_the_action_timeout(host: FakeHost) -> None:
    host.on_spawn = lambda process: host.clock.at(0.1, lambda: host.serve(PORT))
    began = host.clock.now
    rc, reason = run_action(Service, host, "start", timeout=20)
    assert rc == ERR_GENERIC
    assert "accepted the connection but did not answer" in reason
    assert host.clock.now - began < 20


def test_a_start_whose_service_answers_500_waits(host: FakeHost) -> None:
    host.on_spawn = lambda process: host.serve(PORT, b"HTTP/1.0 503 Busy\r\n\r\n")
    host.clock.at(5, lambda: host.serve(PORT, HTTP_OK))
    began = host.clock.now
    assert run_action(Service, host, "start") == (SUCCESS, "")
    assert 5 <= host.clock.now - began < 6


def test_start_without_the_binary(host: FakeHost) -> None:
    del host.files.content["/usr/bin/served"]
    assert run_action(Service, host, "start") == (
        ERR_INSTALLED,
        "/usr/bin/served is not installed on this host (parameter binary)",
    )


def test_start_without_the_user(host: FakeHost) -> None:
    class Unknown(Service):
        user = "nobody-here"

    assert run_action(Unknown, host, "start") == (ERR_INSTALLED, "there is no user nobody-here on this host")


# --- stop


def test_stop_terminates_the_service_and_removes_the_pid_file(host: FakeHost) -> None:
    process = started(host)
    assert run_action(Service, host, "stop") == (SUCCESS, "")
    assert process.gone
    assert RECORD not in host.files.content
    assert run_action(Service, host, "stop") == (SUCCESS, "")
    assert run_action(Service, host, "monitor", probe=True) == (NOT_RUNNING, "")


@pytest.mark.parametrize(
    "given",
    [{}, {"port": "http", "check_timeout": "soon"}, {"binary": "/no/such", "port": "0"}, {"owner": ""}],
    ids=["none", "invalid", "wrong", "empty"],
)
def test_stop_works_without_binary_or_valid_parameters(host: FakeHost, given: dict[str, str]) -> None:
    process = started(host)
    del host.files.content["/usr/bin/served"]
    assert run_action(Service, host, "stop", given) == (SUCCESS, "")
    assert process.gone


def test_stop_escalates_to_sigkill_in_time(host: FakeHost) -> None:
    process = started(host)
    process.ignores = {SIGTERM}
    began = host.clock.now
    assert run_action(Service, host, "stop", timeout=10) == (SUCCESS, "")
    assert process.gone
    assert 6 < host.clock.now - began < 9.2


def test_stop_of_a_stopped_process(host: FakeHost) -> None:
    process = started(host)
    process.signalled(SIGSTOP)
    began = host.clock.now
    assert run_action(Service, host, "stop") == (SUCCESS, "")
    assert host.clock.now - began < 1


def test_stop_fails_if_a_process_survives(host: FakeHost) -> None:
    process = started(host)
    process.signalled = lambda signal: None  # type: ignore[method-assign]
    rc, reason = run_action(Service, host, "stop", timeout=10)
    assert rc == ERR_GENERIC
    assert reason == f"served (pid {process.pid}) still running after SIGKILL"
    # The next stop needs the pid file.
    assert RECORD in host.files.content


def test_stop_after_the_record_was_lost(host: FakeHost) -> None:
    process = started(host)
    del host.files.content[RECORD]
    assert run_action(Service, host, "stop") == (SUCCESS, "")
    assert process.gone


def test_stop_leaves_other_instances_alone(host: FakeHost) -> None:
    other = host.add("served", {TAG: "r2"})
    started(host)
    assert run_action(Service, host, "stop") == (SUCCESS, "")
    assert other.signals == []


def test_a_reused_pid_is_not_stopped(host: FakeHost) -> None:
    process = started(host)
    process.end(-9)
    foreign = host.add("sshd", pid=process.pid, start=process.start + 500)
    assert run_action(Service, host, "stop") == (SUCCESS, "")
    assert foreign.signals == []


# --- monitor


def test_monitor_of_a_good_service(host: FakeHost) -> None:
    started(host)
    host.connections.clear()
    assert run_action(Service, host, "monitor") == (SUCCESS, "")
    assert host.connections == [PORT]


def test_monitor_without_a_record_or_a_process(host: FakeHost) -> None:
    assert run_action(Service, host, "monitor") == (NOT_RUNNING, "")
    assert host.connections == []


@pytest.mark.parametrize("garbage", ["", "x", "1", "99999 1", "1 2 3"])
def test_monitor_with_a_garbage_record(host: FakeHost, garbage: str) -> None:
    host.files.directories.add(RUN_DIR)
    host.files.put(RECORD, garbage)
    assert run_action(Service, host, "monitor") == (NOT_RUNNING, "")


def test_monitor_does_not_take_a_reused_pid_for_ours(host: FakeHost) -> None:
    process = started(host)
    process.end(-9)
    host.add("sshd", pid=process.pid, start=process.start + 500)
    assert run_action(Service, host, "monitor") == (NOT_RUNNING, "")


def test_monitor_with_the_main_process_gone_and_workers_left(host: FakeHost) -> None:
    process = started(host)
    worker = host.add("worker", {TAG: "r1"}, session=process.pid)
    process.end(-9)
    rc, reason = run_action(Service, host, "monitor")
    assert rc == ERR_GENERIC
    assert reason == f"the main process has exited, leaving orphans: worker (pid {worker.pid})"


def test_helpers_alone_are_not_the_service(host: FakeHost) -> None:
    process = started(host)
    helper = host.add("helperd", {TAG: "r1"})
    process.end(-9)
    assert run_action(Service, host, "monitor") == (NOT_RUNNING, "")
    assert run_action(Service, host, "stop") == (SUCCESS, "")
    assert helper.gone


def test_monitor_of_a_suspended_process_fails_without_connecting(host: FakeHost) -> None:
    process = started(host)
    process.signalled(SIGSTOP)
    host.connections.clear()
    rc, reason = run_action(Service, host, "monitor")
    assert rc == ERR_GENERIC
    assert reason == f"served (pid {process.pid}) is suspended by SIGSTOP or a debugger"
    assert host.connections == []


def test_monitor_of_a_hung_service(host: FakeHost) -> None:
    started(host)
    host.serve(PORT)
    began = host.clock.now
    rc, reason = run_action(Service, host, "monitor")
    assert rc == ERR_GENERIC
    assert reason == "127.0.0.1:8080 accepted the connection but did not answer within 2.0 s"
    assert host.clock.now - began == pytest.approx(2, abs=0.1)


def test_check_timeout_is_limited_by_the_action_timeout(host: FakeHost) -> None:
    started(host)
    host.serve(PORT)
    began = host.clock.now
    assert run_action(Service, host, "monitor", {"owner": "me", "check_timeout": "60s"}, timeout=10)[0] == ERR_GENERIC
    assert host.clock.now - began < 10


def test_monitor_fails_on_refused_connection(host: FakeHost) -> None:
    started(host)
    host.sockets.clear()
    assert run_action(Service, host, "monitor") == (ERR_GENERIC, "127.0.0.1:8080: connection refused")


def test_service_is_adopted_after_losing_its_pid_file(host: FakeHost) -> None:
    process = started(host)
    worker = host.add("worker", {TAG: "r1"}, session=process.pid)
    del host.files.content[RECORD]
    assert run_action(Service, host, "monitor") == (SUCCESS, "")
    assert host.files.content[RECORD] == f"{process.pid} {process.start}\n".encode()
    assert run_action(Service, host, "stop") == (SUCCESS, "")
    assert worker.gone


def test_adoption_succeeds_if_the_pid_file_cannot_be_written(host: FakeHost, monkeypatch: pytest.MonkeyPatch) -> None:
    started(host)
    del host.files.content[RECORD]

    def full(path: str, data: bytes, mode: int = 0o600) -> None:
        raise OSError(errno.ENOSPC, "No space left on device", path)

    monkeypatch.setattr(host.files, "write", full)
    assert run_action(Service, host, "monitor") == (SUCCESS, "")


def test_oldest_session_leader_is_adopted(host: FakeHost) -> None:
    # The order of /proc does not show which process came first.
    child = host.add("child", {TAG: "r1"}, pid=50, start=9000)
    main = host.add("served", {TAG: "r1"}, pid=60, start=1000)
    host.serve(PORT, HTTP_OK)
    assert run_action(Service, host, "monitor") == (SUCCESS, "")
    assert host.files.content[RECORD] == f"{main.pid} {main.start}\n".encode(), f"adopted pid {child.pid}"


def test_a_bad_parameter_fails_a_recurring_monitor_but_no_probe(host: FakeHost) -> None:
    assert run_action(Service, host, "monitor", {}, probe=True) == (NOT_RUNNING, "")
    assert run_action(Service, host, "monitor", {})[0] == ERR_CONFIGURED


@pytest.mark.parametrize(("node", "expected"), [("n1", [False, True, True, False, False]), ("", [False] * 5)])
def test_retry_is_delayed_from_the_second_failed_start(host: FakeHost, node: str, expected: list[bool]) -> None:
    host.commands["cibadmin"] = Result(0, "", "")
    works = host.on_spawn

    def is_delayed(on_spawn: Callable[[FakeProcess], object]) -> bool:
        host.on_spawn = on_spawn
        host.ran.clear()
        run_action(Service, host, "start", node=node)
        updates = [argv for argv in host.ran if argv[:2] == ["cibadmin", "--modify"]]
        run_action(Service, host, "stop", node=node)
        host.sockets.clear()
        return bool(updates)

    fails = dies(host, 1)
    assert [is_delayed(each) for each in (fails, fails, fails, works, fails)] == expected


@pytest.mark.parametrize("directory", ["/var/log", RUN_DIR])
def test_failed_start_names_a_full_file_system(host: FakeHost, directory: str) -> None:
    host.files.obstacles[directory] = "is full"
    host.on_spawn = dies(host, -6)
    rc, reason = run_action(Service, host, "start")
    assert rc == ERR_GENERIC
    assert reason.startswith(f"The file system of {directory} is full: Exited on signal 6")


def test_monitor_names_a_hung_disk(host: FakeHost) -> None:
    thread = f"/proc/{started(host).pid}/task/7"
    host.serve(PORT)
    host.files.put(f"{thread}/schedstat", "5 5 1")
    host.files.put(f"{thread}/stat", "7 (served) D 1")
    rc, reason = run_action(Service, host, "monitor")
    assert rc == ERR_GENERIC
    assert reason[:9] == "Hung disk"


# --- the stop after a fault that the sentinel has found


def stop_after(host: FakeHost, reply: bytes) -> int:
    host.serve(f"{RUN_DIR}/sentinel.sock", reply)
    return run_action(Service, host, "stop")[0]


def test_sick_service_is_killed_and_its_sockets_are_closed(host: FakeHost) -> None:
    process = started(host)
    sockets = (
        f'LISTEN 0 80 192.0.2.1:8080 0.0.0.0:* users:(("service",pid={process.pid},fd=3))',
        f'ESTAB 0 0 192.0.2.1:40000 192.0.2.2:4567 users:(("service",pid={process.pid},fd=4))',
        f'LISTEN 0 80 192.0.2.100:8080 0.0.0.0:* users:(("haproxy",pid={process.pid}1,fd=3))',
    )
    host.commands["ss"] = Result(0, "\n".join(sockets), "")
    assert stop_after(host, b"ok sick\n") == SUCCESS
    assert process.signals == [SIGKILL]
    assert ["ss", "--tcp", "--all", "--numeric", "--kill", "src 192.0.2.1:40000 or src 192.0.2.1:8080"] in host.ran


def test_stop_fails_while_the_disk_holds_the_killed_process(host: FakeHost, monkeypatch: pytest.MonkeyPatch) -> None:
    process = started(host)
    process.state = "D"
    monkeypatch.setattr(process, "end", lambda status: None)
    assert stop_after(host, b"ok sick\n") == ERR_GENERIC


@pytest.mark.parametrize("reply", [b"ok\n", b"error: sick\n", b""])
def test_any_other_stop_is_graceful(host: FakeHost, reply: bytes) -> None:
    process = started(host)
    assert stop_after(host, reply) == SUCCESS
    assert process.signals[0] == SIGTERM
    assert SIGKILL not in process.signals
    assert not any("--kill" in argv for argv in host.ran)
