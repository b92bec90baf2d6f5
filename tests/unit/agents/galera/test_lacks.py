"""What Galera's deep monitor says of a server that serves."""

from __future__ import annotations

import pytest

from quorate.agents.galera import monitor
from quorate.agents.galera.agent import Galera
from quorate.lib.rc import DEGRADED, SUCCESS
from tests.support.fake_host import FakeCluster
from tests.support.galera_node import GaleraNode, started


@pytest.fixture
def node() -> GaleraNode:
    """A server that runs, alone in its cluster."""
    return started(FakeCluster(("n1", "n2", "n3")))


def test_each_thing_that_somebody_has_set_has_its_reason(node: GaleraNode) -> None:
    node.answer(read_only="0", wsrep_desync="0")
    assert node.act("monitor", depth=10) == (SUCCESS, "")
    node.answer(read_only="1", wsrep_desync="0")
    assert node.act("monitor", depth=10) == (DEGRADED, "the server takes no writes (read_only)")
    assert node.act("monitor") == (SUCCESS, ""), "clients can read"
    node.answer(read_only="OFF", wsrep_desync="ON")
    assert node.act("monitor", depth=10) == (DEGRADED, "the server may lag behind the others (wsrep_desync)")


def test_a_donor_does_its_work(node: GaleraNode) -> None:
    node.answer(wsrep_local_state_comment="Donor/Desynced", read_only="0", wsrep_desync="0")
    assert node.act("monitor", depth=10) == (SUCCESS, "")
    assert "gives a joining member its data" in node.log.lines[-1]


def test_the_server_that_all_writers_wait_for_says_so(node: GaleraNode) -> None:
    def look(paused: float, sent: int) -> tuple[int, str]:
        node.host.clock.sleep(60)
        node.answer(wsrep_flow_control_paused_ns=f"{paused * 1e9:.0f}", wsrep_flow_control_sent=str(sent))
        return node.act("monitor", depth=10)

    assert look(100, 7) == (SUCCESS, ""), "that was before the first look"
    assert look(130, 8) == (
        DEGRADED,
        "all writers have waited for this server for 30 of 60 s (flow control)",
    )
    assert look(160, 8) == (SUCCESS, ""), "they waited for another one"
    assert look(163, 9) == (SUCCESS, ""), "a moment"
    assert look(0, 0) == (SUCCESS, ""), "the server is a new one"
    assert look(20, 1)[0] == DEGRADED


def test_a_server_that_does_not_tell_serves(node: GaleraNode, monkeypatch: pytest.MonkeyPatch) -> None:
    """An older one may know no such table."""
    inspect = monitor.inspect

    def refuse(agent: Galera) -> None:
        node.refuse()
        inspect(agent)

    monkeypatch.setattr(monitor, "inspect", refuse)
    rc, reason = node.act("monitor", depth=10)
    assert (rc, reason.partition(":")[0]) == (DEGRADED, "the server does not tell its state")
