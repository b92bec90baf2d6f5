"""Create, find and remove a lab's Docker networks and containers. All of them carry the lab's label."""

from __future__ import annotations

import os
from pathlib import Path
from typing import TYPE_CHECKING, Any

import docker
import docker.errors
import docker.types

from quorate.cib.topology.model import Node
from quorate.lab import paths
from quorate.lab.docker import disks, engine, systemd
from quorate.lab.layout import DNS, HYPERVISOR, Layout, kernel_routes, overlapping
from quorate.lib.errors import Failed, Problem

if TYPE_CHECKING:
    from docker.models.containers import Container
    from docker.models.networks import Network

IMAGE_TAG_LABEL = "quorate.layer"
"""Container label for what cannot be updated in place: the image layer below the agents, and the configuration."""

BOOT = "/usr/lib/quorate-lab/boot"
INTERFACES_VARIABLE = "QUORATE_LAB_INTERFACES"
"""Tells :data:`BOOT` how to name the further interfaces, as ADDRESS=NAME for each."""
GATEWAY_SECRET = "/etc/quorate/gateway.secret"
GATEWAY_PROGRAM = "/usr/lib/quorate-lab/gateway.py"
ACCEPT_QUEUE = 4096
"""RabbitMQ's listen backlog. The node's ``net.core.somaxconn`` must be at least this large."""
NODE_MEMORY = "5g"
GATEWAY_MEMORY = "128m"
HYPERVISOR_PROGRAM = "/usr/lib/quorate-lab/hypervisor"
IMAGE_STORE = "/var/lib/glance/images"
_WITHOUT_SYSTEMD: dict[str, Any] = {
    "init": True,
    "cap_add": list(systemd.CAPABILITIES),
    "shm_size": "256m",
    # As on a real machine, a power cycle must empty /run.
    "tmpfs": {"/run": "mode=755,size=64m"},
}
_ROUTES = Path("/proc/net/route")


def of_lab(client: docker.DockerClient, name: str, role: str | None = None) -> list[Container]:
    """Return the running and stopped containers of lab *name*, optionally by *role* (``node`` or ``gateway``)."""
    labels = [f"{engine.LAB_LABEL}={name}"] + ([f"{engine.ROLE_LABEL}={role}"] if role else [])
    return client.containers.list(all=True, ignore_removed=True, filters={"label": labels})


def networks_of(client: docker.DockerClient, name: str) -> list[Network]:
    """Return the networks of lab *name*."""
    return client.networks.list(filters={"label": f"{engine.LAB_LABEL}={name}"})


def names(client: docker.DockerClient) -> tuple[str, ...]:
    """Return the names of all labs that have a container on this Docker engine."""
    labelled = client.containers.list(all=True, ignore_removed=True, filters={"label": engine.LAB_LABEL})
    return tuple(sorted({container.labels[engine.LAB_LABEL] for container in labelled}))


def state_of(client: docker.DockerClient, name: str) -> str:
    """Return the state directory of the checkout that created lab *name*, or an empty string if there is no lab."""
    labels = [(network.attrs.get("Labels") or {}).get(engine.STATE_LABEL) for network in networks_of(client, name)]
    return next(filter(None, labels), "")


def remove(client: docker.DockerClient, name: str) -> int:
    """Remove the containers, networks, volumes and disks of lab *name*, and return their number."""
    removed = 0
    for container in of_lab(client, name):
        try:
            disks.thaw_all(name, (container.labels.get(engine.NODE_LABEL, ""),))
            container.remove(force=True, v=True)
            removed += 1
        except docker.errors.NotFound:
            continue
    for network in networks_of(client, name):
        network.reload()
        for foreign_container in network.attrs.get("Containers") or {}:
            network.disconnect(foreign_container, force=True)  # our own containers were removed above
        network.remove()
        removed += 1
    for volume in client.volumes.list(filters={"label": f"{engine.LAB_LABEL}={name}"}):
        volume.remove()
        removed += 1
    return removed + disks.remove(client, name)


def check_range(client: docker.DockerClient, layout: Layout) -> None:
    """Raise Problem if one of the lab's subnets overlaps another Docker network or a host route."""
    used = _used_subnets(client, layout.name)
    for subnet in (layout.subnet, *(network.subnet for network in layout.further_networks)):
        if taken := overlapping(subnet, used):
            raise Problem(
                f"the subnet {subnet} of the lab {layout.name!r} is taken by {taken}: "
                "choose another with --subnet, or remove the other network"
            )


def create_networks(client: docker.DockerClient, layout: Layout) -> None:
    """Create the lab's bridge networks. Call :func:`check_range` first."""
    _create_network(client, layout, layout.network, subnet=layout.subnet, bridge=layout.bridge)
    for network in layout.further_networks:
        _create_network(
            client,
            layout,
            layout.network_name(network),
            subnet=network.subnet,
            bridge=network.bridge,
            # Otherwise Docker could route the containers' default traffic through this network.
            internal=True,
            # Before version 28, Docker numbers a container's interfaces in a random order at each start. Because the
            # further networks have another interface prefix, the service network is always eth0. The node's boot script
            # renames the other interfaces.
            options={"com.docker.network.container_iface_prefix": "unnamed"},
        )


def _create_network(
    client: docker.DockerClient, layout: Layout, name: str, *, subnet: str, bridge: str, **options: Any
) -> None:
    try:
        client.networks.create(
            name,
            driver="bridge",
            ipam=docker.types.IPAMConfig(pool_configs=[docker.types.IPAMPool(subnet=subnet, gateway=bridge)]),
            labels={engine.LAB_LABEL: layout.name, engine.STATE_LABEL: str(paths.state())},
            **options,
        )
    except docker.errors.APIError as error:
        raise Failed(f"Docker could not create the network {name}: {error.explanation}") from error


