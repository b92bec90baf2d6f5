"""The lab on MySQL NDB Cluster: OpenStack schemas, failures, durability, backup and TLS."""

from __future__ import annotations

import json
import random
import ssl
import statistics
import tarfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import pymysql
import pytest

from quorate.admin.workstation.cluster import Cluster
from quorate.admin.workstation.deploy.changes.deploy import plan_deployment
from quorate.admin.workstation.deploy.compare.cluster import compare
from quorate.admin.workstation.deploy.executor import execute
from quorate.admin.workstation.deploy.ndb.setup import PREFIX
from quorate.admin.workstation.deploy.services.ndb_schemas import has_tables, load
from quorate.admin.workstation.deploy.session import Session
from quorate.admin.workstation.ndb_schema.connection import Connection
from quorate.admin.workstation.ndb_schema.convert import Conversion
from quorate.admin.workstation.ndb_schema.inspection import inspect
from quorate.admin.workstation.ndb_schema.live import alters
from quorate.admin.workstation.ndb_schema.loading import loadable
from quorate.admin.workstation.nodeconfig import durable
from quorate.admin.workstation.progress import Progress
from quorate.agents.ndb import config
from quorate.cib.topology.model import NdbCommits, Topology
from quorate.cib.topology.reader import parse_topology
from quorate.lab import layout, paths
from quorate.lab.chaos import runner, scenarios
from quorate.lab.chaos.scenario import failover
from quorate.lab.cluster import health, ndb
from quorate.lab.cluster.secrets import SITE
from quorate.lab.docker import bringup, engine
from quorate.lab.docker.lab import Lab, open_lab
from quorate.lab.faults.incidents import DAMAGED_FILES, ScriptedIncident
from quorate.lab.faults.roles import Role
from quorate.lab.faults.selection import NodesAt
from quorate.lab.services import service
from quorate.lab.workloads.sql import ROLLED_BACK, make_database
from quorate.lib.errors import Failed
from tests.bench import commit_latency
from tests.support import schemas
from tests.support.lab import commits, downtime, migrations, sentinels
from tests.support.lab.agent_actions import assert_monitor_detects_sigstop, assert_ocf_tester_passes, maintenance_mode
from tests.support.lab.backups import ARCHIVE, CONSENT, operating, remove_kept_data
from tests.support.lab.damage import advised_rebuild, assert_rejoins
from tests.support.lab.outcomes import assert_valid
from tests.support.lab.recovery import recover, wait_for_exit_reason, wait_until
from tests.support.lab.sandbox import open_sandbox
from tests.support.lab.shortages import assert_ndb_warns_before_a_write_fails
from tests.support.lab.tables import DATABASE, prepare_database

pytestmark = pytest.mark.stage("ndb")

DATABASES = ("keystone", "nova", "nova_api", "nova_cell0")

NAME = "ndb"
SUBNET = "172.30.85.0/24"
TOPOLOGY = paths.NDB_TOPOLOGY
PROGRAMS = f"{PREFIX}/bin"
AGENTS = ("ndb-mgmd", "ndb-data", "ndb-sql")


@pytest.fixture(scope="module")
def ndb_lab() -> Iterator[Lab]:
    """A temporary lab with the NDB topology."""
    opened = open_lab(NAME, engine.connect(), TOPOLOGY, SUBNET)
    try:
        bringup.up(opened, paths.DEFAULT_RELEASE, layout.topology_text(TOPOLOGY, SUBNET))
        yield opened
    finally:
        bringup.down(NAME, opened.client)


@pytest.fixture
def cluster(ndb_lab: Lab) -> Lab:
    """The NDB lab, after it has recovered from the previous test."""
    sentinels.await_recovery(ndb_lab, 400)
    return ndb_lab


@pytest.mark.timeout(5400)
def test_every_table_of_the_services_is_in_ndb(cluster: Lab) -> None:
    names = ", ".join(f"'{name}'" for name in DATABASES)
    command = f"SELECT engine, COUNT(*) FROM information_schema.tables WHERE table_schema IN ({names}) GROUP BY engine"
    for node in cluster.nodes:
        rows = cluster.exec(node, ["mariadb", "--batch", "--skip-column-names", "--execute", command]).out.split()
        assert rows[0] == "ndbcluster"
        assert len(rows) == 2
        assert int(rows[1]) > 150


