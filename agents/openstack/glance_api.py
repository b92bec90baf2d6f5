"""The ``glance-api`` agent: OpenStack's image service."""

# The depth-0 monitor loads this module, so functions import what it does not need.
# ruff: noqa: PLC0415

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

    def check_before_launch(self) -> None:
        """Refuse to start while a file store is not mounted.

        Uploads would go to the local disk, where no other node finds them, and where a later mount hides them.
        """
        from quorate.agents.common import mounts

        if missing := mounts.missing_mounts(self.host.files):
            for directory in self._store_directories():
                mounts.require_outside(directory, missing)

    def check_consistency(self) -> None:
        """Raise OcfError(ERR_ARGS) if a file store has been unmounted since the start."""
        from quorate.agents.common import mounts

        # Unlike the start, follow no links to the store. A hung NFS server would block the monitors of all nodes.
        for directory in self._store_directories():
            mounts.require_outside(directory, mounts.missing_mounts(self.host.files, above=directory))

    def _store_directories(self) -> list[str]:
        from quorate.agents.openstack import glance_stores, oslo_config

        try:
            return glance_stores.directories(oslo_config.load(self.host.files, self.params.text("config")))
        except OSError as error:
            self.log.info(f"{self.context.action}: cannot check that the image store is mounted: {error}")
            return []
