"""The ``neutron-api`` agent: OpenStack's networking API."""

from __future__ import annotations

from quorate.agents.openstack.api import ApiService


class NeutronApi(ApiService):
    name = "neutron-api"
    project = "neutron"
    default_unit = "neutron-api"
    default_file = "neutron-server"
    port = 9696
    health_path = "/"
    protected_path = "v2.0/networks?name=quorate-monitor"
    starts_after = ("keystone",)
    start_timeout = 180
    wsgi_scripts = ("*/neutron-api", "*/neutron/wsgi/api.py")
    listen_options = ("bind_host", "bind_port")
    packages = ("neutron-api",)
    migrations = ("neutron-db-manage upgrade heads",)
    catalog_type = "network"
    # Configure [nova] even if Nova is not deployed. Debian's default section has an auth_type but no auth_url, which
    # keeps all of Neutron's plugins from loading.
    login_sections = ("nova",)
    needs = ("neutron-periodic-workers",)
    shortdesc = "Manages OpenStack's networking API (neutron-api)"
    longdesc = (
        "Runs Neutron's API on every node: under uWSGI, under Apache or standalone. The monitor requests the list of "
        "API versions. Under uWSGI or Apache, Neutron's agents also need neutron-rpc-server."
    )
