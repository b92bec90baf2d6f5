"""The BMCs and PDUs that a lab simulates: one for each device of its topology with fence_ipmilan or fence_apc."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Mapping
from dataclasses import dataclass
from ipaddress import IPv4Network

from quorate.admin.workstation.cluster import File
from quorate.cib.query import host_map
from quorate.cib.topology.model import FencingDevice, Topology
from quorate.lab.layout import Layout
from quorate.lib.errors import Problem

BMC = "bmc"
PDU = "pdu"
_KINDS = {"fence_ipmilan": BMC, "fence_apc": PDU}
_DEFAULT_PORTS = {BMC: 623, PDU: 22}
_REQUIRED_PARAMETERS = ("ip", "username", "password_script")
_FIRST_HOST = 200
"""The devices reach the fencing gateway from addresses that end in this number, or in a higher number."""


@dataclass(frozen=True)
class PowerDevice:
    """A simulated device.

    Attributes:
        name: Its host name, such as ``bmc-n1``.
        kind: :data:`BMC` or :data:`PDU`.
        address: Where it listens, on *port*.
        networks: Its address in each network, by Docker's name. The service network comes first.
        plugs: The node on each plug.
        password_script: The program on the nodes that prints the password of *username*.
    """

    name: str
    kind: str
    address: str
    port: int
    networks: Mapping[str, str]
    plugs: Mapping[str, str]
    username: str
    password_script: str

    def settings(self, fencing_secret: str, agent: list[str]) -> bytes:
        """Return the settings file of the device's program. *agent* is the command line of fence_quorate_lab."""
        login = {"username": self.username, "password": _password(fencing_secret)}
        values = {"address": self.address, "port": self.port, "plugs": self.plugs, "agent": agent}
        return json.dumps(values | login).encode()

    def node_file(self, fencing_secret: str) -> File:
        """Return the password script, which an operator would write."""
        return File(self.password_script, f"#!/bin/sh\necho {_password(fencing_secret)}\n".encode(), mode=0o500)


def bmc_name(node: str) -> str:
    """Return the name of the BMC of *node*."""
    return f"{BMC}-{node}"


def power_devices(topology: Topology, layout: Layout) -> tuple[PowerDevice, ...]:
    """Return the devices to simulate.

    Raises Problem if a device cannot be simulated, or has an address outside the lab.
    """
    simulated = [device for device in topology.fencing if device.agent in _KINDS]
    taken = {layout.bridge, *layout.hosts.values(), *dict(topology.frontend.addresses).values()}
    for network in layout.further_networks:
        taken |= {network.bridge, *network.addresses.values()}
    wanted = {dict(device.parameters).get("ip") for device in simulated}
    hosts = map(str, list(IPv4Network(layout.subnet).hosts())[_FIRST_HOST - 1 :])
    free = (host for host in hosts if host not in taken | wanted)

    devices = []
    for device in simulated:
        parameters = dict(device.parameters)
        _check_parameters(device)
        kind = _KINDS[device.agent]
        address = parameters["ip"]
        docker_network = _network_of(layout, address)
        if not docker_network or address in taken:
            raise Problem(
                f"fencing: the lab simulates {device.name}, so it needs a free address in one of the lab's networks, "
                f"not {address}"
            )
        taken.add(address)
        plugs = host_map.read(parameters.get("pcmk_host_map", ""))
        devices.append(
            PowerDevice(
                name=bmc_name(device.nodes[0]) if kind == BMC else f"{PDU}-{device.name}",
                kind=kind,
                address=address,
                port=int(parameters.get("ipport", _DEFAULT_PORTS[kind])),
                networks={layout.network: next(free)} | {docker_network: address},
                plugs={plugs.get(node, node): node for node in device.nodes},
                username=parameters["username"],
                password_script=parameters["password_script"],
            )
        )
    return tuple(devices)


def _check_parameters(device: FencingDevice) -> None:
    parameters = dict(device.parameters)
    place = f"fencing: the lab simulates {device.name}"
    for name in _REQUIRED_PARAMETERS:
        if name not in parameters:
            raise Problem(f"{place}, so it needs the parameter {name}")
    if not parameters["password_script"].startswith("/") or " " in parameters["password_script"]:
        raise Problem(f"{place}, so its password_script must be an absolute path without arguments")
    if not parameters.get("ipport", "0").isdecimal():
        raise Problem(f"{place}, so its ipport must be a number")
    if _KINDS[device.agent] == BMC and len(device.nodes) != 1:
        raise Problem(f"{place}, and a BMC belongs to one node. Use 'template: ipmi'")
    if _KINDS[device.agent] == PDU and "ssh" not in parameters:
        raise Problem(f"{place} with ssh only, so it needs the parameter 'ssh: 1'")


def _network_of(layout: Layout, address: str) -> str:
    """Return Docker's name for the lab's network that has the host *address*, or ""."""
    subnets = {layout.network: layout.subnet}
    subnets |= {layout.network_name(network): network.subnet for network in layout.further_networks}
    for name, subnet in subnets.items():
        if address in map(str, IPv4Network(subnet).hosts()):
            return name
    return ""


def _password(fencing_secret: str) -> str:
    """Return a device's password. IPMI allows at most 20 characters."""
    return hashlib.sha256(fencing_secret.encode()).hexdigest()[:20]
