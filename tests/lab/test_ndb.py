"""The lab on MySQL Cluster: up with the services' own tables, and what its clients see when a part of it is killed."""

from __future__ import annotations

import statistics
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from quorate.agents.ndb import config
from quorate.lab import layout, paths
from quorate.lab.chaos import runner, scenarios
from quorate.lab.checkers.base import VALID
from quorate.lab.cluster import bringup, health, ndb
from quorate.lab.cluster.lab import Lab, open_lab
from quorate.lab.cluster.provision import DATABASES
from quorate.lab.docker import engine
from quorate.lab.docker.archive import File
from quorate.lab.images import apt, layers, mysql_cluster
from quorate.lib.admin.ndb_schema import durable
from quorate.lib.admin.ndb_schema.convert import Conversion, convert
from quorate.lib.admin.ndb_schema.live import alters
from quorate.lib.admin.ndb_schema.loading import portable
from quorate.lib.admin.ndb_schema.reading import read_schema
from quorate.lib.admin.ndb_schema.schema import Table
from quorate.lib.admin.ndb_schema.source import read_source
from tests.support.lab import certificates, commits, downtime, migrations
from tests.support.lab.alone import alone
from tests.support.lab.by_hand import fails_while_held, maintained, pass_the_tester
from tests.support.lab.recovery import recover, wait_for_exit_reason, wait_until
from tests.support.lab.tables import prepare_database

pytestmark = pytest.mark.ndb

NAME = "ndb"
SUBNET = "172.30.85.0/24"
TOPOLOGY = paths.NDB_TOPOLOGY
PROGRAMS = f"{mysql_cluster.PREFIX}/bin"
AGENTS = ("ndb-mgmd", "ndb-data", "ndb-sql")


@pytest.fixture(scope="module")
def own_lab() -> Iterator[Lab]:
    """A lab of its own; removed again."""
    opened = open_lab(NAME, engine.connect(), TOPOLOGY, SUBNET)
    try:
        bringup.up(opened, apt.DEFAULT_RELEASE, layout.topology_text(TOPOLOGY, SUBNET))
        yield opened
    finally:
        bringup.down(NAME, opened.client)


@pytest.fixture
def cluster(own_lab: Lab) -> Lab:
    """That lab, whole at the beginning of the test whatever the one before did."""
    health.wait_serving(own_lab, 400)
    return own_lab


@pytest.mark.timeout(5400)
def test_every_table_of_the_services_is_in_ndb(cluster: Lab) -> None:
    names = ", ".join(f"'{name}'" for name in DATABASES)
    question = f"SELECT engine, COUNT(*) FROM information_schema.tables WHERE table_schema IN ({names}) GROUP BY engine"
    for node in cluster.nodes:
        rows = cluster.exec(node, ["mariadb", "--batch", "--skip-column-names", "--execute", question]).out.split()
        assert rows[0] == "ndbcluster"
        assert len(rows) == 2
        assert int(rows[1]) > 150


@pytest.mark.timeout(900)
@pytest.mark.parametrize("name", ["kill-ndb-data", "kill-ndb-sql"])
def test_nothing_acknowledged_is_lost(cluster: Lab, tmp_path: Path, name: str) -> None:
    outcome = runner.run(scenarios.find(name), cluster, tmp_path / name, seed=1)
    assert outcome.error == ""
    assert {verdict.checker: verdict.message for verdict in outcome.verdicts if verdict.value != VALID} == {}


@pytest.mark.timeout(900)
def test_keystone_answers_within_a_second_of_its_sql_nodes_death(cluster: Lab) -> None:
    assert downtime.of_keystone(cluster, "ndb-sql") <= 1


