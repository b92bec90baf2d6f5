"""Run the AMQP scale test on the lab: connect the fleet, inject one fault after another, and sample the brokers."""

from __future__ import annotations

import asyncio
import itertools
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext

from quorate.admin.workstation.progress import Progress
from quorate.lab.cluster import health
from quorate.lab.docker.lab import Lab
from quorate.lib.errors import Problem
from tests.bench.amqp_scale import brokers, proxy, usage
from tests.bench.amqp_scale.brokers import VHOST
from tests.bench.amqp_scale.connection import Login
from tests.bench.amqp_scale.counters import EventLog
from tests.bench.amqp_scale.fleet import Fleet, raise_open_file_limit
from tests.bench.amqp_scale.report import Report, Round
from tests.bench.amqp_scale.service import POOL_SIZE, Context
from tests.bench.amqp_scale.settings import FaultKind, Settings
from tests.bench.results import Stats

_FLEET_POLL_INTERVAL = 0.25
_LAB_POLL_INTERVAL = 2.0
_PROGRESS_INTERVAL = 10.0
"""Seconds between progress lines, and between samples of broker CPU and memory."""
_FANOUT_TIMEOUT = 60.0
_TOLERATED_LAG = 3.0
"""Seconds by which a load generator may be late, unless the resolution is coarser than this anyway."""
_RAMP_UP_PER_HYPERVISOR = 0.6
"""Seconds allowed for connecting. The total is at least the recovery timeout."""


@contextmanager
def measured(lab: Lab, settings: Settings, progress: Progress) -> Iterator[Report]:
    """Run the test on a healthy lab, in a temporary vhost. Yield the report, and only then clean up.

    Raises Problem if the test cannot begin. Any later error, and Ctrl-C, makes the result unknown.
    """
    if lab.ca_file:
        raise Problem("the simulated clients lack TLS: run `quorate lab up --topology lab/topologies/vip.yaml`")
    for _, node in settings.faults:
        lab.address(node)
    if lab.ca_file:
        raise Problem("the simulated clients do not support TLS: use a lab without 'tls: all'")
    conductor_connections = (3 + POOL_SIZE) * settings.conductors
    raise_open_file_limit(3 * settings.simulated + conductor_connections)
    report = Report(settings, brokers.client_settings(lab, settings))
    report.version = brokers.oldest_version(brokers.control(lab).mapping("cluster_status"))

    def attempt(title: str, action: Callable[[], object]) -> None:
        try:
            with progress.step(title):
                action()
        except Problem as error:
            progress.note(f"The clean-up is incomplete: {error}")

    with ExitStack() as undo:
        with progress.step(f"creating the vhost {VHOST}"):
            brokers.create_vhost(lab, settings.replicas)
        undo.callback(attempt, "deleting the vhost", lambda: brokers.control(lab).text("delete_vhost", VHOST))
        with _proxies(lab, settings, 4 * settings.hypervisors + conductor_connections) as proxies:
            _Run(lab, report, progress, proxies).fill_report()
        yield report


def _proxies(lab: Lab, settings: Settings, connections: int) -> AbstractContextManager[proxy.Proxies | None]:
    if settings.client_settings == "stock":
        return nullcontext()
    hosts = [*settings.controllers, *(f"hv{number}" for number in range(settings.hypervisors))]
    rendered = brokers.rendered_proxy(lab)
    broker = lab.address(lab.nodes[0])
    return proxy.running(brokers.python_command(lab), rendered, broker, hosts, connections)


