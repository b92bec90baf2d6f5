"""Repeat each probe in its own thread, and report at any moment how late its current request is."""

from __future__ import annotations

import errno
import math
import random
import threading
import time
from collections.abc import Hashable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field

from quorate.agents.common.engine import Probe
from quorate.agents.sentinel.background import LogOnce
from quorate.agents.sentinel.decide.reports import Target
from quorate.agents.sentinel.decide.rule import LATE, WINDOW
from quorate.lib.ocf import Log
from quorate.lib.probes.mysql import LoginRefused
from quorate.lib.probes.tcp import HealthCheckError, NotConnectedError
from quorate.lib.rc import OcfError
from quorate.lib.system.deadline import Deadline

INTERVAL = 0.25
"""The default number of seconds between two requests. A late target is always probed at this interval."""
TIMEOUT = 8.0
"""Seconds after which a connection is replaced. A request counts as late long before."""
RETRY_INTERVAL = 1.0
"""Seconds between two attempts while a service refuses the request, because the service may log each attempt."""
UNPROVEN_INTERVAL = 5.0
PROBE_MARK = 0x71
"""The packet mark with which a probe passes the blocks of a ban. Only root can set a mark."""
SUSPECT_INTERVAL = 0.75
"""The maximum seconds between two requests to any target on the only node that has late targets."""


@dataclass(frozen=True, kw_only=True)
class Plan:
    """How to measure one target. The target gets a new thread when its plan no longer compares equal.

    Attributes:
        key: All values that the *probe* depends on.
        allowance: Seconds of a request that do not count, because the server has work to do for it.
        is_expected: The service is known to run, so its refusal is a failure. Otherwise a refusal is no measurement.
        is_guess: The target may not be meant to answer this node, so its failures count only after it has answered
            once.
    """

    key: Hashable
    probe: Probe = field(compare=False)
    interval: float = INTERVAL
    allowance: float = 0.0
    is_expected: bool = field(default=False, compare=False)
    is_guess: bool = field(default=False, compare=False)


class Prober:
    """The thread that probes one target according to *plan*.

    *proven* has the keys of the plans whose target has answered at least once.
    """

    def __init__(self, plan: Plan, name: str, log: Log, proven: set[Hashable]) -> None:
        self.plan = plan
        self._log_once = LogOnce(log.error)
        self._proven = proven
        self._sent_at: float | None = None
        self._last: tuple[float, float] | None = None
        self._is_refused = False
        self._silent_at = -math.inf
        self._is_closed = False
        self._wake = threading.Event()
        threading.Thread(target=self._run, name=name, daemon=True).start()

    def delay(self, now: float, counts_from: float) -> float | None:
        """Return how long the last request took or the current one has waited, or None if that is unknown.

        The delay of a failed request is infinity. Waiting time before the monotonic time *counts_from* is not counted.
        """
        sent_at, last = self._sent_at, self._last
        if self._is_unproven() or (self._is_refused and not self.plan.is_expected):
            return None
        if self._is_refused:
            return math.inf
        periods = [period for period in (last, None if sent_at is None else (sent_at, now)) if period]
        delays = (end - max(start, counts_from) - self.plan.allowance for start, end in periods)
        return max(0.0, *delays) if periods else None

    def close(self) -> None:
        """End the thread after its current request."""
        self._is_closed = True
        self._wake.set()

    def hurry(self, last_before: float = math.inf) -> None:
        """Send the next request now, unless the last request has ended after the monotonic time *last_before*."""
        last = self._last
        has_paused = last_before == math.inf or (last is not None and last[1] <= last_before and not self._sent_at)
        if has_paused and not self._is_unproven():
            self._wake.set()

    def _pause(self, seconds: float) -> None:
        self._wake.wait(seconds)
        self._wake.clear()

    def _is_unproven(self) -> bool:
        return self.plan.is_guess and self.plan.key not in self._proven

    def _run(self) -> None:
        # Spread out the requests that cost the server CPU time. Cheap requests start together, which saves wake-ups.
        self._pause(random.uniform(0, self.plan.interval - INTERVAL))
        while not self._is_closed:
            pause = RETRY_INTERVAL
            try:
                self._send_requests()
            except (OcfError, LoginRefused):
                self._last, self._is_refused = None, False
            except HealthCheckError as error:
                self._is_refused = not _is_silence(error)
                self._last = None if self._is_refused else (time.monotonic(), math.inf)
                if not self._is_refused:
                    self._silent_at = time.monotonic()
                    pause = INTERVAL
            except Exception as error:
                self._last, self._is_refused = None, False
                self._log_once(f"The probe '{threading.current_thread().name}' has failed: {error!r}")
            self._sent_at = None
            if not self._is_closed:
                self._pause(UNPROVEN_INTERVAL if self._is_unproven() else pause)

    def _send_requests(self) -> None:
        self._sent_at = time.monotonic()
        with self.plan.probe(Deadline(time, TIMEOUT)) as send:
            while not self._is_closed:
                sent_at = self._sent_at = time.monotonic()
                send(Deadline(time, TIMEOUT))
                now = time.monotonic()
                self._last, self._sent_at, self._is_refused = (sent_at, now), None, False
                self._proven.add(self.plan.key)
                # Most requests still succeed on a lossy link, so keep probing quickly for a while after a late request.
                is_on_time = now - sent_at < LATE + self.plan.allowance and now - self._silent_at > WINDOW
                self._pause(INTERVAL - now % INTERVAL + (self.plan.interval - INTERVAL if is_on_time else 0))


