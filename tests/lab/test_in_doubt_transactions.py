"""RabbitMQ recovers from a total outage that leaves an in-doubt Mnesia transaction."""

from __future__ import annotations

import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from quorate.lab.cluster import health
from quorate.lab.docker.lab import Lab
from tests.support.lab.queues import assert_one_broker_cluster, fill, message_count

pytestmark = [pytest.mark.stage("incidents"), pytest.mark.usefixtures("polling")]

RESOURCE = "rabbitmq-clone"
QUEUE = "survives-outage"
MESSAGES = 50

# Erlang: write the log record of a three-node transaction whose outcome is not known yet.
LOG_IN_DOUBT_TRANSACTION = """\
disk_log:open([{name, cut_off}, {file, "LATEST.LOG"}, {repair, true}]),
Decision = {decision, {tid, 100000000, self()}, presume_abort, [rabbit@n1, rabbit@n2, rabbit@n3], []},
ok = disk_log:log(cut_off, {commit, node(), Decision, [], [], [], [], []}),
ok = disk_log:close(cut_off),
halt().
"""
COUNT_STALLED_BOOTS = (
    "grep -ac 'asking peers to resolve in-doubt transactions' /var/log/pacemaker/pacemaker.log || true"
)


def run_on_all_nodes(lab: Lab, script: str, *argv: str, user: str = "root") -> list[str]:
    """Run *script* on all nodes in parallel, and return the outputs."""
    with ThreadPoolExecutor(len(lab.nodes)) as pool:
        command = ["sh", "-c", script, "sh", *argv]
        return list(pool.map(lambda node: lab.exec(node, command, user=user, timeout=30).out, lab.nodes))


def inject_in_doubt_transaction(lab: Lab) -> None:
    """Append an in-doubt transaction to the Mnesia log of every broker. The brokers must be stopped."""
    in_data_dir = 'cd "/var/lib/rabbitmq/mnesia/rabbit@$(hostname)" && exec "$@"'
    run_on_all_nodes(
        lab, in_data_dir, "erl", "-noinput", "-eval", " ".join(LOG_IN_DOUBT_TRANSACTION.split()), user="rabbitmq"
    )


@pytest.fixture
def stopped(lab: Lab) -> Iterator[Lab]:
    """The lab with its brokers stopped one at a time, the first node last. They are started again afterwards."""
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


def test_last_broker_to_stop_boots_without_asking_its_peers(stopped: Lab) -> None:
    lab = stopped
    inject_in_doubt_transaction(lab)
    before = run_on_all_nodes(lab, COUNT_STALLED_BOOTS)
    started_at = time.monotonic()
    lab.exec(lab.nodes[0], ["crm_resource", "--clear", "--resource", RESOURCE], timeout=30)
    health.wait_serving(lab, 240)
    print(f"three brokers with an in-doubt transaction: healthy after {time.monotonic() - started_at:.1f} s")
    assert run_on_all_nodes(lab, COUNT_STALLED_BOOTS) == before
    assert_one_broker_cluster(lab)
    assert message_count(lab, lab.nodes[0], QUEUE) == MESSAGES


def test_stalled_boot_asks_peers_to_resolve_the_transaction(maintenance: Lab) -> None:
    """Kill one broker early and the other two simultaneously, so that no broker knows that it was the last."""
    lab = maintenance
    stale = maintenance.nodes[0]
    fill(lab, lab.nodes[1], QUEUE, MESSAGES)
    lab.exec(stale, ["pkill", "-KILL", "-u", "rabbitmq", "beam.smp"])
    time.sleep(10)
    fill(lab, lab.nodes[1], QUEUE, 2 * MESSAGES)
    # RabbitMQ records the location of a quorum queue's log with a delay of half a second.
    time.sleep(1)
    for signal in ("STOP", "KILL"):
        run_on_all_nodes(lab, f"pkill -{signal} -u rabbitmq beam.smp || true")
    inject_in_doubt_transaction(lab)
    before = run_on_all_nodes(lab, COUNT_STALLED_BOOTS)
    started_at = time.monotonic()
    lab.exec(stale, ["crm_resource", "--refresh"], timeout=60)
    lab.settle()
    lab.exec(stale, ["crm_attribute", "--name", "maintenance-mode", "--delete"])
    lab.settle(240)
    health.wait_serving(lab, 240)
    print(f"three brokers with an in-doubt transaction: healthy after {time.monotonic() - started_at:.1f} s")
    assert run_on_all_nodes(lab, COUNT_STALLED_BOOTS) != before
    assert_one_broker_cluster(lab)
    assert message_count(lab, stale, QUEUE) == 2 * MESSAGES
