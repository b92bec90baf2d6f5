"""Find the directories in which Glance stores images."""

from __future__ import annotations

from quorate.agents.openstack import oslo_config

_DEFAULT_DIRECTORY = "/var/lib/glance/images"


def directories(options: oslo_config.Options) -> list[str]:
    """Return a directory of each file store to which Glance writes with *options*, which are by section and name.

    See https://docs.openstack.org/glance/latest/admin/multistores.html.
    """
    single = f"glance_store:{options.get(('glance_store', 'default_store'), 'file')}"
    paths = []
    for store in (options.get(("DEFAULT", "enabled_backends")) or single).split(","):
        section, _, kind = (part.strip().lower() for part in store.partition(":"))
        if kind in ("file", "filesystem"):
            one_of_several = options.get((section, "filesystem_store_datadirs"), "").partition(":")[0]
            paths.append(one_of_several or options.get((section, "filesystem_store_datadir"), _DEFAULT_DIRECTORY))
    return paths
