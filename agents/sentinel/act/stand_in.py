"""Answer for a floating address that Pacemaker still has on a withdrawn node.

The copy has the longest prefix, so IPaddr2 does not take it for its own. It also has a short lifetime in the kernel, so
it ends by itself. An interface can have an IPv6 address only once, and IPaddr2 must be able to add it later. So that
copy is on the loopback interface, and the clients learn of it only from the claims.
"""

from __future__ import annotations

from collections.abc import Collection

from quorate.agents.sentinel.observe.floating_addresses import FloatingAddress
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.lib.ocf.declare import NodeAttribute
from quorate.lib.system.addresses import is_ipv6

STANDS_IN = NodeAttribute(
    "quorate-stands-in-{id}",
    purpose="This node's sentinel answers for a floating address whose holder is withdrawn. The name ends with that "
    "address. This attribute is in the CIB, where a location rule makes Pacemaker move the address here.",
    lifetime="Until Pacemaker has moved the address.",
    if_lost="Pacemaker may choose another node, which closes the clients' connections once more.",
)
LIFETIME = 4
"""Seconds for which a copy outlasts the votes for it."""
COMMAND_TIMEOUT = 2.0


def can_stand_in(address: FloatingAddress) -> bool:
    """Return whether a copy of *address* can be distinguished from the one that IPaddr2 adds."""
    return address.prefix not in (("128",) if is_ipv6(address.ip) else ("32", "255.255.255.255"))


class Copies:
    """This node's provisional copies of addresses. Each method is for one thread at a time, and raises OSError."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._interfaces: dict[str, str] = {}
        # An earlier sentinel may have left any attribute behind, so one that is missing here is unknown.
        self._published: dict[str, bool] = {}

    @property
    def exist(self) -> bool:
        """Whether :meth:`renew` has left any."""
        return bool(self._interfaces)

    def renew(self, addresses: Collection[FloatingAddress], kept: Collection[str] = ()) -> None:
        """Add or renew the copies of *addresses*. Let those of the IP addresses in *kept* expire, and delete others."""
        for ip in self._interfaces.keys() - {address.ip for address in addresses} - set(kept):
            # This fails if the copy has expired.
            self._cluster.run(
                ["ip", "address", "delete", _with_prefix(ip), "dev", self._interfaces.pop(ip)], COMMAND_TIMEOUT
            )
        for address in addresses:
            interface = self._interfaces[address.ip] = "lo" if is_ipv6(address.ip) else address.interface()
            # With no preferred lifetime, the kernel does not choose it as the source of this node's own connections.
            lifetime = ("valid_lft", str(LIFETIME), "preferred_lft", "0")
            self._run("ip", "address", "replace", _with_prefix(address.ip), "dev", interface, *lifetime)

    def is_published(self, wanted: dict[str, bool]) -> bool:
        """Return whether :meth:`publish` would do nothing."""
        return wanted.items() <= self._published.items()

    def publish(self, wanted: dict[str, bool]) -> None:
        """Tell Pacemaker for which of the IP addresses in *wanted* this node stands in."""
        for ip, stands_in in wanted.items() - self._published.items():
            self._published.pop(ip, None)
            self._run(
                "attrd_updater", "--name", STANDS_IN.name(ip), *(("--update", "1") if stands_in else ("--delete",))
            )
            self._published[ip] = stands_in

    def _run(self, *argv: str) -> None:
        result = self._cluster.run(list(argv), COMMAND_TIMEOUT)
        if result.rc:
            raise OSError(result.last_line())


def _with_prefix(ip: str) -> str:
    return f"{ip}/{128 if is_ipv6(ip) else 32}"
