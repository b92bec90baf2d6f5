"""The swarm itself: its services, their rhythm, and waiting for what it is to become."""

from __future__ import annotations

import asyncio
import resource
import secrets
import time
from collections.abc import Callable, Sequence

from quorate.lab.progress import Progress
from quorate.lab.bench.amqp_scale.service import Service, Surroundings
from quorate.lab.bench.amqp_scale.settings import CONDUCTOR, FANOUT, Settings, compute_queues, topic_queue
from quorate.lab.bench.amqp_scale.counters import DOWN, OK, UP, Tally, connected
from quorate.lab.bench.amqp_scale.connection import Login, Lost
from quorate.lib.errors import Problem

DOWN_EVERY = 3
"""A hypervisor is called once while it calls so often itself."""
_LOOK = 0.05
_AGAIN = 0.2
_SPARE = 200
"""File descriptors that the process needs besides its connections."""


class Gate:
    """Lets so many in at once; everybody, when it is *open*."""

    def __init__(self, places: int) -> None:
        self._places = asyncio.Semaphore(places)
        self.open = False
        self._inside = 0

    async def __aenter__(self) -> None:
        if not self.open:
            await self._places.acquire()
            self._inside += 1

    async def __aexit__(self, *_: object) -> None:
        if self._inside:
            self._inside -= 1
            self._places.release()


class Swarm:
    """Made and used inside one event loop. *nodes*: name and address of each broker."""

    def __init__(self, settings: Settings, login: Login, nodes: Sequence[tuple[str, str]]) -> None:
        self.settings = settings
        self._gate = Gate(settings.at_once)
        self._around = Surroundings(settings, login, nodes, self._gate)
        kind = settings.queues
        self._workers = [
            Service(
                self._around,
                -1 - number,
                f"controller{number}",
                "nova-conductor",
                (topic_queue(kind, CONDUCTOR),),
                lambda: None,
            )
            for number in range(settings.workers)
        ]
        self._hypervisors = [self._hypervisor(number) for number in range(settings.hypervisors)]

    @property
    def tally(self) -> Tally:
        return self._around.tally

    def ready(self) -> int:
        """How many connections of hypervisors are there."""
        return sum(link.up.is_set() for one in self._hypervisors for link in one.links.values())

    async def connect(self, deadline: float, progress: Progress) -> float | None:
        """Begin, and wait until everybody is there: the seconds it took; None when somebody was not in time."""
        begun = asyncio.get_running_loop().time()
        for service in (*self._workers, *self._hypervisors):
            for link in service.links.values():
                self._around.begin(link.keep())
        wanted = self.settings.connections

        def there() -> bool:
            progress.detail(f"{self.ready()} of {wanted} connections")
            return self.ready() >= wanted and all(one.ready for one in self._workers)

        await self._until(there, deadline)
        self._gate.open = True
        for hypervisor in self._hypervisors:
            self._around.begin(self._beat(hypervisor))
        moment = connected(self.tally.changes, wanted)
        return None if moment is None else moment - begun

    async def roll_call(self, deadline: float) -> frozenset[int]:
        """Every hypervisor calls, and is called, once; those that were not answered, or did not answer, in time."""
        began = len(self.tally.calls)
        pace = asyncio.Semaphore(4 * self.settings.at_once)

        async def both(hypervisor: Service) -> None:
            async with pace:
                await self._call_up(hypervisor)
                await self._call_down(hypervisor)

        try:
            async with asyncio.timeout(deadline):
                await asyncio.gather(*(both(one) for one in self._hypervisors))
        except TimeoutError:
            pass
        good = {(call.host, call.way) for call in self.tally.calls[began:] if call.outcome == OK}
        numbers = (one.number for one in self._hypervisors)
        return frozenset(one for one in numbers if not {(one, UP), (one, DOWN)} <= good)

    async def fanout(self, deadline: float) -> int:
        """One cast to all hypervisors; how many heard it within *deadline* seconds."""
        self._around.heard.clear()
        for worker in self._workers:
            try:
                worker.cast(FANOUT)
                break
            except Lost:
                continue
        await self._until(lambda: len(self._around.heard) >= self.settings.hypervisors, deadline)
        return len(self._around.heard)

    async def wait_ready(self, deadline: float, progress: Progress) -> bool:
        """Whether all connections are there, waiting at most *deadline* seconds for it."""

        def there() -> bool:
            progress.detail(f"{self.ready()} of {self.settings.connections} connections")
            return self.ready() >= self.settings.connections and all(one.ready for one in self._workers)

        return await self._until(there, deadline)

    def waiting(self, moment: float) -> int:
        """How many calls that began by *moment* (of the loop's clock) have not ended."""
        return sum(1 for begun in self._around.under_way.values() if begun <= moment)

    async def stop(self) -> None:
        """Let go of everything."""
        # Again until all have ended: what completes in the very moment of a cancellation may swallow it.
        while tasks := [task for task in self._around.tasks if not task.done()]:
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks, timeout=_AGAIN)
        # The goodbyes that were begun get a moment; what is left ends with the process.
        await asyncio.sleep(0.1)

    def _hypervisor(self, number: int) -> Service:
        host = host_name(number)
        queues = compute_queues(self.settings.queues, host, secrets.token_hex(16))
        return Service(self._around, number, host, "nova-compute", queues, lambda: self._whole(number))

    def _whole(self, number: int) -> None:
        """A hypervisor that has all its connections (again) reports at once, and is called: it is known soon."""
        if self._gate.open:
            self._around.begin(self._call_up(self._hypervisors[number]))
            self._around.begin(self._call_down(self._hypervisors[number]))

    async def _beat(self, hypervisor: Service) -> None:
        """Calls at an even pace, each hypervisor at its own moment, whatever became of the calls before."""
        interval = self.settings.interval
        await asyncio.sleep(interval * hypervisor.number / self.settings.hypervisors)
        beats = hypervisor.number
        while True:
            self._around.begin(self._call_up(hypervisor))
            if beats % DOWN_EVERY == 0:
                self._around.begin(self._call_down(hypervisor))
            beats += 1
            await asyncio.sleep(interval)

    async def _call_up(self, hypervisor: Service) -> None:
        await hypervisor.call(hypervisor.number, UP, CONDUCTOR)

    async def _call_down(self, hypervisor: Service) -> None:
        number = hypervisor.number
        worker = self._workers[number % len(self._workers)]
        await worker.call(number, DOWN, f"compute.{host_name(number)}")

    @staticmethod
    async def _until(good: Callable[[], bool], deadline: float) -> bool:
        until = time.monotonic() + deadline
        while not good():
            if time.monotonic() > until:
                return False
            await asyncio.sleep(_LOOK)
        return True


def host_name(number: int) -> str:
    return f"hv{number:05d}"


def allow_descriptors(wanted: int) -> None:
    """Let this process have *wanted* connections open. Raises :class:`Problem` when the system does not."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    needed = wanted + _SPARE
    if hard != resource.RLIM_INFINITY and needed > hard:
        raise Problem(f"{wanted} connections need {needed} open files, and this process may have {hard} (ulimit -Hn)")
    if soft != resource.RLIM_INFINITY and needed > soft:
        resource.setrlimit(resource.RLIMIT_NOFILE, (needed, hard))
