"""The traffic loops of several sentinels, with real threads and sockets, and an agent whose result the test sets."""

from __future__ import annotations

import itertools
import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import pytest

from quorate.agents.common import clustered
from quorate.agents.common.engine import Confirmation, Engine
from quorate.agents.network.dns_alias import DnsAlias
from quorate.agents.network.haproxy import Haproxy
from quorate.agents.sentinel import traffic_loop
from quorate.agents.sentinel.decide import majority, readiness, rule
from quorate.agents.sentinel.decide.reports import NOT_READY, READY, UNKNOWN, EscalationStep, NodeReport
from quorate.agents.sentinel.instances import Instances
from quorate.agents.sentinel.observe import configuration, exchange, readiness_checks
from quorate.agents.sentinel.observe.membership import MembershipView
from quorate.agents.sentinel.options import Options
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.agents.sentinel.traffic_loop import TrafficLoop
from quorate.lib.ocf.agent import ActionContext, Agent
from quorate.lib.ocf.daemon import Daemon
from quorate.lib.ocf.declare import Parameter
from quorate.lib.ocf.params import Params
from quorate.lib.ocf.readiness import LocalFault, Unverified
from quorate.lib.ocf.watch_records import WatchRecord
from quorate.lib.probes.mysql import LoginRefused
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import DEGRADED, OcfError
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import RealHost, Result
from tests.support import sentinel_node
from tests.support.calling import RecordingLog
from tests.support.sentinel_node import cib
from tests.support.waiting import until

PEERS = {"n1": "127.0.0.1", "n2": "127.0.0.2"}
THREE_PEERS = PEERS | {"n3": "127.0.0.3"}
RECORD = WatchRecord("db", "small", pid=1, start=1, parameters={})
MEMBER = WatchRecord("db", "member", pid=1, start=1, parameters={"peers": "n1=127.0.0.1 n2=127.0.0.2 n3=127.0.0.3"})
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
        self.queries = 0
        self.may_answer = threading.Event()
        self.may_answer.set()

    def run(self, argv: list[str], timeout: float, *, stdin: str = "") -> Result:
        if argv[0] == "cibadmin":
            self.queries += 1
            self.may_answer.wait()
        if argv[0] == "env":
            self.ran.append(argv)
        return Result(0, self.name, "") if argv[0] == "crm_node" else Result(int(not self.xml), self.xml, "")


class Node:
    """A sentinel's checks. A check waits for *may_return*, and then raises *error* if that is set."""

    def __init__(self, name: str, arguments: list[str], directory: Path) -> None:
        directory.mkdir()
        self.run_dir = str(directory)
        self.error: Exception | None = None
        self.steering_error: Exception | None = None
        self.may_return = threading.Event()
        self.ended = threading.Event()
        self.may_return.set()
        self.checks = 0
        self.port = 3306
        self.cut_offs = 0
        self.removed: list[tuple[str, list[str]]] = []
        self.avoided: frozenset[tuple[str, str]] | None = None
        self.writers: list[str | None] | None = None
        self.steered: frozenset[str] | None = None
        self.log = RecordingLog()
        self.pacemaker = Pacemaker(name)
        self.pacemaker.node()
        options = Options(["sentinel", *arguments], self.run_dir)
        self.instances = Instances(RealHost(), self.log, load=self.load, cluster=self.pacemaker)
        self.loop = TrafficLoop(RealHost(), self.log, instances=self.instances, cluster=self.pacemaker, options=options)
        self.loop.start()
        self.is_closed = False

    def close(self) -> None:
        if not self.is_closed:
            self.is_closed = True
            self.loop.close()
            self.instances.close()

    def count_cut_off(self) -> None:
        self.cut_offs += 1

    def load(self, name: str) -> type[Agent]:
        node = self

        class Small(Haproxy):
            name = "small"
            parameters = (
                clustered.PEERS,
                Parameter("socket", default="", shortdesc="Admin socket"),
                Parameter("port", "integer", "3306", shortdesc="Port"),
                Parameter("check_timeout", "time", "1s", shortdesc="Timeout"),
            )
            readiness_interval = 0.05
            ignores_empty_connections = True

            def __init__(self, context: ActionContext, params: Params) -> None:
                super().__init__(context, params)
                self.processes.cut_off = node.count_cut_off

            def check_readiness(self, deadline: Deadline) -> None:
                node.checks += 1
                node.may_return.wait()
                self.gauges["size"] = 3
                if node.error:
                    raise node.error

            def steer_traffic(
                self,
                withdrawn: frozenset[tuple[str, str]],
                deadline: Deadline,
                writers: list[str | None] | None = None,
                *,
                services: frozenset[str] | None = None,
            ) -> str:
                if node.steering_error:
                    raise node.steering_error
                node.avoided = withdrawn
                node.writers = writers
                node.steered = services
                return node.pacemaker.name

            def servers(self, deadline: Deadline) -> list:
                return []

            def listens_on(self) -> tuple[str, int]:
                return "127.0.0.1", node.port

            def end_readiness_checks(self) -> None:
                node.ended.set()

        class Current(Engine):
            def confirm(self, deadline: Deadline) -> Confirmation:
                return Confirmation(is_current=True, identity=node.pacemaker.name)

            def cut_off(self, name: str, remaining: list[str]) -> None:
                node.removed.append((name, remaining))

        class Member(Small, clustered.Clustered):
            def engine(self) -> Engine:
                return Current(nodes=tuple(self.peers()))

        return {"small": Small, "member": Member, "unchecked": Daemon}[name]

    def view(self, node: str = "n1") -> dict[str, Any]:
        return dict(self.instances.document().get(node, {}).get("db", {}))


