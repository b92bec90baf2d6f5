"""Choose what to measure: each peer's database, broker, cache and APIs, and the addresses that a peer holds."""

from __future__ import annotations

import itertools
import socket
import time
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager, nullcontext, suppress
from functools import partial
from typing import TYPE_CHECKING

from quorate.agents.common.engine import Engine, Peer, Request, Send
from quorate.agents.sentinel.decide.reports import NOT_READY, Situation, Target
from quorate.agents.sentinel.decide.rule import LATE
from quorate.agents.sentinel.observe.listeners import HttpListener
from quorate.agents.sentinel.observe.probes import INTERVAL, PROBE_MARK, SUSPECT_INTERVAL, Plan
from quorate.lib.probes import tls
from quorate.lib.probes.tcp import HealthCheckError, ProbeConnection
from quorate.lib.system.addresses import is_ipv6, with_port
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

CACHE = "memcached"
MEMBER_INTERVALS = {Request.PLAIN: 0.5, Request.CAUSAL_READ: 0.5, Request.ALARM: 1.0, Request.LED_QUEUE: 1.0}
"""Seconds between two requests while all answers come in time."""
CACHE_INTERVAL = 1.0
HTTP_INTERVAL = 2.0
"""Seconds between two requests to an API. Each takes about 3 ms of CPU time, more than any other probe."""
ADDRESS_INTERVAL = 1.0
"""Seconds between two probe connections to each port of a floating address.

Only some of these connections send an HTTP request.
"""
HTTP_ALLOWANCE = 0.8
"""Seconds of an API's response time that do not count as lateness.

A worker may first have to finish earlier requests, such as logins. The time to connect gets no such allowance.
"""

HANDSHAKES = 3
"""How many round trips in a row one probe of a banned member's link makes, so that a mild loss is found too."""

_PADDING = "x" * 1500
_CACHE_REQUEST = f"get{f' quorate-sentinel-{_PADDING[:230]}' * 6}\r\nstats\r\n".encode()
"""The probe of memcached. Its request and its reply each fill a packet, so that it notices an MTU problem.

The padding is split over six keys, because a key has at most 250 characters.
"""
_TLS = tls.client_context()
"""The TLS settings of the HTTP probes. A probe contains no secret, so the server's certificate is not verified."""


class Planner:
    """Creates the plan of each probe. *scale* is the parameter ``time_scale``."""

    def __init__(self, host: Host, scale: float) -> None:
        self._host = host
        self._scale = scale

    def for_members(
        self,
        situation: Situation,
        addresses: Mapping[str, str],
        engines: Mapping[str, Engine],
        *,
        stopped: Mapping[str, Engine],
        expects_answers: bool,
    ) -> Iterator[tuple[Target, Plan]]:
        """Yield the plans for the members and the APIs of the peers that have these IP *addresses*.

        *engines* are the engines of the running local members. The engines of the *stopped* members still send plain
        requests, because this node's services remain clients of the peers. A refused connection is a failure only if
        *expects_answers* is set.
        """
        for service, engine in engines.items():
            for request, probe in engine.own_probes().items():
                yield Target(situation.node, service, request), Plan(key=engine, probe=probe)
        known = {service: engine for service, engine in stopped.items() if engine.probes_as_client()} | dict(engines)
        for node, address in addresses.items():
            report = situation.reports.get(node) or situation.silent.get(node)
            has_sentinel = report and not report.is_older_version and (node in situation.reports or report.instances)
            # A peer without a sentinel reports no services, so assume that it runs the same services as this node.
            services = report.services if report and has_sentinel else situation.reports[situation.node].services
            for service, instance in services.items():
                is_running = bool(has_sentinel) and node in situation.reports and instance.verdict.state != NOT_READY
                is_expected = expects_answers and is_running
                if instance.member and service in known and node in instance.member.nodes:
                    peer = Peer(node, address, instance.member.test_queue if has_sentinel else "")
                    for request, probe in known[service].probes(peer).items():
                        interval = MEMBER_INTERVALS[request]
                        plan = Plan(key=(known[service], peer), probe=probe, interval=interval, is_expected=is_expected)
                        if service in engines or request is Request.PLAIN:
                            yield Target(node, service, request), plan
                elif instance.scheme and instance.port:
                    listener = HttpListener(service, (address, instance.port), has_tls=instance.scheme == "https")
                    plan = self._http_plan(listener, is_proxy=False, is_expected=is_expected, is_guess=not has_sentinel)
                    yield Target(node, service), plan

    def for_banned(
        self,
        situation: Situation,
        addresses: Mapping[str, str],
        engines: Mapping[str, Engine],
        banned: Mapping[str, str],
    ) -> Iterator[tuple[Target, Plan]]:
        """Yield the plans for the replication links to the *banned* member of each service, once it has stopped.

        Without them, a lossy link would show only when the member returns, and delays all clients again.
        """
        for service, node in banned.items():
            ports = engines[service].replication_ports if service in engines else ()
            if ports and node in addresses and node in situation.reports and not situation.member(node, service):
                send = partial(handshakes, addresses[node], ports, LATE * self._scale)
                plan = Plan(key=(addresses[node], ports), probe=partial(_without_connection, send), is_guess=True)
                yield Target(node, service, Request.REPLICATION), plan

    def for_caches(self, addresses: Mapping[str, str], port: int) -> Iterator[tuple[Target, Plan]]:
        """Yield the probe plans for the peers' memcached servers, which the peers' reports do not list.

        *port* is the port of the local memcached, or 0 if there is none.
        """
        for node, address in addresses.items() if port else ():
            probe = partial(cache_gets, self._host, (address, port))
            yield Target(node, CACHE), Plan(key=(address, port), probe=probe, interval=CACHE_INTERVAL, is_guess=True)

    def for_addresses(
        self, holders: Mapping[str, str], listeners: Collection[HttpListener]
    ) -> Iterator[tuple[Target, Plan]]:
        """Yield the plans for those *listeners* of HAProxy whose floating address is on a peer in *holders*."""
        for listener in listeners:
            if (ip := listener.endpoint[0]) in holders:
                # A firewall may block the controllers but admit the clients, so the probe counts only after a first
                # answer.
                plan = self._http_plan(listener, is_proxy=True, is_expected=True, is_guess=True)
                yield Target(holders[ip], listener.service, address=ip), plan

    def _http_plan(self, listener: HttpListener, *, is_proxy: bool, is_expected: bool, is_guess: bool) -> Plan:
        return Plan(
            key=listener,
            probe=lambda _: http_requests(self._host, listener, is_proxy=is_proxy, scale=self._scale),
            interval=ADDRESS_INTERVAL if is_proxy else HTTP_INTERVAL,
            allowance=HTTP_ALLOWANCE * self._scale,
            is_expected=is_expected,
            is_guess=is_guess,
        )


