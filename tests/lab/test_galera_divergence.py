"""A Galera node that has written on its own leaves the service, and keeps its data until an operator rebuilds it."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from quorate.admin.node.status.command import collect as collect_status
from quorate.admin.node.status.model import Verdict
from quorate.lab.cluster import health
from quorate.lab.docker.lab import Lab
from tests.support.lab.damage import COPIES, advised_rebuild, restore_galera
from tests.support.lab.recovery import wait_for_exit_reason, wait_until
from tests.support.lab.tables import DATABASE, assert_one_primary_component, prepare_database, rows, stopped, write

pytestmark = pytest.mark.stage("data")

BOOTSTRAP = """
sed -i 's/safe_to_bootstrap: 0/safe_to_bootstrap: 1/' /var/lib/mysql/grastate.dat
galera_new_cluster
"""
# The procedure of docs/guides/recovery.md.
READ_COPY = f"""
copy=$(ls -d /var/lib/mysql.set-aside-*)
mariadbd --user=mysql --datadir=$copy --wsrep-on=OFF --skip-networking --socket=$copy/socket --pid-file=$copy/pid \\
    --log-error=$copy/log >/dev/null 2>&1 &
timeout 60 sh -c "until mariadb --socket=$copy/socket -e 'DO 1' 2>/dev/null; do sleep 0.2; done"
mariadb --socket=$copy/socket -NBe 'SELECT COUNT(*) FROM {DATABASE}.rows_written'
kill $!; wait; rm -r $copy
"""


@pytest.fixture
def password(lab: Lab) -> Iterator[str]:
    """The password of the user of an empty test table."""
    yield prepare_database(lab)
    restore_galera(lab)


def shell(lab: Lab, node: str, script: str) -> str:
    return lab.exec(node, ["sh", "-ec", script], timeout=180).out.strip()


@contextmanager
def maintenance(lab: Lab, node: str) -> Iterator[None]:
    shell(lab, node, f"crm node maintenance {node}; crm_resource --wait; sleep 2")
    try:
        yield
    finally:
        shell(lab, node, f"crm node ready {node}")


def assert_critical(lab: Lab, node: str) -> None:
    report = collect_status(lab.remote)
    print(report.as_text())
    critical = {(row.resource, row.node) for row in report.rows if row.verdict is Verdict.CRITICAL}
    assert critical == {("galera", node)}


def rebuild(lab: Lab, node: str) -> int:
    """Wait until *node* stays stopped, run the command that its exit reason names, and count the rows that it kept."""
    wait_until("an exit reason names the command", lambda: advised_rebuild(lab, "galera", node))
    wait_until("the server is stopped", lambda: lab.exec(node, ["pgrep", "-x", "mariadbd"], check=False).rc)
    assert_critical(lab, node)
    print(lab.exec(node, [*advised_rebuild(lab, "galera", node), "--yes"], timeout=300).out)
    health.wait_serving(lab)
    assert_one_primary_component(lab)
    return int(shell(lab, node, READ_COPY))


@pytest.mark.parametrize("seen_running", [True, False], ids=["running", "stopped again"])
def test_second_primary_component(lab: Lab, password: str, seen_running: bool) -> None:
    with maintenance(lab, "n1"):
        shell(lab, "n1", f"systemctl stop mariadb; {BOOTSTRAP}")
        write(lab, "n1", password, 20)
        # With the higher seqno, n2 would send an IST on top of the rows of n1.
        write(lab, "n2", password, 50)
        assert_critical(lab, "n1")
        through_proxy = f"MYSQL_PWD={password} mariadb -h 127.0.0.1 -P 3307 -u {DATABASE} -NBe 'SELECT @@hostname'"
        assert {shell(lab, node, through_proxy) for node in lab.nodes} in ({"n2"}, {"n3"})
        if not seen_running:
            shell(lab, "n1", "systemctl stop mariadb")
    assert rebuild(lab, "n1") == 20
    assert [rows(lab, node, password) for node in lab.nodes] == [50] * 3


def test_replication_switched_off_for_a_moment(lab: Lab, password: str) -> None:
    insert = f"INSERT INTO {DATABASE}.rows_written (node) VALUES ('n1')"
    statements = f"SET GLOBAL wsrep_on=OFF; SET wsrep_on=OFF; {insert}; DO SLEEP(2.5); SET GLOBAL wsrep_on=ON"
    lab.exec("n1", ["mariadb", "-e", statements], check=False)
    assert rebuild(lab, "n1") == 1
    assert [rows(lab, node, password) for node in lab.nodes] == [0] * 3


def test_manual_bootstrap_of_an_outdated_node_overwrites_no_newer_one(lab: Lab, password: str) -> None:
    def ban(node: str) -> None:
        shell(lab, "n1", f"crm_resource --resource galera-clone --ban --node {node}")
        wait_until("the server is stopped", lambda: lab.exec(node, ["pgrep", "-x", "mariadbd"], check=False).rc)

    ban("n1")
    ban("n2")
    write(lab, "n3", password, 5)
    ban("n3")
    with maintenance(lab, "n1"):
        shell(lab, "n1", f"{BOOTSTRAP} crm_resource --resource galera-clone --clear --node n1")
        write(lab, "n1", password, 12)
    shell(lab, "n1", "crm_resource --resource galera-clone --clear")
    wait_for_exit_reason(lab, "Data diverged from the cluster")
    # n2 has none of the rows, but its seqno has passed the one at which n1 left, if only by the readiness checks.
    kept = {}
    for node in ("n2", "n3"):
        shell(lab, node, f"quorate-recover galera --rebuild {node} --without-majority --yes")
        kept[node] = int(shell(lab, node, READ_COPY))
    health.wait_serving(lab)
    assert kept == {"n2": 0, "n3": 5}
    assert [rows(lab, node, password) for node in lab.nodes] == [12] * 3


def test_a_rebuild_that_is_killed_during_its_copy_loses_nothing(lab: Lab, password: str) -> None:
    # The data directory is a volume, so the data is copied to the directory beside it.
    kill_during_copy = """
    quorate-recover galera --rebuild n3 --yes & rebuild=$!
    until pkill -STOP -x cp -P $rebuild; do kill -0 $rebuild; done
    kill -KILL $rebuild $(pgrep -x cp -P $rebuild)
    """
    write(lab, "n3", password, 3)
    shell(lab, "n3", kill_during_copy)
    (copy,) = lab.exec("n3", COPIES).out.split()
    assert copy.endswith(".incomplete")
    health.wait_serving(lab)
    assert rows(lab, "n3", password) == 3


def test_rebuild_refuses_what_could_lose_data(lab: Lab, password: str) -> None:
    def refusal(node: str, *arguments: str) -> str:
        result = lab.exec(node, ["quorate-recover", *arguments], stdin="no\n", check=False)
        assert result.rc == 1
        return result.err

    write(lab, "n3", password, 3)
    server = shell(lab, "n3", "cat /run/quorate/galera.pid")
    assert "Run the command on n3" in refusal("n1", "galera", "--rebuild", "n3", "--yes")
    assert "clone" in refusal("n3", "galera-clone", "--rebuild", "n3", "--yes")
    assert "Not confirmed" in refusal("n3", "galera", "--rebuild", "n3")
    assert "MiB free" in refusal("n3", "galera", "--rebuild", "n3", "--yes", "--copy-to", "/dev")
    for make, options in (("install -m 600 /dev/null", []), ("mkdir", []), ("mkdir", ["--no-copy"])):
        shell(lab, "n3", f"{make} /var/lib/mysql/backup")
        try:
            assert "no access to '/var/lib/mysql/backup'" in refusal(
                "n3", "galera", "--rebuild", "n3", "--yes", *options
            )
        finally:
            shell(lab, "n3", "rm -r /var/lib/mysql/backup")
    assert shell(lab, "n3", "cat /run/quorate/galera.pid") == server
    with stopped(lab):
        assert "--without-majority" in refusal("n3", "galera", "--rebuild", "n3", "--yes")
    health.wait_serving(lab)
    assert rows(lab, "n3", password) == 3
