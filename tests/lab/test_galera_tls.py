"""Galera with certificates: between the members, to clients, and for a copy of the data (mariabackup)."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from quorate.lab.cluster import health
from quorate.lab.cluster.lab import Lab
from quorate.lab.docker.archive import File
from quorate.lab.faults import operations
from tests.support.lab import certificates
from tests.support.lab.certificates import FOLDER
from tests.support.lab.tables import kill, one_primary_component, prepare_database, rows, stopped, without_data, write

CONFIG = "/etc/mysql/mariadb.conf.d/70-tls.cnf"
LOG = "/var/log/mysql/error.log"

PROVIDER = f"socket.ssl_ca={FOLDER}/ca.pem;socket.ssl_cert={FOLDER}/node.pem;socket.ssl_key={FOLDER}/node.key"

# As docs/databases.md has it.
SETTINGS = f"""\
[mysqld]
ssl_ca = {FOLDER}/ca.pem
ssl_cert = {FOLDER}/node.pem
ssl_key = {FOLDER}/node.key
wsrep_provider_options = "{PROVIDER}"
wsrep_sst_method = mariabackup
wsrep_sst_auth = mysql:

[sst]
encrypt = 3
# Without a syslog daemon the transfer would fail for want of one.
sst-syslog = -1
"""


@pytest.fixture
def encrypted(lab: Lab) -> Iterator[Lab]:
    """The lab with certificates, which all members must have or none; afterwards without them."""
    try:
        with stopped(lab):
            certificates.issue(lab)
            for node in lab.nodes:
                lab.put(node, [File(CONFIG, SETTINGS.encode())])
        lab.wait_healthy(180)
        yield lab
    finally:
        with stopped(lab):
            certificates.withdraw(lab)
            for node in lab.nodes:
                lab.exec(node, ["rm", "-f", CONFIG])
        lab.wait_healthy(180)
        health.wait_serving(lab)


@pytest.mark.timeout(1200)
def test_members_clients_and_copies_are_encrypted(encrypted: Lab, tmp_path: Path) -> None:
    lab, password = encrypted, prepare_database(encrypted)
    for node in lab.nodes:
        write(lab, node, password, 20)
        assert "socket.ssl = YES" in lab.exec(node, ["mariadb", "-NBe", "SELECT @@wsrep_provider_options"]).out
    one_primary_component(lab)

    certificates.trusted_by_a_client(lab, password, tmp_path)

    # A node that has lost its data gets them from another one.
    *_, joiner = lab.nodes
    ban = ["crm_resource", "--resource", "galera-clone", "--node", joiner]
    lab.exec(joiner, [*ban, "--ban"])
    try:
        operations.await_state("galera gone", lambda: joiner not in operations.active_nodes(lab, "galera-clone"))
        without_data(lab, joiner)
        lab.exec(joiner, ["truncate", "--size=0", LOG])
    finally:
        lab.exec(joiner, [*ban, "--clear"])
    lab.wait_healthy(300)
    said = lab.exec(joiner, ["cat", LOG]).out
    assert "mariabackup" in said
    assert "Using openssl based encryption" in said
    assert {rows(lab, node, password) for node in lab.nodes} == {20 * len(lab.nodes)}

    kill(lab, *lab.nodes)
    health.wait_serving(lab)
    one_primary_component(lab)
    assert {rows(lab, node, password) for node in lab.nodes} == {20 * len(lab.nodes)}
