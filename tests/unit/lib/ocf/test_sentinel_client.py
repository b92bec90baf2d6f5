"""The agent's side of the sentinel: registration, tolerance of sentinel errors, and the sentinel check."""

from __future__ import annotations

import errno
import json
from collections.abc import Callable, Sequence

import pytest

from quorate.lib.ocf import watch_records
from quorate.lib.ocf.declare import RUN_DIR, WATCH_RECORD, Action
from quorate.lib.ocf.dispatch import call
from quorate.lib.ocf.params import Params
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import DEGRADED, ERR_GENERIC, NOT_RUNNING, SUCCESS, OcfError
from quorate.lib.system.deadline import Deadline
from tests.support.calling import RecordingLog, Service, context, run_action
from tests.support.fake_host import HTTP_OK, SIGTERM, FakeFiles, FakeHost, FakeProcess, FakeSocket

PORT = ("127.0.0.1", 8080)
PATH = f"{RUN_DIR}/sentinel/r1"
SOCKET = f"{RUN_DIR}/sentinel.sock"


class Reloading(Service):
    """An agent that supports reload-agent."""

    actions = (*Service.actions, Action("reload-agent", 5))


class FakeSentinel:
    """Records each request and whether the watch record existed then. Calls *on_request* before replying."""

    def __init__(self, host: FakeHost, on_request: Callable[[str], object] = lambda message: None) -> None:
        self.requests: list[str] = []
        self.records: list[bool] = []
        host.sockets[SOCKET] = lambda: _SentinelSocket(host, self, on_request)


class _SentinelSocket(FakeSocket):
    def __init__(self, host: FakeHost, sentinel: FakeSentinel, on_request: Callable[[str], object]) -> None:
        super().__init__(host.clock, [b"ok\n"], closes=True)
        self._host = host
        self._sentinel = sentinel
        self._on_request = on_request

    def sendall(self, data: bytes, /) -> None:
        self._sentinel.requests.append(data.decode())
        self._sentinel.records.append(PATH in self._host.files.content)
        self._on_request(data.decode())
        super().sendall(data)


@pytest.fixture
def host() -> FakeHost:
    created = FakeHost()
    created.files.put("/usr/bin/served", mode=0o755)
    created.on_spawn = lambda process: created.clock.at(0.5, lambda: created.serve(PORT, HTTP_OK))
    return created


def started(host: FakeHost, agent: type[Service] = Service, **given: str) -> FakeProcess:
    assert run_action(agent, host, "start", {"owner": "me", **given}) == (SUCCESS, "")
    return list(host.processes.values())[-1]


def record(host: FakeHost, path: str = PATH) -> watch_records.WatchRecord:
    return watch_records.WatchRecord.decode(host.files.content[path], path.rpartition("/")[2])


def test_the_paths_are_those_that_the_sentinel_reads() -> None:
    assert f"{RUN_DIR}/sentinel" == WATCH_RECORD.directory()
    assert SOCKET == watch_records.SOCKET


# --- register


def test_start_registers_the_main_process_and_parameters(host: FakeHost) -> None:
    sentinel = FakeSentinel(host)
    process = started(host, check_timeout="3s")
    found = record(host)
    assert found.instance == "r1"
    assert found.agent == "service"
    assert found.pid == process.pid
    assert found.start == process.start
    # Defaults are not recorded.
    assert found.parameters == {"owner": "me", "check_timeout": "3s"}
    assert host.files.modes[PATH] == 0o600
    assert f"{RUN_DIR}/sentinel" in host.files.directories
    assert sentinel.requests == ["forget r1\n", "watch r1\n"]
    assert sentinel.records == [False, True]


def test_record_is_versioned_json(host: FakeHost) -> None:
    process = started(host)
    assert json.loads(host.files.content[PATH]) == {
        "version": 1,
        "instance": "r1",
        "agent": "service",
        "pid": process.pid,
        "start": process.start,
        "parameters": {"owner": "me"},
    }


def test_pacemaker_variables_are_not_recorded_as_parameters(host: FakeHost) -> None:
    environ = {
        "OCF_RESKEY_owner": "me",
        "OCF_RESKEY_port": "8080",
        "OCF_RESKEY_crm_feature_set": "3.16.2",
        "OCF_RESKEY_CRM_meta_timeout": "20000",
        "OCF_RESKEY_CRM_meta_clone": "0",
        "OCF_RESOURCE_INSTANCE": "r1:0",
    }
    assert call(Service, "start", environ, host) == (SUCCESS, "")
    assert record(host).parameters == {"owner": "me", "port": "8080"}


