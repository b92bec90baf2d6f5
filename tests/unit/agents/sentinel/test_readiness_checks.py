"""The readiness checks of two sentinels, with real threads and sockets, and an agent whose result the test sets."""

from __future__ import annotations

import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import pytest

from quorate.agents.sentinel.decide import readiness
from quorate.agents.sentinel.decide.readiness import NOT_READY, READY, UNKNOWN
from quorate.agents.sentinel.observe import exchange, readiness_checks
from quorate.agents.sentinel.observe.readiness_checks import Readiness
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.lib.ocf.agent import Agent
from quorate.lib.ocf.daemon import Daemon
from quorate.lib.ocf.declare import Parameter
from quorate.lib.ocf.readiness import BROKEN_SERVICE, HUNG_DISK, LocalFault, Unverified
from quorate.lib.ocf.watch_records import WatchRecord
from quorate.lib.probes.mysql import LoginRefused
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import DEGRADED, OcfError
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import RealHost, Result
from tests.support import sentinel_node
from tests.support.calling import RecordingLog
from tests.support.sentinel_node import cib, until

PEERS = {"n1": "127.0.0.1", "n2": "127.0.0.2"}
RECORD = WatchRecord("db", "small", 1, 1, {})
N1 = frozenset({("small", "n1")})
LOCKED = OcfError(DEGRADED, "locked")
ALIASES = "".join(
    f'<primitive id="alias-{port}" provider="quorate" type="dns-alias"><instance_attributes>'
    f'<nvpair name="service_port" value="{port}"/></instance_attributes></primitive>'
    for port in (3306, 5000)
)


class Pacemaker(Cluster):
    """Answers with the CIB in *xml*, or fails if that is empty. Records the other commands in *ran*."""

    def __init__(self, name: str) -> None:
        super().__init__()
        self.name = name
        self.xml = cib(("db", "")).replace("</resources>", f"{ALIASES}</resources>")
        self.ran: list[list[str]] = []
        self.is_marked = False

    def run(self, argv: list[str], timeout: float) -> Result:
        if argv[0] == "attrd_updater":
            self.is_marked = "--update" in argv
        if argv[0] == "env":
            self.ran.append(argv)
        return Result(0, self.name, "") if argv[0] == "crm_node" else Result(int(not self.xml), self.xml, "")


class Node:
    """A sentinel's checks. A check waits for *may_return*, and then raises *error* if that is set."""

    def __init__(self, name: str, port: int) -> None:
        self.error: Exception | None = None
        self.steering_error: Exception | None = None
        self.may_return, self.ended = threading.Event(), threading.Event()
        self.may_return.set()
        self.checks, self.port, self.cut_offs = 0, 3306, 0
        self.avoided: frozenset[tuple[str, str]] | None = None
        self.writers: list[str | None] | None = None
        self.log, self.pacemaker = RecordingLog(), Pacemaker(name)
        self.pacemaker.node()
        self.readiness = Readiness(RealHost(), self.log, self.load, self.pacemaker, PEERS, port)

    def load(self, name: str) -> type[Agent]:
        node = self

        class Small(Daemon):
            parameters = (Parameter("check_timeout", "time", "1s", shortdesc="Timeout"),)
            readiness_interval = 0.05
            steers_traffic = ignores_empty_connections = True

            def check_readiness(self, deadline: Deadline) -> None:
                node.checks += 1
                node.may_return.wait()
                self.gauges["size"] = 3
                if node.error:
                    raise node.error

            def steer_traffic(
                self, withdrawn: frozenset[tuple[str, str]], deadline: Deadline, writers: list[str | None] | None = None
            ) -> str:
                if node.steering_error:
                    raise node.steering_error
                node.avoided, node.writers = withdrawn, writers
                return node.pacemaker.name

            def cut_off(self) -> None:
                node.cut_offs += 1

            def listens_on(self) -> tuple[str, int]:
                return "127.0.0.1", node.port

            def end_readiness_checks(self) -> None:
                node.ended.set()

        return {"small": Small, "unchecked": Daemon}[name]

    def view(self, node: str = "n1") -> dict[str, Any]:
        return dict(self.readiness.document().get(node, {}).get("db", {}))


