"""``quorate backup`` and ``quorate restore`` over ssh, on the lab that is running, with Galera or NDB.

Each test can run alone. The last one replaces the lab's machines.
"""

from __future__ import annotations

import shutil
import subprocess
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from quorate.admin.workstation.deploy.backup import transfer
from quorate.admin.workstation.deploy.backup.engine import Space
from quorate.admin.workstation.deploy.nodes import machines
from quorate.admin.workstation.deploy.services.accounts import sql
from quorate.admin.workstation.deploy.services.keystone import User
from quorate.admin.workstation.nodeconfig.output import read_secrets
from quorate.agents.ndb.config import DATA_DIR
from quorate.lab.cluster import health, secrets
from quorate.lab.docker import bringup, engine, state
from quorate.lab.docker.lab import Lab, open_lab
from tests.support.deploy.archives import DAMAGES
from tests.support.lab.backups import (
    ARCHIVE,
    CONSENT,
    KEPT,
    Operator,
    add_user,
    login_statuses,
    operating,
    remove_kept_data,
)
from tests.support.lab.environment import NAME
from tests.support.lab.tables import DATABASE, database, prepare_database

pytestmark = [pytest.mark.stage("backup"), pytest.mark.timeout(2400)]

TABLE = f"{DATABASE}.rows_written"
AFTER_BACKUP = "written-after-the-backup"


@pytest.fixture(scope="module")
def shared_lab() -> Lab:
    return open_lab(NAME, engine.connect())


@pytest.fixture
def operator(lab: Lab, tmp_path: Path) -> Iterator[Operator]:
    with operating(lab, tmp_path / "workstation") as opened:
        yield opened


def back_up_under_load(operator: Operator) -> set[int]:
    """Back up while a client writes, and return the rows that were acknowledged before the backup began."""
    lab = operator.lab
    password = prepare_database(lab)
    clients = "SELECT COUNT(*) FROM information_schema.processlist WHERE user IN ('keystone', 'nova')"
    active_server = max(lab.nodes, key=lambda node: int(sql(lab, node, clients)))
    latencies: dict[int, float] = {}
    done = threading.Event()

    def write() -> None:
        with database(lab, active_server, password) as connection, connection.cursor() as cursor:
            while not done.wait(0.02):
                began = time.monotonic()
                cursor.execute(f"INSERT INTO {TABLE} (node) VALUES ('load')")
                latencies[cursor.lastrowid] = time.monotonic() - began

    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(write)
        try:
            lab.wait_for(lambda: [] if len(latencies) >= 50 or writer.done() else ["too few rows"], 60)
            acknowledged = set(latencies)
            operator.run("backup", ARCHIVE)
        finally:
            done.set()
        writer.result()
    print(f"{len(latencies)} commits, of which the slowest took {max(latencies.values()):.2f} s")
    assert len(latencies) > len(acknowledged)
    assert max(latencies.values()) < 5
    return acknowledged


def server_pids(lab: Lab) -> list[str]:
    return [lab.exec(node, ["pgrep", "-x", "mariadbd|mysqld|ndbmtd|ndbd|memcached"]).out for node in lab.nodes]


def assert_restored(lab: Lab, acknowledged: set[int]) -> None:
    health.wait_serving(lab)
    for node in lab.nodes:
        assert acknowledged <= set(map(int, sql(lab, node, f"SELECT id FROM {TABLE}").split()))
        assert set(sql(lab, node, f"SELECT node FROM {TABLE}").split()) == {"load"}
    assert "quorate-restore" not in lab.cib()


def indexes_and_foreign_keys(lab: Lab) -> list[list[str]]:
    """Return them for each node. NDB builds them after the rows, and each SQL node must then learn of them."""
    query = """
        SELECT table_name, index_name, column_name FROM information_schema.statistics WHERE table_schema = 'nova';
        SELECT table_name, constraint_name, referenced_table_name FROM information_schema.referential_constraints
    """
    return [sorted(sql(lab, node, query).splitlines()) for node in lab.nodes]


def test_under_load(lab: Lab, operator: Operator) -> None:
    before = server_pids(lab)
    began = int(time.time())
    back_up_under_load(operator)
    assert server_pids(lab) == before
    assert int(lab.exec(lab.nodes[0], ["crm_attribute", "-qG", "--name", "quorate-last-backup"]).out) >= began
    for node in lab.nodes:
        assert "ON" not in sql(lab, node, "SHOW VARIABLES LIKE 'wsrep_desync'")
        assert "quorate-outgoing" not in lab.exec(node, ["ls", "/var/backups"]).out
        if lab.on_ndb:
            assert not lab.exec(node, ["find", f"{DATA_DIR}/BACKUP", "-type", "f", "-newermt", f"@{began}"]).out


def test_an_interrupt_cancels_the_copy_on_the_node(lab: Lab, operator: Operator) -> None:
    if lab.on_ndb:
        pytest.skip("NDB's data nodes finish a backup by themselves")

    def signal_copies(name: str) -> list[str]:
        """Return the nodes that had a copy to signal."""
        return [node for node in lab.nodes if not lab.exec(node, ["pkill", name, "-x", "mariabackup"], check=False).rc]

    with operator.start("backup", ARCHIVE) as process:
        # The small database would be copied before the interrupt has arrived.
        while not (copying := signal_copies("-STOP")):
            assert process.poll() is None, process.communicate()[0]
        try:
            process.terminate()
            assert process.wait(60) == 130
        finally:
            signal_copies("-CONT")
    (node,) = copying
    lab.exec(node, ["flock", "/run/quorate-deploy.step", "true"], timeout=60)
    assert "split: " in lab.exec(node, ["tail", "-n", "3", machines.LOG]).out
    assert "OFF" in sql(lab, node, "SHOW VARIABLES LIKE 'wsrep_desync'")
    assert not list(operator.directory.glob(f"*{ARCHIVE}*"))


