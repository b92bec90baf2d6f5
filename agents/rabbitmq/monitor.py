"""Recognise a broker that partition handling has paused. A restart could lose its messages."""

from __future__ import annotations

from quorate.agents.rabbitmq.state import FORM, PAUSED, statuses_of
from quorate.lib.rc import DEGRADED, OcfError

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

    from quorate.agents.rabbitmq.broker import Broker


def tolerated_pause(broker: Broker, track_pause: Callable[[], float]) -> OcfError | None:
    """Return OCF_DEGRADED if the broker is paused and ``pause_timeout`` has not expired.

    It may resume at any moment, and a restart would then lose messages that only it has. *track_pause* starts the
    pause timer if necessary and returns its value in seconds.
    """
    if not broker.is_paused():
        return None
    timeout, paused_for = broker.params.seconds("pause_timeout"), track_pause()
    if paused_for >= 2 * timeout or (paused_for >= timeout and not _majority_is_returning(broker)):
        return None
    return OcfError(DEGRADED, f"Broker paused by partition handling for {paused_for:.0f} s")


def _majority_is_returning(broker: Broker) -> bool:
    """Return whether a majority of the brokers, including this one, is paused or booting."""
    try:
        statuses = statuses_of(broker.state.published_states())
    except OcfError:
        statuses = {}
    # The peer that was elected to unpause this broker needs several seconds to open its distribution port.
    returning = sum(
        statuses.get(node) == FORM or broker.status_at(address) == PAUSED
        for node, address in broker.other_peers().items()
    )
    return 2 * (1 + returning) > len(broker.peers())
