"""Galera with TLS for replication, client connections and SST (mariabackup)."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from quorate.lab.cluster import health
from quorate.lab.cluster.lab import Lab
from quorate.lab.docker.archive import File
from quorate.lab.faults import operations
from tests.support.lab import certificates
from tests.support.lab.certificates import TLS_DIR
from tests.support.lab.tables import (
    assert_one_primary_component,
    kill,
    prepare_database,
    reset_datadir,
    rows,
    stopped,
    write,
)

CONFIG = "/etc/mysql/mariadb.conf.d/70-tls.cnf"
LOG = "/var/log/mysql/error.log"

PROVIDER = f"socket.ssl_ca={TLS_DIR}/ca.pem;socket.ssl_cert={TLS_DIR}/node.pem;socket.ssl_key={TLS_DIR}/node.key"

# The configuration from docs/guides/galera.md.
SETTINGS = f"""\
[mysqld]
ssl_ca = {TLS_DIR}/ca.pem
ssl_cert = {TLS_DIR}/node.pem
ssl_key = {TLS_DIR}/node.key
wsrep_provider_options = "{PROVIDER}"

[sst]
encrypt = 3
"""


@pytest.fixture
def encrypted(lab: Lab) -> Iterator[Lab]:
    """The lab with TLS enabled. Switching needs a full stop, because TLS and plain members cannot be mixed."""
    try:
        with stopped(lab):
            certificates.issue(lab)
            for node in lab.nodes:
                lab.put(node, [File(CONFIG, SETTINGS.encode())])
        health.wait_serving(lab, 180)
        yield lab
    finally:
        with stopped(lab):
            certificates.remove(lab)
            for node in lab.nodes:
                lab.exec(node, ["rm", "-f", CONFIG])
        health.wait_serving(lab, 180)
        health.wait_serving(lab)


@pytest.mark.timeout(1200)
def test_replication_clients_and_sst_are_encrypted(encrypted: Lab, tmp_path: Path) -> None:
    lab, password = encrypted, prepare_database(encrypted)
    for node in lab.nodes:
        write(lab, node, password, 20)
        assert "socket.ssl = YES" in lab.exec(node, ["mariadb", "-NBe", "SELECT @@wsrep_provider_options"]).out
    assert_one_primary_component(lab)

    certificates.assert_client_verifies_servers(lab, password, tmp_path)

    # Force an SST by wiping one node.
    *_, joiner = lab.nodes
    ban = ["crm_resource", "--resource", "galera-clone", "--node", joiner]
    lab.exec(joiner, [*ban, "--ban"])
    try:
        operations.await_state("galera gone", lambda: joiner not in operations.active_nodes(lab, "galera-clone"))
        reset_datadir(lab, joiner)
        lab.exec(joiner, ["truncate", "--size=0", LOG])
    finally:
        lab.exec(joiner, [*ban, "--clear"])
    health.wait_serving(lab, 300)
    log = lab.exec(joiner, ["cat", LOG]).out
    assert "mariabackup" in log
    assert "Using openssl based encryption" in log
    assert {rows(lab, node, password) for node in lab.nodes} == {20 * len(lab.nodes)}

    kill(lab, *lab.nodes)
    health.wait_serving(lab)
    assert_one_primary_component(lab)
    assert {rows(lab, node, password) for node in lab.nodes} == {20 * len(lab.nodes)}