def test_an_instance_of_a_clone_is_known_by_the_primitives_id(host: FakeHost) -> None:
    sentinel = FakeSentinel(host)
    assert call(Service, "start", {"OCF_RESKEY_owner": "me", "OCF_RESOURCE_INSTANCE": "a:0"}, host) == (SUCCESS, "")
    assert record(host, f"{RUN_DIR}/sentinel/a").instance == "a"
    assert call(Service, "stop", {"OCF_RESOURCE_INSTANCE": "a:0"}, host) == (SUCCESS, "")
    assert sentinel.requests == ["forget a\n", "watch a\n", "forget a\n"]
    assert f"{RUN_DIR}/sentinel/a" not in host.files.content


def test_a_start_registers_only_when_the_service_answers(host: FakeHost) -> None:
    sentinel = FakeSentinel(host)
    host.on_spawn = lambda process: host.clock.at(0.3, lambda: process.end(3))
    assert run_action(Service, host, "start")[0] == ERR_GENERIC
    assert PATH not in host.files.content
    assert sentinel.requests == ["forget r1\n"]


def test_start_unregisters_before_terminating_leftovers(host: FakeHost) -> None:
    host.files.directories |= {RUN_DIR, f"{RUN_DIR}/sentinel"}
    host.files.write(PATH, watch_records.WatchRecord("r1", "service", 7, 70, {}).encode())
    orphan = host.add("served", {"QUORATE_INSTANCE": "r1"})
    observed: list[tuple[str, list[int]]] = []
    sentinel = FakeSentinel(host, lambda message: observed.append((message, list(orphan.signals))))
    process = started(host)
    assert observed[0] == ("forget r1\n", [])
    assert sentinel.records[0] is False
    assert orphan.signals[0] == SIGTERM
    assert record(host).pid == process.pid


def test_a_start_of_a_running_service_registers_it_again(host: FakeHost) -> None:
    process = started(host)
    del host.files.content[PATH]
    sentinel = FakeSentinel(host)
    assert run_action(Service, host, "start") == (SUCCESS, "")
    assert record(host).pid == process.pid
    assert sentinel.requests == ["forget r1\n", "watch r1\n"]


def test_a_probe_that_finds_the_service_registers_it(host: FakeHost) -> None:
    process = started(host)
    sentinel = FakeSentinel(host)
    # A probe also replaces an existing record.
    assert run_action(Service, host, "monitor", probe=True) == (SUCCESS, "")
    del host.files.content[PATH]
    assert run_action(Service, host, "monitor", probe=True) == (SUCCESS, "")
    assert record(host).pid == process.pid
    assert sentinel.requests == ["watch r1\n"] * 2


def test_a_probe_that_finds_nothing_registers_nothing(host: FakeHost) -> None:
    sentinel = FakeSentinel(host)
    assert run_action(Service, host, "monitor", probe=True) == (NOT_RUNNING, "")
    assert sentinel.requests == []
    assert PATH not in host.files.content


def test_probe_does_not_record_invalid_values(host: FakeHost) -> None:
    # The sentinel must use the same defaults as the probe.
    started(host)
    assert run_action(Service, host, "monitor", {"check_timeout": "soon", "port": "8080"}, probe=True) == (SUCCESS, "")
    assert record(host).parameters == {"port": "8080"}


@pytest.mark.parametrize("depth", [0, 10])
def test_a_monitor_registers_a_running_service_that_has_no_record(host: FakeHost, depth: int) -> None:
    process = started(host)
    del host.files.content[PATH]
    sentinel = FakeSentinel(host)
    assert run_action(Service, host, "monitor", depth=depth) == (SUCCESS, "")
    assert record(host).pid == process.pid
    assert sentinel.requests == ["watch r1\n"]


def test_monitor_does_not_rewrite_an_existing_record(host: FakeHost, monkeypatch: pytest.MonkeyPatch) -> None:
    started(host)
    sentinel = FakeSentinel(host)
    host.connections.clear()
    paths: list[str] = []
    exists = host.files.exists
    monkeypatch.setattr(host.files, "exists", lambda path: paths.append(path) or exists(path))
    monkeypatch.setattr(host.files, "write", None)
    monkeypatch.setattr(host.files, "make_dir", None)
    assert run_action(Service, host, "monitor") == (SUCCESS, "")
    assert paths.count(PATH) == 1
    assert host.connections == [PORT]
    assert sentinel.requests == []


