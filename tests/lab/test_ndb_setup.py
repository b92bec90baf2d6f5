"""The set-up of MySQL Cluster on a minimal Debian. The containers share the host's network, for apt."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from quorate.admin.workstation.deploy import shell
from quorate.admin.workstation.deploy.differences import NodeDiff
from quorate.admin.workstation.deploy.ndb.setup import PREFIX
from quorate.admin.workstation.deploy.nodes import machines
from quorate.admin.workstation.deploy.nodes.survey import Questions, survey
from quorate.admin.workstation.deploy.services import ndb_schemas
from quorate.lab.docker import engine
from quorate.lab.images import layers
from quorate.lib.errors import Failed, Problem
from tests.support.lab.ndb_machine import cluster_of, set_up
from tests.support.lab.release import RELEASE
from tests.support.lab.sandbox import NODE, Sandbox

pytestmark = pytest.mark.stage("ndb")

DATADIR = "/var/lib/mysql-cluster/sql"
LIKE_ORACLES = """
for part in server client; do
    mkdir -p /tmp/$part/DEBIAN
    printf '%s\n' "Package: mysql-cluster-community-$part" 'Version: 8.4.6' 'Architecture: all' 'Maintainer: test' \
        "Provides: virtual-mysql-$part, virtual-mysql-$part-core" "Conflicts: mariadb-$part, mariadb-$part-core" \
        'Description: test' >/tmp/$part/DEBIAN/control
    dpkg-deb --build /tmp/$part && dpkg --install /tmp/$part.deb
done
install -D /dev/null '/var/lib/mysql/#innodb_redo/#ib_redo9'
"""


@pytest.fixture
def machine() -> Iterator[Sandbox]:
    client = engine.connect()
    image = layers.ensure_base(client, RELEASE)
    container = client.containers.run(image, ["sleep", "infinity"], detach=True, init=True, network_mode="host")
    try:
        yield Sandbox(container)
    finally:
        container.remove(force=True)


@pytest.mark.timeout(3600)
def test_sql_node_is_initialised_only_on_its_volume_and_after_a_kill(machine: Sandbox) -> None:
    machine.sh("echo '/dev/sdz /var/lib/mysql-cluster ext4 nofail 0 0' >/etc/fstab")
    with pytest.raises(Problem, match="is not mounted"):
        set_up(machine)
    machine.sh(f": >/etc/fstab; mkdir -p {DATADIR}/lost+found")
    assert set_up(machine).installs_ndb

    machine.sh(f"rm -r {DATADIR}/*")
    initialize = shell.command("ndb_initialize", DATADIR, f"{PREFIX}/bin/mysqld")
    assert machine.run("timeout", "-s", "KILL", "1", *initialize, user="mysql").rc
    assert machine.sh(f"ls -A {DATADIR}") == ".initializing"
    assert set_up(machine) == NodeDiff(NODE, prepares_ndb=True)
    assert set_up(machine) == NodeDiff(NODE)

    options = f"--datadir={DATADIR} --socket=/tmp/socket --skip-networking --mysqlx=OFF --daemonize"
    machine.sh(f"{PREFIX}/bin/mysqld --no-defaults {options}", user="mysql")
    login = ("mariadb", "--socket=/tmp/socket", "--user=root", "-e", "DO 1")
    assert machine.run(*login).rc == 0
    assert "Access denied" in machine.run(*login, user="nobody").output


def test_oracles_packages_stay_installed(machine: Sandbox) -> None:
    cluster = cluster_of(machine)
    machine.sh(LIKE_ORACLES)
    assert not survey(cluster.remote, NODE, Questions()).data
    with pytest.raises(Failed, match=r"conflict with .* mysql-cluster-community-server"):
        machines.install_packages(cluster, NODE, ["mariadb-server"], b"", ())

    shell.run(cluster.remote, NODE, "ndb_prepare", "ndb-sql", "mysql", DATADIR)
    with ndb_schemas.temporary_server(cluster, NODE, ["tried"]):
        machine.sh(
            "cd /var/lib; quorate-plain.programs/usr/bin/mariadb -S quorate-plain/socket tried "
            "-e 'CREATE TABLE t (i INT PRIMARY KEY); INSERT INTO t VALUES (4711)'"
        )
        assert "4711" in repr(ndb_schemas.read(cluster, NODE, "tried"))
    assert machine.sh("dpkg --list 'mysql-cluster-*' | grep -c ^ii") == "2"


def test_a_link_of_the_service_account_does_not_redirect_root(machine: Sandbox) -> None:
    machine.sh(f"mkdir /etc/victim; install -d -o nobody /var/lib/mysql-cluster; ln -s /etc/victim {DATADIR}")
    machine.run(*shell.command("ndb_prepare", "ndb-sql", "nobody", DATADIR))
    assert machine.sh("stat -c %U /etc/victim") == "root"
