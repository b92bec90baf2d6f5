"""The RabbitMQ agent on fake nodes: start, monitor, and partition handling."""

from __future__ import annotations

import json

import pytest

from quorate.agents.rabbitmq.agent import RabbitMQ
from quorate.agents.rabbitmq.policies import PRIORITY
from quorate.lib.ocf.params import Params
from quorate.lib.rc import DEGRADED, ERR_GENERIC, SUCCESS
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import Result
from tests.support.calling import context
from tests.support.fake_host import AMQP_START, FakeCluster
from tests.support.galera_node import PEERS
from tests.support.rabbit_node import RabbitNode, publish_states

NAMES = ("n1", "n2", "n3")


@pytest.fixture
def cluster() -> FakeCluster:
    return FakeCluster(NAMES)


def test_the_first_of_fresh_nodes_forms_the_cluster(cluster: FakeCluster) -> None:
    node = RabbitNode(cluster)
    publish_states(cluster, n2="fresh", n3="fresh")
    assert node.act("start") == (SUCCESS, "")
    assert [value for _, key, value in cluster.history[2:] if key == "quorate-rabbitmq"] == ["fresh", "form", "run"]
    assert any("set_policy" in argv for argv in node.host.ran)


def test_a_policy_that_is_set_already_is_left(cluster: FakeCluster) -> None:
    node = RabbitNode(cluster)
    pattern = next(p.default for p in RabbitMQ.parameters if p.name == "mirror_pattern") or ""
    definition = json.dumps({"ha-sync-mode": "automatic", "ha-mode": "all"})
    node.policies = [{"name": "quorate-mirror", "priority": PRIORITY, "pattern": pattern, "definition": definition}]
    publish_states(cluster, n2="fresh", n3="fresh")
    node.act("start")
    assert not any("set_policy" in argv for argv in node.host.ran)


def test_a_fresh_node_joins_who_runs(cluster: FakeCluster) -> None:
    node = RabbitNode(cluster)
    node.running = ["rabbit@n1", "rabbit@n2"]
    publish_states(cluster, n2="run")
    node.host.serve(("10.0.0.2", 5672), AMQP_START)
    assert node.act("start") == (SUCCESS, "")
    (process,) = node.host.processes.values()
    assert process.environ["RABBITMQ_SERVER_START_ARGS"] == "-rabbit cluster_nodes {['rabbit@n2'],disc}"


def test_a_node_with_data_starts_with_it_and_alone(cluster: FakeCluster) -> None:
    node = RabbitNode(cluster)
    node.host.files.put(f"{node.data}/cluster_nodes.config", "x")
    assert node.act("start") == (SUCCESS, "")
    (process,) = node.host.processes.values()
    assert "RABBITMQ_SERVER_START_ARGS" not in process.environ
    waits = ["-mnesia", "max_wait_for_decision", "60000"]
    assert node.host.spawned[0][1:] == ["-rabbit", "cluster_partition_handling", "pause_minority", *waits]


@pytest.mark.parametrize("members", ["[rabbit@n1,rabbit@n2]", "['rabbit@n1','rabbit@n2']"])
def test_a_member_whose_join_was_not_seen_to_work_starts_with_its_data(cluster: FakeCluster, members: str) -> None:
    """All lost power just then: the others wait for it."""
    node = RabbitNode(cluster)
    node.put_database()
    node.host.files.put(f"{node.data}/cluster_nodes.config", f"{{{members},{members}}}.\n")
    node.host.files.put("/var/lib/rabbitmq/quorate-rabbitmq.joining")
    publish_states(cluster, n2="data", n3="data")
    assert node.act("start") == (SUCCESS, "")
    (process,) = node.host.processes.values()
    assert "RABBITMQ_SERVER_START_ARGS" not in process.environ
    assert not node.host.files.exists("/var/lib/rabbitmq/quorate-rabbitmq.joining")