class _Run:
    """One run. It ends after the first round with a problem, and at once if the benchmark has a defect."""

    def __init__(self, lab: Lab, report: Report, progress: Progress, proxies: proxy.Proxies | None) -> None:
        self._lab = lab
        self._proxies = proxies
        self._fault = ExitStack()
        self._report = report
        self._settings = report.settings
        self._progress = progress
        self._events = EventLog()
        self._samples: list[usage.Sample] = []
        self._phases = [("connecting", time.monotonic())]
        self._last_fault = 0.0

    def fill_report(self) -> None:
        report = self._report
        events = self._events
        used = time.process_time()
        try:
            # asyncio.run waits for its threads, so this also heals a fault whose injection was interrupted.
            with self._fault:
                asyncio.run(self._execute())
        except KeyboardInterrupt:
            report.unknown.append("the run was interrupted")
        except Exception as error:
            events.crashed(error)
        now = time.monotonic()
        report.cpu = (time.process_time() - used) / (now - self._phases[0][1])
        report.errors = events.errors.most_common()
        report.lag = events.lag
        report.problems += [
            f"{result.title}: {result.casts} confirmed casts did not arrive"
            for result in report.rounds
            if result.casts.lost
        ]
        report.unknown += [message for message, _ in events.defects.most_common(5)]
        report.unknown += [
            f"the {kind} services ran up to {lag:.1f} s late; use fewer of them, or an idle machine"
            for kind, lag in events.lag.items()
            if lag > max(self._settings.interval, _TOLERATED_LAG)
        ]
        for (phase, since), (_, until) in itertools.pairwise([*self._phases, ("", now)]):
            latencies = events.latencies(since, until)
            report.phases.append((phase, len(latencies), Stats.of(latencies)))
            report.brokers += usage.usage(phase, [each for each in self._samples if since <= each.at <= until])

    async def _execute(self) -> None:
        lab = self._lab
        settings = self._settings
        report = self._report
        login = Login({node: lab.address(node) for node in lab.nodes}, *lab.amqp_login(), VHOST, proxies=self._proxies)
        context = Context(settings, report.oslo, login, self._events)
        self._fleet = Fleet(context, brokers.python_command(lab) if settings.real else ())
        context.spawn(self._show_progress())
        context.spawn(self._sample_periodically())
        try:
            await self._connect()
            failed: set[str] = set()
            for fault, node in settings.faults:
                if failed and self._has_no_problems:
                    await self._wait_for_lab(lambda: not health.health_problems(lab), "the lab did not become healthy")
                if not self._has_no_problems:
                    break
                if node in failed:
                    node, _ = (await self._fleet.connections()).most_common(1)[0]
                failed.add(node)
                await self._round(fault, node)
            if self._has_no_problems:
                status = await asyncio.to_thread(lambda: brokers.control(lab).mapping("cluster_status"))
                report.problems += [f"RabbitMQ has an alarm: {alarm}" for alarm in brokers.alarms(status)]
        finally:
            await self._fleet.stop()

    async def _connect(self) -> None:
        settings = self._settings
        timeout = max(settings.recovery_timeout, _RAMP_UP_PER_HYPERVISOR * settings.hypervisors)
        if not await self._wait(self._fleet.connected, timeout, lambda: "not all hypervisors connected"):
            return
        self._report.connected_s = time.monotonic() - self._phases[0][1]
        self._fleet.start_load()
        await self._check_fleet()
        if self._has_no_problems:
            await self._begin_phase("steady load")
            self._events.lag.clear()
            # A round sends the same casts, so the fault does not raise the load.
            senders = [self._fleet.start_casts(fanout=False), self._fleet.start_casts(fanout=True)]
            await asyncio.sleep(settings.before)
            for sender in senders:
                sender.stop()

    async def _round(self, fault: FaultKind, node: str) -> None:
        fleet = self._fleet
        report = self._report
        result = Round(f"round {len(report.rounds) + 1}, {fault} {node}", (await fleet.connections())[node])
        await self._begin_phase(result.title)
        cancelled_before = self._events.cancelled
        casts = fleet.start_casts(fanout=False)
        injection = brokers.injected(self._lab, fault, node)
        fault_at = await asyncio.to_thread(lambda: self._fault.enter_context(injection))
        fanouts = fleet.start_casts(fanout=True)
        since = self._last_fault = time.monotonic()
        report.rounds.append(result)

        def evaluate() -> None:
            for kind, hosts in fleet.groups.items():
                result.recovery[kind] = self._events.recovery(hosts, fault_at, since, time.monotonic())

        async def recover() -> None:
            await self._wait_for_answers(since, "after the fault")
            fanouts.stop()
            if fleet.connected():
                result.reconnected_s = max(fault_at, *(link.up_since for link in fleet.open_links())) - fault_at
            evaluate()
            self._progress.note(result.summary())

        async def rejoin(start: float) -> None:
            if await self._wait_for_lab(lambda: brokers.rejoined(self._lab), "the broker did not rejoin"):
                result.rejoined_s = time.monotonic() - start
                self._progress.note(f"{result.title}: the broker rejoined after {result.rejoined_s:.1f} s")

        try:
            if fault == FaultKind.POWER_OFF:
                await recover()
                powered_on = time.monotonic()
                await asyncio.to_thread(self._fault.close)
                await rejoin(powered_on)
            else:
                await asyncio.gather(recover(), rejoin(fault_at))
            casts.stop()
            if self._has_no_problems:
                # These messages follow the casts through the same queues, so no cast is under way afterwards.
                result.unreached = await self._check_fleet()
            elif result.rejoined_s and not await asyncio.to_thread(brokers.has_vhost, self._lab):
                report.unknown.append("the brokers were reset, and lost the benchmark's vhost")
        finally:
            evaluate()
            result.casts = casts.deliveries()
            result.fanouts = fanouts.deliveries()
            result.cancelled = self._events.cancelled - cancelled_before

    async def _check_fleet(self) -> int | None:
        """Require a new answer from every hypervisor, and then that all receive a fanout. Return how many did not."""
        if not await self._wait_for_answers(time.monotonic(), "with all brokers running"):
            return None
        reached = self._fleet.fanout()
        total = self._settings.hypervisors
        await self._wait(
            lambda: len(reached) == total, _FANOUT_TIMEOUT, lambda: f"a fanout reached {len(reached)} of {total}"
        )
        return total - len(reached)

    async def _wait_for_answers(self, since: float, when: str) -> bool:
        hosts = range(self._settings.hypervisors)

        def silent() -> int:
            return len(hosts) - self._events.answering(hosts, since)

        return await self._wait(
            lambda: not silent(),
            self._settings.recovery_timeout,
            lambda: f"{when}, {silent()} hypervisors did not answer",
        )

    async def _wait_for_lab(self, condition: Callable[[], bool], problem: str) -> bool:
        return await self._wait(condition, self._settings.recovery_timeout, lambda: problem, blocking=True)

    async def _wait(
        self, condition: Callable[[], bool], timeout: float, problem: Callable[[], str], *, blocking: bool = False
    ) -> bool:
        """Return whether *condition* comes true, and report the *problem* after *timeout* seconds."""
        deadline = time.monotonic() + timeout
        while not self._events.defects:
            if await asyncio.to_thread(condition) if blocking else condition():
                return True
            if time.monotonic() > deadline:
                self._report.problems.append(f"{self._phases[-1][0]}: {problem()} within {timeout:.0f} s")
                self._progress.note(self._report.problems[-1])
                break
            await asyncio.sleep(_LAB_POLL_INTERVAL if blocking else _FLEET_POLL_INTERVAL)
        return False

    @property
    def _has_no_problems(self) -> bool:
        return not (self._report.problems or self._events.defects)

    async def _show_progress(self) -> None:
        settings = self._settings
        events = self._events
        while True:
            earlier = events.errors.copy()
            await asyncio.sleep(_PROGRESS_INTERVAL)
            now = time.monotonic()
            phase, began = self._phases[-1]
            since = max(self._last_fault, now - 2 * settings.interval)
            groups = (
                f"{events.answering(hosts, since)}/{len(hosts)} {kind}" for kind, hosts in self._fleet.groups.items()
            )
            error = "".join(f"; {count} x {message}" for message, count in (events.errors - earlier).most_common(1))
            self._progress.note(
                f"{time.strftime('%T')} {phase}, {now - began:.0f} s: "
                f"{len(self._fleet.open_links())}/{3 * settings.simulated} connections up; "
                f"{' and '.join(groups)} answering{error}"
            )

    async def _begin_phase(self, phase: str) -> None:
        """Start *phase* with a broker sample, which is also the last sample of the previous phase."""
        self._phases.append((phase, now := time.monotonic()))
        await self._sample_brokers(now)

    async def _sample_periodically(self) -> None:
        while True:
            await self._sample_brokers(time.monotonic())
            await asyncio.sleep(_PROGRESS_INTERVAL)

    async def _sample_brokers(self, now: float) -> None:
        samples = await asyncio.gather(*(asyncio.to_thread(usage.sample, self._lab, n, now) for n in self._lab.nodes))
        self._samples = sorted([*self._samples, *filter(None, samples)], key=lambda sample: sample.at)