def test_refusals(lab: Lab, operator: Operator) -> None:
    before = server_pids(lab)
    operator.run("backup", ARCHIVE)
    for cause in ("is truncated", "from another site", "leads outside"):
        DAMAGES[cause](Path(shutil.copy(operator.directory / ARCHIVE, operator.directory / "bad.tar")))
        assert cause in operator.refusal("bad.tar")
    lab.exec(lab.nodes[0], ["mount", "-t", "tmpfs", "-o", "size=4k", "small", "/var/backups"])
    try:
        assert "MiB are needed" in operator.refusal(ARCHIVE, code=1)
    finally:
        lab.exec(lab.nodes[0], ["umount", "/var/backups"])
    assert server_pids(lab) == before
    assert login_statuses(lab, User("admin", lab.secrets.admin_password, "admin", [])) == {201}


def test_killed_halfway(lab: Lab, operator: Operator) -> None:
    remove_kept_data(lab)
    acknowledged = back_up_under_load(operator)
    sql(lab, lab.nodes[0], f"INSERT INTO {TABLE} (node) VALUES ('{AFTER_BACKUP}')")
    definitions = indexes_and_foreign_keys(lab)
    later_user = add_user(lab)
    assert login_statuses(lab, later_user) == {201}

    # By then, Galera's data is being replaced, and NDB's is set aside on only some of the nodes.
    halfway = f"{KEPT} | grep -q ." if lab.on_ndb else "test -e /var/lib/mysql.joining"
    with operator.start("restore", ARCHIVE, *CONSENT) as process:
        while lab.exec(lab.nodes[1], ["sh", "-c", halfway], check=False).rc:
            assert process.poll() is None, process.communicate()[0]
            time.sleep(0.5)
        process.kill()
    assert "a restore has not finished" in operator.run("backup", "half.tar", code=2)
    assert not [instance for instance in lab.health().instances if instance.resource == "keystone" and instance.healthy]

    assert "continues a restore" in operator.run("restore", ARCHIVE, *CONSENT)
    assert_restored(lab, acknowledged)
    assert login_statuses(lab, later_user) == {401}
    assert indexes_and_foreign_keys(lab) == definitions
    for node in lab.nodes:
        kept = lab.exec(node, ["sh", "-c", KEPT]).out.split()
        assert kept
        lab.exec(node, ["grep", "-rqF", AFTER_BACKUP, *kept], timeout=300)
    remove_kept_data(lab)


def test_constant_memory(lab: Lab, operator: Operator) -> None:
    if lab.on_ndb:
        pytest.skip("2 GB do not fit into the lab's DataMemory, and both databases share the workstation's code")
    transfer.require_space(lab, [Space(node, "/var/lib/mysql", 2 << 30) for node in lab.nodes])
    prepare_database(lab)
    operator.run("backup", "small.tar")
    peaks = {"small backup": operator.peak_mib()}
    bulk = f"{DATABASE}.bulk"
    sql(lab, lab.nodes[0], f"CREATE TABLE {bulk} (id SERIAL PRIMARY KEY, data LONGBLOB)")
    for _ in range(20):
        sql(lab, lab.nodes[0], f"INSERT INTO {bulk} (data) VALUES (REPEAT(RANDOM_BYTES(1000), 1000));" * 100)
    summary = f"SELECT COUNT(*), SUM(CRC32(data)) FROM {bulk}"
    expected = sql(lab, lab.nodes[0], summary)
    operator.run("backup", ARCHIVE)
    peaks["backup"] = operator.peak_mib()
    assert (operator.directory / ARCHIVE).stat().st_size > 2 * 10**9
    sql(lab, lab.nodes[0], f"DROP TABLE {bulk}")
    operator.run("restore", ARCHIVE, *CONSENT)
    peaks["restore"] = operator.peak_mib()
    print(f"peak memory in MiB: {peaks}")
    assert sql(lab, lab.nodes[-1], summary) == expected
    sql(lab, lab.nodes[0], f"DROP TABLE {bulk}")
    (operator.directory / ARCHIVE).unlink()
    remove_kept_data(lab)
    assert max(peaks.values()) < 1.5 * peaks["small backup"]


def test_new_controllers(lab: Lab, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The site directory is lost too, so only the topology and the archive remain."""
    user = add_user(lab)
    with operating(lab, tmp_path / "old") as operator:
        acknowledged = back_up_under_load(operator)
    archive = operator.directory / ARCHIVE
    topology = state.topology_file(NAME).read_text()
    record = state.read(NAME)
    assert record
    bringup.down(NAME, lab.client)

    subprocess.run(["tar", "-xf", archive, "-C", tmp_path, "secrets"], check=True)
    with monkeypatch.context() as patch:
        # A new lab begins with an empty site directory, and would generate its own secrets.
        patch.setattr(secrets, "generate", lambda: secrets.Secrets(read_secrets(tmp_path / "secrets")))
        bringup.up(lab, record.release, topology)
    assert login_statuses(lab, user) == {401}
    with operating(lab, tmp_path / "new") as operator:
        operator.run("restore", str(archive), *CONSENT)
    assert login_statuses(lab, user) == {201}
    assert_restored(lab, acknowledged)
    remove_kept_data(lab)