def test_a_monitor_of_a_failed_service_registers_nothing(host: FakeHost) -> None:
    process = started(host)
    del host.files.content[PATH]
    host.sockets.clear()
    sentinel = FakeSentinel(host)
    assert run_action(Service, host, "monitor")[0] == ERR_GENERIC
    process.end(-9)
    assert run_action(Service, host, "monitor") == (NOT_RUNNING, "")
    assert sentinel.requests == []
    assert PATH not in host.files.content


def test_monitor_recreates_the_runtime_directory(host: FakeHost) -> None:
    process = started(host)
    for path in [p for p in host.files.content if p.startswith(f"{RUN_DIR}/")]:
        del host.files.content[path]
    host.files.directories -= {RUN_DIR, f"{RUN_DIR}/sentinel"}
    assert run_action(Service, host, "monitor") == (SUCCESS, "")
    assert record(host).pid == process.pid
    assert {RUN_DIR, f"{RUN_DIR}/sentinel"} <= host.files.directories


def test_a_reload_writes_the_new_parameters(host: FakeHost) -> None:
    process = started(host, Reloading)
    sentinel = FakeSentinel(host)
    assert run_action(Reloading, host, "reload-agent", {"owner": "me", "check_timeout": "9s"}) == (SUCCESS, "")
    assert record(host).parameters == {"owner": "me", "check_timeout": "9s"}
    assert record(host).pid == process.pid
    assert sentinel.requests == ["watch r1\n"]


def test_a_reload_that_fails_leaves_the_record_as_it_was(host: FakeHost) -> None:
    class FailingReload(Reloading):
        def reload(self) -> None:
            raise OcfError(ERR_GENERIC, "no")

    started(host, FailingReload)
    before = host.files.content[PATH]
    assert run_action(FailingReload, host, "reload-agent", {"owner": "me", "port": "8081"})[0] == ERR_GENERIC
    assert host.files.content[PATH] == before


def test_agent_with_its_own_reload_still_updates_the_record(host: FakeHost) -> None:
    class OwnReload(Reloading):
        def reload(self) -> None:
            """Like RabbitMQ's, this does not call super()."""

    started(host, OwnReload)
    assert run_action(OwnReload, host, "reload-agent", {"owner": "me", "check_timeout": "9s"}) == (SUCCESS, "")
    assert record(host).parameters["check_timeout"] == "9s"


def test_reload_of_a_stopped_service_registers_nothing(host: FakeHost) -> None:
    started(host, Reloading)
    assert run_action(Reloading, host, "stop") == (SUCCESS, "")
    run_action(Reloading, host, "reload-agent")
    assert PATH not in host.files.content


# --- unregister


def test_stop_unregisters_first(host: FakeHost) -> None:
    order: list[str] = []

    class Ordered(Service):
        def before_stop(self) -> None:
            order.append("before_stop")

    process = started(host)
    signalled = process.signalled
    process.signalled = lambda signal: (order.append(f"signal {signal}"), signalled(signal))  # type: ignore[method-assign]
    sentinel = FakeSentinel(host, lambda message: order.append(message.strip()))
    assert run_action(Ordered, host, "stop") == (SUCCESS, "")
    assert order[:3] == ["forget r1", "before_stop", f"signal {SIGTERM}"]
    assert sentinel.records == [False]
    assert PATH not in host.files.content


def test_failed_stop_stays_unregistered(host: FakeHost) -> None:
    process = started(host)
    process.signalled = lambda signal: None  # type: ignore[method-assign]
    assert run_action(Service, host, "stop")[0] == ERR_GENERIC
    assert PATH not in host.files.content


def test_stop_without_a_record_logs_nothing(host: FakeHost) -> None:
    log = RecordingLog()
    assert run_action(Service, host, "stop", log=log) == (SUCCESS, "")
    assert log.lines == []


# --- sentinel errors never fail an action


def no_space(*_: object) -> None:
    raise OSError(errno.ENOSPC, "No space left on device")


@pytest.mark.parametrize("what", ["write", "make_dir"])
def test_full_disk_only_logs_a_warning(host: FakeHost, monkeypatch: pytest.MonkeyPatch, what: str) -> None:
    process = started(host)
    sentinel = FakeSentinel(host)
    real: Callable[..., None] = getattr(host.files, what)

    def full(path: str, *rest: object) -> None:
        if "/sentinel" in path:
            no_space()
        real(path, *rest)

    monkeypatch.setattr(host.files, what, full)
    for action, probe in (("start", False), ("monitor", True), ("monitor", False), ("reload-agent", False)):
        host.files.content.pop(PATH, None)
        log = RecordingLog()
        assert run_action(Reloading, host, action, probe=probe, log=log) == (SUCCESS, ""), action
        lines = [line for line in log.lines if "sentinel" in line]
        message = f"WARNING: {action}: the sentinel will not watch r1: [Errno 28] No space left on device"
        # Recurring monitors retry without repeating the warning.
        assert lines == ([] if action == "monitor" and not probe else [message]), action
    # No watch request is sent without a record.
    assert sentinel.requests == ["forget r1\n"]
    assert not process.gone


