"""Test the instances on the other nodes as their clients do, so that nothing depends on what a sick node says.

Normally this only opens connections. While the sentinels investigate, it also times a request to each member.
"""

from __future__ import annotations

import errno
import select
import socket
import time
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import ExitStack, suppress
from functools import partial
from typing import TYPE_CHECKING

from quorate.agents.common.clustered import Clustered
from quorate.agents.network.haproxy import Haproxy
from quorate.agents.sentinel.background import Tasks
from quorate.agents.sentinel.decide.evidence import SLOW_WORK, is_struggling
from quorate.agents.sentinel.decide.reports import Path, Probe, Reach, Situation, Target
from quorate.lib.ocf.log import Log
from quorate.lib.probes.haproxy import Server
from quorate.lib.probes.tcp import LOCAL_ERRORS, Connection, HealthCheckError, NotConnectedError
from quorate.lib.system.addresses import is_ipv6
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

CONNECT_INTERVAL = 2.0
TIMEOUT = 0.95
"""Seconds for a connection or a request."""
REQUEST_LIFETIME = 2.0
CONNECTION_LIFETIME = 5.0

Endpoint = tuple[str, int]


class Probes:
    """The latest tests of the peers. They run in the background."""

    def __init__(self, host: Host, log: Log) -> None:
        self._host = host
        self._tasks = Tasks(log)
        self._connect_at = 0.0
        self._connections: dict[Target, Probe] = {}
        self._connections_until = 0.0
        self._requests: dict[Target, tuple[float, Probe]] = {}

    def results(self, now: float) -> dict[Target, Probe]:
        """Return the results that are still current at the monotonic time *now*."""
        results = dict(self._connections) if now <= self._connections_until else {}
        for target, (until, probe) in self._requests.copy().items():
            # A broker gets its request on another port, so its answer does not show that clients can connect.
            hides_failure = probe.reach == Reach.CONNECTED and results.get(target, probe).reach != Reach.CONNECTED
            if now <= until:
                results[target] = Probe(results[target].reach, probe.seconds) if hides_failure else probe
        return results

    def test_connections(
        self, situation: Situation, addresses: Mapping[str, str], proxies: Collection[Haproxy]
    ) -> None:
        """Connect to the instances on the nodes in *addresses* for which *proxies* have no result, if that is due."""
        if situation.now >= self._connect_at:
            self._connect_at = situation.now + CONNECT_INTERVAL
            test = partial(self._test_connections, _endpoints(situation, addresses), addresses, proxies)
            self._tasks.start("connect to the peers", test)

    def send_requests(self, situation: Situation, addresses: Mapping[str, str], members: Collection[Clustered]) -> None:
        """Send a request to each peer of the local *members* on the nodes in *addresses*."""
        own = situation.reports[situation.node].members()
        for agent in members:
            for node, address in agent.peers().items():
                if node not in addresses:
                    continue
                if agent.answers_peers:
                    self._start(Target(node, agent.name), partial(agent.probe_peer, address))
                # The servers log these connections, so they are made only while their clients wait.
                if agent.cluster_ports() and agent.name in own and own[agent.name].wait >= SLOW_WORK:
                    endpoint = (address, agent.cluster_ports()[0])
                    self._start(Target(node, agent.name, Path.CLUSTER), partial(self._connect, endpoint))
        if any(is_struggling(situation, node) for node in addresses):
            # These requests cost CPU time, so they are sent only if some node may be unable to check its own APIs.
            for target, endpoint in _endpoints(situation, addresses).items():
                if target.service not in situation.clusters():
                    self._start(target, partial(self._send_http_request, endpoint))

    def _start(self, target: Target, request: Callable[[Deadline], None]) -> None:
        def run() -> None:
            probe = timed(request)
            self._requests[target] = (time.monotonic() + REQUEST_LIFETIME, probe)

        self._tasks.start(f"probe the {target.path} port of {target.service} on {target.node}", run)

    def _connect(self, endpoint: Endpoint, deadline: Deadline) -> None:
        Connection(self._host, endpoint, deadline).close()

    def _send_http_request(self, endpoint: Endpoint, deadline: Deadline) -> None:
        with Connection(self._host, endpoint, deadline) as connection:
            connection.send(b"HEAD / HTTP/1.0\r\n\r\n")
            connection.receive(4096)

    def _test_connections(
        self, endpoints: Mapping[Target, Endpoint], nodes: Collection[str], proxies: Collection[Haproxy]
    ) -> None:
        reaches: dict[Target, Reach] = {}
        for proxy in proxies:
            with suppress(HealthCheckError):
                reaches |= seen_by_proxy(proxy.servers(Deadline(self._host.clock, TIMEOUT)))
        untested = {target: endpoint for target, endpoint in endpoints.items() if target not in reaches}
        connected = connect_all(untested.values(), TIMEOUT)
        reaches |= {target: connected[endpoint] for target, endpoint in untested.items()}
        self._connections = {target: Probe(reach) for target, reach in reaches.items() if target.node in nodes}
        self._connections_until = time.monotonic() + CONNECTION_LIFETIME


