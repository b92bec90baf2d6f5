"""Find out which peers pass traffic on the networks of the floating addresses.

A node needs no address of its own there, so the sentinels broadcast signed Ethernet frames. Each heartbeat has a
sequence number, and acknowledges those of the peers. A new acknowledgement proves that both directions work. A replayed
frame proves nothing, and the clocks need not agree.
"""

from __future__ import annotations

import hmac
import json
import math
import socket
from collections.abc import Collection, Iterator
from contextlib import suppress
from dataclasses import dataclass
from time import monotonic, time_ns

from quorate.agents.common.engine import Request
from quorate.agents.sentinel.background import LogOnce
from quorate.agents.sentinel.decide.reports import Target
from quorate.agents.sentinel.observe.floating_addresses import FloatingAddress
from quorate.agents.sentinel.observe.gateway import Gateway
from quorate.lib.ocf import Log
from quorate.lib.system.addresses import is_ipv6

ETHERTYPE = 0x88B5
"""IEEE 802's "Local Experimental Ethertype 1"."""
BROADCAST = b"\xff" * 6
TIMEOUT = 3.25
"""Seconds without an answer after which a link counts as failed.

The time is longer than a host's stall of 2 s plus one round of heartbeats (1 s).
"""
ROUND_INTERVAL = 0.9
HANDSHAKE_TIME = 2.0
"""Extra seconds that a peer gets for its first answer, before its link counts as failed."""
REFRESH_INTERVAL = 10.0
"""Seconds between two readings of the routes and interfaces."""
MAX_BATCH = 256
"""The maximum number of packets that a round reads from one socket."""
FLOOD = 64
"""After this many invalid or unrelated packets in a round, a missing answer does not count as a failure.

The kernel may have dropped the answer because the socket's buffer was full.
"""

_MAX_PACKET = 1500
_SIGNATURE_SIZE = 32


class Links:
    """The link probes of *node*. Not thread-safe. They are disabled without Corosync's *key*, which signs them."""

    def __init__(self, log: Log, key: bytes, node: str) -> None:
        self._warn = LogOnce(log.warning)
        self._key = hmac.digest(key, b"quorate links", "sha256") if key else b""
        self._node = node
        # Start from the clock, so that the sequence numbers keep rising after a restart of the sentinel.
        self._sequence = time_ns()
        self._addresses: tuple[FloatingAddress, ...] = ()
        self._refresh_at = 0.0
        self._interface_by_subject: dict[str, str] = {}
        self._probes: dict[str, _Probe] = {}
        self._pings: dict[str, Gateway] = {}
        # Whether each gateway that has ever answered still does, by a name like "gateway of link eth1".
        self.gateways: dict[str, bool] = {}
        self._delays: dict[Target, float] = {}
        self._round_at = 0.0

    def delays(self, addresses: Collection[FloatingAddress], peers: Collection[str]) -> dict[Target, float]:
        """Call :meth:`observe` if that is due. Return 0 for each link or gateway that works, and else infinity."""
        if monotonic() >= self._round_at:
            self._round_at = monotonic() + ROUND_INTERVAL
            results = self.observe(addresses, peers)
            results |= {(subject, self._node): answers for subject, answers in self.gateways.items()}
            self._delays = {
                Target(node, subject, Request.HEARTBEAT): 0.0 if works else math.inf
                for (subject, node), works in results.items()
            }
        return self._delays

    def observe(self, addresses: Collection[FloatingAddress], peers: Collection[str]) -> dict[tuple[str, str], bool]:
        """Run one round without blocking. Call it every 0.5 to 1 s, even without peers, because it also answers them.

        Args:
            addresses: The result of :func:`floating_addresses`.
            peers: The nodes whose sentinels run. A stopped sentinel looks like a failed link, so it must be left out
                well before TIMEOUT.

        Returns:
            ``{(subject, peer): whether traffic passes both ways}``, without the unknown pairs. A subject is
            "link eth1", or "link 192.0.2.10" without *nic*.
        """
        if not addresses and not self._addresses:
            return {}
        now = monotonic()
        if tuple(addresses) != self._addresses or now >= self._refresh_at:
            self._addresses = tuple(addresses)
            self._refresh_at = now + REFRESH_INTERVAL
            self._refresh()
        self._sequence += 1
        others = [peer for peer in peers if peer != self._node]
        for probe in self._probes.values():
            probe.run(others, self._sequence, now)
        self._ping_gateways(now)
        view = {}
        for subject, interface in self._interface_by_subject.items():
            if interface in self._probes:
                view.update(self._probes[interface].view(subject, now))
        return view

    def close(self) -> None:
        """Close the sockets."""
        self.observe((), ())

    def _refresh(self) -> None:
        interfaces = {}
        for address in self._addresses:
            subject = f"link {address.nic or address.ip}"
            # Keep the previously found interface if no route names one now, because an interface that is down has no
            # routes.
            previous = self._interface_by_subject.get(subject, "")
            interfaces[subject] = address.interface() or previous
        self._interface_by_subject = interfaces
        for unused in self._probes.keys() - interfaces.values():
            self._probes.pop(unused).close()
        for subject, interface in interfaces.items():
            try:
                self._attach(interface)
            except OSError as error:
                self._warn(f"Cannot test the {subject}: {error}")

    def _ping_gateways(self, now: float) -> None:
        wanted = {}
        for address in self._addresses:
            link, ipv6 = f"link {address.nic or address.ip}", is_ipv6(address.ip)
            if self._interface_by_subject[link] in self._probes:
                wanted[f"{'IPv6 ' if ipv6 else ''}gateway of {link}"] = (self._interface_by_subject[link], ipv6)
        for unused in self._pings.keys() - wanted.keys():
            self._pings.pop(unused).socket.close()
        self.gateways = {}
        for subject, (interface, ipv6) in wanted.items():
            with suppress(OSError):
                gateway = self._pings[subject] = self._pings.get(subject) or Gateway(ipv6=ipv6)
                if (answers := gateway.ping(interface, now)) is not None:
                    self.gateways[subject] = answers

    def _attach(self, interface: str) -> None:
        if not self._key:
            raise OSError("Corosync has no key")
        if not interface:
            raise OSError("no interface has a route to its network")
        if interface not in self._probes:
            self._probes[interface] = _Probe(self._key, self._node, interface)
        self._probes[interface].bind()


