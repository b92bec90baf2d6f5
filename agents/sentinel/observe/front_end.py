"""Send requests through the floating addresses that other nodes hold, as their clients do.

The local HAProxy binds the same addresses, so it says where to send them. A request that fails is repeated through the
local HAProxy. If the cause is a service and not the holder, that request fails as often.
"""

from __future__ import annotations

import csv
import threading
import time
from collections import deque
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import ip_address
from typing import TYPE_CHECKING

from quorate.agents.sentinel.decide.addresses import BAD_REQUESTS, FIRST_BAN, REQUEST_INTERVAL, WINDOW
from quorate.agents.sentinel.decide.evidence import CONTRAST, LATE
from quorate.agents.sentinel.decide.reports import Failures, Target
from quorate.agents.sentinel.observe.floating_addresses import held_addresses
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.lib.probes import tls
from quorate.lib.probes.haproxy import ask
from quorate.lib.probes.tcp import Connection, HealthCheckError
from quorate.lib.rc import OcfError
from quorate.lib.system.addresses import numeric, split_port, with_port
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from quorate.lib.system.host import Host

COMMAND_TIMEOUT = 1.0
LISTENERS_LIFETIME = 10.0
"""Seconds until HAProxy is asked for its listeners again."""
UNPROVEN_INTERVAL = 5.0
SHARED_FAILURE_PAUSE = 1.0
"""Seconds without a request after one has failed through both proxies, so that none pile up in a stalled service."""

_LISTENER_TYPE = "3"
"""See https://docs.haproxy.org/2.6/management.html#9.1."""
_PADDING = "x" * 1500
"""Makes the request fill a packet."""
_TLS = tls.client_context()
"""The request has no secret, and the certificate is the same on all nodes, so nothing is verified."""


@dataclass(frozen=True)
class Listener:
    """An HTTP listener of HAProxy at the *endpoint* (IP address, port)."""

    endpoint: tuple[str, int]
    has_tls: bool = False


def read_listeners(host: Host, socket: str, deadline: Deadline) -> dict[Listener, Listener]:
    """Return each listener named ``http`` or ``https``, with the one that its proxy has on the loopback interface.

    HAProxy shows only the listeners of proxies that have ``option socket-stats``. Raises HealthCheckError.
    """
    local = {}
    named = {}
    for row in csv.DictReader(ask(host, socket, "show stat", deadline).splitlines()):
        address, port = split_port(row.get("addr") or "")
        if row.get("type") != _LISTENER_TYPE or not numeric(address):
            continue
        listener = Listener((numeric(address), int(port)), has_tls=row["svname"] == "https")
        if row["svname"] in ("http", "https"):
            named[listener] = row["# pxname"]
        elif ip_address(address).is_loopback:
            local[row["# pxname"]] = listener
    return {listener: local[proxy] for listener, proxy in named.items() if proxy in local}


def is_answered(host: Host, listener: Listener) -> bool:
    """Return whether a request on a new connection to *listener* gets a status below 500 within LATE.

    Raises OcfError if this node lacks descriptors, ports or memory.
    """
    # Apache answers this without Horizon, and an API without its database.
    request = f"OPTIONS / HTTP/1.0\r\nHost: {with_port(*listener.endpoint)}\r\nX-Padding: {_PADDING}\r\n\r\n"
    try:
        with Connection(host, listener.endpoint, Deadline(time, LATE)) as connection:
            stream = tls.TlsConnection(connection, _TLS) if listener.has_tls else connection
            stream.send(request.encode())
            status = stream.receive(4096).partition(b" ")[2]
    except HealthCheckError:
        return False
    return status.startswith((b"2", b"3", b"4"))


@dataclass(frozen=True)
class _Sample:
    at: float
    has_failed: bool
    has_failed_locally: bool


class _History:
    """The recent requests to one listener.

    Attributes:
        has_ever_worked: Otherwise a firewall may keep the controllers away from the address, and not the clients.
    """

    def __init__(self, port: int) -> None:
        self.has_ever_worked = False
        self._port = port
        self._holder = ""
        self._has_worked_on_holder = False
        self._failed_at = 0.0
        self._samples: deque[_Sample] = deque(maxlen=int(WINDOW / REQUEST_INTERVAL))

    def is_worth_a_request(self, now: float) -> bool:
        """A listener that has never worked gets few requests, because each may leave an error in a log."""
        return self.has_ever_worked or not self._samples or now - self._samples[-1].at >= UNPROVEN_INTERVAL

    def record(self, holder: str, sample: _Sample) -> None:
        if holder != self._holder:
            self._holder = holder
            self._has_worked_on_holder = False
            self._failed_at = sample.at
            self._samples.clear()
        self._samples.append(sample)
        self.has_ever_worked |= not sample.has_failed
        if sample.has_failed:
            self._failed_at = sample.at
        elif sample.at - self._failed_at >= FIRST_BAN:
            self._has_worked_on_holder = True

    def failures(self, holder: str, since: float) -> Failures:
        is_counted = self.has_ever_worked and holder == self._holder
        samples = [sample for sample in self._samples if is_counted and sample.at >= since]
        return Failures(
            port=self._port,
            through_holder=sum(sample.has_failed for sample in samples),
            through_local=sum(sample.has_failed_locally for sample in samples),
            has_worked=self._has_worked_on_holder,
        )