def _is_silence(error: HealthCheckError) -> bool:
    """Return whether *error* shows that nothing has answered, and not that the service is stopped or starting."""
    if isinstance(error, NotConnectedError):
        return error.code not in (errno.ECONNREFUSED, errno.ECONNRESET)
    return error.timed_out


class Probes:
    """The probers of all targets, for use by one thread."""

    def __init__(self, log: Log) -> None:
        self._log = log
        self._probers: dict[Target, Prober] = {}
        self._proven: set[Hashable] = set()
        self._late_at: dict[Target, float] = {}

    def follow(self, plans: Mapping[Target, Plan]) -> None:
        """Measure exactly the targets of *plans* from now on."""
        for target, prober in list(self._probers.items()):
            if plans.get(target) == prober.plan:
                prober.plan = plans[target]
            else:
                self._probers.pop(target).close()
        for target in plans.keys() - self._probers.keys():
            name = f"{target.service} {target.request.name.lower()} {target.address or target.node}"
            # If the node can start no thread, the next call tries again.
            with suppress(RuntimeError):
                self._probers[target] = Prober(plans[target], name, self._log, self._proven)

    def delays(self, now: float, counts_from: float) -> dict[Target, float]:
        """Return the known results of :meth:`Prober.delay`.

        When a target is late for the first time in WINDOW, the other targets of its service and of its node are tested
        at once. Doing that more often would add to the load of a cluster that is only busy. A slow node's API is late
        only once requests have queued up there, so the only node with late targets is tested every SUSPECT_INTERVAL.
        """
        results = ((target, prober.delay(now, counts_from)) for target, prober in self._probers.items())
        delays = {target: delay for target, delay in results if delay is not None}
        late = {target for target, delay in delays.items() if delay >= LATE}
        recent = {target: at for target, at in self._late_at.items() if now - at < WINDOW}
        newly_late, self._late_at = late - recent.keys(), recent | dict.fromkeys(late, now)
        for target, prober in self._probers.items() if late else ():
            is_related = any(target.service == other.service or target.node == other.node for other in newly_late)
            if is_related and prober.plan.interval > INTERVAL:
                prober.hurry()
            elif all(target.node == other.node for other in late):
                prober.hurry(last_before=now - SUSPECT_INTERVAL)
        return delays
