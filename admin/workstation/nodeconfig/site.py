"""Where each service of a topology runs and listens, and how its clients reach it."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import NamedTuple

from quorate.agents import registry
from quorate.agents.openstack.api import ApiService
from quorate.cib.topology.frontend import HAPROXY
from quorate.cib.topology.model import Node, Placement, Remote, Resource, Topology
from quorate.cib.topology.placement import allowed_nodes
from quorate.cib.topology.tls import CA_FILE, has_default_http_server, parameters_with_tls
from quorate.lib.errors import Problem
from quorate.lib.ocf.agent import Agent
from quorate.lib.system.addresses import bracketed

Host = Node | Remote

LOOPBACK = "127.0.0.1"
DATABASES = ("galera", "ndb-sql")
PROXY_CERTIFICATE = "/etc/haproxy/quorate-tls/node.pem"


class Location(NamedTuple):
    """Where a client reaches a service: at *server* (``HOST:PORT``), and for HTTP with or without *tls*.

    *ca_file* verifies the certificate. If it is empty, the system's CAs do.
    """

    server: str
    tls: bool = False
    ca_file: str = ""

    @property
    def url(self) -> str:
        """The base URL of an HTTP service."""
        return f"{'https' if self.tls else 'http'}://{self.server}"


@dataclass(frozen=True)
class Deployed:
    """A service with its *hosts* by name, and its agent's *parameters* including the defaults."""

    agent: type[Agent]
    hosts: Mapping[str, Host]
    parameters: Mapping[str, str]

    @property
    def name(self) -> str:
        """The service's key in the topology."""
        return self.agent.name

    @property
    def port(self) -> int:
        """The TCP port for clients, or 0."""
        return int(self.parameters.get("port", 0))

    @property
    def is_http(self) -> bool:
        """Whether the service has an HTTP health check."""
        return "probe_path" in self.parameters

    @property
    def address_is_rendered(self) -> bool:
        """Whether the rendered files set the service's listen address.

        They do so only for Debian's default HTTP servers.
        """
        if issubclass(self.agent, ApiService) and not (self.agent.runs_under_uwsgi() or self.agent.listen_options):
            return False
        layout = (
            parameter
            for parameter in self.agent.parameters
            if parameter.name in ("bind", "binary", "unit", "apache_config")
        )
        return self.is_http and all(
            self.parameters[parameter.name] == (parameter.default or "") for parameter in layout
        )

    @property
    def uses_tls(self) -> bool:
        """Whether the topology states that the service speaks HTTPS."""
        tls = self.parameters.get("tls")
        return tls == "true" or (tls != "false" and bool(self.parameters.get("ca_file")))

    def location(self, host: str) -> Location:
        """Return the service's own listener on *host*, a name or a bracketed address."""
        return Location(f"{host}:{self.port}", self.uses_tls, self.parameters["ca_file"] if self.uses_tls else "")

    @property
    def serves_our_certificate(self) -> bool:
        """Whether the service's HTTP server gets its certificate from Quorate, through the topology's key ``tls``."""
        return self.parameters.get("ca_file") == CA_FILE and has_default_http_server(self.agent, self.parameters)

    @property
    def project(self) -> str:
        """The OpenStack project whose oslo.config files the service reads, or empty."""
        return self.agent.project

    @property
    def check_interval(self) -> int:
        """Seconds between a load balancer's health checks of an HTTP service."""
        return 10 if getattr(self.agent, "forks_per_connection", False) else 2

    @property
    def databases(self) -> dict[str, str]:
        """Database names by oslo.config section. Nova's ``api_database`` is ``nova_api``."""
        names = {}
        for section in self.agent.database_sections:
            suffix = section.removesuffix("database").removeprefix(self.project).strip("_")
            # A section with another kind of name, such as Designate's storage:sqlalchemy, has the main database.
            is_further = section.endswith("_database") and suffix.isidentifier()
            names[section] = f"{self.project}_{suffix}" if is_further else self.project
        return names


def _agent_parameters(resource: Resource | None, agent: str) -> dict[str, str]:
    """Return the parameters and defaults of the primitive in *resource* that uses ``ocf:quorate:AGENT``, if any."""
    for primitive in resource.primitives if resource else ():
        if primitive.agent == f"ocf:quorate:{agent}":
            defaults = {parameter.name: parameter.default or "" for parameter in registry.load(agent).parameters}
            return defaults | dict(primitive.parameters)
    return {}


