"""The fleet of simulated hypervisors and conductors, and the RPC traffic between them."""

from __future__ import annotations

import asyncio
import resource
import secrets
import time
from collections.abc import Callable, Sequence

from quorate.admin.progress import Progress
from quorate.lib.errors import Problem
from tests.bench.amqp_scale.connection import ConnectionLost, Login
from tests.bench.amqp_scale.counters import OK, TO_CONDUCTOR, TO_HYPERVISOR, EventLog, all_connected_at
from tests.bench.amqp_scale.service import Context, Service
from tests.bench.amqp_scale.settings import CONDUCTOR, FANOUT, Settings, compute_queues, topic_queue

CONDUCTOR_CALL_EVERY = 3
"""A hypervisor receives one call from a conductor for this many calls of its own."""
_POLL_INTERVAL = 0.05
_CANCEL_INTERVAL = 0.2
_SPARE_DESCRIPTORS = 200
"""File descriptors that the process needs besides its connections."""


class ConnectLimiter:
    """Limit parallel connection attempts during ramp-up. Set *unlimited* to allow a realistic reconnect storm."""

    def __init__(self, limit: int) -> None:
        self._slots = asyncio.Semaphore(limit)
        self.unlimited = False
        self._held = 0

    async def __aenter__(self) -> None:
        if not self.unlimited:
            await self._slots.acquire()
            self._held += 1

    async def __aexit__(self, *_: object) -> None:
        if self._held:
            self._held -= 1
            self._slots.release()


