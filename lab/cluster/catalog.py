"""The URLs of a lab's services, for the user."""

from __future__ import annotations

from typing import NamedTuple

from quorate.admin.workstation.deploy import projects
from quorate.admin.workstation.nodeconfig.site import Location, Site
from quorate.cib.topology.model import Topology
from quorate.lab.cluster.config import with_lab_settings
from quorate.lab.networks import client_addresses


class CatalogUrls(NamedTuple):
    """A service in the catalog.

    Its *public* URL works in any container of the lab, and its *numeric* URL works anywhere.
    """

    type: str
    public: str
    numeric: str


def entries(topology: Topology) -> list[CatalogUrls]:
    """Return the catalog of *topology*, starting with Keystone."""
    site = Site(with_lab_settings(topology))
    return [
        CatalogUrls(
            site.services[name].agent.catalog_type,
            urls["public"],
            _numeric(site, name) + site.services[name].agent.catalog_path,
        )
        for name, urls in projects.catalog(site).items()
    ]


def dashboard_url(topology: Topology) -> str:
    """Return the URL of Horizon for a browser on the host."""
    url = _numeric(Site(with_lab_settings(topology)), "dashboard")
    return f"{url.removesuffix(':443' if url.startswith('https') else ':80')}/horizon/"


def _numeric(site: Site, service: str) -> str:
    if address := next(iter(client_addresses(site.topology).values()), ""):
        return Location(f"{address}:{site.proxied[service]}", bool(site.certificate)).url
    return site.services[service].location(site.topology.nodes[0].address).url
