"""``quorate rabbitmq migrate-plan`` against the lab's brokers."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest
from click.testing import CliRunner

from quorate.cli.main import quorate_command
from quorate.lab.cluster.lab import Lab
from tests.support.lab.queues import channel

QUEUE = "migrate-plan-conductor"


@pytest.fixture
def client(lab: Lab) -> Iterator[None]:
    """An idle client with a temporary, empty classic queue."""
    amqp = channel(lab, lab.nodes[0], heartbeat=0)
    amqp.queue_declare(QUEUE, durable=True, arguments={"x-expires": 120_000})
    try:
        yield
    finally:
        amqp.queue_delete(QUEUE)
        amqp.connection.close()


@pytest.mark.usefixtures("client")
def test_plan_describes_the_running_cluster(lab: Lab) -> None:
    done = CliRunner().invoke(
        quorate_command, ["rabbitmq", "migrate-plan", "--lab", lab.name, "--json"], standalone_mode=False
    )
    assert done.exception is None, done.exception
    plan = json.loads(done.stdout)
    assert plan["nodes"] == [f"rabbit@{name}" for name in lab.nodes]
    assert plan["version"].count(".") == 2
    (vhost,) = [item for item in plan["vhosts"] if item["name"] == "/"]
    assert vhost["clients"] > 0
    blocking = [item for item in plan["findings"] if item["level"] == "block" and item["where"] == "cluster"]
    assert blocking == [], "a healthy lab has three members, no partition and no alarm"
    if plan["version"].startswith("3."):
        assert vhost["mirrored"] > 0
        titles = [step["title"] for step in plan["steps"]]
        assert titles[0] == "Back up the definitions"
        assert "Remove the mirroring policies" in titles
        commands = [line for step in plan["steps"] for line in step["commands"]]
        assert "crm resource param rabbitmq set mirror none" in commands
        if vhost["quorum"]:
            # An earlier test left quorum queues, so the plan keeps the vhost and deletes single queues.
            assert f"rabbitmqctl delete_queue --vhost / {QUEUE}" in commands
        else:
            assert any(line.startswith("rabbitmqctl set_permissions --vhost / openstack") for line in commands)
