"""When an agent loads the packet filter. test_packet_filter.py shows what the rules do."""

from __future__ import annotations

from collections.abc import Sequence

import pytest

from quorate.agents.common.filter_record import FILTER_RECORD, TABLE
from quorate.lib.rc import DEGRADED, ERR_ARGS, ERR_INSTALLED, NOT_RUNNING, SUCCESS
from quorate.lib.system.host import Result
from quorate.lib.system.systemd import RUNTIME_UNIT_DIR
from tests.support.fake_host import FakeCluster
from tests.support.galera_node import GaleraNode, others_wait_at
from tests.support.rabbit_starts import with_running_peers

NODES = ("n1", "n2", "n3")
ON = {"packet_filter": "true", "supervisor": "direct"}
DONE = Result(0, "", "")


class FilteredNode(GaleraNode):
    """A node that would win the election, and counts the starts of the holder's unit."""

    def __init__(self) -> None:
        cluster = FakeCluster(NODES)
        super().__init__(cluster)
        self.grastate(12, 0)
        others_wait_at(cluster, 11)
        self.loads = 0
        self.host.files.directories.add(RUNTIME_UNIT_DIR)
        self.host.commands["nft"] = DONE
        self.host.commands["systemctl"] = self._systemctl

    def _systemctl(self, argv: Sequence[str]) -> Result:
        if argv[-2:] == ["stop", "quorate-filter.service"]:
            self.host.nftables.clear()
        elif argv[-2:] == ["start", "quorate-filter.service"]:
            self.loads += 1
            self.host.nftables[TABLE] = b"rules"
        return DONE


@pytest.fixture
def node() -> FilteredNode:
    return FilteredNode()


def test_a_resource_without_the_parameter_gets_no_filter(node: FilteredNode) -> None:
    for action in ("start", "monitor", "reload-agent", "stop"):
        assert node.act(action, supervisor="direct") == (SUCCESS, "")
    assert "nft" not in node.host.ran_as


def test_the_database_does_not_start_without_its_filter(node: FilteredNode) -> None:
    del node.host.commands["nft"]
    assert node.act("start", **ON)[0] == ERR_INSTALLED
    assert not node.host.spawned


def test_the_database_starts_with_a_filter_that_a_flush_would_remove(node: FilteredNode) -> None:
    node.host.commands["systemctl"] = DONE
    assert node.act("start", **ON) == (SUCCESS, "")
    rc, reason = node.act("monitor", **ON)
    assert rc == DEGRADED
    assert "journalctl -u quorate-filter" in reason


def test_a_broker_starts_without_its_filter_and_is_degraded() -> None:
    node = with_running_peers(FakeCluster(NODES))
    node.peer_members = node.members
    node.put_database()
    assert node.act("start", **ON) == (SUCCESS, "")
    assert node.act("monitor", **ON)[0] == DEGRADED


def test_a_filter_that_cannot_be_loaded_restarts_no_server(node: FilteredNode) -> None:
    node.act("start", supervisor="direct")
    node.host.commands["nft"] = Result(1, "", "Error: Operation not supported")
    assert node.act("reload-agent", **ON) == (SUCCESS, "")
    assert node.act("monitor", **ON)[0] == DEGRADED


def test_the_filter_is_loaded_only_after_a_change(node: FilteredNode) -> None:
    for action in ("start", "monitor", "reload-agent"):
        assert node.act(action, **ON) == (SUCCESS, "")
    assert node.loads == 1
    node.host.ran.clear()
    node.act("monitor", **ON)
    assert node.host.ran == []
    node.host.nftables.clear()
    assert node.act("monitor", **ON) == (SUCCESS, "")
    assert node.loads == 2
    assert node.act("monitor", **ON, packet_filter_sources="10.0.0.9") == (SUCCESS, "")
    assert node.loads == 3


def test_a_monitor_replaces_the_filter_of_the_previous_version(node: FilteredNode) -> None:
    node.act("start", supervisor="direct")
    node.host.files.put(FILTER_RECORD.path("galera"), "\0".join(("n1=10.0.0.1", "", "4567", "mysql", "\0\1rules")))
    assert node.act("monitor", **ON) == (SUCCESS, "")
    assert node.loads == 1
    assert b"delete table inet quorate-galera\n" in node.host.last_stdin


@pytest.mark.parametrize(("peers", "loads"), [("n1=10.0.0.1 n2=10.0.0.2", 1), ("n2=10.0.0.2", 0)])
def test_a_probe_loads_the_filter_on_a_stopped_peer_only(node: FilteredNode, peers: str, loads: int) -> None:
    assert node.act("monitor", probe=True, **ON, peers=peers)[0] == NOT_RUNNING
    assert node.loads == loads


@pytest.mark.parametrize("action", ["start", "validate-all"])
def test_a_source_cannot_add_a_rule(node: FilteredNode, action: str) -> None:
    assert node.act(action, **ON, packet_filter_sources="0.0.0.0/0}accept")[0] == ERR_ARGS
    assert "nft" not in node.host.ran_as
