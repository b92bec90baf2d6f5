"""The test write of Galera and of NDB's SQL nodes, and each one's evidence that it was replicated."""

from __future__ import annotations

import sys

import pytest

from quorate.agents.galera.agent import Galera
from quorate.agents.ndb.sql import NdbSql
from quorate.agents.sentinel.decide.reports import NOT_READY, READY, UNKNOWN, ReadinessVerdict
from quorate.agents.sentinel.observe.readiness_checks import assess
from quorate.lib.ocf.daemon import Daemon
from quorate.lib.ocf.params import Params
from quorate.lib.ocf.readiness import ACTION, Unverified
from quorate.lib.probes import mysql
from quorate.lib.rc import DEGRADED, ERR_GENERIC, NOT_RUNNING, SUCCESS
from quorate.lib.system.disk import DiskProblem
from tests.support.calling import context, run_action
from tests.support.fake_host import FakeCluster
from tests.support.fake_sql import READINESS_FILE, Answer, FakeSqlServer
from tests.support.galera_node import PEERS, U, started
from tests.support.ndb_site import Site, set_ready_data_nodes


class Database:
    """A running server. The check's account gets the answer *login* to its login, and *write* to its write."""

    def __init__(self, kind: type[Daemon]) -> None:
        self.kind = kind
        if kind is Galera:
            self.host = started(FakeCluster(("n1", "n2", "n3"))).host
        else:
            site = Site()
            self.host = site.hosts["n1"]
            self.host.on_spawn = lambda process: set_ready_data_nodes(self.host, "3")
            assert site.act(NdbSql, "start") == (SUCCESS, "")
        self.login: Answer = []
        self.write: Answer = []
        self.replicates = True
        self.replicated = 0
        self.status = {
            "wsrep_cluster_state_uuid": U,
            "wsrep_cluster_status": "Primary",
            "wsrep_cluster_size": "3",
            "wsrep_local_state": "4",
            "wsrep_local_state_comment": "Synced",
            "wsrep_ready": "ON",
        }
        self.data_nodes = "3"
        self.reports: dict[str, Answer] = {}
        self.server = FakeSqlServer(self.host, self.answer)
        self.agent = self.create(ACTION)

    def create(self, action: str) -> Daemon:
        return self.kind(context(self.host, action, instance=self.kind.name), Params(self.kind.parameters, PEERS))

    def answer(self, user: str, statement: str) -> Answer:
        if not statement:
            return [] if user == "root" else self.login
        if statement.startswith("INSERT"):
            self.replicated += self.replicates
            return self.write
        for keyword, report in self.reports.items():
            if keyword in statement:
                return report
        if "wsrep_cluster_status" in statement:
            return [*self.status.items(), ("wsrep_replicated", str(self.replicated))]
        if "ready_data_nodes" in statement:
            return [("", self.data_nodes)]
        if "'wsrep_on'" in statement:
            return [("wsrep_on", "OFF")]
        return [("", str(self.replicated))] if statement.startswith("SHOW") else []

    def monitor(self, depth: int = 10) -> tuple[int, str]:
        return run_action(self.kind, self.host, "monitor", PEERS, instance=self.kind.name, depth=depth, node="n1")


@pytest.fixture(params=[Galera, NdbSql], ids=lambda kind: kind.name)
def database(request: pytest.FixtureRequest) -> Database:
    return Database(request.param)


@pytest.fixture
def galera() -> Database:
    return Database(Galera)


def test_unprivileged_account_writes_its_nodes_row_with_limited_waits(database: Database) -> None:
    assert assess(database.agent).state == READY
    limits, write, _ = (statement for user, statement in database.server.ran if user == "checker")
    assert " lock_wait_timeout = 1," in limits
    assert write.startswith(f"INSERT INTO quorate_readiness.writes (node, checks) VALUES (X'{b'n1'.hex()}', 1)")
    assert database.monitor(0) == (SUCCESS, "")
    assert len(database.server.writes()) == 1
    assert database.monitor(10) == (SUCCESS, "")
    assert len(database.server.writes()) == 2


def test_write_that_is_not_replicated_is_not_enough(database: Database) -> None:
    database.replicates = False
    verdict = assess(database.agent)
    assert verdict.state == NOT_READY
    assert not verdict.is_broken


@pytest.mark.parametrize(
    ("step", "answer", "reason"),
    [
        ("write", 1290, "refuses writes: error 1290"),
        ("write", 1205, "waiting for a lock, and no blocking session was found"),
        ("write", None, "within"),
        ("login", 1040, "error 1040"),
    ],
    ids=["read_only", "read lock", "timeout", "max_connections"],
)
def test_failed_write_is_not_ready_but_restarts_nothing(
    database: Database, step: str, answer: Answer, reason: str
) -> None:
    setattr(database, step, answer)
    verdict = assess(database.agent)
    assert verdict.state == NOT_READY
    assert not verdict.is_broken
    assert reason in verdict.reason
    assert database.monitor(0)[0] == SUCCESS
    assert database.monitor(10)[0] == DEGRADED


@pytest.mark.parametrize("missing", ["file", "private file", "account", "table", "privilege"])
def test_cluster_without_the_account_works_but_is_unverified(database: Database, missing: str) -> None:
    if missing == "file":
        database.host.files.remove(READINESS_FILE)
    elif missing == "private file":
        database.host.files.modes[READINESS_FILE] = 0o646
    database.login = 1045 if missing == "account" else []
    database.write = {"table": 1146, "privilege": 1142}.get(missing, [])
    assert assess(database.agent).state == UNKNOWN
    assert database.monitor() == (SUCCESS, "")
    with pytest.raises(Unverified, match=r"accounts\.sql"):
        database.create("monitor").inspect()


