"""Find a broker that runs without one of its own processes.

A short lack of file descriptors can crash such a process so often that RabbitMQ gives it up. The broker then still
delivers messages through the other brokers' queues, but may be unable to host a queue or to raise an alarm.
"""

from __future__ import annotations

import re

from quorate.agents.rabbitmq.checks import erl_call
from quorate.agents.rabbitmq.server import erlang
from quorate.agents.rabbitmq.server.broker import Broker
from quorate.lib.rc import OcfError


def describe(broker: Broker, caller: str) -> str:
    """Name the processes that *broker* has lost, which only its restart brings back. Return "" if none is known."""
    try:
        output = erl_call.evaluate(broker, erlang.call("find_lost_processes"), caller=f"quorate-lost-{caller}")
    except (OcfError, OSError):
        return ""
    lost = re.search(r"answer=([\w,]+);", output)
    return f"RabbitMQ no longer restarts its crashed processes: {lost[1].replace(',', ', ')}" if lost else ""
