"""A lab node's files: the output of ``quorate config render`` with the lab's sizing, and the fencing secret."""

from __future__ import annotations

import base64
from dataclasses import replace
from pathlib import Path

from quorate.cib import yaml_source
from quorate.cib.nodeconfig.render import render
from quorate.cib.nodeconfig.secrets import Secrets as NodeSecrets
from quorate.cib.nodeconfig.site import LOOPBACK
from quorate.cib.topology.config import read_config
from quorate.cib.topology.model import PROXY_PORTS, Config, Node, Placement, Topology
from quorate.lab.cluster.secrets import Secrets
from quorate.lab.docker.archive import File
from quorate.lab.docker.containers import GATEWAY_PROGRAM, GATEWAY_SECRET

DATABASE_PORT = PROXY_PORTS["galera"]
KEYSTONE_URL = f"http://{LOOPBACK}:{PROXY_PORTS['keystone']}/v3"
NOVA_URL = f"http://{LOOPBACK}:{PROXY_PORTS['nova-api']}/v2.1"
REGION = "RegionOne"
FENCING_SECRET = "/etc/quorate/fencing.secret"

_SETTINGS = Path(__file__).with_name("settings.yaml")


def node_files(topology: Topology, secrets: Secrets, node: Node) -> tuple[File, ...]:
    """Return the files that configure a container as *node*. Raises Problem if *topology* cannot be rendered."""
    rendered = render(with_lab_settings(topology), _node_secrets(secrets)).files[node.name]
    return (
        *(File(file.path, file.content, file.owner, file.group, file.mode) for file in rendered),
        File(FENCING_SECRET, secrets.fencing_secret.encode(), mode=0o400),
    )


def gateway_files(secrets: Secrets, program: bytes) -> tuple[File, ...]:
    """Return the fencing gateway's files: its program and the shared secret for signing requests."""
    return (
        File(GATEWAY_PROGRAM, program),
        File(GATEWAY_SECRET, secrets.fencing_secret.encode(), mode=0o400),
    )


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
        "keystone-db-password": secrets.keystone_db_password,
        "nova-db-password": secrets.nova_db_password,
        "nova-service-password": secrets.nova_password,
        "horizon-secret-key": secrets.horizon_key,
        **{f"fernet-keys/{index}": key for index, key in enumerate(secrets.fernet_keys)},
        **{f"credential-keys/{index}": key for index, key in enumerate(secrets.credential_keys)},
    }
    keys = dict.fromkeys(("corosync-authkey", "pacemaker-authkey"), base64.b64decode(secrets.corosync_key))
    return NodeSecrets(keys | {name: text.encode() for name, text in texts.items()})
