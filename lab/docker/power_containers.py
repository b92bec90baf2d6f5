"""The containers of a lab's simulated BMCs and PDUs. They have no access to Docker, and ask the fencing gateway."""

from __future__ import annotations

import hashlib
from collections.abc import Sequence

import docker
import docker.types

from quorate.admin.workstation.cluster import File
from quorate.admin.workstation.progress import Progress
from quorate.lab import paths
from quorate.lab.docker import archive, containers, engine
from quorate.lab.images import layers
from quorate.lab.layout import Layout
from quorate.lab.power_devices import BMC, PDU, PowerDevice

ROLE = "power-device"
_DIGEST_LABEL = "quorate.power-devices"
_AGENT = "/usr/sbin/fence_quorate_lab"
_SETTINGS = "/etc/quorate/device.json"
_SECRET = "/etc/quorate/fencing.secret"
_COMMANDS = {
    BMC: ["python3", "/usr/lib/quorate-lab/bmc.py", _SETTINGS],
    PDU: ["sh", "/usr/lib/quorate-lab/start-pdu", _SETTINGS],
}


def ensure(
    client: docker.DockerClient,
    layout: Layout,
    devices: Sequence[PowerDevice],
    fencing_secret: str,
    progress: Progress | None = None,
) -> bool:
    """Make exactly *devices* run in the lab's existing networks, and return whether the lab had other devices."""
    image = layers.ensure_power(client, progress) if devices else ""
    digest = hashlib.sha256(repr((image, devices)).encode()).hexdigest()[:12]
    with engine.errors("cannot start the lab's BMCs and PDUs"):
        existing = containers.of_lab(client, layout.name, ROLE)
        differs = [container.labels.get(_DIGEST_LABEL) for container in existing] != [digest] * len(devices)
        if differs:
            for container in existing:
                container.remove(force=True)
            for device in devices:
                _create(client, layout, device, image=image, digest=digest, fencing_secret=fencing_secret)
        for container in containers.of_lab(client, layout.name, ROLE):
            container.start()
    return differs


def _create(
    client: docker.DockerClient, layout: Layout, device: PowerDevice, *, image: str, digest: str, fencing_secret: str
) -> None:
    (first_network, first_address), *further = device.networks.items()
    container = client.containers.create(
        image,
        _COMMANDS[device.kind],
        name=layout.container(device.name),
        network=first_network,
        networking_config={first_network: client.api.create_endpoint_config(ipv4_address=first_address)},
        extra_hosts=layout.hosts,
        labels={
            engine.LAB_LABEL: layout.name,
            engine.ROLE_LABEL: ROLE,
            engine.NODE_LABEL: device.name,
            _DIGEST_LABEL: digest,
        },
        init=True,
        mem_limit=containers.GATEWAY_MEMORY,
        restart_policy={"Name": "unless-stopped"},  # type: ignore[arg-type]
        log_config=docker.types.LogConfig(type="json-file", config={"max-size": "10m", "max-file": "2"}),
    )
    for network, address in further:
        client.networks.get(network).connect(container, ipv4_address=address)
    files = [
        File(_AGENT, (paths.IMAGE / f"config/files{_AGENT}").read_bytes(), mode=0o755),
        File(_SECRET, fencing_secret.encode(), mode=0o400),
        File(_SETTINGS, device.settings(fencing_secret, [_AGENT]), mode=0o400),
    ]
    archive.put_files(container, files, archive.read_accounts(container))
