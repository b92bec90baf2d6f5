"""The agent that runs the sentinel."""

from __future__ import annotations

import pytest

from quorate.agents.sentinel.agent import Sentinel, parse_watch
from quorate.agents.sentinel.options import Options
from quorate.lib.ocf.declare import RUN_DIR, WATCH_RECORD
from quorate.lib.ocf.watch_records import SOCKET
from quorate.lib.rc import ERR_CONFIGURED, ERR_GENERIC, ERR_INSTALLED, NOT_RUNNING, SUCCESS, OcfError
from tests.support.calling import RecordingLog, run_action
from tests.support.fake_host import FakeHost, FakeProcess

BINARY = "/usr/sbin/quorate-sentinel"

RECORD_DIR = WATCH_RECORD.directory()


@pytest.fixture
def host() -> FakeHost:
    fake = FakeHost()
    fake.files.put(BINARY, mode=0o755)
    fake.on_spawn = lambda process: fake.clock.at(0.3, lambda: fake.serve(SOCKET, b"pong\n", closes=True))
    return fake


def run(host: FakeHost, action: str, log: RecordingLog | None = None, **given: str):  # type: ignore[no-untyped-def]
    return run_action(Sentinel, host, action, given, instance="sentinel", log=log)


def started(host: FakeHost, **given: str) -> FakeProcess:
    assert run(host, "start", **given) == (SUCCESS, "")
    return list(host.processes.values())[-1]


def test_start_monitor_stop(host: FakeHost) -> None:
    process = started(host)
    assert host.spawned == [[BINARY, "daemon", "sentinel"]]
    assert run(host, "monitor") == (SUCCESS, "")
    assert run(host, "stop") == (SUCCESS, "")
    assert process.gone
    assert run(host, "monitor") == (NOT_RUNNING, "")


def test_parameters_are_passed_to_the_daemon(host: FakeHost) -> None:
    given = {"watch": " haproxy=/run/haproxy.pid  vip=/run/v=ip.pid ", "metrics_port": "9105", "sick_nodes": "report"}
    started(host, **given)
    options = Options(host.spawned[0][2:])
    assert options.pid_files == {"haproxy": "/run/haproxy.pid", "vip": "/run/v=ip.pid"}
    assert (options.instance, options.metrics_port, options.reports_only) == ("sentinel", 9105, True)


def test_reload_hands_the_peers_to_the_running_daemon(host: FakeHost) -> None:
    process = started(host, peers="n1=10.0.0.1")
    host.serve(SOCKET, b"ok\n", closes=True)
    assert run(host, "reload-agent", peers="n1=10.0.0.1  n2=10.0.0.2") == (SUCCESS, "")
    assert host.opened[-1].sent == b"peers n1=10.0.0.1 n2=10.0.0.2\n"
    assert not process.gone


@pytest.mark.parametrize("reply", [b"error: expected ping\n", b""])
def test_reload_restarts_a_daemon_that_does_not_accept_the_peers(host: FakeHost, reply: bytes) -> None:
    process = started(host)
    host.serve(SOCKET, reply, closes=True)
    assert run(host, "reload-agent", peers="n1=10.0.0.1") == (SUCCESS, "")
    assert process.gone
    assert "peers=n1=10.0.0.1" in host.spawned[1]


@pytest.mark.parametrize("ports", ["25672,4369", "70000", " ".join(["1"] * 16)])
def test_malformed_ports_are_refused(host: FakeHost, ports: str) -> None:
    rc, reason = run(host, "validate-all", isolated_ports=ports)
    assert rc == ERR_CONFIGURED
    assert reason == f"Parameter isolated_ports must contain up to 15 ports, not '{ports}'"


@pytest.mark.parametrize(
    ("watch", "expected"),
    [
        ("haproxy", "must contain RESOURCE=/PID/FILE pairs, not 'haproxy'"),
        ("haproxy=", "must contain RESOURCE=/PID/FILE pairs, not 'haproxy='"),
        ("=/run/x.pid", "must contain RESOURCE=/PID/FILE pairs, not '=/run/x.pid'"),
        ("a=/run/a.pid haproxy=run/x.pid", "must contain RESOURCE=/PID/FILE pairs, not 'haproxy=run/x.pid'"),
        ("haproxy:0=/run/x.pid", "must contain RESOURCE=/PID/FILE pairs, not 'haproxy:0=/run/x.pid'"),
        ("../x=/run/x.pid", "must contain RESOURCE=/PID/FILE pairs, not '../x=/run/x.pid'"),
        ("a=/run/a.pid a=/run/b.pid", "lists a twice"),
    ],
)
def test_malformed_watch_is_refused_before_the_start(host: FakeHost, watch: str, expected: str) -> None:
    for action in ("start", "validate-all"):
        assert run(host, action, watch=watch) == (ERR_CONFIGURED, f"Parameter watch {expected}")
    assert host.spawned == []
    with pytest.raises(OcfError):
        parse_watch(watch)


