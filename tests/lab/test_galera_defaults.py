"""Galera's defaults keep the members' data identical and outsiders out, without Galera's own TLS.

``test_incidents.py`` has the total power loss, ``test_galera_tls.py`` the traced IST, and ``test_galera_filter.py`` the
packet filter.
"""

from __future__ import annotations

import secrets
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from quorate.lab.cluster import health
from quorate.lab.docker.lab import Lab
from tests.support.lab.recovery import wait_until
from tests.support.lab.sandbox import Sandbox, open_sandbox
from tests.support.lab.tables import DATABASE, assert_one_primary_component, database, prepare_database, rows, write

pytestmark = pytest.mark.stage("incidents")

LOG = "/var/log/mysql/error.log"
REPLICATION_NOT_SUPPORTED = 4165
FAILING_STATEMENTS = (
    "CREATE TABLE rows_written (i INT PRIMARY KEY)",
    "ALTER TABLE rows_written ADD node INT",
    "ALTER TABLE rows_written DROP missing",
    "ALTER TABLE rows_written ADD UNIQUE (node)",
    "ALTER TABLE rows_written MODIFY node INT",
    "ALTER TABLE rows_written ADD FOREIGN KEY (id) REFERENCES missing (id)",
    "ALTER TABLE missing ADD v INT",
    "DROP INDEX missing ON rows_written",
    "DROP TABLE missing",
    "RENAME TABLE missing TO other",
    f"CREATE DATABASE {DATABASE}",
    "DROP DATABASE missing",
    "DROP USER missing",
)


@pytest.fixture
def password(lab: Lab) -> Iterator[str]:
    """The password of the user of an empty test table."""
    yield prepare_database(lab)
    health.wait_serving(lab, 240)
    lab.cleanup()


def sql(lab: Lab, node: str, statement: str) -> str:
    return lab.exec(node, ["mariadb", "-NBe", f"SET wsrep_sync_wait = 15; {statement}"]).out.strip()


@contextmanager
def same_membership(lab: Lab) -> Iterator[None]:
    """Assert that no member joins or leaves during the block."""
    query = "SHOW STATUS WHERE Variable_name IN ('wsrep_cluster_conf_id', 'wsrep_gcomm_uuid')"
    before = [sql(lab, node, query) for node in lab.nodes]
    yield
    assert [sql(lab, node, query) for node in lab.nodes] == before


@contextmanager
def stopped_on(lab: Lab, node: str) -> Iterator[None]:
    """Stop Galera on *node* during the block, and empty its error log."""
    lab.exec("n1", ["crm_resource", "--ban", "--resource", "galera-clone", "--node", node])
    try:
        wait_until("the server has stopped", lambda: lab.exec(node, ["pgrep", "-x", "mariadbd"], check=False).rc)
        lab.exec(node, ["truncate", "--size=0", LOG])
        yield
    finally:
        lab.exec("n1", ["crm_resource", "--clear", "--resource", "galera-clone"])
    health.wait_serving(lab, 240)


@pytest.mark.stage("data")
@pytest.mark.usefixtures("password")
def test_a_member_that_fails_a_ddl_statement_ends_with_the_same_table(lab: Lab) -> None:
    """Regression: a member without free inodes stayed Synced without the new column, and dropped its values."""
    table = f"{DATABASE}.col"
    filler = "/var/lib/mysql/.inodes"
    if int(lab.exec("n3", ["stat", "--file-system", "--format=%d", "/var/lib/mysql"]).out) > 300_000:
        pytest.skip("this lab has no data disks")
    sql(lab, "n1", f"CREATE TABLE {table} (i INT PRIMARY KEY)")
    sql(lab, "n3", f"SELECT * FROM {table}")
    lab.exec("n3", ["truncate", "--size=0", LOG])
    try:
        fill = f"mkdir {filler}; cd {filler}; seq $(stat --file-system --format=%d .) | xargs touch"
        lab.exec("n3", ["sh", "-ec", fill], timeout=120)
        sql(lab, "n1", f"ALTER TABLE {table} ADD v INT")
        wait_until("n3 has failed the statement", lambda: "ADD v INT" in lab.exec("n3", ["cat", LOG]).out, 30)
    finally:
        lab.exec("n3", ["rm", "-rf", filler], timeout=120)
    sql(lab, "n1", f"INSERT INTO {table} VALUES (1, 42)")
    health.wait_serving(lab, 240)
    assert_one_primary_component(lab)
    assert [sql(lab, node, f"SELECT * FROM {table}") for node in lab.nodes] == ["1\t42"] * 3
    assert "Using openssl based encryption with socat" in lab.exec("n3", ["cat", LOG]).out


