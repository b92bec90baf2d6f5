"""The fleet of conductors, simulated hypervisors and real ones."""

from __future__ import annotations

import asyncio
import json
import resource
import secrets
import time
from collections import deque
from collections.abc import Sequence
from contextlib import nullcontext
from pathlib import Path
from subprocess import PIPE, STDOUT
from typing import Any
from urllib.parse import quote

from quorate.lab.checkers.failover import DEADLINE
from quorate.lib.errors import Problem
from tests.bench.amqp_scale.calls import schedules
from tests.bench.amqp_scale.casts import Casts
from tests.bench.amqp_scale.oslo import encode
from tests.bench.amqp_scale.service import Conductor, Context, Hypervisor, Link

_TICK = 0.2
_SWEEP_CALLS = 16
_SWEEP_POLL_INTERVAL = 0.03
_EXIT_TIMEOUT = 15.0
_SPARE_DESCRIPTORS = 200
"""File descriptors that the process needs besides its connections."""


class Fleet:
    """All services. Create it in the event loop; the simulated ones then begin to connect.

    *python* is the command that runs Python with oslo.messaging. *ca* is the certificate that it is to trust.
    """

    def __init__(self, context: Context, python: Sequence[str] = (), ca: str = "") -> None:
        settings = context.settings
        self._context = context
        self._python = python
        self._ca = ca
        self._conductors = [Conductor(context, host) for host in settings.controllers]
        # These have connections of their own, so that an unconfirmed cast delays no probe.
        self._cast_links = [Link(context, host) for host in settings.controllers]
        self._fanout_link = Link(context, settings.controllers[0])
        self._hypervisors = [Hypervisor(context, number) for number in range(settings.simulated)]
        self.schedules = schedules(settings)
        asyncio.get_running_loop().set_exception_handler(self._on_loop_error)
        context.spawn(self._measure_lag())
        if settings.real:
            context.spawn(self._run_real_services())

    def open_links(self) -> list[Link]:
        """Return the connections that the simulated hypervisors believe to be up."""
        return [link for hypervisor in self._hypervisors for link in hypervisor.links if link.up.is_set()]

    def connected(self) -> bool:
        return len(self.open_links()) == 3 * len(self._hypervisors)

    def start_casts(self, *, fanout: bool) -> Casts:
        return Casts(self._context, [self._fanout_link] if fanout else self._cast_links, fanout=fanout)

    def start_load(self) -> None:
        """End the ramp-up. From now on the hypervisors probe, and may all reconnect at once."""
        self._context.limiter = nullcontext()
        self._context.spawn(self._probe_forever())

    async def sweep(self) -> None:
        """Let each simulated hypervisor probe once more. Only a few calls are under way, so that no backlog grows."""
        hosts = iter(range(len(self._hypervisors)))
        answers = self._context.events.answers

        async def call_in_turn() -> None:
            for host in hosts:
                due = time.monotonic()
                self._context.spawn(self._hypervisors[host].probe(due))
                while due not in answers[host] and time.monotonic() < due + DEADLINE:
                    await asyncio.sleep(_SWEEP_POLL_INTERVAL)

        await asyncio.gather(*(call_in_turn() for _ in range(_SWEEP_CALLS)))

    def fanout(self) -> set[int]:
        """Cast to all hypervisors. Return a set that fills with those that receive the message."""
        context = self._context
        token = secrets.token_hex(8)
        body = encode({"method": "announce", "args": {"token": token}})
        context.spawn(self._conductors[0].send(context.oslo.fanout_exchange("compute"), "", body))
        return context.events.casts[token]

    async def stop(self) -> None:
        """Cancel all tasks, which closes the connections and ends the real services."""
        asyncio.get_running_loop().set_exception_handler(None)
        for task in self._context.tasks:
            task.cancel()
        if self._context.tasks:
            await asyncio.wait(self._context.tasks, timeout=_EXIT_TIMEOUT)

    def _on_loop_error(self, loop: object, details: dict[str, Any]) -> None:
        self._context.events.crashed(details.get("exception") or RuntimeError(details["message"]))

    async def _probe_forever(self) -> None:
        for host, due in self.schedules["simulated"].calls(time.monotonic()):
            await asyncio.sleep(due - time.monotonic())
            self._context.spawn(self._hypervisors[host].probe(due))

    async def _measure_lag(self) -> None:
        while True:
            due = time.monotonic() + _TICK
            await asyncio.sleep(_TICK)
            self._context.events.lagged("simulated", time.monotonic() - due)

    async def _run_real_services(self) -> None:
        """Run ``real_services.py``. It gets the password on standard input, and ends when that is closed."""
        schedule = self.schedules["real"]
        login = self._context.login
        events = self._context.events
        account = f"{login.user}:{quote(login.password, safe='')}"
        urls = {}
        for number in schedule.hosts:
            hosts = ",".join(f"{account}@{address}:{port}" for address, port in login.endpoints(f"hv{number}").values())
            urls[number] = f"rabbit://{hosts}/{login.vhost}"
        job = {"urls": urls, "options": self._context.oslo.options, "rate": schedule.rate, "ca": self._ca}
        source = Path(__file__).with_name("real_services.py").read_text(encoding="utf-8")
        process = await asyncio.create_subprocess_exec(
            *self._python, "-c", source, stdin=PIPE, stdout=PIPE, stderr=STDOUT, start_new_session=True
        )
        assert process.stdin is not None
        assert process.stdout is not None
        other_output: deque[str] = deque(maxlen=4)
        try:
            process.stdin.write(json.dumps(job).encode() + b"\n")
            async for data in process.stdout:
                line = data.decode(errors="replace").replace(account, "***").strip()
                match json.loads(line) if line.startswith('["') else None:
                    case ["answer", number, due, arrived]:
                        events.answers[number].setdefault(due, arrived)
                    case ["cast", number, token]:
                        events.casts[token].add(number)
                    case ["lag", seconds]:
                        events.lagged("real", seconds)
                    case ["error", message]:
                        events.error(f"real: {message}")
                    case ["defect", message]:
                        events.defects[f"a thread of the real services died: {message}"] += 1
                    case _:
                        other_output.append(line)
            events.defects[f"the real services exited with code {await process.wait()}: {' '.join(other_output)}"] += 1
        finally:
            process.stdin.close()
            try:
                await asyncio.wait_for(process.wait(), _EXIT_TIMEOUT / 2)
            except TimeoutError:
                process.terminate()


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
