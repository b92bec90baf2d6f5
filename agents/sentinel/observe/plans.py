"""Choose what to measure: each peer's database, broker, cache and APIs, and the addresses that a peer holds."""

from __future__ import annotations

import time
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from typing import TYPE_CHECKING

from quorate.agents.common.engine import Engine, Peer, Request, Send
from quorate.agents.sentinel.decide.reports import NOT_READY, Situation, Target
from quorate.agents.sentinel.decide.rule import LATE
from quorate.agents.sentinel.observe.listeners import Listener
from quorate.agents.sentinel.observe.probes import INTERVAL, Plan
from quorate.lib.probes import tls
from quorate.lib.probes.tcp import Connection, HealthCheckError
from quorate.lib.system.addresses import with_port
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

CACHE = "memcached"
MEMBER_INTERVALS = {Request.PLAIN: 0.5, Request.CAUSAL_READ: 0.5, Request.ALARM: 1.0, Request.LED_QUEUE: 1.0}
"""Seconds between two requests while all answers come in time."""
CACHE_INTERVAL = 1.0
HTTP_INTERVAL = 2.0
"""Seconds. Each request costs an API about 3 ms of CPU time, which is the largest part of all probes."""
ADDRESS_INTERVAL = 1.0
"""Seconds between two connections to each port of a floating address. Only some of them get a request."""
HTTP_ALLOWANCE = 0.8
"""Seconds for a worker to finish other requests first, such as logins. The kernel accepts a connection at once."""

_PADDING = "x" * 1500
_CACHE_REQUEST = f"get{f' quorate-sentinel-{_PADDING[:230]}' * 6}\r\nstats\r\n".encode()
"""Both the request and the statistics fill a packet. A key has at most 250 characters."""
_TLS = tls.client_context()
"""The request has no secret, so nothing is verified."""


class Planner:
    """Makes the plans. *scale* is the parameter ``time_scale``."""

    def __init__(self, host: Host, scale: float) -> None:
        self._host = host
        self._scale = scale

    def for_members(
        self,
        situation: Situation,
        addresses: Mapping[str, str],
        engines: Mapping[str, Engine],
        *,
        expects_answers: bool,
    ) -> Iterator[tuple[Target, Plan]]:
        """Yield the plans for the members and the APIs of the peers that have these IP *addresses*.

        *engines* are those of the local members. Unless this node *expects_answers*, no refusal counts as a failure.
        """
        for service, engine in engines.items():
            for request, probe in engine.own_probes().items():
                yield Target(situation.node, service, request), Plan(key=engine, probe=probe)
        for node, address in addresses.items():
            report = situation.reports.get(node) or situation.silent.get(node)
            has_sentinel = report and not report.is_older_version and (node in situation.reports or report.instances)
            # A node without a sentinel is tried on the services that this one has.
            services = report.services if report and has_sentinel else situation.reports[situation.node].services
            for service, instance in services.items():
                is_running = bool(has_sentinel) and node in situation.reports and instance.verdict.state != NOT_READY
                is_expected = expects_answers and is_running
                if instance.member and service in engines and node in instance.member.nodes:
                    peer = Peer(node, address, instance.member.test_queue if has_sentinel else "")
                    for request, probe in engines[service].probes(peer).items():
                        interval = MEMBER_INTERVALS[request]
                        plan = Plan(
                            key=(engines[service], peer), probe=probe, interval=interval, is_expected=is_expected
                        )
                        yield Target(node, service, request), plan
                elif instance.scheme and instance.port:
                    listener = Listener(service, (address, instance.port), has_tls=instance.scheme == "https")
                    plan = self._http_plan(listener, is_proxy=False, is_expected=is_expected, is_guess=not has_sentinel)
                    yield Target(node, service), plan

    def for_caches(self, addresses: Mapping[str, str], port: int) -> Iterator[tuple[Target, Plan]]:
        """Yield the plans for the peers' caches, which no report lists. *port* is that of the local one, or 0."""
        for node, address in addresses.items() if port else ():
            probe = partial(cache_gets, self._host, (address, port))
            yield Target(node, CACHE), Plan(key=(address, port), probe=probe, interval=CACHE_INTERVAL, is_guess=True)

    def for_addresses(
        self, holders: Mapping[str, str], listeners: Collection[Listener]
    ) -> Iterator[tuple[Target, Plan]]:
        """Yield the plans for those *listeners* of HAProxy whose floating address is on a peer in *holders*."""
        for listener in listeners:
            if (ip := listener.endpoint[0]) in holders:
                # A firewall may keep the controllers away from an address, and not the clients.
                plan = self._http_plan(listener, is_proxy=True, is_expected=True, is_guess=True)
                yield Target(holders[ip], listener.service, address=ip), plan

    def _http_plan(self, listener: Listener, *, is_proxy: bool, is_expected: bool, is_guess: bool) -> Plan:
        return Plan(
            key=listener,
            # Where large packets are lost, an API's worker would wait for the rest of the request. A proxy need not.
            probe=lambda _: http_requests(self._host, listener, _PADDING if is_proxy else "", scale=self._scale),
            interval=ADDRESS_INTERVAL if is_proxy else HTTP_INTERVAL,
            allowance=HTTP_ALLOWANCE * self._scale,
            is_expected=is_expected,
            is_guess=is_guess,
        )


@contextmanager
def http_requests(host: Host, listener: Listener, padding: str, *, scale: float) -> Iterator[Send]:
    """Yield the function that opens a new connection, and sends a request with this *padding* if that is due.

    It is due after HTTP_INTERVAL, and after any request that was slow. A status from 502 to 504 is a failure.
    """
    # Apache answers this without Horizon, and an API without its database.
    request = f"OPTIONS / HTTP/1.0\r\nHost: {with_port(*listener.endpoint)}\r\nX-Padding: {padding}\r\n\r\n"
    due_at = 0.0

    def send(deadline: Deadline) -> None:
        nonlocal due_at
        started = time.monotonic()
        with Connection(host, listener.endpoint, deadline.within(LATE * scale)) as connection:
            if started < due_at:
                return
            # One request that a proxy has sent to a hung instance must not stand for the whole window.
            connection.deadline = deadline.within(2 * HTTP_ALLOWANCE * scale)
            stream = tls.TlsConnection(connection, _TLS) if listener.has_tls else connection
            stream.send(request.encode())
            status = stream.receive(4096).partition(b" ")[2][:3]
        if status in (b"502", b"503", b"504"):
            raise HealthCheckError(f"{connection.label} answered with the status {status.decode()}")
        if time.monotonic() - started < HTTP_ALLOWANCE:
            due_at = started + HTTP_INTERVAL - INTERVAL

    yield send


@contextmanager
def cache_gets(host: Host, endpoint: tuple[str, int], deadline: Deadline) -> Iterator[Send]:
    """Connect to memcached, and yield the function that asks it for its statistics and for keys that do not exist."""
    with Connection(host, endpoint, deadline) as connection:

        def get(until: Deadline) -> None:
            connection.deadline = until
            connection.send(_CACHE_REQUEST)
            reply = b""
            while reply.count(b"END\r\n") < 2 and b"ERROR" not in reply:
                reply += connection.receive(4096)

        yield get