@pytest.mark.parametrize(
    "error", [PermissionError(13, "no"), IsADirectoryError(21, "Is a directory"), RuntimeError("odd")]
)
def test_unremovable_record_does_not_fail_a_stop(
    host: FakeHost, monkeypatch: pytest.MonkeyPatch, error: Exception
) -> None:
    started(host)
    sentinel = FakeSentinel(host)
    remove = host.files.remove

    def broken(path: str) -> None:
        if path == PATH:
            raise error
        remove(path)

    monkeypatch.setattr(host.files, "remove", broken)
    log = RecordingLog()
    assert run_action(Service, host, "stop", log=log) == (SUCCESS, "")
    # The request is still needed, because the sentinel keeps the record in memory.
    assert sentinel.requests == ["forget r1\n"]
    assert len([line for line in log.lines if "cannot remove the sentinel's watch record" in line]) == 1


def test_absent_sentinel_is_not_logged(host: FakeHost) -> None:
    log = RecordingLog()
    assert run_action(Service, host, "start", log=log) == (SUCCESS, "")
    assert run_action(Service, host, "stop", log=log) == (SUCCESS, "")
    assert not [line for line in log.lines if "sentinel" in line]
    assert host.connections.count(SOCKET) == 3


@pytest.mark.parametrize("answers", [(), (b"error: what?\n",), (b"",)], ids=["hung", "refuses", "closes"])
def test_unresponsive_sentinel_costs_at_most_half_a_second(host: FakeHost, answers: Sequence[bytes]) -> None:
    process = started(host)
    host.sockets[SOCKET] = lambda: FakeSocket(host.clock, answers, closes=answers == (b"",))
    began = host.clock.now
    log = RecordingLog()
    host.files.content.pop(PATH)
    assert run_action(Service, host, "monitor", log=log) == (SUCCESS, "")
    assert host.clock.now - began <= 0.5
    assert PATH in host.files.content
    assert run_action(Service, host, "stop", log=log) == (SUCCESS, "")
    assert process.gone
    assert host.clock.now - began < 2
    assert not [line for line in log.lines if "sentinel" in line]


def test_broken_sentinel_connection_is_ignored(host: FakeHost) -> None:
    class Broken(FakeSocket):
        def sendall(self, data: bytes, /) -> None:
            raise BrokenPipeError(errno.EPIPE, "Broken pipe")

    host.sockets[SOCKET] = lambda: Broken(host.clock, [])
    started(host)
    assert run_action(Service, host, "stop") == (SUCCESS, "")


def test_unwatched_agent_never_contacts_the_sentinel(host: FakeHost) -> None:
    class Unwatched(Reloading):
        watched = False

    sentinel = FakeSentinel(host)
    started(host, Unwatched)
    for action, probe in (("monitor", False), ("monitor", True), ("reload-agent", False), ("start", False)):
        assert run_action(Unwatched, host, action, probe=probe) == (SUCCESS, "")
    assert run_action(Unwatched, host, "stop") == (SUCCESS, "")
    assert sentinel.requests == []
    assert f"{RUN_DIR}/sentinel" not in host.files.directories


# --- sentinel_check


def sentinel_check(agent: type[Service], host: FakeHost, seconds: float = 1.0) -> str:
    called = context(host, "monitor")
    return agent(called, Params(agent.parameters, {"owner": "me"})).sentinel_check(Deadline(host.clock, seconds))


def test_check_of_a_healthy_service_passes(host: FakeHost) -> None:
    host.serve(PORT, HTTP_OK)
    assert sentinel_check(Service, host) == ""
    assert host.connections == [PORT]