def test_a_join_that_came_to_nothing_is_done_again(cluster: FakeCluster) -> None:
    node = RabbitNode(cluster)
    node.host.files.put(f"{node.data}/cluster_nodes.config", "{[rabbit@n1],[rabbit@n1]}.\n")
    node.host.files.put("/var/lib/rabbitmq/quorate-rabbitmq.joining")
    node.running = ["rabbit@n1", "rabbit@n2"]
    publish_states(cluster, n2="run")
    node.host.serve(("10.0.0.2", 5672), AMQP_START)
    assert node.act("start") == (SUCCESS, "")
    (process,) = node.host.processes.values()
    assert process.environ["RABBITMQ_SERVER_START_ARGS"] == "-rabbit cluster_nodes {['rabbit@n2'],disc}"


def test_a_policy_that_cannot_be_set_ends_no_broker(cluster: FakeCluster) -> None:
    node = RabbitNode(cluster)
    publish_states(cluster, n2="fresh", n3="fresh")
    assert node.act("start", mirror_pattern="(") == (SUCCESS, "")
    assert cluster.views["n2"]["quorate-rabbitmq", "n1"] == "run"
    assert any("invalid regular expression" in line for line in node.log.lines)


WAITING = "2026-01-01 12:00:00.1+00:00 [info] <0.221.0> Waiting for Mnesia tables for 30000 ms, 9 retries left\n"


@pytest.mark.parametrize(
    ("others", "missing", "patience"),
    [
        ({}, "n2, n3", 12),
        ({"n2": "data"}, "n3", 12),
        ({"n3": "data"}, "n2", 12),
        ({"n2": "run"}, "n2, n3", 3),
        ({"n2": "data", "n3": "run"}, "n3", 3),
    ],
)
def test_a_broker_that_waits_for_a_peer_that_nobody_starts_is_given_up(
    cluster: FakeCluster, others: dict[str, str], missing: str, patience: int
) -> None:
    """Not even beside another one that waits just so; and sooner where a dead one has yet to be stopped."""
    node = RabbitNode(cluster)
    node.host.files.put(f"{node.data}/cluster_nodes.config", "x")
    log = "/var/log/rabbitmq/rabbit@n1.log"
    node.host.on_spawn = lambda process: cluster.clock.at(5, lambda: node.host.files.put(log, WAITING))
    publish_states(cluster, **others)
    before = cluster.clock.now
    rc, reason = node.act("start", timeout=240)
    assert rc == ERR_GENERIC
    assert reason == f"the broker waits for its peers, and nobody has started {missing} for {patience} s"
    assert cluster.clock.now - before < patience + 8


@pytest.mark.parametrize("why", ["it boots slowly", "all are starting", "a peer runs"])
def test_a_broker_that_will_come_up_is_waited_for(cluster: FakeCluster, why: str) -> None:
    node = RabbitNode(cluster)
    node.host.files.put(f"{node.data}/cluster_nodes.config", "x")
    line = "[info] Starting RabbitMQ 3.10.8\n" if why == "it boots slowly" else WAITING
    node.host.on_spawn = lambda process: node.host.files.put("/var/log/rabbitmq/rabbit@n1.log", line)
    if why == "all are starting":
        publish_states(cluster, n2="data", n3="data")
    if why == "a peer runs":
        publish_states(cluster, n2="run")
        node.host.serve(("10.0.0.2", 5672), AMQP_START)
    cluster.clock.at(50, lambda: node.come_up(None))
    assert node.act("start", timeout=240) == (SUCCESS, "")


def test_a_broker_that_logs_elsewhere_is_not_waited_for_longer(cluster: FakeCluster) -> None:
    node = RabbitNode(cluster)
    node.host.files.put(f"{node.data}/cluster_nodes.config", "x")
    node.host.on_spawn = lambda process: None
    before = cluster.clock.now
    rc, reason = node.act("start", timeout=240)
    assert rc == ERR_GENERIC
    assert "nobody has started n2, n3 for 30 s" in reason
    assert cluster.clock.now - before < 38


