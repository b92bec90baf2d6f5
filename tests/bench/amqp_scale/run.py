"""Run the AMQP scale test on the lab: apply load, optionally kill a broker, and sample broker resource usage."""

from __future__ import annotations

import asyncio
import itertools
import logging
import resource
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from quorate.admin.progress import Progress
from quorate.admin.rabbitmq.ctl import Ctl, Row, text
from quorate.cib.nodeconfig.rabbitmq import AMQP_USER
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.faults.process import Processes
from quorate.lab.services import service
from quorate.lib.cluster.gateway import Gateway
from quorate.lib.version import version_tuple
from tests.bench.amqp_scale import usage
from tests.bench.amqp_scale.connection import Login
from tests.bench.amqp_scale.counters import Latency, Recovery, latency, recovery
from tests.bench.amqp_scale.fleet import Fleet, raise_open_file_limit
from tests.bench.amqp_scale.report import Report
from tests.bench.amqp_scale.settings import Settings
from tests.bench.amqp_scale.usage import Sample

VHOST = "amqp-scale"
_SAMPLE_INTERVAL = 5.0
"""Seconds between samples of broker CPU and memory."""
_FANOUT_TIMEOUT = 15.0
_CTL_TIMEOUT = 300.0
"""Seconds allowed for rabbitmqctl. Deleting a vhost with thousands of queues is slow."""
_RAMP_UP_PER_CONNECTION = 0.2
"""Seconds of ramp-up time allowed per connection. The total is at least the recovery timeout."""


def measure(lab: ClusterUnderTest, settings: Settings, progress: Progress | None = None) -> Report:
    """Run the test on a healthy lab, in a temporary vhost.

    Raises Problem if the node to kill does not exist or the open file limit is too low.
    """
    progress = progress or Progress()
    if settings.kill:
        lab.address(settings.kill)
    raise_open_file_limit(settings.connections + 3 * settings.conductors)
    # Thousands of connection errors are expected. They are counted instead of logged.
    logging.getLogger("pika").setLevel(logging.CRITICAL)
    survivor = next(node for node in lab.nodes if node != settings.kill)
    ctl = Ctl(Gateway(lab.remote, survivor), timeout=_CTL_TIMEOUT)
    with _vhost(ctl, settings):
        return asyncio.run(_Run(lab, settings, ctl, progress).execute())


@contextmanager
def _vhost(ctl: Ctl, settings: Settings) -> Iterator[None]:
    """Create the test vhost and delete it afterwards. Classic queues get the mirroring policies of vhost ``/``."""
    if VHOST in [text(row, "name") for row in ctl.rows("list_vhosts", "name")]:
        ctl.text("delete_vhost", VHOST)
    ctl.text("add_vhost", VHOST)
    try:
        ctl.text("set_permissions", "--vhost", VHOST, AMQP_USER, ".*", ".*", ".*")
        for row in ctl.rows("list_policies", "--vhost", "/") if settings.queues == "classic" else ():
            name, pattern, definition = (text(row, key) for key in ("name", "pattern", "definition"))
            if "ha-mode" in definition:
                ctl.text("set_policy", "--vhost", VHOST, "--apply-to", "queues", name, pattern, definition)
        yield
    finally:
        ctl.text("delete_vhost", VHOST)


def _oldest_version(status: Row) -> str:
    """Return the oldest RabbitMQ version in the output of ``cluster_status``, or "" if it has none."""
    versions = status.get("versions")
    found = [text(each, "rabbitmq_version") for each in versions.values()] if isinstance(versions, dict) else []
    return min(filter(None, found), key=version_tuple, default="")


def _alarms(status: Row) -> tuple[str, ...]:
    """Return the alarms in the output of ``cluster_status``, such as ``disk on rabbit@n3``."""
    alarms = status.get("alarms")
    return tuple(
        f"{each.get('resource', each.get('type'))} on {each.get('node')}" if isinstance(each, dict) else str(each)
        for each in (alarms if isinstance(alarms, list) else ())
    )


