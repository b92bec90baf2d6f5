"""Finding the node that has a role, and leaving one node without any."""

from __future__ import annotations

import random
from dataclasses import replace

import pytest

from quorate.lab import layout, paths
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.faults import roles
from quorate.lab.faults.roles import Role
from quorate.lab.faults.selection import NodesAt
from quorate.lib.errors import Failed
from quorate.lib.system.host import Result
from tests.support.lab.fake_cluster import answer_healthy, crm_mon_xml, fake_cluster
from tests.support.remote import Call, FakeRemote

SHOW_ADDRESS = "ip -oneline address show to 172.29.77.250"
SHOW_INTERNAL_ADDRESS = "ip -oneline address show to 172.30.77.250"
ADDRESS = "3: eth1    inet 172.29.77.250/24 scope global secondary eth1\n"
MOVE = "crm_resource --resource vip-public --move"
CLEAR = "crm_resource --resource vip-public --clear"


def give_address(remote: FakeRemote, *holders: str) -> None:
    remote.on(SHOW_ADDRESS, lambda call: ADDRESS if call.node in holders else "")


def remote_with(*, writer: str, dc: str, holder: str = "", nodes: tuple[str, ...] = ("n1", "n2", "n3")) -> FakeRemote:
    remote = answer_healthy(FakeRemote(nodes))
    remote.on("sh -c", "".join(f"galera-writer,{node},{int(node == writer)}\n" for node in nodes))
    remote.on("crm_mon", crm_mon_xml(sorted(nodes, key=lambda node: node != dc)))
    give_address(remote, holder)
    remote.on(SHOW_INTERNAL_ADDRESS, "")
    return remote


def vip_cluster(remote: FakeRemote) -> ClusterUnderTest:
    topology = layout.read_topology(paths.LAB / "topologies" / "vip.yaml")
    return fake_cluster(remote, topology=replace(topology, nodes=topology.nodes[: len(remote.nodes)]))


def changes(remote: FakeRemote) -> list[str]:
    return [line for line in remote.lines() if line.startswith("crm_resource")]


def test_each_role_is_found() -> None:
    cluster = vip_cluster(remote_with(holder="n3", writer="n2", dc="n1"))
    assert roles.node_in_role(cluster, Role.HOLDER) == "n3"
    assert roles.node_in_role(cluster, Role.WRITER) == "n2"
    assert roles.node_in_role(cluster, Role.DC) == "n1"


def test_a_role_is_looked_up_for_each_fault() -> None:
    remote = remote_with(holder="n3", writer="n2", dc="n1")
    cluster = vip_cluster(remote)
    assert NodesAt(Role.HOLDER).choose(cluster, random.Random(1)) == ("n3",)
    give_address(remote, "n1")
    assert NodesAt(Role.HOLDER).choose(cluster, random.Random(1)) == ("n1",)


def test_with_dns_aliases_the_holder_is_the_writer() -> None:
    assert roles.node_in_role(fake_cluster(remote_with(writer="n2", dc="n1")), Role.HOLDER) == "n2"


@pytest.mark.parametrize("holders", [(), ("n1", "n2")])
def test_the_address_must_have_exactly_one_holder(holders: tuple[str, ...]) -> None:
    remote = remote_with(writer="n1", dc="n1")
    give_address(remote, *holders)
    with pytest.raises(Failed, match=f"{len(holders)} nodes have the address"):
        roles.node_in_role(vip_cluster(remote), Role.HOLDER)


def test_the_other_node_has_no_role() -> None:
    assert roles.node_in_role(vip_cluster(remote_with(holder="n3", writer="n3", dc="n1")), Role.OTHER) == "n2"


def test_the_other_node_is_the_dc_if_every_node_has_a_role() -> None:
    assert roles.node_in_role(vip_cluster(remote_with(holder="n3", writer="n2", dc="n1")), Role.OTHER) == "n1"


def test_a_node_is_vacated_by_moving_the_address_to_the_writer() -> None:
    remote = remote_with(holder="n3", writer="n2", dc="n1")

    def move(call: Call) -> str:
        give_address(remote, call.argv[-1])
        return ""

    cluster = vip_cluster(remote.on(MOVE, move))
    roles.vacate_one_node(cluster)
    assert changes(remote) == [f"{MOVE} --node n2", CLEAR]
    assert roles.node_in_role(cluster, Role.OTHER) == "n3"


def test_the_internal_address_leaves_the_other_node_too() -> None:
    remote = remote_with(holder="n1", writer="n2", dc="n1")
    holder = ["n3"]

    def move(call: Call) -> str:
        holder[0] = call.argv[-1]
        return ""

    remote.on(SHOW_INTERNAL_ADDRESS, lambda call: ADDRESS if call.node in holder else "")
    roles.vacate_one_node(vip_cluster(remote.on("crm_resource --resource vip-internal --move", move)))
    assert holder == ["n2"]


def test_the_writer_and_the_address_are_gathered_on_the_first_node(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(roles, "_AGREEMENT_TIME", 0)
    remote = remote_with(holder="n3", writer="n2", dc="n1")
    drained: set[str] = set()
    writer = ["n2"]
    writer_at_shutdown: dict[str, str] = {}

    def proxy(call: Call) -> str:
        if list(call.argv[-2:]) == ["drain", "galera-majority/n2"]:
            drained.add(call.node)
        elif call.argv[-1] == "undrain":
            drained.remove(call.node)
        elif "shutdown sessions server galera-majority/n2" in call.argv:
            writer_at_shutdown[call.node] = writer[0]
        if len(drained) == 3:
            writer[0] = "n1"
        return f"galera-writer,{writer[0]},1\n"

    def move(call: Call) -> str:
        give_address(remote, call.argv[-1])
        return ""

    remote.on(SHOW_INTERNAL_ADDRESS, lambda call: ADDRESS if call.node == "n1" else "")
    cluster = vip_cluster(remote.on("sh -c", proxy).on(MOVE, move))
    roles.gather_on_first_node(cluster)
    assert cluster.writer() == "n1"
    assert not drained
    assert writer_at_shutdown == {"n1": "n1", "n2": "n1", "n3": "n1"}
    assert changes(remote) == [f"{MOVE} --node n1", CLEAR]


def test_a_failed_move_leaves_no_constraint() -> None:
    remote = remote_with(holder="n3", writer="n2", dc="n1").on(MOVE, Result(1, "", "Timer expired"))
    with pytest.raises(Failed, match="Timer expired"):
        roles.vacate_one_node(vip_cluster(remote))
    assert changes(remote)[-1] == CLEAR


def test_the_address_stays_if_a_node_has_no_role() -> None:
    remote = remote_with(holder="n1", writer="n2", dc="n1")
    roles.vacate_one_node(vip_cluster(remote))
    assert changes(remote) == []


def test_the_address_of_a_real_cluster_stays() -> None:
    remote = remote_with(holder="n3", writer="n2", dc="n1")
    cluster = vip_cluster(remote)
    cluster.disposable = False
    roles.vacate_one_node(cluster)
    assert changes(remote) == []


def test_two_nodes_with_dns_aliases_have_no_address_to_move() -> None:
    remote = remote_with(writer="n1", dc="n2", nodes=("n1", "n2"))
    roles.vacate_one_node(fake_cluster(remote))
    assert changes(remote) == []