def test_a_sentinel_leaves_a_broker_that_pauses_itself_to_its_monitor(cluster: FakeCluster) -> None:
    node = RabbitNode(cluster)

    agent = RabbitMQ(context(node.host, action="monitor", instance="rabbitmq"), Params(RabbitMQ.parameters, PEERS))

    def glance() -> str:
        return agent.sentinel_check(Deadline(node.host.clock, 1.0))

    assert "refused" in glance()
    node.host.serve(("127.0.0.1", 25672))
    assert (glance(), agent.is_healthy()) == ("", False)
    node.host.serve(("127.0.0.1", 5672), AMQP_START)
    assert (glance(), agent.is_healthy()) == ("", True)
    # Its monitor has yet to tell the peers that it is back.
    node.host.files.put("/run/quorate/rabbitmq.outside", "1")
    assert (glance(), agent.is_healthy()) == ("", False)
    # It accepts, and does not speak.
    node.host.serve(("127.0.0.1", 5672))
    seen = [glance() for _ in range(RabbitMQ.full_check_every)]
    assert "did not answer" in seen[-1]


def paused(cluster: FakeCluster) -> RabbitNode:
    """n1, whose broker no longer sees the others."""
    node = RabbitNode(cluster)
    publish_states(cluster, n2="fresh", n3="fresh")
    assert node.act("start") == (SUCCESS, "")
    del node.host.sockets["127.0.0.1", 5672]
    node.host.serve(("127.0.0.1", 25672))
    node.host.serve(("10.0.0.1", 25672))
    return node


def test_a_broker_that_pauses_has_time_to_go_on_by_itself(cluster: FakeCluster) -> None:
    node = paused(cluster)
    rc, reason = node.act("monitor")
    assert rc == DEGRADED
    assert "has paused" in reason
    cluster.clock.sleep(29)
    assert node.act("monitor")[0] == DEGRADED
    cluster.clock.sleep(2)
    rc, reason = node.act("monitor")
    assert rc == ERR_GENERIC
    assert "refused" in reason
    # Most of them boot: it is about to go on, and will be the only one that has what it confirms then.
    node.host.serve(("10.0.0.2", 25672))
    assert node.act("monitor")[0] == DEGRADED
    node.host.serve(("10.0.0.2", 5672), AMQP_START)
    assert node.act("monitor")[0] == ERR_GENERIC, "the other one serves, and this one does not"
    del node.host.sockets["10.0.0.2", 5672]
    cluster.clock.sleep(30)
    assert node.act("monitor")[0] == ERR_GENERIC
    # Its patience starts anew when it has served again.
    node.host.serve(("127.0.0.1", 5672), AMQP_START)
    assert node.act("monitor") == (SUCCESS, "")
    del node.host.sockets["127.0.0.1", 5672]
    assert node.act("monitor")[0] == DEGRADED


def test_what_a_paused_broker_wrote_last_is_remembered(cluster: FakeCluster) -> None:
    node = paused(cluster)
    node.host.files.times[f"{node.data}/queue"] = 5000.0
    node.act("monitor")
    assert node.host.files.content["/var/lib/rabbitmq/quorate-rabbitmq.ended"] == b"5000.000"
    node.host.serve(("127.0.0.1", 5672), AMQP_START)
    node.act("monitor")
    assert not node.host.files.exists("/var/lib/rabbitmq/quorate-rabbitmq.ended")


def test_a_broker_that_was_found_paused_is_told_of_when_it_goes_on(cluster: FakeCluster) -> None:
    """Pacemaker was started anew, and nobody knows any more that this broker runs."""
    node = paused(cluster)
    node.host.attributes.clear("quorate-rabbitmq")
    assert node.act("monitor", probe=True)[0] == DEGRADED
    node.host.serve(("127.0.0.1", 5672), AMQP_START)
    assert node.act("monitor") == (SUCCESS, "")
    assert cluster.views["n2"]["quorate-rabbitmq", "n1"] == "run"


def test_no_patience_with_a_broker_that_pauses(cluster: FakeCluster) -> None:
    assert paused(cluster).act("monitor", pause_timeout="0")[0] == ERR_GENERIC


