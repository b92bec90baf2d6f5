"""What a check knows about the node on which it runs."""

from __future__ import annotations

import hmac
import os
import re
import shutil
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from typing import TYPE_CHECKING, Any
from xml.etree.ElementTree import Element

from quorate.admin.node.doctor.resources import QUORATE, Resource, members, read_cib, resources_on
from quorate.agents.equivalents import service_of_type
from quorate.lib.ocf import Log
from quorate.lib.ocf.agent import ActionContext, Agent
from quorate.lib.ocf.daemon import Daemon
from quorate.lib.system import systemd
from quorate.lib.system.deadline import Deadline
from quorate.lib.system.process import BASE_PATH

if TYPE_CHECKING:
    from quorate.lib.system.host import Host, Result

TIMEOUT = 30.0
"""Seconds for one command or query."""
COROSYNC_CONF = "/etc/corosync/corosync.conf"
HORIZON = "/etc/openstack-dashboard"


class Source(StrEnum):
    """Where the list of a node's resources comes from. INSTALLED applies while the CIB has no resources."""

    TOPOLOGY = "topology"
    CIB = "cib"
    INSTALLED = "installed"


@dataclass(frozen=True)
class Request:
    """What a node is asked to check.

    Attributes:
        name: The node's name in the cluster, if it is known.
        resources: The node's resources in the topology, or None to read them from the CIB.
        addresses: The addresses of each full cluster node in the topology.
        checks: The names of the checks to run, by default all.
        salt: Random for each run, and the same for all nodes.
    """

    name: str = ""
    resources: list[Resource] | None = None
    addresses: dict[str, list[str]] = field(default_factory=dict)
    checks: Sequence[str] = ()
    salt: str = ""


@dataclass(frozen=True)
class Service:
    """A *resource* for which Quorate has an *agent*. Use the agent only to read its declaration."""

    resource: Resource
    agent: Agent

    @property
    def name(self) -> str:
        """The agent's name, such as ``galera``."""
        return self.agent.ocf_type()

    @property
    def is_ours(self) -> bool:
        """Whether the resource uses our agent. If not, the parameters are only defaults."""
        return self.resource.agent.startswith(QUORATE)

    @property
    def unit(self) -> str:
        """The service's systemd unit, even under direct supervision, or ""."""
        return self.agent.unit_name() if isinstance(self.agent, Daemon) and self.get("unit") else ""

    @property
    def uses_systemd(self) -> bool:
        """Whether our agent would start :attr:`unit`."""
        return isinstance(self.agent, Daemon) and self.agent.uses_systemd()

    @property
    def peers(self) -> dict[str, str]:
        """The parameter ``peers`` as ``{node: address}``, without invalid entries."""
        pairs = (pair.partition("=") for pair in self.get("peers").split())
        return {name: address.strip("[]") for name, _, address in pairs if name and address}

    def get(self, parameter: str) -> str:
        """Return the value or default of *parameter*, or "" if the agent has no such parameter."""
        declared = any(candidate.name == parameter for candidate in self.agent.parameters)
        return self.agent.params.text(parameter) if declared else ""


