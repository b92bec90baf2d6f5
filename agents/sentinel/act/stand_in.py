"""Answer for a floating address that Pacemaker still has on a withdrawn node.

The stand-in adds a copy of the address with the longest prefix, which IPaddr2 ignores. The copy has a short lifetime in
the kernel, so it expires by itself. An interface can have an IPv6 address only once, and IPaddr2 must be able to add
the address later. So an IPv6 copy is on the loopback interface, and only the claims announce it to the clients.
"""

from __future__ import annotations

from collections.abc import Collection

from quorate.agents.sentinel.observe.floating_addresses import FloatingAddress
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.lib.system.addresses import is_ipv6

LIFETIME = 4
"""Seconds until the kernel deletes this node's copy of a floating address, unless the copy is renewed."""
COMMAND_TIMEOUT = 2.0


def can_stand_in(address: FloatingAddress) -> bool:
    """Return whether a copy of *address* can be distinguished from the one that IPaddr2 adds."""
    return address.prefix not in (("128",) if is_ipv6(address.ip) else ("32", "255.255.255.255"))


class Copies:
    """This node's provisional copies of addresses. Each method is for one thread at a time, and raises OSError."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._interfaces: dict[str, str] = {}

    @property
    def exist(self) -> bool:
        """Whether the last :meth:`renew` has left a copy of any floating address on this node."""
        return bool(self._interfaces)

    def renew(self, addresses: Collection[FloatingAddress], kept: Collection[str] = ()) -> None:
        """Add or renew the copies of *addresses*. Leave the copies in *kept* to expire, and delete all other copies."""
        for ip in self._interfaces.keys() - {address.ip for address in addresses} - set(kept):
            # The result is ignored, because the command fails if the kernel has already deleted the expired copy.
            self._cluster.run(
                ["ip", "address", "delete", _with_prefix(ip), "dev", self._interfaces.pop(ip)], COMMAND_TIMEOUT
            )
        for address in addresses:
            interface = self._interfaces[address.ip] = "lo" if is_ipv6(address.ip) else address.interface()
            # With a preferred lifetime of 0, the kernel does not use the copied address as the source of this node's
            # own connections.
            lifetime = ("valid_lft", str(LIFETIME), "preferred_lft", "0")
            argv = ["ip", "address", "replace", _with_prefix(address.ip), "dev", interface, *lifetime]
            self._cluster.output(argv, COMMAND_TIMEOUT)


def _with_prefix(ip: str) -> str:
    return f"{ip}/{128 if is_ipv6(ip) else 32}"
