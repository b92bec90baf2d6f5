"""Mistakes in MariaDB's configuration, and state transfers that fail or are stopped, cost no data and no quorum."""

from __future__ import annotations

import time
from collections.abc import Iterator

import pytest

from quorate.admin.node.status.command import collect as collect_status
from quorate.lab.cluster import health
from quorate.lab.docker.lab import Lab
from tests.support.lab.recovery import wait_until
from tests.support.lab.tables import DATABASE, kill, prepare_database, rows, write

pytestmark = pytest.mark.stage("matrices")

OPTION_FILE = "/etc/mysql/mariadb.conf.d/99-mistake.cnf"
LOG = "/var/log/mysql/error.log"
MISTAKES = {
    "tmpdir = /srv/not-mounted": "/srv/not-mounted",
    "innodb_bufer_pool_size = 1G": "innodb_bufer_pool_size",
    "binlog_format = rows": "rows",
    "innodb_buffer_pool_size = 9000G": "memory",
    "innodb_page_size = 4k": "page size",
    "innodb_log_group_home_dir = /srv/not-mounted": "ib_logfile0",
    "innodb_data_file_path = ibdata1:1G": "different size",
    "aria_log_dir_path = /srv/not-mounted": "/srv/not-mounted",
    "log_bin = /srv/not-mounted/binlog": "binlog.index",
    "bind_address = no-such-host": "no-such-host",
    "wsrep_on = OFF": "wsrep_on",
    "wsrep_provider = /usr/lib/galera/missing.so": "missing.so",
    "wsrep_data_home_dir = /tmp": "wsrep_data_home_dir",
}


@pytest.fixture
def password(lab: Lab) -> Iterator[str]:
    """The password of the user of an empty test table."""
    yield prepare_database(lab)
    lab.exec("n1", ["crm_resource", "--clear", "--resource", "galera-clone"])
    health.wait_serving(lab, 240)
    lab.cleanup()


def sql(lab: Lab, node: str, statement: str) -> str:
    return lab.exec(node, ["mariadb", "-NBe", statement, DATABASE]).out.strip()


def failed_start(lab: Lab, node: str) -> str:
    """Return the exit reason of a failed start of Galera on *node*, or ""."""
    failures = (each for each in lab.health().failures if (each.resource, each.node) == ("galera", node))
    return next((each.reason for each in failures if "_start_" in each.operation), "")


@pytest.mark.parametrize(("number", "mistake"), list(enumerate(MISTAKES)), ids=[each.split()[0] for each in MISTAKES])
def test_the_node_keeps_its_data_and_returns_once_corrected(lab: Lab, password: str, number: int, mistake: str) -> None:
    # Galera does not replicate this row, so an SST would remove it.
    sql(lab, "n3", "CREATE TABLE legacy (i INT) ENGINE=MyISAM")
    sql(lab, "n3", "SET sql_log_bin = 0; INSERT INTO legacy VALUES (1); FLUSH TABLES legacy")
    lab.exec("n3", ["tee", OPTION_FILE], stdin=f"[mysqld]\n{mistake}\n")
    try:
        # After a clean shutdown, the mistake shows only once the server has joined. After a crash, it may show before.
        if number % 3 == 2:
            kill(lab, "n3")
        else:
            lab.exec("n3", ["crm_resource", "--fail", "--resource", "galera", "--node", "n3"])
        wait_until("an exit reason names the mistake", lambda: MISTAKES[mistake] in failed_start(lab, "n3"), 90)
        print(failed_start(lab, "n3"))
        write(lab, "n1", password, 5)
    finally:
        lab.exec("n3", ["rm", OPTION_FILE])
    health.wait_serving(lab)
    assert rows(lab, "n3", password) == 5
    assert sql(lab, "n3", "SELECT COUNT(*) FROM legacy") == "1"
    sql(lab, "n3", "DROP TABLE legacy")


def ban(lab: Lab, node: str) -> float:
    """Stop Galera on *node*, and return the seconds that this took."""
    began = time.monotonic()
    lab.exec("n1", ["crm_resource", "--ban", "--resource", "galera-clone", "--node", node])
    wait_until("the server has stopped", lambda: lab.exec(node, ["pgrep", "-x", "mariadbd"], check=False).rc)
    return time.monotonic() - began


def test_stopping_a_joiner_leaves_its_donor_primary(lab: Lab, password: str) -> None:
    ban(lab, "n3")
    ban(lab, "n2")
    throttle = "INPUT -p tcp --dport 4444 -m hashlimit --hashlimit-name sst --hashlimit-above 20kb/s -j DROP"
    lab.exec("n2", ["sh", "-ec", f"rm /var/lib/mysql/grastate.dat; : >{LOG}; iptables -I {throttle}"])
    try:
        lab.exec("n1", ["crm_resource", "--clear", "--resource", "galera-clone", "--node", "n2"])
        wait_until("the SST runs", lambda: "Waiting for SST streaming" in lab.exec("n2", ["cat", LOG]).out)
        query = ["attrd_updater", "--query", "--name", "quorate-galera"]
        wait_until("the start has returned", lambda: "transfer:" in lab.exec("n2", query, check=False).out)
        print(f"the stop took {ban(lab, 'n2'):.0f} s")
    finally:
        lab.exec("n2", ["sh", "-c", f"iptables -D {throttle}"])
    # A member that was killed costs the quorum only after evs.suspect_timeout.
    for _ in range(8):
        write(lab, "n1", password, 1)
        time.sleep(1)


def test_a_failing_sst_is_explained_and_delayed(lab: Lab, password: str) -> None:
    def cause() -> str:
        return next(
            row.cause for row in collect_status(lab.remote).rows if (row.resource, row.node) == ("galera", "n3")
        )

    sql(lab, "n1", "ALTER USER mysql@localhost ACCOUNT LOCK")
    try:
        ban(lab, "n3")
        lab.exec("n3", ["sh", "-c", f"rm /var/lib/mysql/grastate.dat; : >{LOG}"])
        lab.exec("n1", ["crm_resource", "--clear", "--resource", "galera-clone"])
        wait_until("status names the second failure", lambda: "failed 2 times" in cause())
        time.sleep(25)
        print(report := cause())
        assert "SST from n2" in report
        assert "account is locked" in report
        assert lab.exec("n3", ["cat", LOG]).out.count("SST started on joiner") == 2
    finally:
        sql(lab, "n1", "ALTER USER mysql@localhost ACCOUNT UNLOCK")
