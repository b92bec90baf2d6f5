"""Read and write the test table, check the Galera cluster, and kill or stop its servers."""

from __future__ import annotations

import random
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager

import pymysql

from quorate.lab.docker.lab import Lab
from quorate.lab.faults import operations
from quorate.lab.faults.process import Processes, SignalName
from quorate.lab.services import service
from quorate.lab.workloads.sql import make_database

DATABASE = "labtest"


def prepare_database(lab: Lab) -> str:
    """Recreate the test database with an empty table, and return the new password of its user."""
    table = "CREATE TABLE rows_written (id BIGINT AUTO_INCREMENT PRIMARY KEY, node VARCHAR(64))"
    return make_database(lab, DATABASE, f"{table};\n")


def kill_service(lab: Lab, name: str, node: str) -> None:
    """Send SIGKILL to all processes of the service *name* on *node*."""
    target = service(name)
    Processes(target.user, target.commands).send_signal(lab, node, SignalName.KILL, respawn_window=0)


def database(lab: Lab, node: str, password: str) -> pymysql.connections.Connection[pymysql.cursors.Cursor]:
    return pymysql.connect(
        host=lab.address(node),
        user=DATABASE,
        password=password,
        database=DATABASE,
        autocommit=True,
        read_timeout=20,
        ssl_disabled=True,
    )


def write(lab: Lab, node: str, password: str, count: int) -> None:
    """Commit *count* rows on *node*."""
    with database(lab, node, password) as connection, connection.cursor() as cursor:
        for _ in range(count):
            cursor.execute("INSERT INTO rows_written (node) VALUES (%s)", (node,))


def rows(lab: Lab, node: str, password: str) -> int:
    with database(lab, node, password) as connection, connection.cursor() as cursor:
        # Wait until the node has applied all write sets that it has received.
        cursor.execute("SET SESSION wsrep_sync_wait = 1")
        cursor.execute("SELECT COUNT(*) FROM rows_written")
        return int(cursor.fetchone()[0])  # type: ignore[index]


def assert_one_primary_component(lab: Lab) -> None:
    uuids = set()
    for node in lab.nodes:
        out = lab.exec(node, ["mariadb", "-NBe", "SHOW STATUS LIKE 'wsrep_cluster_%'"]).out
        status = dict(line.split("\t") for line in out.splitlines())
        assert status["wsrep_cluster_size"] == "3"
        assert status["wsrep_cluster_status"] == "Primary"
        uuids.add(status["wsrep_cluster_state_uuid"])
    assert len(uuids) == 1


def kill(lab: Lab, *nodes: str, name: str = "galera") -> None:
    """Kill the service *name* on all *nodes* simultaneously."""
    with ThreadPoolExecutor(len(nodes)) as pool:
        list(pool.map(lambda node: kill_service(lab, name, node), nodes))


def stopped(lab: Lab) -> AbstractContextManager[object]:
    """Stop Galera on all nodes for the duration of the block."""
    return operations.Restart("galera").inject(lab, random.Random(0))


def reset_datadir(lab: Lab, node: str) -> None:
    """Replace the data directory of the stopped server on *node* with an empty one."""
    script = "find /var/lib/mysql -mindepth 1 -delete && mariadb-install-db --user=mysql --datadir=/var/lib/mysql"
    lab.exec(node, ["sh", "-c", script], timeout=60)
