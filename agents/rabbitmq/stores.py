"""Ask a serving broker whether its message stores run. It opens its listeners even if they cannot read their files."""

from __future__ import annotations

from quorate.agents.rabbitmq.ctl import EX_UNAVAILABLE

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.rabbitmq.broker import Broker


def are_quorum_queues_down(broker: Broker) -> bool:
    """Return whether the Raft system of all quorum queues has ended. False without ``inject_code``.

    Raises ControlError.
    """
    script = "whereis(ra_server_sup_sup) =:= undefined."
    return broker.params.flag("inject_code") and broker.control().text("eval", script).strip() == "true"


def is_vhost_down(broker: Broker) -> bool:
    """Return whether the broker reports a virtual host as down. It then refuses that host's clients."""
    result = broker.control().run("rabbitmq-diagnostics", "check_virtual_hosts", "--formatter", "json")
    return result.rc == EX_UNAVAILABLE and "down_vhosts" in result.out + result.err
