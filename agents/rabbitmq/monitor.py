"""Recognise a broker that partition handling has paused. A restart could lose its messages."""

from __future__ import annotations

from quorate.agents.rabbitmq.state import PAUSED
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
    paused_or_booting = 1 + sum(broker.status_at(address) == PAUSED for address in broker.other_peers().values())
    timeout = broker.params.seconds("pause_timeout") * (2 if 2 * paused_or_booting > len(broker.peers()) else 1)
    paused_for = track_pause()
    if paused_for >= timeout:
        return None
    return OcfError(DEGRADED, f"Broker paused by partition handling for {paused_for:.0f} s")
