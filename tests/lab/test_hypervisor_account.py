"""RabbitMQ lets the hypervisors' account do a hypervisor's work, and keeps it away from the controllers' queues."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager

import pytest
from pika import spec
from pika.adapters.blocking_connection import BlockingChannel
from pika.exceptions import ChannelClosedByBroker

from quorate.admin.workstation.nodeconfig.rabbitmq import hypervisor_login
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.lab.docker.lab import Lab
from tests.support.lab.queues import channel

pytestmark = pytest.mark.stage("core")

OWN_QUEUE = "compute.test-account"
# The default lab has no Neutron.
SHARED_EXCHANGE = "neutron"
FORBIDDEN: dict[str, Callable[[BlockingChannel], object]] = {
    "consume": lambda amqp: amqp.basic_get("conductor.test-account"),
    "delete a queue": lambda amqp: amqp.queue_delete("conductor.test-account"),
    "delete a fanout stream": lambda amqp: amqp.queue_delete("conductor_fanout", if_unused=True),
    "subscribe to a topic": lambda amqp: amqp.queue_bind(OWN_QUEUE, SHARED_EXCHANGE, "q-plugin"),
    "subscribe to all topics": lambda amqp: amqp.queue_bind(OWN_QUEUE, SHARED_EXCHANGE, "#"),
    "subscribe to a fanout": lambda amqp: amqp.queue_bind(OWN_QUEUE, "scheduler_fanout"),
}


@contextmanager
def hypervisor(lab: Lab) -> Iterator[BlockingChannel]:
    amqp = channel(lab, lab.nodes[0], login=hypervisor_login(Site(lab.topology), Secrets(lab.secrets.files)))
    with closing(amqp.connection):
        amqp.queue_declare(OWN_QUEUE, exclusive=True)
        yield amqp


def reply_code(lab: Lab, action: Callable[[BlockingChannel], object]) -> int:
    with hypervisor(lab) as amqp:
        try:
            action(amqp)
        except ChannelClosedByBroker as error:
            return error.reply_code
    return spec.REPLY_SUCCESS


def test_a_hypervisor_can_send_to_the_controllers_but_not_take_their_messages(lab: Lab) -> None:
    exchanges = {SHARED_EXCHANGE: "topic", "scheduler_fanout": "fanout"}
    with hypervisor(lab) as amqp:
        amqp.confirm_delivery()
        for name, kind in exchanges.items():
            amqp.exchange_declare(name, kind)
            amqp.basic_publish(name, "q-plugin", b"{}")
        amqp.queue_bind(OWN_QUEUE, SHARED_EXCHANGE, OWN_QUEUE)
    try:
        replies = {name: reply_code(lab, action) for name, action in FORBIDDEN.items()}
    finally:
        with hypervisor(lab) as amqp:
            for name in exchanges:
                amqp.exchange_delete(name)
    assert replies == dict.fromkeys(FORBIDDEN, spec.ACCESS_REFUSED)
