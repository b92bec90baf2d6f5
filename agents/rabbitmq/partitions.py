"""A broker that was divided from the others, and goes on beside them: it yields to the majority.

RabbitMQ pauses a broker that does not see most of its cluster, and lets it go on as one of them when they are back. But
one that stood still for longer than the others wait finds them gone and back in the same instant. It does not pause: it
stays alone with its own tables, for good, lets clients in, and confirms messages that no other broker hears of.
"""

from __future__ import annotations

from quorate.agents.rabbitmq import cluster_status as health
from quorate.agents.rabbitmq.ctl import ControlError
from quorate.lib.rc import ERR_GENERIC, OcfError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate.agents.rabbitmq.agent import RabbitMQ
    from quorate.agents.rabbitmq.ctl import Control

# The others are left to RabbitMQ, or to the operator who chose them.
PAUSES = "pause_minority"


def to_majority(agent: RabbitMQ, status: dict[str, object]) -> None:
    """Raises OcfError(ERR_GENERIC) when most of the cluster goes on without this node's broker, which says *status*.

    Then a restart makes it one of them again. A side that is no minority never yields, nor does anybody while no side
    has the majority: what each of them holds may be the only copy.
    """
    me = agent.broker(agent.node())
    if not health.divided(status, me):
        agent.host.files.remove(agent.yields_path())
        return
    # Another side may be slow to answer, and this one is still to be looked at.
    control = agent.control(agent.deadline.share(0.5))
    try:
        majority = _majority(control, me, status)
        if not majority or handling(control) != PAUSES or not health.divided(control.facts("cluster_status"), me):
            return
    except ControlError as error:
        agent.log.info(f"monitor: it is not known which side of the partition has the majority: {error.reason}")
        return
    agent.host.files.write(agent.yields_path(), b"")
    others = ", ".join(majority)
    raise OcfError(ERR_GENERIC, f"this broker yields to the majority ({others}), which was divided from it and goes on")


def _majority(control: Control, me: str, status: dict[str, object]) -> list[str]:
    """The brokers that go on without *me*, as the first one that is among them sees it; none if no answer says so."""
    refused = None
    for other in health.divided(status, me):
        try:
            if found := health.outvoting(me, status, control.facts("cluster_status", "--node", other)):
                return found
        except ControlError as error:
            refused = error
    if refused:
        raise refused
    return []


def handling(control: Control) -> object:
    """What the broker does in a partition: RabbitMQ's own configuration wins over the agent's parameter."""
    rabbit = control.facts("environment").get("rabbit")
    return rabbit.get("cluster_partition_handling") if isinstance(rabbit, dict) else None
