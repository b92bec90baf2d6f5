"""When the Galera agent loads its packet filter. tests/lab/test_galera_filter.py shows what the rules do."""

from __future__ import annotations

from collections.abc import Sequence

import pytest

from quorate.agents.galera.layout import replication_ports
from quorate.lib.rc import DEGRADED, ERR_ARGS, ERR_INSTALLED, NOT_RUNNING, SUCCESS
from quorate.lib.system.host import Result
from tests.support.fake_host import FakeCluster
from tests.support.galera_node import GaleraNode, others_wait_at


class FilteredNode(GaleraNode):
    """A node that would win the election, and counts the calls of ``nft``."""

    def __init__(self) -> None:
        cluster = FakeCluster(("n1", "n2", "n3"))
        super().__init__(cluster)
        self.grastate(12, 0)
        others_wait_at(cluster, 11)
        self.loads = 0
        self.host.commands["nft"] = self._nft

    def _nft(self, argv: Sequence[str]) -> Result:
        self.loads += 1
        self.host.nftables["quorate-galera"] = b"rules"
        return Result(0, "", "")


@pytest.fixture
def node() -> FilteredNode:
    return FilteredNode()


def test_a_resource_without_the_parameter_gets_no_filter(node: FilteredNode) -> None:
    for action in ("start", "monitor", "reload-agent", "stop"):
        assert node.act(action) == (SUCCESS, "")
    assert node.loads == 0


def test_the_server_does_not_start_without_its_filter(node: FilteredNode) -> None:
    node.host.commands["nft"] = lambda argv: Result(127, "", "nft: not found")
    assert node.act("start", packet_filter="true")[0] == ERR_INSTALLED
    assert not node.host.spawned


def test_a_filter_that_cannot_be_loaded_restarts_no_server(node: FilteredNode) -> None:
    node.act("start")
    node.host.commands["nft"] = lambda argv: Result(1, "", "Error: Operation not supported")
    assert node.act("reload-agent", packet_filter="true") == (SUCCESS, "")
    assert node.act("monitor", packet_filter="true")[0] == DEGRADED


def test_the_monitor_runs_nft_only_after_a_change(node: FilteredNode) -> None:
    for action in ("start", "monitor"):
        assert node.act(action, packet_filter="true") == (SUCCESS, "")
    assert node.loads == 1
    node.host.nftables.clear()
    assert node.act("monitor", packet_filter="true") == (SUCCESS, "")
    assert node.loads == 2
    assert node.act("monitor", packet_filter="true", packet_filter_sources="10.0.0.9") == (SUCCESS, "")
    assert node.loads == 3


@pytest.mark.parametrize(("peers", "loads"), [("n1=10.0.0.1 n2=10.0.0.2", 1), ("n2=10.0.0.2", 0)])
def test_a_probe_loads_the_filter_on_a_stopped_peer_only(node: FilteredNode, peers: str, loads: int) -> None:
    assert node.act("monitor", probe=True, packet_filter="true", peers=peers)[0] == NOT_RUNNING
    assert node.loads == loads


def test_a_source_cannot_add_a_rule(node: FilteredNode) -> None:
    assert node.act("start", packet_filter="true", packet_filter_sources="0.0.0.0/0}accept")[0] == ERR_ARGS
    assert node.loads == 0


@pytest.mark.parametrize(
    ("options", "ports"),
    [
        ({"wsrep_sst_receive_address": "AUTO"}, [4444, 5000, 5001]),
        ({"wsrep_sst_receive_address": "[fd00::1]:4000"}, [4000, 5000, 5001]),
        ({"wsrep_provider_options": "ist.recv_addr = tcp://10.0.0.1:6000"}, [4444, 5000, 5001, 6000]),
    ],
)
def test_the_ports_follow_the_servers_options(options: dict[str, str], ports: list[int]) -> None:
    assert replication_ports(options, 5000) == ports
