"""Sample RabbitMQ clusters, as snapshots and as rabbitmqctl output."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from quorate.admin.rabbitmq.state import Binding, Broker, Exchange, Members, Permission, Policy, Queue
from quorate.lib.system.host import Result

NODES = ("rabbit@n1", "rabbit@n2", "rabbit@n3")
FLAGS = {"quorum_queue": "enabled", "stream_queue": "enabled"}
MIRROR = Policy("/", "quorate-mirror", "^(?!amq).*", "queues", {"ha-mode": "all", "ha-sync-mode": "automatic"})
MEMBERS = Members(NODES, NODES, dict.fromkeys(NODES, "3.10.8"), flags=FLAGS)


def queue(name: str, vhost: str = "/", **overrides: Any) -> Queue:
    return Queue(vhost, name, **{"policy": MIRROR.name, "consumers": 1, **overrides})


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
"""Nova with two nova-compute processes, on RabbitMQ 3.10 with mirrored topic queues."""


def with_queue(*queues: Queue, **overrides: Any) -> Broker:
    return replace(CLASSIC, queues=(*CLASSIC.queues, *queues), **overrides)


def with_members(**overrides: Any) -> Broker:
    return replace(CLASSIC, members=replace(MEMBERS, **overrides))


def status(nodes: Sequence[str] = NODES, running: Sequence[str] = NODES, **overrides: Any) -> dict[str, Any]:
    return {
        "alarms": [],
        "cluster_name": "rabbit@n1",
        "disk_nodes": list(nodes),
        "partitions": {},
        "ram_nodes": [],
        "running_nodes": list(running),
        "versions": {name: {"erlang_version": "25", "rabbitmq_version": "3.10.8"} for name in running},
        **overrides,
    }


class Ctl:
    """A fake command runner that records its calls. *responses* are keyed by "COMMAND" or "COMMAND VHOST"."""

    def __init__(self, responses: Mapping[str, Any]) -> None:
        self.responses = dict(responses)
        self.calls: list[list[str]] = []

    def __call__(self, argv: Sequence[str], timeout: float) -> Result:
        assert timeout > 0
        self.calls.append(list(argv))
        if argv[0] != "rabbitmqctl":
            response = self.responses[argv[0]]
        else:
            args = [arg for arg in argv[1:] if arg not in ("--quiet", "--formatter", "json")]
            rest = args[args.index("--timeout") + 2 :]
            vhost = rest[rest.index("--vhost") + 1] if "--vhost" in rest else ""
            response = self.responses.get(f"{rest[0]} {vhost}", self.responses.get(rest[0], []))
        if callable(response):
            response = response(argv)
        return response if isinstance(response, Result) else Result(0, json.dumps(response), "")


def answering(**responses: Any) -> Ctl:
    """Return a runner for a healthy three-node cluster with vhost /. *responses* override individual commands."""
    defaults: dict[str, Any] = {
        "cluster_status": status(),
        "list_feature_flags": [{"name": name, "state": state} for name, state in FLAGS.items()],
        "list_vhosts": [{"name": "/"}],
        "list_users": [{"user": "openstack", "tags": []}],
    }
    return Ctl(defaults | responses)
