"""The rendered node configuration, and which files may contain which secrets."""

from __future__ import annotations

import dataclasses
import io
import re
import tarfile
from pathlib import Path

import pytest

from quorate.admin.workstation.cluster import File
from quorate.admin.workstation.nodeconfig.render import render
from quorate.admin.workstation.nodeconfig.secrets import Secrets as NodeSecrets
from quorate.cib.topology import reader
from quorate.cib.topology.model import Topology
from quorate.lab import paths
from quorate.lab.cluster import config, secrets
from quorate.lab.docker import archive
from quorate.lab.layout import read_topology

TOPOLOGY = read_topology(paths.DEFAULT_TOPOLOGY)
NODES = TOPOLOGY.nodes
STORE = NodeSecrets(secrets.generate().files)


def node_files(topology: Topology) -> tuple[File, ...]:
    return config.host_files(render(config.with_lab_settings(topology), STORE), NODES[0].name)


FILES = {file.path: file for file in node_files(TOPOLOGY)}
SECRETS = secrets.Secrets(STORE.values)

NOVA = "/etc/nova/nova.conf.d/60-quorate.conf"
KEYSTONE = "/etc/keystone/keystone.conf.d/60-quorate.conf"
ALLOWED_FILES = {
    "corosync-authkey": {"/etc/corosync/authkey"},
    "erlang-cookie": {"/var/lib/rabbitmq/.erlang.cookie"},
    "amqp-password": {NOVA, "/etc/quorate/rabbitmq.login", "/etc/rabbitmq/conf.d/60-quorate.conf"},
    "keystone-db-password": {"/etc/quorate/accounts.sql", KEYSTONE},
    "nova-db-password": {"/etc/quorate/accounts.sql", NOVA},
    "nova-service-password": {NOVA},
    "keystone-cache-key": {KEYSTONE},
    "memcache-secret-key": {NOVA},
    "readiness-db-password": {"/etc/quorate/accounts.sql", "/etc/quorate/readiness.cnf"},
    "dns-alias.key": {"/etc/quorate/dns-alias.key"},
    "galera-tls/n1.key": {"/etc/mysql/quorate-tls/galera.key"},
    "galera-tls/n2.key": set(),
    "galera-tls/n3.key": set(),
    "galera-tls/ca-key.pem": set(),
    "erlang-tls/n1.key": {"/etc/rabbitmq/quorate-tls/erlang.key"},
    "service-tls/n1.key": {
        f"/etc/{server}/quorate-tls/node.key" for server in ("apache2", "keystone", "mysql", "nova", "rabbitmq")
    },
    **{f"{kind}-tls/{name}": set() for kind in ("erlang", "service") for name in ("n2.key", "n3.key", "ca-key.pem")},
    "hypervisor-amqp-password": set(),
    "admin-password": set(),
    "demo-password": set(),
    "horizon-secret-key": {"/etc/openstack-dashboard/local_settings.d/_6000_quorate.py"},
    "fencing-secret": set(),
    **{f"{kind}-keys/{n}": {f"/etc/keystone/{kind}-keys/{n}"} for kind in ("fernet", "credential") for n in "01"},
}


def test_every_secret_has_a_rule_and_is_redacted() -> None:
    public = {name for name in SECRETS.files if name.startswith("node-ids/") or name.endswith((".crt", "/ca.pem"))}
    assert SECRETS.files.keys() - public == ALLOWED_FILES.keys()
    assert len(SECRETS.values()) == len(ALLOWED_FILES)
    assert min(map(len, SECRETS.values())) >= 40


@pytest.mark.parametrize("name", ALLOWED_FILES)
def test_secret_appears_only_in_its_allowed_files(name: str) -> None:
    found = {path for path, file in FILES.items() if SECRETS.files[name].strip() in file.content}
    assert found == ALLOWED_FILES[name]


