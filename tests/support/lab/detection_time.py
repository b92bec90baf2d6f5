"""Measure the time from a service's crash or hang until Pacemaker reacts, and until the service recovers.

The sentinel's lab tests use this. Timestamps come from Pacemaker's log, so rare polls lose no precision.
"""

from __future__ import annotations

import time
from collections.abc import Mapping
from contextlib import nullcontext
from dataclasses import dataclass
from functools import partial

from quorate.lab.cluster import health
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.faults import helpers
from quorate.lab.faults.process import Processes, SignalName
from quorate.lab.healing import healed_by
from quorate.lab.services import BASE_SERVICES, Service
from quorate.lib.errors import Failed
from tests.support.lab import actions
from tests.support.lab.actions import RecoveryTimes
from tests.support.lab.availability import Availability, poll_service

DETECTION_TIMEOUT = 180.0
"""Seconds for Pacemaker to begin recovery."""
RECOVERY_TIMEOUT = 300.0
"""Seconds for the service to become healthy again."""
_RESIGNAL_PERIOD = 0.1
_CONNECT_INTERVAL = 0.05
_CONNECT_TIMEOUT = 0.5
_POLL_INTERVAL = 1.0


@dataclass(frozen=True)
class Target:
    """The processes of the resource *name*. *service* is None if its port is unreachable from outside the node."""

    name: str
    user: str
    commands: tuple[str, ...]
    service: Service | None = None

    @property
    def clone(self) -> str:
        return f"{self.name}-clone"

    @property
    def processes(self) -> Processes:
        return Processes.of(self.service) if self.service else Processes(self.user, self.commands)


TARGETS = (
    *(Target(service.name, service.user, service.commands, service) for service in BASE_SERVICES),
    # HAProxy listens on the loopback interface only.
    Target("haproxy", "", ("haproxy",)),
)


@dataclass(frozen=True)
class Detection:
    """The timeline of one failure, in seconds since the last process exited or SIGSTOP was sent.

    Attributes:
        reported_s: The sentinel reported the failure. None if a recurring monitor detected it first.
        detected_s: Pacemaker began its first recovery action. 0 if that was before the last process exited.
        recovered_s: The resource was started and the service responded.
        start_s: The start action began, if logged. The remaining time is the service's own startup.
    """

    service: str
    node: str
    reported_s: float | None
    detected_s: float
    recovered_s: float
    start_s: float | None = None


def relative_times(
    target: str, node: str, times: RecoveryTimes, origin: float, responded_at: float | None
) -> Detection:
    """Convert the Unix timestamps of a completed recovery to seconds since the failure at *origin*."""
    assert times.begun is not None, "recovery has not begun"
    assert times.up is not None, "recovery has not finished"
    healthy = max(times.up, responded_at or 0.0)
    return Detection(
        target,
        node,
        reported_s=None if times.reported is None or times.reported > times.begun else _elapsed(times.reported, origin),
        detected_s=_elapsed(times.begun, origin),
        recovered_s=_elapsed(healthy, origin),
        start_s=None if times.starting is None else _elapsed(times.starting, origin),
    )


def _elapsed(wall: float, origin: float) -> float:
    return round(max(0.0, wall - origin), 3)


def reset_failures(lab: ClusterUnderTest) -> None:
    """Wait for a healthy lab and clear its fail counts, so that they do not add up to migration-threshold."""
    health.wait_serving(lab)
    lab.cleanup()
    health.wait_serving(lab)


def measure_detection(lab: ClusterUnderTest, target: Target, node: str, *, stop: bool = False) -> Detection:
    """Kill *target* on *node*, or suspend it if *stop* is set, and time its recovery. Raises Failed on timeout."""
    log_position = actions.log_position(lab, node)
    signal = SignalName.STOP if stop else SignalName.KILL
    healing = (
        [partial(helpers.retry_while_powered, lab, node, partial(target.processes.resume, lab, node))] if stop else []
    )
    with healed_by(*healing):
        # Look for surviving processes only briefly, or the restarted service would be signalled too.
        signalled = target.processes.send_signal(lab, node, signal, respawn_window=_RESIGNAL_PERIOD)
        origin = signalled.sent if stop else signalled.confirmed
        with (
            poll_service(
                lab, target.service, [node], interval=_CONNECT_INTERVAL, timeout=_CONNECT_TIMEOUT, until_up=True
            )
            if target.service
            else nullcontext(Availability(()))
        ) as availability:
            times = _wait_for_recovery(
                lab,
                target,
                node,
                log_position=log_position,
                sent=signalled.sent,
                availability=availability,
                signal=f"SIG{signal}",
            )
    return relative_times(target.name, node, times, origin, availability.available_since())


def _wait_for_recovery(
    lab: ClusterUnderTest,
    target: Target,
    node: str,
    *,
    log_position: Mapping[str, int],
    sent: float,
    availability: Availability,
    signal: str,
) -> RecoveryTimes:
    """Wait until the service responds and the lab is healthy. Return the times logged since *sent* (Unix time)."""
    began = time.monotonic()
    while True:
        # Sleep first: reading the log would take CPU time from the recovery that is just beginning.
        time.sleep(_POLL_INTERVAL)
        times = actions.recovery_times(actions.events_since(lab, node, log_position, sent), target.name, node, sent)
        elapsed = time.monotonic() - began
        if times.begun is None:
            if elapsed > DETECTION_TIMEOUT:
                raise Failed(
                    f"{target.name} on {node}: Pacemaker did not react to {signal} within {DETECTION_TIMEOUT:.0f} s"
                )
        elif times.up is not None and not availability.unresponsive_nodes() and not lab.health_problems():
            # Read the log again: the resource may have been promoted or stopped in the meantime.
            times = actions.recovery_times(actions.events_since(lab, node, log_position, sent), target.name, node, sent)
            if times.up is not None:
                return times
        elif elapsed > RECOVERY_TIMEOUT:
            fallback = "not responding" if availability.unresponsive_nodes() else "not started"
            reason = "; ".join(lab.health_problems()) or fallback
            raise Failed(f"{target.name} on {node}: not healthy {RECOVERY_TIMEOUT:.0f} s after {signal}: {reason}")