def test_full_memory_is_announced(cluster: Lab) -> None:
    assert_ndb_warns_before_a_write_fails(cluster)


def test_a_partly_loaded_database_is_not_taken_for_complete(cluster: Lab) -> None:
    script = "CREATE TABLE t (i INT PRIMARY KEY) ENGINE=NDB; INSERT INTO t VALUES (1), (1);"
    query(cluster, "n1", "CREATE DATABASE partial")
    try:
        # NDB does not know the offending key of a batched insert, so the server may report 1022 instead of 1062.
        with pytest.raises(Failed, match=r"ERROR (1022|1062) "):
            load(cluster, "n1", {"partial": script})
        with pytest.raises(Failed, match="DROP DATABASE partial"):
            has_tables(cluster, "n1", "partial")
    finally:
        query(cluster, "n1", "DROP DATABASE partial")


@pytest.mark.timeout(1800)
@pytest.mark.parametrize("name", ["kill-ndb-data", "kill-ndb-sql"])
def test_nothing_acknowledged_is_lost(cluster: Lab, tmp_path: Path, name: str) -> None:
    outcome = runner.run(scenarios.find(name), cluster, tmp_path / name, seed=1)
    assert_valid(outcome)


@pytest.mark.timeout(1800)
@pytest.mark.parametrize("name", ["hang-ndb-data", "hang-ndb-sql"])
def test_a_silent_node_costs_clients_less_than_ten_seconds(cluster: Lab, tmp_path: Path, name: str) -> None:
    scenario = scenarios.find(name)
    scenario = replace(
        scenario, fault=replace(scenario.fault, which=NodesAt(Role.WRITER)), workloads=("sql-proxy",), recovery=400
    )
    outcome = runner.run(failover(scenario, limit=10, clients=()), cluster, tmp_path / name, seed=1)
    assert_valid(outcome)


def deploy_while_writing(lab: Lab, topology: Topology) -> None:
    """Deploy *topology*, and require that two SQL nodes keep answering, and that writes never pause for ten seconds."""
    session = Session(Cluster(topology, lab.remote, lab.name), lab.folder / SITE, Progress())
    write = f"BEGIN; {durable.COMMIT[NdbCommits.REPLICATED]}; SELECT 1"
    with session.locked(), ThreadPoolExecutor() as pool:
        plan = plan_deployment(compare(session))
        assert not plan.interrupts_clients
        run = pool.submit(execute, session, plan.steps)
        last_write = time.monotonic()
        while not run.done():
            answering = [node for node in lab.nodes if query(lab, node, "SELECT 1", check=False)]
            assert len(answering) >= 2
            if any(query(lab, node, write, check=False) for node in answering):
                last_write = time.monotonic()
            assert time.monotonic() - last_write < 10
            time.sleep(1)
        run.result()


@pytest.mark.timeout(3600)
def test_after_a_switch_to_durable_commits_a_power_loss_costs_nothing(cluster: Lab, tmp_path: Path) -> None:
    text = layout.topology_text(TOPOLOGY, SUBNET).replace("ndb-commits: replicated", "ndb-commits: durable")
    switched = Lab(NAME, parse_topology(text), cluster.client)
    try:
        deploy_while_writing(switched, bringup.deployed_topology(switched))
        assert_valid(runner.run(scenarios.find("power-loss-on-all"), switched, tmp_path / "run", seed=1))
    finally:
        health.wait_serving(cluster, 400)
        deploy_while_writing(cluster, bringup.deployed_topology(cluster))


