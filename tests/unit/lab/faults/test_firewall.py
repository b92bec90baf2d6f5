"""The iptables rules of network faults, and their packet counters."""

from __future__ import annotations

from itertools import permutations

from quorate.lab import layout, paths
from quorate.lab.faults import firewall
from quorate.lab.faults.firewall import Drops, Port, dropped_packets, install_script
from quorate.lab.faults.partitions import all_pairs, isolate
from tests.support.lab.fake_cluster import fake_cluster
from tests.support.remote import FakeRemote

NODES = ("n1", "n2", "n3")
ADDRESSES = {"n1": ["10.0.0.11"], "n2": ["10.0.0.12"], "n3": ["10.0.0.13"]}


def test_packets_are_dropped_on_the_receiving_node() -> None:
    drops = Drops(frozenset({("n1", "n2")}))
    assert drops.rules("n2", ADDRESSES) == ("-A QUORATE-CHAOS -s 10.0.0.11/32 -j DROP",)
    assert drops.rules("n1", ADDRESSES) == drops.rules("n3", ADDRESSES) == ()


def test_a_partition_cuts_both_links_of_corosync() -> None:
    remote = FakeRemote().on("sh -s").on("/usr/bin/python3", "{}")
    remote.on("iptables-save", "[3:180] -A QUORATE-CHAOS -s 172.30.77.11/32 -j DROP\n")
    cluster = fake_cluster(remote, topology=layout.read_topology(paths.LAB / "topologies" / "vip.yaml"))
    with firewall.dropping(cluster, Drops(frozenset({("n1", "n2")}))):
        scripts = {call.node: call.stdin for call in remote.calls if call.line == "sh -s"}
    rules = ("-A QUORATE-CHAOS -s 172.30.77.11/32 -j DROP", "-A QUORATE-CHAOS -s 172.28.77.11/32 -j DROP")
    assert scripts == {"n2": install_script(rules).encode()}


def test_the_counters_are_read_until_a_packet_has_been_dropped() -> None:
    counts = iter([0, 0, 3])
    remote = FakeRemote(default="").on("/usr/bin/python3", "{}")
    remote.on("iptables-save", lambda _: f"[{next(counts)}:0] -A QUORATE-CHAOS -s 172.30.77.11/32 -j DROP\n", node="n2")
    packet_filter = firewall.PacketFilter(fake_cluster(remote), Drops(frozenset({("n1", "n2")})))
    try:
        assert packet_filter.install() == "packets dropped: n1>n2 3"
    finally:
        packet_filter.remove()


def test_the_second_link_of_corosync_has_the_next_port() -> None:
    rules = Drops(frozenset({("n1", "n2")}), firewall.COROSYNC).rules("n2", {"n1": ["10.0.0.11", "10.0.1.11"]})
    assert "-A QUORATE-CHAOS -s 10.0.0.11/32 -p udp --dport 5405 -j DROP" in rules
    assert "-A QUORATE-CHAOS -s 10.0.1.11/32 -p udp --dport 5406 -j DROP" in rules


def test_every_pair_has_its_rule() -> None:
    drops = Drops(all_pairs(NODES))
    rules = {(rule, node) for node in NODES for rule in drops.rules(node, ADDRESSES)}
    assert len(rules) == len(list(permutations(NODES, 2)))


def test_one_port_is_dropped_whichever_side_opened_the_connection() -> None:
    drops = Drops(frozenset({("n1", "n2")}), Port("tcp", 25672))
    assert drops.rules("n2", ADDRESSES) == (
        "-A QUORATE-CHAOS -s 10.0.0.11/32 -p tcp --dport 25672 -j DROP",
        "-A QUORATE-CHAOS -s 10.0.0.11/32 -p tcp --sport 25672 -j DROP",
    )


def test_packet_loss_uses_the_statistic_match() -> None:
    (rule,) = Drops(frozenset({("n1", "n2")}), share=0.25).rules("n2", ADDRESSES)
    assert rule == "-A QUORATE-CHAOS -s 10.0.0.11/32 -m statistic --mode random --probability 0.25 -j DROP"


def test_one_blocked_direction_disconnects_a_pair() -> None:
    drops = Drops(frozenset({("n1", "n2")}))
    assert drops.disconnects("n1", "n2")
    assert drops.disconnects("n2", "n1")
    assert not drops.disconnects("n1", "n3")
    assert not Drops(isolate(NODES), share=0.5).disconnects("n1", "n2")


def test_chain_is_installed_first_and_atomically() -> None:
    script = install_script(("-A QUORATE-CHAOS -s 10.0.0.11/32 -j DROP",))
    removing, _, installing = script.partition("iptables-restore")
    assert removing == firewall.REMOVE
    assert installing.index("-A QUORATE-CHAOS") < installing.index("-I INPUT 1 -j QUORATE-CHAOS")
    assert installing.count("COMMIT") == 1


def test_packets_are_counted_by_source() -> None:
    saved = """\
*filter
:INPUT ACCEPT [100:2000]
:QUORATE-CHAOS - [0:0]
[50:1000] -A INPUT -j QUORATE-CHAOS
[7:420] -A QUORATE-CHAOS -s 10.0.0.11/32 -p tcp -m tcp --dport 25672 -j DROP
[3:180] -A QUORATE-CHAOS -s 10.0.0.11/32 -p tcp -m tcp --sport 25672 -j DROP
[0:0] -A QUORATE-CHAOS -s 10.0.0.13/32 -j DROP
COMMIT
"""
    assert dropped_packets(saved) == {"10.0.0.11": 10, "10.0.0.13": 0}
    assert dropped_packets("") == {}
