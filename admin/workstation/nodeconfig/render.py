"""Render the files of every host, without I/O."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from quorate.admin.workstation.nodeconfig import (
    agreement,
    amqp_proxy,
    compute,
    consoles,
    corosync,
    database,
    declarations,
    dns,
    free_text,
    haproxy,
    logs,
    memcached,
    nova_purge,
    openstack,
    power_key,
    rabbitmq,
    tls,
    updates,
)
from quorate.admin.workstation.nodeconfig.model import ConfigFile, read_by
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.cib.formats.yaml_source import suggest
from quorate.cib.topology.model import Topology
from quorate.lib.errors import Problem

HYPERVISORS = "all-hypervisors"
"""The host name under which the files for all hypervisors are rendered, including those that the topology omits."""

_PATH = re.compile(r"(/(?!\.\.?(/|$))[^/]+){2,}")


@dataclass(frozen=True)
class Rendered:
    """The *files* of each host by its name, and *warnings* for the operator."""

    files: Mapping[str, Sequence[ConfigFile]]
    warnings: tuple[str, ...]


def render(topology: Topology, secrets: Secrets) -> Rendered:
    """Return the configuration of *topology*. Missing secrets are added to *secrets*; the rest is deterministic.

    Raises:
        Problem: A secret is unusable, or no working configuration exists. The message names the file or key.
    """
    site = Site(topology)
    projects = sorted({service.project for service in site.services.values()} - {""})
    for (section, name, *_), _ in topology.config.settings:
        if section == "openstack" and name not in projects:
            raise Problem(f"config.openstack: no service belongs to the project {name!r}{suggest(name, projects)}")
    free_text.check(site)
    agreement.check(site)
    tls.check(site)
    files = {
        host.name: [
            *corosync.files(site, host, secrets),
            *tls.files(site, host, secrets),
            *read_by(["haproxy"], haproxy.files(site, host, secrets)),
            *dns.files(site, host, secrets),
            *database.files(site, host, secrets),
            *read_by(["rabbitmq"], rabbitmq.files(site, host, secrets)),
            *memcached.files(site, host),
            *openstack.files(site, host, secrets),
            *nova_purge.files(site, host),
            *logs.files(site, host),
            *updates.files(site, host),
            *power_key.files(site, host),
        ]
        for host in site.hosts
    }
    for name, own in compute.files(site).items():
        files.setdefault(name, []).extend(own)
    clients = [
        *amqp_proxy.hypervisor_files(site),
        *consoles.hypervisor_files(site),
        *openstack.hypervisor_files(site, secrets),
    ]
    if clients:
        files.setdefault(HYPERVISORS, []).extend(clients)
    for name, own in files.items():
        _check_paths(name, [file.path for file in own])
    return Rendered(files, tuple(sorted(site.warnings)))


def require_deployable(site: Site) -> None:
    """Raise Problem for a topology that needs more than the cluster nodes, or whose endpoints could not fail over."""
    nodes = {node.name for node in site.topology.nodes}
    for service in site.services.values():
        if remotes := sorted(service.hosts.keys() - nodes):
            raise Problem(
                f"services.{service.name}: runs on the remote node {remotes[0]}, but only cluster nodes are deployed. "
                "Use `quorate config render` and `quorate cib generate` for this topology"
            )
        if service.databases and not any(agent.migrations for agent in declarations.of_project(site, service.project)):
            raise Problem(
                f"services.{service.name}: it has a database, but no service of the project {service.project} declares "
                "the migrations that create its schema"
            )
    for section, name in openstack.KEY_REPOSITORIES.items():
        path = site.config.options("openstack", "keystone", section).get("key_repository", name)
        if path.rstrip("/").rpartition("/")[2] != name:
            raise Problem(f"config.openstack.keystone.{section}.key_repository: the directory must be named {name}")
    if "keystone" in site.services and site.proxy_hosts and not site.frontend.addresses:
        apis = (service for service in site.services.values() if service.project)
        if lacking := sorted({node for api in apis for node in api.hosts} - site.proxy_hosts.keys()):
            raise Problem(f"frontend: {lacking[0]} has no HAProxy, so it needs a front end address to reach the others")
    if "keystone" in site.services and len(nodes) > 1 and not site.proxy_hosts:
        raise Problem(
            "frontend: without HAProxy, the services would depend on one database server. "
            "Add a front end, such as 'frontend: {kind: virtual-ip, addresses: {public: 192.0.2.10/24}}'"
        )


def _check_paths(host: str, paths: list[str]) -> None:
    """Raise Problem for a path from the topology that would leave the output directory or replace another file."""
    for path in paths:
        if _PATH.fullmatch(path) is None:
            raise Problem(f"cannot render {path} for {host}: use an absolute path without '..' in the topology")
        if paths.count(path) > 1:
            raise Problem(f"cannot render {path} for {host}: the topology uses this path for two different files")
