"""The lab with the profile ``full``, and a user's workstation on its network. QUORATE_DB selects the database."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from quorate.admin.workstation.cluster import File
from quorate.cib.topology.tls import CA_FILE
from quorate.lab import layout, paths
from quorate.lab.cluster import cloud
from quorate.lab.docker import archive, bringup, engine
from quorate.lab.docker.lab import Lab, open_lab
from quorate.lab.images import layers
from quorate.lab.images.layers import IMAGE_LABEL
from tests.support.lab import sentinels
from tests.support.lab.environment import NAME, SUBNET
from tests.support.lab.release import RELEASE
from tests.support.lab.sandbox import Sandbox

PROFILE = os.environ.get("QUORATE_PROFILE") or "full"


@pytest.fixture(scope="session")
def shared_cloud() -> Lab:
    topology = paths.default_topology(RELEASE, os.environ.get("QUORATE_DB") or paths.DATABASES[0])
    opened = open_lab(NAME, engine.connect(), topology=topology, subnet=SUBNET, profile=PROFILE, release=RELEASE)
    bringup.up(opened, RELEASE, layout.topology_text(topology, SUBNET, PROFILE, RELEASE))
    return opened


@pytest.fixture
def lab(shared_cloud: Lab) -> Lab:
    """The lab, after it has recovered from the previous test."""
    sentinels.await_recovery(shared_cloud, 400)
    return shared_cloud


@pytest.fixture(scope="session")
def workstation(shared_cloud: Lab) -> Iterator[Sandbox]:
    """A container with the stock clients. It knows only the lab's DNS server and the aliases."""
    client = shared_cloud.client
    lab_layout = shared_cloud.layout
    container = client.containers.run(
        layers.ensure_clients(client, RELEASE),
        ["sleep", "infinity"],
        detach=True,
        init=True,
        network=lab_layout.network,
        dns=[lab_layout.servers[layout.DNS]],
        shm_size="256m",
        environment={"OS_CLOUD": "demo"},
        labels={IMAGE_LABEL: "sandbox"},
    )
    try:
        settings = File("/etc/openstack/clouds.yaml", cloud.clouds_yaml(shared_cloud, aliases=True))
        authority = File(CA_FILE, Path(shared_cloud.ca_file).read_bytes())
        archive.put_files(container, [settings, authority], archive.read_accounts(container))
        yield Sandbox(container)
    finally:
        container.remove(force=True, v=True)
