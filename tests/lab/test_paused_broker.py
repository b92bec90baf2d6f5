"""A paused broker with the newest data resumes when its peers start, and they synchronise from it."""

from __future__ import annotations

import time

import pytest

from quorate.lab.cluster import health
from quorate.lab.docker.lab import Lab
from tests.support.lab.agent_actions import pid_of
from tests.support.lab.queues import assert_one_broker_cluster, fill, message_count, publish
from tests.support.lab.recovery import wait_until
from tests.support.lab.release import needs_mirrors

pytestmark = [pytest.mark.stage("incidents"), pytest.mark.usefixtures("polling")]

CLONE = "rabbitmq-clone"
BANS = f"//rsc_location[starts-with(@id, 'cli-ban-{CLONE}')]"
QUEUE = "led-by-the-last"
FIRST = "n1"
SECOND = "n3"
LAST = "n2"
# Seconds that a broker takes to pause.
PAUSE_DELAY = 6
# Erlang: suspend the process that polls for peers for 15 s, until both peers have booted as far as they can.
DELAY_UNPAUSE = "spawn(fun() -> erlang:suspend_process(whereis(rabbit_outside_app_process)), timer:sleep(15000) end)."
ENVIRONMENT = "/etc/rabbitmq/rabbitmq-env.conf"
# Only the server's start script hangs. It logs a line first, because an empty log has a timeout of its own.
HANG = f"case $0 in *rabbitmq-server) echo boots >>/var/log/rabbitmq/rabbit@{FIRST}.log; sleep 600;; esac # hang\n"


def stop_on(lab: Lab, node: str) -> None:
    lab.exec(LAST, ["crm_resource", "--ban", "--resource", CLONE, "--node", node])
    deadline = time.monotonic() + 90
    while pid_of(lab, "rabbitmq", node):
        assert time.monotonic() < deadline, f"the broker on {node} is not stopped"
        time.sleep(0.5)


@pytest.mark.stage("mirrors")
@needs_mirrors
@pytest.mark.timeout(600)
def test_simultaneous_peer_starts_keep_the_paused_brokers_messages(lab: Lab) -> None:
    """Delay the resume until both peers are starting. If all three booted together, Mnesia would use n1's tables."""
    fill(lab, FIRST, QUEUE, 50)
    before = pid_of(lab, "rabbitmq", LAST)
    try:
        stop_on(lab, FIRST)
        publish(lab, LAST, QUEUE, 20)
        stop_on(lab, SECOND)
        time.sleep(PAUSE_DELAY)
        lab.exec(LAST, ["rabbitmqctl", "-q", "eval", DELAY_UNPAUSE], timeout=30)
    finally:
        # Remove both bans in one CIB update, so that Pacemaker starts both brokers together.
        lab.exec(LAST, ["cibadmin", "--force", "--delete-all", "--xpath", BANS])
    lab.wait_healthy(180)
    health.wait_serving(lab)
    assert pid_of(lab, "rabbitmq", LAST) == before, "the paused broker was restarted"
    assert_one_broker_cluster(lab)
    assert {node: message_count(lab, node, QUEUE) for node in lab.nodes} == dict.fromkeys(lab.nodes, 70)


@needs_mirrors
@pytest.mark.timeout(900)
def test_a_broker_that_cannot_boot_gives_way_to_the_third(lab: Lab) -> None:
    fill(lab, FIRST, QUEUE, 50)
    try:
        try:
            stop_on(lab, FIRST)
            publish(lab, LAST, QUEUE, 20)
            lab.exec(FIRST, ["tee", "-a", ENVIRONMENT], stdin=HANG)
            stop_on(lab, SECOND)
            time.sleep(PAUSE_DELAY)
        finally:
            lab.exec(LAST, ["cibadmin", "--force", "--delete-all", "--xpath", BANS])
        gave_way = ["test", "-e", "/run/quorate/rabbitmq.gave-way"]
        wait_until(f"{FIRST} gives way", lambda: not lab.exec(FIRST, gave_way, check=False).rc, 90)
        # The ban keeps its next attempt out of the result.
        lab.exec(LAST, ["crm_resource", "--ban", "--resource", CLONE, "--node", FIRST])
        serves = ["rabbitmq-diagnostics", "-q", "check_running"]
        wait_until(f"{SECOND} serves", lambda: not lab.exec(SECOND, serves, check=False, timeout=60).rc, 90)
    finally:
        lab.exec(FIRST, ["sed", "-i", "/# hang$/d", ENVIRONMENT])
        lab.exec(LAST, ["crm_resource", "--clear", "--resource", CLONE])
    lab.exec(LAST, ["crm_resource", "--cleanup", "--resource", CLONE, "--node", FIRST], timeout=120)
    lab.wait_healthy(240)
    health.wait_serving(lab)
    assert_one_broker_cluster(lab)
    assert {node: message_count(lab, node, QUEUE) for node in lab.nodes} == dict.fromkeys(lab.nodes, 70)