def test_broken_pymysql_fails_no_start_monitor_or_stop(database: Database, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "pymysql", None)
    for module in ("lib.probes.mysql_client", "agents.common.sql_readiness", "agents.galera.readiness"):
        monkeypatch.delitem(sys.modules, f"quorate.{module}", raising=False)
    monkeypatch.delattr("quorate.lib.probes.mysql_client")
    assert database.monitor(0) == (SUCCESS, "")
    rc, reason = database.monitor(10)
    assert rc == DEGRADED
    assert "python3-pymysql" in reason
    assert assess(database.agent).state == UNKNOWN
    for action, expected in (("stop", SUCCESS), ("monitor", NOT_RUNNING)):
        rc, _ = run_action(database.kind, database.host, action, PEERS, instance=database.kind.name, node="n1")
        assert rc == expected, action
    assert Database(database.kind).monitor(0) == (SUCCESS, "")


def test_readiness_check_does_not_use_the_depth_0_probe(database: Database, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(mysql, "query")
    assert assess(database.agent).state == READY


def test_nothing_is_written_while_unmanaged(database: Database) -> None:
    database.host.attributes.unmanaged = "the cluster is in maintenance mode"
    assert database.monitor() == (SUCCESS, "")
    assert database.server.writes() == []


def test_server_outside_its_cluster_is_not_written_to(database: Database) -> None:
    database.status["wsrep_cluster_status"] = "non-Primary"
    database.data_nodes = "0"
    assert assess(database.agent).state == NOT_READY
    assert database.server.writes() == []


def test_galera_server_with_replication_off_is_not_written_to(galera: Database) -> None:
    """The write would make it diverge."""
    del galera.status["wsrep_local_state_comment"]
    verdict = assess(galera.agent)
    assert verdict.state == NOT_READY
    assert "wsrep_on=OFF" in verdict.reason
    assert galera.server.writes() == []


def test_galera_stays_diverged_if_only_the_readiness_check_saw_replication_off(galera: Database) -> None:
    del galera.status["wsrep_local_state_comment"]
    assess(galera.agent)
    galera.status["wsrep_local_state_comment"] = "Synced"
    rc, reason = galera.monitor(0)
    assert rc == ERR_GENERIC
    assert "wsrep_on=OFF" in reason


def test_galera_blames_its_disk_only_after_a_timeout(galera: Database, disk_problems: list[DiskProblem]) -> None:
    disk_problems.append(DiskProblem("hung"))
    assert assess(galera.agent).state == READY
    galera.write = None
    assert assess(galera.agent) == ReadinessVerdict(NOT_READY, "hung")
    galera.server.answer = lambda user, statement: None
    assert assess(galera.agent) == ReadinessVerdict(NOT_READY, "hung")
    disk_problems.clear()
    assert "did not answer" in assess(galera.agent).reason


def test_galera_gauges_keep_their_values_during_a_check(galera: Database) -> None:
    """Regression: a scrape during a check saw a non-primary cluster of size 0."""
    assert galera.create("monitor").inspect() == "Synced, Primary of 3"
    assess(galera.agent)
    seen = []

    def answer(user: str, statement: str) -> Answer:
        seen.append(dict(galera.agent.gauges))
        return galera.answer(user, statement)

    galera.server.answer = answer
    galera.status["wsrep_cluster_status"] = "non-Primary"
    assess(galera.agent)
    assert seen[-1] == {"galera_primary": 1, "galera_cluster_size": 3, "galera_local_state": 4}
    assert set(galera.agent.gauges.values()) == {0}


@pytest.mark.parametrize("code", [1045, 1226, 1820, 1969, 4151])
@pytest.mark.parametrize("account", ["checker", "root"])
def test_unusable_account_is_named_and_restarts_nothing(database: Database, account: str, code: int) -> None:
    database.server.answer = lambda user, statement: code if user == account else database.answer(user, statement)
    verdict = assess(database.agent)
    assert verdict.state == UNKNOWN
    assert f"{account}@localhost" in verdict.reason
    assert database.monitor()[0] in (SUCCESS, DEGRADED)


def test_piled_up_test_writes_are_not_a_broken_account(database: Database) -> None:
    database.login = 1226
    database.server.error_text = b"User 'checker' has exceeded the 'max_user_connections' resource (current value: 8)"
    assert assess(database.agent).state == NOT_READY


def test_lock_on_another_table_explains_only_the_clients_waits(database: Database) -> None:
    waiter = ("2", "nova", "5", "Waiting for table metadata lock", "DELETE FROM b", "a")
    database.reports = {
        "metadata_lock": [("1", "SHARED_READ_ONLY", "a", "b"), ("malformed", "", "", "")],
        "processlist": [("1", "backup", "41", "", "", ""), waiter],
    }
    assert "wait for session 1 on n1" in database.agent.blocker()
    database.write = 1205
    assert "no blocking session" in assess(database.agent).reason
    database.reports["metadata_lock"] = [("1", "BACKUP_FTWRL2", "", "")]
    assert "wait for session 1 on n1" in assess(database.agent).reason


def test_member_that_causes_flow_control_names_itself(galera: Database) -> None:
    galera.write = None
    galera.reports = {"flow_control": [("wsrep_flow_control_requested", "true")]}
    assert assess(galera.agent).reason == "Flow control from n1 pauses all members"
