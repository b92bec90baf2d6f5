"""Create and inspect RabbitMQ queues in the lab."""

from __future__ import annotations

import json
import time
from collections.abc import Sequence

import pika
from pika.adapters.blocking_connection import BlockingChannel

from quorate.admin.workstation.nodeconfig.rabbitmq import AMQP_USER
from quorate.lab.docker.lab import Lab
from quorate.lab.services import client_port, tls_context
from quorate.lab.workloads.amqp import PORT
from tests.support.lab.release import REPLICATED_TYPE


def channel(lab: Lab, node: str, heartbeat: int = 10, login: tuple[str, str] | None = None) -> BlockingChannel:
    """Open a channel with short timeouts. It must not stay idle for more than *heartbeat* seconds, unless that is 0."""
    parameters = pika.ConnectionParameters(
        lab.address(node),
        port=client_port(PORT, lab.ca_file),
        ssl_options=pika.SSLOptions(tls_context(lab.ca_file), lab.address(node)) if lab.ca_file else None,
        credentials=pika.PlainCredentials(*login or (AMQP_USER, lab.secrets.amqp_password)),
        socket_timeout=5,
        stack_timeout=10,
        heartbeat=heartbeat,
        blocked_connection_timeout=20,
    )
    return pika.BlockingConnection(parameters).channel()


def fill(lab: Lab, node: str, queue: str, count: int, kind: str = REPLICATED_TYPE) -> None:
    """Recreate *queue* through *node*, and publish *count* confirmed persistent messages."""
    amqp = channel(lab, node)
    amqp.queue_delete(queue)
    amqp.connection.close()
    if kind == "quorum":
        await_deleted_members(lab, node, queue)
    amqp = channel(lab, node)
    amqp.queue_declare(queue, durable=True, arguments={"x-queue-type": kind})
    amqp.connection.close()
    publish(lab, node, queue, count)


def await_deleted_members(lab: Lab, node: str, queue: str) -> None:
    """Wait until no broker that *node* reaches runs a member of the deleted quorum *queue*.

    queue.delete returns once the leader has ended. If a follower still runs when the name is declared again, the new
    member on its node fails with ``already_started``, and RabbitMQ creates the queue without it.
    """
    running = f"[N || N <- [node() | nodes()], is_pid(rpc:call(N, erlang, whereis, ['%2F_{queue}'], 2000))]."
    deadline = time.monotonic() + 30
    while (nodes := lab.exec(node, ["rabbitmqctl", "-q", "eval", running]).out.strip()) != "[]":
        assert time.monotonic() < deadline, f"members of the deleted queue {queue} still run on {nodes}"


def publish(lab: Lab, node: str, queue: str, count: int) -> None:
    """Publish *count* confirmed persistent messages to *queue* through *node*."""
    amqp = channel(lab, node)
    amqp.confirm_delivery()
    for number in range(count):
        amqp.basic_publish("", queue, str(number).encode(), pika.BasicProperties(delivery_mode=2))
    amqp.connection.close()


def mirrors(lab: Lab, node: str, queue: str) -> tuple[int, int]:
    """Return (mirrors, synchronised mirrors) of the classic *queue*, as reported by *node*."""
    columns = ("slave_pids", "synchronised_slave_pids")
    out = lab.exec(node, ["rabbitmqctl", "-q", "list_queues", "name", *columns, "--formatter", "json"]).out
    (row,) = [row for row in json.loads(out) if row["name"] == queue]
    # rabbitmqctl prints an empty string instead of an empty list.
    return len(row["slave_pids"] or ()), len(row["synchronised_slave_pids"] or ())


def message_count(lab: Lab, node: str, queue: str) -> int:
    """Return the number of messages in *queue*, as seen by a client of *node*.

    Uses basic.get and requeues the message, because a quorum queue answers that from its Raft log. queue.declare
    returns a cached count, which is 0 just after a leader election.
    """
    amqp = channel(lab, node)
    delivery, _, _ = amqp.basic_get(queue)
    if delivery:
        amqp.basic_nack(delivery.delivery_tag)
    amqp.connection.close()
    return delivery.message_count + 1 if delivery else 0


def await_leader(lab: Lab, queue: str, nodes: Sequence[str], seconds: float) -> None:
    """Wait until the quorum *queue* has a leader on one of *nodes*. Until then, operations on it fail."""
    deadline = time.monotonic() + seconds
    leader = ""
    while leader not in [f"rabbit@{node}" for node in nodes]:
        assert time.monotonic() < deadline, f"{queue} is led by {leader or 'nobody'} after {seconds:.0f} s"
        time.sleep(0.5)
        listed = lab.exec(nodes[0], ["rabbitmqctl", "-q", "list_queues", "name", "leader", "--formatter", "json"]).out
        (leader,) = [row["leader"] for row in json.loads(listed) if row["name"] == queue]


def members(lab: Lab, node: str, queue: str) -> list[str]:
    """Return the nodes with an online member of the quorum *queue*, as reported by *node*."""
    out = lab.exec(node, ["rabbitmqctl", "-q", "list_queues", "name", "online", "--formatter", "json"]).out
    (online,) = [row["online"] for row in json.loads(out) if row["name"] == queue]
    return sorted(name.removeprefix("rabbit@") for name in online)


def assert_one_broker_cluster(lab: Lab) -> None:
    """Assert that all brokers form one cluster without partitions, and that no data directory was moved aside."""
    for node in lab.nodes:
        status = json.loads(lab.exec(node, ["rabbitmqctl", "-q", "cluster_status", "--formatter", "json"]).out)
        assert sorted(status["running_nodes"]) == [f"rabbit@{name}" for name in lab.nodes]
        assert not status["partitions"]
        assert "set-aside" not in lab.exec(node, ["ls", "/var/lib/rabbitmq/mnesia"]).out
