"""`quorate rabbitmq migrate-plan` on the lab's brokers: it reads them whole, and changes nothing."""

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
    """A client with an empty classic queue, which is gone afterwards. It does nothing while the plan is made."""
    link = channel(lab, lab.nodes[0], heartbeat=0)
    link.queue_declare(QUEUE, durable=True, arguments={"x-expires": 120_000})
    try:
        yield
    finally:
        link.queue_delete(QUEUE)
        link.connection.close()


@pytest.mark.usefixtures("client")
def test_the_plan_of_the_lab(lab: Lab) -> None:
    done = CliRunner().invoke(
        quorate_command, ["rabbitmq", "migrate-plan", "--lab", lab.name, "--json"], standalone_mode=False
    )
    assert done.exception is None, done.exception
    said = json.loads(done.stdout)
    assert said["nodes"] == [f"rabbit@{name}" for name in lab.nodes]
    assert said["version"].count(".") == 2
    (vhost,) = [one for one in said["vhosts"] if one["name"] == "/"]
    assert vhost["clients"] > 0
    blocking = [one for one in said["findings"] if one["level"] == "block" and one["where"] == "cluster"]
    assert blocking == [], "a healthy lab has three members, no partition and no alarm"
    if said["version"].startswith("3."):
        assert vhost["mirrored"] > 0
        titles = [step["title"] for step in said["steps"]]
        assert titles[0] == "Back up the definitions"
        assert "Remove the mirroring policies" in titles
        commands = [line for step in said["steps"] for line in step["commands"]]
        assert "crm resource param rabbitmq set mirror none" in commands
        if vhost["quorum"]:
            # Left by a run that used them: the vhost holds what is moved already, and stays.
            assert f"rabbitmqctl delete_queue --vhost / {QUEUE}" in commands
        else:
            assert any(line.startswith("rabbitmqctl set_permissions --vhost / openstack") for line in commands)
