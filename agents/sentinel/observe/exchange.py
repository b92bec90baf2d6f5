"""Exchange readiness reports between the sentinels, in one UDP datagram per peer and second.

Nothing here blocks, so a hung peer cannot delay a sentinel. A datagram is signed with a key that derives from
Corosync's, which only root on a cluster node can read. It is not encrypted, and its reasons are redacted.
"""

from __future__ import annotations

import hmac
import json
import re
import socket
from typing import TYPE_CHECKING

from quorate.agents.sentinel.decide.readiness import NEVER, NOT_READY, READY, UNKNOWN, Report, Verdict
from quorate.lib.system.addresses import is_ipv6

if TYPE_CHECKING:
    from collections.abc import Mapping

    from quorate.agents.sentinel.observe.reachability import View
    from quorate.lib.system.host import Clock, Files

COROSYNC_CONF, COROSYNC_KEY = "/etc/corosync/corosync.conf", "/etc/corosync/authkey"
# Seconds after which a peer's reports are unknown, and the difference between the clocks that limits a replay.
LIFETIME, MAX_CLOCK_OFFSET = 4.0, 300.0
# Characters of a reason, bytes of a datagram, and the datagrams read at once, which keeps a flood from stopping us.
MAX_REASON, MAX_DATAGRAM, MAX_BATCH = 240, 32768, 64
_SIGNATURE_SIZE = 32


def read_key(files: Files) -> bytes:
    """Return Corosync's key from where corosync.conf(5) puts it, or b"" if there is none. Raises OSError."""
    text = files.read_secret(COROSYNC_CONF) if files.exists(COROSYNC_CONF) else b""
    options: dict[bytes, bytes] = dict(re.findall(rb"^\s*(key|keyfile)[ \t]*:[ \t]*(.*\S)", text, re.MULTILINE))
    if b"keyfile" in options:
        return files.read_secret(options[b"keyfile"].decode(errors="surrogateescape"))
    return options.get(b"key") or (files.read_secret(COROSYNC_KEY) if files.exists(COROSYNC_KEY) else b"")


def encode(
    key: bytes, node: str, reports: Mapping[str, Report], now: float, unix_time: float, view: View | None = None
) -> bytes:
    """Return the datagram with the *reports* of *node* by resource id, and its *view*. *now* is the monotonic time."""
    instances = {
        instance: [
            report.agent,
            report.verdict.state,
            report.verdict.reason[:MAX_REASON],
            report.verdict.fault,
            report.withdrawn,
            None if report.ready_at == NEVER else round(now - report.ready_at, 3),
            report.port,
            report.writer,
        ]
        for instance, report in reports.items()
    }
    reaches = [[*pair, connects] for pair, connects in (view or {}).items()]
    body = json.dumps({"node": node, "time": unix_time, "instances": instances, "reaches": reaches}).encode()
    return _sign(key, body) + body


def decode(key: bytes, datagram: bytes, now: float) -> tuple[str, float, dict[str, Report], View]:
    """Return the sender, its Unix time, reports and view. Raises ValueError if *datagram* is forged or malformed."""
    signature, body = datagram[:_SIGNATURE_SIZE], datagram[_SIGNATURE_SIZE:]
    if not hmac.compare_digest(signature, _sign(key, body)):
        raise ValueError("wrong signature")
    try:
        message = json.loads(body)
        reports = {
            instance: Report(
                str(agent),
                Verdict(state if state in (READY, NOT_READY) else UNKNOWN, str(reason), str(fault)),
                bool(withdrawn),
                NEVER if age is None else now - age,
                int(rest[0]) if rest and rest[0] in range(65536) else 0,
                rest[1] if rest[1:] and isinstance(rest[1], str) else None,
            )
            # Version 0.2.0 sends no port or writer, and a later one may append fields.
            for instance, (agent, state, reason, fault, withdrawn, age, *rest) in message["instances"].items()
        }
        view = {(str(agent), str(node)): bool(connects) for agent, node, connects in message.get("reaches", ())}
        return str(message["node"]), float(message["time"]), reports, view
    except (AttributeError, KeyError, OverflowError, TypeError, RecursionError):
        raise ValueError("malformed") from None


def _sign(key: bytes, body: bytes) -> bytes:
    return hmac.digest(hmac.digest(key, b"quorate readiness", "sha256"), body, "sha256")


class Exchange:
    """The socket of *node* on its address in *peers* (``{node: IP address}``), and what it has received.

    Raises:
        OSError: The socket cannot be bound.
    """

    def __init__(self, clock: Clock, key: bytes, node: str, peers: Mapping[str, str], port: int) -> None:
        self._clock = clock
        self._key = key
        self._node = node
        self._address, self._port = peers[node], port
        # For each node: when its last datagram arrived, the time in it, and its reports.
        self._received: dict[str, tuple[float, float, dict[str, Report]]] = {}
        self._views: dict[str, View] = {}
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
        self._peers = {name: (address, self._port) for name, address in peers.items() if name != self._node}
        self._received = {name: received for name, received in self._received.items() if name in peers}

    def send(self, reports: Mapping[str, Report], view: View | None = None) -> None:
        """Send *reports* and *view* to every peer. Errors are ignored, because what a peer misses is unknown to it."""
        datagram = encode(self._key, self._node, reports, self._clock.monotonic(), self._clock.time(), view)
        for address in self._peers.values():
            try:
                self.socket.sendto(datagram, address)
            except OSError:
                continue

    def receive(self) -> None:
        """Read the waiting datagrams, and ignore those that are invalid or older than one already read."""
        for _ in range(MAX_BATCH):
            now = self._clock.monotonic()
            try:
                node, sent, reports, view = decode(self._key, self.socket.recv(MAX_DATAGRAM), now)
            except BlockingIOError:
                return
            except (OSError, ValueError):
                continue
            arrived, previous, _ = self._received.get(node, (NEVER, NEVER, {}))
            # After a silence, the peer's clock may have been set back.
            is_new = sent > previous or now - arrived > LIFETIME
            if node in self._peers and is_new and abs(sent - self._clock.time()) < MAX_CLOCK_OFFSET:
                self._received[node] = (now, sent, reports)
                self._views[node] = view

    def reports(self) -> dict[str, dict[str, Report]]:
        """Return the current reports by node and resource id. Silent peers are left out."""
        now = self._clock.monotonic()
        return {node: reports for node, (arrived, _, reports) in self._received.items() if now - arrived <= LIFETIME}

    def views(self) -> dict[str, View]:
        """Return what each peer can connect to. Silent peers are left out."""
        return {node: self._views[node] for node in self.reports()}

    def address(self, node: str) -> str:
        """Return the IP address of the peer *node*. Raises KeyError."""
        return self._peers[node][0]
