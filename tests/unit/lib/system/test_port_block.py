"""The port block is applied during start and stop, and removed however the action ends."""

from __future__ import annotations

import errno
from collections.abc import Sequence
from typing import Any

import pytest

from quorate.agents.openstack.dashboard import Dashboard
from quorate.agents.openstack.keystone import KeystoneApi
from quorate.lib.rc import DEGRADED, ERR_GENERIC, SUCCESS, OcfError
from quorate.lib.system.host import Result
from quorate.lib.system.listeners import Connection, ListeningSocket
from tests.support.calling import run_action
from tests.support.fake_host import HORIZON_SITE, HTTP_OK, FakeHost, FakeProcess

CONFIG = {"/etc/keystone/keystone-uwsgi.ini": 0o644, "/etc/keystone/keystone.conf": 0o640}


class FakeIptables:
    """A fake iptables that records its rules and the order of events."""

    def __init__(self) -> None:
        self.rules: list[tuple[str, ...]] = []
        self.events: list[str] = []

    def __call__(self, argv: list[str]) -> Result:
        verb = argv[3]
        rule = (argv[0], *argv[4:])
        if verb == "-S":
            return Result(0, "".join(f"-A {' '.join(each[1:])}\n" for each in self.rules if each[0] == argv[0]), "")
        if verb == "-I":
            self.rules.append(rule)
            self.events.append("block")
            return Result(0, "", "")
        if rule in self.rules:
            self.rules.remove(rule)
            self.events.append("unblock")
            return Result(0, "", "")
        return Result(1, "", "iptables: Bad rule (does a matching rule exist in that chain?).")


@pytest.fixture
def iptables() -> FakeIptables:
    return FakeIptables()


@pytest.fixture
def host(iptables: FakeIptables) -> FakeHost:
    host = FakeHost()
    host.files.put("/usr/bin/uwsgi_python3", mode=0o755)
    for path, mode in CONFIG.items():
        host.files.put(path, mode=mode)
    for program in ("iptables", "ip6tables"):
        host.commands[program] = iptables

    def boot(process: FakeProcess) -> None:
        iptables.events.append("spawn")
        host.clock.at(2, lambda: host.serve(("127.0.0.1", 5000), HTTP_OK))

    host.on_spawn = boot
    return host


def test_port_is_blocked_only_during_startup(host: FakeHost, iptables: FakeIptables) -> None:
    assert run_action(KeystoneApi, host, "start") == (SUCCESS, "")
    assert iptables.events == ["block", "spawn", "unblock"]
    assert iptables.rules == []


def test_the_loopback_stays_open_and_the_rule_names_the_instance(host: FakeHost, iptables: FakeIptables) -> None:
    rules: list[tuple[str, ...]] = []
    host.on_spawn = lambda process: rules.extend(iptables.rules) or process.end(1)
    run_action(KeystoneApi, host, "start")
    rule = " ".join(rules[0])
    assert "--dport 5000 --syn ! -i lo" in rule
    assert "quorate:" in rule


def test_failed_start_removes_the_block(host: FakeHost, iptables: FakeIptables) -> None:
    host.on_spawn = lambda process: host.clock.at(0.3, lambda: process.end(1))
    assert run_action(KeystoneApi, host, "start")[0] == ERR_GENERIC
    assert "block" in iptables.events
    assert iptables.rules == []


def test_stop_removes_the_block_of_an_interrupted_start(host: FakeHost, iptables: FakeIptables) -> None:
    rules: list[tuple[str, ...]] = []
    host.on_spawn = lambda process: rules.extend(iptables.rules) or process.end(1)
    run_action(KeystoneApi, host, "start")
    iptables.rules.extend(rules)
    assert run_action(KeystoneApi, host, "stop") == (SUCCESS, "")
    assert iptables.rules == []


def test_start_succeeds_without_iptables(host: FakeHost) -> None:
    for program in ("iptables", "ip6tables"):
        host.commands[program] = Result(127, "", f"{program}: not found")
    assert run_action(KeystoneApi, host, "start") == (SUCCESS, "")


def test_it_can_be_turned_off(host: FakeHost, iptables: FakeIptables) -> None:
    assert run_action(KeystoneApi, host, "start", {"block_port": "false"}) == (SUCCESS, "")
    assert iptables.events == ["spawn"]


CLIENT = Connection(("172.30.77.11", 5000), ("172.30.77.12", 41712))
OUTGOING = Connection(("172.30.77.11", 41716), ("172.30.77.12", 5000))


def connected(host: FakeHost, *connections: Connection) -> None:
    host.established = list(connections)