class AddressRequests:
    """Sends the requests to the listeners of one address in turn, and stays with one that fails.

    Args:
        on_failure: Called from the thread of the requests while a listener has failed often enough to matter.
    """

    def __init__(self, host: Host, on_failure: Callable[[], None]) -> None:
        self._host = host
        self._on_failure = on_failure
        self._lock = threading.Lock()
        self._holder = ""
        self._local: Mapping[Listener, Listener] = {}
        self._histories: dict[Listener, _History] = {}
        self._closed = threading.Event()
        threading.Thread(target=self._run, name="address requests", daemon=True).start()

    def update(self, holder: str, local: Mapping[Listener, Listener]) -> None:
        """Set the peer that has the address, or "" to pause, and each listener with its *local* counterpart."""
        with self._lock:
            self._holder = holder
            self._local = local
            self._histories = {
                listener: self._histories.get(listener) or _History(listener.endpoint[1]) for listener in local
            }

    def failures(self) -> dict[Target, Failures]:
        """Return the failures within WINDOW, if any, of the listener that stands out most.

        The witnesses may each stay with another listener, so their target is the address.
        """
        since = time.monotonic() - WINDOW
        with self._lock:
            counted = {listener: history.failures(self._holder, since) for listener, history in self._histories.items()}
            failing = [listener for listener, failures in counted.items() if failures.through_holder]
            if not failing:
                return {}
            worst = max(failing, key=lambda each: (_is_suspect(counted[each]), counted[each].through_holder))
            return {Target(self._holder, f"address {worst.endpoint[0]}"): counted[worst]}

    def close(self) -> None:
        """End the requests."""
        self._closed.set()

    def _run(self) -> None:
        turn = 0
        pause = REQUEST_INTERVAL
        while not self._closed.wait(pause):
            started = time.monotonic()
            pause = REQUEST_INTERVAL
            with self._lock:
                holder = self._holder
                listeners = [(listener, self._local[listener], each) for listener, each in self._histories.items()]
            if not holder or not listeners:
                continue
            listener, local, history = listeners[turn % len(listeners)]
            # This node's own shortage says nothing about the holder.
            with suppress(OcfError):
                if history.is_worth_a_request(started):
                    sample = self._sample(holder, listener, local, history)
                    pause = SHARED_FAILURE_PAUSE if sample.has_failed_locally else started + pause - time.monotonic()
            if not _is_suspect(history.failures(holder, started - BAD_REQUESTS * REQUEST_INTERVAL)):
                turn += 1
                pause += REQUEST_INTERVAL

    def _sample(self, holder: str, listener: Listener, local: Listener, history: _History) -> _Sample:
        started = time.monotonic()
        earlier_failures = history.failures(holder, started - WINDOW).through_holder
        has_failed = not is_answered(self._host, listener)
        # Both proxies then get the same number of requests, so that one slow server counts equally against both.
        is_compared = history.has_ever_worked and (has_failed or earlier_failures > 0)
        sample = _Sample(started, has_failed, has_failed_locally=is_compared and not is_answered(self._host, local))
        with self._lock:
            history.record(holder, sample)
        if has_failed and earlier_failures + 1 >= BAD_REQUESTS:
            self._on_failure()
        return sample


def _is_suspect(failures: Failures) -> bool:
    return failures.through_holder > CONTRAST * failures.through_local


class FrontEnd:
    """The requests through all floating addresses.

    Args:
        on_failure: See :class:`AddressRequests`.

    Attributes:
        holds: The floating addresses that Pacemaker had on this node at the last :meth:`refresh`.
    """

    def __init__(self, host: Host, cluster: Cluster, on_failure: Callable[[], None]) -> None:
        self.holds: frozenset[str] = frozenset()
        self._host = host
        self._cluster = cluster
        self._on_failure = on_failure
        self._listeners: dict[Listener, Listener] = {}
        self._read_at = 0.0
        self._requests: dict[str, AddressRequests] = {}

    def refresh(self, addresses: Collection[str], socket: str) -> None:
        """Find out which *addresses* this node has, and ask HAProxy's admin *socket*, if any. Raises OSError."""
        self.holds = frozenset(held.ip for held in held_addresses(self._cluster, addresses) if not held.expires)
        if socket and time.monotonic() >= self._read_at:
            with suppress(HealthCheckError):
                self._listeners = read_listeners(self._host, socket, Deadline(time, COMMAND_TIMEOUT))
                self._read_at = time.monotonic() + LISTENERS_LIFETIME

    def update(self, peers: Mapping[str, str]) -> None:
        """Send requests through the addresses in *peers*, which has the peer that holds each, or "" for none."""
        for removed in self._requests.keys() - peers.keys():
            self._requests.pop(removed).close()
        for address, holder in peers.items():
            if address not in self._requests:
                self._requests[address] = AddressRequests(self._host, self._on_failure)
            own = {listener: local for listener, local in self._listeners.items() if listener.endpoint[0] == address}
            self._requests[address].update(holder, own)

    def failures(self) -> dict[Target, Failures]:
        """See :meth:`AddressRequests.failures`."""
        return {target: count for each in self._requests.values() for target, count in each.failures().items()}
