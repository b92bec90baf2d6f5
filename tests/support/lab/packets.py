"""Record what crosses the bridges of Docker networks. This needs root on the host of the Docker engine."""

from __future__ import annotations

import select
import socket
import struct
import threading
from collections import defaultdict
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from typing import NamedTuple

from docker import DockerClient

# From linux/if_ether.h, linux/if_packet.h and asm/socket.h.
_ETH_P_ALL = 3
_ETH_P_IP = 0x0800
_SOL_PACKET = 263
_PACKET_ADD_MEMBERSHIP = 1
_PACKET_MR_PROMISC = 1
_PACKET_STATISTICS = 6
_SO_RCVBUFFORCE = 33

_BUFFER = 256 << 20
_LARGEST_FRAME = 1 << 17
"""A bridge passes TCP's data on in segments of up to 64 kB."""


class Flow(NamedTuple):
    """One direction of a conversation. Only TCP and UDP over IPv4 have ports, and only IPv4 has addresses."""

    protocol: str
    source: str = ""
    source_port: int = 0
    destination: str = ""
    destination_port: int = 0

    @property
    def ports(self) -> set[int]:
        return {self.source_port, self.destination_port}

    def __str__(self) -> str:
        return f"{self.protocol} {self.source}:{self.source_port} > {self.destination}:{self.destination_port}"


Recording = dict[Flow, bytearray]
"""The payloads of each flow, joined so that a search also finds a text that spans two packets."""


@contextmanager
def recording(client: DockerClient, networks: Sequence[str]) -> Iterator[Recording]:
    """Record the Docker *networks* during the block. The result is complete afterwards, or an assertion fails."""
    flows: Recording = defaultdict(bytearray)
    finished = threading.Event()
    with ExitStack() as stack:
        taps = [stack.enter_context(_tap(f"br-{str(client.networks.get(name).id)[:12]}")) for name in networks]
        reader = stack.enter_context(ThreadPoolExecutor(1)).submit(_read, taps, flows, finished)
        try:
            yield flows
        finally:
            finished.set()
        reader.result()
        for name, tap in zip(networks, taps, strict=True):
            _, dropped = struct.unpack("II", tap.getsockopt(_SOL_PACKET, _PACKET_STATISTICS, 8))
            assert not dropped, f"the recording of {name} lacks {dropped} packets"


@contextmanager
def _tap(bridge: str) -> Iterator[socket.socket]:
    # With protocol 0, the socket receives nothing from other interfaces before it is bound.
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0) as tap:
        tap.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, _BUFFER)
        tap.bind((bridge, _ETH_P_ALL))
        # Otherwise the bridge shows only the host's own traffic.
        promiscuous = struct.pack("iHH8x", socket.if_nametoindex(bridge), _PACKET_MR_PROMISC, 0)
        tap.setsockopt(_SOL_PACKET, _PACKET_ADD_MEMBERSHIP, promiscuous)
        yield tap


def _read(taps: Sequence[socket.socket], flows: Recording, finished: threading.Event) -> None:
    while True:
        is_last_round = finished.is_set()
        ready, _, _ = select.select(taps, [], [], 0 if is_last_round else 0.1)
        if is_last_round and not ready:
            return
        for tap in ready:
            flow, payload = _split(tap.recv(_LARGEST_FRAME))
            flows[flow] += payload


def _split(frame: bytes) -> tuple[Flow, bytes]:
    """Return the flow of an Ethernet *frame*, and its payload. Headers that are not known here count as payload."""
    (ether_type,) = struct.unpack_from("!H", frame, 12)
    packet = frame[14:]
    if ether_type != _ETH_P_IP:
        return Flow(f"ethernet-{ether_type:#06x}"), packet
    version_and_length, fragment, protocol, source, destination = struct.unpack_from("!B5xHxB2x4s4s", packet)
    source, destination = socket.inet_ntoa(source), socket.inet_ntoa(destination)
    segment = packet[(version_and_length & 0x0F) * 4 :]
    is_later_fragment = fragment & 0x1FFF
    if is_later_fragment or protocol not in (socket.IPPROTO_TCP, socket.IPPROTO_UDP):
        return Flow(f"ip-{protocol}", source=source, destination=destination), segment
    source_port, destination_port = struct.unpack_from("!HH", segment)
    if protocol == socket.IPPROTO_UDP:
        return Flow("udp", source, source_port, destination, destination_port), segment[8:]
    return Flow("tcp", source, source_port, destination, destination_port), segment[(segment[12] >> 4) * 4 :]