class Site:
    """The services of *topology*. Raises Problem if no working configuration exists for it.

    :attr:`proxied` holds HAProxy's port for each service behind it, and :attr:`warnings` collects the connections that
    :meth:`endpoint` could not make highly available. :attr:`cache_hosts` run a clone of memcached.
    :attr:`certificate` is the file with which HAProxy serves the front end addresses, or empty for plain HTTP.
    :attr:`manages_brokers` is true if RabbitMQ runs under Quorate's agent. Only then do its clients get a proxy.
    :attr:`proxy_parameters` and :attr:`cache_parameters` are those of Quorate's agents for HAProxy and memcached,
    including the defaults. They are empty under another agent. :attr:`cache_name` is memcached's key in ``resources``.
    """

    def __init__(self, topology: Topology) -> None:
        self.topology = topology
        self.config = topology.config
        self.frontend = topology.frontend
        self.hosts: tuple[Host, ...] = (*topology.nodes, *topology.remotes)
        self.ipv6 = ":" in topology.nodes[0].address
        self.tls_everywhere = topology.tls.encrypts_services
        rendered = PROXY_CERTIFICATE if self.tls_everywhere and self.frontend.addresses else ""
        self.certificate = self.frontend.certificate or rendered
        self.services = self._deploy()
        self.database = next((self.services[name] for name in DATABASES if name in self.services), None)
        self.manages_brokers = any(service.name == "rabbitmq" for service in topology.services)
        self.proxy_hosts = self._place("frontend", self.frontend.proxy) if self.frontend.proxy else {}
        self.proxied = self._proxy_ports() if self.proxy_hosts else {}
        proxy = next((each for each in topology.resources if each.name == HAPROXY and self.frontend.proxy), None)
        self.proxy_parameters = _agent_parameters(proxy, "haproxy")
        cache = self._cache()
        self.cache_name = cache.name if cache else ""
        self.cache_hosts = self._place(f"resources.{cache.name}", cache.placement) if cache else {}
        self.cache_parameters = _agent_parameters(cache, "memcached")
        self.warnings: set[str] = set()
        addresses = dict(self.frontend.addresses)
        self.internal_address = next(iter(addresses.values())) if len(addresses) == 1 else addresses.get("internal")

    def on(self, host: Host, name: str) -> Deployed | None:
        """Return the service *name* if it runs on *host*."""
        service = self.services.get(name)
        return service if service and host.name in service.hosts else None

    def listen_address(self, service: Deployed, host: Host) -> str:
        """Return the address on which *service* accepts its clients on *host*.

        The address is the node's own, so that only HAProxy answers on a public or floating address. A service that
        serves floating addresses itself needs the wildcard, because they come and go while it runs.
        """
        if service.name in self.frontend.serves and service.name not in self.proxied:
            return "::" if self.ipv6 else "0.0.0.0"
        return host.address

    def listen_addresses(self, service: Deployed, host: Host) -> list[str]:
        """Return :meth:`listen_address`, and the loopback address for local tools unless the first includes it."""
        address = self.listen_address(service, host)
        return list(dict.fromkeys((address, LOOPBACK))) if address == host.address else [address]

    def endpoint(self, service: Deployed, client: Host) -> Location:
        """Return where *client* reaches *service*."""
        if client.name in self.proxy_hosts:
            return Location(f"{LOOPBACK}:{self.proxied[service.name]}")
        if self.proxy_hosts and self.internal_address:
            return self._through_front_end(service, bracketed(self.internal_address))
        remedy = "name one address 'internal'" if self.proxy_hosts else "add HAProxy, such as 'frontend: {kind: local}'"
        self.warnings.add(f"frontend: clients of {service.name} use one instance and cannot fail over; {remedy}")
        server = service.hosts.get(client.name) or next(iter(service.hosts.values()))
        return service.location(bracketed(server.address))

    def external_endpoint(self, service: Deployed) -> Location:
        """Like :meth:`endpoint`, for a client outside the cluster. It uses the service's DNS alias if there is one."""
        alias = self.frontend.dns.name_of(service.name) if self.frontend.dns else ""
        if self.proxy_hosts and self.frontend.addresses:
            # Prefer a host name, because a certificate is rarely valid for an IP address.
            name = alias or (self.frontend.names[0] if self.frontend.certificate and self.frontend.names else "")
            address = name or bracketed(self.internal_address or self.frontend.addresses[0][1])
            return self._through_front_end(service, address)
        if not alias:
            self.warnings.add(f"frontend: hypervisors use one instance of {service.name}; add an address or an alias")
        return service.location(alias or bracketed(next(iter(service.hosts.values())).address))

    def catalog_endpoints(self, service: Deployed) -> dict[str, Location]:
        """Return where the interfaces ``public`` and ``internal`` of *service* lead. Both go through the front end.

        Without a floating address, only each node's own HAProxy and the DNS aliases can fail over.
        """
        frontend = self.frontend
        external = self.external_endpoint(service)
        has_alias = bool(frontend.dns and frontend.dns.name_of(service.name))
        if not self.proxy_hosts:
            return {"public": external, "internal": external}
        port = self.proxied[service.name]
        if not frontend.addresses:
            local = Location(f"{LOOPBACK}:{port}")
            return {"public": external if has_alias else local, "internal": local}
        first = frontend.addresses[0][1]
        name = frontend.names[0] if frontend.names else bracketed(dict(frontend.addresses).get("public", first))
        # Tokens are validated through the internal endpoint, so its URL has an IP address and does not depend on DNS,
        # unless a certificate needs a host name.
        address = bracketed(self.internal_address or first)
        return {
            "public": external if has_alias else external._replace(server=f"{name}:{port}"),
            "internal": external if frontend.certificate else external._replace(server=f"{address}:{port}"),
        }

    def _through_front_end(self, service: Deployed, address: str) -> Location:
        ca_file = service.parameters.get("ca_file", "") if self.certificate else ""
        if self.tls_everywhere:
            ca_file = "" if self.frontend.certificate else CA_FILE
        return Location(f"{address}:{self.proxied[service.name]}", bool(self.certificate), ca_file)

    def _cache(self) -> Resource | None:
        for resource in self.topology.resources:
            types = (primitive.type.removesuffix(".service") for primitive in resource.primitives)
            if resource.clone is not None and "memcached" in types:
                return resource
        return None

    def _deploy(self) -> dict[str, Deployed]:
        managed = {service.name: service for service in self.topology.services}
        services = {}
        declared = [service.agent for service in managed.values() if service.agent.generic_type]
        for agent in (*registry.SERVICE_AGENTS, *declared):
            service = managed.get(agent.name)
            if service or agent.name in self.config.other_services:
                parameters = {parameter.name: parameter.default or "" for parameter in agent.parameters}
                unmanaged = parameters_with_tls(agent, {}) if self.tls_everywhere else {}
                parameters.update(service.parameters if service else unmanaged)
                hosts = self._place(f"services.{agent.name}", service.placement if service else Placement())
                services[agent.name] = Deployed(agent, hosts, parameters)
        if all(name in services for name in DATABASES):
            raise Problem("services: the services can use only one database; remove either galera or ndb-sql")
        return services

    def _place(self, key: str, placement: Placement) -> dict[str, Host]:
        hosts = {host.name: host for host in allowed_nodes(placement, self.hosts)}
        for host in hosts.values():
            if not host.address:
                raise Problem(f"{key}: runs on {host.name}, which has no address; set one under 'remotes'")
        return hosts

    def _proxy_ports(self) -> dict[str, int]:
        ports: dict[str, int] = {}
        for name, service in self.services.items():
            is_back_end = service is self.database or (name == "rabbitmq" and self.manages_brokers)
            # No service is a client of the dashboard, so it needs a proxy only on client-facing addresses.
            if is_back_end or (service.is_http and (service.project or self.frontend.addresses)):
                port = self.frontend.proxy_port(service.agent, service.port)
                users = [other for other, taken in ports.items() if taken == port]
                users += [
                    other.name
                    for other in self.services.values()
                    if other.port == port
                    and not (other is service and service.address_is_rendered)
                    and other.hosts.keys() & self.proxy_hosts.keys()
                ]
                if users:
                    raise Problem(f"frontend.ports.{name}: port {port} is already used by {users[0]}; choose another")
                ports[name] = port
        return ports
