"""Find out which peers pass traffic on the networks of the floating addresses.

A node needs no address of its own there, so the sentinels broadcast signed Ethernet frames. Each heartbeat has a
sequence number, and acknowledges those of the peers. A new acknowledgement proves that both directions work. A replayed
frame proves nothing, and the clocks need not agree.

These frames bypass iptables. So a peer that has its own IPv4 address on the interface is also pinged.
"""

from __future__ import annotations

import fcntl
import hmac
import json
import socket
import struct
from collections.abc import Collection, Iterator
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import ip_address
from pathlib import Path
from time import monotonic, time_ns
from xml.etree.ElementTree import Element

from quorate.agents.sentinel.observe.pings import PingSocket
from quorate.lib.ocf.log import Log
from quorate.lib.system.addresses import is_ipv6

ETHERTYPE = 0x88B5
"""IEEE 802's "Local Experimental Ethertype 1"."""
BROADCAST = b"\xff" * 6
TIMEOUT = 3.25
"""Seconds without an answer until a link has failed. It exceeds a stall of 2 s plus a round of 1 s."""
HANDSHAKE_TIME = 2.0
"""Further seconds for the first answer of a peer."""
REFRESH_INTERVAL = 10.0
"""Seconds between two readings of the routes and interfaces."""
MAX_BATCH = 256
"""The packets that a round reads from one socket."""
FLOOD = 64
"""With this many foreign packets in one round, the kernel may have dropped ours, so silence proves nothing."""

_MAX_PACKET = 1500
_SIGNATURE_SIZE = 32
_SIOCGIFADDR = 0x8915
_RTF_GATEWAY = 0x2


@dataclass(frozen=True)
class FloatingAddress:
    """The parameters of an IPaddr2 resource. *nic* is empty if the routes choose the interface."""

    ip: str
    nic: str = ""


def floating_addresses(cib: Element) -> tuple[FloatingAddress, ...]:
    """Return the valid addresses of the IPaddr2 resources. A cloned one does not float, and is left out."""
    cloned = set(cib.iterfind("configuration/resources/clone//primitive"))
    addresses = []
    for primitive in cib.iterfind("configuration/resources//primitive[@type='IPaddr2']"):
        if primitive in cloned:
            continue
        values = {pair.get("name"): pair.get("value", "") for pair in primitive.iterfind("instance_attributes/nvpair")}
        try:
            ip = ip_address(values.get("ip", "").partition("%")[0])
        except ValueError:
            continue
        # IPaddr2 accepts a label, as in "eth0:1".
        addresses.append(FloatingAddress(str(ip), values.get("nic", "").partition(":")[0]))
    return tuple(addresses)


class Links:
    """The probes of *node*, for use by one thread. Without Corosync's *key* they are off: anyone could forge them."""

    def __init__(self, log: Log, key: bytes, node: str) -> None:
        self._log = log
        self._key = hmac.digest(key, b"quorate links", "sha256") if key else b""
        self._node = node
        # A restarted sentinel continues above its former numbers.
        self._sequence = time_ns()
        self._addresses: tuple[FloatingAddress, ...] = ()
        self._refresh_at = 0.0
        self._interface_by_subject: dict[str, str] = {}
        self._probes: dict[str, _Probe] = {}
        self._problems: set[str] = set()

    def observe(self, addresses: Collection[FloatingAddress], peers: Collection[str]) -> dict[tuple[str, str], bool]:
        """Run one round without blocking. Call it every 0.5 to 1 s, even without peers, because it also answers them.

        Args:
            addresses: The result of :func:`floating_addresses`.
            peers: The nodes whose sentinels run. A stopped sentinel looks like a failed link, so it must be left out
                well before TIMEOUT.

        Returns:
            ``{(subject, peer): whether traffic passes both ways}``, without the unknown pairs. A subject is
            "link eth1", or "link 192.0.2.10" without *nic*. That of the pings ends with " (IP)".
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
            # An interface that is down has no routes.
            previous = self._interface_by_subject.get(subject, "")
            interfaces[subject] = address.nic or _routed_interface(address.ip) or previous
        self._interface_by_subject = interfaces
        for unused in self._probes.keys() - interfaces.values():
            self._probes.pop(unused).close()
        problems = set()
        for subject, interface in interfaces.items():
            try:
                self._attach(interface)
            except OSError as error:
                problems.add(f"Cannot test the {subject}: {error}")
        for problem in sorted(problems - self._problems):
            self._log.warning(problem)
        self._problems = problems

    def _attach(self, interface: str) -> None:
        if not self._key:
            raise OSError("Corosync has no key")
        if not interface:
            raise OSError("no interface has a route to its network")
        if interface not in self._probes:
            self._probes[interface] = _Probe(self._key, self._node, interface)
        self._probes[interface].bind({address.ip for address in self._addresses})


@dataclass(frozen=True)
class _Heartbeat:
    """*ip* is the sender's own IPv4 address on the interface, or empty. *heard* has a sequence number for each node."""

    node: str
    ip: str
    sequence: int
    heard: dict[str, int]

    def encode(self, key: bytes) -> bytes:
        # This is longer than Ethernet's minimum, so no padding is added.
        body = json.dumps(vars(self)).encode()
        return hmac.digest(key, body, "sha256") + body

    @classmethod
    def decode(cls, key: bytes, frame: bytes) -> _Heartbeat | None:
        signature = frame[:_SIGNATURE_SIZE]
        body = frame[_SIGNATURE_SIZE:]
        if not hmac.compare_digest(signature, hmac.digest(key, body, "sha256")):
            return None
        try:
            fields = json.loads(body)
            return cls(fields["node"], fields["ip"], fields["sequence"], fields["heard"])
        except (KeyError, TypeError, ValueError):
            return None


