"""The ``glance-api`` agent: OpenStack's image service."""

from __future__ import annotations

from quorate.agents.openstack.api import ApiService


class GlanceApi(ApiService):
    name = "glance-api"
    project = "glance"
    default_unit = "glance-api"
    default_binary = "/usr/bin/glance-api"
    config_name = "glance-api.conf"
    port = 9292
    health_path = "/"
    protected_path = "v2/images?limit=1"
    starts_after = ("keystone",)
    wsgi_scripts = ("*/glance-wsgi-api", "*/glance/wsgi/api.py")
    listen_options = ("bind_host", "bind_port")
    packages = ("glance-api",)
    migrations = ("glance-manage db_sync",)
    catalog_type = "image"
    workers_option = ("DEFAULT", "workers")
    shortdesc = "Manages OpenStack's image API (glance-api)"
    longdesc = (
        "Runs glance-api on every node: standalone, under uWSGI or under Apache. The monitor requests the list of API "
        "versions. All nodes must use the same image store, such as Ceph, Swift or a shared file system."
    )
