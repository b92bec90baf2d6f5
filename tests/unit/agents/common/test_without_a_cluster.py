"""Clustered services that are called by hand where no cluster runs."""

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
    # Pacemaker would say which node this is.
    seen, reason = run_action(RabbitMQ, node.host, "start", {"peers": peers}, instance="rabbitmq", timeout=60)
    assert seen == rc, reason


def test_one_node_alone_hears_itself_and_has_the_majority() -> None:
    cluster = StandaloneAttributes("n1")
    cluster.set("word", "run")
    assert cluster.all("word") == {"n1": "run"}
    cluster.clear("word")
    assert cluster.all("word") == {}
    assert (cluster.members(), cluster.quorate(), cluster.node()) == ({"n1"}, True, "n1")
