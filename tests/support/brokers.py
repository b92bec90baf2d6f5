"""Literal RabbitMQ clusters, as values and as what rabbitmqctl prints about them."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from quorate.lib.admin.rabbitmq.state import Binding, Broker, Exchange, Members, Permission, Policy, Queue
from quorate.lib.system.host import Result

NODES = ("rabbit@n1", "rabbit@n2", "rabbit@n3")
FLAGS = {"quorum_queue": "enabled", "stream_queue": "enabled"}
MIRROR = Policy("/", "quorate-mirror", "^(?!amq).*", "queues", {"ha-mode": "all", "ha-sync-mode": "automatic"})
MEMBERS = Members(NODES, NODES, dict.fromkeys(NODES, "3.10.8"), flags=FLAGS)


def queue(name: str, vhost: str = "/", **more: Any) -> Queue:
    return Queue(vhost, name, **{"policy": MIRROR.name, "consumers": 1, **more})


CLASSIC = Broker(
    MEMBERS,
    vhosts=("/",),
    users=("openstack",),
    queues=(
        queue("compute"),
        queue("compute.h1"),
        queue("compute_fanout_6ac1", policy=""),
        queue("compute_fanout_77b2", policy=""),
        queue("conductor"),
        queue("reply_0f3e", policy=""),
    ),
    exchanges=(Exchange("/", "compute_fanout", "fanout"), Exchange("/", "nova")),
    bindings=(Binding("/", "nova", "conductor", "conductor"),),
    policies=(MIRROR,),
    permissions=(Permission("/", "openstack"),),
    clients={("/", "openstack"): 12},
)
"""A nova of RabbitMQ 3.10 with mirrored topic queues: two nova-compute, so to say."""


def with_queue(*queues: Queue, **more: Any) -> Broker:
    return replace(CLASSIC, queues=(*CLASSIC.queues, *queues), **more)


def with_members(**more: Any) -> Broker:
    return replace(CLASSIC, members=replace(MEMBERS, **more))


def status(nodes: Sequence[str] = NODES, running: Sequence[str] = NODES, **more: Any) -> dict[str, Any]:
    return {
        "alarms": [],
        "cluster_name": "rabbit@n1",
        "disk_nodes": list(nodes),
        "partitions": {},
        "ram_nodes": [],
        "running_nodes": list(running),
        "versions": {name: {"erlang_version": "25", "rabbitmq_version": "3.10.8"} for name in running},
        **more,
    }


class Ctl:
    """A rabbitmqctl that answers from *said*: by command, or by command and vhost. It keeps what it was asked."""

    def __init__(self, said: Mapping[str, Any]) -> None:
        self.responses = dict(said)
        self.calls: list[list[str]] = []

    def __call__(self, argv: Sequence[str], timeout: float) -> Result:
        assert timeout > 0
        self.calls.append(list(argv))
        if argv[0] != "rabbitmqctl":
            answer = self.responses[argv[0]]
        else:
            words = [word for word in argv[1:] if word not in ("--quiet", "--formatter", "json")]
            rest = words[words.index("--timeout") + 2 :]
            vhost = rest[rest.index("--vhost") + 1] if "--vhost" in rest else ""
            answer = self.responses.get(f"{rest[0]} {vhost}", self.responses.get(rest[0], []))
        if callable(answer):
            answer = answer(argv)
        return answer if isinstance(answer, Result) else Result(0, json.dumps(answer), "")


def answering(**said: Any) -> Ctl:
    """A whole cluster of three with the vhost /, changed by *said* (names of commands)."""
    known: dict[str, Any] = {
        "cluster_status": status(),
        "list_feature_flags": [{"name": name, "state": state} for name, state in FLAGS.items()],
        "list_vhosts": [{"name": "/"}],
        "list_users": [{"user": "openstack", "tags": []}],
    }
    return Ctl(known | said)
