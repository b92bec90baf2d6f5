"""A server that joins its peers and leaves them again, for want of what it has missed."""

from __future__ import annotations

from quorate.agents.galera.election import RUN, Position
from quorate.lib.rc import SUCCESS
from tests.support.fake_host import FakeCluster
from tests.support.galera_node import GaleraNode, U

VIEW = f"my_uuid: {U}\n#vwbeg\nview_id: 3 {U} 29\nbootstrap: 0\nmember: {U} 0\n#vwend\n"


def joining(*components: str) -> GaleraNode:
    """n1 beside two that serve; its first server ends up in the first of *components*, and so on."""
    cluster = FakeCluster(("n1", "n2", "n3"))
    node = GaleraNode(cluster)
    for name, address in (("n2", "10.0.0.2"), ("n3", "10.0.0.3")):
        cluster.write(name, "quorate-galera", Position(RUN, U).encode())
        node.host.serve((address, 4567))
    node.grastate(12, 0)
    left = list(components)

    def behave(process: object) -> None:
        node.host.files.put("/var/lib/mysql/gvwstate.dat", VIEW)
        component = left.pop(0)
        node.answer(component, "ON" if component == "Primary" else "OFF")

    node.host.on_spawn = behave
    return node


def test_a_server_that_has_left_its_peers_again_is_started_anew() -> None:
    """Galera gives up a member that did not get all the changes it had missed, and leaves its server running."""
    node = joining("Disconnected", "Primary")
    before = node.host.clock.monotonic()
    assert node.act("start", timeout=300) == (SUCCESS, "")
    assert len(node.host.spawned) == 2
    assert node.host.clock.monotonic() - before < 15


def test_a_server_that_is_still_coming_in_is_left_alone() -> None:
    node = joining("non-Primary")
    rc, reason = node.act("start", timeout=60)
    assert rc != SUCCESS
    assert "non-Primary" in reason
    assert len(node.host.spawned) == 1
