"""A real broker under the agent's default parameters, with notifications that nothing consumes."""

from __future__ import annotations

import json
import shlex

import pytest

from quorate.lib.rc import SUCCESS
from tests.support.lab.pair import COOKIE, SMALL_VM
from tests.support.lab.release import needs_mirrors
from tests.support.lab.sandbox import Sandbox

pytestmark = [pytest.mark.stage("mirrors"), pytest.mark.timeout(600)]

QUEUE = "notifications.info"
# Version 0.4.0 kept only the newest 100,000 messages.
MESSAGES = 100_100
# The queue confirms the last message only after it has stored all earlier ones.
PUBLISH_AND_READ_OLDEST = f"""
import pika
channel = pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", heartbeat=0)).channel()
channel.queue_declare("{QUEUE}", durable=True)
for number in range({MESSAGES}):
    if number == {MESSAGES} - 1:
        channel.confirm_delivery()
    channel.basic_publish("", "{QUEUE}", str(number), pika.BasicProperties(delivery_mode=2))
delivery, _, body = channel.basic_get("{QUEUE}", auto_ack=True)
print("oldest", body.decode(), "of", delivery.message_count + 1)
"""


@needs_mirrors
def test_a_backlog_stays_on_disk_and_loses_no_message(sandbox: Sandbox) -> None:
    sandbox.sh(f"{COOKIE}; echo '{SMALL_VM}' >> /etc/rabbitmq/rabbitmq-env.conf")
    started = sandbox.agent("rabbitmq", "start", timeout=300)
    assert started.rc == SUCCESS, started.output
    assert sandbox.sh(f"timeout 200 python3 -c {shlex.quote(PUBLISH_AND_READ_OLDEST)}") == f"oldest 0 of {MESSAGES}"
    rows = json.loads(sandbox.sh("rabbitmqctl --quiet list_queues name messages_ram --formatter json 2> /dev/null"))
    (in_memory,) = (row["messages_ram"] for row in rows if row["name"] == QUEUE)
    assert in_memory < MESSAGES / 10