@dataclass
class _Peer:
    """*acknowledged* is the last of our sequence numbers that needs no answer any more. The times are monotonic."""

    acknowledged: int
    appeared_at: float
    answered_at: float | None = None
    ip: str = ""
    ping_answered_at: float | None = None


class _Probe:
    """The heartbeats and pings on one interface. Raises OSError if raw sockets are not allowed."""

    def __init__(self, key: bytes, node: str, interface: str) -> None:
        self._key = key
        self._node = node
        self._interface = interface
        self._ip = ""
        self._peers: dict[str, _Peer] = {}
        self._heard: dict[str, int] = {}
        self._flooded_until = 0.0
        self._frames = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        self._pings = PingSocket()

    def bind(self, floating: Collection[str]) -> None:
        """Bind to the interface, which may have been created again, and read its address. Raises OSError."""
        name = self._interface.encode()
        self._frames.bind((self._interface, ETHERTYPE))
        self._pings.socket.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, name)
        try:
            ip = socket.inet_ntoa(fcntl.ioctl(self._pings.socket, _SIOCGIFADDR, struct.pack("40s", name))[20:24])
        except OSError:
            ip = ""
        self._ip = "" if ip in floating else ip

    def run(self, peers: Collection[str], sequence: int, now: float) -> None:
        """Read the answers, and send the next heartbeat and pings. A failure to send shows as a missing answer."""
        self._peers = {
            name: self._peers.get(name) or _Peer(acknowledged=sequence - 1, appeared_at=now) for name in peers
        }
        self._read_heartbeats(sequence, now)
        self._read_pings(now)
        heartbeat = _Heartbeat(self._node, self._ip, sequence, self._heard)
        with suppress(OSError):
            self._frames.sendto(heartbeat.encode(self._key), (self._interface, ETHERTYPE, 0, 0, BROADCAST))
        for peer in self._peers.values():
            if self._ip and peer.ip:
                self._pings.send(peer.ip)

    def view(self, subject: str, now: float) -> dict[tuple[str, str], bool]:
        """Return this interface's part of the result of :meth:`Links.observe`."""
        view = {}
        for name, peer in self._peers.items():
            if peer.answered_at is not None:
                view[subject, name] = now - peer.answered_at <= TIMEOUT
            elif now - peer.appeared_at > TIMEOUT + HANDSHAKE_TIME:
                view[subject, name] = False
            # A firewall that has never allowed pings says nothing about the clients' traffic.
            if view.get((subject, name)) and self._ip and peer.ip and peer.ping_answered_at is not None:
                view[f"{subject} (IP)", name] = now - peer.ping_answered_at <= TIMEOUT
        if now < self._flooded_until:
            return {pair: passes for pair, passes in view.items() if passes}
        return view

    def close(self) -> None:
        self._frames.close()
        self._pings.socket.close()

    def _read_heartbeats(self, sequence: int, now: float) -> None:
        # The highest number of this round counts, so a peer may restart with lower ones.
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
                peer.ip = heartbeat.ip
        self._heard.update(heard)
        if foreign >= FLOOD:
            self._flooded_until = now + TIMEOUT

    def _read_pings(self, now: float) -> None:
        senders = {sender for _, sender in self._pings.answers(MAX_BATCH)}
        for peer in self._peers.values():
            if peer.ip in senders:
                peer.ping_answered_at = now


def _waiting_frames(sock: socket.socket) -> Iterator[bytes]:
    for _ in range(MAX_BATCH):
        try:
            yield sock.recv(_MAX_PACKET)
        except OSError:
            return


def _routed_interface(ip: str) -> str:
    """Return the interface with the most specific direct route to *ip*, as IPaddr2 chooses it, or ""."""
    address = ip_address(ip)
    try:
        routes = list(_ipv6_routes() if is_ipv6(ip) else _ipv4_routes())
    except (OSError, ValueError):
        return ""
    for route in sorted(routes, key=lambda route: -route.prefix):
        host_bits = address.max_prefixlen - route.prefix
        is_direct = route.prefix > 0 and not route.flags & _RTF_GATEWAY and route.interface not in ("lo", "*")
        if is_direct and route.network >> host_bits == int(address) >> host_bits:
            return route.interface
    return ""


@dataclass(frozen=True)
class _Route:
    interface: str
    network: int
    prefix: int
    flags: int


def _ipv4_routes() -> Iterator[_Route]:
    for line in Path("/proc/thread-self/net/route").read_text().splitlines()[1:]:
        interface, network, _, flags, _, _, _, mask, *_ = line.split()
        yield _Route(interface, socket.ntohl(int(network, 16)), int(mask, 16).bit_count(), int(flags, 16))


def _ipv6_routes() -> Iterator[_Route]:
    for line in Path("/proc/thread-self/net/ipv6_route").read_text().splitlines():
        network, prefix, *_, flags, interface = line.split()
        yield _Route(interface, int(network, 16), int(prefix, 16), int(flags, 16))