@pytest.mark.timeout(2400)
def test_deploy_changes_parameters_on_one_node_at_a_time(cluster: Lab) -> None:
    """The new values stay, because they affect no other test, and going back would take as long again."""
    added = {"ndb-sql": (("log", "/var/log/mysql/moved.log"),), "ndb-mgmd": (("arbitration_timeout", "3100ms"),)}
    topology = bringup.deployed_topology(cluster)
    services = (replace(old, parameters=old.parameters + added.get(old.name, ())) for old in topology.services)
    deploy_while_writing(cluster, replace(topology, services=tuple(services)))
    assert {query(cluster, node, "SELECT @@log_error") for node in cluster.nodes} == {"/var/log/mysql/moved.log\n"}
    in_use = (
        "SELECT config_value FROM ndbinfo.config_values JOIN ndbinfo.config_params ON param_number = config_param "
        "WHERE param_name = 'ArbitrationTimeout'"
    )
    assert query(cluster, "n1", in_use).split() == ["3100"] * 3
    assert "quorate-deploy" not in cluster.cib()


def test_damaged_data_node_rejoins(cluster: Lab) -> None:
    """One case under Pacemaker. test_ndb_safety.py damages each file in each way."""
    (fault,) = (each for each in DAMAGED_FILES if each.name == "zero-ndb-data-system-file")
    assert_rejoins(cluster, fault, 300)


def test_slow_node_restart_blocks_no_other_recovery(cluster: Lab) -> None:
    """Copy a table to an empty data node over a throttled link, and kill Keystone meanwhile."""
    numbers = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 999)"
    rows = f"{numbers} SELECT i, REPEAT('x', 8000) FROM n"
    table = "CREATE DATABASE slow; CREATE TABLE slow.t (i INT PRIMARY KEY, v VARBINARY(8000)) ENGINE=ndbcluster"
    query(cluster, "n1", f"{table}; INSERT INTO slow.t {rows}")
    rule = "INPUT -p tcp -m multiport --ports 2202 -m length --length 2000: -m limit --limit 8/s -j ACCEPT"
    drop = "INPUT -p tcp -m multiport --ports 2202 -m length --length 2000: -j DROP"
    cause = f"iptables -I {drop}; iptables -I {rule}; pkill -KILL ndbmtd; rm -r {config.DATA_DIR}/ndb_13_fs"
    slow = ScriptedIncident(
        name="slow",
        description="",
        service="ndb-data",
        position=3,
        cause=cause,
        correction=f"iptables -D {drop}; iptables -D {rule}",
    )
    with slow.inject(cluster, random.Random(0)):
        wait_for_exit_reason(cluster, "has not finished starting")
        joiner = cluster.exec("n3", ["cat", "/run/quorate/ndb-data.pid"]).out
        began = time.monotonic()
        cluster.exec("n1", ["pkill", "-KILL", "-u", "keystone"])
        keystone, address = service("keystone"), cluster.address("n1")
        wait_until("Keystone answers", lambda: not keystone.connection_problem(address, ca_file=cluster.ca_file), 40)
        print(f"Keystone recovered after {time.monotonic() - began:.0f} s")
        assert ndb.health_problems(cluster)
    health.wait_serving(cluster, 400)
    assert cluster.exec("n3", ["cat", "/run/quorate/ndb-data.pid"]).out == joiner
    query(cluster, "n1", "DROP DATABASE slow")
    cluster.cleanup()


@pytest.mark.timeout(900)
def test_keystone_responds_within_a_second_of_an_sql_node_crash(cluster: Lab) -> None:
    assert downtime.measure_keystone(cluster, "ndb-sql") <= 1


@pytest.mark.stage("ndb-data")
@pytest.mark.timeout(900)
def test_total_outage_loses_replicated_commits_but_no_durable_commits(cluster: Lab) -> None:
    """Both plugins write during the same outage. The replicated commits prove that it can lose data."""
    with commits.writing(cluster) as writers:
        # With a checkpoint every second, a durable commit takes about 3 s.
        wait_until("each writer has committed", lambda: all(len(item.acknowledged) > 7 for item in writers), 90)
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda node: cluster.exec(node, ["pkill", "-KILL", "ndbmtd"], check=False), cluster.nodes))
    health.wait_serving(cluster, 400)
    stored = set(query(cluster, cluster.nodes[0], f"SELECT id FROM {commits.DATABASE}.written").split())
    lost = {}
    for plugin in commits.PLUGINS:
        latencies = {
            row: seconds for item in writers if item.plugin == plugin for row, seconds in item.acknowledged.items()
        }
        lost[plugin] = len(latencies.keys() - stored)
        print(
            f"{plugin}: {lost[plugin]} of {len(latencies)} lost, "
            f"median latency {statistics.median(latencies.values()) * 1000:.1f} ms"
        )
        assert len(latencies) > 20
    assert lost["quorate_ndb_replicated"] > 0
    assert lost["quorate_ndb_durable"] == 0
    # The error is 1180, 1296 or 1297, depending on which statement of the procedure the outage interrupts.
    interrupted = [item for item in writers if item.error]
    assert any(item.plugin == "quorate_ndb_durable" for item in interrupted)
    # oslo.db repeats a transaction after these errors, so they must never be reported for a row that is stored.
    assert [item.error for item in interrupted if item.error in ROLLED_BACK and item.last_row in stored] == []


