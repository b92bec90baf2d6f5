"""A broker that fails with many clients stays stopped while they move."""

from __future__ import annotations

from typing import NoReturn

import pytest

from quorate.agents.rabbitmq.client_wait import RECHECK_INTERVAL
from quorate.lib.rc import SUCCESS
from quorate.lib.system.host import Result
from quorate.lib.system.listeners import Connection
from tests.support.fake_host import AMQP_START, FakeCluster
from tests.support.rabbit_connections import CLIENT
from tests.support.rabbit_node import RabbitNode, publish_states, started


def stopped_with(connections: int, *, crashes: bool = True) -> RabbitNode:
    cluster = FakeCluster(("n1", "n2", "n3"))
    node = started(cluster)
    node.put_database()
    node.running = node.peer_members = node.members
    node.host.commands["cibadmin"] = Result(0, "", "")
    publish_states(cluster, n2="run", n3="run")
    for address in ("10.0.0.2", "10.0.0.3"):
        node.host.serve((address, 5672), AMQP_START)
    node.host.established = [CLIENT, Connection(CLIENT.remote, CLIENT.local)] * connections
    node.act("monitor", depth=10)
    if crashes:
        node.host.kill(int(node.host.files.read("/run/quorate/rabbitmq.pid").split()[0]), 9)
    assert node.act("stop") == (SUCCESS, "")
    node.host.sockets.pop(("127.0.0.1", 5672), None)
    return node


def deferred_starts(node: RabbitNode, pause: float = RECHECK_INTERVAL, **params: str) -> int:
    """Retry as Pacemaker does, until the broker runs."""
    for count in range(30):
        rc, reason = node.act("start", depth=0, timeout=60, probe=False, recurring=False, **params)
        if rc == SUCCESS:
            return count
        assert reason.startswith("Waiting for")
        node.act("stop")
        node.host.clock.sleep(pause)
    pytest.fail("The broker never starts")


@pytest.mark.parametrize(
    ("connections", "limit", "expected"), [(399, "60", 0), (650, "60", 6), (650, "12", 2), (650, "0", 0)]
)
def test_length_of_the_wait(connections: int, limit: str, expected: int) -> None:
    assert deferred_starts(stopped_with(connections), client_wait=limit) == expected


def test_first_start_returns_at_once_and_delays_the_next() -> None:
    node = stopped_with(650)
    began = node.host.clock.monotonic()
    assert "650 client connections" in node.act("start")[1]
    assert node.host.clock.monotonic() - began < 1
    assert ["cibadmin", "--modify"] in [argv[:2] for argv in node.host.ran]


def test_planned_restart_does_not_wait() -> None:
    assert deferred_starts(stopped_with(650, crashes=False)) == 0


def test_wait_ends_when_a_second_broker_fails() -> None:
    node = stopped_with(650)
    assert node.act("start")[0] != SUCCESS
    del node.host.sockets["10.0.0.3", 5672]
    assert deferred_starts(node) == 0


def test_wait_continues_while_the_clients_fill_the_backlog_of_the_other_brokers() -> None:
    def drop_the_syn() -> NoReturn:
        raise TimeoutError

    node = stopped_with(650)
    for address in ("10.0.0.2", "10.0.0.3"):
        node.host.sockets[address, 5672] = drop_the_syn
        node.host.serve((address, 25672))
    assert node.act("start")[1].startswith("Waiting for 650 client connections")


def test_immediate_retries_with_a_wrong_clock_do_not_reach_the_migration_threshold() -> None:
    assert deferred_starts(stopped_with(650), pause=0) == 7
