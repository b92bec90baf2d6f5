"""A started fake RabbitMQ node with a broker that answers the readiness check."""

from __future__ import annotations

from quorate.agents.rabbitmq.agent import RabbitMQ
from quorate.lib.ocf.params import Params
from quorate.lib.ocf.readiness import ACTION
from tests.support.calling import context
from tests.support.fake_amqp import FakeAmqpBroker
from tests.support.fake_host import FakeCluster
from tests.support.rabbit_connections import BROKERS, LOGIN
from tests.support.rabbit_node import PEERS, started


class Site:
    def __init__(self) -> None:
        self.node = started(FakeCluster(("n1", "n2", "n3")))
        self.node.running = BROKERS
        self.node.host.files.put(LOGIN, "username = probe\npassword = sesame\n", 0o600)
        self.broker = FakeAmqpBroker(self.node.host)

    def agent(self, action: str = ACTION, credentials_file: str = LOGIN) -> RabbitMQ:
        params = Params(RabbitMQ.parameters, {**PEERS, "credentials_file": credentials_file})
        return RabbitMQ(context(self.node.host, action, instance="rabbitmq"), params)

    def monitor(self) -> tuple[int, str]:
        return self.node.act("monitor", depth=10, recurring=True, credentials_file=LOGIN)