def test_stop_blocks_new_connections_and_drains_open_ones(host: FakeHost, iptables: FakeIptables) -> None:
    run_action(KeystoneApi, host, "start")
    iptables.events.clear()
    (process,) = host.processes.values()
    signalled = process.signalled

    def watched(signal: int) -> None:
        iptables.events.append(f"signal {signal}")
        signalled(signal)

    process.signalled = watched  # type: ignore[method-assign]
    connected(host, CLIENT)
    begun = host.clock.now
    host.clock.at(1.2, lambda: connected(host, OUTGOING))
    assert run_action(KeystoneApi, host, "stop") == (SUCCESS, "")
    assert iptables.events[:2] == ["block", "signal 15"]
    assert iptables.events[-1] == "unblock"
    assert iptables.rules == []
    assert 1.2 <= host.clock.now - begun < 2


def test_draining_has_a_timeout(host: FakeHost, iptables: FakeIptables) -> None:
    run_action(KeystoneApi, host, "start")
    connected(host, CLIENT)
    begun = host.clock.now
    assert run_action(KeystoneApi, host, "stop") == (SUCCESS, "")
    assert 10 <= host.clock.now - begun < 11
    assert iptables.rules == []


def test_service_that_is_too_busy_for_its_health_check_is_drained(host: FakeHost, iptables: FakeIptables) -> None:
    run_action(KeystoneApi, host, "start")
    iptables.events.clear()
    connected(host, CLIENT)
    host.serve(("127.0.0.1", 5000))
    host.files.put("/proc/pressure/cpu", "some avg10=99.00 avg60=0.00")
    begun = host.clock.now
    host.clock.at(5, lambda: connected(host, OUTGOING))
    assert run_action(KeystoneApi, host, "stop") == (SUCCESS, "")
    assert iptables.events[0] == "block"
    assert 5 <= host.clock.now - begun < 6


@pytest.mark.parametrize("state", ["hung", "suspended", "dead", "disabled"])
def test_unresponsive_service_is_blocked_but_not_drained(host: FakeHost, iptables: FakeIptables, state: str) -> None:
    run_action(KeystoneApi, host, "start")
    iptables.events.clear()
    (process,) = host.processes.values()
    connected(host, CLIENT)
    if state == "hung":
        host.serve(("127.0.0.1", 5000))
    if state == "suspended":
        process.state = "T"
    if state == "dead":
        process.end(-9)
    begun = host.clock.now
    assert run_action(KeystoneApi, host, "stop", {"block_port": "false"} if state == "disabled" else None) == (
        SUCCESS,
        "",
    )
    assert iptables.events == (["block", "unblock"] if state in ("hung", "suspended") else [])
    assert host.clock.now - begun < 2


def test_service_whose_check_cannot_run_is_blocked(
    host: FakeHost, iptables: FakeIptables, monkeypatch: pytest.MonkeyPatch
) -> None:
    def lacks_ports(*_: object) -> None:
        raise OcfError(ERR_GENERIC, "Cannot open a socket")

    run_action(KeystoneApi, host, "start")
    iptables.events.clear()
    monkeypatch.setattr(KeystoneApi, "check_health", lacks_ports)
    assert run_action(KeystoneApi, host, "stop") == (SUCCESS, "")
    assert iptables.events == ["block", "unblock"]


class LockedIptables(FakeIptables):
    """Fails the first *times* deletions because the xtables lock is held."""

    def __init__(self, times: int) -> None:
        super().__init__()
        self.times = times

    def __call__(self, argv: list[str]) -> Result:
        if argv[3] == "-D" and (argv[0], *argv[4:]) in self.rules and self.times:
            self.times -= 1
            return Result(4, "", "Another app is currently holding the xtables lock.")
        return super().__call__(argv)


def test_removal_is_retried_while_the_tables_are_locked(host: FakeHost) -> None:
    busy = LockedIptables(2)
    host.commands["iptables"] = host.commands["ip6tables"] = busy
    assert run_action(KeystoneApi, host, "start") == (SUCCESS, "")
    assert busy.rules == []


def test_start_fails_if_the_block_cannot_be_removed(host: FakeHost) -> None:
    """Clients could not connect, and the monitor would not notice because it uses the loopback interface."""
    host.commands["iptables"] = host.commands["ip6tables"] = LockedIptables(1000)
    rc, reason = run_action(KeystoneApi, host, "start")
    assert rc == ERR_GENERIC
    assert "cannot remove the port block" in reason


def test_iptables_permission_error_is_ignored(host: FakeHost) -> None:
    """In an unprivileged container no rule can have been inserted."""
    denied = Result(4, "", "iptables: Permission denied (you must be root).")
    host.commands["iptables"] = host.commands["ip6tables"] = denied
    assert run_action(KeystoneApi, host, "start") == (SUCCESS, "")
    assert run_action(KeystoneApi, host, "stop") == (SUCCESS, "")


