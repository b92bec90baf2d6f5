"""What Debian and OpenStack need for each service: its packages, its schema, and its entry in Keystone's catalog."""

from __future__ import annotations

from typing import NamedTuple

from quorate.admin.workstation.nodeconfig.site import LOOPBACK, Deployed, Location, Site
from quorate.cib.topology.model import Node
from quorate.cib.topology.tls import CA_FILE
from quorate.lib.system.addresses import bracketed

RELEASES = ("12", "13")
REGION = "regionOne"
"""The region that Debian's configuration files of the services name."""

_STACK = ("corosync", "pacemaker", "crmsh", "resource-agents", "iproute2", "procps", "psmisc", "socat", "logrotate")
AGENT_LIBRARIES = (
    "python3-cryptography",
    "python3-keystoneauth1",
    "python3-pika",
    "python3-prometheus-client",
    "python3-pymysql",
)
"""Installed before the node package. dpkg unpacks it without them, and a monitor could then run its agents."""
_API = ("uwsgi-plugin-python3", "python3-memcache")
_PACKAGES = {
    "galera": ("mariadb-server", "mariadb-backup", "galera-4", "rsync", "nftables"),
    # Debian has no MySQL Cluster. What it needs depends on the machine: see ../ndb/setup.py.
    "ndb-mgmd": (),
    "ndb-data": (),
    "ndb-sql": (),
    "rabbitmq": ("rabbitmq-server",),
    "keystone": ("keystone", *_API, "python3-pymemcache"),
    "nova-api": ("nova-api", *_API),
    "nova-metadata": ("nova-api", *_API),
    "nova-novncproxy": ("nova-consoleproxy",),
    "placement": ("placement-api", *_API),
    **{name: (name, *_API) for name in ("glance-api", "neutron-api", "cinder-api", "heat-api")},
    "ceilometer-central": ("ceilometer-agent-central",),
    "ceilometer-notification": ("ceilometer-agent-notification",),
    "dashboard": ("openstack-dashboard", "openstack-dashboard-apache", "apache2"),
    "sentinel": ("nftables",),
}
"""The packages of the services that are not named like their only package."""
_OTHER_UNITS = {
    "nova-api": ("nova-api-metadata.service",),
    "nova-metadata": ("nova-api.service",),
    "nova-novncproxy": ("nova-spicehtml5proxy.service",),
}
"""Units that come with a service's package, and would run unconfigured or take the port of another service."""

MIGRATIONS = {
    "keystone": ("keystone-manage db_sync",),
    "nova": ("nova-manage api_db sync",),
    "placement": ("placement-manage db sync",),
    "glance": ("glance-manage db_sync",),
    "neutron": ("neutron-db-manage upgrade heads",),
    "cinder": ("cinder-manage db sync",),
    "heat": ("heat-manage db_sync",),
}
"""The command that creates each project's schema. Nova's cells need more, which :mod:`.services.schemas` does."""


class Api(NamedTuple):
    """A service's *type* in the catalog, the *path* of its endpoints, and a cheap *request* that reads its database."""

    type: str
    path: str
    request: str


APIS = {
    "keystone": Api("identity", "/v3", "/regions"),
    "nova-api": Api("compute", "/v2.1", "/servers?limit=1"),
    "placement": Api("placement", "", "/resource_providers?name=quorate"),
    "glance-api": Api("image", "", "/v2/images?limit=1"),
    "neutron-api": Api("network", "", "/v2.0/networks?limit=1"),
    "cinder-api": Api("volumev3", "/v3/%(project_id)s", "/volumes?limit=1"),
    "heat-api": Api("orchestration", "/v1/%(project_id)s", "/stacks?limit=1"),
}


def services_on(site: Site, node: str) -> list[str]:
    """Return the agents' names of the services whose files are rendered for *node*."""
    names = [name for name, service in site.services.items() if node in service.hosts]
    if node in site.proxy_hosts:
        names.append("haproxy")
    if node in site.cache_hosts:
        names.append("memcached")
    return names


def packages(site: Site, node: str) -> list[str]:
    """Return the Debian packages that *node* needs, except for fence agents and Quorate's own."""
    own = (package for name in services_on(site, node) for package in _PACKAGES.get(name, (name,)))
    return list(dict.fromkeys((*_STACK, *AGENT_LIBRARIES, *own)))


def units(site: Site, node: str) -> list[str]:
    """Return the systemd units that Debian enables on *node*, although only Pacemaker may start them."""
    unit_names = []
    for name in services_on(site, node):
        unit_names.append(site.services[name].parameters["unit"] if name in site.services else f"{name}.service")
        unit_names += _OTHER_UNITS.get(name, ())
    if "ndb-sql" in services_on(site, node):
        unit_names += ["mariadb.service", "mysql.service"]
    return unit_names


def endpoints(site: Site, service: Deployed) -> dict[str, Location]:
    """Return where the interfaces ``public`` and ``internal`` of *service* lead. Both go through the front end.

    Without a floating address, only each node's own HAProxy and the DNS aliases can fail over.
    """
    frontend = site.frontend
    external = site.external_endpoint(service)
    has_alias = bool(frontend.dns and frontend.dns.name_of(service.name))
    if not site.proxy_hosts:
        return {"public": external, "internal": external}
    port = site.proxied[service.name]
    if not frontend.addresses:
        local = Location(f"{LOOPBACK}:{port}")
        return {"public": external if has_alias else local, "internal": local}
    first = frontend.addresses[0][1]
    name = frontend.names[0] if frontend.names else bracketed(dict(frontend.addresses).get("public", first))
    # The services validate tokens through the internal endpoint, so it avoids DNS unless a certificate needs a name.
    address = bracketed(site.internal_address or first)
    return {
        "public": external if has_alias else external._replace(server=f"{name}:{port}"),
        "internal": external if frontend.certificate else external._replace(server=f"{address}:{port}"),
    }


def catalog(site: Site) -> dict[str, dict[str, str]]:
    """Return the URL of each interface, by the agent's name of each API that *site* has."""
    return {
        name: {
            interface: endpoint.url + api.path for interface, endpoint in endpoints(site, site.services[name]).items()
        }
        for name, api in APIS.items()
        if name in site.services
    }


def ca_file(site: Site) -> str:
    """Return the file on the nodes that verifies the endpoints in addition to the system's CAs, or ""."""
    return CA_FILE if site.tls_everywhere else site.services["keystone"].parameters["ca_file"]


def first_node(site: Site, service: Deployed) -> Node:
    """Return the first cluster node on which *service* runs."""
    return next(node for node in site.topology.nodes if node.name in service.hosts)