def free_port() -> int:
    with socket.socket(type=socket.SOCK_DGRAM) as free:
        free.bind((PEERS["n1"], 0))
        return int(free.getsockname()[1])


class Site:
    """Two nodes. The test's thread is the event loop of those in *alive*."""

    def __init__(self) -> None:
        self.port = free_port()
        self.n1, self.n2 = self.alive = [Node(name, self.port) for name in PEERS]
        self.reported: list[object] = []
        for node in self.alive:
            assert node.readiness.connect() is not None
            node.readiness.watch(RECORD)

    def until(self, condition: Callable[[], object]) -> None:
        def step() -> object:
            for node in self.alive:
                node.readiness.receive()
                self.reported += node.readiness.tick()
            return condition()

        until(step, 60)

    def more_checks(self) -> None:
        target = self.n1.checks + 10
        self.until(lambda: self.n1.checks >= target)

    def withdraw_n1(self, error: Exception = LOCKED) -> None:
        self.n1.error = error
        self.until(lambda: self.n2.avoided == N1 and self.n1.readiness.is_port_withdrawn(3306))


@pytest.fixture
def site(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Iterator[Site]:
    for name, value in {"MIN_PAUSE": 0.01, "CIB_LIFETIME": 0.05, "CIB_RETRY": 0.05, "REACH_INTERVAL": 0.05}.items():
        monkeypatch.setattr(readiness_checks, name, value)
    for module, name in ((exchange, "COROSYNC_CONF"), (exchange, "COROSYNC_KEY"), (readiness_checks, "CIB_FILE")):
        monkeypatch.setattr(module, name, str(tmp_path / name))
    for name in ("WITHDRAW_AFTER", "RETURN_AFTER"):
        monkeypatch.setattr(readiness, name, 0.1)
    created = Site()
    created.until(lambda: created.n1.view("n2").get("state") == created.n2.view("n1").get("state") == READY)
    yield created
    for node in (created.n1, created.n2):
        node.readiness.forget("db")
        node.may_return.set()
        assert node.ended.wait(60)
        node.readiness.close()
        assert node.readiness._exchange
        node.readiness._exchange.socket.close()


def test_instance_that_alone_fails_is_withdrawn_and_returns(site: Site) -> None:
    site.withdraw_n1()
    expected = {"agent": "small", "state": NOT_READY, "reason": "locked", "withdrawn": True, "age": None}
    assert (site.n2.view(), site.n1.view()) == (expected, expected | {"gauges": {"size": 3}})
    assert not site.n1.readiness.is_port_withdrawn(5000)
    assert not site.n2.readiness.is_port_withdrawn(3306)
    site.until(lambda: site.n1.pacemaker.ran)
    ((*variables, _, action),) = site.n1.pacemaker.ran
    assert ("OCF_RESOURCE_INSTANCE=alias-3306" in variables, action) == (True, "monitor")
    assert "CRM_meta_interval" not in " ".join(variables), "a health lease would answer a recurring monitor"
    site.n1.error = None
    site.until(lambda: site.n2.avoided == frozenset() and not site.n1.readiness.is_port_withdrawn(3306))
    assert (site.reported, site.n1.readiness.fault("db")) == ([], "")


def test_instance_without_a_ready_peer_is_neither_withdrawn_nor_restarted(site: Site) -> None:
    site.n2.error = Unverified("no account")
    site.until(lambda: site.n1.view("n2")["state"] == UNKNOWN)
    site.more_checks()
    site.n1.error = LocalFault("hung", HUNG_DISK)
    site.more_checks()
    assert (site.n1.view()["state"], site.n1.view()["withdrawn"], site.reported) == (NOT_READY, False, [])


@pytest.mark.parametrize(
    ("kind", "lost", "cut_offs"), [(HUNG_DISK, [], 1), (HUNG_DISK, ["n3"], 0), (BROKEN_SERVICE, [], 0)]
)
def test_member_with_a_hung_disk_is_cut_off_if_its_stop_is_late(
    site: Site, kind: str, lost: list[str], cut_offs: int
) -> None:
    site.n1.readiness.set_lost(lost)
    site.n1.error = LocalFault("fault", kind)
    site.until(lambda: site.reported)
    checks = site.n1.checks
    site.until(lambda: site.n1.checks > checks + 3)
    assert (site.n1.cut_offs, site.n2.cut_offs) == (cut_offs, 0)


def test_local_fault_is_reported_and_its_kind_is_kept_for_the_stop(site: Site) -> None:
    site.n1.error = LocalFault("hung", HUNG_DISK)
    site.until(lambda: site.reported)
    assert site.reported[0] == (RECORD.key, "hung")
    assert (site.n1.readiness.fault("db"), site.n2.readiness.fault("db")) == (HUNG_DISK, "")


@pytest.mark.parametrize(
    "error", [Unverified("no account"), LoginRefused(1045, "denied"), RuntimeError("mysql://u:sesame@db")]
)
def test_check_without_a_result_ends_a_withdrawal(site: Site, error: Exception) -> None:
    site.withdraw_n1(HealthCheckError("refused"))
    site.n1.error = error
    site.until(lambda: site.n2.avoided == frozenset())
    assert site.n2.view()["state"] == UNKNOWN
    assert "sesame" not in site.n2.view()["reason"]


def test_check_that_never_returns_becomes_unknown(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(readiness_checks, "MAX_OVERRUN", 0.0)
    site.withdraw_n1()
    site.n1.may_return.clear()
    site.until(lambda: site.n2.avoided == frozenset() and "has not returned" in site.n2.view()["reason"])
    assert not site.n1.readiness.is_port_withdrawn(3306)


@pytest.mark.parametrize("xml", [cib(("db", ""), meta="is-managed=false"), ""], ids=["unmanaged", "no CIB"])
def test_unmanaged_instance_is_neither_checked_nor_steered(site: Site, xml: str) -> None:
    site.withdraw_n1()
    site.n1.pacemaker.xml = xml
    site.until(lambda: site.n2.avoided == frozenset() and site.n2.view()["reason"].startswith("Not checked: "))
    site.n1.checks = site.n2.checks = 0
    site.n1.avoided = None
    site.until(lambda: site.n2.checks > 10)
    assert (site.n1.checks, site.n1.avoided) == (0, None)


def test_dead_sentinel_takes_nothing_out_of_service(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    site.withdraw_n1()
    site.alive.remove(site.n1)
    site.n1.may_return.clear()
    monkeypatch.setattr(exchange, "LIFETIME", 0.1)
    site.until(lambda: site.n2.avoided == frozenset() and not site.n2.view())


def test_stopped_instance_is_forgotten_everywhere(site: Site) -> None:
    site.withdraw_n1()
    site.n1.readiness.forget("db")
    site.until(lambda: site.n1.ended.is_set() and site.n2.avoided == frozenset() and not site.n2.view())


def test_sentinel_restores_its_proxy_when_it_stops(site: Site) -> None:
    site.withdraw_n1()
    site.n2.may_return.clear()
    site.more_checks()
    site.n2.readiness.close()
    assert site.n2.avoided == frozenset()


def test_steering_error_is_logged_and_retried(site: Site) -> None:
    site.n2.steering_error = HealthCheckError("refused")
    site.until(lambda: any("cannot steer traffic: refused" in line for line in site.n2.log.lines))
    site.n2.steering_error = None
    site.withdraw_n1()


def test_withdrawal_ends_after_an_unexpected_error_in_the_proxys_thread(site: Site) -> None:
    """Regression: the thread ended, and the monitor left the weight at 0 because the sentinel still answered."""
    site.withdraw_n1()
    site.n2.steering_error = MemoryError()
    target = site.n2.checks + 5
    site.until(lambda: site.n2.checks >= target)
    site.n1.error = site.n2.steering_error = None
    site.until(lambda: site.n2.avoided == frozenset())
    assert sum("MemoryError" in line for line in site.n2.log.lines) == 1


def test_exchange_without_a_key_is_logged(site: Site) -> None:
    assert sum("Corosync has no key" in line for line in site.n1.log.lines) == 1


@pytest.mark.parametrize("agent", ["unchecked", "missing"])
def test_agent_without_a_readiness_check_is_left_out(site: Site, agent: str) -> None:
    site.n1.readiness.watch(WatchRecord("other", agent, 1, 1, {}))
    assert list(site.n1.readiness.document()["n1"]) == ["db"]


def test_port_in_use_is_logged_once(site: Site) -> None:
    second = Node("n1", site.port)
    assert second.readiness.connect() is second.readiness.connect() is None
    assert ["cannot use UDP port" in line for line in second.log.lines] == [True]


def test_daemons_withdraw_and_report_a_hung_disk_and_tell_the_stop(tmp_path_factory: pytest.TempPathFactory) -> None:
    options = ["--readiness", str(free_port()), "--peer", "n1=127.0.0.1", "--peer", "n2=127.0.0.2"]
    with ExitStack() as stack:
        n1, n2 = (stack.enter_context(closing(sentinel_node.Node(tmp_path_factory.mktemp(name)))) for name in PEERS)
        n2.program("crm_node", "echo n2")
        for node in (n1, n2):
            node.cluster("db")
            node.start(*options)
            node.register("db", node.child().pid, hung=str(node.directory / "hung"))
        assert n1.request("port 3306") == "ok\n"
        (n1.directory / "hung").touch()
        until(lambda: n1.request("port 3306") == "withdrawn\n" and n1.reported(), 60)
        until(lambda: n2.status()["readiness"].get("n1", {}).get("db", {}).get("withdrawn"), 60)
        assert (n1.reported(), n2.reported()) == (["--fail -r db -N n1"], [])
        assert (n1.request("forget db"), n2.request("forget db")) == ("ok disk\n", "ok\n")


def test_withdrawal_outlasts_a_change_of_other_peers(site: Site) -> None:
    site.withdraw_n1()
    site.n2.readiness.set_peers(PEERS | {"n3": "127.0.0.3"})
    assert site.n2.view("n1")["withdrawn"]
    site.n2.readiness.set_peers({"n2": PEERS["n2"]})
    site.until(lambda: site.n2.avoided == frozenset())


def test_running_daemon_exchanges_reports_with_a_new_peer(tmp_path_factory: pytest.TempPathFactory) -> None:
    alone = ["--readiness", str(free_port()), "--peer", "n1=127.0.0.1"]
    with ExitStack() as stack:
        n1, n2 = (stack.enter_context(closing(sentinel_node.Node(tmp_path_factory.mktemp(name)))) for name in PEERS)
        n2.program("crm_node", "echo n2")
        for node, options in ((n1, alone), (n2, [*alone, "--peer", "n2=127.0.0.2"])):
            node.cluster("db")
            node.start(*options)
        assert n1.request("peers n1=127.0.0.1 n2=127.0.0.2") == "ok\n"
        until(lambda: "n2" in n1.status()["readiness"] and "n1" in n2.status()["readiness"], 60)
        for needs_restart in ("peers", "peers n1=127.0.0.9 n2=127.0.0.2", "peers n1"):
            assert n1.request(needs_restart).startswith("error: ")
        assert n1.request("peers n1=127.0.0.1") == "ok\n"
        assert "n2" not in n1.status()["readiness"]


def test_only_a_ready_instance_has_an_age(site: Site) -> None:
    assert 0 <= site.n2.view("n1")["age"] < 60
    site.withdraw_n1()
    assert site.n1.view()["age"] is None


def test_unreachable_instance_is_withdrawn_and_its_node_is_marked(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(readiness_checks, "VIEW_DELAY", 0.0)
    monkeypatch.setitem(PEERS, "n3", "127.0.0.3")
    n3 = Node("n3", site.port)
    n3.readiness.connect()
    assert n3.readiness._exchange
    site.alive.append(n3)
    with (
        n3.readiness._exchange.socket,
        closing(n3.readiness),
        socket.create_server((PEERS["n2"], 0), backlog=4096) as listener,
    ):
        for node in site.alive:
            node.port = listener.getsockname()[1]
            node.readiness.set_peers(PEERS)
        site.until(lambda: site.n2.avoided == N1 and site.n1.pacemaker.is_marked)
        assert (site.n2.view()["reason"], site.reported) == ("Unreachable: n2 and n3 cannot connect to it", [])
        with socket.create_server((PEERS["n1"], site.n1.port), backlog=4096):
            site.until(lambda: not site.n2.avoided and not site.n1.pacemaker.is_marked)


def test_each_proxy_learns_the_writer_that_the_other_has_chosen(site: Site) -> None:
    site.until(lambda: (site.n1.writers, site.n2.writers) == (["n2"], ["n1"]))
