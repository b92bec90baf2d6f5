"""A broker that RabbitMQ leaves without one of its processes fails the sentinel's check and the deep monitor."""

from __future__ import annotations

import pytest

from quorate.agents.rabbitmq.agent import LOSS_INTERVAL
from quorate.lib.rc import ERR_GENERIC, SUCCESS
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.host import Result
from tests.support.rabbit_site import Site

LOST = Result(0, '{ok, "answer=rabbit_memory_monitor_sup,vm_memory_monitor_sup;"}', "")
REASON = "RabbitMQ no longer restarts its crashed processes: rabbit_memory_monitor_sup, vm_memory_monitor_sup"


def test_sentinel_asks_rarely_and_then_fails_each_check() -> None:
    site = Site()
    host, agent = site.node.host, site.agent("monitor")
    host.commands["erl_call"] = Result(0, '{ok, "answer=;"}', "")
    assert agent.sentinel_check(Deadline(host.clock, 5)) == ""
    host.commands["erl_call"] = LOST
    assert agent.sentinel_check(Deadline(host.clock, 5)) == ""
    host.clock.sleep(LOSS_INTERVAL)
    assert [agent.sentinel_check(Deadline(host.clock, 5)) for _ in range(3)] == [REASON] * 3


@pytest.mark.parametrize(
    ("answer", "expected"), [(LOST, (ERR_GENERIC, REASON)), (Result(1, "", "failed to connect"), (SUCCESS, ""))]
)
def test_deep_monitor_fails_only_for_a_known_loss(answer: Result, expected: tuple[int, str]) -> None:
    site = Site()
    site.node.host.commands["erl_call"] = answer
    assert site.monitor() == expected