@pytest.mark.stage("ndb-data")
@pytest.mark.timeout(900)
def test_a_commit_whose_receipt_is_gone_is_not_acknowledged(cluster: Lab) -> None:
    """Simulate an outage shorter than the commit's timeout: checkpoints advance, but the transaction is lost."""
    with commits.writing(cluster, plugins=("quorate_ndb_durable",)) as writers:
        deadline = time.monotonic() + 60
        while not all(item.error for item in writers) and time.monotonic() < deadline:
            query(cluster, cluster.nodes[0], "DELETE FROM quorate.receipts", check=False)
    assert {item.error for item in writers} == {durable.UNKNOWN}


def test_only_old_receipts_expire(cluster: Lab) -> None:
    rows = "('age 0', 3), ('age 6', UNIX_TIMESTAMP() - 6 * 86400), ('age 8', UNIX_TIMESTAMP() - 8 * 86400)"
    ours = "FROM quorate.receipts WHERE id LIKE 'age %'"
    ages = f"SELECT ROUND((UNIX_TIMESTAMP() - CAST(looks AS SIGNED)) / 86400) {ours} ORDER BY id"
    schedule = "ALTER EVENT quorate.expire_receipts ON SCHEDULE EVERY 1"
    query(cluster, "n1", f"INSERT INTO quorate.receipts VALUES {rows}; {schedule} SECOND")
    try:
        wait_until("the event has run", lambda: query(cluster, "n1", ages).split() == ["0", "6"], 30)
    finally:
        query(cluster, "n1", f"{schedule} HOUR; DELETE {ours}")


@pytest.mark.stage("ndb-data")
def test_a_lock_wait_timeout_after_the_commit_does_not_reach_the_client(cluster: Lab) -> None:
    """oslo.db would repeat the committed transaction after error 1205. NDB gives up on a lock after 1.2 s."""
    receipt = "'a locked receipt'"
    query(cluster, "n1", f"INSERT INTO quorate.receipts VALUES ({receipt}, 0)")
    lock = f"BEGIN; SELECT * FROM quorate.receipts WHERE id = {receipt} FOR UPDATE; DO SLEEP(8)"
    waiting = "SELECT 1 FROM information_schema.processlist WHERE info = 'DO SLEEP(8)'"
    with ThreadPoolExecutor() as pool:
        pool.submit(query, cluster, "n2", lock)
        wait_until("the receipt is locked", lambda: bool(query(cluster, "n2", waiting)), 10)
        resume = f"SET @quorate_receipt = {receipt}; {durable.RESUME[NdbCommits.DURABLE]}"
        assert query(cluster, "n1", f"{resume}; SELECT COUNT(*) FROM quorate.receipts WHERE id = {receipt}") == "0\n"
    with pytest.raises(Failed, match="ERROR 1213"):
        query(cluster, "n1", resume)


