"""Split-brain recovery: a broker that failed to pause is restarted only if it is in the minority."""

from __future__ import annotations

from typing import Any

import pytest

from quorate.agents.rabbitmq.server.cluster_status import majority_without, partitioned_from
from quorate.lib.rc import DEGRADED, ERR_GENERIC, SUCCESS
from quorate.lib.system.host import Result
from tests.support.fake_host import FakeCluster
from tests.support.rabbit_node import RabbitNode, publish_states, started
from tests.support.rabbit_starts import MEMBERSHIP_ATTRIBUTE, with_running_peers

BROKERS = ["rabbit@n1", "rabbit@n2", "rabbit@n3"]
ME = BROKERS[0]
OTHERS = BROKERS[1:]


@pytest.fixture
def cluster() -> FakeCluster:
    return FakeCluster(("n1", "n2", "n3"))


@pytest.fixture
def node(cluster: FakeCluster) -> RabbitNode:
    """n1 after a freeze: it reports that it is alone, and the other two report that they run together."""
    node = started(cluster)
    node.running = [ME]
    node.status = {"partitions": {ME: OTHERS}}
    node.views = {other: {"running_nodes": OTHERS, "disk_nodes": BROKERS} for other in OTHERS}
    return node


@pytest.mark.parametrize("depth", [10, 20])
def test_minority_broker_fails(node: RabbitNode, depth: int) -> None:
    reason = "Network partition: this broker is in the minority and must restart (majority: rabbit@n2, rabbit@n3)"
    assert node.act("monitor", depth=depth) == (ERR_GENERIC, reason)