class Node:
    """The local node. *agents* are the agent classes by name. Raises Failed or OSError if the CIB is unreadable.

    Attributes:
        name: The node's name in the cluster.
        addresses: The known addresses of each full cluster node. A list may be empty.
        resources: The resources that may run on this node.
        source: Where the list of resources comes from.
        cib: The CIB that was read. It is empty if the resources come from a topology.
        facts: Data for ``Check.compare``, by check name.
    """

    def __init__(self, host: Host, request: Request, agents: Mapping[str, type[Agent]]) -> None:
        self.host = host
        self.facts: dict[str, Any] = {}
        self.has_systemd = systemd.is_booted(host)
        self._salt = request.salt
        self._agents = agents
        self.cib = cib = read_cib(host) if request.resources is None else Element("cib")
        if request.resources is not None:
            self.name = request.name
            self.addresses = request.addresses
            self.source = Source.TOPOLOGY
            self.resources = request.resources
        else:
            self.addresses = {**{name: [] for name in members(cib)}, **corosync_nodes(self.read(COROSYNC_CONF))}
            self.name = self._own_name()
            self.source = Source.CIB
            self.resources = list(resources_on(cib, self.name))
            if cib.find("configuration/resources//primitive") is None:
                self.source = Source.INSTALLED
                self.resources = list(self._installed())
        self._services = [service for service in map(self._service, self.resources) if service]

    @property
    def is_remote(self) -> bool:
        """Whether this is a Pacemaker Remote node."""
        return self.name not in self.addresses and (
            self.source is Source.TOPOLOGY or bool(self.which("pacemaker-remoted"))
        )

    def services(self, *names: str) -> list[Service]:
        """Return the services with one of the agents *names*, by default all."""
        return [service for service in self._services if not names or service.name in names]

    def has_account(self, service: Service) -> bool:
        """Return whether the system user of *service* exists, or the service needs none.

        The service's package creates that user.
        """
        return not service.get("user") or self.host.user_id(service.get("user")) is not None

    def units(self) -> Iterator[tuple[str, Resource, bool]]:
        """Yield each unit of a managed service, its resource, and whether Pacemaker starts the service through it."""
        if not self.has_systemd:
            return
        services = {service.resource.id: service for service in self._services}
        for resource in self.resources:
            standard, _, unit = resource.agent.partition(":")
            service = services.get(resource.id)
            needed = standard != "lsb"
            if standard not in ("systemd", "service", "lsb"):
                unit = service.unit if service else ""
                needed = service is not None and service.is_ours and service.uses_systemd
            if systemd.is_service_name(unit):
                yield f"{unit.removesuffix('.service')}.service", resource, needed

    def show_unit(self, unit: str, *properties: str) -> dict[str, str]:
        """Return the *properties* of a service unit. Raises OcfError."""
        return systemd.Unit(self.host, unit).show(self.deadline(), *properties)

    def deadline(self) -> Deadline:
        """Return a new deadline for one query."""
        return Deadline(self.host.clock, TIMEOUT)

    def run(self, *argv: str) -> Result:
        """Run a command that changes nothing, as root."""
        return self.host.run(argv, timeout=TIMEOUT, env=systemd.ENVIRONMENT)

    def read(self, path: str) -> str:
        """Return the text of a file, or "" if there is none. Raises OSError."""
        return self.host.files.read(path).decode(errors="replace") if self.host.files.exists(path) else ""

    def which(self, *programs: str) -> str:
        """Return the path of the first of *programs* that is installed, or ""."""
        return next(filter(None, (shutil.which(program, path=BASE_PATH) for program in programs)), "")

    def fingerprint(self, secret: bytes) -> str:
        """Return a digest of *secret* that is comparable only within this run."""
        return hmac.new(self._salt.encode(), secret, "sha256").hexdigest()[:16]

    def _own_name(self) -> str:
        result = self.run("crm_node", "--name")
        hostname = os.uname().nodename
        if not result.rc and result.out.strip():
            return result.out.strip()
        short = hostname.partition(".")[0]
        return next((name for name in self.addresses if name.partition(".")[0] == short), hostname)

    def _service(self, resource: Resource) -> Service | None:
        name = resource.agent.rpartition(":")[2]
        if not resource.agent.startswith(QUORATE):
            name = service_of_type(name)
        if name not in self._agents:
            return None
        agent = self._agents[name]
        context = ActionContext(self.host, Log(name, {}), instance=resource.id, action="validate-all", timeout=TIMEOUT)
        service = Service(resource, agent.create(context, resource.parameters))
        return None if resource.optional and not self._is_installed(service) else service

    def _is_installed(self, service: Service) -> bool:
        return all(self.host.files.exists(path) for path in map(service.get, ("binary", "config")) if path)

    def _installed(self) -> Iterator[Resource]:
        for name in self._agents:
            service = self._service(Resource(name, QUORATE + name, optional=True))
            if service and service.unit and (name != "dashboard" or self.host.files.exists(HORIZON)):
                yield service.resource


def corosync_nodes(text: str) -> dict[str, list[str]]:
    """Return ``{name: ring addresses}`` from the ``nodelist`` of corosync.conf(5)."""
    nodes = {}
    for block in re.findall(r"^\s*node\s*\{(.*?)\}", re.sub(r"#.*", "", text), re.MULTILINE | re.DOTALL):
        settings = dict(re.findall(r"(\w+)\s*:\s*(\S+)", block))
        if name := settings.get("name") or settings.get("ring0_addr"):
            nodes[name] = [value for key, value in settings.items() if key.endswith("_addr")]
    return nodes