@pytest.mark.stage("ndb-data")
def test_a_replicated_commit_is_resumed_only_with_its_own_receipt(cluster: Lab) -> None:
    node, other, _ = cluster.nodes
    commit, resume = durable.COMMIT[NdbCommits.REPLICATED], durable.RESUME[NdbCommits.REPLICATED]
    own_row = "FROM quorate.last_receipts WHERE node_id = @@ndb_nodeid AND slot = @quorate_slot"
    interrupted = f"SET @quorate_slot = 5000; {commit}; SELECT receipt INTO @quorate_receipt {own_row}"
    lock = "BEGIN; SELECT 1 FROM quorate.last_receipts WHERE slot = 5000 FOR UPDATE; DO SLEEP(8)"
    is_sleeping = "SELECT 1 FROM information_schema.processlist WHERE info LIKE 'DO SLEEP(%'"
    with ThreadPoolExecutor() as pool:
        resumed = pool.submit(query, cluster, node, f"{interrupted}; DO SLEEP(5); {resume}; SELECT 'committed'")
        wait_until("the first session has committed", lambda: bool(query(cluster, node, is_sleeping)), 10)
        # Another session must not overwrite the receipt, and a lock wait timeout must not reach the client.
        assert query(cluster, node, f"SET @quorate_slot = 5000; {commit}; SELECT @quorate_slot") == "5001\n"
        query(cluster, other, lock)
        assert resumed.result() == "committed\n"
    with pytest.raises(Failed, match="ERROR 1213"):
        query(cluster, node, f"{commit}; SET @quorate_receipt = RANDOM_BYTES(16); {resume}")
    for no_longer_known in (commit, f"{interrupted}; DO RELEASE_ALL_LOCKS()"):
        with pytest.raises(Failed, match=f"ERROR {durable.UNKNOWN}"):
            query(cluster, node, f"{no_longer_known}; {resume}")


@pytest.mark.stage("ndb-data")
@pytest.mark.timeout(1800)
def test_transactions_that_a_data_node_restart_aborts_are_applied_exactly_once(cluster: Lab) -> None:
    """The clients without the plugin prove that the restarts abort transactions."""
    password = make_database(cluster, commits.DATABASE, commits.COUNTERS)
    url = f"mysql+pymysql://{commits.DATABASE}:{password}@{cluster.address('n1')}/{commits.DATABASE}"
    script = f"URL, STOP_FILE = {url!r}, {commits.STOP_FILE!r}\n{commits.COUNT_WITH_OSLO_DB}"
    cluster.exec("n1", ["rm", "-f", commits.STOP_FILE])
    with ThreadPoolExecutor() as pool:
        clients = pool.submit(cluster.exec, "n1", ["python3", "-"], stdin=script, timeout=1000)
        try:
            # The first of these data nodes coordinates most transactions of the SQL node on n1.
            for node in ("n1", "n2"):
                time.sleep(5)
                cluster.exec(node, ["pkill", "-KILL", "ndbmtd"])
                wait_until("the data node is missed", lambda: bool(ndb.health_problems(cluster)), 30)
                health.wait_serving(cluster, 400)
        finally:
            cluster.exec("n1", ["touch", commits.STOP_FILE])
    results = json.loads(clients.result().out)
    print(results)
    without_plugin = [*results.pop("read none"), *results.pop("count none")]
    assert any("1297" in outcome for outcome in without_plugin)
    assert {name: list(outcomes) for name, outcomes in results.items()} == {name: ["done"] for name in results}
    stored = query(cluster, "n1", f"SELECT SUM(n) FROM {commits.DATABASE}.counters WHERE id >= 15")
    assert int(stored) == 3 * sum(results[f"count {kind}"]["done"] for kind in NdbCommits)
    cluster.cleanup()


@pytest.mark.timeout(900)
@pytest.mark.parametrize("name", ["keystone", "nova"])
def test_the_services_commit_with_a_receipt(cluster: Lab, name: str) -> None:
    """With the service's own oslo.db configuration, a write calls the stored procedure and a read does not."""
    output = cluster.exec(
        cluster.nodes[0], ["python3", "-", name], stdin=commits.COUNT_PROCEDURE_CALLS, user=name, timeout=60
    )
    assert output.out.split() == ["0", "1", "1"]


@pytest.mark.timeout(1800)
@pytest.mark.parametrize("name", AGENTS)
def test_ocf_tester_passes(cluster: Lab, name: str) -> None:
    """This is slow: a data node takes more than a minute to start, and is started several times."""
    # By default, a start returns during the node restart. ocf-tester does not accept the degraded monitor that follows.
    params = {"transfer_wait": "240s"} if name == "ndb-data" else {}
    with maintenance_mode(cluster):
        assert_monitor_detects_sigstop(cluster, name)
        assert_ocf_tester_passes(cluster, name, 1200, params)


