"""What must hold at the moment when a node is taken out of service."""

from __future__ import annotations

import pytest

from quorate.admin.workstation.cluster import Cluster
from quorate.admin.workstation.deploy.cluster.pacemaker import Pacemaker
from quorate.admin.workstation.deploy.cluster.rollout import Rollout
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.admin.workstation.progress import Progress
from quorate.cib.topology.reader import parse_topology
from quorate.lib.errors import Failed
from tests.support.deploy.workstation import Workstation, described


def test_a_node_is_not_rebooted_if_exactly_half_of_the_votes_would_remain(workstation: Workstation) -> None:
    machines = workstation.machines
    topology = parse_topology(described())
    machines.set_members(["n1", "n2", "n3", "n4"])
    # n4 is offline. n3 runs no service, so only its vote is needed.
    machines["n3"].standby = True
    machines.schedule()
    rollout = Rollout(Pacemaker(Cluster(topology, machines), Progress(), timeout=1), Site(topology))
    with pytest.raises(Failed, match="only 2 of 4 nodes"):
        rollout.reboot("n3", upgrade=False)
    assert machines["n3"].pacemaker


def test_the_apis_of_a_node_are_drained_while_its_haproxy_is_stopped(workstation: Workstation) -> None:
    """They reach the database through it, so their requests would fail."""
    machines = workstation.machines
    serving_without_proxy = set()

    def observe() -> None:
        if "haproxy" not in machines["n3"].processes:
            serving_without_proxy.add(tuple(machines.serving("keystone")))

    machines.after_command = observe
    workstation.run("restart haproxy --node n3 --yes")
    assert serving_without_proxy == {("n1", "n2")}
    assert machines.serving("keystone") == ["n1", "n2", "n3"]
