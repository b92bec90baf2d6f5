"""A broker that has paused has what no other has: it goes on when the others start, and they take its tables."""

from __future__ import annotations

import time

import pytest

from quorate.lab.cluster import health
from quorate.lab.cluster.lab import Lab
from tests.support.lab.by_hand import pid_of
from tests.support.lab.queues import add, fill, left, one_broker_cluster
from tests.support.lab.release import needs_mirrors

pytestmark = pytest.mark.usefixtures("polling")

CLONE = "rabbitmq-clone"
BANS = f"//rsc_location[starts-with(@id, 'cli-ban-{CLONE}')]"
QUEUE = "led-by-the-last"
FIRST, SECOND, LAST = "n1", "n3", "n2"
# Seconds that a broker takes to pause.
PAUSES = 6
# It looks for the others in this process, which is kept from it until both have booted as far as they come (ms).
HOLD = "spawn(fun() -> erlang:suspend_process(whereis(rabbit_outside_app_process)), timer:sleep(15000) end)."


def stop_on(lab: Lab, node: str) -> None:
    lab.exec(LAST, ["crm_resource", "--ban", "--resource", CLONE, "--node", node])
    until = time.monotonic() + 90
    while pid_of(lab, "rabbitmq", node):
        assert time.monotonic() < until, f"the broker on {node} is not stopped"
        time.sleep(0.5)


@needs_mirrors
@pytest.mark.timeout(600)
def test_all_start_together_and_nothing_that_the_last_one_confirmed_is_lost(lab: Lab) -> None:
    """It is held until both others have begun. With all three at once, Mnesia would take the tables of the first."""
    fill(lab, FIRST, QUEUE, 50)
    before = pid_of(lab, "rabbitmq", LAST)
    try:
        stop_on(lab, FIRST)
        add(lab, LAST, QUEUE, 20)
        stop_on(lab, SECOND)
        time.sleep(PAUSES)
        lab.exec(LAST, ["rabbitmqctl", "-q", "eval", HOLD], timeout=30)
    finally:
        # In one change: Pacemaker starts both together.
        lab.exec(LAST, ["cibadmin", "--force", "--delete-all", "--xpath", BANS])
    lab.wait_healthy(180)
    health.wait_serving(lab)
    assert pid_of(lab, "rabbitmq", LAST) == before, "it went on by itself"
    one_broker_cluster(lab)
    assert {node: left(lab, node, QUEUE) for node in lab.nodes} == dict.fromkeys(lab.nodes, 70)
