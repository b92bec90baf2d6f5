"""Galera keeps its data when state files are lost, a standalone server is converted, or a node has diverged."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from quorate.lab.cluster import health
from quorate.lab.docker.lab import Lab
from tests.support.lab.damage import restore_galera
from tests.support.lab.recovery import recover, wait_for_exit_reason, wait_until
from tests.support.lab.tables import (
    assert_one_primary_component,
    kill,
    prepare_database,
    reset_datadir,
    rows,
    stopped,
    write,
)

# The sentinel would restart suspended servers while their state files are being damaged.
pytestmark = [pytest.mark.stage("incidents"), pytest.mark.usefixtures("polling")]

GRASTATE = "/var/lib/mysql/grastate.dat"
GVWSTATE = "/var/lib/mysql/gvwstate.dat"
UPGRADE_INFO = "/var/lib/mysql/*_upgrade_info"
# A joiner's first connection can stall in the login until the server's connect_timeout, which outlasts the upgrade.
FREEZE_IN_UPGRADE = """
query='SELECT info FROM information_schema.processlist'
until timeout 1 mariadb -NBe "$query" 2>/dev/null | grep -qi '^alter table'; do sleep 0.02; done
pkill -STOP -x mariadbd
"""
LOAD_DUMP_STANDALONE = """
mariadbd --user=mysql --wsrep-on=OFF --skip-networking --innodb-flush-log-at-trx-commit=0 >/dev/null 2>&1 &
until mariadb -e 'SELECT 1' >/dev/null 2>&1; do sleep 0.2; done
mariadb </var/tmp/all.sql
kill $!; wait; rm /var/tmp/all.sql
"""


@pytest.fixture
def password(lab: Lab) -> Iterator[str]:
    """The password of the user of an empty test table."""
    yield prepare_database(lab)
    restore_galera(lab)


def is_running(lab: Lab, node: str) -> bool:
    return lab.exec(node, ["pgrep", "-x", "mariadbd"], check=False).rc == 0


def is_upgraded(lab: Lab, node: str) -> bool:
    # mariadb-upgrade fills this file when it has succeeded.
    return "MariaDB" in lab.exec(node, ["sh", "-c", f"cat {UPGRADE_INFO}"], check=False).out


def ban(lab: Lab, *nodes: str) -> None:
    for node in nodes:
        lab.exec("n1", ["crm_resource", "--ban", "--resource", "galera-clone", "--node", node])
    wait_until("the banned servers have stopped", lambda: not any(is_running(lab, node) for node in nodes))


def allow(lab: Lab, *nodes: str) -> None:
    for node in nodes:
        lab.exec("n1", ["crm_resource", "--clear", "--resource", "galera-clone", "--node", node])


@contextmanager
def same_cluster_afterwards(lab: Lab) -> Iterator[None]:
    query = ["mariadb", "-NBe", "SHOW STATUS LIKE 'wsrep_cluster_state_uuid'"]
    before = lab.exec("n1", query).out
    yield
    health.wait_serving(lab)
    assert_one_primary_component(lab)
    assert lab.exec("n1", query).out == before


@pytest.mark.stage("data")
def test_the_newest_node_bootstraps_without_its_grastate_file(lab: Lab, password: str) -> None:
    with same_cluster_afterwards(lab):
        ban(lab, "n2", "n3")
        write(lab, "n1", password, 50)
        with stopped(lab):
            lab.exec("n1", ["rm", GRASTATE])
            allow(lab, "n2", "n3")
    assert [rows(lab, node, password) for node in lab.nodes] == [50] * 3


@pytest.mark.stage("data")
def test_the_cluster_recovers_with_all_state_files_truncated(lab: Lab, password: str) -> None:
    write(lab, "n2", password, 50)
    with same_cluster_afterwards(lab):
        for node in lab.nodes:
            lab.exec(node, ["sh", "-c", f"pkill -STOP -x mariadbd; truncate -s 0 {GRASTATE} {GVWSTATE}"])
        kill(lab, *lab.nodes)
    assert [rows(lab, node, password) for node in lab.nodes] == [50] * 3


def test_deleting_grastate_forces_an_sst(lab: Lab, password: str) -> None:
    write(lab, "n1", password, 50)
    with same_cluster_afterwards(lab):
        lab.exec("n3", ["mariadb", "-e", "SET wsrep_on=OFF; CREATE DATABASE only_on_n3"])
        ban(lab, "n3")
        lab.exec("n3", ["rm", GRASTATE])
        allow(lab, "n3")
    assert rows(lab, "n3", password) == 50
    assert "only_on_n3" not in lab.exec("n3", ["mariadb", "-e", "SHOW DATABASES"]).out


@pytest.mark.usefixtures("password")
def test_no_account_changes_while_a_joiner_upgrades_its_system_tables(lab: Lab) -> None:
    """Regression: after an SST, Debian's mariadb-upgrade deadlocked with a CREATE USER, and all writes stopped."""
    lab.exec("n3", ["sh", "-c", f"rm {UPGRADE_INFO}; /etc/mysql/debian-start >/dev/null 2>&1"])
    password = prepare_database(lab)
    assert is_upgraded(lab, "n3")
    write(lab, "n1", password, 50)
    assert rows(lab, "n3", password) == 50


