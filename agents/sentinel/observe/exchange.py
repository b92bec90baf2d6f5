"""Exchange reports between the sentinels, in one UDP datagram per peer and second, or four while anything is late.

Nothing here blocks, so a hung peer cannot delay a sentinel. A datagram is current only if it echoes the stamp of a
recent datagram from the receiver. That rules out replays and late votes without comparing the nodes' clocks. A sentinel
that is starved of CPU echoes too late, so each node's last datagram is kept even if it is outdated.
"""

from __future__ import annotations

import os
import re
import socket
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorate.agents.sentinel.decide.reports import NodeReport
from quorate.agents.sentinel.observe.datagrams import Datagram, Stamp, decode, encode
from quorate.lib.system.addresses import is_ipv6

if TYPE_CHECKING:
    from quorate.lib.system.host import Clock, Files

COROSYNC_CONF = "/etc/corosync/corosync.conf"
COROSYNC_KEY = "/etc/corosync/authkey"
LIFETIME = 4.0
"""Seconds after which a report, or the echo in it, is outdated."""
MAX_DATAGRAM = 65535
MAX_BATCH = 64
"""The number of datagrams that are read at once, so that a flood does not stop the sentinel."""


def read_key(files: Files) -> bytes:
    """Return Corosync's key from where corosync.conf(5) puts it, or b"" if there is none. Raises OSError."""
    text = files.read_secret(COROSYNC_CONF) if files.exists(COROSYNC_CONF) else b""
    options: dict[bytes, bytes] = dict(re.findall(rb"^\s*(key|keyfile)[ \t]*:[ \t]*(.*\S)", text, re.MULTILINE))
    if b"keyfile" in options:
        return files.read_secret(options[b"keyfile"].decode(errors="surrogateescape"))
    return options.get(b"key") or (files.read_secret(COROSYNC_KEY) if files.exists(COROSYNC_KEY) else b"")


@dataclass(frozen=True)
class Received:
    """The last datagram of a peer, which arrived at the monotonic time *at*.

    Attributes:
        has_recent_echo: Whether the datagram echoed a recent stamp of this node, and so was current on arrival.
    """

    at: float
    datagram: Datagram
    has_recent_echo: bool


class Exchange:
    """The socket of *node* on its address in *peers* (``{node: IP address}``), and what it has received.

    Attributes:
        addresses: The IP address of each other node.

    Raises:
        OSError: The socket cannot be bound.
    """

    def __init__(self, clock: Clock, key: bytes, node: str, peers: Mapping[str, str], port: int) -> None:
        self._clock = clock
        self.key = key
        self._node = node
        self._address = peers[node]
        self.port = port
        self._run = os.urandom(8).hex()
        self._received: dict[str, Received] = {}
        self._echoes: dict[str, Stamp] = {}
        self._valid_stamps: dict[str, Stamp] = {}
        self.set_peers(peers)
        self.socket = socket.socket(socket.AF_INET6 if is_ipv6(peers[node]) else socket.AF_INET, socket.SOCK_DGRAM)
        try:
            self.socket.setblocking(False)
            self.socket.bind((peers[node], port))
        except OSError:
            self.socket.close()
            raise

    def set_peers(self, peers: Mapping[str, str]) -> None:
        """Replace the peers, and keep the reports of those that stay. Raises ValueError if that needs a new socket."""
        if peers.get(self._node) != self._address:
            raise ValueError(f"the address of {self._node} is no longer {self._address}")
        self.addresses = {name: address for name, address in peers.items() if name != self._node}
        self._received = {name: received for name, received in self._received.copy().items() if name in peers}

    def send(self, report: NodeReport) -> None:
        """Send *report* to every peer. Errors are ignored, because a peer treats a missing report as unknown."""
        now = self._clock.monotonic()
        datagram = Datagram(node=self._node, stamp=Stamp(self._run, now), echoes=self._echoes, report=report)
        # Compress the datagram only for peers that are newer than version 0.4.0, which cannot read a compressed
        # datagram.
        newer = {node for node, last in self._received.items() if not last.datagram.report.is_older_version}
        kinds = {node in newer for node in self.addresses}
        data = {compress: encode(self.key, datagram, now, compress=compress) for compress in kinds}
        for node, address in self.addresses.items():
            with suppress(OSError):
                self.socket.sendto(data[node in newer], (address, self.port))

    def receive(self) -> None:
        """Read the waiting datagrams, and ignore those that are invalid or older than one already read."""
        for _ in range(MAX_BATCH):
            now = self._clock.monotonic()
            try:
                datagram = decode(self.key, self.socket.recv(MAX_DATAGRAM), now)
            except BlockingIOError:
                return
            except (OSError, ValueError):
                continue
            if datagram.node in self.addresses:
                self._consider(datagram, now)

    def reports(self, max_age: float | None = None) -> dict[str, NodeReport]:
        """Return the current reports that have arrived within *max_age* seconds, by default LIFETIME."""
        recent = self.last_received(LIFETIME if max_age is None else max_age)
        return {node: received.datagram.report for node, received in recent.items() if received.has_recent_echo}

    def last_received(self, max_age: float) -> dict[str, Received]:
        """Return what has last arrived from each peer within *max_age* seconds, even if it was outdated by then."""
        oldest = self._clock.monotonic() - max_age
        return {node: received for node, received in self._received.items() if received.at >= oldest}

    def own_stamp(self) -> Stamp:
        """Return the stamp that a datagram of this node would have now."""
        return Stamp(self._run, self._clock.monotonic())

    def stamps(self) -> dict[str, Stamp]:
        """Return this node's own stamp, and that of each peer's last valid datagram, even after :meth:`forget`."""
        return {**self._valid_stamps, self._node: self.own_stamp()}

    def forget(self, node: str) -> None:
        """Drop the last report of *node*."""
        self._received.pop(node, None)

    def _consider(self, datagram: Datagram, now: float) -> None:
        last = self._received.get(datagram.node)
        previous = last.datagram if last and now - last.at <= LIFETIME else None
        is_recent = self._is_recent(datagram, now)
        if last and datagram.stamp.run == last.datagram.stamp.run:
            is_valid = _is_later(datagram, last.datagram)
        else:
            is_valid = is_recent and (previous is None or _is_later(datagram, previous))
        if is_valid:
            self._received[datagram.node] = Received(now, datagram, has_recent_echo=is_recent)
            self._valid_stamps[datagram.node] = datagram.stamp
        # Echo the stamp of a new peer, which needs it to send a valid datagram. A replayed datagram must not replace
        # the stamp of a working peer.
        if is_valid or previous is None:
            self._echoes[datagram.node] = datagram.stamp

    def _is_recent(self, datagram: Datagram, now: float) -> bool:
        echo = datagram.echoes.get(self._node)
        return echo is not None and echo.run == self._run and now - echo.time <= LIFETIME


def _is_later(datagram: Datagram, previous: Datagram) -> bool:
    # Comparing the sender's monotonic times is safe. A restart of its sentinel does not reset that clock, and a reboot
    # takes longer than LIFETIME, so that the previous datagram has expired.
    return datagram.stamp.time > previous.stamp.time