@contextmanager
def http_requests(host: Host, listener: HttpListener, *, is_proxy: bool, scale: float) -> Iterator[Send]:
    """Yield the function that opens a new connection, and sends a request. A status from 502 to 504 is a failure.

    After a quick request, further connections get no request for SUSPECT_INTERVAL, or for HTTP_INTERVAL if the
    *listener* is a proxy's.
    """
    # Pad the request to a full packet only for a proxy. If large packets are lost, a padded request to an API would
    # keep a worker waiting for the rest of the request.
    padding = _PADDING if is_proxy else ""
    # Apache answers this request without calling Horizon, and an API answers it without a database query.
    request = f"OPTIONS / HTTP/1.0\r\nHost: {with_port(*listener.endpoint)}\r\nX-Padding: {padding}\r\n\r\n"
    due_at = 0.0

    def send(deadline: Deadline) -> None:
        nonlocal due_at
        started = time.monotonic()
        with ProbeConnection(host, listener.endpoint, deadline.within(LATE * scale)) as connection:
            if started < due_at:
                return
            # Give up on this request early. The proxy may have sent it to a hung instance, and that one request must
            # not count as late for the whole window.
            connection.deadline = deadline.within(2 * HTTP_ALLOWANCE * scale)
            stream = tls.TlsConnection(connection, _TLS, resumes=True) if listener.has_tls else connection
            stream.send(request.encode())
            status = stream.receive(4096).partition(b" ")[2][:3]
        if status in (b"502", b"503", b"504"):
            raise HealthCheckError(f"{connection.label} answered with the status {status.decode()}")
        if time.monotonic() - started < HTTP_ALLOWANCE:
            due_at = started + (HTTP_INTERVAL - INTERVAL if is_proxy else SUSPECT_INTERVAL)

    yield send


def _without_connection(send: Send, _: Deadline) -> nullcontext[Send]:
    return nullcontext(send)


def handshakes(address: str, ports: Collection[int], timeout: float, _: Deadline) -> None:
    """Raise HealthCheckError unless the kernel at *address* accepts or refuses each connection within *timeout*."""
    for port in itertools.islice(itertools.cycle(ports), HANDSHAKES):
        with socket.socket(socket.AF_INET6 if is_ipv6(address) else socket.AF_INET) as sock:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, PROBE_MARK)
            sock.settimeout(timeout)
            try:
                with suppress(ConnectionRefusedError):
                    sock.connect((address, port))
            except OSError as error:
                raise HealthCheckError(f"{with_port(address, port)}: {error}", timed_out=True) from None


@contextmanager
def cache_gets(host: Host, endpoint: tuple[str, int], deadline: Deadline) -> Iterator[Send]:
    """Connect to memcached, and yield the function that asks it for its statistics and for keys that do not exist."""
    with ProbeConnection(host, endpoint, deadline) as connection:

        def get(until: Deadline) -> None:
            connection.deadline = until
            connection.send(_CACHE_REQUEST)
            reply = b""
            while reply.count(b"END\r\n") < 2 and b"ERROR" not in reply:
                reply += connection.receive(4096)

        yield get
