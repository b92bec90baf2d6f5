"""The RabbitMQ monitors on a fake node: which commands they run, and when they report degraded or failed."""

from __future__ import annotations

import errno
import json
import ssl
from collections.abc import Sequence
from unittest.mock import patch

import pytest

from quorate.admin.node.doctor.node import Node, Request
from quorate.admin.node.doctor.resources import Resource
from quorate.admin.node.status.instance_check import check
from quorate.admin.node.status.observation import Check
from quorate.agents.capacity import Kind, Reading, measure
from quorate.agents.rabbitmq.agent import RabbitMQ
from quorate.agents.rabbitmq.checks import tls_check
from quorate.agents.rabbitmq.checks.status_cache import linked_peers, links_among
from quorate.agents.rabbitmq.state import DATA, RUN
from quorate.lib.probes.amqp import Blocked, Closed, Login
from quorate.lib.probes.tcp import HealthCheckError
from quorate.lib.rc import DEGRADED, ERR_ARGS, ERR_GENERIC, ERR_PERM, SUCCESS
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import Result
from quorate.lib.system.listeners import Connection
from tests.support.calling import context
from tests.support.fake_host import FakeClock, FakeCluster, FakeHost
from tests.support.fake_tls import TlsSocket, issue, server
from tests.support.rabbit_connections import BROKERS, CLIENT, FROM_N3, LOGIN, TO_N2
from tests.support.rabbit_node import PEERS, RabbitNode, publish_states, started


@pytest.fixture
def cluster() -> FakeCluster:
    return FakeCluster(("n1", "n2", "n3"))


class FakeAmqp:
    """Replaces the AMQP session. Records each message's port, user and timeout, and raises *error* if it is set."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.calls: list[tuple[int, str, float]] = []
        self.error: Exception | None = None
        monkeypatch.setattr("quorate.lib.probes.amqp.AmqpSession", self.connect)

    def connect(self, host: object, endpoint: tuple[str, int], login: Login, **_: object) -> FakeAmqp:
        self._account = endpoint[1], login.username
        return self

    def round_trip(self, deadline: Deadline) -> None:
        self.calls.append((*self._account, deadline.length))
        if self.error:
            raise self.error

    def close(self, deadline: Deadline) -> None:
        pass


@pytest.fixture
def amqp(monkeypatch: pytest.MonkeyPatch) -> FakeAmqp:
    return FakeAmqp(monkeypatch)


def test_depth_10_without_credentials_only_queries_the_status(cluster: FakeCluster, amqp: FakeAmqp) -> None:
    node = started(cluster)
    node.host.ran.clear()
    assert node.act("monitor", depth=10) == (SUCCESS, "")
    assert [argv[4] for argv in node.host.ran if argv[0] != "erl_call"] == ["cluster_status"]
    assert amqp.calls == []


def test_message_uses_the_credentials_file(cluster: FakeCluster, amqp: FakeAmqp) -> None:
    node = started(cluster)
    node.host.files.put(LOGIN, "username = probe\npassword = x = y\n", 0o600)
    assert node.act("monitor", depth=10, credentials_file=LOGIN) == (SUCCESS, "")
    assert node.act("monitor", depth=20, credentials_file=LOGIN) == (SUCCESS, "")
    assert amqp.calls == [(5672, "probe", 10.0)] * 2
    assert node.act("monitor", depth=0, credentials_file=LOGIN) == (SUCCESS, "")
    assert len(amqp.calls) == 2


def test_second_consecutive_message_failure_fails_the_monitor(cluster: FakeCluster, amqp: FakeAmqp) -> None:
    node = started(cluster)
    node.host.files.put(LOGIN, "username = probe\npassword = x\n", 0o600)

    def monitor() -> tuple[int, str]:
        return node.act("monitor", depth=10, credentials_file=LOGIN)

    amqp.error = HealthCheckError("Test message timed out after 10 s")
    assert monitor() == (DEGRADED, "Test message timed out after 10 s")
    amqp.error = None
    assert monitor() == (SUCCESS, "")
    amqp.error = HealthCheckError("Test message timed out after 10 s")
    assert monitor()[0] == DEGRADED
    assert monitor() == (ERR_GENERIC, "Test message timed out after 10 s (second consecutive failure)")
    node.act("stop")
    amqp.error = None
    cluster.write("n1", "quorate-rabbitmq", None)
    node.host.sockets.clear()
    assert node.act("start") == (SUCCESS, "")
    amqp.error = HealthCheckError("again")
    assert monitor()[0] == DEGRADED


def disk_full(path: str, data: bytes, mode: int = 0o600) -> None:
    raise OSError(errno.ENOSPC, "No space left on device")


class CpuDemand:
    """Simulates schedstat for a broker that demands *cores* CPUs and gets a fifth of that."""

    def __init__(self, node: RabbitNode, monkeypatch: pytest.MonkeyPatch) -> None:
        self.cores = 0.0
        self._seconds = 1.0
        self._files = node.host.files
        self._pid = node.host.files.read("/run/quorate/rabbitmq.pid").split()[0].decode()
        self._sleep = node.host.clock.sleep
        monkeypatch.setattr(node.host.clock, "sleep", self.sleep)
        self.sleep(0)

    def sleep(self, seconds: float) -> None:
        self._sleep(seconds)
        self._seconds += seconds * self.cores / 2
        for thread in (self._pid, "9"):
            text = f"{self._seconds * 0.2e9:.0f} {self._seconds * 0.8e9:.0f} 7\n"
            self._files.put(f"/proc/{self._pid}/task/{thread}/schedstat", text)


def test_overloaded_broker_is_not_restarted(
    cluster: FakeCluster, amqp: FakeAmqp, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A restart would move all its clients to the other brokers at once."""
    node = started(cluster)
    node.host.files.put(LOGIN, "username = probe\npassword = x\n", 0o600)
    demand = CpuDemand(node, monkeypatch)

    def monitor(cores: float) -> tuple[int, str]:
        node.host.clock.sleep(60)
        demand.cores = cores
        return node.act("monitor", depth=10, credentials_file=LOGIN)

    amqp.error = HealthCheckError("timed out")
    assert monitor(1.5) == (DEGRADED, "timed out")
    for _ in range(9):
        assert monitor(1.5) == (DEGRADED, "Overloaded (CPU demand 1.5 cores): timed out")
    assert monitor(1.5) == (ERR_GENERIC, "timed out (second consecutive failure)"), "the overload timeout has expired"
    amqp.error = None
    assert monitor(0) == (SUCCESS, "")
    amqp.error = HealthCheckError("timed out")
    assert monitor(1.5)[0] == DEGRADED
    assert monitor(0.4)[0] == ERR_GENERIC, "an idle, unresponsive broker is hung"


