"""A swarm on the lab: in a vhost of its own, with a broker killed under it, and the brokers watched meanwhile."""

from __future__ import annotations

import asyncio
import itertools
import logging
import resource
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import TYPE_CHECKING

from quorate.lab.cluster.broker_adapter import command_runner
from quorate.lab.cluster.config import AMQP_USER
from quorate.lab.faults.process import Processes
from quorate.lab.progress import Progress
from quorate.lab.services import service
from quorate.lab.bench.amqp_scale import usage
from quorate.lab.bench.amqp_scale.report import Report
from quorate.lab.bench.amqp_scale.settings import Settings
from quorate.lab.bench.amqp_scale.fleet import Swarm, allow_descriptors
from quorate.lab.bench.amqp_scale.counters import Latency, Recovery, latency, recovery
from quorate.lab.bench.amqp_scale.usage import Sample
from quorate.lab.bench.amqp_scale.connection import Login
from quorate.lib.admin.rabbitmq.collect import policy, read_members, text
from quorate.lib.admin.rabbitmq.ctl import Ctl

if TYPE_CHECKING:
    from quorate.lab.cluster.lab import Lab

VHOST = "swarm"
_EVERY = 5.0
"""Seconds between two looks at the brokers."""
_FANOUT = 15.0
_COMMAND = 300.0
"""Seconds for a rabbitmqctl: the vhost goes with thousands of queues."""
_PER_CONNECTION = 0.2
"""Seconds that the opening of the swarm gets for each connection, at least :attr:`Settings.settle` in all."""


def measure(lab: Lab, settings: Settings, progress: Progress | None = None) -> Report:
    """Run the swarm on *lab*, which has to be whole; afterwards the swarm's vhost is gone.

    Raises :class:`Problem` for a node that the lab does not have, or too many connections for this process.
    """
    progress = progress or Progress()
    if settings.kill:
        lab.address(settings.kill)
    allow_descriptors(settings.connections + 3 * settings.workers)
    # Thousands of refused connections are what is looked at, and not a page of warnings each.
    logging.getLogger("pika").setLevel(logging.CRITICAL)
    ctl = Ctl(command_runner(lab, without=settings.kill), timeout=_COMMAND)
    with _vhost(ctl, settings):
        return asyncio.run(_Run(lab, settings, ctl, progress).all())


@contextmanager
def _vhost(ctl: Ctl, settings: Settings) -> Iterator[None]:
    """The swarm's own vhost: its thousands of queues go with it. Mirrored as the lab mirrors, for classic queues."""
    if VHOST in [text(row, "name") for row in ctl.rows("list_vhosts", "name")]:
        ctl.text("delete_vhost", VHOST)
    ctl.text("add_vhost", VHOST)
    try:
        ctl.text("set_permissions", "--vhost", VHOST, AMQP_USER, ".*", ".*", ".*")
        for row in ctl.rows("list_policies", "--vhost", "/") if settings.queues == "classic" else ():
            known = policy("/", row)
            if known.mirrors:
                definition = str(row.get("definition"))
                ctl.text("set_policy", "--vhost", VHOST, "--apply-to", "queues", known.name, known.pattern, definition)
        yield
    finally:
        ctl.text("delete_vhost", VHOST)


