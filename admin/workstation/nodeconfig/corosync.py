"""The cluster stack's files: corosync.conf, and the keys of Corosync and Pacemaker Remote."""

from __future__ import annotations

from collections.abc import Iterator

from quorate.admin.workstation.nodeconfig.model import ConfigFile
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.admin.workstation.nodeconfig.site import Host, Site
from quorate.admin.workstation.nodeconfig.templating import render_template
from quorate.cib.topology.model import Node
from quorate.lib.errors import Problem

CONFIGURATION = "/etc/corosync/corosync.conf"
AUTHKEY = "/etc/corosync/authkey"
TOKEN_MS = 1000
"""The token timeout with which docs/results was measured. Corosync's default is 3000."""


def files(site: Site, host: Host, secrets: Secrets) -> Iterator[ConfigFile]:
    """Yield the files of *host*. Raises Problem if a link mixes IPv4 and IPv6, which Corosync refuses."""
    topology = site.topology
    if topology.remotes:
        path = "/etc/pacemaker/authkey"
        yield ConfigFile(
            path, secrets.binary_key("pacemaker-authkey"), owner="root", group="haclient", mode=0o640, key_store=path
        )
    if not isinstance(host, Node):
        return
    first = topology.nodes[0]
    if (":" in host.ring1_address) != (":" in first.ring1_address):
        raise Problem(f"nodes: ring1-address must have the same IP version on {first.name} and {host.name}")
    totem = {
        "cluster_name": topology.name,
        "transport": "knet",
        "crypto_cipher": "aes256",
        "crypto_hash": "sha256",
        "token": TOKEN_MS,
    } | site.config.options("corosync")
    ids = secrets.node_ids([node.name for node in topology.nodes])
    content = render_template("corosync.conf", topology=topology, totem=totem, ids=ids)
    yield ConfigFile(CONFIGURATION, content, checker="corosync")
    yield ConfigFile(AUTHKEY, secrets.binary_key("corosync-authkey"), mode=0o400, key_store=AUTHKEY)
