"""The check for programs, agents, units and Python libraries that the node's resources need."""

from __future__ import annotations

from collections.abc import Iterator

from quorate.admin.node.doctor.model import Check, Finding, Severity
from quorate.admin.node.doctor.node import Node, Service
from quorate.admin.node.doctor.resources import QUORATE
from quorate.agents.openstack.api import ApiService
from quorate.agents.openstack.rpc import RpcService
from quorate.lib.system import libraries

OCF_AGENTS = "/usr/lib/ocf/resource.d"
PYTHON = "/usr/bin/python3"
_PROVIDER_PACKAGES = {"heartbeat": "resource-agents", "quorate": "quorate-agents"}
_FIND_MODULE = "import importlib.util, sys; print(importlib.util.find_spec(sys.argv[1]) is not None)"


def missing(what: str, needed_by: str, package: str) -> Finding:
    """Return the finding for a missing file or program *what*, which is in Debian's *package*."""
    return Finding(what, f"{what} is not installed, but {needed_by} needs it", f"install {package}")


def _inspect(node: Node) -> Iterator[Finding]:
    programs = {"corosync": "corosync", "pacemakerd": "pacemaker"}
    if node.is_remote:
        programs = {"pacemaker-remoted": "pacemaker-remote"}
    for program, package in programs.items():
        if not node.which(program):
            yield missing(program, "the cluster", package)
    yield from _agents(node)
    is_required = any(resource.agent.startswith(QUORATE) and not resource.optional for resource in node.resources)
    path = f"{OCF_AGENTS}/quorate"
    if node.services() and not is_required and not node.host.files.exists(path):
        yield Finding(path, "Quorate's agents are not installed", "install quorate-agents", Severity.WARNING)
    services = [service for service in node.services() if service.is_ours]
    for service in services:
        yield from _service_files(node, service)
    for program, package in {"iptables": "iptables", "nft": "nftables", "ss": "iproute2"}.items():
        if services and not node.which(program):
            yield missing(program, "ocf:quorate", package)
    yield from _libraries(node, services)


def _agents(node: Node) -> Iterator[Finding]:
    files = node.host.files
    for resource in node.resources:
        standard, *rest = resource.agent.split(":")
        if resource.optional:
            continue
        if standard == "ocf" and not files.executable("/".join([OCF_AGENTS, *rest])):
            provider = f"{OCF_AGENTS}/{rest[0]}"
            package = _PROVIDER_PACKAGES.get(rest[0], "the package with this agent")
            if files.exists(provider):
                yield missing(resource.agent, resource.id, package)
            else:
                yield missing(provider, "Pacemaker", package)
        elif standard == "stonith" and rest[0].startswith("fence_") and not node.which(rest[0]):
            yield missing(rest[0], resource.id, "this fence agent (most are in fence-agents)")
    has_agents = files.exists(f"{OCF_AGENTS}/quorate")
    packages = {service.resource.id: _packages_of(service) for service in node.services()}
    for unit, resource, needed in node.units():
        name = unit.removesuffix(".service")
        if not needed or resource.optional or (name.startswith("quorate-") and not has_agents):
            continue
        if node.show_unit(unit, "LoadState")["LoadState"] == "not-found":
            yield missing(unit, resource.id, packages.get(resource.id, name))


def _packages_of(service: Service) -> str:
    """Name what installs the unit and the programs of *service*."""
    if service.name == "sentinel":
        return _PROVIDER_PACKAGES["quorate"]
    if service.name.startswith("ndb-"):
        return "MySQL Cluster"
    # The CIB does not name the packages of a generic resource. Debian names most of them like the unit.
    return " ".join(service.agent.packages) or service.unit.removesuffix(".service") or service.name


def _service_files(node: Node, service: Service) -> Iterator[Finding]:
    package = _packages_of(service)
    # Check the agent's binary only if the agent runs it. Otherwise the systemd unit chooses the program.
    runs_binary = not service.uses_systemd or getattr(service.agent, "unit_override", None)
    runs_apache = service.unit.startswith(("apache2", "httpd")) and "binary" not in service.resource.parameters
    if runs_binary and not runs_apache:
        for parameter in ("binary", "ctl"):
            if (path := service.get(parameter)) and not node.host.files.executable(path):
                yield missing(path, service.resource.id, f"{package}, or correct the parameter {parameter}")
    if (path := service.get("config")) and not node.host.files.exists(path):
        yield missing(path, service.resource.id, f"{package}, or correct the parameter config")
    if (path := service.get("credentials_file")) and not node.host.files.exists(path):
        fix = "install the rendered configuration, or correct the parameter credentials_file"
        yield Finding(path, f"{path} does not exist, but the monitor of {service.resource.id} needs it", fix)


def _libraries(node: Node, services: list[Service]) -> Iterator[Finding]:
    needed_by = {library: service.resource.id for service in services for library in _libraries_of(service)}
    for library, resource in sorted(needed_by.items()):
        result = node.run(PYTHON, "-IBc", _FIND_MODULE, library)
        if result.rc:
            raise OSError(f"cannot look for {library}: {result.last_line()}")
        if result.out.strip() == "False":
            yield missing(library, resource, libraries.PACKAGES[library])


def _libraries_of(service: Service) -> Iterator[str]:
    """Yield the Python libraries that the agent of *service* uses outside its depth-0 monitor."""
    if service.name == "rabbitmq" or (isinstance(service.agent, RpcService) and service.agent.uses_broker):
        yield "pika"
    if service.name in ("galera", "ndb-sql") or service.agent.database_sections:
        yield "pymysql"
    # Keystone's own check never logs in.
    if isinstance(service.agent, ApiService) and service.agent.protected_path and service.name != "keystone":
        yield "keystoneauth1"
    if service.name == "sentinel" and service.agent.params.number("metrics_port"):
        yield "prometheus_client"
        # The metrics include the certificates' expiry times.
        yield "cryptography"


PACKAGES = Check("packages", _inspect)
