"""RabbitMQ lets the hypervisors' account do a hypervisor's work, and keeps it away from the controllers' queues."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import closing

import pytest
from pika.adapters.blocking_connection import BlockingChannel
from pika.exceptions import ChannelClosedByBroker

from quorate.admin.workstation.nodeconfig.rabbitmq import hypervisor_login
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.lab.docker.lab import Lab
from tests.support.lab.queues import channel

pytestmark = pytest.mark.stage("core")

OWN_QUEUE = "compute.test-account"
FORBIDDEN: dict[str, Callable[[BlockingChannel], object]] = {
    "consume": lambda amqp: amqp.basic_get("conductor.test-account"),
    "delete a queue": lambda amqp: amqp.queue_delete("conductor.test-account"),
    "delete a fanout stream": lambda amqp: amqp.queue_delete("conductor_fanout", if_unused=True),
    "subscribe to a topic": lambda amqp: amqp.queue_bind(OWN_QUEUE, "nova", "conductor"),
    "subscribe to all topics": lambda amqp: amqp.queue_bind(OWN_QUEUE, "nova", "#"),
    "subscribe to a fanout": lambda amqp: amqp.queue_bind(OWN_QUEUE, "scheduler_fanout"),
}


@pytest.fixture
def hypervisor(lab: Lab) -> Iterator[BlockingChannel]:
    amqp = channel(lab, lab.nodes[0], login=hypervisor_login(Site(lab.topology), Secrets(lab.secrets.files)))
    with closing(amqp.connection):
        amqp.queue_declare(OWN_QUEUE, exclusive=True)
        yield amqp


def test_a_hypervisor_can_declare_the_exchange_for_its_reports_to_the_schedulers(hypervisor: BlockingChannel) -> None:
    hypervisor.confirm_delivery()
    hypervisor.exchange_declare("scheduler_fanout", "fanout", auto_delete=True)
    hypervisor.basic_publish("scheduler_fanout", "", b"{}")
    assert hypervisor.is_open
    hypervisor.exchange_delete("scheduler_fanout", if_unused=True)


@pytest.mark.parametrize("action", FORBIDDEN)
def test_a_hypervisor_is_refused(hypervisor: BlockingChannel, action: str) -> None:
    with pytest.raises(ChannelClosedByBroker, match="ACCESS_REFUSED"):
        FORBIDDEN[action](hypervisor)
