"""The check that OpenStack's queues survive the loss of a broker."""

from __future__ import annotations

from collections.abc import Iterator

from quorate.admin.node.doctor.model import Check, Finding, Severity
from quorate.admin.node.doctor.node import Node
from quorate.agents.rabbitmq.agent import RabbitMQ
from quorate.agents.rabbitmq.queues.queue_check import unreplicated_queues
from quorate.lib.rc import OcfError

FIX = "replicate them, or they fail with a single broker: see 'Replicate queues' in the RabbitMQ guide"


def _inspect(node: Node) -> Iterator[Finding]:
    for service in node.services("rabbitmq"):
        agent = service.agent
        if not (service.is_ours and isinstance(agent, RabbitMQ)):
            continue
        agent.deadline = node.deadline()
        try:
            status = agent.broker.control().mapping("cluster_status") if agent.processes.main() else {}
        except OcfError:
            # A broker that does not serve has no queues to check, and `quorate status` reports it.
            continue
        if problem := unreplicated_queues(agent.broker, status, node.deadline()):
            yield Finding(service.resource.id, problem, FIX, Severity.WARNING)


QUEUES = Check("queues", _inspect)
