"""Make the kernel of a withdrawn node reset its remote clients, even if no process runs there.

No sentinel controls the HAProxy on a hypervisor, and that proxy's own checks need half a minute for a hung node. So
each sentinel loads nftables rules in advance, and a peer triggers them with a UDP datagram that has a secret. For
LIFETIME, the kernel then resets every connection to the withdrawn service's ports that does not come from a controller.
A hypervisor's proxy gets its reset with the next keepalive, within two seconds.

The kernel cannot check a signature, so the secret changes instead, which ends the use of a recorded datagram. It
depends on the receiver's stamp: the name of its sentinel's run, and the PERIOD of its monotonic clock. The sender takes
that stamp from the receiver's last report. A node that hangs neither reports nor changes its rules, so its last stamp
stays valid.
"""

from __future__ import annotations

import hmac
import socket
from collections.abc import Collection, Mapping
from contextlib import suppress

from quorate.agents.sentinel.observe.datagrams import Stamp
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.lib.system import nftables
from quorate.lib.system.addresses import is_ipv6

TABLE = "quorate_resets"
LIFETIME = 3
"""Seconds for which a node keeps resetting its clients' connections after a peer's last request to do so."""
PERIOD = 30.0
"""Seconds after which the secret changes. A secret is also accepted in the period before and after its own."""


class ClientResets:
    """Asks withdrawn peers to reset their clients, and loads the rules with which *node* obeys such requests.

    The requests are datagrams to the sentinels' UDP *port*. Nothing is sent or loaded if Corosync's *key* is empty.
    """

    def __init__(self, cluster: Cluster, key: bytes, node: str, port: int) -> None:
        self._cluster = cluster
        self._key = key
        self._node = node
        self._port = port
        self._loaded = ""

    def prepare(
        self, ports: Mapping[str, Collection[int]], peers: Collection[str], floating: Collection[str], stamp: Stamp
    ) -> None:
        """Load the rules, unless they are loaded. Raises OSError.

        Args:
            ports: For each service, the local ports whose connections are reset when the service is withdrawn.
            peers: The controllers' IP addresses.
            floating: The floating addresses, whose clients the local proxy may still lead to other nodes.
            stamp: This sentinel's current stamp.
        """
        rules = self._rules(ports, peers, floating, stamp) if self._key and peers else ""
        if rules == self._loaded and (not rules or nftables.snapshot(TABLE)):
            return
        # Unlike a deletion, a flush keeps the sets' elements, so that a new secret does not interrupt the resets.
        clear = "flush" if rules and self._loaded else "delete"
        self._cluster.load_rules(f"add table inet {TABLE}\n{clear} table inet {TABLE}\n{rules}")
        self._loaded = rules

    def send(self, sock: socket.socket, node: str, address: str, service: str, stamp: Stamp) -> None:
        """Make *node* at the IP *address* reset the clients of *service* for LIFETIME. *stamp* is that node's last."""
        if self._key:
            with suppress(OSError):
                sock.sendto(self._secret(node, service, stamp), (address, self._port))

    def _secret(self, node: str, service: str, stamp: Stamp, periods_later: int = 0) -> bytes:
        period = int(stamp.time // PERIOD) + periods_later
        return hmac.digest(self._key, f"quorate resets {node} {service} {stamp.run} {period}".encode(), "sha256")[:16]

    def _rules(
        self, ports: Mapping[str, Collection[int]], peers: Collection[str], floating: Collection[str], stamp: Stamp
    ) -> str:
        ip = "ip6" if any(map(is_ipv6, peers)) else "ip"
        sources = f"{{ {', '.join(sorted(peers))} }}"
        spared = ", ".join(sorted(address for address in floating if is_ipv6(address) == (ip == "ip6")))
        # Let a client's own RST packet through. Without it, the broker would keep that client's consumers, and deliver
        # RPC calls to them.
        clients = f"tcp flags & rst == 0 iif != lo {ip} saddr != {sources}" + (
            f" {ip} daddr != {{ {spared} }}" if spared else ""
        )
        sets, rules = [], []
        for number, (service, own_ports) in enumerate(sorted(each for each in ports.items() if each[1])):
            name = f"withdrawn_{number}"
            listed = ", ".join(map(str, sorted(own_ports)))
            # The set is a flag, so any key that all these packets share will do. nft 1.1 refuses `meta nfproto` here.
            sets.append(f"set {name} {{ type pkt_type; flags dynamic, timeout; timeout {LIFETIME}s; size 4; }}")
            # A peer may have missed the latest reports, or may have one that is newer than these rules.
            for periods_later in (-1, 0, 1):
                secret = self._secret(self._node, service, stamp, periods_later)
                datagram = f"{ip} saddr {sources} udp dport {self._port} @th,64,128 0x{secret.hex()}"
                rules.append(f"{datagram} update @{name} {{ meta pkttype }} drop")
            rules.append(f"tcp dport {{ {listed} }} meta pkttype @{name} {clients} reject with tcp reset")
        chain = ["chain input {", "type filter hook input priority -10", *rules, "}"]
        return "\n".join([f"table inet {TABLE} {{", *sets, *chain, "}\n"]) if rules else ""
