"""A RabbitMQ cluster as rabbitmqctl describes it."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any

from quorate.lib.system.host import Result
from tests.support.remote import Call, FakeRemote

NODES = ("rabbit@n1", "rabbit@n2", "rabbit@n3")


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


class Brokers(FakeRemote):
    """Three healthy brokers with the vhost /.

    *responses* override the output of a rabbitmqctl command or of another program, by its name. Each is a Result, a
    value to print as JSON, or a function of the arguments that returns one of these.
    """

    def __init__(self, **responses: Any) -> None:
        super().__init__(default=self._respond)
        self.responses = {"cluster_status": status(), "list_vhosts": [{"name": "/"}], **responses}

    def _respond(self, call: Call) -> Result:
        argv = call.argv
        name = argv[argv.index("--timeout") + 2] if argv[0] == "rabbitmqctl" else argv[0]
        response = self.responses.get(name, [])
        if callable(response):
            response = response(argv)
        return response if isinstance(response, Result) else Result(0, json.dumps(response), "")

    def calls_to(self, command: str) -> list[list[str]]:
        """Return the arguments of each call of a rabbitmqctl *command*, beginning with its name."""
        return [list(call.argv[call.argv.index(command) :]) for call in self.calls if command in call.argv]
