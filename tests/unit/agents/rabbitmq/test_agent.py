"""The RabbitMQ agent on fake nodes: start, monitor, and partition handling."""

from __future__ import annotations

import json

import pytest

from quorate.agents.rabbitmq.agent import RabbitMQ
from quorate.lib.ocf.params import Params
from quorate.lib.rc import DEGRADED, ERR_GENERIC, SUCCESS
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import Result
from tests.support.calling import context
from tests.support.fake_host import AMQP_START, FakeCluster
from tests.support.rabbit_node import PEERS, RabbitNode, approve_start_without, publish_states, started

NAMES = ("n1", "n2", "n3")


@pytest.fixture
def cluster() -> FakeCluster:
    return FakeCluster(NAMES)


def test_first_fresh_node_forms_the_cluster(cluster: FakeCluster) -> None:
    node = RabbitNode(cluster)
    publish_states(cluster, n2="fresh", n3="fresh")
    assert node.act("start") == (SUCCESS, "")
    assert [value for _, key, value in cluster.history[2:] if key == "quorate-rabbitmq"] == ["fresh", "form", "run"]
    assert any("set_policy" in argv for argv in node.host.ran)


def test_matching_policy_is_not_set_again(cluster: FakeCluster) -> None:
    node = RabbitNode(cluster)
    node.policies = started(FakeCluster(("n1", "n2", "n3"))).policies
    publish_states(cluster, n2="fresh", n3="fresh")
    node.act("start")
    assert not any("set_policy" in argv for argv in node.host.ran)


def test_fresh_node_joins_a_running_peer(cluster: FakeCluster) -> None:
    node = RabbitNode(cluster)
    node.running = ["rabbit@n1", "rabbit@n2"]
    publish_states(cluster, n2="run")
    node.host.serve(("10.0.0.2", 5672), AMQP_START)
    assert node.act("start") == (SUCCESS, "")
    assert node.host.spawned[-1][-2:] == ["cluster_nodes", "{['rabbit@n2'],disc}"]


def test_node_with_data_boots_without_joining(cluster: FakeCluster) -> None:
    node = RabbitNode(cluster)
    node.host.files.put(f"{node.data}/cluster_nodes.config", "x")
    assert node.act("start") == (SUCCESS, "")
    assert "cluster_nodes" not in node.host.spawned[-1]
    mnesia_flags = ["-mnesia", "max_wait_for_decision", "60000"]
    assert node.host.spawned[0][1:] == ["-rabbit", "cluster_partition_handling", "pause_minority", *mnesia_flags]


@pytest.mark.parametrize("members", ["[rabbit@n1,rabbit@n2]", "['rabbit@n1','rabbit@n2']"])
def test_member_with_an_unverified_join_boots_its_database(cluster: FakeCluster, members: str) -> None:
    """All nodes lost power just after the join, so the others wait for this one."""
    node = RabbitNode(cluster)
    node.put_database()
    node.host.files.put(f"{node.data}/cluster_nodes.config", f"{{{members},{members}}}.\n")
    node.host.files.put("/var/lib/rabbitmq/quorate-rabbitmq.joining")
    publish_states(cluster, n2="data", n3="data")
    assert node.act("start") == (SUCCESS, "")
    assert "cluster_nodes" not in node.host.spawned[-1]
    assert not node.host.files.exists("/var/lib/rabbitmq/quorate-rabbitmq.joining")


def test_incomplete_join_is_repeated(cluster: FakeCluster) -> None:
    node = RabbitNode(cluster)
    node.host.files.put(f"{node.data}/cluster_nodes.config", "{[rabbit@n1],[rabbit@n1]}.\n")
    node.host.files.put("/var/lib/rabbitmq/quorate-rabbitmq.joining")
    node.running = ["rabbit@n1", "rabbit@n2"]
    publish_states(cluster, n2="run")
    node.host.serve(("10.0.0.2", 5672), AMQP_START)
    assert node.act("start") == (SUCCESS, "")
    assert node.host.spawned[-1][-2:] == ["cluster_nodes", "{['rabbit@n2'],disc}"]