@pytest.mark.timeout(900)
def test_an_outage_takes_back_plain_commits_and_no_durable_one(cluster: Lab) -> None:
    """Side by side in one outage, so that it is seen to be one that loses something."""
    with commits.writing(cluster) as writers:
        time.sleep(5)
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda node: cluster.exec(node, ["pkill", "-KILL", "ndbmtd"], check=False), cluster.nodes))
    health.wait_serving(cluster, 400)
    there = set(ask(cluster, cluster.nodes[0], f"SELECT id FROM {commits.DATABASE}.written").split())
    lost = {}
    for way in commits.WAYS:
        took = {row: seconds for one in writers if one.way == way for row, seconds in one.acknowledged.items()}
        lost[way] = len(took.keys() - there)
        print(f"{way}: {lost[way]} of {len(took)} lost, a commit in {statistics.median(took.values()) * 1000:.1f} ms")
        assert len(took) > 20
    assert lost["quorate_ndb"] > 0
    assert lost["quorate_ndb_durable"] == 0
    # Those that were waiting were told so, and not by an error that makes a client repeat its transaction.
    assert durable.UNKNOWN in {one.error for one in writers}


@pytest.mark.timeout(900)
def test_a_commit_whose_receipt_is_gone_is_not_acknowledged(cluster: Lab) -> None:
    """As after an outage that is over before its patience: checkpoints go by, and say nothing of this transaction."""
    with commits.writing(cluster, ways=("quorate_ndb_durable",)) as writers:
        for _ in range(20):
            ask(cluster, cluster.nodes[0], "DELETE FROM quorate.receipts", check=False)
    assert {one.error for one in writers} == {durable.UNKNOWN}


@pytest.mark.timeout(900)
@pytest.mark.parametrize("name", ["keystone", "nova"])
def test_the_services_commit_durably(cluster: Lab, name: str) -> None:
    """By their own oslo.db and configuration: a transaction that writes calls the procedure, a read does not."""
    said = cluster.exec(cluster.nodes[0], ["python3", "-", name], stdin=commits.AS_A_SERVICE, user=name, timeout=60)
    assert said.out.split() == ["0", "1", "1"]


@pytest.mark.timeout(1800)
@pytest.mark.parametrize("name", AGENTS)
def test_every_agent_passes_the_known_tester(cluster: Lab, name: str) -> None:
    """The others serve meanwhile. A data node takes more than a minute to come back, and is started several times."""
    with maintained(cluster):
        fails_while_held(cluster, name)
        pass_the_tester(cluster, name, 1200)


@pytest.mark.timeout(900)
def test_the_agents_pass_it_without_a_cluster_as_well(cluster: Lab) -> None:
    """One machine with one node of each kind, which need each other in this order."""
    options = {"options": "--plugin-dir=/opt/mysql-cluster/plugin"}
    with alone(cluster.client, layers.ensure(cluster.client, ndb=True)) as machine:
        for name in AGENTS:
            machine.test(name, options if name == "ndb-sql" else None)
            if name != AGENTS[-1]:
                machine.agent(name, "start")


@pytest.mark.timeout(900)
def test_only_the_machines_root_is_the_servers(cluster: Lab) -> None:
    node = cluster.nodes[0]
    question = ["mariadb", "--user=root", "--batch", "--skip-column-names", "--execute", "SELECT 1"]
    assert cluster.exec(node, question).out.split() == ["1"]
    refused = cluster.exec(node, ["runuser", "-u", "nobody", "--", *question], check=False)
    assert refused.rc != 0
    assert "Access denied" in refused.err


# As docs/databases.md says.
OWN = f"""\
set -eu
cd /var/lib/mysql-cluster/sql
for name in ca.pem:ca.pem node.pem:server-cert.pem node.key:server-key.pem; do
  install --owner=mysql --group=mysql --mode=400 "{certificates.FOLDER}/${{name%:*}}" "${{name#*:}}"
done
mariadb --execute 'ALTER INSTANCE RELOAD TLS'
"""


@pytest.mark.timeout(900)
def test_sql_clients_can_check_whom_they_talk_to(cluster: Lab, tmp_path: Path) -> None:
    password = prepare_database(cluster)
    certificates.issue(cluster)
    for node in cluster.nodes:
        cluster.exec(node, ["sh", "-c", OWN])
    certificates.trusted_by_a_client(cluster, password, tmp_path)


