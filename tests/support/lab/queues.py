"""Queues on the lab's brokers, and the cluster that these form."""

from __future__ import annotations

import json
import time
from collections.abc import Sequence

import pika
from pika.adapters.blocking_connection import BlockingChannel

from quorate.lab.cluster.config import AMQP_USER
from quorate.lab.cluster.lab import Lab
from tests.support.lab.release import COPIED


def channel(lab: Lab, node: str, heartbeat: int = 10) -> BlockingChannel:
    """One that no broker can hold for long. With a *heartbeat* (s) it must be used more often than that; 0: never."""
    parameters = pika.ConnectionParameters(
        lab.address(node),
        credentials=pika.PlainCredentials(AMQP_USER, lab.secrets.amqp_password),
        socket_timeout=5,
        stack_timeout=10,
        heartbeat=heartbeat,
        blocked_connection_timeout=20,
    )
    return pika.BlockingConnection(parameters).channel()


def fill(lab: Lab, node: str, queue: str, count: int, kind: str = COPIED) -> None:
    """Make *queue* anew at *node*, with *count* persistent messages that the brokers have confirmed."""
    link = channel(lab, node)
    link.queue_delete(queue)
    link.queue_declare(queue, durable=True, arguments={"x-queue-type": kind})
    link.connection.close()
    add(lab, node, queue, count)


def add(lab: Lab, node: str, queue: str, count: int) -> None:
    """*count* more persistent messages for *queue*, which the brokers have confirmed to *node*."""
    link = channel(lab, node)
    link.confirm_delivery()
    for number in range(count):
        link.basic_publish("", queue, str(number).encode(), pika.BasicProperties(delivery_mode=2))
    link.connection.close()


def mirrors(lab: Lab, node: str, queue: str) -> tuple[int, int]:
    """How many mirrors the classic *queue* has, and how many of them have its messages, as *node* tells it."""
    columns = ("slave_pids", "synchronised_slave_pids")
    out = lab.exec(node, ["rabbitmqctl", "-q", "list_queues", "name", *columns, "--formatter", "json"]).out
    (row,) = [row for row in json.loads(out) if row["name"] == queue]
    # Of none, the list is an empty text.
    return len(row[columns[0]] or ()), len(row[columns[1]] or ())


def left(lab: Lab, node: str, queue: str) -> int:
    """How many messages *queue* has for a client at *node*.

    Asked by taking one and giving it back: the leader of a quorum queue answers that from the log that its members
    agree on, while a declaration tells what it happened to know, which is nothing just after it was elected.
    """
    link = channel(lab, node)
    taken, _, _ = link.basic_get(queue)
    if taken:
        link.basic_nack(taken.delivery_tag)
    link.connection.close()
    return taken.message_count + 1 if taken else 0


def await_leader(lab: Lab, queue: str, nodes: Sequence[str], seconds: float) -> None:
    """Wait until the members of a quorum *queue* have elected one on *nodes*; until then it answers with an error."""
    until = time.monotonic() + seconds
    leader = ""
    while leader not in [f"rabbit@{node}" for node in nodes]:
        assert time.monotonic() < until, f"{queue} is led by {leader or 'nobody'} after {seconds:.0f} s"
        time.sleep(0.5)
        listed = lab.exec(nodes[0], ["rabbitmqctl", "-q", "list_queues", "name", "leader", "--formatter", "json"]).out
        (leader,) = [row["leader"] for row in json.loads(listed) if row["name"] == queue]


def members(lab: Lab, node: str, queue: str) -> list[str]:
    """The nodes whose members of the quorum *queue* are up, as *node* tells it."""
    out = lab.exec(node, ["rabbitmqctl", "-q", "list_queues", "name", "online", "--formatter", "json"]).out
    (online,) = [row["online"] for row in json.loads(out) if row["name"] == queue]
    return sorted(name.removeprefix("rabbit@") for name in online)


def one_broker_cluster(lab: Lab) -> None:
    """All brokers say that all run, in one cluster, and nothing was set aside."""
    for node in lab.nodes:
        status = json.loads(lab.exec(node, ["rabbitmqctl", "-q", "cluster_status", "--formatter", "json"]).out)
        assert sorted(status["running_nodes"]) == [f"rabbit@{name}" for name in lab.nodes]
        assert not status["partitions"]
        assert "set-aside" not in lab.exec(node, ["ls", "/var/lib/rabbitmq/mnesia"]).out