def test_account_changes_do_not_wait_for_a_start_script_that_hangs_after_the_upgrade(lab: Lab) -> None:
    """Regression: after a total outage, the last query of Debian's script got no answer, and no drill could start."""
    # The lock holds up that query. The upgrade before it has nothing to do.
    hang = f"""
    while pgrep debian-start; do sleep 0.2; done; grep MariaDB {UPGRADE_INFO} || mariadb-upgrade
    mariadb -e 'SET wsrep_on=OFF; LOCK TABLES mysql.global_priv WRITE; DO SLEEP(4)' & sleep 1
    /etc/mysql/debian-start; sleep 2; pkill -STOP debian-start; wait
    """
    try:
        lab.exec("n3", ["sh", "-ec", f"exec >/dev/null 2>&1; {hang}"], timeout=120)
        write(lab, "n1", prepare_database(lab), 1)
        assert lab.exec("n3", ["pgrep", "debian-start"]).out
    finally:
        lab.exec("n3", ["pkill", "-CONT", "debian-start"], check=False)


@pytest.mark.parametrize("fault", ["crash", "power-off"])
def test_a_joiner_recovers_from_a_fault_in_the_upgrade_after_its_sst(lab: Lab, password: str, fault: str) -> None:
    write(lab, "n1", password, 50)
    with same_cluster_afterwards(lab):
        ban(lab, "n3")
        lab.exec("n3", ["rm", GRASTATE])
        allow(lab, "n3")
        lab.exec("n3", ["sh", "-c", FREEZE_IN_UPGRADE], timeout=180)
        assert not is_upgraded(lab, "n3")
        if fault == "crash":
            kill(lab, "n3")
        else:
            lab.power.off("n3")
            # Fencing switches it on again.
            wait_until("n3 runs again", lambda: "n3" in lab.running())
    wait_until("the upgrade has been repeated", lambda: is_upgraded(lab, "n3"))
    write(lab, "n3", password, 50)
    assert [rows(lab, node, password) for node in lab.nodes] == [100] * 3
    checked = lab.exec("n3", ["mariadb-check", "--silent", "--databases", "mysql"])
    assert checked.out + checked.err == ""


@pytest.mark.stage("data")
def test_a_standalone_server_becomes_the_first_node_of_a_cluster(lab: Lab, password: str) -> None:
    write(lab, "n2", password, 50)
    ignored = " ".join(f"--ignore-table=mysql.wsrep_{name}" for name in ("cluster", "cluster_members", "streaming_log"))
    lab.exec("n2", ["sh", "-c", f"mariadb-dump --all-databases --single-transaction {ignored} >/var/tmp/all.sql"])
    with stopped(lab):
        for node in lab.nodes:
            reset_datadir(lab, node)
        lab.exec("n2", ["sh", "-ec", LOAD_DUMP_STANDALONE], timeout=180)
    health.wait_serving(lab)
    assert_one_primary_component(lab)
    assert [rows(lab, node, password) for node in lab.nodes] == [50] * 3


@pytest.mark.stage("data")
def test_a_forced_bootstrap_needs_confirmation_and_keeps_the_diverged_node_out(lab: Lab, password: str) -> None:
    with same_cluster_afterwards(lab):
        ban(lab, "n1", "n2")
        write(lab, "n3", password, 5)
        with stopped(lab):
            ban(lab, "n3")
            allow(lab, "n1", "n2")
        wait_for_exit_reason(lab, "n3 may have newer data. Run: quorate-recover galera")
        assert lab.exec("n1", ["quorate-recover", "galera"], stdin="no\n", check=False).rc == 1
        assert not is_running(lab, "n1")
        assert "MAY BE LOST: every transaction committed on n3" in recover(lab, "galera")
        lab.settle(180)
        write(lab, "n1", password, 12)

        # Bare node definitions, as the generator writes them, erase all permanent node attributes.
        nodes = "".join(f"node {number}: {node}\n" for number, node in enumerate(lab.nodes, 1))
        lab.exec("n1", ["crm", "-F", "configure", "load", "update", "-"], stdin=nodes)
        allow(lab, "n3")
        wait_for_exit_reason(lab, "Data diverged from the cluster")
        assert not is_running(lab, "n3")
        assert "diverged" in recover(lab, "galera")
        lab.exec("n3", ["quorate-recover", "galera", "--rebuild", "n3", "--no-copy", "--yes"], timeout=300)
    assert [rows(lab, node, password) for node in lab.nodes] == [12] * 3
