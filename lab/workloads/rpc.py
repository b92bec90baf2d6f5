"""Calls, casts and fanouts of the real oslo.messaging, between machines that reach the brokers as hypervisors do."""

from __future__ import annotations

import itertools
import json
import secrets
import socket
from collections.abc import Generator, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Any

from quorate.lab.checkers.rpc import EXCHANGE, RECEIVED, RpcChecker
from quorate.lab.cluster.clients import Endpoint, RpcHost
from quorate.lab.workloads import link
from quorate.lab.workloads.base import Call, LoadProfile, Refused, Uncertain
from quorate.lib.cluster.parallel import call_each
from quorate.lib.errors import Failed
from quorate.lib.scripts import read_script
from quorate.lib.untrusted import decode_json, printable

if TYPE_CHECKING:
    from quorate.lab.checkers.base import Checker
    from quorate.lab.cluster.under_test import ClusterUnderTest
    from quorate.lab.history import Op

RPC = "rpc"
STOCK_RPC = "rpc-stock"
PROCESS_NAME = "quorate-rpc"
"""The name of the program on each host, as ps shows it."""
_PROGRAM = read_script(__name__, "rpc_host.py")
_REPLY = {"done": [frozenset({"cast", "fanout", "call"})], "error": str, "received": {"cast": [int], "fanout": [int]}}
_MAX_REPLY = 8 << 20
# All values are in seconds. A host replies this long before the deadline, to report the messages that were confirmed.
_REPLY_MARGIN = 0.5
_START_TIMEOUT = 90.0
_STOP_TIMEOUT = 25.0


class Rpc:
    """Operations: see :class:`RpcChecker`. The node of an operation is the machine that sends the messages.

    With *stock*, the clients have oslo.messaging's default timeouts and connect directly to the brokers. Their failover
    time is reported for comparison, and is not judged.
    """

    service = "rabbitmq"
    pure = frozenset({RECEIVED})
    profile = LoadProfile(rate=6, min_rate=3)

    def __init__(self, *, stock: bool = False) -> None:
        self.name = STOCK_RPC if stock else RPC
        self.description = (
            "the same with oslo.messaging's defaults and no proxy, only for comparison"
            if stock
            else "oslo.messaging calls, casts and fanouts on a hypervisor's path; no confirmed cast may be lost"
        )
        self._stock = stock
        self._token = secrets.token_hex(16)
        self._peers: dict[str, str] = {}
        self._controllers: Sequence[str] = ()

    def prepare(self, cluster: ClusterUnderTest) -> None:
        self._controllers = cluster.nodes

    @contextmanager
    def hosts(self, cluster: ClusterUnderTest) -> Iterator[Sequence[Endpoint]]:
        topic = f"{cluster.prefix}chaos-rpc-{secrets.token_hex(4)}"
        endpoints: list[Endpoint] = []
        with cluster.rpc_hosts(stock=self._stock) as hosts:
            by_name = {host.name: host for host in hosts}
            # A controller can fail, so the other hosts send no messages to a controller.
            ring = [name for name in by_name if name not in cluster.nodes]
            self._peers = {name: name for name in by_name} | dict(zip(ring, ring[1:] + ring[:1], strict=True))
            try:
                call_each(lambda name: self._start(by_name[name], topic, endpoints), list(by_name))
                yield sorted(endpoints)
            finally:
                started = {endpoint.node: endpoint for endpoint in endpoints}
                call_each(lambda name: self._stop(started[name]), list(started))

    def _start(self, host: RpcHost, topic: str, started: list[Endpoint]) -> None:
        job = {
            "name": host.name,
            "address": host.address,
            "config": host.config,
            "topic": topic,
            "token": self._token,
            "process_name": PROCESS_NAME,
        }
        result = host.run(["python3", "-Ic", _PROGRAM], stdin=json.dumps(job).encode(), timeout=_START_TIMEOUT)
        if result.rc or not result.out.strip().isdecimal():
            raise Failed(f"{host.name}: cannot run oslo.messaging: {printable(result.last_line())}")
        started.append(endpoint := host.reach(int(result.out)))
        try:
            error = self.open().request(endpoint, _START_TIMEOUT, RECEIVED, greeting=_START_TIMEOUT).get("error")
        except (Refused, OSError, ValueError) as failure:
            error = str(failure)
        if error:
            raise Failed(f"{host.name}: an RPC server does not start with {host.config}: {printable(error)}")

    def _stop(self, endpoint: Endpoint) -> None:
        with suppress(Refused, OSError, ValueError):
            self.open().request(endpoint, _STOP_TIMEOUT, "stop")

    def open(self) -> RpcSession:
        return RpcSession(self._token, self._peers, self._controllers)

    def ops(self) -> Iterator[Call]:
        for number in itertools.count():
            yield Call(EXCHANGE, number)

    def final(self) -> Generator[Call, Op, None]:
        for name in () if self._stock else self._peers:
            yield Call(RECEIVED, node=name, pinned=True)

    def checkers(self) -> tuple[Checker, ...]:
        return () if self._stock else (RpcChecker(self.name),)


class RpcSession:
    """Sends each request to a host's program over a new connection. *peers* has the receiver for each sender."""

    def __init__(self, token: str, peers: dict[str, str], controllers: Sequence[str]) -> None:
        self._token = token
        self._peers = peers
        self._controllers = controllers
        self._socket: socket.socket | None = None

    def invoke(self, call: Call, endpoint: Endpoint, timeout: float) -> Any:
        if call.f == RECEIVED:
            try:
                return self.request(endpoint, timeout, RECEIVED)["received"]
            except Refused:
                if endpoint.node in self._controllers:
                    return None
                raise
        peer = self._peers[endpoint.node]
        reply = self.request(endpoint, timeout, EXCHANGE, number=call.value, peer=peer)
        result = {"peer": peer, "done": reply["done"]}
        if "error" in reply:
            raise Uncertain(printable(reply["error"]), result)
        return result

    def request(
        self, endpoint: Endpoint, timeout: float, action: str, greeting: float = link.HANDSHAKE_TIMEOUT, **more: object
    ) -> Any:
        """Return the reply. Raises Refused without a greeting in *greeting* seconds, and OSError or ValueError."""
        with link.connect(endpoint, endpoint.port, timeout) as self._socket, self._socket.makefile("rb") as stream:
            try:
                # ssh accepts a forwarded connection before it knows whether the destination is reachable.
                self._socket.settimeout(min(timeout, greeting))
                if not stream.read(1):
                    raise ConnectionError("the program has ended")
            except OSError as error:
                raise Refused(str(error)) from None
            request = json.dumps({"action": action, "seconds": max(0.0, timeout - _REPLY_MARGIN), **more})
            self._socket.settimeout(timeout)
            self._socket.sendall(f"{self._token} {request}\n".encode())
            return decode_json(stream.readline(_MAX_REPLY).decode(), _REPLY)

    def interrupt(self) -> None:
        link.shut_down(self._socket)

    def close(self) -> None:
        """Do nothing, because each request closes its own connection."""
