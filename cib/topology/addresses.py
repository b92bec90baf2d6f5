"""Reject addresses that are valid in themselves, but cannot be right in their topology."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterator, Mapping

from quorate.cib.formats.yaml_source import Entry
from quorate.cib.query.fence_targets import bmc_address, canonical_host
from quorate.cib.topology.model import Topology


def check_addresses(topology: Topology, items: Mapping[str, Entry]) -> None:
    """Raise Problem, at the section in *items*, for an address that has two owners or that other hosts cannot reach."""
    # A name that resolves to a node identifies that node, just as the node's address does.
    names = [node.name for node in topology.nodes] + [remote.name for remote in topology.remotes]
    owners = {canonical_host(name): f"node {name}" for name in names}
    local = all(ipaddress.ip_address(node.address).is_loopback for node in topology.nodes)
    for section, owner, text in _addresses(topology, items):
        host = canonical_host(text)
        fault = _fault(host, local=local)
        if section == "fencing" and re.fullmatch(r"([\w.-]+|\[.+\]):\d+", text) and fault:
            fault = "includes a port; set the parameter 'ipport' instead"
        # Several nodes can be behind one BMC address. The lint rule fencing-shared-target checks that case.
        other = owners.get(host, owner) if section == "fencing" else owners.setdefault(host, owner)
        if fault or other != owner:
            raise items[section].place.problem(f"{owner} cannot be at {text}, which {fault or f'belongs to {other}'}")
    # A PDU or a hypervisor may have the address of a node, but not of a node that it must switch off.
    for device in () if local else topology.fencing:
        for text in (text for name, text in device.parameters if name in ("ip", "ipaddr")):
            if (owner := owners.get(canonical_host(text), "")) in {f"node {name}" for name in device.nodes}:
                raise items["fencing"].place.problem(f"{device.name} cannot be at {text}, because it fences {owner}")


def _addresses(topology: Topology, items: Mapping[str, Entry]) -> Iterator[tuple[str, str, str]]:
    """Yield (section, owner, address or host name), with the fencing devices last."""
    for node in topology.nodes:
        yield from (
            ("nodes", f"node {node.name}", ring_address)
            for ring_address in (node.address, node.ring1_address)
            if ring_address
        )
    yield from (("remotes", f"node {remote.name}", remote.address) for remote in topology.remotes if remote.address)
    for resource in topology.resources:
        section = "resources" if "resources" in items and resource.name in items["resources"].items else "frontend"
        for primitive in resource.primitives:
            if primitive.type == "IPaddr2" and (address := dict(primitive.parameters).get("ip")):
                yield section, f"the resource {primitive.id}", address
    for device in topology.fencing:
        if address := bmc_address(device.agent, dict(device.parameters)):
            yield "fencing", f"the BMC of {', '.join(device.nodes)}", address


def _fault(host: str, *, local: bool) -> str:
    """Return why no other host can reach *host*. In a *local* test cluster, all nodes are on one machine."""
    try:
        address = ipaddress.ip_address("127.0.0.1" if host == "localhost" else host)
    except ValueError:
        if re.fullmatch(r"[\w.-]+", host) is None:
            return "is not a host name or an IP address; write it without a scheme, port, path or space"
        return "is not an IP address" if re.fullmatch(r"[0-9.]+", host) else ""
    if address.is_unspecified or address.is_multicast or host == "255.255.255.255":
        return "is not the address of a single host"
    return "is a loopback address" if address.is_loopback and not local else ""