def test_minority_broker_fails_on_a_busy_node(node: RabbitNode, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each of the four commands takes 4.5 s of the monitor's 25."""
    run = node.host.run

    def slowly(argv: list[str], *, timeout: float, **options: Any) -> Result:
        if "rabbitmq" in argv[0]:
            node.host.clock.sleep(min(4.5, timeout))
            if timeout < 4.5:
                return Result(124, "", "timed out")
        return run(argv, timeout=timeout, **options)

    monkeypatch.setattr(node.host, "run", slowly)
    rc, reason = node.act("monitor", depth=10, timeout=25)
    assert rc == ERR_GENERIC
    assert "this broker is in the minority" in reason


def test_one_reachable_majority_broker_suffices(node: RabbitNode) -> None:
    node.views["rabbit@n2"] = None
    assert node.act("monitor", depth=10)[0] == ERR_GENERIC


def test_no_failure_if_the_other_side_is_unreachable(node: RabbitNode) -> None:
    node.views = dict.fromkeys(OTHERS)
    rc, reason = node.act("monitor", depth=10)
    assert rc == DEGRADED
    assert reason.startswith("partitions: ")
    assert any("cannot determine which side" in line for line in node.log.lines)


def test_no_failure_if_no_side_has_a_majority(node: RabbitNode) -> None:
    """All three are isolated, and each may hold the only copy of some messages."""
    node.views = {other: {"running_nodes": [other], "disk_nodes": BROKERS} for other in OTHERS}
    assert node.act("monitor", depth=10)[0] == DEGRADED


def test_majority_broker_does_not_fail(node: RabbitNode) -> None:
    node.running = BROKERS[:2]
    node.status = {"partitions": {ME: ["rabbit@n3"]}}
    node.views = {"rabbit@n3": {"running_nodes": ["rabbit@n3"], "disk_nodes": BROKERS}}
    assert node.act("monitor", depth=10)[0] == DEGRADED


def test_partition_between_other_brokers_is_degraded(node: RabbitNode) -> None:
    node.running = BROKERS
    node.status = {"partitions": {"rabbit@n3": ["rabbit@n2"]}}
    assert node.act("monitor", depth=10)[0] == DEGRADED


@pytest.mark.parametrize("mode", ["ignore", "autoheal"])
def test_no_failure_with_other_partition_handling_modes(node: RabbitNode, mode: str) -> None:
    node.partition_handling = mode
    assert node.act("monitor", depth=10)[0] == DEGRADED


def test_no_failure_if_the_broker_rejoins_during_the_check(node: RabbitNode, monkeypatch: pytest.MonkeyPatch) -> None:
    """It paused and resumed after all. A restart could lose the messages it confirms from now on."""
    environment = node.ctl_environment

    def joined(args: list[str], vhost: str) -> object:
        node.status = {}
        return environment(args, vhost)

    monkeypatch.setattr(node, "ctl_environment", joined)
    assert node.act("monitor", depth=10)[0] == DEGRADED
    assert node.act("monitor", depth=10) == (SUCCESS, "")


def test_minority_marker_is_cleared_after_manual_recovery(node: RabbitNode) -> None:
    """The next stop must wait for replicas as usual."""
    assert node.act("monitor", depth=10)[0] == ERR_GENERIC
    assert node.host.files.exists("/run/quorate/rabbitmq.minority")
    node.running = BROKERS
    node.status = {}
    assert node.act("monitor", depth=10) == (SUCCESS, "")
    assert not node.host.files.exists("/run/quorate/rabbitmq.minority")


def test_partitioned_from() -> None:
    assert partitioned_from({"partitions": {ME: OTHERS}}, ME) == OTHERS
    assert partitioned_from({"partitions": {}}, ME) == partitioned_from({}, ME) == []


@pytest.mark.parametrize(
    ("running", "partitioned", "other_side", "expected"),
    [
        ("1", "345", "345", "345"),
        ("1", "2345", "2345", "2345"),
        # Another broker is also outside the majority.
        ("12", "345", "345", ""),
        ("1", "2345", "345", ""),
        # The other side is a minority, or includes this broker.
        ("1", "23", "23", ""),
        ("1", "234", "1234", ""),
    ],
)
def test_majority_in_a_cluster_of_five(running: str, partitioned: str, other_side: str, expected: str) -> None:
    def brokers(numbers: str) -> list[str]:
        return [f"rabbit@n{number}" for number in numbers]

    status = {
        "running_nodes": brokers(running),
        "disk_nodes": brokers("12345"),
        "partitions": {ME: brokers(partitioned)},
    }
    assert majority_without(ME, status, {"running_nodes": brokers(other_side)}) == brokers(expected)


def test_split_cluster_of_two_has_no_majority() -> None:
    status = {"running_nodes": [ME], "disk_nodes": BROKERS[:2], "partitions": {ME: ["rabbit@n2"]}}
    assert majority_without(ME, status, {"running_nodes": ["rabbit@n2"]}) == []


def serving_alone(cluster: FakeCluster, members: list[str]) -> RabbitNode:
    """Return n1, which knows *members* but has no connection to n2 and n3. Those two serve together."""
    node = with_running_peers(cluster)
    node.put_database()
    assert node.act("start") == (SUCCESS, "")
    node.put_database(",".join(members))
    node.host.files.put(f"{node.data}/nodes_running_at_shutdown", f"[{ME}].")
    node.running = [ME]
    node.members = members
    node.views = {other: {"running_nodes": OTHERS, "disk_nodes": BROKERS} for other in OTHERS}
    return node


@pytest.mark.parametrize("depth", [0, 10])
def test_second_cluster_is_stopped_and_keeps_its_data(cluster: FakeCluster, depth: int) -> None:
    node = serving_alone(cluster, [ME])
    rc, reason = node.act("monitor", depth=depth, recurring=True)
    assert rc == ERR_GENERIC
    assert reason.endswith("--rebuild n1")
    assert node.act("stop") == (SUCCESS, "")
    del node.host.sockets["127.0.0.1", 5672]
    # A reset removes the node from its peers' cluster, and the schema can still mention former members.
    cluster.write("n2", MEMBERSHIP_ATTRIBUTE, "rabbit@n2/n1:1")
    node.host.files.content[f"{node.data}/schema.DAT"] += b"\x09rabbit@n2"
    rc, reason = node.act("start")
    assert rc == ERR_GENERIC
    assert reason.endswith("--rebuild n1")
    assert len(node.host.spawned) == 1
    assert node.host.files.exists(f"{node.data}/msg_stores/0.rdq")


@pytest.mark.parametrize(("peers", "expected"), [({}, ERR_GENERIC), ({"n2": "fresh", "n3": "fresh"}, SUCCESS)])
def test_second_cluster_boots_again_only_if_all_peers_are_empty(
    cluster: FakeCluster, peers: dict[str, str], expected: int
) -> None:
    node = RabbitNode(cluster)
    node.put_database(ME)
    node.host.files.put(f"{node.data}/quorate.separate")
    node.host.commands["rm"] = Result(0, "", "")
    publish_states(cluster, **peers)
    assert node.act("start")[0] == expected


def test_broker_is_not_stopped_if_its_peers_form_no_cluster_either(cluster: FakeCluster) -> None:
    node = serving_alone(cluster, [ME])
    node.views = {other: {"running_nodes": [other], "disk_nodes": [other]} for other in OTHERS}
    assert node.act("monitor") == (SUCCESS, "")


@pytest.mark.parametrize(("handling", "expected"), [("pause_minority", ERR_GENERIC), ("autoheal", SUCCESS)])
def test_member_that_booted_alone_is_stopped(cluster: FakeCluster, handling: str, expected: int) -> None:
    node = serving_alone(cluster, BROKERS)
    node.partition_handling = handling
    rc, reason = node.act("monitor")
    assert rc == expected
    assert "--rebuild" not in reason


def test_forced_boot_needs_a_connection_to_the_running_peers(cluster: FakeCluster) -> None:
    node = with_running_peers(cluster)
    node.put_database()
    node.host.files.put(f"{node.data}/force_load")
    node.views = dict.fromkeys(OTHERS)
    assert node.act("start")[0] == ERR_GENERIC
    assert node.host.spawned == []
    node.views = {}
    assert node.act("start") == (SUCCESS, "")
