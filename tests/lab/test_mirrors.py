"""Mirrored queues that RabbitMQ leaves waiting for a mirror, and the code that a broker gets at once."""

from __future__ import annotations

import json
import time
from typing import cast

from quorate.agents.rabbitmq.ctl import Control
from quorate.agents.rabbitmq.queue_repair import unblock_queues
from quorate.lab.cluster.lab import Lab
from quorate.lib.ocf.log import Log
from tests.support.lab.queues import channel, fill, left
from tests.support.lab.release import needs_mirrors

QUEUE = "waits-for-a-mirror"
ITS_MIRRORS = f'{{ok, Q}} = rabbit_amqqueue:lookup(rabbit_misc:r(<<"/">>, queue, <<"{QUEUE}">>))'


class Tool:
    """rabbitmqctl on the first node."""

    def __init__(self, lab: Lab) -> None:
        self._lab = lab

    def text(self, *words: str) -> str:
        return self._lab.exec(self._lab.nodes[0], ["rabbitmqctl", "--quiet", *words], timeout=40).out


class Lines:
    """A log that keeps what it is told."""

    def __init__(self) -> None:
        self.warnings: list[str] = []

    def warning(self, text: str) -> None:
        self.warnings.append(text)


@needs_mirrors
def test_a_queue_that_waits_for_a_mirror_for_ever_is_freed(lab: Lab) -> None:
    """A mirror that answers nobody stands for one behind a partition."""
    node, tool, log = lab.nodes[0], Tool(lab), Lines()
    fill(lab, node, QUEUE, 20)

    def mirrored(**definition: object) -> None:
        tool.text("set_policy", "--priority", "9", "--apply-to", "queues", QUEUE, f"^{QUEUE}$", json.dumps(definition))

    try:
        mirrored(**{"ha-mode": "exactly", "ha-params": 1})
        mirrored(**{"ha-mode": "all", "ha-sync-mode": "manual"})
        tool.text("eval", f"{ITS_MIRRORS}, [sys:suspend(Mirror) || Mirror <- amqqueue:get_slave_pids(Q)].")
        # The tool waits as long as the queue does.
        lab.exec(node, ["sh", "-c", f"rabbitmqctl sync_queue {QUEUE} >/dev/null 2>&1 &"])
        time.sleep(5)
        unresponsive = ("list_unresponsive_queues", "--queue-timeout", "2", "name")
        assert QUEUE in tool.text(*unresponsive)
        assert unblock_queues(cast(Log, log), cast(Control, tool)) == 1
        assert "aborted 1 queue synchronisation" in log.warnings[0]
        assert QUEUE not in tool.text(*unresponsive)
        assert left(lab, node, QUEUE) == 20
    finally:
        tool.text("eval", f"{ITS_MIRRORS}, [catch sys:resume(Mirror) || Mirror <- amqqueue:get_slave_pids(Q)].")
        tool.text("clear_policy", QUEUE)
        link = channel(lab, node)
        link.queue_delete(QUEUE)
        link.connection.close()


def test_a_broker_has_its_code_at_once(lab: Lab) -> None:
    """The folders of RabbitMQ's applications come first where Erlang looks; it would not say that this has failed."""
    first = Tool(lab).text("eval", "hd(code:get_path()).")
    assert "/ebin" in first
    assert Tool(lab).text("eval", 'os:getenv("ERL_AFLAGS").').strip() == "false"
