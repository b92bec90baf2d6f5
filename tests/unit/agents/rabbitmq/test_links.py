"""A broker does not boot while it cannot reach a running peer."""

from __future__ import annotations

import pytest

from quorate.agents.common.parameters import parse_peers
from quorate.agents.rabbitmq.state import DATA, RUN
from quorate.lib.rc import ERR_GENERIC, SUCCESS
from tests.support.fake_host import AMQP_START, FakeCluster, FakeSocket
from tests.support.rabbit_node import PEERS, RabbitNode, publish_states

ADDRESSES = parse_peers(PEERS["peers"])
AMQP = 5672
DISTRIBUTION = 25672


def drop() -> FakeSocket:
    raise TimeoutError


@pytest.fixture
def cluster() -> FakeCluster:
    return FakeCluster(("n1", "n2", "n3"))


@pytest.fixture
def node(cluster: FakeCluster) -> RabbitNode:
    """Return the stopped n1, whose peers serve."""
    node = RabbitNode(cluster)
    node.put_database()
    node.running = node.peer_members = node.members
    publish_states(cluster, n2=RUN, n3=RUN)
    for peer in ("n2", "n3"):
        node.host.serve((ADDRESSES[peer], AMQP), AMQP_START)
        node.host.serve((ADDRESSES[peer], DISTRIBUTION))
    return node


@pytest.mark.parametrize("peers", [["n3"], ["n2", "n3"]])
@pytest.mark.parametrize("ports", [[DISTRIBUTION], [AMQP, DISTRIBUTION]])
def test_unreachable_running_peer_prevents_the_boot(node: RabbitNode, peers: list[str], ports: list[int]) -> None:
    node.host.sockets.update({(ADDRESSES[peer], port): drop for peer in peers for port in ports})
    rc, reason = node.act("start")
    assert rc == ERR_GENERIC
    assert f"Cannot reach port 25672 of the broker on {peers[0]}" in reason
    assert not node.host.spawned


def test_unreachable_peer_that_does_not_run_is_ignored(node: RabbitNode, cluster: FakeCluster) -> None:
    publish_states(cluster, n3=DATA)
    node.host.sockets.update({(ADDRESSES["n3"], port): drop for port in (AMQP, DISTRIBUTION)})
    assert node.act("start") == (SUCCESS, "")


def test_crashed_peer_that_still_publishes_run_is_ignored(node: RabbitNode) -> None:
    for port in (AMQP, DISTRIBUTION):
        del node.host.sockets[ADDRESSES["n3"], port]
    assert node.act("start") == (SUCCESS, "")
