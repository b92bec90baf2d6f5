"""The Galera agent's depth-10 monitor."""

from __future__ import annotations

import pytest

from quorate.agents.galera.agent import Galera
from quorate.lib.rc import DEGRADED, SUCCESS
from tests.support.fake_host import FakeCluster
from tests.support.galera_node import GaleraNode, started


@pytest.fixture
def node() -> GaleraNode:
    """A running single-member cluster."""
    return started(FakeCluster(("n1", "n2", "n3")))


def test_desync_is_degraded(node: GaleraNode) -> None:
    node.set_status(wsrep_desync="0")
    assert node.act("monitor", depth=10) == (SUCCESS, "")
    node.set_status(wsrep_desync="ON")
    assert node.act("monitor", depth=10) == (DEGRADED, "wsrep_desync is ON: the server may lag behind the cluster")


def test_donor_is_healthy(node: GaleraNode) -> None:
    node.set_status(wsrep_local_state_comment="Donor/Desynced", wsrep_desync="0")
    assert node.act("monitor", depth=10) == (SUCCESS, "")
    assert "state transfer donor" in node.log.lines[-1]


def test_flow_control_caused_by_this_node_is_degraded(node: GaleraNode) -> None:
    def check(paused: float, sent: int) -> tuple[int, str]:
        node.host.clock.sleep(60)
        node.set_status(wsrep_flow_control_paused_ns=f"{paused * 1e9:.0f}", wsrep_flow_control_sent=str(sent))
        return node.act("monitor", depth=10)

    assert check(100, 7) == (SUCCESS, ""), "the first check has no baseline"
    assert check(130, 8) == (
        DEGRADED,
        "Flow control from this node paused replication for 30 of the last 60 s",
    )
    assert check(160, 8) == (SUCCESS, ""), "another node caused the pause"
    assert check(163, 9) == (SUCCESS, ""), "below the threshold"
    assert check(0, 0) == (SUCCESS, ""), "a restart reset the counters"
    assert check(20, 1)[0] == DEGRADED


def test_failed_status_query_is_degraded(node: GaleraNode, monkeypatch: pytest.MonkeyPatch) -> None:
    """An older server may lack the information_schema table."""
    monkeypatch.setattr(Galera, "check_readiness", lambda agent, deadline: node.reject_queries())
    rc, reason = node.act("monitor", depth=10)
    assert rc == DEGRADED
    assert reason.partition(":")[0] == "Cannot query the wsrep status"
