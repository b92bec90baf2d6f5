"""A lab node's files: the output of ``quorate config render`` with the lab's sizing, and the fencing secret."""

from __future__ import annotations

import base64
from dataclasses import replace
from pathlib import Path

from quorate.admin.cluster import File
from quorate.cib import yaml_source
from quorate.cib.nodeconfig import dns
from quorate.cib.nodeconfig.render import HYPERVISORS, render
from quorate.cib.nodeconfig.secrets import Secrets as NodeSecrets
from quorate.cib.topology.config import read_config
from quorate.cib.topology.model import PROXY_PORTS, Config, Node, Placement, Topology
from quorate.lab.cluster.secrets import Secrets
from quorate.lab.layout import HYPERVISOR

DATABASE_PORT = PROXY_PORTS["galera"]
REGION = "RegionOne"
FENCING_SECRET = "/etc/quorate/fencing.secret"
PEM = b"-----BEGIN "
"""The start of a certificate or its key."""

_NAMED_OPTIONS = b"""controls {};
options { directory "/var/cache/bind"; pid-file none; session-keyfile none; recursion no; dnssec-validation no;
    notify no; rrset-order { order cyclic; }; };
"""
_SETTINGS = Path(__file__).with_name("settings.yaml")


def with_certificates(topology: Topology, secrets: Secrets) -> Secrets:
    """Return *secrets* with the new CAs and certificates that a first ``quorate config render`` generates."""
    store = _node_secrets(replace(secrets, certificates={}))
    render(with_lab_settings(topology), store)
    issued = {name: value.decode() for name, value in store.generated.items() if value.startswith(PEM)}
    return replace(secrets, certificates=issued)


def node_files(topology: Topology, secrets: Secrets, node: Node) -> tuple[File, ...]:
    """Return the files that configure a container as *node*. Raises Problem if *topology* cannot be rendered."""
    return (*_rendered(topology, secrets, node.name), File(FENCING_SECRET, secrets.fencing_secret.encode(), mode=0o400))


def server_files(topology: Topology, secrets: Secrets, name: str) -> tuple[File, ...]:
    """Return the files of the DNS server or the hypervisor."""
    if name == HYPERVISOR:
        return _rendered(topology, secrets, HYPERVISORS)
    settings = topology.frontend.dns
    assert settings is not None, "only a topology with aliases has a DNS server"
    # As the DNS guide says, copy the key and the zone statement from a node.
    files = {file.path: file for node in topology.nodes for file in _rendered(topology, secrets, node.name)}
    zone = f"@ 5 SOA ns root 1 60 60 600 5\n@ 5 NS ns\nns 5 A {settings.server}\n"
    return (
        File(f"/etc/bind/{dns.KEY_SECRET}", files[settings.key_file].content, "root", "bind", 0o640),
        File("/etc/bind/named.conf", _NAMED_OPTIONS + files[dns.NAMED_CONF].content),
        File(f"/var/lib/bind/db.{settings.zone}", zone.encode(), "bind", "bind"),
    )


def _rendered(topology: Topology, secrets: Secrets, host: str) -> tuple[File, ...]:
    files = render(with_lab_settings(topology), _node_secrets(secrets)).files[host]
    return tuple(File(file.path, file.content, file.owner, file.group, file.mode) for file in files)


def with_lab_settings(topology: Topology) -> Topology:
    """Return *topology* with the defaults of ``settings.yaml``. Its files always include a database and HAProxy."""
    defaults = read_config(yaml_source.load(_SETTINGS))
    on_ndb = any(service.name == "ndb-sql" for service in topology.services)
    services = (*defaults.other_services, *topology.config.other_services, "ndb-sql" if on_ndb else "galera")
    return replace(
        topology,
        config=Config(defaults.settings + topology.config.settings, services),
        frontend=replace(topology.frontend, proxy=topology.frontend.proxy or Placement()),
    )


def _node_secrets(secrets: Secrets) -> NodeSecrets:
    """Supply the lab's secrets as an operator supplies existing ones."""
    texts = {
        "erlang-cookie": secrets.erlang_cookie,
        "amqp-password": secrets.amqp_password,
        **secrets.services,
        **secrets.certificates,
        dns.KEY_SECRET: f'key "lab" {{ algorithm hmac-sha256; secret "{secrets.dns_key}"; }};\n',
        "horizon-secret-key": secrets.horizon_key,
        **{f"fernet-keys/{index}": key for index, key in enumerate(secrets.fernet_keys)},
        **{f"credential-keys/{index}": key for index, key in enumerate(secrets.credential_keys)},
    }
    keys = dict.fromkeys(("corosync-authkey", "pacemaker-authkey"), base64.b64decode(secrets.corosync_key))
    return NodeSecrets(keys | {name: text.encode() for name, text in texts.items()})
