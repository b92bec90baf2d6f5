"""A broker that resumes after an undetected hang is partitioned, and is restarted to rejoin the majority."""

from __future__ import annotations

import json
import time

import pytest

from quorate.lab.docker.lab import Lab
from quorate.lab.faults.firewall import Drops, Port, dropping
from quorate.lab.faults.partitions import bridge
from quorate.lib.rc import DEGRADED, ERR_GENERIC, SUCCESS
from tests.support.lab.agent_actions import exit_reason, pid_of, run_action
from tests.support.lab.queues import assert_one_broker_cluster, fill, members, message_count, mirrors, publish
from tests.support.lab.release import HAS_MIRRORS, REPLICATED_TYPE

pytestmark = [pytest.mark.stage("incidents"), pytest.mark.usefixtures("polling")]

NODE = "n3"
# Seconds. With net_ticktime 15, peers declare an unresponsive broker down after at most 18.75 s.
HANG_DURATION = 20
RESUME_MONITOR = "[pong = net_adm:ping(Peer) || Peer <- [rabbit@n1, rabbit@n2]], sys:resume(rabbit_node_monitor)."


def partitions(lab: Lab) -> dict[str, list[str]]:
    output = lab.exec(NODE, ["rabbitmqctl", "-q", "cluster_status", "--formatter", "json"], timeout=30).out
    return dict(json.loads(output)["partitions"])


def exited(lab: Lab) -> list[str]:
    return [node for node in lab.nodes if lab.exec(node, ["pgrep", "-f", "[b]eam.*rabbit boot"], check=False).rc]


@pytest.mark.stage("mirrors")
def test_minority_broker_restarts_and_rejoins_the_majority(maintenance: Lab) -> None:
    """It never paused, so RabbitMQ would leave it partitioned. Messages confirmed by the majority must survive."""
    lab = maintenance
    queues = {"replicated": REPLICATED_TYPE, "quorum-queue": "quorum"}
    for queue, kind in queues.items():
        fill(lab, "n1", queue, count=50, kind=kind)
    before = pid_of(lab, "rabbitmq")
    # The monitor is all that RabbitMQ 4 and inject_code=false have. The guard often ends the broker before it runs.
    lab.exec(NODE, ["rabbitmqctl", "-q", "eval", "catch exit(whereis(quorate_minority_guard), kill)."], timeout=30)
    # The broker does pause if its node monitor runs in the milliseconds before the peers have reconnected.
    lab.exec(NODE, ["rabbitmqctl", "-q", "eval", "sys:suspend(rabbit_node_monitor)."], timeout=30)
    lab.exec(NODE, ["kill", "-STOP", before])
    try:
        time.sleep(HANG_DURATION)
    finally:
        lab.exec(NODE, ["kill", "-CONT", before])
        lab.exec(NODE, ["rabbitmqctl", "-q", "eval", RESUME_MONITOR], timeout=30)
    deadline = time.monotonic() + 10
    while (reported := partitions(lab)) != {"rabbit@n3": ["rabbit@n1", "rabbit@n2"]}:
        assert time.monotonic() < deadline, f"the broker reports the partitions {reported}"
    for queue in queues:
        publish(lab, "n1", queue, 50)
    # A broker in the majority may report the partition too, but must not fail.
    assert run_action(lab, "rabbitmq", "monitor", depth=10, node="n1").rc in (SUCCESS, DEGRADED)
    result = run_action(lab, "rabbitmq", "monitor", depth=10, node=NODE)
    assert result.rc == ERR_GENERIC
    assert (
        exit_reason(result).partition(",")[0]
        == "Network partition: this broker is in the minority and must restart (majority: rabbit@n1"
    )

    lab.exec("n1", ["crm_attribute", "--name", "maintenance-mode", "--update", "false"])
    deadline = time.monotonic() + 120
    full = list(lab.nodes), (2, 2)
    while True:
        new = pid_of(lab, "rabbitmq")
        if new not in ("", before) and not lab.health_problems():
            found = members(lab, "n1", "quorum-queue"), mirrors(lab, "n1", "replicated") if HAS_MIRRORS else (2, 2)
            if found == full:
                break
        assert time.monotonic() < deadline, "the broker and its replicas did not recover"
        time.sleep(1)
    assert_one_broker_cluster(lab)
    assert {(queue, node): message_count(lab, node, queue) for queue in queues for node in lab.nodes} == {
        (queue, node): 100 for queue in queues for node in lab.nodes
    }


@pytest.mark.skipif(not HAS_MIRRORS, reason="Only a broker with mirrored queues has the guard")
def test_one_broker_exits_in_a_partial_partition_and_the_others_keep_serving(maintenance: Lab) -> None:
    """RabbitMQ alone would pause both ends, slowly enough for a mirror to take over from a running leader."""
    lab = maintenance
    queues = {"replicated": REPLICATED_TYPE, "quorum-queue": "quorum"}
    for queue, kind in queues.items():
        fill(lab, "n1", queue, count=50, kind=kind)
    with dropping(lab, Drops(bridge(("n2", "n3", "n1")), Port("tcp", 25672))):
        lab.wait_for(lambda: [] if exited(lab) else ["all brokers run"], HANG_DURATION + 10)
        for queue in queues:
            publish(lab, "n1", queue, 50)
        assert exited(lab) in (["n2"], ["n3"])
    assert [message_count(lab, "n1", queue) for queue in queues] == [100, 100]


@pytest.mark.skipif(not HAS_MIRRORS, reason="Only a broker with mirrored queues has the guard")
def test_broker_that_wakes_after_its_peers_have_dropped_it_exits_at_once(maintenance: Lab) -> None:
    """Regression: it served its own copies of the queues until the next deep monitor, and confirmed casts were lost."""
    lab = maintenance
    fill(lab, "n1", "replicated", count=50, kind=REPLICATED_TYPE)
    pid = pid_of(lab, "rabbitmq")
    # Without its node monitor, the broker cannot pause, which it does only if it wins a race with the reconnection.
    lab.exec(NODE, ["rabbitmqctl", "-q", "eval", "sys:suspend(rabbit_node_monitor)."], timeout=30)
    lab.exec(NODE, ["kill", "-STOP", pid])
    try:
        time.sleep(HANG_DURATION)
    finally:
        lab.exec(NODE, ["kill", "-CONT", pid])
    lab.exec("n1", ["rabbitmqctl", "-q", "eval", "net_adm:ping(rabbit@n3)."], timeout=30)
    lab.wait_for(lambda: [] if exited(lab) == [NODE] else [f"the brokers that have exited are {exited(lab)}"], 3)
    publish(lab, "n1", "replicated", 50)
    assert message_count(lab, "n1", "replicated") == 100