class Fleet:
    """All simulated services. Create and use it in one event loop. *nodes* holds each broker's name and address."""

    def __init__(self, settings: Settings, login: Login, nodes: Sequence[tuple[str, str]]) -> None:
        self.settings = settings
        self._limiter = ConnectLimiter(settings.concurrency)
        self._context = Context(settings, login, nodes, self._limiter)
        mode = settings.queues
        self._conductors = [
            Service(
                self._context,
                -1 - number,
                f"controller{number}",
                "nova-conductor",
                (topic_queue(mode, CONDUCTOR),),
                lambda: None,
            )
            for number in range(settings.conductors)
        ]
        self._hypervisors = [self._hypervisor(number) for number in range(settings.hypervisors)]

    @property
    def events(self) -> EventLog:
        return self._context.events

    def connection_count(self) -> int:
        """Return the number of hypervisor connections that are up."""
        return sum(link.up.is_set() for service in self._hypervisors for link in service.links.values())

    async def connect(self, timeout: float, progress: Progress) -> float | None:
        """Connect all services and start the periodic calls. Return the seconds taken, or None after a timeout."""
        started = asyncio.get_running_loop().time()
        for service in (*self._conductors, *self._hypervisors):
            for link in service.links.values():
                self._context.spawn(link.maintain())
        await self.wait_ready(timeout, progress)
        self._limiter.unlimited = True
        for hypervisor in self._hypervisors:
            self._context.spawn(self._call_periodically(hypervisor))
        moment = all_connected_at(self.events.changes, self.settings.connections)
        return None if moment is None else moment - started

    async def find_unreachable(self, timeout: float) -> frozenset[int]:
        """Make one call from and one to every hypervisor. Return the hypervisors for which either failed."""
        first_call = len(self.events.calls)
        slots = asyncio.Semaphore(4 * self.settings.concurrency)

        async def check(hypervisor: Service) -> None:
            async with slots:
                await self._call_conductor(hypervisor)
                await self._call_hypervisor(hypervisor)

        try:
            async with asyncio.timeout(timeout):
                await asyncio.gather(*(check(service) for service in self._hypervisors))
        except TimeoutError:
            pass
        succeeded = {(call.host, call.direction) for call in self.events.calls[first_call:] if call.outcome == OK}
        numbers = (service.number for service in self._hypervisors)
        return frozenset(
            number for number in numbers if not {(number, TO_CONDUCTOR), (number, TO_HYPERVISOR)} <= succeeded
        )

    async def fanout(self, timeout: float) -> int:
        """Cast to all hypervisors and return how many received the message within *timeout* seconds."""
        self._context.fanout_receivers.clear()
        for conductor in self._conductors:
            try:
                conductor.cast(FANOUT)
                break
            except ConnectionLost:
                continue
        await self._wait_until(lambda: len(self._context.fanout_receivers) >= self.settings.hypervisors, timeout)
        return len(self._context.fanout_receivers)

    async def wait_ready(self, timeout: float, progress: Progress) -> bool:
        """Wait up to *timeout* seconds for all connections. Return whether they are all up."""

        def all_connected() -> bool:
            progress.detail(f"{self.connection_count()} of {self.settings.connections} connections")
            return self.connection_count() >= self.settings.connections and all(
                service.ready for service in self._conductors
            )

        return await self._wait_until(all_connected, timeout)

    def calls_in_flight(self, moment: float) -> int:
        """Count the unfinished calls that started no later than *moment* (event loop time)."""
        return sum(1 for started in self._context.in_flight.values() if started <= moment)

    async def stop(self) -> None:
        """Cancel all tasks and close all connections."""
        # Repeat, because an await that completes at the moment of cancellation can swallow it.
        while tasks := [task for task in self._context.tasks if not task.done()]:
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks, timeout=_CANCEL_INTERVAL)
        # Allow time for the AMQP close handshakes. Any remaining sockets close when the process exits.
        await asyncio.sleep(0.1)

    def _hypervisor(self, number: int) -> Service:
        host = host_name(number)
        queues = compute_queues(self.settings.queues, host, secrets.token_hex(16))
        return Service(self._context, number, host, "nova-compute", queues, lambda: self._on_ready(number))

    def _on_ready(self, number: int) -> None:
        """Test both directions as soon as a hypervisor reconnects, so that its recovery is timed precisely."""
        if self._limiter.unlimited:
            self._context.spawn(self._call_conductor(self._hypervisors[number]))
            self._context.spawn(self._call_hypervisor(self._hypervisors[number]))

    async def _call_periodically(self, hypervisor: Service) -> None:
        """Make calls at a fixed rate without waiting for replies. Hypervisors are staggered over the interval."""
        interval = self.settings.interval
        await asyncio.sleep(interval * hypervisor.number / self.settings.hypervisors)
        count = hypervisor.number
        while True:
            self._context.spawn(self._call_conductor(hypervisor))
            if count % CONDUCTOR_CALL_EVERY == 0:
                self._context.spawn(self._call_hypervisor(hypervisor))
            count += 1
            await asyncio.sleep(interval)

    async def _call_conductor(self, hypervisor: Service) -> None:
        await hypervisor.call(hypervisor.number, TO_CONDUCTOR, CONDUCTOR)

    async def _call_hypervisor(self, hypervisor: Service) -> None:
        number = hypervisor.number
        conductor = self._conductors[number % len(self._conductors)]
        await conductor.call(number, TO_HYPERVISOR, f"compute.{host_name(number)}")

    @staticmethod
    async def _wait_until(condition: Callable[[], bool], timeout: float) -> bool:
        deadline = time.monotonic() + timeout
        while not condition():
            if time.monotonic() > deadline:
                return False
            await asyncio.sleep(_POLL_INTERVAL)
        return True


def host_name(number: int) -> str:
    return f"hv{number:05d}"


def raise_open_file_limit(connections: int) -> None:
    """Raise the soft RLIMIT_NOFILE to fit *connections*. Raises Problem if the hard limit is too low."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    needed = connections + _SPARE_DESCRIPTORS
    if hard != resource.RLIM_INFINITY and needed > hard:
        raise Problem(
            f"{connections} connections need {needed} open files, but the limit is {hard}; raise `ulimit -Hn` or "
            "reduce --hypervisors"
        )
    if soft != resource.RLIM_INFINITY and needed > soft:
        resource.setrlimit(resource.RLIMIT_NOFILE, (needed, hard))
