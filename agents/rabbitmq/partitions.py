"""Recover from a split brain that ``pause_minority`` has missed.

A broker that was frozen for longer than ``net_ticktime`` sees its peers leave and return in the same instant, so it
does not pause. It stays partitioned, accepts clients, and confirms messages that no other broker receives.
"""

from __future__ import annotations

from quorate.agents.rabbitmq.cluster_status import majority_without, partitioned_from
from quorate.agents.rabbitmq.ctl import Control, ControlError
from quorate.lib.rc import ERR_GENERIC, OcfError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.rabbitmq.broker import Broker
    from quorate.agents.rabbitmq.cluster_status import Status


def fail_if_minority(broker: Broker, status: Status) -> None:
    """Write the ``minority`` marker and raise OcfError(ERR_GENERIC) if a majority is running without this broker.

    The restart makes it rejoin. No broker fails while no side has a majority, because each may hold the only copy of
    some messages. Modes other than ``pause_minority`` leave recovery to RabbitMQ or the operator.
    """
    me = broker.name()
    if not partitioned_from(status, me):
        broker.state.minority.remove()
        return
    # The other side may respond slowly. Leave time for the local checks.
    control = broker.control(broker.deadline().share(0.5))
    try:
        majority = ", ".join(_find_majority(control, me, status))
        if not majority or effective_handling(control) != "pause_minority":
            return
        if not partitioned_from(control.mapping("cluster_status"), me):
            # The broker has rejoined in the meantime.
            return
    except ControlError as error:
        broker.log.info(f"monitor: cannot determine which side of the partition has the majority: {error.reason}")
        return
    broker.state.minority.write()
    raise OcfError(
        ERR_GENERIC, f"Network partition: this broker is in the minority and must restart (majority: {majority})"
    )


def _find_majority(control: Control, me: str, status: Status) -> list[str]:
    """Query the other side until a broker reports a majority. Raises ControlError if none does and a query failed."""
    last_error = None
    for other in partitioned_from(status, me):
        try:
            if majority := majority_without(me, status, control.mapping("cluster_status", "--node", other)):
                return majority
        except ControlError as error:
            last_error = error
    if last_error:
        raise last_error
    return []


def effective_handling(control: Control) -> object:
    """Return the broker's ``cluster_partition_handling``. Its configuration files override the agent's parameter."""
    rabbit = control.mapping("environment").get("rabbit")
    return rabbit.get("cluster_partition_handling") if isinstance(rabbit, dict) else None