@pytest.mark.timeout(900)
def test_novas_savepoints_work_without_any(cluster: Lab) -> None:
    """The places of docs/ndb.md, by nova's own code; each runs twice, so that the guarded duplicate comes up too."""
    node = cluster.nodes[0]
    said = cluster.exec(
        node,
        ["python3", "-"],
        stdin=Path(commits.__file__).with_name("nova_savepoints.py").read_text(),
        user="nova",
        timeout=120,
    )
    assert said.out.split() == ["specs", "group", "cache", "tag"]


@pytest.fixture(scope="module")
def plain(own_lab: Lab) -> Iterator[migrations.Plain]:
    with migrations.plain(own_lab.container(own_lab.nodes[0]).attrs["Image"]) as made:
        yield made


def compare(lab: Lab, database: str, asked: Conversion) -> None:
    """The tables in *database* have the columns and keys that were *asked* for."""
    dump = ["mariadb-dump", "--skip-lock-tables", "--no-data", database]
    loaded = read_schema(read_source(lab.exec(lab.nodes[0], dump, timeout=300).out, database))
    assert len(loaded.tables) > 10
    wanted = read_schema(read_source(asked.text, database))
    assert {table.name: described(table) for table in loaded.tables} == {
        table.name: described(table) for table in wanted.tables
    }


@pytest.mark.timeout(900)
@pytest.mark.parametrize("database", DATABASES)
def test_the_tables_that_serve_are_those_of_the_migrations(
    cluster: Lab, plain: migrations.Plain, database: str
) -> None:
    compare(cluster, database, plain.tables(database))


@pytest.mark.timeout(1800)
@pytest.mark.parametrize("database", sorted(migrations.DATABASES.keys() - set(DATABASES)))
def test_the_tables_of_other_services_load(cluster: Lab, plain: migrations.Plain, database: str) -> None:
    conversion = plain.tables(database)
    assert conversion.refusals == ()
    node = cluster.nodes[0]
    cluster.exec(node, ["mariadb", "--execute", f"CREATE DATABASE {database} CHARACTER SET utf8"])
    try:
        ndb.load(cluster, node, {database: ndb.Tables(conversion, rows="")})
        compare(cluster, database, conversion)
    finally:
        cluster.exec(node, ["mariadb", "--execute", f"DROP DATABASE {database}"], timeout=600)


@pytest.mark.timeout(1800)
def test_live_tables_are_altered_from_innodb_to_ndb(cluster: Lab, plain: migrations.Plain) -> None:
    conversion = convert(plain.tables("keystone").schema, small=True)
    first, second, *_ = cluster.nodes
    ask(cluster, first, "CREATE DATABASE altered CHARACTER SET utf8")
    try:
        row = "INSERT INTO region (id, description) VALUES ('kept', '');"
        for statements in (portable(conversion.schema.source.text), row, alters(conversion)):
            cluster.exec(first, ["mariadb", "altered"], stdin=statements, timeout=900)
        compare(cluster, "altered", conversion)
        assert ask(cluster, second, "SELECT id FROM altered.region").split() == ["kept"]
    finally:
        cluster.exec(first, ["mariadb", "--execute", "DROP DATABASE altered"], timeout=600)


def ask(lab: Lab, node: str, statement: str, *, check: bool = True) -> str:
    return lab.exec(node, ["mariadb", "--batch", "--skip-column-names", "--execute", statement], check=check).out