@pytest.mark.parametrize("path", sorted({path for paths in ALLOWED_FILES.values() for path in paths}))
def test_files_with_secrets_are_not_world_readable(path: str) -> None:
    file = FILES[path]
    assert file.mode & 0o027 == 0
    assert file.mode & 0o777 <= 0o640


def test_repr_hides_secrets() -> None:
    assert repr(SECRETS) == "Secrets(...)"
    assert SECRETS.amqp_password in SECRETS.values()


def test_two_labs_share_no_secret() -> None:
    assert not set(SECRETS.values()) & set(secrets.generate().values())


def test_services_connect_to_the_database_through_haproxy() -> None:
    for path in (KEYSTONE, NOVA):
        text = FILES[path].content.decode()
        assert text.count("mysql+pymysql://") == text.count("@127.0.0.1:3307/") > 0
    assert b":3306" not in FILES[NOVA].content


def test_the_stock_setup_lists_every_broker_in_transport_url() -> None:
    (text,) = (
        file.content.decode() for file in node_files(read_topology(paths.HEARTBEAT_TOPOLOGY)) if file.path == NOVA
    )
    line = next(line for line in text.splitlines() if line.startswith("transport_url"))
    assert [f"@{node.address}:5672" in line for node in NODES] == [True] * 3


@pytest.mark.parametrize("path", [paths.POLLING_TOPOLOGY, paths.HEARTBEAT_TOPOLOGY], ids=lambda path: path.stem)
def test_compared_topologies_have_the_same_configuration(path: Path) -> None:
    # Only the ocf:quorate topologies have DNS aliases.
    topology = dataclasses.replace(read_topology(path), frontend=TOPOLOGY.frontend, resources=TOPOLOGY.resources)
    assert {"haproxy", "memcached"} <= {each.name for each in read_topology(path).resources}
    # The ocf:heartbeat agents run without TLS.
    default = reader.read_topology(paths.DEFAULT_TOPOLOGY, default_tls=topology.tls)
    different = {file.path for file in set(node_files(topology)) ^ set(node_files(default))}
    # These name the managed units, such as the sentinel's. No service reads them.
    different -= {"/etc/apt/apt.conf.d/60quorate", "/etc/needrestart/conf.d/60-quorate.conf"}
    # Only they reach the brokers through HAProxy, which checks the APIs more often without a sentinel.
    direct = {NOVA, "/etc/rabbitmq/conf.d/60-quorate.conf"}
    # Without sentinels, the clients wait for Corosync, so it gets the shorter token.
    token = {"/etc/corosync/corosync.conf", "/etc/systemd/system/corosync.service.d/60-quorate.conf"}
    assert different == {"/etc/haproxy/haproxy.cfg", *token} | (direct if path == paths.HEARTBEAT_TOPOLOGY else set())


@pytest.mark.parametrize("name", ["keystone", "nova-api"])
def test_compared_topologies_have_the_same_workers(name: str) -> None:
    """The agent ``anything`` does not read /etc/default, and Debian's ini files have 8 and 16 processes."""
    (options,) = re.findall(r"--processes \d+ --threads \d+", FILES[f"/etc/default/{name}"].content.decode())
    assert f"/{name}-uwsgi.ini {options}" in paths.HEARTBEAT_TOPOLOGY.read_text()


def test_archive_uses_the_uids_and_gids_of_the_image() -> None:

    accounts = archive.parse_accounts("root:x:0:0::/:\nnova:x:64060:64060::/:\n", "root:x:0:\nnova:x:64061:a,b\n")
    packed = archive.pack([File("/etc/nova/nova.conf", b"x", owner="root", group="nova", mode=0o640)], accounts)
    with tarfile.open(fileobj=io.BytesIO(packed)) as tar:
        (entry,) = tar.getmembers()
    assert entry.name == "etc/nova/nova.conf"
    assert entry.uid == 0
    assert entry.gid == 64061
    assert entry.mode == 0o640
