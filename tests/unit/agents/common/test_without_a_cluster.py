"""Clustered agents run manually, without Pacemaker."""

from __future__ import annotations

import pytest

from quorate.agents.rabbitmq.agent import RabbitMQ
from quorate.lib.rc import ERR_GENERIC, SUCCESS
from quorate.lib.system.standalone import StandaloneAttributes
from tests.support.calling import run_action
from tests.support.fake_host import FakeCluster
from tests.support.rabbit_node import RabbitNode


@pytest.mark.parametrize(
    ("peers", "rc"), [("n1=10.0.0.1", SUCCESS), ("n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3", ERR_GENERIC)]
)
def test_only_a_service_without_peers_starts_without_a_cluster(peers: str, rc: int) -> None:
    node = RabbitNode(FakeCluster(["n1"]))
    node.host.attributes.unavailable = True
    # No node name is passed, as Pacemaker would do.
    result, reason = run_action(RabbitMQ, node.host, "start", {"peers": peers}, instance="rabbitmq", timeout=60)
    assert result == rc, reason


def test_standalone_attributes_store_values_and_have_quorum() -> None:
    cluster = StandaloneAttributes("n1")
    cluster.set("state", "run")
    assert cluster.all("state") == {"n1": "run"}
    cluster.clear("state")
    assert cluster.all("state") == {}
    assert cluster.members() == {"n1"}
    assert cluster.quorate() is True
    assert cluster.node() == "n1"