def test_block_is_removed_after_the_start_times_out(host: FakeHost, iptables: FakeIptables) -> None:
    given: list[float] = []
    run = host.run

    def timed(argv: Sequence[str], *, timeout: float, **more: Any) -> Result:
        if "-D" in argv and iptables.rules:
            given.append(timeout)
        return run(argv, timeout=timeout, **more)

    host.run = timed  # type: ignore[method-assign]
    host.on_spawn = lambda process: None
    assert run_action(KeystoneApi, host, "start")[0] == ERR_GENERIC
    assert min(given) >= 2
    assert iptables.rules == []


def test_error_while_draining_does_not_fail_the_stop(host: FakeHost, iptables: FakeIptables) -> None:
    run_action(KeystoneApi, host, "start")
    (process,) = host.processes.values()

    def no_port_is_free() -> Any:
        raise OSError(errno.EADDRNOTAVAIL, "Cannot assign requested address")

    host.sockets["127.0.0.1", 5000] = no_port_is_free
    assert run_action(KeystoneApi, host, "stop") == (SUCCESS, "")
    assert process.gone
    assert iptables.rules == []


def test_probe_of_a_degraded_service_removes_the_block(host: FakeHost, iptables: FakeIptables) -> None:
    """Pacemaker treats it as running, so no start or stop follows to remove a leftover rule."""
    database = "[database]\nconnection = mysql+pymysql://u:p@127.0.0.1/d\n"
    host.files.put("/etc/keystone/keystone.conf", database, 0o640)
    rules: list[tuple[str, ...]] = []

    def boot(process: FakeProcess) -> None:
        rules.extend(iptables.rules)
        host.serve(("127.0.0.1", 5000), HTTP_OK)

    host.on_spawn = boot
    run_action(KeystoneApi, host, "start")
    iptables.rules.extend(rules)
    host.serve(("127.0.0.1", 5000), b"HTTP/1.1 503 Unavailable\r\n\r\n")
    assert rules
    assert run_action(KeystoneApi, host, "monitor", probe=True)[0] == DEGRADED
    assert iptables.rules == []


def blocked_addresses(host: FakeHost) -> list[tuple[str, str]]:
    return [(argv[0], argv[argv.index("-d") + 1] if "-d" in argv else "any") for argv in host.ran if "-I" in argv]


@pytest.mark.parametrize(
    ("bind", "balancer", "expected"),
    [
        ("10.0.0.1", "10.0.0.100", [("iptables", "10.0.0.1")]),
        ("0.0.0.0", "fd00::100", [("iptables", "any")]),
        ("0.0.0.0", "10.0.0.100", []),
        ("10.0.0.0/8", "10.0.0.100", []),
    ],
)
def test_load_balancer_on_the_same_port_is_not_blocked(
    host: FakeHost, bind: str, balancer: str, expected: list[tuple[str, str]]
) -> None:
    host.listening[5000] = [ListeningSocket(balancer, 0, 1)]
    run_action(KeystoneApi, host, "start", {"bind": bind})
    assert blocked_addresses(host) == expected


def test_dashboard_blocks_the_addresses_that_apache_listens_on(host: FakeHost) -> None:
    for path in ("/usr/sbin/apache2", "/etc/apache2/apache2.conf", "/etc/apache2/envvars"):
        host.files.put(path, HORIZON_SITE.replace("Listen ", "Listen 10.0.0.1:"), 0o755)
    host.listening[80] = [ListeningSocket("10.0.0.100", 0, 1)]

    def listen(process: FakeProcess) -> None:
        host.serve(("10.0.0.1", 80), HTTP_OK)
        for inode, address in enumerate(("10.0.0.1", "fd00::1"), 2):
            host.listening[80].append(ListeningSocket(address, 0, inode))
            host.files.put(f"/proc/{process.pid}/fd/{inode}")
            host.files.links[f"/proc/{process.pid}/fd/{inode}"] = f"socket:[{inode}]"

    host.on_spawn = lambda process: host.clock.at(0.3, lambda: listen(process))
    assert run_action(Dashboard, host, "start") == (SUCCESS, "")
    assert blocked_addresses(host) == [("iptables", "10.0.0.1"), ("ip6tables", "fd00::1")]


@pytest.mark.parametrize("action", ["start", "stop"])
def test_rules_are_removed_after_parameters_changed(host: FakeHost, iptables: FakeIptables, action: str) -> None:
    ours, other = (
        ("ip6tables", "INPUT", "--dport", "1", "--comment", f"quorate:{name}", "-j", "REJECT") for name in ("r1", "r10")
    )
    iptables.rules += [ours, other, ours]
    assert run_action(KeystoneApi, host, action, {"block_port": "false"}) == (SUCCESS, "")
    assert iptables.rules == [other]