def _endpoints(situation: Situation, addresses: Mapping[str, str]) -> dict[Target, Endpoint]:
    endpoints = {}
    for node, address in addresses.items():
        # A node that has never reported is tried on the ports that this one has.
        report = situation.reports.get(node) or situation.silent.get(node) or situation.reports[situation.node]
        for instance in report.instances.values():
            if instance.port:
                endpoints[Target(node, instance.agent)] = (address, instance.port)
    return endpoints


def timed(request: Callable[[Deadline], None]) -> Probe:
    """Send *request*, and return how long it took. An error from the server is an answer too."""
    started = time.monotonic()
    try:
        request(Deadline(time, TIMEOUT))
    except NotConnectedError as error:
        return Probe(_reach(error.code))
    except HealthCheckError:
        pass
    return Probe(Reach.CONNECTED, round(time.monotonic() - started, 3))


def seen_by_proxy(servers: Iterable[Server]) -> dict[Target, Reach]:
    """Return what HAProxy's last checks of the databases and brokers show. Those of HTTP services are too rare.

    See check_status in https://docs.haproxy.org/2.6/management.html#9.1.
    """
    reaches = {}
    for server in servers:
        if server.is_http:
            continue
        check = server.check.removeprefix("* ")
        target = Target(server.name, server.service)
        if check == "L4TOUT":
            reaches[target] = Reach.UNREACHABLE
        elif check == "L4CON":
            reaches[target] = Reach.REFUSED
        elif check.startswith(("L4OK", "L6", "L7")):
            reaches.setdefault(target, Reach.CONNECTED)
    return reaches


def connect_all(endpoints: Collection[Endpoint], timeout: float) -> dict[Endpoint, Reach]:
    """Connect to all (IP address, port) *endpoints* at once, and wait for at most *timeout* seconds.

    Raises OSError if this process lacks descriptors, ports or memory.
    """
    reaches = {}
    pending = {}
    poll = select.poll()
    with ExitStack() as stack:
        for endpoint in endpoints:
            client = stack.enter_context(socket.socket(socket.AF_INET6 if is_ipv6(endpoint[0]) else socket.AF_INET))
            client.setblocking(False)
            code = client.connect_ex(endpoint)
            if code in LOCAL_ERRORS:
                raise OSError(code, errno.errorcode[code])
            reaches[endpoint] = _reach(code)
            if code == errno.EINPROGRESS:
                pending[client.fileno()] = (endpoint, client)
                poll.register(client, select.POLLOUT)
        end = time.monotonic() + timeout
        while pending:
            events = poll.poll(max(0.0, end - time.monotonic()) * 1000)
            if not events:
                break
            for descriptor, _ in events:
                poll.unregister(descriptor)
                endpoint, client = pending.pop(descriptor)
                reaches[endpoint] = _reach(client.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR))
    return reaches


def _reach(code: int | None) -> Reach:
    if code == 0:
        return Reach.CONNECTED
    return Reach.REFUSED if code in (errno.ECONNREFUSED, errno.ECONNRESET) else Reach.UNREACHABLE