@pytest.mark.timeout(1800)
def test_a_backup_made_without_a_data_node_brings_back_what_was_dropped(cluster: Lab) -> None:
    """As docs/databases.md says: each data node that serves saves its part of the rows."""
    lab, (first, *_, gone) = cluster, cluster.nodes
    where = f"--ndb-connectstring={lab.address(first)}:1186"
    ask(lab, first, "CREATE DATABASE saved; CREATE TABLE saved.t (id INT PRIMARY KEY, words TEXT) ENGINE=NDB")
    ask(lab, first, f"INSERT INTO saved.t VALUES {', '.join(f'({number}, repeat(7, 900))' for number in range(50))}")
    lab.exec(gone, ["pkill", "-KILL", "ndbmtd"])
    said = lab.exec(first, [f"{PROGRAMS}/ndb_mgm", where, "-e", "START BACKUP WAIT COMPLETED"], timeout=120).out
    number = said.partition(": Backup ")[2].split()[0]
    ask(lab, first, "DROP DATABASE saved; CREATE DATABASE saved")
    restored = []
    for step in ("--restore-meta", "--restore-data"):
        for node, host in enumerate(lab.nodes, config.FIRST_DATA_ID):
            folder = f"/var/lib/mysql-cluster/data/BACKUP/BACKUP-{number}"
            if (step == "--restore-meta" and host != first) or lab.exec(host, ["test", "-e", folder], check=False).rc:
                continue
            part = [f"--nodeid={node}", f"--backupid={number}", f"--backup-path={folder}", "--include-databases=saved"]
            lab.exec(host, [f"{PROGRAMS}/ndb_restore", where, *part, step], timeout=600)
            restored.append((step, host))
    assert restored == [("--restore-meta", first), *(("--restore-data", node) for node in lab.nodes if node != gone)]
    lab.wait_healthy(600)
    for node in lab.nodes:
        assert ask(lab, node, "SELECT COUNT(*), SUM(LENGTH(words)) FROM saved.t").split() == ["50", "45000"]
    ask(lab, first, "DROP DATABASE saved")


@pytest.mark.timeout(1800)
def test_a_total_outage_that_one_node_does_not_come_back_from(cluster: Lab) -> None:
    """Its data may be newer, so the others wait for it until the operator confirms, and then keep it out."""
    lab, (*others, gone) = cluster, cluster.nodes
    lab.exec(gone, ["crm_attribute", "--name", "stonith-action", "--update", "off"])
    ask(lab, gone, "CREATE DATABASE kept; CREATE TABLE kept.rows_written (id INT PRIMARY KEY) ENGINE=NDB")
    try:
        ask(lab, gone, "INSERT INTO kept.rows_written VALUES (1), (2), (3)")
        # A commit is on disk with the next global checkpoint.
        time.sleep(5)
        for node in others:
            lab.exec(gone, ["crm_resource", "--ban", "--resource", "ndb-data-clone", "--node", node])
            lab.settle(180)
        ask(lab, gone, "INSERT INTO kept.rows_written VALUES (99)")
        time.sleep(5)
        lab.power_off(gone)
        lab.exec(others[0], ["crm_resource", "--clear", "--resource", "ndb-data-clone"], timeout=60)
        wait_for_exit_reason(lab, f"{gone} may have newer data. Run: quorate-recover ndb-data")
        assert f"MAY BE LOST: every transaction committed on {gone}" in recover(lab, "ndb-data")
        insert = "REPLACE INTO kept.rows_written VALUES (4); SELECT 1"
        wait_until("the others accept writes", lambda: ask(lab, others[0], insert, check=False))
        lab.power_on(gone)
        wait_for_exit_reason(lab, "Data diverged from the cluster")
        recover(lab, "ndb-data", "--discard", gone)
        lab.exec(gone, ["sh", "-c", f"rm -r {config.DATA_DIR}/*.discarded-*"])
    finally:
        lab.power_on(gone)
        lab.wait_online(120)
        lab.exec(others[0], ["crm_attribute", "--name", "stonith-action", "--delete"])
        lab.wait_healthy(600)
    for node in lab.nodes:
        assert ask(lab, node, "SELECT id FROM kept.rows_written ORDER BY id").split() == ["1", "2", "3", "4"]
    ask(lab, gone, "DROP DATABASE kept")