@dataclass(frozen=True)
class _Heartbeat:
    """One frame. *heard* maps each peer to the last sequence number that was received from it."""

    node: str
    sequence: int
    heard: dict[str, int]

    def encode(self, key: bytes) -> bytes:
        # The frame is longer than Ethernet's minimum, so no padding is added that would break the signature. A sentinel
        # of version 0.4.0 requires the key "ip".
        body = json.dumps(vars(self) | {"ip": ""}).encode()
        return hmac.digest(key, body, "sha256") + body

    @classmethod
    def decode(cls, key: bytes, frame: bytes) -> _Heartbeat | None:
        signature = frame[:_SIGNATURE_SIZE]
        body = frame[_SIGNATURE_SIZE:]
        if not hmac.compare_digest(signature, hmac.digest(key, body, "sha256")):
            return None
        try:
            fields = json.loads(body)
            return cls(fields["node"], fields["sequence"], fields["heard"])
        except (KeyError, TypeError, ValueError):
            return None


@dataclass
class _Peer:
    """The state of one peer, with monotonic times. *acknowledged* is the last sequence number that it has answered."""

    acknowledged: int
    appeared_at: float
    answered_at: float | None = None


class _Probe:
    """The heartbeats on one interface. Raises OSError if raw sockets are not allowed."""

    def __init__(self, key: bytes, node: str, interface: str) -> None:
        self._key = key
        self._node = node
        self._interface = interface
        self._peers: dict[str, _Peer] = {}
        self._heard: dict[str, int] = {}
        self._flooded_until = 0.0
        self._frames = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)

    def bind(self) -> None:
        """Bind to the interface, which may have been created again. Raises OSError."""
        self._frames.bind((self._interface, ETHERTYPE))

    def run(self, peers: Collection[str], sequence: int, now: float) -> None:
        """Read the answers, and send the next heartbeat. A failure to send shows as a missing answer."""
        self._peers = {
            name: self._peers.get(name) or _Peer(acknowledged=sequence - 1, appeared_at=now) for name in peers
        }
        self._read_heartbeats(sequence, now)
        heartbeat = _Heartbeat(self._node, sequence, self._heard)
        with suppress(OSError):
            self._frames.sendto(heartbeat.encode(self._key), (self._interface, ETHERTYPE, 0, 0, BROADCAST))

    def view(self, subject: str, now: float) -> dict[tuple[str, str], bool]:
        """Return for each peer whether traffic passes both ways on this interface. See :meth:`Links.observe`."""
        view = {}
        for name, peer in self._peers.items():
            if peer.answered_at is not None:
                view[subject, name] = now - peer.answered_at <= TIMEOUT
            elif now - peer.appeared_at > TIMEOUT + HANDSHAKE_TIME:
                view[subject, name] = False
        if now < self._flooded_until:
            return {pair: passes for pair, passes in view.items() if passes}
        return view

    def close(self) -> None:
        self._frames.close()

    def _read_heartbeats(self, sequence: int, now: float) -> None:
        # Compare sequence numbers only within this round, because a restarted peer may continue with lower numbers.
        heard: dict[str, int] = {}
        foreign = 0
        for frame in _waiting_frames(self._frames):
            heartbeat = _Heartbeat.decode(self._key, frame)
            if heartbeat is None or heartbeat.sequence <= heard.get(heartbeat.node, 0):
                foreign += 1
                continue
            heard[heartbeat.node] = heartbeat.sequence
            peer = self._peers.get(heartbeat.node)
            acknowledged = heartbeat.heard.get(self._node, 0)
            if peer and peer.acknowledged < acknowledged < sequence:
                peer.acknowledged = acknowledged
                peer.answered_at = now
        self._heard.update(heard)
        if foreign >= FLOOD:
            self._flooded_until = now + TIMEOUT


def _waiting_frames(sock: socket.socket) -> Iterator[bytes]:
    for _ in range(MAX_BATCH):
        try:
            yield sock.recv(_MAX_PACKET)
        except OSError:
            return