def free_port() -> int:
    with socket.socket(type=socket.SOCK_DGRAM) as free:
        free.bind((PEERS["n1"], 0))
        return int(free.getsockname()[1])


def peers_parameter(peers: dict[str, str]) -> str:
    return "peers=" + " ".join(f"{name}={address}" for name, address in peers.items())


class Site:
    def __init__(self, directory: Path, peers: dict[str, str], *options: str, record: WatchRecord = RECORD) -> None:
        self.arguments = [f"readiness_port={free_port()}", "isolated_ports=0", peers_parameter(peers), *options]
        self.nodes = [Node(name, self.arguments, directory / name) for name in peers]
        self.n1, self.n2 = self.nodes[:2]
        for node in self.nodes:
            node.instances.watch(record)
        self.until(lambda: all(node.view(peer).get("state") == READY for node in self.nodes for peer in peers))

    def close(self) -> None:
        for node in self.nodes:
            node.may_return.set()
            node.pacemaker.may_answer.set()
            node.close()
            assert node.ended.wait(60)

    def until(self, condition: Callable[[], object]) -> None:
        until(condition, 60)

    def more_checks(self) -> None:
        target = self.n1.checks + 10
        self.until(lambda: self.n1.checks >= target)

    def withdraw_n1(self, error: Exception = LOCKED) -> None:
        self.n1.error = error
        self.until(lambda: self.n2.avoided == N1 and self.n1.instances.withdrawn_nodes(3306))