@pytest.mark.timeout(900)
def test_ocf_tester_passes_without_pacemaker(ndb_image: str) -> None:
    """Run one NDB node of each type on a single host, in dependency order."""
    with open_sandbox(engine.connect(), ndb_image) as sandbox:
        for name in AGENTS:
            sandbox.assert_ocf_tester_passes(name)
            if name != AGENTS[-1]:
                started = sandbox.agent(name, "start", timeout=300)
                assert started.rc == 0, started.output


@pytest.mark.timeout(900)
def test_only_system_root_can_log_in_as_database_root(cluster: Lab) -> None:
    node = cluster.nodes[0]
    command = ["mariadb", "--user=root", "--batch", "--skip-column-names", "--execute", "SELECT 1"]
    assert cluster.exec(node, command).out.split() == ["1"]
    refused = cluster.exec(node, ["runuser", "-u", "nobody", "--", *command], check=False)
    assert refused.rc != 0
    assert "Access denied" in refused.err


@pytest.mark.timeout(900)
def test_sql_clients_can_verify_server_certificates(cluster: Lab) -> None:
    password = prepare_database(cluster)
    tls = ssl.create_default_context(cafile=cluster.ca_file)
    for node in cluster.nodes:
        with pymysql.connect(host=cluster.address(node), user=DATABASE, password=password, ssl=tls) as connection:
            cursor = connection.cursor()
            cursor.execute("SHOW STATUS LIKE 'Ssl_cipher'")
            ((_, cipher),) = cursor.fetchall()
            assert cipher


@pytest.mark.timeout(900)
def test_nova_works_without_savepoint_support(cluster: Lab) -> None:
    """Run each Nova code path with a savepoint twice, so that its duplicate-key handling runs too."""
    node = cluster.nodes[0]
    output = cluster.exec(
        node,
        ["python3", "-"],
        stdin=Path(commits.__file__).with_name("nova_savepoints.py").read_text(),
        user="nova",
        timeout=120,
    )
    assert output.out.split() == ["specs", "group", "cache", "tag"]


@pytest.fixture(scope="module")
def innodb_server(ndb_lab: Lab) -> Iterator[migrations.InnodbServer]:
    with migrations.innodb_server(ndb_lab.container(ndb_lab.nodes[0]).attrs["Image"]) as server:
        yield server


def assert_schema_matches(lab: Lab, database: str, conversion: Conversion) -> None:
    """Assert that the tables in *database* have the columns and keys of *conversion*."""
    loaded = inspect(Connection(lambda statements: query(lab, lab.nodes[0], statements), database))
    assert len(loaded.tables) > 10
    assert {table.name: schemas.table_signature(table) for table in loaded.tables} == {
        table.name: schemas.table_signature(table) for table in conversion.after.tables
    }


@pytest.mark.timeout(900)
@pytest.mark.parametrize("database", DATABASES)
def test_live_schemas_match_the_migrations(cluster: Lab, innodb_server: migrations.InnodbServer, database: str) -> None:
    assert_schema_matches(cluster, database, schemas.conversion(innodb_server.dump(database)))


@pytest.mark.timeout(1800)
@pytest.mark.parametrize("database", sorted(migrations.DATABASES.keys() - set(DATABASES)))
def test_the_tables_of_other_services_load(cluster: Lab, innodb_server: migrations.InnodbServer, database: str) -> None:
    conversion = schemas.conversion(innodb_server.dump(database))
    assert conversion.refusals == ()
    node = cluster.nodes[0]
    cluster.exec(node, ["mariadb", "--execute", f"CREATE DATABASE {database} CHARACTER SET utf8"])
    try:
        load(cluster, node, {database: loadable(conversion.after, schemas.server().connection)})
        assert_schema_matches(cluster, database, conversion)
    finally:
        cluster.exec(node, ["mariadb", "--execute", f"DROP DATABASE {database}"], timeout=600)


