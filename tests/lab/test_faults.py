"""Each fault takes effect on the running cluster and is completely healed afterwards."""

from __future__ import annotations

import random
import threading

import pytest

from quorate.lab import services
from quorate.lab.cluster import iptables
from quorate.lab.cluster.power import PAUSED
from quorate.lab.docker import disks
from quorate.lab.docker.lab import Lab
from quorate.lab.faults import firewall
from quorate.lab.faults.base import NotInjected
from quorate.lab.faults.composed.aliases import service_fault
from quorate.lab.faults.firewall import Drops, Port, dropping
from quorate.lab.faults.network import Partition
from quorate.lab.faults.partitions import BRIDGE
from quorate.lab.faults.power import PowerAction, PowerFault
from quorate.lab.faults.process import Processes, Signal, SignalName
from quorate.lab.faults.selection import RandomNodes

pytestmark = [pytest.mark.stage("harness"), pytest.mark.usefixtures("polling")]

DISTRIBUTION = Port("tcp", 25672)
CONNECT_SCRIPT = """
import socket, sys
try:
    socket.create_connection((sys.argv[1], int(sys.argv[2])), 1).close()
    print("yes")
except ConnectionRefusedError:
    print("yes")
except OSError:
    print("no")
"""


def can_reach(lab: Lab, source: str, destination: str, port: int) -> bool:
    argv = ["/usr/bin/python3", "-I", "-S", "-", lab.address(destination), str(port)]
    return lab.exec(source, argv, stdin=CONNECT_SCRIPT, timeout=10).out.strip() == "yes"


def assert_healed(lab: Lab) -> None:
    """Assert that no injected firewall rule and no suspended service process remains."""
    assert iptables.nodes_with_rules(lab) == ()
    for node in lab.nodes:
        rules = lab.exec(node, ["iptables-save"]).out
        assert iptables.CHAIN not in rules
        for service in services.BASE_SERVICES:
            states = lab.exec(node, ["ps", "-o", "stat=", "-C", ",".join(service.commands)], check=False).out.split()
            assert not [state for state in states if state.startswith("T")], f"{service.name} on {node} is stopped"


def test_suspended_service_resumes_after_healing(maintenance: Lab) -> None:
    """Use maintenance mode, because a failed monitor would make Pacemaker restart the service."""
    lab = maintenance
    dashboard = services.service("dashboard")
    processes = Processes(dashboard.user, dashboard.commands)
    with Signal(SignalName.STOP, "dashboard").inject(lab, random.Random(1)) as injected:
        (node,) = injected.nodes
        stopped = lab.exec(node, ["ps", "-o", "stat=", "-C", "apache2"]).out.split()
        assert stopped
        assert all(state.startswith("T") for state in stopped)
        assert "timed out" in dashboard.connection_problem(lab.address(node), 1.0, lab.ca_file)
        before = {pid for pid, _ in processes.find(lab, node)}
    assert {pid for pid, _ in processes.find(lab, node)} & before, "the service was restarted"
    assert dashboard.connection_problem(lab.address(node), ca_file=lab.ca_file) == ""
    assert_healed(lab)


def test_bridge_partition_blocks_one_port_between_two_nodes(lab: Lab) -> None:
    rng = random.Random(1)
    with Partition(BRIDGE, DISTRIBUTION).inject(lab, rng) as injected:
        one, other = injected.nodes
        (third,) = set(lab.nodes) - {one, other}
        assert not can_reach(lab, one, other, DISTRIBUTION.number)
        assert not can_reach(lab, other, one, DISTRIBUTION.number)
        assert can_reach(lab, one, third, DISTRIBUTION.number)
        assert can_reach(lab, one, other, 3306), "other ports must stay open"
    assert can_reach(lab, one, other, DISTRIBUTION.number)
    assert_healed(lab)


def test_partition_affects_established_connections(lab: Lab) -> None:
    """Galera's connections are long-lived, so their packets must appear in the drop counters."""
    one, other, _ = lab.nodes
    drops = Drops(frozenset({(one, other)}), Port("tcp", 4567))
    with dropping(lab, drops):
        saved = lab.exec(other, ["iptables-save", "-c"]).out
        assert firewall.dropped_packets(saved)[lab.address(one)] > 0
    assert_healed(lab)


def test_ineffective_partition_raises_not_injected(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Drops, "rules", lambda drops, node, addresses: ())
    with (
        pytest.raises(NotInjected, match="is still reached by"),
        dropping(lab, Drops(frozenset({("n1", "n2"), ("n2", "n1")}))),
    ):
        pass
    assert_healed(lab)
    assert not [thread for thread in threading.enumerate() if thread.name == "packet-filter"], (
        "the reboot watcher is still running"
    )


def test_signal_without_a_target_raises_not_injected(lab: Lab) -> None:
    with pytest.raises(NotInjected, match="there is no process"):
        Processes("", ("no-such-program",)).send_signal(lab, lab.nodes[0], SignalName.KILL)


def test_a_frozen_node_is_unfrozen(lab: Lab) -> None:
    with PowerFault(PowerAction.PAUSE).inject(lab, random.Random(1)) as injected:
        (node,) = injected.nodes
        assert lab.power.state(node).status == PAUSED
    assert lab.power.state(node).status != PAUSED
    # If the pause exceeded Corosync's token timeout, the node was fenced and is rebooting.
    lab.wait_healthy(240)
    assert_healed(lab)


def test_disk_full_fills_and_frees_the_disk(lab: Lab) -> None:
    fault = service_fault("disk-full-rabbitmq")
    if skip_reason := fault.unavailable_reason(lab):
        pytest.skip(skip_reason)
    with fault.inject(lab, random.Random(1)) as injected:
        (node,) = injected.nodes
        free = lab.exec(node, ["df", "--output=avail", "/var/lib/rabbitmq"]).out.split()[-1]
        assert int(free) < 64
    disk = disks.Disk(lab.name, node, services.service("rabbitmq"))
    assert disk.free() > 100 << 20
    assert [path for path in disk.mount_point.iterdir() if path.name not in ("data", "lost+found")] == []


def test_unavailable_faults_give_a_reason(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Lab, "clones", lambda lab: {"galera-clone": 0})
    assert Signal(SignalName.KILL, "galera").unavailable_reason(lab) == ""
    assert Signal(SignalName.KILL, "rabbitmq").unavailable_reason(lab) == "rabbitmq is not in the lab's topology"
    assert "requires 9 nodes, but the lab has 3" in PowerFault(
        PowerAction.POWER_OFF, RandomNodes(9)
    ).unavailable_reason(lab)
