"""A joiner that becomes Disconnected after a failed IST."""

from __future__ import annotations

from quorate.agents.galera.state import RUN, NodeState
from quorate.lib.rc import SUCCESS
from tests.support.fake_host import FakeCluster
from tests.support.galera_node import GaleraNode, U

VIEW = f"my_uuid: {U}\n#vwbeg\nview_id: 3 {U} 29\nbootstrap: 0\nmember: {U} 0\n#vwend\n"


def joining(*components: str) -> GaleraNode:
    """Return n1 with two running peers. Each server it spawns reports the next of *components* as its status."""
    cluster = FakeCluster(("n1", "n2", "n3"))
    node = GaleraNode(cluster)
    for name, address in (("n2", "10.0.0.2"), ("n3", "10.0.0.3")):
        cluster.write(name, "quorate-galera", NodeState(RUN, U).encode())
        node.host.serve((address, 4567))
    node.grastate(12, 0)
    remaining = list(components)

    def on_spawn(process: object) -> None:
        node.host.files.put("/var/lib/mysql/gvwstate.dat", VIEW)
        component = remaining.pop(0)
        node.set_status(component, "ON" if component == "Primary" else "OFF")

    node.host.on_spawn = on_spawn
    return node


def test_disconnected_joiner_is_restarted() -> None:
    """After a failed IST, Galera leaves the cluster but keeps the server running."""
    node = joining("Disconnected", "Primary")
    before = node.host.clock.monotonic()
    assert node.act("start", timeout=300) == (SUCCESS, "")
    assert len(node.host.spawned) == 2
    assert node.host.clock.monotonic() - before < 15


def test_non_primary_joiner_is_not_restarted() -> None:
    node = joining("non-Primary")
    rc, reason = node.act("start", timeout=60)
    assert rc != SUCCESS
    assert "non-Primary" in reason
    assert len(node.host.spawned) == 1
