"""Find the floating addresses in the CIB, and on this node's interfaces."""

from __future__ import annotations

import json
import socket
from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import ip_address
from xml.etree.ElementTree import Element

from quorate.agents.sentinel.pacemaker import Cluster
from quorate.lib.system.host import RealHost
from quorate.lib.system.interfaces import interface_for

COMMAND_TIMEOUT = 2.0
_ADDRESS_GROUPS = 0x10 | 0x100
"""RTMGRP_IPV4_IFADDR and RTMGRP_IPV6_IFADDR in rtnetlink(7)."""


@dataclass(frozen=True)
class FloatingAddress:
    """The parameters of the IPaddr2 *resource*. *nic* and *prefix* are empty if the routes choose them."""

    ip: str
    nic: str = ""
    prefix: str = ""
    resource: str = ""

    def interface(self) -> str:
        """Return the interface on which this node would configure the address, or ""."""
        with suppress(OSError):
            return self.nic or interface_for(RealHost(), self.ip)
        return ""


def floating_addresses(cib: Element) -> tuple[FloatingAddress, ...]:
    """Return the valid addresses of the IPaddr2 resources. A cloned resource is left out, because it does not move."""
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
        # Remove a label from the interface's name. IPaddr2 accepts one, as in "eth0:1".
        nic = values.get("nic", "").partition(":")[0]
        addresses.append(FloatingAddress(str(ip), nic, values.get("cidr_netmask", ""), primitive.get("id", "")))
    return tuple(addresses)


@dataclass(frozen=True)
class HeldAddress:
    """A floating address on this node's Ethernet *interface*.

    *expires* is true for an address with a limited lifetime, such as the temporary copy that a sentinel adds.
    """

    ip: str
    interface: str
    expires: bool


def held_addresses(cluster: Cluster, ips: Collection[str]) -> list[HeldAddress]:
    """Return those of *ips* that are on one of this node's Ethernet interfaces. Raises OSError."""
    result = cluster.run(["ip", "-json", "address", "show"], COMMAND_TIMEOUT)
    try:
        return [
            HeldAddress(entry["local"], link["ifname"], expires="dynamic" in entry)
            for link in json.loads(result.out)
            for entry in link.get("addr_info", ())
            if link.get("link_type") == "ether" and entry.get("local") in ips
        ]
    except (KeyError, ValueError):
        raise OSError(f"ip exited with {result.rc}. {result.err.strip()}") from None


class AddressChanges:
    """Tells whether an IP address was added or removed, so that :func:`held_addresses` is rarely needed."""

    def __init__(self) -> None:
        self._socket = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.NETLINK_ROUTE)
        self._socket.bind((0, _ADDRESS_GROUPS))

    def have_come(self) -> bool:
        """Return whether an IP address was added to or removed from this node since the last call."""
        has_changed = False
        while True:
            try:
                self._socket.recv(1)
            except BlockingIOError:
                return has_changed
            except OSError:
                # The kernel has dropped some netlink messages, so assume that an address has changed.
                return True
            has_changed = True

    def close(self) -> None:
        self._socket.close()
