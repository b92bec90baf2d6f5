"""Repair of stuck mirror synchronisations, and Erlang code preloading."""

from __future__ import annotations

import json
import time
from types import SimpleNamespace
from typing import cast

import pytest

from quorate.agents.rabbitmq.parameters import PARAMETERS
from quorate.agents.rabbitmq.queues.policies import mirror_definition
from quorate.agents.rabbitmq.queues.queue_repair import unblock_queues
from quorate.agents.rabbitmq.server.broker import Broker
from quorate.agents.rabbitmq.server.ctl import Control
from quorate.lab.cluster import health
from quorate.lab.docker.lab import Lab
from quorate.lab.faults.process import Processes, SignalName
from quorate.lab.services import service
from quorate.lib.ocf.params import Params
from tests.support.lab.queues import channel, fill, message_count, mirrors
from tests.support.lab.release import needs_mirrors
from tests.support.waiting import until

pytestmark = pytest.mark.stage("incidents")

QUEUE = "waits-for-a-mirror"
LOOKUP_QUEUE = f'{{ok, Q}} = rabbit_amqqueue:lookup(rabbit_misc:r(<<"/">>, queue, <<"{QUEUE}">>))'


class LabControl:
    """rabbitmqctl on the first node."""

    def __init__(self, lab: Lab) -> None:
        self._lab = lab

    def text(self, *arguments: str) -> str:
        return self._lab.exec(self._lab.nodes[0], ["rabbitmqctl", "--quiet", *arguments], timeout=40).out


class RecordingLog:
    """Records warnings."""

    def __init__(self) -> None:
        self.warnings: list[str] = []

    def warning(self, text: str) -> None:
        self.warnings.append(text)


@needs_mirrors
def test_stuck_mirror_synchronisation_is_aborted(lab: Lab) -> None:
    """A suspended mirror simulates one behind a network partition."""
    node = lab.nodes[0]
    control = LabControl(lab)
    log = RecordingLog()
    broker = SimpleNamespace(log=log, params=Params(PARAMETERS, {}, lenient=True))
    fill(lab, node, QUEUE, 20)

    def set_policy(**definition: object) -> None:
        control.text(
            "set_policy", "--priority", "9", "--apply-to", "queues", QUEUE, f"^{QUEUE}$", json.dumps(definition)
        )

    try:
        set_policy(**{"ha-mode": "exactly", "ha-params": 1})
        set_policy(**{"ha-mode": "all", "ha-sync-mode": "manual"})
        control.text("eval", f"{LOOKUP_QUEUE}, [sys:suspend(Mirror) || Mirror <- amqqueue:get_slave_pids(Q)].")
        # Run in the background, because rabbitmqctl blocks as long as the queue does.
        lab.exec(node, ["sh", "-c", f"rabbitmqctl sync_queue {QUEUE} >/dev/null 2>&1 &"])
        time.sleep(5)
        unresponsive = ("list_unresponsive_queues", "--queue-timeout", "2", "name")
        assert QUEUE in control.text(*unresponsive)
        assert unblock_queues(cast(Broker, broker), cast(Control, control)) == 1
        assert "aborted 1 queue synchronisation" in log.warnings[0]
        assert QUEUE not in control.text(*unresponsive)
        assert message_count(lab, node, QUEUE) == 20
    finally:
        control.text("eval", f"{LOOKUP_QUEUE}, [catch sys:resume(Mirror) || Mirror <- amqqueue:get_slave_pids(Q)].")
        control.text("clear_policy", QUEUE)
        amqp = channel(lab, node)
        amqp.queue_delete(QUEUE)
        amqp.connection.close()


def test_broker_code_is_preloaded(lab: Lab) -> None:
    """RabbitMQ's ebin directories come first in the code path. A failure to arrange this would be silent."""
    first = LabControl(lab).text("eval", "hd(code:get_path()).")
    assert "/ebin" in first
    assert LabControl(lab).text("eval", 'os:getenv("ERL_AFLAGS").').strip() == "false"


@pytest.mark.stage("mirrors")
@needs_mirrors
def test_a_mirror_that_lacks_messages_is_not_promoted(lab: Lab) -> None:
    """The leader's broker dies while both mirrors are empty. The queue must wait for that broker."""
    leader, survivor, _ = lab.nodes
    control = LabControl(lab)
    fill(lab, leader, QUEUE, 20)

    def set_policy(definition: object) -> None:
        options = ("--priority", "9", "--apply-to", "queues")
        control.text("set_policy", *options, QUEUE, f"^{QUEUE}$", json.dumps(definition))

    try:
        set_policy({"ha-mode": "exactly", "ha-params": 1})
        set_policy(mirror_definition("all", 2, "manual"))
        until(lambda: mirrors(lab, leader, QUEUE) == (2, 0), 60)
        Processes("rabbitmq", service("rabbitmq").commands).send_signal(lab, leader, SignalName.KILL)
        until(lambda: bool(lab.health_problems()), 60)
        health.wait_serving(lab, 300)
        assert message_count(lab, survivor, QUEUE) == 20
    finally:
        control.text("clear_policy", QUEUE)
        control.text("delete_queue", QUEUE)
        lab.cleanup()
