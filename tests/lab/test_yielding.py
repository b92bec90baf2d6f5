"""A broker that stood still while nobody looked: it comes back alone beside the others, and yields to them."""

from __future__ import annotations

import json
import time

import pytest

from quorate.lab.cluster.lab import Lab
from quorate.lib.rc import DEGRADED, ERR_GENERIC, SUCCESS
from tests.support.lab.by_hand import act, pid_of, reason
from tests.support.lab.queues import add, fill, left, members, mirrors, one_broker_cluster
from tests.support.lab.release import COPIED, HAS_MIRRORS

pytestmark = pytest.mark.usefixtures("polling")

NODE = "n3"
# Seconds: the others take a silent broker for lost after at most 18.75 (net_ticktime 15).
STANDSTILL = 20


def partitions(lab: Lab) -> dict[str, list[str]]:
    said = lab.exec(NODE, ["rabbitmqctl", "-q", "cluster_status", "--formatter", "json"], timeout=30).out
    return dict(json.loads(said)["partitions"])


def test_a_broker_that_stood_still_yields_to_the_majority(maintenance: Lab) -> None:
    """It never paused, so it would stay alone. What the others have confirmed meanwhile is what counts."""
    lab = maintenance
    queues = {"copied": COPIED, "agreed-on": "quorum"}
    for queue, kind in queues.items():
        fill(lab, "n1", queue, 50, kind)
    before = pid_of(lab, "rabbitmq")
    lab.exec(NODE, ["kill", "-STOP", before])
    try:
        time.sleep(STANDSTILL)
    finally:
        lab.exec(NODE, ["kill", "-CONT", before])
    until = time.monotonic() + 10
    while partitions(lab) != {"rabbit@n3": ["rabbit@n1", "rabbit@n2"]}:
        assert time.monotonic() < until, "it has not come back alone"
    for queue in queues:
        add(lab, "n1", queue, 50)
    # One of the majority may note the partition, too: that is no reason to restart it.
    assert act(lab, "rabbitmq", "monitor", depth=10, node="n1").rc in (SUCCESS, DEGRADED)
    result = act(lab, "rabbitmq", "monitor", depth=10, node=NODE)
    assert (result.rc, reason(result).partition(",")[0]) == (
        ERR_GENERIC,
        "Network partition: this broker is in the minority and must restart (majority: rabbit@n1",
    )

    lab.exec("n1", ["crm_attribute", "--name", "maintenance-mode", "--update", "false"])
    until = time.monotonic() + 120
    full = list(lab.nodes), (2, 2)
    while True:
        new = pid_of(lab, "rabbitmq")
        if new not in ("", before) and not lab.health_problems():
            found = members(lab, "n1", "agreed-on"), mirrors(lab, "n1", "copied") if HAS_MIRRORS else (2, 2)
            if found == full:
                break
        assert time.monotonic() < until, "not whole again"
        time.sleep(1)
    one_broker_cluster(lab)
    assert {(queue, node): left(lab, node, queue) for queue in queues for node in lab.nodes} == {
        (queue, node): 100 for queue in queues for node in lab.nodes
    }
