"""The URLs of a lab's services, for Keystone's catalog and for the user."""

from __future__ import annotations

from typing import NamedTuple

from quorate.cib.nodeconfig.site import LOOPBACK, Location, Site
from quorate.cib.topology.model import Topology
from quorate.lab.cluster.config import with_lab_settings
from quorate.lab.services import SERVICES, Service, service


class Entry(NamedTuple):
    """A service in the catalog. *internal* works on the nodes, *public* in any container, *numeric* anywhere."""

    name: str
    type: str
    internal: str
    public: str
    numeric: str


def entries(topology: Topology) -> list[Entry]:
    """Return the catalog of *topology*, starting with Keystone."""
    site = Site(with_lab_settings(topology))
    found = []
    for each in SERVICES:
        if each.catalog_type and each.name in site.services:
            deployed, path = site.services[each.name], each.catalog_path
            internal = f"http://{LOOPBACK}:{site.proxied[each.name]}{path}"
            # Without an alias or a shared address, only the nodes' own proxies are highly available.
            shared = site.frontend.addresses or site.frontend.dns
            public = site.external_endpoint(deployed).url + path if shared else internal
            found.append(Entry(deployed.project, each.catalog_type, internal, public, _numeric(topology, each) + path))
    return found


def dashboard_url(topology: Topology) -> str:
    """Return the URL of Horizon for a browser on the host."""
    return f"{_numeric(topology, service('dashboard')).removesuffix(':80')}/horizon/"


def _numeric(topology: Topology, target: Service) -> str:
    site = Site(with_lab_settings(topology))
    if site.frontend.addresses and topology.frontend.proxy:
        return Location(f"{site.frontend.addresses[0][1]}:{site.proxied[target.name]}", bool(site.certificate)).url
    return site.services[target.name].location(topology.nodes[0].address).url
