"""The packages, units and catalog entries that follow from the services' declarations."""

from __future__ import annotations

from quorate.admin.workstation.nodeconfig.site import Deployed, Site
from quorate.agents import registry
from quorate.agents.openstack.api import ApiService
from quorate.cib.topology.model import Node
from quorate.cib.topology.tls import CA_FILE
from quorate.lib.ocf.agent import Agent

RELEASES = ("12", "13")
REGION = "regionOne"
"""The region that Debian's configuration files of the services name."""

_STACK = ("corosync", "pacemaker", "crmsh", "resource-agents", "iproute2", "procps", "psmisc", "socat", "logrotate")
AGENT_LIBRARIES = (
    "nftables",
    "python3-cryptography",
    "python3-keystoneauth1",
    "python3-pika",
    "python3-prometheus-client",
    "python3-pymysql",
)
"""The dependencies of the node package, which are installed first.

dpkg would unpack the node package without them, and a monitor could then run agents that lack their libraries.
"""


def _agents_on(site: Site, node: str) -> list[type[Agent]]:
    agents = [service.agent for service in site.services.values() if node in service.hosts]
    if node in site.proxy_hosts:
        agents.append(registry.load("haproxy"))
    if node in site.cache_hosts:
        agents.append(registry.load("memcached"))
    return agents


def services_on(site: Site, node: str) -> list[str]:
    """Return the names of the services whose files are rendered for *node*."""
    return [agent.name for agent in _agents_on(site, node)]


def packages(site: Site, node: str) -> list[str]:
    """Return the Debian packages that *node* needs, except for fence agents, MySQL Cluster and Quorate's own."""
    names = [*_STACK, *AGENT_LIBRARIES]
    for agent in _agents_on(site, node):
        names += agent.packages
        if issubclass(agent, ApiService) and (agent.runs_under_uwsgi() or agent.catalog_type or agent.protected_path):
            # python3-memcache is for keystonemiddleware's cache of validated tokens.
            names += ["uwsgi-plugin-python3", "python3-memcache"]
    return list(dict.fromkeys(names))


def units(site: Site, node: str) -> list[str]:
    """Return the systemd units that Debian enables on *node*, but that only Pacemaker may start."""
    names = []
    for agent in _agents_on(site, node):
        service = site.services.get(agent.name)
        names.append(service.parameters["unit"] if service else f"{agent.name}.service")
        names += agent.other_units
    return names


def catalog(site: Site) -> dict[str, dict[str, str]]:
    """Return the URL of each interface, by the name of each service of *site* that has a catalog entry."""
    return {
        name: {
            interface: endpoint.url + service.agent.catalog_path
            for interface, endpoint in site.catalog_endpoints(service).items()
        }
        for name, service in site.services.items()
        if service.agent.catalog_type
    }


def endpoint_request(agent: type[Agent]) -> str:
    """Return a request path that tests an endpoint of *agent* and makes it read its database, or "" if unknown."""
    if not (issubclass(agent, ApiService) and agent.catalog_type):
        return ""
    if agent.catalog_request or not agent.protected_path:
        return agent.catalog_request
    path = "/" + agent.protected_path.lstrip("/")
    return path.removeprefix(agent.catalog_path) if path.startswith(agent.catalog_path + "/") else ""


def ca_file(site: Site) -> str:
    """Return the CA file that the nodes use, besides the system's CAs, to verify the endpoints, or ""."""
    return CA_FILE if site.tls_everywhere else site.services["keystone"].parameters["ca_file"]


def first_node(site: Site, service: Deployed) -> Node:
    """Return the first cluster node on which *service* runs."""
    return next(node for node in site.topology.nodes if node.name in service.hosts)