def test_overload_timeout_spans_both_depths(
    cluster: FakeCluster, amqp: FakeAmqp, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = started(cluster)
    node.host.files.put(LOGIN, "username = probe\npassword = x\n", 0o600)
    CpuDemand(node, monkeypatch).cores = 2
    amqp.error = HealthCheckError("timed out")
    results = []
    for depth in (10, 10, 20, 10, 10, 20, 10, 10):
        node.host.clock.sleep(100)
        results.append(node.act("monitor", depth=depth, credentials_file=LOGIN)[0])
    assert results == [DEGRADED] * 7 + [ERR_GENERIC]


def test_marker_without_a_timestamp_is_cleared_on_success(cluster: FakeCluster, amqp: FakeAmqp) -> None:
    node = started(cluster)
    node.host.files.put(LOGIN, "username = probe\npassword = x\n", 0o600)
    node.host.files.put("/run/quorate/rabbitmq.unresponsive", "10 message")
    assert node.act("monitor", depth=10, credentials_file=LOGIN) == (SUCCESS, "")
    assert not node.host.files.exists("/run/quorate/rabbitmq.unresponsive")


def test_handshake_timeout_fails_the_monitor_unless_overloaded(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = started(cluster)
    demand = CpuDemand(node, monkeypatch)
    node.host.serve(("127.0.0.1", 5672))
    detail = "127.0.0.1:5672 accepted the connection but did not answer within 5.0 s"

    def monitor(cores: float, after: float = 10) -> tuple[int, str]:
        node.host.clock.sleep(after)
        demand.cores = cores
        return node.act("monitor")

    assert monitor(0.1) == (ERR_GENERIC, detail)
    assert monitor(2) == (DEGRADED, f"Overloaded (CPU demand 2.0 cores): {detail}")
    started_at = node.host.clock.monotonic()
    while node.host.clock.monotonic() < started_at + 560:
        assert monitor(2)[0] == DEGRADED
    assert monitor(2, after=50)[0] == ERR_GENERIC, "the overload timeout has expired"
    assert monitor(2, after=70)[0] == DEGRADED, "a new series of timeouts has begun"
    with monkeypatch.context() as patch:
        patch.setattr(node.host.files, "write", disk_full)
        assert monitor(2)[0] == DEGRADED
    pid = int(node.host.files.read("/run/quorate/rabbitmq.pid").split()[0])
    node.host.processes[pid].state = "T"
    assert monitor(2)[0] == ERR_GENERIC


def test_failures_at_different_depths_are_not_consecutive(cluster: FakeCluster, amqp: FakeAmqp) -> None:
    """The two monitors may run within a second of each other."""
    node = started(cluster)
    node.host.files.put(LOGIN, "username = probe\npassword = x\n", 0o600)
    amqp.error = HealthCheckError("Test message timed out after 10 s")
    levels = (10, 20, 10, 10)
    results = [node.act("monitor", depth=depth, credentials_file=LOGIN)[0] for depth in levels]
    assert results == [DEGRADED, DEGRADED, DEGRADED, ERR_GENERIC]


@pytest.mark.parametrize("error", [Closed(403, "Login refused"), Blocked("Publishers are blocked")])
def test_problems_that_a_restart_cannot_fix_are_degraded(
    cluster: FakeCluster, amqp: FakeAmqp, error: Exception
) -> None:
    node = started(cluster)
    node.host.files.put(LOGIN, "username = probe\npassword = x\n", 0o600)
    amqp.error = error
    for _ in range(3):
        assert node.act("monitor", depth=10, credentials_file=LOGIN)[0] == DEGRADED


def test_no_message_is_sent_during_an_alarm(cluster: FakeCluster, amqp: FakeAmqp) -> None:
    node = started(cluster)
    node.host.files.put(LOGIN, "username = probe\npassword = x\n", 0o600)
    node.status = {"alarms": ["disk"]}
    assert node.act("monitor", depth=10, credentials_file=LOGIN) == (DEGRADED, "alarms: ['disk']")
    assert amqp.calls == []


# --- status cache


class MonitorRunner:
    """Runs a recurring monitor with credentials when called, and returns the CLI commands that it used."""

    def __init__(self, cluster: FakeCluster, amqp: FakeAmqp) -> None:
        self.node = started(cluster)
        self.node.running = BROKERS
        self.node.host.files.put(LOGIN, "username = probe\npassword = x\n", 0o600)
        self.amqp = amqp

    def connect(self, *connections: Connection) -> None:
        self.node.host.established = list(connections)

    def __call__(self, depth: int = 10, rc: int = SUCCESS, *, recurring: bool = True) -> list[str]:
        self.node.host.ran.clear()
        self.amqp.calls.clear()
        assert self.node.act("monitor", depth=depth, credentials_file=LOGIN, recurring=recurring)[0] == rc
        return [argv[4] for argv in self.node.host.ran if argv[0] != "erl_call"]


@pytest.fixture
def monitor(cluster: FakeCluster, amqp: FakeAmqp) -> MonitorRunner:
    return MonitorRunner(cluster, amqp)


STATUS = ["cluster_status"]


def test_a_brief_check_runs_no_tool_until_a_link_changes(monitor: MonitorRunner) -> None:
    def brief_check() -> Check:
        resource = Resource("rabbitmq", "ocf:quorate:rabbitmq", PEERS)
        node = Node(monitor.node.host, Request("n1", [resource]), {"rabbitmq": RabbitMQ})
        agent = node.services()[0].agent
        assert isinstance(agent, RabbitMQ)
        with patch.object(RabbitMQ, "check_readiness"):
            return list(check(agent, node, brief=True))[-1]

    monitor.connect(TO_N2, FROM_N3)
    monitor()
    monitor.node.host.ran.clear()
    assert brief_check().members == ["n1", "n2", "n3"]
    assert monitor.node.host.ran == []
    monitor.connect(TO_N2)
    monitor.node.status = {"partitions": {"rabbit@n1": ["rabbit@n3"]}}
    assert "partitions" in brief_check().problem


def test_status_is_cached_while_the_links_are_unchanged(monitor: MonitorRunner, amqp: FakeAmqp) -> None:
    # Nothing is cached while no links are visible.
    assert monitor() == monitor() == STATUS
    monitor.connect(TO_N2, FROM_N3)
    assert monitor() == STATUS
    # Client connections are ignored.
    monitor.connect(FROM_N3, CLIENT, TO_N2)
    assert monitor() == []
    assert len(amqp.calls) == 1
    assert monitor(recurring=False) == STATUS, "a manual monitor bypasses the cache"
    # A link was re-established.
    monitor.connect(Connection(("10.0.0.1", 41002), TO_N2.remote), FROM_N3)
    monitor.node.status = {"partitions": {"rabbit@n3": ["rabbit@n2"]}}
    assert monitor(rc=DEGRADED) == monitor(rc=DEGRADED) == STATUS
    monitor.node.status = {}
    assert monitor() == STATUS
    assert monitor() == []


def test_blocked_message_reveals_an_alarm_despite_the_cache(monitor: MonitorRunner, amqp: FakeAmqp) -> None:
    monitor.connect(TO_N2, FROM_N3)
    assert monitor() == STATUS
    assert monitor() == []
    amqp.error = Blocked("Publishers are blocked")
    monitor.node.status = {"alarms": ["disk"]}
    assert monitor(rc=DEGRADED) == STATUS
    # The cache is now empty, so the alarm is found before a message is sent.
    assert monitor(rc=DEGRADED) == STATUS
    assert not amqp.calls


def test_status_is_not_cached_while_a_connected_peer_is_booting(monitor: MonitorRunner) -> None:
    monitor.connect(TO_N2, FROM_N3)
    monitor.node.running = BROKERS[:2]
    assert monitor() == monitor() == STATUS
    monitor.connect(TO_N2)
    assert monitor() == STATUS
    assert monitor() == []


def test_tool_timeout_discards_the_message_failure_of_the_same_monitor(monitor: MonitorRunner, amqp: FakeAmqp) -> None:
    monitor.connect(TO_N2, FROM_N3)
    assert monitor() == STATUS
    assert monitor() == []
    amqp.error = HealthCheckError("Test message timed out after 10 s")
    tools = monitor.node.ctl
    monitor.node.host.commands["/usr/sbin/rabbitmqctl"] = lambda argv: Result(124, "", "")
    assert monitor(rc=DEGRADED) == STATUS
    monitor.node.host.commands["/usr/sbin/rabbitmqctl"] = tools
    assert monitor(rc=DEGRADED) == STATUS
    assert monitor(rc=ERR_GENERIC) == STATUS


def test_second_message_failure_counts_only_if_the_tools_work(monitor: MonitorRunner, amqp: FakeAmqp) -> None:
    """On an overloaded host the tools time out too, which is not a failure of the broker."""
    monitor.connect(TO_N2, FROM_N3)
    assert monitor() == STATUS
    assert monitor() == []
    amqp.error = HealthCheckError("Test message timed out after 10 s")
    assert monitor(rc=DEGRADED) == STATUS
    tools = monitor.node.ctl
    monitor.node.host.commands["/usr/sbin/rabbitmqctl"] = lambda argv: Result(124, "", "")
    assert monitor(rc=DEGRADED) == STATUS
    monitor.node.host.commands["/usr/sbin/rabbitmqctl"] = tools
    assert monitor(rc=ERR_GENERIC) == STATUS


def test_configuration_is_checked_every_half_hour(monitor: MonitorRunner) -> None:
    monitor.connect(TO_N2, FROM_N3)
    expected = [*STATUS, "list_vhosts", "list_queues", "list_policies", "list_operator_policies"]
    assert monitor(20) == expected
    for _ in range(5):
        monitor.node.host.clock.sleep(300)
        assert monitor(20) == ["list_queues"]
    monitor.node.host.clock.sleep(300)
    assert monitor(20) == expected
    assert monitor(20, recurring=False) == expected
    assert monitor(20) == ["list_queues"]
    # A deleted virtual host is not a problem.
    monitor.node.vhosts["/nova"] = "undefined"
    assert monitor(20, recurring=False).count("list_queues") == 2
    del monitor.node.vhosts["/nova"]
    assert monitor(20) == ["list_queues", "list_queues", *expected[1:]]
    assert monitor(20) == ["list_queues"]
    # Full checks continue for as long as there is a problem.
    monitor.node.queues = [{"name": "q", "type": "classic", "state": "down"}]
    assert monitor(20, DEGRADED)[:2] == ["list_queues", "list_vhosts"]
    assert monitor(20, DEGRADED)[:3] == expected[:3]


def test_a_slow_node_finishes_the_full_check_in_a_second_monitor(monitor: MonitorRunner) -> None:
    host = monitor.node.host
    tools = monitor.node.ctl

    def time_out_the_fifth(argv: Sequence[str]) -> Result:
        return Result(124, "", "") if len(host.ran) >= 5 else tools(argv)

    monitor.connect(TO_N2, FROM_N3)
    host.commands["/usr/sbin/rabbitmqctl"] = time_out_the_fifth
    assert monitor(20) == [*STATUS, "list_vhosts", "list_queues", "list_policies", "list_operator_policies"]
    assert monitor(20) == ["list_queues", "list_policies", "list_operator_policies"]
    assert monitor(20) == ["list_queues"]


def test_reload_clears_the_cache(monitor: MonitorRunner) -> None:
    monitor.connect(TO_N2, FROM_N3)
    monitor(20)
    assert monitor(20) == ["list_queues"]
    assert monitor.node.act("reload-agent", credentials_file=LOGIN) == (SUCCESS, "")
    assert "list_policies" in monitor(20)


@pytest.mark.parametrize("disk_full", [False, True])
def test_unwritable_or_corrupt_cache_is_ignored(
    monitor: MonitorRunner, monkeypatch: pytest.MonkeyPatch, disk_full: bool
) -> None:
    monitor.connect(TO_N2, FROM_N3)
    if disk_full:
        write = monitor.node.host.files.write

        def refuse(path: str, data: bytes, mode: int = 0o600) -> None:
            if path.endswith(".status-cache"):
                raise OSError(errno.ENOSPC, "No space left on device")
            write(path, data, mode)

        monkeypatch.setattr(monitor.node.host.files, "write", refuse)
    assert monitor() == STATUS
    if not disk_full:
        monitor.node.host.files.put("/run/quorate/rabbitmq.status-cache", "{")
    assert monitor() == STATUS


def test_two_peers_with_ipv6_addresses_count_as_two() -> None:
    peers = ["fd00::2", "fd00::3"]
    links = links_among([Connection(("fd00::1", 25672), (peer, 41000)) for peer in peers], 25672, peers)
    assert len(linked_peers(links)) == 2


def test_links_are_the_connections_with_the_peers_distribution_ports() -> None:
    tool = Connection(("10.0.0.1", 25672), ("10.0.0.1", 41005))
    links = links_among([TO_N2, CLIENT, tool, FROM_N3], 25672, ["10.0.0.2", "10.0.0.3", "n4.example"])
    assert links == ["10.0.0.1:25672 10.0.0.3:41001", "10.0.0.1:41000 10.0.0.2:25672"]


@pytest.mark.parametrize(
    ("text", "mode", "rc", "message"),
    [
        (
            "username = a\npassword = sesame\n",
            0o646,
            ERR_PERM,
            "use 0640 (parameter credentials_file)",
        ),
        ("username = a\n", 0o600, ERR_ARGS, "has no line 'password = ...'"),
        ("username:sesame", 0o600, ERR_ARGS, "has no line 'username = ...'"),
        (None, 0o600, ERR_ARGS, "cannot be read: no such file or directory"),
    ],
)
def test_unusable_credentials_are_reported_but_do_not_block_the_start(
    *, cluster: FakeCluster, amqp: FakeAmqp, text: str | None, mode: int, rc: int, message: str
) -> None:
    node = started(cluster)
    if text is not None:
        node.host.files.put(LOGIN, text, mode)
    for action, expected in (("validate-all", rc), ("monitor", DEGRADED), ("start", SUCCESS)):
        received, reason = node.act(action, depth=10, credentials_file=LOGIN)
        assert received == expected
        assert (message in reason) == (action != "start")
        assert "sesame" not in reason
    assert amqp.calls == []


# --- TLS


@pytest.fixture(scope="module")
def tls_context(tmp_path_factory: pytest.TempPathFactory) -> ssl.SSLContext:
    return server(issue(tmp_path_factory.mktemp("tls"), "n1"))


@pytest.mark.parametrize(("answer", "message"), [(b"\x01\x00\x00", ""), (b"HTTP/1.1 400", "AMQP Connection.Start")])
def test_tls_handshake(
    tls_context: ssl.SSLContext, monkeypatch: pytest.MonkeyPatch, answer: bytes, message: str
) -> None:
    host = FakeHost()
    monkeypatch.setattr(host, "connect", lambda address, timeout: TlsSocket(tls_context, answer))
    deadline = Deadline(FakeClock(), 5)
    if not message:
        tls_check.tls_handshake(host, ("127.0.0.1", 5671), deadline)
        return
    with pytest.raises(HealthCheckError, match=message):
        tls_check.tls_handshake(host, ("127.0.0.1", 5671), deadline)


def test_tls_failure_is_degraded(cluster: FakeCluster) -> None:
    node = started(cluster)
    rc, reason = node.act("monitor", depth=10, tls_port="5671")
    assert rc == DEGRADED
    assert reason == "127.0.0.1:5671: connection refused"
    node.host.serve(("127.0.0.1", 5671), b"AMQP\0\0\x09\x01")
    rc, reason = node.act("monitor", depth=10, tls_port="5671")
    assert rc == DEGRADED
    assert "TLS connection to" in reason


# --- depth 20


def queue(name: str, **overrides: object) -> dict[str, object]:
    healthy = {"type": "quorum", "state": "running", "members": BROKERS, "online": BROKERS, "leader": BROKERS[0]}
    return {"name": name, **healthy, **overrides}


def test_healthy_cluster_needs_five_commands(cluster: FakeCluster) -> None:
    node = started(cluster)
    node.host.ran.clear()
    assert node.act("monitor", depth=20) == (SUCCESS, "")
    expected = ["cluster_status", "list_vhosts", "list_queues", "list_policies", "list_operator_policies"]
    assert [argv[4] for argv in node.host.ran] == expected


@pytest.mark.parametrize(("release", "repairs"), [("3.10.8", 1), ("4.0.5", 0)])
def test_names_dets_is_repaired_on_old_versions(cluster: FakeCluster, release: str, repairs: int) -> None:
    node = started(cluster, release=release)
    node.queues = [queue("q")]
    node.stale_log_names = 1
    node.host.ran.clear()
    assert node.act("monitor", depth=20) == (SUCCESS, "")
    assert len([args for args in node.calls_to("eval") if "ra_directory" in args[0]]) == repairs
    assert any("corrected 1 stale quorum queue log" in line for line in node.log.lines) == bool(repairs)


def test_policy_is_reapplied_to_add_missing_mirrors(cluster: FakeCluster) -> None:
    node = started(cluster)
    node.running = BROKERS
    node.queues = [mirrored("q", slave_pids=["a"], synchronised_slave_pids=["a"])]
    before = list(node.policies)
    node.host.ran.clear()
    # RabbitMQ lists a broker as running before it can host queues.
    publish_states(cluster, n2=RUN, n3=DATA)
    assert node.act("monitor", depth=20) == (SUCCESS, "")
    publish_states(cluster, n3=RUN)
    assert node.act("monitor", depth=20) == (DEGRADED, "queues with missing mirrors: q")
    assert ["ha-sync-batch-size" in args[-1] for args in node.calls_to("set_policy")] == [True, False] * 2
    assert node.policies == before
    node.queues = [mirrored("q", slave_pids=["a"], synchronised_slave_pids=["a"], policy="by-hand")]
    node.host.ran.clear()
    assert node.act("monitor", depth=20) == (SUCCESS, "")
    assert node.calls_to("set_policy") == []


def test_queues_stuck_in_mirror_sync_are_unblocked(cluster: FakeCluster) -> None:
    node = started(cluster)
    node.running = BROKERS
    node.queues = [mirrored("q")]
    node.stuck = 1
    node.host.ran.clear()
    assert node.act("monitor", depth=20) == (SUCCESS, "")
    assert len(node.calls_to("eval")) == 1
    assert any("aborted 1 queue synchronisation" in line for line in node.log.lines)
    # A queue that is blocked for another reason is reported.
    node.stuck = 1
    node.can_unblock = False
    rc, reason = node.act("monitor", depth=20)
    assert rc == DEGRADED
    assert "Cannot check queues in vhost /" in reason


def test_mirrors_are_repaired_after_a_pause(cluster: FakeCluster) -> None:
    node = started(cluster)
    node.running = BROKERS
    node.queues = [mirrored("q", slave_pids=["a"], synchronised_slave_pids=["a"])]
    node.host.files.put("/run/quorate/rabbitmq.disconnected", f"{cluster.clock.time():.3f}")
    publish_states(cluster, n2=RUN, n3=RUN)
    node.host.ran.clear()
    assert node.act("monitor") == (SUCCESS, "")
    assert len(node.calls_to("eval")) == 2
    assert len(node.calls_to("set_policy")) == 4
    node.host.ran.clear()
    assert node.act("monitor") == (SUCCESS, "")
    assert node.host.ran == []


def test_failed_local_member_is_replaced(cluster: FakeCluster) -> None:
    node = started(cluster)
    # Without a majority online, the local member may hold the only copy of some messages.
    node.queues = [
        queue("q", online=BROKERS[1:], leader=BROKERS[1]),
        queue("r", online=BROKERS[1:2], leader=BROKERS[1]),
        queue("s", online=BROKERS[:2]),
    ]
    rc, reason = node.act("monitor", depth=20)
    assert rc == DEGRADED
    assert reason == "queues that lose quorum if one more node fails: r and 1 more"
    member = ["--vhost", "/", "q", "rabbit@n1"]
    assert node.calls_to("delete_member") == [member]
    assert node.calls_to("add_member") == [member]


def interrupted_replacement(cluster: FakeCluster, release: str = "3.10.8") -> RabbitNode:
    """Return a node whose monitor was killed after it had deleted the local member of queue q."""
    node = started(cluster, release)
    node.running = BROKERS
    publish_states(cluster, n2=RUN, n3=RUN)
    node.queues = [queue("q", online=BROKERS[1:], leader=BROKERS[1])]
    with patch.object(node, "ctl_add_member", side_effect=KeyboardInterrupt), pytest.raises(KeyboardInterrupt):
        node.act("monitor", depth=20)
    assert node.queues[0]["members"] == BROKERS[1:]
    node.host.ran.clear()
    return node


@pytest.mark.parametrize("release", ["3.10.8", "4.0.5"])
def test_interrupted_replacement_is_finished(cluster: FakeCluster, release: str) -> None:
    node = interrupted_replacement(cluster, release)
    with patch.object(node, "ctl_list_queues", return_value=Result(69, "", "Error: busy")):
        assert node.act("monitor", depth=20)[0] == DEGRADED
    with patch.object(node, "ctl_add_member", return_value=Result(69, "", "Error: timeout")):
        assert node.act("monitor", depth=20) == (DEGRADED, "queues with too few members: q")
    assert node.act("monitor", depth=20, inject_code="false") == (SUCCESS, "")
    assert node.queues[0]["members"] == BROKERS
    assert node.calls_to("delete_member") == []
    # From now on, a missing member is the operator's decision.
    node.queues = [queue("q", members=BROKERS[1:], online=BROKERS[1:], leader=BROKERS[1])]
    assert node.act("monitor", depth=20) == (DEGRADED, "queues with too few members: q")


@pytest.mark.parametrize("all_run", [True, False])
def test_unlisted_queue_counts_as_deleted_only_while_all_brokers_run(cluster: FakeCluster, all_run: bool) -> None:
    node = interrupted_replacement(cluster)
    queues = node.queues
    node.queues = []
    node.running = BROKERS if all_run else BROKERS[:2]
    node.act("monitor", depth=20)
    node.queues = queues
    node.act("monitor", depth=20)
    assert bool(node.calls_to("add_member")) != all_run


def test_member_is_not_deleted_unless_that_can_be_recorded(cluster: FakeCluster) -> None:
    node = started(cluster)
    node.queues = [queue("q", online=BROKERS[1:], leader=BROKERS[1])]
    with patch.object(node.host.files, "write", side_effect=OSError(errno.ENOSPC, "No space left on device")):
        assert node.act("monitor", depth=20)[0] == DEGRADED
    assert not node.calls_to("delete_member")


def test_queue_being_declared_keeps_its_members(cluster: FakeCluster) -> None:
    node = started(cluster)
    starting = queue("q", online=BROKERS[1:], leader=BROKERS[1])
    expected = queue("q")
    listings = iter([starting, expected])
    answer = node.ctl_list_queues

    def listed(args: list[str], vhost: str) -> Result:
        node.queues = [next(listings)]
        return answer(args, vhost)

    node.ctl_list_queues = listed  # type: ignore[method-assign]
    assert node.act("monitor", depth=20) == (SUCCESS, "")
    assert not node.calls_to("delete_member")


def test_queues_of_every_virtual_host_are_checked(cluster: FakeCluster) -> None:
    node = started(cluster)
    node.vhosts["/nova"] = "undefined"
    node.queues = [queue("a", online=BROKERS[:2]), queue("b", online=BROKERS[:2], vhost="/nova"), queue("c", leader="")]
    rc, reason = node.act("monitor", depth=20)
    assert rc == DEGRADED
    assert reason == "queues without a leader: c; queues that lose quorum if one more node fails: a and 1 more"


def mirrored(name: str, **more: object) -> dict[str, object]:
    """Return a list_queues row in which one of two mirrors is unsynchronised."""
    row = {"name": name, "type": "classic", "state": "running", "policy": "quorate-mirror"}
    return {**row, "slave_pids": ["<n2>", "<n3>"], "synchronised_slave_pids": ["<n3>"], **more}


def test_missing_stream_replica_is_added_once(cluster: FakeCluster) -> None:
    node = started(cluster, release="4.0.5")
    names = ("scheduler_fanout", "an operator's own")
    node.queues = [{"name": name, "type": "stream", "members": ["rabbit@n2", "rabbit@n3"]} for name in names]
    for _ in range(2):
        assert node.act("monitor", depth=20) == (SUCCESS, "")
    assert node.queues[0]["members"] == ["rabbit@n2", "rabbit@n3", "rabbit@n1"]
    assert node.queues[1]["members"] == ["rabbit@n2", "rabbit@n3"]


def test_skipped_mirror_is_synchronised(cluster: FakeCluster) -> None:
    node = started(cluster)
    node.vhosts["/nova"] = "undefined"
    node.queues = [mirrored("q"), mirrored("r", vhost="/nova")]
    assert node.act("monitor", depth=20) == (SUCCESS, "")
    assert node.calls_to("sync_queue") == [["--vhost", "/", "q"], ["--vhost", "/nova", "r"]]


def test_only_idle_queues_with_our_automatic_policy_are_synchronised(cluster: FakeCluster) -> None:
    node = started(cluster)
    node.queues = [mirrored("busy", state="syncing"), mirrored("theirs", policy="by-hand")]
    assert node.act("monitor", depth=20)[1] == "queues with unsynchronised mirrors: busy and 1 more"
    node.queues = [mirrored("q")]
    assert node.act("monitor", depth=20, mirror_sync="manual")[0] == DEGRADED
    assert node.calls_to("sync_queue") == []


def test_unfinished_synchronisation_is_reported(cluster: FakeCluster) -> None:
    node = started(cluster)
    node.queues = [mirrored("q", **{"too long": True})]
    assert node.act("monitor", depth=20) == (DEGRADED, "queues with unsynchronised mirrors: q")
    assert "the mirrors of q are not synchronised yet: rabbitmqctl sync_queue" in str(node.log.lines)


def test_single_member_with_an_empty_raft_log_is_reported(cluster: FakeCluster) -> None:
    node = started(cluster)
    node.queues = [queue("q", members=BROKERS[:1], online=BROKERS[:1])]
    node.raft = [{"Node Name": "rabbit@n1", "Raft State": "follower", "Log Index": 0, "Commit Index": 0}]
    rc, reason = node.act("monitor", depth=20)
    assert rc == DEGRADED
    assert reason.startswith("queue q is unavailable: no leader and empty Raft logs on rabbit@n1")


FOLLOWERS = [{"Node Name": name, "Raft State": "follower", "Log Index": 0, "Commit Index": 0} for name in BROKERS]


def test_unavailable_queue_listed_as_healthy_is_reported(cluster: FakeCluster) -> None:
    """All members have lost their logs and wait for a leader, but list_queues still shows the last one."""
    node = started(cluster)
    node.queues = [queue("q"), queue("r")]
    node.stale_leaders = ["q"]
    node.raft = FOLLOWERS
    rc, reason = node.act("monitor", depth=20)
    assert rc == DEGRADED
    assert reason.startswith("queue q is unavailable: no leader and empty Raft logs on rabbit@n1, rabbit@n2, rabbit@n3")
    assert {args[2] for args in node.calls_to("quorum_status")} == {"q"}


def test_recent_leader_change_is_not_reported(cluster: FakeCluster) -> None:
    """list_queues shows the new leader only after a delay."""
    node = started(cluster)
    node.queues = [queue("q")]
    node.stale_leaders = ["q"]
    node.raft = [{**FOLLOWERS[1], "Raft State": "leader"}, FOLLOWERS[0], FOLLOWERS[2]]
    assert node.act("monitor", depth=20) == (SUCCESS, "")


def test_stopped_members_are_only_logged(cluster: FakeCluster) -> None:
    node = started(cluster)
    assert node.act("monitor", depth=20) == (SUCCESS, "")
    assert any("members not running: rabbit@n2, rabbit@n3" in line for line in node.log.lines)


def test_modified_policy_is_restored(cluster: FakeCluster) -> None:
    node = started(cluster)
    node.policies[0]["definition"] = json.dumps({"ha-mode": "nodes"})
    assert node.act("monitor", depth=10) == (SUCCESS, "")
    assert "nodes" in str(node.policies[0]["definition"])
    assert node.act("monitor", depth=20) == (SUCCESS, "")
    assert [json.loads(str(row["definition"]))["ha-mode"] for row in node.policies] == ["all", "all"]


def test_mirroring_is_not_checked_on_rabbitmq_4(cluster: FakeCluster) -> None:
    node = started(cluster, release="4.0.5")
    node.queues = [queue("q")]
    node.log.lines.clear()
    assert node.act("monitor", depth=20) == (SUCCESS, "")
    assert not node.calls_to("list_policies")[1:]
    assert not [line for line in node.log.lines if "WARNING" in line]


def test_unsupported_default_queue_type_is_reported(cluster: FakeCluster) -> None:
    node = started(cluster)
    rc, reason = node.act("monitor", depth=20, default_queue_type="quorum")
    assert rc == DEGRADED
    assert "cannot be changed to quorum" in reason


def test_a_long_queue_is_measured_and_degrades_nothing(cluster: FakeCluster) -> None:
    node = started(cluster)
    agent = RabbitMQ.create(context(node.host, "status", instance="rabbitmq"), {"peers": "n1=192.0.2.1"})

    def lengths() -> list[object]:
        assert node.act("monitor", depth=20) == (SUCCESS, "")
        return [entry for entry in measure([agent]) if entry.kind is Kind.QUEUE]

    brokers = ["rabbit@n1", "rabbit@n2", "rabbit@n3"]
    stream = {"type": "stream", "members": brokers, "online": brokers, "leader": brokers[0]}
    node.queues = [
        {"name": "unread", "type": "classic", "state": "running", "messages_ready": 20000},
        {"name": "fanout", "state": "running", "messages_ready": 30000, **stream},
    ]
    assert lengths() == [Reading(Kind.QUEUE, 20000, "unread")]
    node.queues[0]["messages_ready"] = 0
    assert lengths() == []


def test_failed_tls_handshake_of_the_cli_tool_restarts_no_broker(cluster: FakeCluster) -> None:
    node = started(cluster)
    error = "Error: unable to perform an operation on node 'rabbit@n1'.\nDIAGNOSTICS\n"
    refusal = "rabbit@n1:\n  * connected to epmd\n  * TCP connection succeeded but Erlang distribution failed\n"
    node.host.commands["/usr/sbin/rabbitmqctl"] = Result(69, "", error + refusal)
    assert [node.act("monitor", depth=20, tls_port="5671")[0] for _ in range(3)] == [DEGRADED] * 3
    node.host.commands["/usr/sbin/rabbitmqctl"] = Result(69, "", error)
    assert [node.act("monitor", depth=20, tls_port="5671")[0] for _ in range(3)] == [DEGRADED] * 3
    node.host.commands["/usr/sbin/rabbitmqctl"] = Result(75, "", "Error: operation cluster_status timed out")
    assert [node.act("monitor", depth=20, tls_port="5671")[0] for _ in range(2)] == [DEGRADED, ERR_GENERIC]


def test_overridden_partition_handling_is_reported(cluster: FakeCluster) -> None:
    node = started(cluster)
    node.partition_handling = "ignore"
    assert node.act("monitor", depth=20) == (SUCCESS, "")
    rc, reason = node.act("monitor", depth=20, partition_handling="pause_minority")
    assert rc == DEGRADED
    assert reason == "RabbitMQ's configuration overrides partition_handling=pause_minority with ignore"


def test_failed_queue_listing_is_degraded(cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    node = started(cluster)
    refusal = Result(69, "", "Error: operation list_queues timed out")
    monkeypatch.setattr(node, "ctl_list_queues", lambda args, vhost: refusal, raising=True)
    rc, reason = node.act("monitor", depth=20)
    assert rc == DEGRADED
    assert reason.startswith("Cannot check queues in vhost /: rabbitmqctl list_queues")


def test_failing_virtual_host_does_not_hide_other_problems(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = started(cluster)
    node.vhosts = {"down": "undefined", "/": "undefined"}
    node.queues = [queue("q", leader="")]
    listed = node.ctl_list_queues
    refusal = Result(69, "", "Error: vhost is down")
    monkeypatch.setattr(node, "ctl_list_queues", lambda args, at: refusal if at == "down" else listed(args, at))
    monkeypatch.setattr(node, "ctl_quorum_status", lambda args, vhost: Result(0, "no JSON", ""))
    rc, reason = node.act("monitor", depth=20)
    assert rc == DEGRADED
    first, second, third = reason.split("; ")
    assert first.startswith("Cannot check members of queue q: rabbitmq-queues quorum_status printed no JSON")
    assert second == "queues without a leader: q"
    assert third.startswith("Cannot check queues in vhost down")


def test_a_recurring_monitor_reports_only_a_repeated_lack_of_time(cluster: FakeCluster) -> None:
    node = started(cluster)
    codes = [node.act("monitor", depth=20, timeout=seconds, recurring=True)[0] for seconds in (3, 3, 3, 35, 3)]
    assert codes == [SUCCESS, DEGRADED, DEGRADED, SUCCESS, SUCCESS]


def test_depth_10_retries_unfinished_repairs_once_after_a_delay(cluster: FakeCluster) -> None:
    node = started(cluster)
    node.queues = [mirrored("q", **{"too long": True})]
    assert node.act("monitor", depth=20, timeout=3, recurring=True) == (SUCCESS, "")
    attempts = []
    for _ in range(3):
        assert node.act("monitor", depth=10, recurring=True) == (SUCCESS, "")
        attempts.append(len(node.calls_to("sync_queue")))
        node.host.clock.sleep(60)
    assert attempts == [0, 1, 1]


@pytest.mark.parametrize(("late_monitors", "repairs"), [(1, 1), (2, 0)])
def test_depth_10_retries_until_the_next_depth_20(cluster: FakeCluster, late_monitors: int, repairs: int) -> None:
    node = started(cluster)
    node.queues = [mirrored("q", **{"too long": True})]
    for _ in range(late_monitors):
        node.act("monitor", depth=20, timeout=3, recurring=True)
    for timeout in (3, 3, 25):
        node.host.clock.sleep(60)
        assert node.act("monitor", depth=10, timeout=timeout, recurring=True) == (SUCCESS, "")
    assert len(node.calls_to("sync_queue")) == repairs


def test_checks_are_skipped_when_time_runs_out(cluster: FakeCluster) -> None:
    node = started(cluster)
    rc, reason = node.act("monitor", depth=20, timeout=3)
    assert rc == DEGRADED
    assert reason == "No time left to check queues; No time left to check policies"


def test_tool_timeout_never_fails_the_monitor(cluster: FakeCluster) -> None:
    """The tool may not have contacted the broker, and a failure could restart all brokers at once."""
    node = started(cluster)
    node.host.commands["/usr/sbin/rabbitmqctl"] = Result(124, "", "rabbitmqctl did not end within 23.0 s")
    for _ in range(3):
        assert node.act("monitor", depth=10)[0] == DEGRADED


def test_starved_monitor_ends_before_pacemakers_timeout(cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    """On a starved node, the agent's own start and exit took over 2 s, and a broker that served was restarted."""
    node = started(cluster)
    clock = node.host.clock
    began = node.host.clock.monotonic()

    def starved(argv: list[str], *, timeout: float, **options: object) -> Result:
        clock.sleep(timeout + 4)
        return Result(124, "", "timed out")

    monkeypatch.setattr(node.host, "run", starved)
    assert node.act("monitor", depth=10, timeout=25)[0] == DEGRADED
    assert clock.monotonic() - began < 25


def test_unresponsive_broker_fails_the_monitor(cluster: FakeCluster) -> None:
    node = started(cluster)
    working_ctl = node.host.commands["/usr/sbin/rabbitmqctl"]
    timed_out = Result(75, "", "Error: operation cluster_status on node rabbit@n1 timed out")
    node.host.commands["/usr/sbin/rabbitmqctl"] = timed_out
    reason = "rabbitmqctl cluster_status: Error: operation cluster_status on node rabbit@n1 timed out"
    assert node.act("monitor", depth=20) == (DEGRADED, reason), "one timeout may be a load peak"
    node.host.commands["/usr/sbin/rabbitmqctl"] = working_ctl
    assert node.act("monitor", depth=20) == (SUCCESS, "")
    node.host.commands["/usr/sbin/rabbitmqctl"] = timed_out
    assert node.act("monitor", depth=20) == (DEGRADED, reason)
    assert node.act("monitor", depth=20) == (ERR_GENERIC, f"{reason} (second consecutive failure)")
    node.host.commands["/usr/sbin/rabbitmqctl"] = Result(69, "", "Error: unable to perform an operation on node")
    assert node.act("monitor", depth=10)[0] == ERR_GENERIC
