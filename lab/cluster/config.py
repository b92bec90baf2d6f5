"""The lab's additions to a topology, and the files of its other servers: the DNS server and the hypervisor."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from quorate.admin.workstation.cluster import File
from quorate.admin.workstation.nodeconfig import dns
from quorate.admin.workstation.nodeconfig.render import HYPERVISORS, Rendered
from quorate.cib.formats import yaml_source
from quorate.cib.topology.config import read_config
from quorate.cib.topology.model import Placement, Topology
from quorate.lab.layout import HYPERVISOR

FENCING_SECRET = "/etc/quorate/fencing.secret"

NAMED_CONF = "/etc/bind/named.conf"
_NAMED_OPTIONS = b"""controls {};
options { directory "/var/cache/bind"; pid-file none; session-keyfile none; recursion no; dnssec-validation no;
    notify no; rrset-order { order cyclic; }; };
"""
_SETTINGS = Path(__file__).with_name("settings.yaml")
_WORKERS = (("default", 1), ("keystone", 2), ("nova-api", 2))
"""The worker counts for a topology without the key ``workers``.

Each node sees all processors of the host, although the nodes share those processors.
"""


def host_files(rendered: Rendered, host: str) -> tuple[File, ...]:
    """Return the files of *host* in the form in which they are copied into a container."""
    return tuple(
        File(file.path, file.content, owner=file.owner, group=file.group, mode=file.mode)
        for file in rendered.files[host]
    )


def server_files(topology: Topology, rendered: Rendered, name: str) -> tuple[File, ...]:
    """Return the files of the DNS server or the hypervisor."""
    if name == HYPERVISOR:
        return host_files(rendered, HYPERVISORS)
    settings = topology.frontend.dns
    assert settings is not None, "only a topology with aliases has a DNS server"
    # As the DNS guide says, copy the key and the zone statement from a node.
    files = {file.path: file for node in topology.nodes for file in rendered.files[node.name]}
    zone = f"@ 5 SOA ns root 1 60 60 600 5\n@ 5 NS ns\nns 5 A {settings.server}\n"
    return (
        File(f"/etc/bind/{dns.KEY_SECRET}", files[settings.key_file].content, owner="root", group="bind", mode=0o640),
        File(NAMED_CONF, _NAMED_OPTIONS + files[dns.NAMED_CONF].content),
        File(f"/var/lib/bind/db.{settings.zone}", zone.encode(), "bind", "bind"),
    )


def with_lab_settings(topology: Topology) -> Topology:
    """Return *topology* with the defaults of ``settings.yaml``. Its files always include a database and HAProxy."""
    defaults = read_config(yaml_source.load(_SETTINGS))
    on_ndb = any(service.name == "ndb-sql" for service in topology.services)
    services = (*defaults.other_services, *topology.config.other_services, "ndb-sql" if on_ndb else "galera")
    return replace(
        topology,
        workers=topology.workers or _WORKERS,
        config=replace(topology.config, settings=defaults.settings + topology.config.settings, other_services=services),
        frontend=replace(topology.frontend, proxy=topology.frontend.proxy or Placement()),
    )
