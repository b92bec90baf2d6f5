"""What must hold at the moment when a node is taken out of service."""

from __future__ import annotations

import json

import pytest

from quorate.admin.workstation.cluster import Cluster
from quorate.admin.workstation.deploy.cluster.pacemaker import Pacemaker, failed_starts
from quorate.admin.workstation.deploy.cluster.rollout import Rollout
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.admin.workstation.progress import Progress
from quorate.agents.common.bans import BANNED
from quorate.cib.topology.reader import parse_topology
from quorate.lib.cluster import crm_mon
from quorate.lib.errors import Failed
from quorate.lib.rc import ERR_CONFIGURED, ERR_GENERIC, ERR_INSTALLED
from quorate.lib.system.host import Result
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


@pytest.mark.parametrize(
    ("exit_code", "instances", "is_final"),
    [
        pytest.param(ERR_GENERIC, 2, False, id="soft"),
        pytest.param(ERR_INSTALLED, 2, True, id="hard"),
        pytest.param(ERR_INSTALLED, 1, False, id="hard, with a free node"),
        pytest.param(ERR_CONFIGURED, 1, True, id="fatal"),
    ],
)
def test_a_first_failed_start_ends_the_wait_only_if_pacemaker_will_not_retry(
    exit_code: int, instances: int, is_final: bool
) -> None:
    stopped = '<resource id="nova-api" role="Stopped"/>' * instances
    status = crm_mon.parse(f"""
        <pacemaker-result>
          <summary><current_dc present="true" name="n1" with_quorum="true"/></summary>
          <nodes><node name="n1" online="true"/><node name="n2" online="true"/></nodes>
          <resources><clone id="nova-api-clone">{stopped}</clone></resources>
          <node_history>
            <node name="n1"><resource_history id="nova-api" fail-count="1" migration-threshold="10"/></node>
          </node_history>
          <failures><failure op_key="nova-api_start_0" node="n1" exitcode="{exit_code:d}"/></failures>
        </pacemaker-result>""")
    assert bool(failed_starts(status)) == is_final


def test_a_start_that_has_failed_before_the_run_is_tried_again(workstation: Workstation) -> None:
    machines = workstation.machines
    machines["n1"].failed.add("keystone")
    machines.schedule()
    workstation.run("deploy --yes", described(cluster="{options: {batch-limit: 77}}"))
    assert machines.serving("keystone") == ["n1", "n2", "n3"]


def test_a_member_that_was_stopped_twice_as_sick_is_not_released(workstation: Workstation) -> None:
    machines = workstation.machines
    machines["n1"].failed.add("keystone")
    machines["n3"].failed.add("galera")
    machines["n3"].exit_reason = f"{BANNED} for another 50 s"
    machines.schedule()
    output = workstation.run("deploy --yes", described(cluster="{options: {batch-limit: 77}}"), code=1)
    assert BANNED in output
    assert "keystone" in machines["n1"].processes
    assert "galera" not in machines["n3"].processes


def test_a_sick_member_is_released_if_its_cluster_is_down(workstation: Workstation) -> None:
    machines = workstation.machines
    for node in ("n1", "n2", "n3"):
        machines[node].failed.add("galera")
    machines["n3"].exit_reason = f"{BANNED} for another 50 s"
    machines.schedule()
    workstation.run("deploy --yes", described(cluster="{options: {batch-limit: 77}}"))
    assert machines.serving("galera") == ["n1", "n2", "n3"]


def critical(*queues: str) -> Result:
    return Result(69, "", json.dumps({"result": "error", "queues": [{"name": name} for name in queues]}))


def answer_the_replica_checks(workstation: Workstation, answer: Result) -> None:
    workstation.machines.intercept = lambda node, words: answer if words[0] == "rabbitmq-queues" else None


def test_a_sentinels_queue_does_not_hold_up_the_restart_of_a_broker(workstation: Workstation) -> None:
    """After a node has been removed, such a queue has two members until its sentinel replaces it."""
    answer_the_replica_checks(workstation, critical("quorate-probe-n1-0123456789ab"))
    before = workstation.machines["n3"].processes["rabbitmq"]
    workstation.run("restart rabbitmq --node n3 --yes")
    assert workstation.machines["n3"].processes["rabbitmq"] is not before


@pytest.mark.parametrize(
    ("answer", "reason"),
    [
        (critical("quorate-probe-n1-0123456789ab", "conductor"), "it is needed by conductor"),
        (Result(69, "", "Error: unable to perform an operation on node 'rabbit@n3'"), "unable to perform"),
    ],
)
def test_a_broker_is_not_stopped_unless_the_queues_can_do_without_it(
    workstation: Workstation, answer: Result, reason: str
) -> None:
    answer_the_replica_checks(workstation, answer)
    before = workstation.machines["n3"].processes["rabbitmq"]
    assert reason in workstation.run("restart rabbitmq --node n3 --yes", code=1)
    assert workstation.machines["n3"].processes["rabbitmq"] is before
