"""Fake RabbitMQ nodes in the states from which the agent starts a broker."""

from __future__ import annotations

from quorate.agents.rabbitmq.server.membership import MembershipRecord
from quorate.agents.rabbitmq.state import (
    BrokerState,
    Candidate,
)
from tests.support.fake_host import AMQP_START, FakeCluster
from tests.support.rabbit_node import RabbitNode, publish_states

PEERS = ("n1", "n2", "n3")
ABSENT = frozenset({"n3"})
MEMBERSHIP_ATTRIBUTE = "quorate-rabbitmq-membership"


def is_removed(node: RabbitNode, peer: str) -> bool:
    """Return whether the membership record of *node* lists *peer* as removed."""
    state = BrokerState(node.host, "rabbitmq", "/var/lib/rabbitmq")
    return MembershipRecord(node.host, state, PEERS, node.name, f"rabbit@{node.name}").is_removed(peer)


def given_up_state(last_write: float, given_up: frozenset[str] = ABSENT) -> str:
    return Candidate(last_write, given_up).encode()


def waiting_for_n3(cluster: FakeCluster, last_write: float) -> RabbitNode:
    """Return a node whose broker waits for Mnesia tables until n3 is removed."""
    node = RabbitNode(cluster)
    node.host.files.put(f"{node.data}/cluster_nodes.config", "x")
    node.host.files.times[f"{node.data}/queue"] = last_write

    def on_spawn(process: object) -> None:
        if node.calls_to("forget_cluster_node"):
            node.come_up(process)
        else:
            node.host.files.put("/var/log/rabbitmq/rabbit@n1.log", "[info] Waiting for Mnesia tables for 30000 ms\n")
            # A waiting broker also writes to its database.
            node.host.files.times[f"{node.data}/queue"] = cluster.clock.time()

    node.host.on_spawn = on_spawn
    return node


def stopped_node(cluster: FakeCluster, running: str) -> RabbitNode:
    """Return a bootable node whose nodes_running_at_shutdown contains *running*."""
    cluster.partition(PEERS)
    node = waiting_for_n3(cluster, last_write=1000.0)
    node.host.on_spawn = node.come_up
    node.host.files.put(f"{node.data}/nodes_running_at_shutdown", f"[{running}].\n")
    return node


def published_by(cluster: FakeCluster, node: str) -> list[str | None]:
    return [state for name, key, state in cluster.history if key != MEMBERSHIP_ATTRIBUTE and name == node]


def with_running_peers(cluster: FakeCluster, release: str = "3.10.8") -> RabbitNode:
    """Return a stopped n1 whose peers are running."""
    cluster.partition(PEERS)
    node = RabbitNode(cluster, release=release)
    node.running = ["rabbit@n1", "rabbit@n2", "rabbit@n3"]
    publish_states(cluster, n2="run", n3="run")
    for address in ("10.0.0.2", "10.0.0.3"):
        node.host.serve((address, 5672), AMQP_START)
    return node