def test_invalid_policy_does_not_fail_the_start(cluster: FakeCluster) -> None:
    node = RabbitNode(cluster)
    publish_states(cluster, n2="fresh", n3="fresh")
    assert node.act("start", mirror_pattern="(") == (SUCCESS, "")
    assert cluster.views["n2"]["quorate-rabbitmq", "n1"] == "run"
    assert any("invalid regular expression" in line for line in node.log.lines)


WAITING = "2026-01-01 12:00:00.1+00:00 [info] <0.221.0> Waiting for Mnesia tables for 30000 ms, 9 retries left\n"


@pytest.mark.parametrize(
    ("others", "missing", "timeout"),
    [
        ({}, "n2, n3", 12),
        ({"n2": "data"}, "n3", 12),
        ({"n3": "data"}, "n2", 12),
        ({"n2": "run"}, "n2, n3", 3),
        ({"n2": "data", "n3": "run"}, "n3", 3),
    ],
)
def test_start_fails_if_an_awaited_peer_is_not_starting(
    cluster: FakeCluster, others: dict[str, str], missing: str, timeout: int
) -> None:
    """Another waiting peer does not extend the timeout. A dead peer that has yet to be stopped shortens it."""
    node = RabbitNode(cluster)
    node.host.files.put(f"{node.data}/cluster_nodes.config", "x")
    log = "/var/log/rabbitmq/rabbit@n1.log"
    node.host.on_spawn = lambda process: cluster.clock.at(5, lambda: node.host.files.put(log, WAITING))
    publish_states(cluster, **others)
    before = cluster.clock.now
    rc, reason = node.act("start", timeout=240)
    assert rc == ERR_GENERIC
    assert reason == f"Broker waited {timeout} s for peers that are not starting: {missing}"
    assert cluster.clock.now - before < timeout + 8
    assert all(process.gone for process in node.host.processes.values()), "a peer could load its outdated tables"


@pytest.mark.parametrize("case", ["it boots slowly", "all are starting", "a peer runs"])
def test_start_keeps_waiting_while_progress_is_possible(cluster: FakeCluster, case: str) -> None:
    node = RabbitNode(cluster)
    node.host.files.put(f"{node.data}/cluster_nodes.config", "x")
    line = "[info] Starting RabbitMQ 3.10.8\n" if case == "it boots slowly" else WAITING
    node.host.on_spawn = lambda process: node.host.files.put("/var/log/rabbitmq/rabbit@n1.log", line)
    if case == "all are starting":
        publish_states(cluster, n2="data", n3="data")
    if case == "a peer runs":
        publish_states(cluster, n2="run")
        node.host.serve(("10.0.0.2", 5672), AMQP_START)
    cluster.clock.at(50, lambda: node.come_up(None))
    assert node.act("start", timeout=240) == (SUCCESS, "")


def test_wait_is_limited_if_the_log_is_empty(cluster: FakeCluster) -> None:
    node = RabbitNode(cluster)
    node.host.files.put(f"{node.data}/cluster_nodes.config", "x")
    node.host.on_spawn = lambda process: None
    before = cluster.clock.now
    rc, reason = node.act("start", timeout=240)
    assert rc == ERR_GENERIC
    assert "30 s for peers that are not starting: n2, n3" in reason
    assert cluster.clock.now - before < 38


def test_sentinel_leaves_a_paused_broker_to_the_monitor(cluster: FakeCluster) -> None:
    node = RabbitNode(cluster)

    agent = RabbitMQ(context(node.host, action="monitor", instance="rabbitmq"), Params(RabbitMQ.parameters, PEERS))

    def check() -> str:
        return agent.sentinel_check(Deadline(node.host.clock, 1.0))

    assert "refused" in check()
    node.host.serve(("127.0.0.1", 25672))
    assert check() == ""
    assert not agent.is_healthy()
    node.host.serve(("127.0.0.1", 5672), AMQP_START)
    assert check() == ""
    assert agent.is_healthy()
    # The monitor has yet to publish that the broker has resumed.
    node.host.files.put("/run/quorate/rabbitmq.disconnected", "1")
    assert check() == ""
    assert not agent.is_healthy()
    # The broker accepts connections but does not respond.
    node.host.serve(("127.0.0.1", 5672))
    problems = [check() for _ in range(RabbitMQ.full_check_every)]
    assert "did not answer" in problems[-1]


