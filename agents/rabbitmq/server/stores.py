"""Ask a serving broker whether its message stores run.

The broker opens its listeners even if a store cannot read its files.
"""

from __future__ import annotations

import json

from quorate.agents.rabbitmq.server.broker import Broker
from quorate.agents.rabbitmq.server.cluster_status import string_list
from quorate.agents.rabbitmq.server.ctl import EX_UNAVAILABLE


def are_quorum_queues_down(broker: Broker) -> bool:
    """Return whether the Raft system of all quorum queues has ended. False without ``inject_code``.

    Raises ControlError.
    """
    script = "whereis(ra_server_sup_sup) =:= undefined."
    return broker.params.flag("inject_code") and broker.control().text("eval", script).strip() == "true"


def down_vhosts(broker: Broker) -> list[str]:
    """Return the virtual hosts that the broker reports as down.

    The broker refuses the clients of these virtual hosts. The result is empty if the broker does not answer.
    """
    result = broker.control().run("rabbitmq-diagnostics", "check_virtual_hosts", "--formatter", "json")
    # The tool prints its JSON on either stream, possibly after a line "Error:".
    _, separator, rest = (result.out + result.err).partition('"down_vhosts":')
    if result.rc != EX_UNAVAILABLE or not separator:
        return []
    try:
        return string_list(json.JSONDecoder().raw_decode(rest.lstrip())[0])
    except ValueError:
        return []


def restart_down_vhosts(broker: Broker) -> list[str]:
    """Restart the virtual hosts that RabbitMQ has given up on, and return a message for each."""
    messages = []
    for vhost in down_vhosts(broker):
        outcome = "is down on this broker"
        if broker.may_change(f"restart virtual host {vhost}"):
            result = broker.control().run("rabbitmqctl", "restart_vhost", f"--vhost={vhost}")
            failure = f"{outcome}, and its restart failed: {result.last_line()}"
            outcome = failure if result.rc else "was down on this broker, and has been restarted"
        messages.append(f"Virtual host {vhost} {outcome}")
    return messages