@pytest.fixture(autouse=True)
def short_times(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    for module, name in ((exchange, "COROSYNC_CONF"), (exchange, "COROSYNC_KEY"), (configuration, "CIB_FILE")):
        monkeypatch.setattr(module, name, str(tmp_path / name))
    for module, names in (
        (readiness_checks, ["MIN_PAUSE"]),
        (configuration, ["CIB_LIFETIME", "CIB_RETRY"]),
        (traffic_loop, ["INTERVAL", "CALM_INTERVAL"]),
        (readiness, ["WITHDRAW_AFTER", "RETURN_AFTER"]),
    ):
        for name in names:
            monkeypatch.setattr(module, name, 0.05)
    monkeypatch.setattr(majority, "WINDOW", 1.0)
    monkeypatch.setattr(traffic_loop, "read_key", lambda files: b"key")
    # The load of the test machine must not become evidence.
    monkeypatch.setattr(traffic_loop, "SILENT_AFTER", 60.0)
    monkeypatch.setattr(rule, "LATE", 60.0)


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    with closing(Site(tmp_path, PEERS)) as created:
        yield created


def test_instance_that_alone_fails_is_withdrawn_and_returns(site: Site) -> None:
    site.withdraw_n1()
    expected = {"agent": "small", "state": NOT_READY, "reason": "locked", "withdrawn": True, "age": None}
    assert site.n2.view() == expected
    assert site.n1.view() == expected | {"gauges": {"size": 3}}
    assert not site.n1.instances.withdrawn_nodes(5000)
    assert site.n2.instances.withdrawn_nodes(3306) == ["n1"]
    site.until(lambda: site.n1.pacemaker.ran)
    ((*variables, _, action),) = site.n1.pacemaker.ran
    assert "OCF_RESOURCE_INSTANCE=alias-3306" in variables
    assert action == "monitor"
    assert "CRM_meta_interval" not in " ".join(variables), "a health lease would answer a recurring monitor"
    site.n1.error = None
    site.until(lambda: site.n2.avoided == frozenset() and not site.n1.instances.withdrawn_nodes(3306))
    assert not site.n1.instances.is_sick("db")


def test_sentinel_keeps_reporting_while_a_peer_has_news_all_the_time(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(traffic_loop, "CALM_INTERVAL", 0.5)
    numbers = itertools.count()
    reported = set()

    def has_reported_often() -> bool:
        site.n2.loop.pardon(f"service {next(numbers)}")
        reported.add(site.n2.instances.view.peers["n1"].instances["db"].ready_at)
        return len(reported) > 3

    site.until(has_reported_often)


def test_peer_removes_the_records_itself_while_it_hears_a_majority(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    removals = []

    def remove_records_of(agent: DnsAlias, withdrawn: Callable[[], list[str]]) -> None:
        removals.append((agent.node(), agent.context.instance, withdrawn()))

    monkeypatch.setattr(DnsAlias, "remove_records_of", remove_records_of)
    site.withdraw_n1()
    site.until(lambda: removals)
    assert removals == [("n2", "alias-3306", ["n1"])]
    assert not site.n2.pacemaker.ran
    monkeypatch.setattr(traffic_loop, "SILENT_AFTER", 0.0)
    site.until(lambda: not site.n2.instances.removable_peers("alias-3306", 3306))


def test_records_of_an_unmanaged_alias_are_not_removed(site: Site) -> None:
    site.withdraw_n1()
    assert site.n2.instances.removable_peers("alias-3306", 3306) == ["n1"]
    unmanaged = '<meta_attributes><nvpair name="is-managed" value="false"/></meta_attributes>'
    site.n2.pacemaker.xml = site.n2.pacemaker.xml.replace('type="dns-alias">', f'type="dns-alias">{unmanaged}')
    site.until(lambda: not site.n2.instances.removable_peers("alias-3306", 3306))
    assert site.n2.instances.withdrawn_nodes(3306) == ["n1"]


def test_instance_without_a_ready_peer_is_not_withdrawn(site: Site) -> None:
    site.n2.error = Unverified("no account")
    site.until(lambda: site.n1.view("n2")["state"] == UNKNOWN)
    site.more_checks()
    site.n1.error = LocalFault("hung")
    site.more_checks()
    assert site.n1.view()["state"] == NOT_READY
    assert not site.n1.view()["withdrawn"]


def test_three_sentinels_cut_off_a_sick_member_and_readmit_it_after_a_cleanup(tmp_path: Path) -> None:
    with closing(Site(tmp_path, THREE_PEERS, record=MEMBER)) as site:
        site.n1.error = LocalFault("broken")
        site.until(lambda: all(node.removed for node in site.nodes[1:]) and site.n1.cut_offs and site.n2.avoided == N1)
        assert [node.removed for node in site.nodes] == [[], [("n1", ["n2", "n3"])], [("n1", ["n2", "n3"])]]
        assert [node.cut_offs for node in site.nodes] == [1, 0, 0]
        assert [node.instances.is_sick("db") for node in site.nodes] == [True, False, False]
        assert [node.loop.ban_state("small").split()[0] for node in site.nodes] == ["banned", "ok", "ok"]
        site.until(lambda: all(node.loop.document()["decisions"] for node in site.nodes))
        (decision,) = site.n2.loop.document()["decisions"]
        assert (decision["node"], decision["step"], decision["is_open"]) == ("n1", EscalationStep.CUT_OFF, True)

        site.n1.error = None
        site.n1.instances.forget("db")
        site.n1.loop.pardon("small")
        site.until(lambda: site.n1.loop.ban_state("small") == "ok")
        site.n1.instances.watch(MEMBER)
        site.until(lambda: not site.n2.loop.document()["decisions"][0]["is_open"])


def test_each_step_of_a_cut_off_is_repeated_if_its_thread_cannot_start(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    refused = set()

    def refuse_once(thread: threading.Thread, start: Callable = threading.Thread.start) -> None:
        attempt = (threading.get_ident(), thread.name)
        if attempt not in refused:
            refused.add(attempt)
            raise RuntimeError("can't start new thread")
        start(thread)

    with closing(Site(tmp_path, THREE_PEERS, record=MEMBER)) as site, monkeypatch.context() as patch:
        patch.setattr(threading.Thread, "start", refuse_once)
        site.n1.error = LocalFault("broken")
        site.until(lambda: all(node.removed for node in site.nodes[1:]) and site.n1.cut_offs)
        assert {"kill db", "cut off small"} <= {name for _, name in refused}
        assert [line for node in site.nodes for line in node.log.lines if "nexpected error" in line] == []


def test_report_only_withdraws_a_sick_member_and_does_not_stop_it(tmp_path: Path) -> None:
    def is_reported(node: Node) -> bool:
        findings = node.loop.document()["findings"]
        return any(each["step"] == EscalationStep.CUT_OFF and "sick_nodes" in each["obstacle"] for each in findings)

    with closing(Site(tmp_path, THREE_PEERS, "sick_nodes=report", record=MEMBER)) as site:
        site.n1.error = LocalFault("broken")
        site.until(lambda: all(map(is_reported, site.nodes)) and site.n2.avoided == N1)
        site.more_checks()
        for node in site.nodes:
            assert node.cut_offs == 0
            assert not node.instances.is_sick("db")
            assert node.loop.document()["decisions"] == []


def test_reports_that_anyone_could_forge_are_ignored(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(traffic_loop, "read_key", exchange.read_key)
    arguments = [f"readiness_port={free_port()}", peers_parameter(PEERS)]
    with closing(Node("n1", arguments, tmp_path / "n1")) as n1, closing(Node("n2", arguments, tmp_path / "n2")) as n2:
        n1.error = LocalFault("broken")
        for node in (n1, n2):
            node.instances.watch(RECORD)
        until(lambda: min(n1.checks, n2.checks) >= 20, 60)
        assert not n2.view("n1")
        assert not n2.avoided
        assert sum("Corosync has no key" in line for line in n2.log.lines) == 1


def test_maintenance_is_read_from_the_file_while_cibadmin_fails(site: Site) -> None:
    site.n1.pacemaker.xml = ""
    Path(configuration.CIB_FILE).write_text(cib(("db", ""), properties="maintenance-mode=true"))
    site.until(lambda: site.n2.view()["reason"].startswith("Not checked: "))


@pytest.mark.parametrize(
    "error", [Unverified("no account"), LoginRefused(1045, "denied"), RuntimeError("mysql://u:sesame@db")]
)
def test_check_without_a_result_ends_a_withdrawal(site: Site, error: Exception) -> None:
    site.withdraw_n1(HealthCheckError("refused"))
    site.n1.error = error
    site.until(lambda: site.n2.avoided == frozenset())
    assert site.n2.view()["state"] == UNKNOWN
    assert "sesame" not in site.n2.view()["reason"]


def test_check_that_never_returns_stays_withdrawn(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(readiness_checks, "MAX_OVERRUN", 0.0)
    site.withdraw_n1()
    site.n1.may_return.clear()
    site.until(lambda: "has not returned" in site.n2.view()["reason"])
    assert site.n2.view()["state"] == UNKNOWN
    assert site.n2.instances.withdrawn_nodes(3306) == ["n1"]


def test_unmanaged_instance_is_neither_checked_nor_steered(site: Site) -> None:
    site.withdraw_n1()
    site.n1.pacemaker.xml = cib(("db", ""), meta="is-managed=false")
    site.until(lambda: site.n2.avoided == frozenset() and site.n2.view()["reason"].startswith("Not checked: "))
    site.n1.checks = site.n2.checks = 0
    site.n1.avoided = None
    site.until(lambda: site.n2.checks > 10)
    assert site.n1.checks == 0
    assert site.n1.avoided is None


def test_dead_sentinel_takes_nothing_out_of_service(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    site.withdraw_n1()
    send = exchange.Exchange.send

    def send_unless_n1(sender: exchange.Exchange, report: NodeReport) -> None:
        if sender.socket.getsockname()[0] != PEERS["n1"]:
            send(sender, report)

    monkeypatch.setattr(exchange.Exchange, "send", send_unless_n1)
    site.n1.may_return.clear()
    monkeypatch.setattr(exchange, "LIFETIME", 0.1)
    monkeypatch.setattr(rule, "WINDOW", 0.1)
    monkeypatch.setattr(traffic_loop, "SILENT_AFTER", 0.1)
    site.until(lambda: site.n2.avoided == frozenset() and not site.n2.view())


def test_instance_stays_withdrawn_while_its_sentinel_is_too_slow_to_answer_in_time(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    site.withdraw_n1()
    monkeypatch.setattr(rule, "WINDOW", 60.0)
    monkeypatch.setattr(exchange, "LIFETIME", 0.0)
    site.until(lambda: not site.n2.view())
    site.more_checks()
    assert site.n2.instances.withdrawn_nodes(3306) == ["n1"]


@pytest.mark.parametrize("peer_blocks", [True, False])
def test_sentinel_waits_until_its_peer_has_blocked_a_lost_node_or_time_is_up(
    site: Site, monkeypatch: pytest.MonkeyPatch, peer_blocks: bool
) -> None:
    monkeypatch.setattr(traffic_loop, "PEER_BLOCK_TIMEOUT", 60.0)
    site.n2.loop.lost_nodes.members = frozenset({1, 2, 3})
    site.more_checks()
    waiting = threading.Thread(target=site.n1.loop.await_blocks, args=(frozenset({3}),))
    waiting.start()
    site.more_checks()
    assert waiting.is_alive()
    if peer_blocks:
        site.n2.loop.lost_nodes.members = frozenset({1, 2})
    else:
        monkeypatch.setattr(traffic_loop, "PEER_BLOCK_TIMEOUT", 0.0)
    site.until(lambda: not waiting.is_alive())
    assert any("Not all other sentinels" in line for line in site.n1.log.lines) != peer_blocks


class Firewall:
    """Records the blocks that *node* loads, and when it closes connections. nft exits with *rc*."""

    def __init__(self, node: Node, rc: int = 0) -> None:
        self.events: list[str] = []
        self.may_load = threading.Event()
        self.may_load.set()
        self._rc = rc
        self._run = node.pacemaker.run
        node.pacemaker.run = self.run

    def run(self, argv: list[str], timeout: float, *, stdin: str = "") -> Result:
        if "quorate_bans" in stdin:
            self.may_load.wait(60)
            self.events.append("block" if "127.0.0.2 . 25672" in stdin else "unblock")
            return Result(self._rc, "", "")
        if "--kill" in argv:
            self.events.append("close")
        return self._run(argv, timeout, stdin=stdin)


BOTH = MembershipView(frozenset({1, 2}), quorate=True)
ONLY_N1 = MembershipView(frozenset({1}), quorate=True)


@pytest.mark.parametrize("rc", [0, 127], ids=["nft works", "nft is missing"])
@pytest.mark.parametrize("has_readiness_port", [True, False])
def test_lost_node_is_blocked_before_its_connections_are_closed_and_until_it_rejoins(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, has_readiness_port: bool, rc: int
) -> None:
    monkeypatch.setattr(traffic_loop, "PEER_BLOCK_TIMEOUT", 600.0)
    port = free_port() if has_readiness_port else 0
    arguments = [f"readiness_port={port}", "isolated_ports=25672", peers_parameter(PEERS)]
    with closing(Node("n1", arguments, tmp_path / "n1")) as node:
        firewall = Firewall(node, rc)
        firewall.may_load.clear()
        following = threading.Thread(target=node.loop.lost_nodes.follow, args=([BOTH, ONLY_N1],), daemon=True)
        following.start()
        following.join(0.5)
        assert firewall.events == []
        firewall.may_load.set()
        following.join(60)
        assert firewall.events[0] == "block"
        assert "close" in firewall.events
        node.loop.lost_nodes.follow([BOTH])
        until(lambda: firewall.events[-1] == "unblock", 60)


def test_stopped_instance_is_forgotten_everywhere(site: Site) -> None:
    site.withdraw_n1()
    site.n1.instances.forget("db")
    site.until(lambda: site.n1.ended.is_set() and site.n2.avoided == frozenset() and not site.n2.view())


def test_sentinel_restores_its_proxy_when_it_stops(site: Site) -> None:
    site.withdraw_n1()
    site.n2.may_return.clear()
    site.more_checks()
    site.n2.close()
    assert site.n2.avoided == frozenset()


def test_the_backend_of_a_generic_resource_is_steered(site: Site) -> None:
    resources = (
        '<template id="api" provider="quorate" type="openstack-api"/><primitive id="aodh-api" template="api"/>'
        '<clone><primitive id="barbican-api" provider="quorate" type="openstack-api"/></clone>'
        '<primitive id="foreign" provider="other" type="openstack-api"/></resources>'
    )
    site.n2.pacemaker.xml = site.n2.pacemaker.xml.replace("</resources>", resources)
    site.until(lambda: {"aodh-api", "barbican-api", "keystone"} <= (site.n2.steered or set()))
    assert "foreign" not in (site.n2.steered or ())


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


@pytest.mark.parametrize("agent", ["unchecked", "missing"])
def test_agent_without_a_readiness_check_is_left_out(site: Site, agent: str) -> None:
    site.n1.instances.watch(WatchRecord("other", agent, pid=1, start=1, parameters={}))
    assert list(site.n1.instances.document()["n1"]) == ["db"]


def test_port_in_use_is_logged_once(site: Site, tmp_path: Path) -> None:
    with closing(Node("n1", site.arguments, tmp_path / "second")) as second:
        site.until(lambda: second.log.lines)
        site.more_checks()
        assert ["cannot use UDP port" in line for line in second.log.lines] == [True]


def test_two_daemons_withdraw_an_instance_and_do_not_kill_it(tmp_path_factory: pytest.TempPathFactory) -> None:
    """Regression: the DNS aliases missed the withdrawal of a service that allows no empty connections."""
    options = [f"readiness_port={free_port()}", peers_parameter(PEERS)]
    with ExitStack() as stack:
        n1, n2 = (stack.enter_context(closing(sentinel_node.Node(tmp_path_factory.mktemp(name)))) for name in PEERS)
        n2.program("crm_node", "echo n2")
        for node in (n1, n2):
            node.cluster("db")
            node.start(*options)
            node.register("db", node.child().pid, hung=str(node.directory / "hung"))
        assert n1.request("port 3306") == "ok\n"
        (n1.directory / "hung").touch()
        until(lambda: n1.request("port 3306") == "withdrawn\n", 60)
        until(lambda: n2.status()["readiness"].get("n1", {}).get("db", {}).get("withdrawn"), 60)
        assert n2.request("withdrawn 3306") == "nodes n1\n"
        assert n2.request("port 3306") == "ok\n"
        assert n1.reported() == []
        assert n1.request("forget db") == "ok\n"


def test_withdrawal_outlasts_a_change_of_other_peers(site: Site) -> None:
    site.withdraw_n1()
    site.n2.loop.set_peers(PEERS | {"n3": "127.0.0.3"})
    assert site.n2.view("n1")["withdrawn"]
    site.n2.loop.set_peers({"n2": PEERS["n2"]})
    site.until(lambda: site.n2.avoided == frozenset())


def test_running_daemon_exchanges_reports_with_a_new_peer(tmp_path_factory: pytest.TempPathFactory) -> None:
    port = f"readiness_port={free_port()}"
    with ExitStack() as stack:
        n1, n2 = (stack.enter_context(closing(sentinel_node.Node(tmp_path_factory.mktemp(name)))) for name in PEERS)
        n2.program("crm_node", "echo n2")
        for node, peers in ((n1, "peers=n1=127.0.0.1"), (n2, peers_parameter(PEERS))):
            node.cluster("db")
            node.start(port, peers)
        assert n1.request("peers n1=127.0.0.1 n2=127.0.0.2") == "ok\n"
        until(lambda: "n2" in n1.status()["readiness"] and "n1" in n2.status()["readiness"], 60)
        for needs_restart in ("peers", "peers n1=127.0.0.9 n2=127.0.0.2", "peers n1"):
            assert n1.request(needs_restart).startswith("error: ")
        assert n1.request("peers n1=127.0.0.1") == "ok\n"
        until(lambda: "n2" not in n1.status()["readiness"], 60)


def test_only_a_ready_instance_has_an_age(site: Site) -> None:
    assert 0 <= site.n2.view("n1")["age"] < 60
    site.withdraw_n1()
    assert site.n1.view()["age"] is None


def test_each_proxy_learns_the_writer_that_the_other_has_chosen(site: Site) -> None:
    site.until(lambda: (site.n1.writers, site.n2.writers) == (["n2"], ["n1"]))