SIGNED = """\
set -eu
mkdir -p /etc/mysql/ndb-tls
"$0"/ndb_sign_keys --config-file=/var/lib/mysql-cluster/mgmd/config.ini --create-key --passphrase=lab \\
  --CA-search-path=/root/ndb-ca --to-dir=/etc/mysql/ndb-tls
chown -R mysql: /etc/mysql/ndb-tls
"""


def links(lab: Lab, node: str) -> tuple[int, int]:
    """How many connections the data nodes have, and how many of these are encrypted."""
    counted = "SELECT COUNT(*), COALESCE(SUM(encrypted), 0) FROM ndbinfo.transporter_details WHERE status = 'CONNECTED'"
    every, encrypted = ask(lab, node, counted).split()
    return int(every), int(encrypted)


def await_links(lab: Lab, every: int, encrypted: int) -> None:
    """Until all is healthy and the data nodes have so many connections, each of them started anew."""
    until = time.monotonic() + 900
    while lab.health_problems() or links(lab, lab.nodes[0]) != (every, encrypted):
        assert time.monotonic() < until, (
            f"{links(lab, lab.nodes[0])} instead of {every, encrypted}: {lab.health_problems()}"
        )
        time.sleep(2)


def choose(lab: Lab, tls: str) -> None:
    chosen = ["--resource", "ndb-mgmd", "--set-parameter", "tls", "--parameter-value", tls]
    lab.exec(lab.nodes[0], ["crm_resource", *chosen])


@pytest.mark.timeout(3000)
def test_a_running_cluster_goes_over_to_tls(cluster: Lab) -> None:
    """Step by step as docs/databases.md says. It stays so: whoever comes after this test needs a certificate."""
    lab, (first, *others) = cluster, cluster.nodes
    lab.exec(first, ["mkdir", "-p", "/root/ndb-ca"])
    lab.exec(first, [f"{PROGRAMS}/ndb_sign_keys", "--create-CA", "--passphrase=lab", "--to-dir=/root/ndb-ca"])
    authority = {
        name: lab.exec(first, ["cat", f"/root/ndb-ca/{name}"]).out.encode()
        for name in ("NDB-Cluster-cert", "NDB-Cluster-private-key")
    }
    for node in others:
        lab.put(node, [File(f"/root/ndb-ca/{name}", text, mode=0o400) for name, text in authority.items()])
    for node in lab.nodes:
        lab.exec(node, ["sh", "-c", SIGNED, PROGRAMS])

    every = links(lab, first)[0]
    # Connections to management nodes are encrypted as soon as both ends have a certificate.
    choose(lab, "prefer")
    await_links(lab, every, len(lab.nodes) ** 2)
    for node in lab.nodes:
        lab.exec(node, ["crm_resource", "--restart", "--resource", "ndb-sql-clone", "--node", node], timeout=300)
        lab.wait_healthy(300)
    choose(lab, "require")
    await_links(lab, every, every)

    stranger = [f"{PROGRAMS}/ndb_mgm", f"--ndb-connectstring={lab.address(first)}:1186", "--execute=SHOW"]
    assert "id=11" not in lab.exec(first, stranger, check=False).out
    assert "id=11" in lab.exec(first, [*stranger, "--ndb-tls-search-path=/etc/mysql/ndb-tls"]).out
    lab.exec(first, ["pkill", "-KILL", "ndbmtd"])
    # Pacemaker hears of it with its next monitor; until then it calls all healthy.
    time.sleep(5)
    await_links(lab, every, every)


def described(table: Table) -> tuple[object, ...]:
    """What a service sees of *table*. MySQL has no display width of integers; an index without a name gets one.

    NDB's indexes hold whole columns, as the rule index-prefix says.
    """
    return (
        *(
            (
                *(column.name, column.kind, () if "INT" in column.kind else (column.arguments, column.members)),
                *(column.charset, column.nullable, column.default, column.auto_increment, column.generated),
            )
            for column in table.columns
        ),
        sorted((key.kind, key.name, [part.column for part in key.parts]) for key in table.keys),
        sorted((key.name, key.columns, key.parent, key.parent_columns, key.on_delete) for key in table.foreign_keys),
    )
