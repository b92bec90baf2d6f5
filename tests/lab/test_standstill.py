"""Outages within a change of RabbitMQ's tables: the broker that goes first does not know what became of it."""

from __future__ import annotations

import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from quorate.lab.cluster import health
from quorate.lab.cluster.lab import Lab
from tests.support.lab.queues import fill, left, one_broker_cluster

pytestmark = pytest.mark.usefixtures("polling")

RESOURCE = "rabbitmq-clone"
QUEUE = "outlives-a-change"
MESSAGES = 50

# Erlang. As Mnesia logs a transaction that this broker and two others took part in, before it hears how it ended.
CUT_OFF = """\
disk_log:open([{name, cut_off}, {file, "LATEST.LOG"}, {repair, true}]),
Decision = {decision, {tid, 100000000, self()}, presume_abort, [rabbit@n1, rabbit@n2, rabbit@n3], []},
ok = disk_log:log(cut_off, {commit, node(), Decision, [], [], [], [], []}),
ok = disk_log:close(cut_off),
halt().
"""
ASKED = "grep -ac 'the broker stands still' /var/log/pacemaker/pacemaker.log || true"


def everywhere(lab: Lab, script: str, *argv: str, user: str = "root") -> list[str]:
    """What *script* says on each node; it runs on all at once."""
    with ThreadPoolExecutor(len(lab.nodes)) as pool:
        command = ["sh", "-c", script, "sh", *argv]
        return list(pool.map(lambda node: lab.exec(node, command, user=user, timeout=30).out, lab.nodes))


def cut_off(lab: Lab) -> None:
    """Put such a transaction into the data of the stopped brokers."""
    begin = 'cd "/var/lib/rabbitmq/mnesia/rabbit@$(hostname)" && exec "$@"'
    everywhere(lab, begin, "erl", "-noinput", "-eval", " ".join(CUT_OFF.split()), user="rabbitmq")


@pytest.fixture
def stopped(lab: Lab) -> Iterator[Lab]:
    """A lab whose brokers were stopped one after the other, the first node's last; afterwards it is whole."""
    fill(lab, lab.nodes[0], QUEUE, MESSAGES)
    try:
        for node in reversed(lab.nodes):
            lab.exec(lab.nodes[0], ["crm_resource", "--ban", "--resource", RESOURCE, "--node", node], timeout=30)
            lab.settle(120)
        yield lab
    finally:
        lab.exec(lab.nodes[0], ["crm_resource", "--clear", "--resource", RESOURCE], timeout=30)
        lab.cleanup()
        lab.wait_healthy(300)
        health.wait_serving(lab)


def test_a_broker_that_outlived_the_others_does_not_wait_for_what_they_know(stopped: Lab) -> None:
    lab = stopped
    cut_off(lab)
    before = everywhere(lab, ASKED)
    begun = time.monotonic()
    lab.exec(lab.nodes[0], ["crm_resource", "--clear", "--resource", RESOURCE], timeout=30)
    lab.wait_healthy(240)
    print(f"three brokers with a change that was cut off: whole after {time.monotonic() - begun:.1f} s")
    assert everywhere(lab, ASKED) == before
    one_broker_cluster(lab)
    assert left(lab, lab.nodes[0], QUEUE) == MESSAGES


def test_a_broker_that_waits_for_what_another_one_knows_is_told(maintenance: Lab) -> None:
    """One is killed first, with an older copy; the others at the same moment: neither is sure to be the last."""
    lab, old = maintenance, maintenance.nodes[0]
    fill(lab, lab.nodes[1], QUEUE, MESSAGES)
    lab.exec(old, ["pkill", "-KILL", "-u", "rabbitmq", "beam.smp"])
    time.sleep(10)
    fill(lab, lab.nodes[1], QUEUE, 2 * MESSAGES)
    # RabbitMQ writes down half a second late where a quorum queue's log is.
    time.sleep(1)
    for signal in ("STOP", "KILL"):
        everywhere(lab, f"pkill -{signal} -u rabbitmq beam.smp || true")
    cut_off(lab)
    before = everywhere(lab, ASKED)
    begun = time.monotonic()
    lab.exec(old, ["crm_resource", "--refresh"], timeout=60)
    lab.settle()
    lab.exec(old, ["crm_attribute", "--name", "maintenance-mode", "--delete"])
    lab.settle(240)
    lab.wait_healthy(240)
    print(f"three brokers with a change that was cut off: whole after {time.monotonic() - begun:.1f} s")
    assert everywhere(lab, ASKED) != before
    one_broker_cluster(lab)
    assert left(lab, old, QUEUE) == 2 * MESSAGES
