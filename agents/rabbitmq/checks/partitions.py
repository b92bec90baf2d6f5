"""Stop a broker that serves clients apart from the majority, although ``pause_minority`` should prevent that.

A broker that was frozen for longer than ``net_ticktime`` sees its peers leave and return in the same instant, so it
does not pause. A broker that never saw its peers does not pause either, as after ``rabbitmqctl reset`` or
``force_boot``. Such a broker
accepts clients, and confirms messages that no other broker receives.
"""

from __future__ import annotations

from quorate.agents.rabbitmq.server.cluster_status import majority_without, members_of, partitioned_from, string_list
from quorate.agents.rabbitmq.server.ctl import Control, ControlError
from quorate.lib.rc import ERR_GENERIC, OcfError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.rabbitmq.server.broker import Broker
    from quorate.agents.rabbitmq.server.cluster_status import Status

# Seconds that RabbitMQ gets to pause by itself, or to finish connecting to a peer.
SETTLE_TIME = 3.0


def fail_if_separate(broker: Broker, status: Status | None = None) -> None:
    """Raise OcfError(ERR_GENERIC) if a majority of the peers serves clients and is not connected to this broker.

    Pacemaker then stops the broker. If its database does not list those peers, it is marked so that it does not boot
    beside them again. *status* is a current ``cluster_status``. Errors of the check itself are only logged.
    """
    try:
        majority, members = _separate_majority(broker, status)
    except OcfError as error:
        broker.log.info(f"monitor: cannot check for a second cluster: {error.reason}")
        return
    if not majority:
        return
    broker.state.minority.write()
    names = ", ".join(majority)
    if members:
        raise OcfError(ERR_GENERIC, f"This broker serves without a connection to the majority ({names}), and must stop")
    broker.data_directory().mark_separate()
    raise broker.needs_rebuild(f"This broker forms a second cluster beside {names}")


def _separate_majority(broker: Broker, status: Status | None) -> tuple[list[str], bool]:
    """Return the majority that serves without this broker (or []), and whether this broker lists it as members."""
    size = len(broker.peers())
    control = broker.control(broker.deadline().share(0.7))

    def majority_of(nodes: list[str]) -> list[str]:
        return nodes if 2 * len(nodes) > size else []

    def unconnected(status: Status) -> list[str]:
        running = string_list(status.get("running_nodes"))
        # A partition that Mnesia has noticed is left to fail_if_minority.
        if 2 * len(running) > size or partitioned_from(status, broker.name()):
            return []
        return majority_of([node for node in broker.serving_peers() if broker.name_of(node) not in running])

    if status is None and not majority_of(broker.serving_peers()):
        return [], False
    if not unconnected(status or control.mapping("cluster_status")):
        return [], False
    broker.host.clock.sleep(SETTLE_TIME)
    # Give the query that confirms the partition all of the remaining time, as fail_if_minority does.
    control = broker.control()
    status = control.mapping("cluster_status")
    majority = unconnected(status)
    if not majority or broker.is_paused():
        return [], False
    if any(broker.name_of(node) in members_of(status) for node in majority):
        return majority if effective_handling(control) == "pause_minority" else [], True
    # Check that the peers form one cluster. If they do not, this broker may be the one with the data.
    theirs = control.mapping("cluster_status", "--node", broker.name_of(majority[0]))
    return majority if majority_of(string_list(theirs.get("running_nodes"))) else [], False


def fail_if_minority(broker: Broker, status: Status) -> None:
    """Write the ``minority`` marker and raise OcfError(ERR_GENERIC) if a majority is running without this broker.

    The restart makes it rejoin. No broker fails while no side has a majority, because each may hold the only copy of
    some messages. Modes other than ``pause_minority`` leave recovery to RabbitMQ or the operator.
    """
    me = broker.name()
    if not partitioned_from(status, me):
        broker.state.minority.remove()
        return
    try:
        # The brokers on the other side of the partition may respond slowly, so leave time for the local checks.
        majority = ", ".join(_find_majority(broker.control(broker.deadline().share(0.5)), me, status))
        # A majority runs without this broker. Confirming that matters more than any other check, so the confirmation
        # gets all of the remaining time.
        control = broker.control()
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