class _Run:
    """The phases and broker samples of one run."""

    def __init__(self, lab: ClusterUnderTest, settings: Settings, ctl: Ctl, progress: Progress) -> None:
        self._lab = lab
        self._settings = settings
        self._ctl = ctl
        self._progress = progress
        self._samples: list[Sample] = []
        self._phase_starts: list[tuple[str, float, float]] = []

    async def execute(self) -> Report:
        loop = asyncio.get_running_loop()
        settings, lab, progress = self._settings, self._lab, self._progress
        login = Login(AMQP_USER, lab.secrets.amqp_password, VHOST, settings.heartbeat, settings.connect_timeout)
        began, used = time.monotonic(), time.process_time()
        fleet = Fleet(settings, login, [(node, lab.address(node)) for node in lab.nodes])
        sampler = loop.create_task(self._sample_periodically())
        killed_at: float | None = None
        fanout_receivers: list[int] = []
        try:
            await self._begin_phase("connecting")
            timeout = max(settings.recovery_timeout, _RAMP_UP_PER_CONNECTION * settings.connections)
            with progress.step(f"{settings.connections} connections of {settings.hypervisors} hypervisors"):
                connected = await fleet.connect(timeout, progress)
            await self._begin_phase("before")
            with progress.step(f"{settings.before:.0f} s of steady load"):
                await asyncio.sleep(settings.before)
                fanout_receivers.append(await fleet.fanout(_FANOUT_TIMEOUT))
            if settings.kill and connected is not None:
                await self._begin_phase("recovering")
                with progress.step(f"killing the broker on {settings.kill} and waiting for recovery"):
                    killed_at = await self._kill()
                    await self._wait_for_recovery(fleet, killed_at)
                await self._begin_phase("after")
                with progress.step(f"{settings.after:.0f} s of steady load after recovery"):
                    await asyncio.sleep(settings.after)
            with progress.step("checking RPC to and from every hypervisor"):
                unreachable = await fleet.find_unreachable(max(settings.recovery_timeout, 2 * settings.rpc_timeout))
                fanout_receivers.append(await fleet.fanout(_FANOUT_TIMEOUT))
            await self._begin_phase("end")
        finally:
            sampler.cancel()
            await asyncio.gather(sampler, return_exceptions=True)
            await fleet.stop()
        status = await asyncio.to_thread(self._ctl.mapping, "cluster_status")
        outcome = self._recovery(fleet, killed_at)
        return Report(
            settings,
            _oldest_version(status),
            connected,
            self._latencies(fleet, killed_at, outcome),
            outcome,
            tuple(sorted(unreachable)),
            tuple(fanout_receivers),
            self._usages(),
            _alarms(status),
            tuple(fleet.events.errors.most_common()),
            (time.process_time() - used) / (time.monotonic() - began),
            resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * 1024,
        )

    async def _kill(self) -> float:
        """Kill the broker and wait for it to exit. Return the time of the signal on the event loop's clock."""
        broker = service("rabbitmq")
        processes = Processes(broker.user, broker.commands)
        signalled = await asyncio.to_thread(processes.send_signal, self._lab, self._settings.kill, "KILL")
        # Containers share the host's wall clock.
        return asyncio.get_running_loop().time() - (time.time() - signalled.sent)

    async def _wait_for_recovery(self, fleet: Fleet, killed_at: float) -> None:
        """Wait until all connections and RPC paths have recovered, or the recovery timeout expires."""
        until = time.monotonic() + self._settings.recovery_timeout
        while time.monotonic() < until:
            await fleet.wait_ready(max(0.0, until - time.monotonic()), self._progress)
            state = recovery(fleet.events.calls, fleet.events.changes, killed_at)
            if state.lost and state.reconnected_s is not None and state.rpc_recovered_s is not None:
                # Calls still in flight may yet time out, which would move the recovery time.
                waiting = fleet.calls_in_flight(killed_at + state.rpc_recovered_s)
                if not waiting:
                    return
                self._progress.detail(f"{waiting} earlier calls are still waiting for a reply")
            else:
                self._progress.detail(f"{len(state.unreachable)} RPC paths have not recovered yet")
            await asyncio.sleep(0.5)

    def _recovery(self, fleet: Fleet, killed_at: float | None) -> Recovery | None:
        return None if killed_at is None else recovery(fleet.events.calls, fleet.events.changes, killed_at)

    def _latencies(
        self, fleet: Fleet, killed_at: float | None, outcome: Recovery | None
    ) -> tuple[tuple[str, Latency], ...]:
        calls = fleet.events.calls
        if killed_at is None or outcome is None:
            return (("before", latency(calls)),)
        recovered_at = killed_at + (
            outcome.rpc_recovered_s if outcome.rpc_recovered_s is not None else self._settings.recovery_timeout
        )
        return (
            ("before", latency(call for call in calls if call.ended < killed_at)),
            ("during", latency(call for call in calls if call.ended >= killed_at and call.started <= recovered_at)),
            ("after", latency(call for call in calls if call.started > recovered_at)),
        )

    async def _sample_periodically(self) -> None:
        while True:
            await self._sample_brokers()
            await asyncio.sleep(_SAMPLE_INTERVAL)

    async def _sample_brokers(self) -> None:
        now = asyncio.get_running_loop().time
        for node in self._lab.nodes:
            sample = await asyncio.to_thread(usage.sample, self._lab, node, now())
            if sample is not None:
                self._samples.append(sample)

    async def _begin_phase(self, phase: str) -> None:
        """Start *phase* with a broker sample, which is also the last sample of the previous phase."""
        now = asyncio.get_running_loop().time
        sampling_began = now()
        await self._sample_brokers()
        self._phase_starts.append((phase, sampling_began, now()))

    def _usages(self) -> tuple[usage.Usage, ...]:
        usages: list[usage.Usage] = []
        for (phase, since, _), (_, _, until) in itertools.pairwise(self._phase_starts):
            samples: Sequence[Sample] = [sample for sample in self._samples if since <= sample.at <= until]
            usages += usage.usage(phase, sorted(samples, key=lambda sample: sample.at))
        return tuple(usages)
