"""Find nodes whose fencing devices would switch off the same machine."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Hashable, Iterable, Iterator, Mapping
from typing import NamedTuple

from quorate.cib.query import host_map

_BMC_AGENT = re.compile(
    r"fence_(ipmilan(plus)?|idrac|drac|imm|ilo\d?(_ssh|_mp)?|redfish|amt(_ws)?|rsa|rsb|alom|irmc)"
    r"|ipmilan|external/(ipmi|riloe|drac5|ibmrsa(-telnet)?)"
)
"""Agents for a controller that manages one machine, whichever node Pacemaker names."""
_BMC_SELECTORS = ("target", "systems_uri", "systems-uri")
"""Parameters that select one of several machines behind an address (IPMI bridging, Redfish)."""
_DEFAULT_PORTS = ("22", "443", "623")


class DeviceSettings(NamedTuple):
    """A fencing device, with the type of its *agent* and the *nodes* that it can fence."""

    id: str
    agent: str
    parameters: Mapping[str, str]
    nodes: Iterable[str]


def shared_targets(devices: Iterable[DeviceSettings]) -> Iterator[tuple[str, str]]:
    """Yield (device id, message) for each node that has the same BMC or plug as an earlier node."""
    owners: dict[Hashable, tuple[str, str]] = {}
    for device, agent, parameters, nodes in devices:
        plugs = host_map.read(parameters.get("pcmk_host_map", ""))
        for node in sorted(nodes) or parameters.get("hostname", "").split():
            for key, description in _targets(agent, parameters, plugs.get(node, "")):
                other, other_device = owners.setdefault(key, (node, device))
                if other != node:
                    yield (
                        device,
                        f"{other} ({other_device}) and {node} ({device}) are fenced through the same {description}",
                    )


def bmc_address(agent: str, parameters: Mapping[str, str]) -> str:
    """Return the address of the BMC in a device's *parameters*, or an empty string for another kind of *agent*."""
    # Without an address parameter, these agents take the plug as the address.
    addresses = (parameters[name] for name in ("ip", "ipaddr", "plug", "port") if parameters.get(name))
    return next(addresses, "") if _BMC_AGENT.fullmatch(agent) else ""


def _targets(agent: str, parameters: Mapping[str, str], mapped: str) -> Iterator[tuple[Hashable, str]]:
    """Yield an identity and a description for each BMC or plug that the device switches off to fence one node."""
    plug = parameters.get("plug") or parameters.get("port") or mapped
    if _BMC_AGENT.fullmatch(agent):
        if address := bmc_address(agent, parameters) or plug:
            port = parameters.get("ipport")
            selectors = tuple(parameters[name] for name in _BMC_SELECTORS if name in parameters)
            yield (
                (canonical_host(address), None if port in _DEFAULT_PORTS else port, selectors),
                f"BMC address {address}",
            )
    elif plug and agent.startswith("fence_"):
        switch = frozenset(
            (name, value)
            for name, value in parameters.items()
            if not name.startswith("pcmk_") and name not in ("plug", "port", "delay")
        )
        for outlet in plug.split(","):
            yield (agent, switch, outlet), f"plug {outlet}"


def canonical_host(address: str) -> str:
    """Return the canonical spelling of an IP address or a host name."""
    try:
        return str(ipaddress.ip_address(address.strip("[] ")))
    except ValueError:
        return address.lower().rstrip(".")
