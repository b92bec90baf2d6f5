"""Check that the instances of glance-api see the same files. Otherwise each can serve only the images it received."""

from __future__ import annotations

import secrets

from quorate.admin.workstation.cluster import Cluster
from quorate.admin.workstation.deploy import shell
from quorate.admin.workstation.nodeconfig.openstack import FRAGMENT
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.agents.openstack import glance_stores, oslo_config
from quorate.lib.cluster.remote import TimedOut
from quorate.lib.untrusted import printable

SERVICE = "glance-api"
ADVICE = "See 'Share the image store' in docs/guides/first-server.md"
_STORE_OPTIONS = ("enabled_backends", "default_store", "filesystem_store_datadir", "filesystem_store_datadirs")
_MAX_REFERENCE_DEPTH = 10


def problem(cluster: Cluster, site: Site) -> str:
    """Return why the nodes of glance-api do not share its file stores, or "". Glance's package must be installed.

    As Glance's user, the first node writes a hidden file for a moment, and the others write to it.
    Raises Failed if a node cannot be reached.
    """
    service = site.services.get(SERVICE)
    if service is None or len(service.hosts) < 2:
        return ""
    first, *others = service.hosts

    def run(node: str, *arguments: str) -> tuple[int, str]:
        argv = shell.command("image_store", *arguments)
        try:
            result = cluster.exec(node, argv, user=service.parameters["user"], check=False)
        except TimedOut:
            return 1, "no answer"
        return result.rc, result.last_line() if result.rc else result.out

    rendered = {
        (oslo_config.section_name(section), name): value
        for section, values in site.config.sections("openstack", "glance").items()
        for name, value in values.items()
    }
    # The files also hold passwords, so only the stores' options and those that they refer to leave the node.
    names = set(_STORE_OPTIONS)
    for _ in range(_MAX_REFERENCE_DEPTH):
        failed, output = run(first, "options", service.parameters["config"], FRAGMENT, "|".join(sorted(names)))
        if failed:
            return f"Glance cannot read its configuration on {first} ({output})"
        options = oslo_config.parse(output) | rendered
        values = (value for (_, name), value in options.items() if name in names)
        referenced = {name for value in values for name in oslo_config.references(value)}
        if referenced <= names:
            break
        names |= referenced
    unset = referenced - {name for _, name in options}
    for directory in glance_stores.directories(oslo_config.expand(options)):
        if missing := unset & oslo_config.references(directory):
            return f"Glance's image store {printable(directory)} refers to {min(missing)}, which is not set on {first}"
        path = f"{directory}/.quorate-{secrets.token_hex(8)}"
        shown = printable(directory)
        try:
            failed, output = run(first, "create", path)
            if failed:
                return f"Glance cannot write to its image store {shown} on {first} ({output})"
            for node in others:
                failed, output = run(node, "open", path)
                if failed:
                    return f"{first} and {node} do not share Glance's image store {shown} ({output})"
        finally:
            run(first, "remove", path)
    return ""