@pytest.mark.timeout(1800)
def test_live_tables_are_altered_from_innodb_to_ndb(cluster: Lab, innodb_server: migrations.InnodbServer) -> None:
    dump = innodb_server.dump("keystone")
    conversion = schemas.conversion(dump, small=True)
    first, second, *_ = cluster.nodes
    query(cluster, first, "CREATE DATABASE altered CHARACTER SET utf8")
    try:
        row = "INSERT INTO region (id, description) VALUES ('kept', '');"
        for statements in (dump, row, alters(conversion)):
            cluster.exec(first, ["mariadb", "altered"], stdin=statements, timeout=900)
        assert_schema_matches(cluster, "altered", conversion)
        assert query(cluster, second, "SELECT id FROM altered.region").split() == ["kept"]
    finally:
        cluster.exec(first, ["mariadb", "--execute", "DROP DATABASE altered"], timeout=600)


def query(lab: Lab, node: str, statement: str, *, check: bool = True) -> str:
    return lab.exec(node, ["mariadb", "--batch", "--skip-column-names", "--execute", statement], check=check).out


@pytest.mark.timeout(3600)
def test_backup_taken_with_a_data_node_down_restores_all_rows(cluster: Lab, tmp_path: Path) -> None:
    """The running data nodes also back up the share of the one that is down."""
    lab = cluster
    (first, *_, absent) = cluster.nodes
    query(lab, first, "CREATE DATABASE saved; CREATE TABLE saved.t (id INT PRIMARY KEY, words TEXT) ENGINE=NDB")
    query(lab, first, f"INSERT INTO saved.t VALUES {', '.join(f'({number}, repeat(7, 900))' for number in range(50))}")
    with operating(lab, tmp_path / "workstation") as operator:
        # Pacemaker would restart a killed data node, and a backup is refused while one starts.
        lab.exec(first, ["crm_resource", "--ban", "--resource", "ndb-data-clone", "--node", absent])
        try:
            lab.settle(180)
            operator.run("backup", ARCHIVE)
        finally:
            lab.exec(first, ["crm_resource", "--clear", "--resource", "ndb-data-clone"], timeout=60)
        with tarfile.open(operator.directory / ARCHIVE) as archive:
            parts = [name for name in archive.getnames() if Path(name).match("ndb-*.tar.gz")]
        assert len(parts) == len(lab.nodes) - 1
        health.wait_serving(lab, 600)
        query(lab, first, "DROP DATABASE saved")
        operator.run("restore", ARCHIVE, *CONSENT)
    health.wait_serving(lab, 600)
    for node in lab.nodes:
        assert query(lab, node, "SELECT COUNT(*), SUM(LENGTH(words)) FROM saved.t").split() == ["50", "45000"]
    query(lab, first, "DROP DATABASE saved")
    remove_kept_data(lab)


def wait_for_peers(lab: Lab, node: str) -> None:
    """Wait until the other data nodes have started. Before that, the rebuild of *node* is refused."""
    query_states = ["attrd_updater", "--query", "--all", "--name", "quorate-ndb-data"]
    running = [f'host="{each}" value="run:' for each in lab.nodes if each != node]
    wait_until(
        "the other data nodes have started",
        lambda: all(each in lab.exec(node, query_states, check=False).out for each in running),
        400,
    )


def rebuild_if_advised(lab: Lab, node: str) -> None:
    """Wait until the lab serves, or until an exit reason names the rebuild command for *node*, and then run that."""
    lab.wait_for(lambda: () if advised_rebuild(lab, "ndb-data", node) else health.health_problems(lab), 600)
    if command := advised_rebuild(lab, "ndb-data", node):
        wait_for_peers(lab, node)
        lab.exec(node, [*command, "--no-copy", "--yes"], timeout=630)