def paused(cluster: FakeCluster) -> RabbitNode:
    """Return n1 with a paused broker."""
    node = RabbitNode(cluster)
    publish_states(cluster, n2="fresh", n3="fresh")
    assert node.act("start") == (SUCCESS, "")
    del node.host.sockets["127.0.0.1", 5672]
    node.host.serve(("127.0.0.1", 25672))
    node.host.serve(("10.0.0.1", 25672))
    return node


def test_paused_broker_is_degraded_until_the_pause_timeout(cluster: FakeCluster) -> None:
    node = paused(cluster)
    rc, reason = node.act("monitor")
    assert rc == DEGRADED
    assert "Broker paused" in reason
    cluster.clock.sleep(29)
    assert node.act("monitor")[0] == DEGRADED
    cluster.clock.sleep(2)
    rc, reason = node.act("monitor")
    assert rc == ERR_GENERIC
    assert "refused" in reason
    # The timeout doubles while a majority is booting, because the broker is about to resume.
    node.host.serve(("10.0.0.2", 25672))
    assert node.act("monitor")[0] == DEGRADED
    node.host.serve(("10.0.0.2", 5672), AMQP_START)
    assert node.act("monitor")[0] == ERR_GENERIC, "the other one serves, and this one does not"
    del node.host.sockets["10.0.0.2", 5672]
    cluster.clock.sleep(30)
    assert node.act("monitor")[0] == ERR_GENERIC
    # The timer is reset once the broker has served again.
    node.host.serve(("127.0.0.1", 5672), AMQP_START)
    assert node.act("monitor") == (SUCCESS, "")
    del node.host.sockets["127.0.0.1", 5672]
    assert node.act("monitor")[0] == DEGRADED


def test_paused_broker_is_not_restarted_while_a_peer_boots_to_unpause_it(cluster: FakeCluster) -> None:
    node = paused(cluster)
    node.act("monitor")
    cluster.clock.sleep(31)
    publish_states(cluster, n2="form")
    assert node.act("monitor")[0] == DEGRADED


def test_last_write_time_is_saved_during_a_pause(cluster: FakeCluster) -> None:
    node = paused(cluster)
    node.host.files.times[f"{node.data}/queue"] = 5000.0
    node.act("monitor")
    assert node.host.files.content["/var/lib/rabbitmq/quorate-rabbitmq.last-write"] == b"5000.000"
    node.host.serve(("127.0.0.1", 5672), AMQP_START)
    node.act("monitor")
    assert not node.host.files.exists("/var/lib/rabbitmq/quorate-rabbitmq.last-write")


def test_broker_probed_while_paused_publishes_run_when_it_resumes(cluster: FakeCluster) -> None:
    """Restarting Pacemaker has cleared the node attribute."""
    node = paused(cluster)
    node.host.attributes.clear("quorate-rabbitmq")
    assert node.act("monitor", probe=True)[0] == DEGRADED
    node.host.serve(("127.0.0.1", 5672), AMQP_START)
    assert node.act("monitor") == (SUCCESS, "")
    assert cluster.views["n2"]["quorate-rabbitmq", "n1"] == "run"


def test_zero_pause_timeout_fails_immediately(cluster: FakeCluster) -> None:
    assert paused(cluster).act("monitor", pause_timeout="0")[0] == ERR_GENERIC


def test_broker_without_a_distribution_listener_is_not_paused(cluster: FakeCluster) -> None:
    node = paused(cluster)
    del node.host.sockets["127.0.0.1", 25672]
    assert node.act("monitor")[0] == ERR_GENERIC


