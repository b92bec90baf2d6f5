"""The rendered node configuration, and which files may contain which secrets."""

from __future__ import annotations

import dataclasses
import re

import pytest

from quorate.cib.topology.model import Node
from quorate.lab.cluster import config, secrets
from quorate.lab.docker import archive
from quorate.lab.layout import make_layout

NODES = (Node("n1", "10.1.2.11"), Node("n2", "10.1.2.12"), Node("n3", "10.1.2.13"))
LAYOUT = make_layout("alpha", NODES)
SECRETS = secrets.generate()
FILES = {file.path: file for file in config.node_files(LAYOUT, SECRETS, NODES[0])}

ALLOWED_FILES = {
    "corosync_key": {"/etc/corosync/authkey"},
    "erlang_cookie": {"/var/lib/rabbitmq/.erlang.cookie"},
    "amqp_password": {"/etc/nova/nova.conf", "/etc/quorate/rabbitmq.login"},
    "keystone_db_password": {"/etc/keystone/keystone.conf"},
    "nova_db_password": {"/etc/nova/nova.conf"},
    "admin_password": set(),
    "nova_password": {"/etc/nova/nova.conf"},
    "demo_password": set(),
    "horizon_key": {"/etc/openstack-dashboard/local_settings.d/_9000_lab.py"},
    "fencing_secret": {"/etc/quorate/fencing.secret"},
    "fernet_keys": {"/etc/keystone/fernet-keys/0", "/etc/keystone/fernet-keys/1"},
    "credential_keys": {"/etc/keystone/credential-keys/0", "/etc/keystone/credential-keys/1"},
}


def values(name: str) -> tuple[bytes, ...]:
    value = getattr(SECRETS, name)
    if name == "corosync_key":
        return (FILES["/etc/corosync/authkey"].content,)
    return tuple(text.encode() for text in ((value,) if isinstance(value, str) else value))


def test_every_secret_has_a_rule() -> None:
    assert {field.name for field in dataclasses.fields(secrets.Secrets)} == set(ALLOWED_FILES)


@pytest.mark.parametrize("name", ALLOWED_FILES)
def test_secret_appears_only_in_its_allowed_files(name: str) -> None:
    found = {path for path, file in FILES.items() if any(value in file.content for value in values(name))}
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
    for path in ("/etc/keystone/keystone.conf", "/etc/nova/nova.conf"):
        text = FILES[path].content.decode()
        assert text.count("mysql+pymysql://") == text.count("@127.0.0.1:3307/") > 0
    assert b"3306" not in FILES["/etc/nova/nova.conf"].content


def test_nova_transport_url_lists_every_broker() -> None:
    text = FILES["/etc/nova/nova.conf"].content.decode()
    line = next(line for line in text.splitlines() if line.startswith("transport_url"))
    assert [f"@{node.address}:5672" in line for node in NODES] == [True] * 3


def test_one_database_is_active_and_the_order_is_the_same_everywhere() -> None:
    proxies = {config.haproxy_cfg(LAYOUT) for _ in NODES}
    assert len(proxies) == 1
    servers = [line.split() for line in proxies.pop().splitlines() if ":3306 " in line]
    assert [("backup" in fields) for fields in servers] == [False, True, True]


def test_galera_check_packets_follow_the_mysql_protocol() -> None:
    login, query, row = config.galera_check()
    assert int.from_bytes(login[:3], "little") == len(login) - 4
    assert login[3] == 1
    assert login[4 + 32 :] == b"haproxy\0\0"
    assert query[4:] == b"\x03SHOW STATUS LIKE 'wsrep_local_state'"
    assert row == b"\x11wsrep_local_state\x01".hex().upper() + "(34|32)"


def test_ndb_check_requires_a_ready_data_node() -> None:
    """The expected packets were captured from MySQL 9.7."""
    login, query, row = config.ndb_check()
    assert login[4 + 32 :] == b"haproxy\0\0caching_sha2_password\0"
    assert query[4:] == b"\x03SHOW STATUS LIKE 'Ndb_number_of_ready_data_nodes'"
    pattern = re.compile(row)
    replies = (b"\x1eNdb_number_of_ready_data_nodes\x01%d" % count for count in (0, 1, 3))
    assert [bool(pattern.search(text.hex().upper())) for text in replies] == [False, True, True]
    assert "tcp-check expect string caching_sha2_password\n" in config.haproxy_cfg(LAYOUT, ndb=True)


def test_corosync_numbers_the_nodes_as_the_cib_does() -> None:
    text = config.corosync_conf(LAYOUT)
    assert text.index("name: n1") < text.index("nodeid: 1") < text.index("name: n2") < text.index("nodeid: 2")
    assert "token: 1000" in text
    assert "crypto_cipher: aes256" in text


def test_archive_uses_the_uids_and_gids_of_the_image() -> None:
    import io
    import tarfile

    accounts = archive.parse_accounts("root:x:0:0::/:\nnova:x:64060:64060::/:\n", "root:x:0:\nnova:x:64061:a,b\n")
    packed = archive.pack([archive.File("/etc/nova/nova.conf", b"x", "root", "nova", 0o640)], accounts)
    with tarfile.open(fileobj=io.BytesIO(packed)) as tar:
        (entry,) = tar.getmembers()
    assert (entry.name, entry.uid, entry.gid, entry.mode) == ("etc/nova/nova.conf", 0, 64061, 0o640)


def test_rabbitmq_backlog_allows_mass_reconnects() -> None:
    assert f"\ntcp_listen_options.backlog = {config.ACCEPT_QUEUE}\n" in config.rabbitmq_conf()
    assert config.ACCEPT_QUEUE >= 4096
