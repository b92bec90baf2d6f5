"""Temporary containers that stand in for hypervisors. They have the rendered proxy and oslo.messaging settings."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from urllib.parse import quote

import docker.errors

from quorate.admin.workstation.cluster import File
from quorate.admin.workstation.nodeconfig import amqp_proxy
from quorate.admin.workstation.nodeconfig.openstack import hypervisor_messaging
from quorate.admin.workstation.nodeconfig.render import HYPERVISORS, render
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.admin.workstation.nodeconfig.templating import render_template
from quorate.admin.workstation.nodeconfig.tls import ca_file
from quorate.lab.cluster.clients import Endpoint, RpcHost
from quorate.lab.cluster.config import host_files, with_lab_settings
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.docker import archive, engine
from quorate.lab.docker import exec as docker_exec
from quorate.lab.layout import Layout
from quorate.lab.services import client_port, service
from quorate.lib.cluster.parallel import call_each

NAMES = ("hv1", "hv2", "hv54")
"""The names of the hosts.

The proxy chooses a broker by hashing the host name. With HAProxy 2.6 and 3.0, each of these names prefers a different
broker.
"""
ROLE = "client"
_OSLO_CONFIG = "/etc/quorate/rpc.conf"
_LIFETIME = "4h"
_FAILOVER_OPTIONS = ("kombu_", "heartbeat_", "rabbit_interval_", "rabbit_retry_")


@contextmanager
def running(
    lab: ClusterUnderTest, client: docker.DockerClient, layout: Layout, *, stock: bool
) -> Iterator[Sequence[RpcHost]]:
    """Yield the hosts, and remove them afterwards.

    Args:
        stock: Use oslo.messaging's default settings. A lab with another agent for RabbitMQ always uses the defaults.
    """
    containers = {name: layout.container(f"stock-{name}" if stock else name) for name in NAMES}
    stock = stock or not any(declared.name == "rabbitmq" for declared in lab.topology.services)
    files = _files(lab, stock=stock)
    command = ["sleep", _LIFETIME] if stock else ["timeout", _LIFETIME, "haproxy", "-f", amqp_proxy.CONFIGURATION]
    try:
        yield list(
            call_each(
                lambda name: _start(
                    client, layout, name=name, container_name=containers[name], command=command, files=files
                ),
                NAMES,
            ).values()
        )
    finally:
        call_each(partial(_remove, client), list(containers.values()))


def _files(lab: ClusterUnderTest, *, stock: bool) -> list[File]:
    topology = with_lab_settings(lab.topology)
    secrets = Secrets(lab.secrets.files)
    sections = hypervisor_messaging(Site(topology), secrets)
    files = []
    if stock:
        user, password = lab.amqp_login()
        port = client_port(service("rabbitmq").port, lab.ca_file)
        brokers = ",".join(f"{user}:{quote(password, safe='')}@{lab.address(node)}:{port}" for node in lab.nodes)
        options = sections["oslo_messaging_rabbit"].items()
        kept = {name: value for name, value in options if not name.startswith(_FAILOVER_OPTIONS)}
        kept.pop("ssl_enforce_hostname_verification", None)
        sections = {"DEFAULT": {"transport_url": f"rabbit://{brokers}/"}, "oslo_messaging_rabbit": kept}
    else:
        files += [
            file for file in host_files(render(topology, secrets), HYPERVISORS) if file.path == amqp_proxy.CONFIGURATION
        ]
    if lab.ca_file:
        authority = ca_file(secrets)
        files.append(File(authority.path, authority.content))
    return [*files, File(_OSLO_CONFIG, render_template("oslo.conf", sections=sections), mode=0o600)]


def _start(
    client: docker.DockerClient,
    layout: Layout,
    *,
    name: str,
    container_name: str,
    command: list[str],
    files: Sequence[File],
) -> RpcHost:
    _remove(client, container_name)
    with engine.errors(f"cannot start the RPC client {name}"):
        container = client.containers.create(
            client.containers.get(layout.container(layout.nodes[0].name)).attrs["Image"],
            command,
            name=container_name,
            hostname=name,
            network=layout.network,
            labels={engine.LAB_LABEL: layout.name, engine.ROLE_LABEL: ROLE, engine.NODE_LABEL: container_name},
            init=True,
        )
        archive.put_files(container, files, archive.ImageAccounts({"root": 0}, {"root": 0}))
        container.start()
        container.reload()
    address = container.attrs["NetworkSettings"]["Networks"][layout.network]["IPAddress"]
    run = partial(docker_exec.run, client, container_name)
    return RpcHost(
        name=name, address=address, config=_OSLO_CONFIG, run=run, reach=lambda port: Endpoint(name, address, port=port)
    )


def _remove(client: docker.DockerClient, container_name: str) -> None:
    with engine.errors(f"cannot remove {container_name}"), suppress(docker.errors.NotFound):
        container = client.containers.get(container_name)
        if container.labels.get(engine.ROLE_LABEL) == ROLE:
            container.remove(force=True)