@pytest.mark.parametrize("others", [{}, {"n3": "run"}, {"n3": "data"}])
def test_start_waits_longer_for_a_paused_peer(cluster: FakeCluster, others: dict[str, str]) -> None:
    """This boot gives the peer its majority back. An early failure would take it away again."""
    node = RabbitNode(cluster)
    node.host.files.put(f"{node.data}/cluster_nodes.config", "x")
    node.host.on_spawn = lambda process: node.host.files.put("/var/log/rabbitmq/rabbit@n1.log", WAITING)
    publish_states(cluster, n2="run", **others)
    node.host.serve(("10.0.0.2", 25672))
    before = cluster.clock.now
    rc, reason = node.act("start", timeout=240)
    assert rc == ERR_GENERIC
    assert "waited 30 s" in reason
    assert 30 <= cluster.clock.now - before < 38


@pytest.mark.parametrize(("other", "timeout"), [("fresh", 3), ("data", 30)])
def test_fresh_node_does_not_form_a_cluster_while_a_peer_is_paused(
    cluster: FakeCluster, other: str, timeout: int
) -> None:
    """The peer resumes only if a node with data boots. Otherwise this start fails so that the peer can be restarted."""
    node = RabbitNode(cluster)
    publish_states(cluster, n2="run", n3=other)
    node.host.serve(("10.0.0.2", 25672))
    before = cluster.clock.now
    assert node.act("start", timeout=240)[0] == ERR_GENERIC
    assert timeout <= cluster.clock.now - before < timeout + 2
    assert node.host.spawned == []


def test_no_node_is_removed_while_a_broker_is_paused(cluster: FakeCluster) -> None:
    """The paused broker may have the newest data, but does not publish its write time."""
    node = RabbitNode(cluster)
    node.host.files.put(f"{node.data}/cluster_nodes.config", "x")
    cluster.partition(["n1", "n2"], ["n3"])
    publish_states(cluster, n2="run")
    node.host.serve(("10.0.0.2", 25672))
    approve_start_without(cluster, "n3")
    node.act("start")
    assert not node.calls_to("forget_cluster_node")
    assert "form" not in [value for _, _, value in cluster.history]


def test_fresh_node_does_not_wait_for_a_peer_that_is_not_starting(cluster: FakeCluster) -> None:
    node = RabbitNode(cluster)
    publish_states(cluster, n2="fresh")
    before = cluster.clock.now
    rc, reason = node.act("start", timeout=240)
    assert rc == ERR_GENERIC
    assert "no state published yet by n3" in reason
    assert 12 <= cluster.clock.now - before < 14


def test_failed_join_sets_the_new_data_aside_and_retries(cluster: FakeCluster) -> None:
    node = RabbitNode(cluster)
    publish_states(cluster, n2="run")
    node.host.serve(("10.0.0.2", 5672), AMQP_START)

    def second_time(process: object) -> None:
        node.come_up(process)
        if len(node.host.spawned) == 2:
            node.running = ["rabbit@n1", "rabbit@n2"]

    node.host.on_spawn = second_time
    assert node.act("start") == (SUCCESS, "")
    first, second = node.host.processes.values()
    assert first.gone
    assert not second.gone
    aside = [path for path in node.host.files.content if ".set-aside-" in path]
    assert len(aside) == 1
    assert any("formed its own cluster" in line for line in node.log.lines)


def test_alarm_is_reported_only_by_the_deep_monitor(cluster: FakeCluster) -> None:
    node = RabbitNode(cluster)
    publish_states(cluster, n2="fresh", n3="fresh")
    node.act("start")
    assert node.act("monitor", depth=10) == (SUCCESS, "")
    status = {"running_nodes": ["rabbit@n1"], "disk_nodes": ["rabbit@n1", "rabbit@n2"], "alarms": ["disk"]}
    node.host.commands["/usr/sbin/rabbitmqctl"] = Result(0, json.dumps(status), "")
    rc, reason = node.act("monitor", depth=10)
    assert rc == DEGRADED
    assert reason == "alarms: ['disk']"
    assert node.act("monitor") == (SUCCESS, "")
