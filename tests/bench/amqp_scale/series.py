"""Connect one fleet. For each fault, make a broker fail, wait until it has returned, and evaluate the calls."""

from __future__ import annotations

import asyncio
import math
import time
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from quorate.admin.workstation.progress import Progress
from quorate.lab.checkers.failover import DEADLINE, GOAL, SLOW, FaultPeriod, Grade, measure
from quorate.lab.docker.lab import Lab
from tests.bench.amqp_scale import brokers
from tests.bench.amqp_scale.connection import Login
from tests.bench.amqp_scale.counters import EventLog
from tests.bench.amqp_scale.fleet import Fleet
from tests.bench.amqp_scale.report import Phase, Series, Times, Trial
from tests.bench.amqp_scale.service import Context
from tests.bench.amqp_scale.settings import FaultKind, Settings
from tests.bench.amqp_scale.usage import Meter

_CONNECTING = "connecting"
_POLL_INTERVAL = 0.5
_LAB_POLL_INTERVAL = 3.0
_PROGRESS_INTERVAL = 10.0
_SAMPLE_INTERVAL = 1.0
_QUIET = 7.0
"""Seconds for which all calls must be good before a phase ends."""
_CATCH_UP = 12.0
"""Seconds after a broker has rejoined for which the calls still count."""
_RAMP_UP_PER_HYPERVISOR = 0.6
"""Seconds allowed for connecting. The total is at least the recovery timeout."""


class _TimedOut(Exception):
    """The cluster did not reach the next state of the trial."""