def test_malformed_watch_does_not_fail_stop_or_monitor(host: FakeHost) -> None:
    process = started(host)
    assert run(host, "monitor", watch="haproxy") == (SUCCESS, "")
    assert run(host, "stop", watch="haproxy", metrics_port="many") == (SUCCESS, "")
    assert process.gone


def test_empty_watch() -> None:
    assert parse_watch("") == parse_watch(" ") == {}


def test_missing_binary_is_err_installed(host: FakeHost) -> None:
    del host.files.content[BINARY]
    assert run(host, "start")[0] == ERR_INSTALLED


def test_daemon_uses_the_pacemaker_log_by_default(host: FakeHost) -> None:
    log = RecordingLog()
    log.environ = {"PCMK_logfile": "/var/log/pacemaker/pacemaker.log"}
    assert run(host, "start", log=log) == (SUCCESS, "")
    assert list(host.processes.values())[-1].environ["HA_logfile"] == "/var/log/pacemaker/pacemaker.log"


def test_log_parameter_sets_the_log_file(host: FakeHost) -> None:
    assert run_action(Sentinel, host, "start", {"log": "/var/log/s.log"}, instance="sentinel") == (SUCCESS, "")
    assert list(host.processes.values())[-1].environ["HA_logfile"] == "/var/log/s.log"


def test_no_log_file_is_passed_if_none_is_configured(host: FakeHost) -> None:
    assert "HA_logfile" not in started(host).environ


@pytest.mark.parametrize(
    ("answer", "expected"),
    [
        (b"ping?\n", f"Unexpected reply to ping on {SOCKET}"),
        (b"", f"{SOCKET} accepted the connection but did not answer within 5.0 s"),
    ],
    ids=["wrong reply", "hung"],
)
def test_wrong_or_missing_ping_reply_fails_the_monitor(host: FakeHost, answer: bytes, expected: str) -> None:
    started(host)
    host.serve(SOCKET, *[answer] if answer else [])
    began = host.clock.now
    assert run(host, "monitor") == (ERR_GENERIC, expected)
    assert host.clock.now - began < 6


def test_a_daemon_without_its_socket_is_failed(host: FakeHost) -> None:
    started(host)
    host.sockets.clear()
    assert run(host, "monitor") == (ERR_GENERIC, f"{SOCKET}: connection refused")


def test_actions_leave_the_watch_records_unchanged(host: FakeHost) -> None:
    host.files.directories |= {RUN_DIR, RECORD_DIR}
    for name in ("keystone", "sentinel"):
        host.files.write(f"{RECORD_DIR}/{name}", b"{}")
    before = {path: data for path, data in host.files.content.items() if path.startswith(RECORD_DIR)}
    started(host)
    assert run(host, "monitor") == (SUCCESS, "")
    assert run_action(Sentinel, host, "monitor", {}, instance="sentinel", probe=True) == (SUCCESS, "")
    assert run(host, "reload-agent", check_timeout="7s") == (SUCCESS, "")
    assert run(host, "stop") == (SUCCESS, "")
    assert {path: data for path, data in host.files.content.items() if path.startswith(RECORD_DIR)} == before
    assert not Sentinel.watched


def test_timeouts_and_monitor_interval_are_short() -> None:
    timeouts = {action.name: action.timeout for action in Sentinel.actions}
    assert timeouts["start"] == timeouts["stop"] == timeouts["monitor"] == 20
    monitors = [action for action in Sentinel.actions if action.name == "monitor"]
    assert [(m.interval, m.watched_interval, m.depth) for m in monitors] == [(10, 10, 0)]


def test_malformed_peers_are_refused_before_anything_starts(host: FakeHost) -> None:
    reason = "Parameter peers must contain name=address pairs, not 'n2'"
    assert run(host, "start", peers="n1=10.0.0.1 n2") == (ERR_CONFIGURED, reason)
    assert host.spawned == []
