"""The cluster stack's files: corosync.conf, the units' drop-ins, and the keys of Corosync and Pacemaker Remote."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping

from quorate.admin.workstation.nodeconfig.model import ConfigFile
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.admin.workstation.nodeconfig.site import Host, Site
from quorate.admin.workstation.nodeconfig.templating import render_template
from quorate.cib.topology.model import Node
from quorate.lib.errors import Problem

CONFIGURATION = "/etc/corosync/corosync.conf"
AUTHKEY = "/etc/corosync/authkey"
UNIT_DROP_IN = "/etc/systemd/system/corosync.service.d/60-quorate.conf"
PACEMAKER_DROP_IN = "/etc/systemd/system/pacemaker.service.d/60-quorate.conf"
KEY_SECRET = "corosync-authkey"
QUICK_TOKEN = {"token": 1000}
"""Corosync's token in ms, if clients must wait until Corosync has dropped a dead node. Corosync's default is 3000."""
PATIENT_TOKEN = {"token": 5000, "token_retransmits_before_loss_const": 20}
"""Corosync's token settings if the sentinels cut off a dead node. The ring survives a pause of 5 s and lost packets."""
DEFAULT_TOKEN_COEFFICIENT_MS = 650
DEFAULT_CONSENSUS_PER_TOKEN = 1.2
PING_INTERVAL_MS = 200
"""The shortest interval that knet's timers allow."""
_BOOT_DELAY_MARGIN = 3
"""Seconds for the peers to form the new membership, and to deliver the result of the fencing."""


def files(site: Site, host: Host, secrets: Secrets) -> Iterator[ConfigFile]:
    """Yield Corosync's files and the keys for *host*. Raises Problem if a link mixes IPv4 and IPv6."""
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
        **(PATIENT_TOKEN if topology.cuts_off_sick_nodes else QUICK_TOKEN),
    } | site.config.options("corosync")
    ids = secrets.node_ids([node.name for node in topology.nodes])
    # With a second link, keep knet's default timeouts: knet must give up a failed first link early, so that Corosync's
    # token gets through on the second link.
    link = {} if host.ring1_address else _only_link(totem)
    content = render_template("corosync.conf", topology=topology, totem=totem, link=link, ids=ids)
    yield ConfigFile(CONFIGURATION, content, checker="corosync")
    yield ConfigFile(AUTHKEY, secrets.binary_key(KEY_SECRET), mode=0o400, key_store=AUTHKEY)
    delay = _seconds_to_drop_node(totem, len(ids)) + _BOOT_DELAY_MARGIN
    yield ConfigFile(UNIT_DROP_IN, render_template("corosync.service", seconds=delay))
    yield ConfigFile(PACEMAKER_DROP_IN, render_template("pacemaker.service"))


def _seconds_to_drop_node(totem: Mapping[str, object], nodes: int) -> int:
    """Return how long the peers of a dead node need to form a membership without it, rounded up."""

    def milliseconds(name: str, default: float) -> float:
        return int(value) if (value := str(totem.get(name, ""))).isdecimal() else default

    coefficient = milliseconds("token_coefficient", DEFAULT_TOKEN_COEFFICIENT_MS)
    token = milliseconds("token", PATIENT_TOKEN["token"]) + max(0, nodes - 2) * coefficient
    return math.ceil((token + milliseconds("consensus", DEFAULT_CONSENSUS_PER_TOKEN * token)) / 1000)


def _only_link(totem: Mapping[str, object]) -> dict[str, int]:
    """Return knet's options for a cluster with one link: give up the link only just before the token times out.

    By default, knet gives up after two lost pings. A node that loses packets then often has a link to only one of its
    peers, and Corosync may drop the other, healthy peer.
    """
    token = str(totem["token"])
    coefficient = str(totem.get("token_coefficient", DEFAULT_TOKEN_COEFFICIENT_MS))
    if totem["transport"] != "knet" or not token.isdecimal() or not coefficient.isdecimal():
        return {}
    # These values assume three nodes. A larger cluster has a longer token timeout, but the options must not change
    # while nodes are added.
    timeout = int(token) + int(coefficient) - PING_INTERVAL_MS
    if timeout <= 2 * PING_INTERVAL_MS:
        return {}
    return {"linknumber": 0, "knet_ping_interval": PING_INTERVAL_MS, "knet_ping_timeout": timeout}
