"""Measure which share of the packets is lost between this node and each peer's cluster address.

Pings need no sentinel on the other side, so this also works for a node that is kept out of Corosync.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import dataclass, field
from statistics import median_low

from quorate.agents.sentinel.observe.pings import PingSocket
from quorate.lib.ocf.log import Log
from quorate.lib.system.addresses import is_ipv6

BURST = 20
"""The pings that each peer gets in one round."""
PING_SIZE = 1000
"""Bytes. A bad cable damages large packets more often than small ones."""
ROUND_TIME = 0.9
"""The fewest seconds between two rounds."""
WINDOW = 3.25
"""Seconds for which a round counts."""
MIN_ROUNDS = 2

_TAG_SIZE = 7


@dataclass
class _Round:
    """Each ping ends with the *tag* and its own number. *answered* has those numbers."""

    tag: bytes
    sent_at: float
    answered: set[int] = field(default_factory=set)

    def loss(self) -> float:
        """Count only the gaps. The end of a burst is also missing if it is late, or if a firewall limits pings."""
        return 1 - len(self.answered) / (max(self.answered) + 1)


class _Path:
    """The pings from *source* to *address*. Raises OSError."""

    def __init__(self, source: str, address: str) -> None:
        self._address = address
        self._rounds: list[_Round] = []
        self.pings = PingSocket(ipv6=is_ipv6(address))
        try:
            self.pings.socket.bind((source, 0))
        except OSError:
            self.pings.socket.close()
            raise

    def measure(self, now: float) -> float | None:
        """Return the loss of the recent rounds, or None if it is unknown. Begin the next round if that is due."""
        self._rounds = [each for each in self._rounds if now - each.sent_at <= WINDOW]
        for packet, _ in self.pings.answers(limit=10 * BURST):
            for each in self._rounds:
                if packet[:-1].endswith(each.tag) and packet[-1] < BURST:
                    each.answered.add(packet[-1])
        # A round without any answer is an outage, which Corosync handles.
        losses = [each.loss() for each in self._rounds if each.answered]
        if not self._rounds or now - self._rounds[-1].sent_at >= ROUND_TIME:
            self._send_round(now)
        return median_low(losses) if len(losses) >= MIN_ROUNDS else None

    def _send_round(self, now: float) -> None:
        tag = os.urandom(_TAG_SIZE)
        self._rounds.append(_Round(tag, now))
        for number in range(BURST):
            self.pings.send(self._address, (tag + bytes([number])).rjust(PING_SIZE, b"\0"))


class PacketLoss:
    """The pings from this node's cluster address *source*, for use by one thread."""

    def __init__(self, source: str, log: Log) -> None:
        self._source = source
        self._log = log
        self._error = ""
        self._paths: dict[str, _Path] = {}

    def measure(self, addresses: Mapping[str, str], now: float) -> dict[str, float]:
        """Run one round without blocking. Call it at least once a second, with the monotonic time *now*.

        Args:
            addresses: The IP address of each peer.

        Returns:
            The share of the pings without an answer, from 0 to 1, by peer. A peer is left out if it does not answer
            at all. An error is logged once.
        """
        for unused in self._paths.keys() - addresses.values():
            self._paths.pop(unused).pings.socket.close()
        try:
            for address in set(addresses.values()) - self._paths.keys():
                self._paths[address] = _Path(self._source, address)
        except OSError as error:
            if str(error) != self._error:
                self._log.warning(f"Cannot measure the loss of packets: {error}")
            self._error = str(error)
            return {}
        losses = {node: self._paths[address].measure(now) for node, address in addresses.items()}
        return {node: round(loss, 3) for node, loss in losses.items() if loss is not None}

    def close(self) -> None:
        """Close the sockets."""
        self.measure({}, 0.0)