class _Run:
    """One run, phase after phase."""

    def __init__(self, lab: Lab, settings: Settings, ctl: Ctl, progress: Progress) -> None:
        self._lab = lab
        self._settings = settings
        self._ctl = ctl
        self._progress = progress
        self._samples: list[Sample] = []
        self._marks: list[tuple[str, float, float]] = []

    async def all(self) -> Report:
        loop = asyncio.get_running_loop()
        settings, lab, progress = self._settings, self._lab, self._progress
        login = Login(AMQP_USER, lab.secrets.amqp_password, VHOST, settings.heartbeat, settings.patience)
        began, used = time.monotonic(), time.process_time()
        swarm = Swarm(settings, login, [(node, lab.address(node)) for node in lab.nodes])
        watching = loop.create_task(self._watch())
        killed: float | None = None
        heard: list[int] = []
        try:
            await self._mark("connecting")
            deadline = max(settings.recovery_timeout, _PER_CONNECTION * settings.connections)
            with progress.step(f"{settings.connections} connections of {settings.hypervisors} hypervisors"):
                connected = await swarm.connect(deadline, progress)
            await self._mark("before")
            with progress.step(f"{settings.before:.0f} s of calls before"):
                await asyncio.sleep(settings.before)
                heard.append(await swarm.fanout(_FANOUT))
            if settings.kill and connected is not None:
                await self._mark("recovering")
                with progress.step(f"SIGKILL to the broker of {settings.kill}, until everybody answers again"):
                    killed = await self._kill()
                    await self._recovered(swarm, killed)
                await self._mark("after")
                with progress.step(f"{settings.after:.0f} s of calls after"):
                    await asyncio.sleep(settings.after)
            with progress.step("roll-call"):
                silent = await swarm.roll_call(max(settings.recovery_timeout, 2 * settings.rpc_timeout))
                heard.append(await swarm.fanout(_FANOUT))
            await self._mark("end")
        finally:
            watching.cancel()
            await asyncio.gather(watching, return_exceptions=True)
            await swarm.stop()
        told = await asyncio.to_thread(read_members, self._ctl)
        after = self._recovery(swarm, killed)
        return Report(
            settings,
            ".".join(map(str, told.version)),
            connected,
            self._latencies(swarm, killed, after),
            after,
            tuple(sorted(silent)),
            tuple(heard),
            self._usages(),
            told.alarms,
            tuple(swarm.tally.errors.most_common()),
            (time.process_time() - used) / (time.monotonic() - began),
            resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * 1024,
        )

    async def _kill(self) -> float:
        """SIGKILL to the broker, seen to be gone; the moment of it on the loop's clock."""
        broker = service("rabbitmq")
        processes = Processes(broker.user, broker.commands)
        strike = await asyncio.to_thread(processes.send_signal, self._lab, self._settings.kill, "KILL")
        # The node's wall clock is this machine's.
        return asyncio.get_running_loop().time() - (time.time() - strike.sent)

    async def _recovered(self, swarm: Swarm, killed: float) -> None:
        """Until every connection is there and every hurt way was answered; not longer than the settings allow."""
        until = time.monotonic() + self._settings.recovery_timeout
        while time.monotonic() < until:
            await swarm.wait_ready(max(0.0, until - time.monotonic()), self._progress)
            seen = recovery(swarm.tally.calls, swarm.tally.changes, killed)
            if seen.lost and seen.reconnected is not None and seen.answering is not None:
                # Calls that were under way may still fail; they are counted when they have.
                waiting = swarm.waiting(killed + seen.answering)
                if not waiting:
                    return
                self._progress.detail(f"{waiting} calls from before are still unanswered")
            else:
                self._progress.detail(f"{len(seen.silent)} ways are not answered yet")
            await asyncio.sleep(0.5)

    def _recovery(self, swarm: Swarm, killed: float | None) -> Recovery | None:
        return None if killed is None else recovery(swarm.tally.calls, swarm.tally.changes, killed)

    def _latencies(self, swarm: Swarm, killed: float | None, after: Recovery | None) -> tuple[tuple[str, Latency], ...]:
        calls = swarm.tally.calls
        if killed is None or after is None:
            return (("before", latency(calls)),)
        over = killed + (after.answering if after.answering is not None else self._settings.recovery_timeout)
        return (
            ("before", latency(one for one in calls if one.ended < killed)),
            ("during", latency(one for one in calls if one.ended >= killed and one.begun <= over)),
            ("after", latency(one for one in calls if one.begun > over)),
        )

    async def _watch(self) -> None:
        """The brokers, every few seconds."""
        while True:
            await self._look()
            await asyncio.sleep(_EVERY)

    async def _look(self) -> None:
        now = asyncio.get_running_loop().time
        for node in self._lab.nodes:
            seen = await asyncio.to_thread(usage.sample, self._lab, node, now())
            if seen is not None:
                self._samples.append(seen)

    async def _mark(self, phase: str) -> None:
        """A phase begins, with a look at the brokers that the one before ends with."""
        now = asyncio.get_running_loop().time
        looked = now()
        await self._look()
        self._marks.append((phase, looked, now()))

    def _usages(self) -> tuple[usage.Usage, ...]:
        found: list[usage.Usage] = []
        for (phase, since, _), (_, _, until) in itertools.pairwise(self._marks):
            inside: Sequence[Sample] = [one for one in self._samples if since <= one.at <= until]
            found += usage.usage(phase, sorted(inside, key=lambda one: one.at))
        return tuple(found)