@pytest.mark.timeout(1800)
def test_total_outage_with_an_absent_node_needs_confirmation(cluster: Lab) -> None:
    """Its data may be newer, so the others wait for it until the operator confirms, and then keep it out."""
    lab = cluster
    (*others, absent) = cluster.nodes
    query(lab, absent, "CREATE DATABASE kept; CREATE TABLE kept.rows_written (id INT PRIMARY KEY) ENGINE=NDB")
    lab.exec(absent, ["crm_attribute", "--name", "stonith-action", "--update", "off"])
    rebuilt = False
    try:
        query(lab, absent, "INSERT INTO kept.rows_written VALUES (1), (2), (3)")
        # A commit is on disk with the next global checkpoint.
        time.sleep(5)
        for node in others:
            lab.exec(absent, ["crm_resource", "--ban", "--resource", "ndb-data-clone", "--node", node])
            lab.settle(180)
        query(lab, absent, "INSERT INTO kept.rows_written VALUES (99)")
        time.sleep(5)
        lab.power.off(absent)
        lab.exec(others[0], ["crm_resource", "--clear", "--resource", "ndb-data-clone"], timeout=60)
        wait_for_exit_reason(lab, f"{absent} may have newer data. Run: quorate-recover ndb-data")
        assert f"MAY BE LOST: every transaction committed on {absent}" in recover(lab, "ndb-data")
        insert = "REPLACE INTO kept.rows_written VALUES (4); SELECT 1"
        wait_until("the others accept writes", lambda: query(lab, others[0], insert, check=False))
        lab.power.on(absent)
        wait_for_exit_reason(lab, "Data diverged from the cluster")
        # Clients can write as soon as one data node has started. The other may still be copying from it.
        wait_for_peers(lab, absent)
        lab.exec(absent, ["quorate-recover", "ndb-data", "--rebuild", absent, "--yes"], timeout=630)
        rebuilt = True
        lab.exec(absent, ["sh", "-c", f"rm -r {config.DATA_DIR}/*.set-aside-*"])
    finally:
        lab.power.on(absent)
        lab.wait_online(120)
        lab.exec(others[0], ["crm_attribute", "--name", "stonith-action", "--delete"])
        # A failure above can leave the bans, or a diverged node that only the operator can rebuild.
        lab.exec(others[0], ["crm_resource", "--clear", "--resource", "ndb-data-clone"])
        if not rebuilt:
            rebuild_if_advised(lab, absent)
        health.wait_serving(lab, 600)
    for node in lab.nodes:
        assert query(lab, node, "SELECT id FROM kept.rows_written ORDER BY id").split() == ["1", "2", "3", "4"]
    query(lab, absent, "DROP DATABASE kept")


def transporter_counts(lab: Lab, node: str) -> tuple[int, int]:
    """Return the number of (connected, encrypted) transporters of the data nodes."""
    statement = (
        "SELECT COUNT(*), COALESCE(SUM(encrypted), 0) FROM ndbinfo.transporter_details WHERE status = 'CONNECTED'"
    )
    total, encrypted = query(lab, node, statement).split()
    return int(total), int(encrypted)


def await_transporters(lab: Lab, total: int, encrypted: int) -> None:
    """Wait until there are these transporter counts and the lab is healthy."""
    deadline = time.monotonic() + 900
    while health.health_problems(lab) or transporter_counts(lab, lab.nodes[0]) != (total, encrypted):
        assert time.monotonic() < deadline, (
            f"{transporter_counts(lab, lab.nodes[0])} instead of {total, encrypted}: {health.health_problems(lab)}"
        )
        time.sleep(2)


@pytest.mark.timeout(3000)
def test_only_nodes_with_a_certificate_are_admitted(cluster: Lab) -> None:
    lab = cluster
    first = lab.nodes[0]
    total = transporter_counts(lab, first)[0]
    await_transporters(lab, total, total)

    show_command = [f"{PROGRAMS}/ndb_mgm", f"--ndb-connectstring={lab.address(first)}:1186", "--execute=SHOW"]
    assert "id=11" not in lab.exec(first, show_command, check=False).out
    assert "id=11" in lab.exec(first, [*show_command, "--ndb-tls-search-path=/etc/mysql/ndb-tls"]).out
    lab.exec(first, ["pkill", "-KILL", "ndbmtd"])
    # Give Pacemaker time to notice the failure. Until then it reports the lab as healthy.
    time.sleep(5)
    await_transporters(lab, total, total)


@pytest.mark.timeout(5400)
def test_the_commit_latency_benchmark_measures_each_database(cluster: Lab) -> None:
    results = commit_latency.measure(cluster, commits=2, progress=Progress())
    assert len(commit_latency.table(results).rows) == 3