@pytest.mark.stage("data")
def test_a_write_that_would_stay_on_one_member_is_refused(lab: Lab, password: str) -> None:
    """Regression: rows in a MyISAM table were acknowledged, and the next SST removed them."""
    with same_membership(lab), database(lab, "n1", password) as connection, connection.cursor() as cursor:
        for engine in ("MyISAM", "Aria"):
            cursor.execute(f"CREATE OR REPLACE TABLE legacy (i INT PRIMARY KEY) ENGINE={engine}")
            with pytest.raises(connection.DatabaseError) as refusal:
                cursor.execute("INSERT INTO legacy VALUES (1)")
            assert refusal.value.args[0] == REPLICATION_NOT_SUPPORTED
        cursor.execute("DROP TABLE legacy")
        alone = "SET wsrep_on = OFF; INSERT INTO rows_written (node) VALUES ('n1')"
        assert lab.exec("n1", ["mariadb", "-e", alone, DATABASE], check=False).rc
        write(lab, "n1", password, 1)
    assert [rows(lab, node, password) for node in lab.nodes] == [1] * 3


def fail_statements(lab: Lab, node: str, password: str) -> None:
    """Run the failing statements as root, and as an account that lacks the privileges for some of them."""
    with database(lab, node, password) as connection, connection.cursor() as cursor:
        for statement in FAILING_STATEMENTS:
            assert lab.exec(node, ["mariadb", "-e", statement, DATABASE], check=False).rc
            with pytest.raises(connection.DatabaseError):
                cursor.execute(statement)


def test_statements_that_fail_on_every_member_evict_no_member(lab: Lab, password: str) -> None:
    write(lab, "n1", password, 2)
    with same_membership(lab):
        fail_statements(lab, "n1", password)


def test_a_member_that_missed_failing_statements_rejoins_by_ist(lab: Lab, password: str) -> None:
    write(lab, "n1", password, 2)
    with stopped_on(lab, "n3"):
        fail_statements(lab, "n1", password)
    assert rows(lab, "n3", password) == 2
    assert "Proceeding with SST" not in lab.exec("n3", ["cat", LOG]).out


@pytest.mark.parametrize(
    "command", ["keystone-manage db_sync", "nova-manage api_db sync", "nova-manage db sync --local_cell"]
)
def test_openstacks_migrations_evict_no_member(lab: Lab, password: str, command: str) -> None:
    connection = f"connection = mysql+pymysql://{DATABASE}:{password}@{lab.address('n1')}/{DATABASE}\n"
    config = "/run/migration.conf"
    lab.exec(
        "n1",
        ["install", "-m", "600", "/dev/stdin", config],
        stdin=f"[database]\n{connection}[api_database]\n{connection}",
    )
    sql(lab, "n1", f"ALTER DATABASE {DATABASE} CHARACTER SET utf8")
    program, *arguments = command.split()
    with same_membership(lab):
        lab.exec("n1", [program, "--config-file", config, *arguments], timeout=400)
    (tables,) = {sql(lab, node, f"SHOW TABLES FROM {DATABASE}") for node in lab.nodes}
    assert len(tables.split()) > 20


def reaches_cluster(lab: Lab, machine: Sandbox, user: str) -> bool:
    """Start an empty server as *user* on other ports, and return whether a member has read its handshake."""
    members = ",".join(f"{lab.address(node)}:4567" for node in lab.nodes)
    # With another cluster name, a member logs that name and does not admit it. So even the control changes nothing.
    name = secrets.token_hex(8)
    options = (
        "--no-defaults --datadir=$directory --socket=$directory/socket --port=3399 --binlog-format=ROW --wsrep-on "
        f"--wsrep-provider=/usr/lib/galera/libgalera_smm.so --wsrep-cluster-address=gcomm://{members} "
        f"--wsrep-cluster-name={name} --wsrep-provider-options="
        "'gmcast.listen_addr=tcp://0.0.0.0:5567;gcache.size=4M;pc.wait_prim_timeout=PT3S'"
    )
    output = machine.sh(f"directory=$(mktemp -d); timeout -s KILL 60 mariadbd {options} || :; rm -r $directory", user)
    assert "gcomm: connecting to group" in output
    return any(name in lab.exec(node, ["cat", LOG]).out for node in lab.nodes)


def test_neither_an_outside_host_nor_a_service_account_can_join(lab: Lab) -> None:
    controller = Sandbox(lab.container("n2"))
    (network,) = controller.container.attrs["NetworkSettings"]["Networks"]
    with same_membership(lab):
        assert reaches_cluster(lab, controller, "mysql")
        assert not reaches_cluster(lab, controller, "nova")
        with open_sandbox(
            lab.client, controller.container.attrs["Image"], name="outsider", network=network
        ) as outsider:
            outsider.sh(f": </dev/tcp/{lab.address('n1')}/5000")
            assert not reaches_cluster(lab, outsider, "mysql")