def test_a_broker_whose_machine_is_gone_has_not_paused(cluster: FakeCluster) -> None:
    node = paused(cluster)
    del node.host.sockets["127.0.0.1", 25672]
    assert node.act("monitor")[0] == ERR_GENERIC


@pytest.mark.parametrize("others", [{}, {"n3": "run"}, {"n3": "data"}])
def test_a_start_waits_for_a_broker_that_is_about_to_go_on(cluster: FakeCluster, others: dict[str, str]) -> None:
    """It goes on because this one boots; to fail soon would take that away again."""
    node = RabbitNode(cluster)
    node.host.files.put(f"{node.data}/cluster_nodes.config", "x")
    node.host.on_spawn = lambda process: node.host.files.put("/var/log/rabbitmq/rabbit@n1.log", WAITING)
    publish_states(cluster, n2="run", **others)
    node.host.serve(("10.0.0.2", 25672))
    before = cluster.clock.now
    rc, reason = node.act("start", timeout=240)
    assert rc == ERR_GENERIC
    assert reason.endswith("for 30 s")
    assert 30 <= cluster.clock.now - before < 38


@pytest.mark.parametrize(("other", "patience"), [("fresh", 3), ("data", 30)])
def test_a_fresh_node_founds_nothing_beside_a_broker_that_has_paused(
    cluster: FakeCluster, other: str, patience: int
) -> None:
    """That one goes on only if somebody boots with data; else it has to be started anew, for which this start ends."""
    node = RabbitNode(cluster)
    publish_states(cluster, n2="run", n3=other)
    node.host.serve(("10.0.0.2", 25672))
    before = cluster.clock.now
    assert node.act("start", timeout=240)[0] == ERR_GENERIC
    assert patience <= cluster.clock.now - before < patience + 2
    assert node.host.spawned == []


def test_nobody_is_given_up_while_a_broker_has_paused(cluster: FakeCluster) -> None:
    """It may have what no other has, and says nothing of when it wrote last."""
    node = RabbitNode(cluster)
    node.host.files.put(f"{node.data}/cluster_nodes.config", "x")
    node.host.files.put("/run/quorate/rabbitmq.absent", f"{cluster.clock.now:.3f}\nn3 0.000\n")
    cluster.partition(["n1", "n2"], ["n3"])
    publish_states(cluster, n2="run")
    node.host.serve(("10.0.0.2", 25672))
    node.act("start", absent_node_timeout="1s")
    assert not node.calls_to("forget_cluster_node")
    assert "form" not in [value for _, _, value in cluster.history]


def test_a_fresh_node_does_not_wait_for_a_peer_that_nobody_starts(cluster: FakeCluster) -> None:
    node = RabbitNode(cluster)
    publish_states(cluster, n2="fresh")
    before = cluster.clock.now
    rc, reason = node.act("start", timeout=240)
    assert rc == ERR_GENERIC
    assert "n3 has not said yet" in reason
    assert 12 <= cluster.clock.now - before < 14


def test_a_broker_that_came_up_alone_is_set_aside_and_nothing_is_deleted(cluster: FakeCluster) -> None:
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
    assert any("came up alone" in line for line in node.log.lines)


def test_what_a_deep_monitor_reports(cluster: FakeCluster) -> None:
    node = RabbitNode(cluster)
    publish_states(cluster, n2="fresh", n3="fresh")
    node.act("start")
    assert node.act("monitor", depth=10) == (SUCCESS, "")
    status = {"running_nodes": ["rabbit@n1"], "disk_nodes": ["rabbit@n1", "rabbit@n2"], "alarms": ["disk"]}
    node.host.commands["/usr/sbin/rabbitmqctl"] = Result(0, json.dumps(status), "")
    rc, reason = node.act("monitor", depth=10)
    assert (rc, reason) == (DEGRADED, "alarms: ['disk']")
    assert node.act("monitor") == (SUCCESS, "")
