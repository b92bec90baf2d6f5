"""Choose what to measure: each peer's database, broker, cache and APIs, and the addresses that a peer holds."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager, nullcontext
from functools import partial
from typing import TYPE_CHECKING

from quorate.agents.common.engine import Engine, Peer, Send
from quorate.agents.sentinel.decide.reports import NOT_READY, Situation, Target
from quorate.agents.sentinel.observe.listeners import Listener
from quorate.agents.sentinel.observe.probes import INTERVAL, Plan
from quorate.lib.probes import tls
from quorate.lib.probes.tcp import Connection, HealthCheckError
from quorate.lib.system.addresses import with_port
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

CACHE = "memcached"
HTTP_INTERVAL = 1.0
HTTP_ALLOWANCE = 0.3
"""Seconds. A worker may first have to finish another request, such as a login."""

_PADDING = "x" * 1500
_TLS = tls.client_context()
"""The request has no secret, so nothing is verified."""


def peer_plans(
    host: Host,
    situation: Situation,
    addresses: Mapping[str, str],
    engines: Mapping[str, Engine],
    cache_port: int,
    *,
    expects_answers: bool,
) -> Iterator[tuple[Target, Plan]]:
    """Yield the plans for the peers that have these IP *addresses*. *engines* are those of the local members.

    Unless this node *expects_answers*, no refusal counts as a failure.
    """
    own = situation.reports[situation.node]
    for service, engine in engines.items():
        for request, probe in engine.own_probes().items():
            yield Target(situation.node, service, request), Plan(key=engine, probe=probe)
    for node, address in addresses.items():
        if node in situation.absent:
            continue
        report = situation.reports.get(node) or situation.silent.get(node)
        # A node without a sentinel is tried on the services that this one has.
        has_sentinel = report and not report.is_older_version and (node in situation.reports or report.instances)
        services = report.services if report and has_sentinel else own.services
        if cache_port:
            cache = (address, cache_port)
            yield Target(node, CACHE), Plan(key=cache, probe=partial(cache_gets, host, cache), is_guess=True)
        for service, instance in services.items():
            is_expected = expects_answers and node in situation.reports and instance.verdict.state != NOT_READY
            if instance.member and service in engines and node in instance.member.nodes:
                peer = Peer(node, address, instance.member.test_queue if has_sentinel else "")
                for request, probe in engines[service].probes(peer).items():
                    plan = Plan(key=(engines[service], peer), probe=probe, is_expected=is_expected)
                    yield Target(node, service, request), plan
            elif instance.scheme and instance.port:
                listener = Listener(service, (address, instance.port), has_tls=instance.scheme == "https")
                yield (
                    Target(node, service),
                    _http_plan(host, listener, is_expected=is_expected, is_guess=not has_sentinel),
                )


def address_plans(
    host: Host, holders: Mapping[str, str], listeners: Collection[Listener]
) -> Iterator[tuple[Target, Plan]]:
    """Yield the plans for those *listeners* of HAProxy whose floating address is on a peer in *holders*."""
    for ip, holder in holders.items():
        on_address = [listener for listener in listeners if listener.endpoint[0] == ip]
        interval = max(HTTP_INTERVAL, 2 * INTERVAL * len(on_address))
        for listener in on_address:
            # A firewall may keep the controllers away from an address, and not the clients.
            plan = _http_plan(host, listener, interval, is_expected=True, is_guess=True)
            yield Target(holder, listener.service, address=ip), plan


def _http_plan(
    host: Host, listener: Listener, interval: float = HTTP_INTERVAL, *, is_expected: bool, is_guess: bool
) -> Plan:
    return Plan(
        key=listener,
        probe=lambda _: nullcontext(partial(send_http_request, host, listener)),
        interval=interval,
        allowance=HTTP_ALLOWANCE,
        is_expected=is_expected,
        is_guess=is_guess,
    )


def send_http_request(host: Host, listener: Listener, deadline: Deadline) -> None:
    """Send a request that fills a packet, on a new connection. Raises HealthCheckError for a status from 502."""
    # Apache answers this without Horizon, and an API without its database.
    request = f"OPTIONS / HTTP/1.0\r\nHost: {with_port(*listener.endpoint)}\r\nX-Padding: {_PADDING}\r\n\r\n"
    with Connection(host, listener.endpoint, deadline) as connection:
        stream = tls.TlsConnection(connection, _TLS) if listener.has_tls else connection
        stream.send(request.encode())
        status = stream.receive(4096).partition(b" ")[2][:3]
    if status in (b"502", b"503", b"504"):
        raise HealthCheckError(f"{connection.label} answered with the status {status.decode()}")


@contextmanager
def cache_gets(host: Host, endpoint: tuple[str, int], deadline: Deadline) -> Iterator[Send]:
    """Connect to memcached, and yield the function that asks it for a key that does not exist."""
    with Connection(host, endpoint, deadline) as connection:

        def get(until: Deadline) -> None:
            connection.deadline = until
            connection.send(b"get quorate-sentinel\r\n")
            connection.receive(4096)

        yield get