def _used_subnets(client: docker.DockerClient, name: str) -> list[tuple[str, str]]:
    """Return (owner, CIDR) for the Docker networks and host routes that do not belong to lab *name*."""
    subnets = []
    own = set()
    for network in client.networks.list():
        lab = (network.attrs.get("Labels") or {}).get(engine.LAB_LABEL)
        if lab == name:
            own.add(f"interface br-{(network.id or '')[:12]}")
            continue
        owner = f"the network {network.name!r}" + (f" of the lab {lab!r}" if lab else "")
        for pool in (network.attrs.get("IPAM") or {}).get("Config") or []:
            subnets.append((owner, str(pool.get("Subnet", ""))))
    routes = kernel_routes(_ROUTES.read_text()) if _ROUTES.exists() else []
    return subnets + [(owner, cidr) for owner, cidr in routes if owner not in own]


def create_node(
    client: docker.DockerClient, layout: Layout, node: Node, image: str, layer: str, *, with_systemd: bool
) -> Container:
    """Create the container of *node* without starting it. Its PID 1 is systemd, or else a minimal init system."""
    mounts = []
    if HYPERVISOR in layout.servers:
        # One volume for all nodes stands in for Ceph or NFS.
        labels = {engine.LAB_LABEL: layout.name}
        mounts.append(docker.types.Mount(IMAGE_STORE, layout.container("images"), labels=labels))
    options = systemd.container_options() if with_systemd else dict(_WITHOUT_SYSTEMD)
    if with_systemd:
        # BOOT makes a reboot exit with an error. A poweroff exits with 0, and Docker restarts nothing that it killed.
        options["restart_policy"] = {"Name": "on-failure"}
    names = [f"{network.addresses[node.name]}={network.interface}" for network in layout.further_networks]
    options["environment"] = {**options.get("environment", {}), INTERFACES_VARIABLE: " ".join(names)}
    container = _create(
        client,
        layout,
        image,
        name=layout.container(node.name),
        hostname=node.name,
        address=node.address,
        command=[BOOT, "systemd"] if with_systemd else [BOOT],
        labels={engine.ROLE_LABEL: "node", engine.NODE_LABEL: node.name, IMAGE_TAG_LABEL: layer},
        mem_limit=NODE_MEMORY,
        sysctls={"net.core.somaxconn": str(ACCEPT_QUEUE)},
        volumes=disks.volumes(layout, node.name),
        mounts=mounts,
        **options,
    )
    with engine.errors(f"cannot connect node {node.name} to its networks"):
        for network in layout.further_networks:
            client.networks.get(layout.network_name(network)).connect(
                container, ipv4_address=network.addresses[node.name]
            )
    return container


def create_gateway(client: docker.DockerClient, layout: Layout, image: str, layer: str) -> Container:
    """Create the fencing gateway without starting it. It is the only container with access to the Docker socket."""
    host = os.environ.get("DOCKER_HOST") or engine.DEFAULT_HOST
    path = host.removeprefix("unix://") if host.startswith("unix://") else "/var/run/docker.sock"
    return _create(
        client,
        layout,
        image,
        name=layout.gateway_container,
        hostname="gateway",
        address=layout.gateway,
        command=["python3", "-u", GATEWAY_PROGRAM, layout.name, GATEWAY_SECRET],
        labels={engine.ROLE_LABEL: "gateway", IMAGE_TAG_LABEL: layer},
        init=True,
        mem_limit=GATEWAY_MEMORY,
        # scripts/outlet.sh needs NET_ADMIN. A client can keep the gateway in its ARP table after the node has returned.
        cap_add=["NET_ADMIN"],
        sysctls={"net.ipv4.ip_forward": "1"},
        tmpfs={"/run": "mode=755,size=1m"},
        volumes={path: {"bind": "/var/run/docker.sock", "mode": "rw"}},
        # Otherwise fencing would be unavailable after a restart of the Docker engine.
        restart_policy={"Name": "unless-stopped"},
    )


def create_server(client: docker.DockerClient, layout: Layout, name: str, image: str, layer: str) -> Container:
    """Create the container of the DNS server or the hypervisor, without starting it."""
    options: dict[str, Any] = {"command": ["named", "-g", "-n", "1", "-u", "bind"]}
    if name == HYPERVISOR:
        options = {"command": [HYPERVISOR_PROGRAM], "cap_add": ["NET_ADMIN"], "devices": ["/dev/net/tun"]}
    return _create(
        client,
        layout,
        image,
        name=layout.container(name),
        hostname=name,
        address=layout.address(name),
        labels={engine.ROLE_LABEL: name, IMAGE_TAG_LABEL: layer},
        init=True,
        tmpfs={"/run": "mode=755,size=64m"},
        **options,
    )


def _create(
    client: docker.DockerClient,
    layout: Layout,
    image: str,
    *,
    name: str,
    address: str,
    labels: dict[str, str],
    **options: Any,
) -> Container:
    endpoint = client.api.create_endpoint_config(ipv4_address=address)
    try:
        return client.containers.create(
            image,
            name=name,
            network=layout.network,
            networking_config={layout.network: endpoint},
            extra_hosts=layout.hosts,
            dns=[layout.servers[DNS]] if DNS in layout.servers else None,
            labels={engine.LAB_LABEL: layout.name, **labels},
            log_config=docker.types.LogConfig(type="json-file", config={"max-size": "10m", "max-file": "2"}),
            **options,
        )
    except docker.errors.APIError as error:
        if error.status_code == 409:
            raise Problem(
                f"a Docker container {name!r} already exists and is not part of the lab {layout.name!r}: "
                "remove or rename it, or give the lab another name with --name"
            ) from error
        raise Failed(f"Docker could not create the container {name}: {error.explanation}") from error
