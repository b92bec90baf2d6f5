"""Defer the restart of a failed broker while its clients move to the other brokers.

A booting broker copies every queue, which competes with the clients that declare their queues again. The clients are
connected long before they work, and the busy brokers are slow to answer questions. So the length of the wait follows
from the number of connections that the failed broker had. See docs/results/scale.md for measurements.

Invariants:
    1. A start is deferred only if a majority of the configured brokers serves without this one.
    2. The wait ends at most ``client_wait`` after the stop, by the monotonic clock.
    3. The number of deferred starts is limited too. Pacemaker retries at once if this node's clock is wrong.
    4. If any of this information is missing, the start is not deferred.
"""

from __future__ import annotations

import math
from contextlib import suppress
from typing import TYPE_CHECKING

from quorate.lib.rc import OcfError

if TYPE_CHECKING:
    from collections.abc import Iterable

    from quorate.agents.rabbitmq.server.broker import Broker
    from quorate.lib.system.listeners import Connection

# With fewer clients than this, all clients have moved before a restarted broker begins to copy the queues.
MIN_CONNECTIONS = 400
# Seconds to wait for each connection of the failed broker. In measurements with that broker stopped, about 650
# connections needed 31 s to move, and 1664 needed 60 s.
SECONDS_PER_CONNECTION = 0.05
# Seconds until the next start, which checks again that the cluster can do without this broker.
RECHECK_INTERVAL = 5


def count_clients(broker: Broker, connections: Iterable[Connection]) -> int:
    """Count those of the *connections* that are the broker's clients."""
    ports = (broker.params.number("port"), broker.params.number("tls_port"))
    return sum(each.local[1] in ports for each in connections)


def record_connections(broker: Broker) -> None:
    """Save the number of the running broker's client connections. Errors are only logged."""
    try:
        broker.state.connections.write(str(count_clients(broker, broker.host.tcp_connections())))
    except OSError as error:
        broker.log.info(f"monitor: cannot record the number of connections: {error}")


def record_stop(broker: Broker, *, has_failed: bool) -> None:
    """Begin the wait if the broker has failed with many clients. A planned restart does not wait."""
    with suppress(OSError, ValueError):
        connections = int(broker.state.connections.read())
        broker.state.connections.remove()
        if has_failed and connections >= MIN_CONNECTIONS:
            broker.state.client_wait.write(f"{connections} {broker.host.clock.monotonic():.0f} 0")


def defer_start(broker: Broker) -> None:
    """Raise StartDeferred if the clients need more time. Otherwise end the wait."""
    if not broker.state.client_wait.exists():
        return
    # Import this late, because it loads an XML parser, which the deep monitor that also uses this module does not need.
    from quorate.lib.ocf.backoff import StartDeferred, remove_delay  # noqa: PLC0415

    try:
        reason = _continue_wait(broker)
    except (OcfError, OSError, ValueError) as error:
        broker.log.warning(f"start: not waiting for the clients: {error}")
        reason = ""
    if reason:
        raise StartDeferred(reason, RECHECK_INTERVAL)
    broker.state.client_wait.remove()
    # Remove the start delay from the CIB. If this node's clock is ahead, that delay could otherwise take effect while
    # the broker boots.
    with suppress(OSError):
        remove_delay(broker.context)


def _continue_wait(broker: Broker) -> str:
    """Count one more deferred start and return its exit reason, or return "" if the broker must start now."""
    connections, stopped_at, deferred = map(int, broker.state.client_wait.read().split())
    length = min(connections * SECONDS_PER_CONNECTION, broker.params.seconds("client_wait"))
    remaining = stopped_at + length - broker.host.clock.monotonic()
    if remaining < RECHECK_INTERVAL or deferred >= length / RECHECK_INTERVAL:
        return ""
    # Do not defer a manual start, because nothing would retry it. A manual start has no node id.
    if not broker.context.node_id or 2 * len(broker.serving_peers()) <= len(broker.peers()):
        return ""
    broker.state.client_wait.write(f"{connections} {stopped_at} {deferred + 1}")
    return (
        f"Waiting for {connections} client connections to move to the other brokers: "
        f"starts by itself in about {math.ceil(remaining)} s (client_wait)"
    )