def test_only_every_nth_check_is_a_full_one(host: FakeHost) -> None:
    class SparseChecks(Service):
        full_check_every = 5

    sockets: list[FakeSocket] = []

    def serve(*answers: bytes) -> None:
        host.serve(PORT, *answers)
        created = host.sockets[PORT]
        host.sockets[PORT] = lambda: sockets.append(created()) or sockets[-1]

    def full_checks() -> int:
        return sum(bool(each.sent) for each in sockets)

    agent = SparseChecks(context(host, action="monitor"), Params(SparseChecks.parameters, {}, lenient=True))
    serve(HTTP_OK)
    for _ in range(11):
        assert agent.sentinel_check(Deadline(host.clock, 1.0)) == ""
        assert agent.is_healthy()
    assert len(sockets) == 11
    assert full_checks() == 3
    # The next full check finds the error, and all further checks are full ones.
    serve(b"HTTP/1.0 503 Busy\r\n\r\n")
    observed = [agent.sentinel_check(Deadline(host.clock, 1.0)) for _ in range(7)]
    assert observed == [""] * 4 + ["answers with HTTP status 503"] * 3
    serve(HTTP_OK)
    before = full_checks()
    assert agent.sentinel_check(Deadline(host.clock, 1.0)) == ""
    assert full_checks() == before + 1
    # A connection-only check detects a refused connection.
    agent.sentinel_check(Deadline(host.clock, 1.0))
    del host.sockets[PORT]
    assert agent.sentinel_check(Deadline(host.clock, 1.0)) == "127.0.0.1:8080: connection refused"
    assert not agent.is_healthy()


def test_check_returns_the_failure(host: FakeHost) -> None:
    assert sentinel_check(Service, host) == "127.0.0.1:8080: connection refused"
    host.serve(PORT, b"HTTP/1.0 503 Busy\r\n\r\n")
    assert sentinel_check(Service, host) == "answers with HTTP status 503"


def test_local_resource_shortage_is_not_a_service_failure(host: FakeHost, monkeypatch: pytest.MonkeyPatch) -> None:
    def out_of_descriptors(address: object, timeout: float) -> FakeSocket:
        raise OSError(errno.EMFILE, "Too many open files")

    monkeypatch.setattr(host, "connect", out_of_descriptors)
    with pytest.raises(OcfError, match=r"Cannot open a socket to check .*: too many open files"):
        sentinel_check(Service, host)


def test_check_respects_its_deadline(host: FakeHost) -> None:
    host.serve(PORT)
    began = host.clock.now
    assert sentinel_check(Service, host) == "127.0.0.1:8080 accepted the connection but did not answer within 1.0 s"
    assert host.clock.now - began == pytest.approx(1, abs=0.05)


def test_backend_error_is_unhealthy_until_a_full_check_passes(host: FakeHost) -> None:
    class WithBackend(Service):
        full_check_every = 5

        def is_failure_urgent(self, error: HealthCheckError) -> bool:
            return False

    agent = WithBackend(context(host, action="monitor"), Params(WithBackend.parameters, {}, lenient=True))

    def healthy() -> list[bool]:
        return [agent.sentinel_check(Deadline(host.clock, 1.0)) == "" and agent.is_healthy() for _ in range(5)]

    host.serve(PORT, b"HTTP/1.0 503 Busy\r\n\r\n")
    assert healthy() == [False] * 5
    host.serve(PORT, HTTP_OK)
    assert healthy() == [True] * 5
    host.serve(PORT, b"HTTP/1.0 503 Busy\r\n\r\n")
    assert healthy() == [False] * 5


def test_degraded_service_is_not_a_failure(host: FakeHost) -> None:
    class Degraded(Service):
        def diagnose(self, error: HealthCheckError) -> OcfError:
            return OcfError(DEGRADED, f"{error.detail}, and the database is gone")

    host.serve(PORT, b"HTTP/1.0 500 Oops\r\n\r\n")
    assert sentinel_check(Degraded, host) == ""


def test_diagnosis_uses_the_deadline_of_the_check(host: FakeHost) -> None:
    """With the agent's original, expired deadline every backend would appear to be down."""
    remaining: list[float] = []

    class Diagnosing(Service):
        def diagnose(self, error: HealthCheckError) -> OcfError:
            remaining.append(self.deadline.remaining())
            return super().diagnose(error)

    agent = Diagnosing(context(host, "monitor"), Params(Diagnosing.parameters, {"owner": "me"}))
    host.clock.sleep(3600)
    assert agent.sentinel_check(Deadline(host.clock, 1.0))
    assert remaining == [1.0]


def test_check_writes_no_files(host: FakeHost, monkeypatch: pytest.MonkeyPatch) -> None:
    host.serve(PORT, HTTP_OK)
    for name in ("write", "remove", "make_dir"):
        monkeypatch.setattr(FakeFiles, name, None)
    assert sentinel_check(Service, host) == ""
