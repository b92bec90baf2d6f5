"""The parts of a lab that can boot servers: its hypervisor, an image, a flavor, a network, and ``clouds.yaml``."""

from __future__ import annotations

import os
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any

import yaml

from quorate.admin.workstation.deploy.projects import REGION
from quorate.admin.workstation.progress import Progress
from quorate.cib.topology.tls import CA_FILE
from quorate.lab.cluster import catalog
from quorate.lab.cluster.clients import DEMO_PROJECT, DEMO_USER
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.layout import HYPERVISOR
from quorate.lib.errors import Failed
from quorate.lib.system.deadline import Deadline

if TYPE_CHECKING:
    from openstack.connection import Connection

IMAGE = "empty"
FLAVOR = "m1.tiny"
NETWORK = "private"
_REQUEST_TIMEOUT = 60.0
_HYPERVISOR_TIMEOUT = 180.0
"""Seconds for nova-compute and the Open vSwitch agent to register."""


def cloud_settings(cluster: ClusterUnderTest, *, admin: bool = False, aliases: bool = False) -> dict[str, Any]:
    """Return an entry of ``clouds.yaml``, with the password.

    Args:
        admin: Log in as the administrator instead of the demo user.
        aliases: Use the catalog's DNS aliases instead of addresses. Only the lab's containers can resolve them.
    """
    user, project = ("admin", "admin") if admin else (DEMO_USER, DEMO_PROJECT)
    urls = {entry.type: entry.public if aliases else entry.numeric for entry in catalog.entries(cluster.topology)}
    overrides = {f"{kind.replace('-', '_')}_endpoint_override": url for kind, url in urls.items() if "%" not in url}
    ca_file = CA_FILE if aliases else cluster.ca_file
    return {
        "auth": {
            "auth_url": urls["identity"],
            "username": user,
            "password": cluster.secrets.admin_password if admin else cluster.secrets.demo_password,
            "project_name": project,
            "user_domain_id": "default",
            "project_domain_id": "default",
        },
        "region_name": REGION,
        **({"cacert": ca_file} if cluster.ca_file else {}),
        **({} if aliases else overrides),
    }


def clouds_yaml(cluster: ClusterUnderTest, *, aliases: bool = False) -> bytes:
    """Return a ``clouds.yaml`` with the clouds ``demo`` and ``admin``."""
    clouds = {name: cloud_settings(cluster, admin=name == "admin", aliases=aliases) for name in ("demo", "admin")}
    return yaml.safe_dump({"clouds": clouds}).encode()


def write_clouds_yaml(cluster: ClusterUnderTest) -> Path:
    """Write the ``clouds.yaml`` for this host to the lab's private directory, and return its path."""
    path = cluster.folder / "clouds.yaml"
    with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "wb") as file:
        file.write(clouds_yaml(cluster))
    return path


@contextmanager
def connection(cluster: ClusterUnderTest, *, admin: bool = False) -> Iterator[Connection]:
    """Yield an openstacksdk connection. Its errors are raised as Failed."""
    import keystoneauth1.exceptions  # noqa: PLC0415 (slow to import, and rarely needed)
    import openstack  # noqa: PLC0415 (slow to import, and rarely needed)
    import openstack.exceptions  # noqa: PLC0415 (slow to import, and rarely needed)

    settings = cloud_settings(cluster, admin=admin)
    opened = openstack.connect(load_yaml_config=False, load_envvars=False, api_timeout=_REQUEST_TIMEOUT, **settings)
    # The user's HTTP proxy cannot reach the lab.
    opened.session.session.trust_env = False
    try:
        yield opened
    except (openstack.exceptions.SDKException, keystoneauth1.exceptions.ClientException) as error:
        raise Failed(f"an OpenStack request to {cluster} failed: {error}") from None
    finally:
        opened.close()


def populate(cluster: ClusterUnderTest, progress: Progress) -> None:
    """Start the hypervisor, and create what ``openstack server create`` needs. All services must be running."""
    cluster.power.on(HYPERVISOR)
    with progress.step("creating an image, a flavor and a network"):
        with connection(cluster, admin=True) as cloud:
            cloud.compute.create_flavor(name=FLAVOR, ram=64, vcpus=1, disk=1)
            # The fake driver never reads the image.
            cloud.image.create_image(
                IMAGE, data=bytes(1024), disk_format="raw", container_format="bare", visibility="public"
            )
        with connection(cluster) as cloud:
            network = cloud.network.create_network(name=NETWORK)
            cloud.network.create_subnet(network_id=network.id, ip_version=4, cidr="10.0.0.0/22", is_dhcp_enabled=False)
    with progress.step("waiting for the hypervisor"), connection(cluster, admin=True) as cloud:
        if not any(_has_hypervisor(cloud) for _ in Deadline(time, _HYPERVISOR_TIMEOUT).polls(1)):
            console = cluster.require_machines().console(HYPERVISOR, lines=10)
            raise Failed(f"{HYPERVISOR} did not register. Its console ends with:\n{console}")


def _has_hypervisor(cloud: Connection) -> bool:
    """Nova lists a hypervisor only after a scheduler has discovered it."""
    return (
        any(cloud.placement.resource_providers())
        and any(cloud.network.agents(host=HYPERVISOR))
        and any(cloud.compute.hypervisors())
    )