class SeriesRunner:
    """Fills in *series*. It ends if the cluster does not become whole, and at once if the benchmark has a defect."""

    def __init__(self, lab: Lab, settings: Settings, login: Login, series: Series, progress: Progress) -> None:
        self._lab = lab
        self._settings = settings
        self._login = login
        self._series = series
        self._progress = progress
        self._events = EventLog()
        self._fault = ExitStack()
        self._phase = (_CONNECTING, time.monotonic())

    def run(self) -> None:
        series = self._series
        events = self._events
        try:
            # asyncio.run waits for its threads, so this also heals a fault whose injection was interrupted.
            with self._fault:
                asyncio.run(self._execute())
        except _TimedOut as error:
            series.problems.append(str(error))
        except Exception as error:
            events.crashed(error)
        series.unknown += [message for message, _ in events.defects.most_common(5)]
        series.unknown += [
            f"the {kind} services ran up to {lag:.1f} s late; use fewer of them, or an idle machine"
            for kind, lag in events.lag.items()
            if lag > DEADLINE
        ]

    async def _execute(self) -> None:
        lab = self._lab
        settings = self._settings
        context = self._context = Context(
            settings, self._series.oslo, self._series.conductor_oslo, self._login, self._events
        )
        ca = Path(lab.ca_file).read_text(encoding="ascii") if lab.ca_file else ""
        fleet = self._fleet = Fleet(context, brokers.python_command(lab) if settings.real else (), ca)
        context.spawn(self._show_progress())
        try:
            timeout = max(settings.recovery_timeout, _RAMP_UP_PER_HYPERVISOR * settings.hypervisors)
            await self._wait(fleet.connected, "not all hypervisors connected", timeout)
            fleet.start_load()
            self._begin("first check")
            await self._check_fleet()
            self._meter = await asyncio.to_thread(Meter.of, lab)
            self._meter.sample()
            context.spawn(self._sample_periodically())
            self._events.lag.clear()
            for fault in settings.faults:
                await asyncio.to_thread(brokers.await_recovery, lab, settings.recovery_timeout)
                # Clients do not return to a broker, so a fixed node could have none left.
                node, connections = (await self._connections()).most_common(1)[0]
                self._series.trials.append(trial := Trial(fault, node, self._series.clients, connections))
                await self._try(trial)
        finally:
            await fleet.stop()

    async def _try(self, result: Trial) -> None:
        fleet = self._fleet
        casts = fleet.start_casts(fanout=False)
        steady_at = self._begin(f"{result.title}: steady load")
        await asyncio.sleep(self._settings.before)
        result.phases["steady"] = Phase(*self._meter.between(steady_at, time.monotonic()))
        disconnections = self._events.disconnections
        errors = self._events.errors.copy()
        survivors = {node: pid for node, pid in self._meter.brokers.items() if node != result.node}
        began = time.time()
        injection = brokers.injected(self._lab, result.fault, result.node)
        fault_at = await asyncio.to_thread(lambda: self._fault.enter_context(injection))
        fanouts = fleet.start_casts(fanout=True)
        healed_at = math.inf
        try:
            self._begin(f"{result.title}: failover")
            try:
                await self._await_failover(result, fault_at)
            except _TimedOut as error:
                # The clients may recover with the broker, and can then be tested with the next fault.
                self._series.problems.append(str(error))
            healed_at = self._begin(f"{result.title}: return")
            await asyncio.to_thread(self._fault.close)
            await self._wait(lambda: brokers.rejoined(self._lab), "the broker did not rejoin", blocking=True)
            rejoined_at = time.monotonic()
            result.rejoined_s = rejoined_at - fault_at
            await self._wait(lambda: self._is_quiet(rejoined_at + _CATCH_UP - _QUIET), "the calls were not good")
        finally:
            casts.stop()
            fanouts.stop()
            self._evaluate(result, fault_at, healed_at)
            result.disconnections = self._events.disconnections - disconnections
            result.errors = (self._events.errors - errors).most_common()
            self._progress.note(result.summary())
        self._begin(f"{result.title}: final check")
        # These messages follow the casts through the same queues, so no cast is under way afterwards.
        await self._check_fleet()
        result.casts = casts.deliveries()
        result.fanouts = fanouts.deliveries()
        problems = [
            f"{lost} confirmed {kind} did not arrive"
            for kind, lost in (("casts", result.casts.lost), ("fanouts", result.fanouts.lost))
            if lost
        ]
        problems += [f"the broker on {node} restarted" for node, _ in survivors.items() - self._meter.brokers.items()]
        problems += await asyncio.to_thread(brokers.other_harm, self._lab, result.node, began)
        self._series.problems += [f"{result.title}: {problem}" for problem in problems]

    async def _await_failover(self, result: Trial, fault_at: float) -> None:
        fleet = self._fleet
        node = result.node
        problem = "the hypervisors did not recover"
        await self._wait(lambda: self._has_moved(node, fault_at) and self._is_quiet(fault_at), problem)
        proxies = self._login.proxies
        if proxies and result.fault != FaultKind.CRASH:
            await self._wait(lambda: not proxies.connections()[node], "the proxies did not leave it", blocking=True)
            await self._wait(fleet.connected, problem)
        result.reconnected_s = max(fault_at, *(link.up_since for link in fleet.open_links())) - fault_at

    def _evaluate(self, result: Trial, fault_at: float, healed_at: float) -> None:
        answers = self._events.answers
        now = time.monotonic()
        if result.fault == FaultKind.CRASH:
            period = FaultPeriod(fault_at, max(fault_at + GOAL, min(healed_at, now)), is_held=False)
        else:
            period = FaultPeriod(fault_at, min(healed_at, now), is_held=True)
        has_recovered = result.reconnected_s is not None
        settled_at = fault_at + (result.reconnected_s or 0.0)
        for kind, schedule in self._fleet.schedules.items():
            measured = measure(schedule.graded(answers, fault_at - DEADLINE, now), period)
            calls = schedule.latencies(answers, fault_at - DEADLINE, now - DEADLINE)
            failing = [(due, seconds) for due, seconds in calls if due < healed_at]
            answered = [(due, seconds) for due, seconds in failing if math.isfinite(seconds)]
            settled_at = max([settled_at, *(due + seconds for due, seconds in answered if seconds > SLOW)])
            result.times[kind] = Times(
                failover_s=_finite(measured.failover_time) if has_recovered else None,
                unanswered=sum(math.isinf(seconds) for _, seconds in calls),
                longest_s=max((seconds for _, seconds in answered), default=None),
                return_s=_finite(measured.return_time),
                longest_in_return_s=_finite(max((seconds for due, seconds in calls if due >= healed_at), default=0.0)),
            )
        self._meter.sample()
        settled_at = min(settled_at if has_recovered else now, healed_at)
        result.settled_s = settled_at - fault_at if has_recovered else None
        result.lag_s = max(self._events.lag.values(), default=0.0)
        result.phases["failover"] = Phase(*self._meter.between(fault_at, settled_at))
        result.phases["return"] = Phase(*self._meter.between(min(healed_at, now), now))
        result.peak_memory = self._meter.peak_memory

    def _has_moved(self, node: str, fault_at: float) -> bool:
        """Return whether all simulated hypervisors are connected, and none still waits for the failed broker."""
        links = self._fleet.open_links()
        return self._fleet.connected() and not any(link.node == node and link.up_since < fault_at for link in links)

    def _is_quiet(self, since: float) -> bool:
        """Return whether the calls have been good for long enough, all of it after *since*."""
        now = time.monotonic()
        start = now - DEADLINE - _QUIET
        graded = (schedule.graded(self._events.answers, start, now) for schedule in self._fleet.schedules.values())
        return start >= since and all(call.grade != Grade.BAD for calls in graded for call in calls)

    async def _connections(self) -> Counter[str]:
        """Count by node the connections of all proxies, or else the direct ones of the simulated hypervisors."""
        if proxies := self._login.proxies:
            return await asyncio.to_thread(proxies.connections)
        return Counter(link.node for link in self._fleet.open_links())

    async def _check_fleet(self) -> None:
        """Require a new answer from every hypervisor, and then that all receive a fanout."""
        since = time.monotonic()
        hosts = range(self._settings.hypervisors)
        self._context.spawn(self._fleet.sweep())
        await self._wait(lambda: not self._events.silent(hosts, since), "not all hypervisors answered")
        reached = self._fleet.fanout()
        await self._wait(lambda: len(reached) == len(hosts), "a fanout did not reach all hypervisors")

    async def _wait(
        self, condition: Callable[[], bool], problem: str, timeout: float = 0, *, blocking: bool = False
    ) -> None:
        """Wait for *condition*. Raises _TimedOut with the *problem*, or at once if the benchmark has a defect."""
        timeout = timeout or self._settings.recovery_timeout
        deadline = time.monotonic() + timeout
        while not (await asyncio.to_thread(condition) if blocking else condition()):
            if self._events.defects:
                raise _TimedOut(f"{self._phase[0]}: the trial was ended early")
            if time.monotonic() > deadline:
                raise _TimedOut(f"{self._phase[0]}: {problem} within {timeout:.0f} s")
            await asyncio.sleep(_LAB_POLL_INTERVAL if blocking else _POLL_INTERVAL)

    def _begin(self, phase: str) -> float:
        self._phase = (phase, time.monotonic())
        self._progress.note(f"{time.strftime('%T')} {phase}")
        return self._phase[1]

    async def _show_progress(self) -> None:
        events = self._events
        while True:
            earlier = events.errors.copy()
            await asyncio.sleep(_PROGRESS_INTERVAL)
            now = time.monotonic()
            phase, began = self._phase
            parts = [f"{len(self._fleet.open_links())}/{3 * self._settings.simulated} connections up"]
            if phase != _CONNECTING:
                since = now - DEADLINE - _PROGRESS_INTERVAL
                calls = self._fleet.schedules["simulated"].graded(events.answers, since, now)
                parts.append(f"{sum(call.grade != Grade.BAD for call in calls)}/{len(calls)} calls good")
            parts += [f"{count} x {message}" for message, count in (events.errors - earlier).most_common(1)]
            self._progress.note(f"{time.strftime('%T')} {phase}, {now - began:.0f} s: {'; '.join(parts)}")

    async def _sample_periodically(self) -> None:
        while True:
            await asyncio.sleep(_SAMPLE_INTERVAL)
            self._meter.sample()


def _finite(seconds: float) -> float | None:
    return seconds if math.isfinite(seconds) else None
