"""The doctor's check of MariaDB's option files and running settings."""

from __future__ import annotations

import pytest

from quorate.admin.node.doctor import galera
from quorate.admin.node.doctor.model import Severity
from quorate.lib.system.host import Result
from tests.support.doctor_node import GALERA, FakeNode, examine, summary
from tests.support.fake_sql import Answer, FakeSqlServer

SERVER = "/usr/sbin/mariadbd"
SOCKET = "/run/mysqld/mysqld.sock"
PROVIDER = "/usr/lib/galera/libgalera_smm.so"
CORRECT = (
    f"--wsrep_on=ON --wsrep_provider={PROVIDER} --wsrep_cluster_address=gcomm://n1,n2,n3 --binlog_format=row "
    "--innodb_autoinc_lock_mode=2 --wsrep_ignore_apply_errors=0"
)
HELP = Result(0, "Usage: /usr/sbin/mariadbd [OPTIONS]\n", "")
LOGGED = "2026-01-05 10:00:00 0 [ERROR]"


def node_with(options: str = "", *, name: str = "n1", usage: Result = HELP, defaults: Result | None = None) -> FakeNode:
    """Return a node whose option files are correct, except for *options* at their end."""
    node = FakeNode(GALERA, name=name)
    node.install(SERVER, PROVIDER, "rsync", "wsrep_sst_rsync", "wsrep_sst_mariabackup")
    printed = Result(0, f"{SERVER} would have been started with the following arguments:\n{CORRECT} {options} \n", "")
    node.host.commands[SERVER] = lambda argv: usage if "--help" in argv else defaults or printed
    return node


@pytest.mark.parametrize(
    ("options", "subjects"),
    [
        ("", []),
        ("--wsrep-on=0", ["wsrep_on"]),
        ("--skip-innodb-doublewrite", ["innodb_doublewrite"]),
        ("--wsrep_provider_options=gcache.size=1G; pc.ignore_sb=true", ["pc.ignore_sb"]),
        ("--wsrep_provider=none", ["wsrep_provider"]),
        ("--wsrep_provider=/usr/lib64/libgalera_smm.so", ["/usr/lib64/libgalera_smm.so"]),
        ("--wsrep_cluster_address=gcomm://?pc.wait_prim=no", ["wsrep_cluster_address"]),
        ("--wsrep_cluster_address=", ["wsrep_cluster_address"]),
        ("--wsrep_sst_method=mariabackup", ["mariabackup", "socat"]),
        ("--wsrep_sst_method=xtrabackup", ["wsrep_sst_xtrabackup"]),
        ("--wsrep_sst_method=skip", []),
        ("--wsrep_provider_options=gmcast.listen_addr=tcp://192.0.2.1:4567", []),
        ("--wsrep_provider_options=gmcast.listen_addr=tcp://127.0.0.1:4567", ["gmcast.listen_addr"]),
    ],
)
def test_option_files(options: str, subjects: list[str]) -> None:
    assert summary(examine(galera.GALERA, node_with(options))) == [(subject, Severity.ERROR) for subject in subjects]


@pytest.mark.parametrize(
    ("rc", "stderr", "quoted"),
    [
        (7, f"{LOGGED} {SERVER}: unknown variable 'wsrep_onn=1'\n{LOGGED} Aborting\n", "unknown variable 'wsrep_onn"),
        (7, f"{LOGGED} {SERVER}: unknown variable 'password=sesame'\n", "unknown variable"),
        (0, "error: Found option without preceding group in config file: /etc/mysql/a.cnf at line: 1\n", "a.cnf"),
        (0, f"{LOGGED} mariadbd: Can't change dir to '/nonexistent/' (Errcode: 2)\n", ""),
    ],
)
def test_options_that_the_server_rejects(rc: int, stderr: str, quoted: str) -> None:
    findings = list(galera.GALERA.inspect(node_with(usage=Result(rc, "", stderr))))
    assert summary(findings) == ([("options", Severity.ERROR)] if quoted else [])
    assert all(quoted in each.message and "sesame" not in each.message for each in findings)


@pytest.mark.parametrize(
    ("value", "expected"), [("TRUE", [("innodb_snapshot_isolation", Severity.WARNING)]), ("FALSE", [])]
)
def test_the_server_is_asked_for_a_default_that_depends_on_its_version(
    value: str, expected: list[tuple[str, str]]
) -> None:
    usage = Result(0, f"  --innodb-snapshot-isolation \ninnodb-snapshot-isolation      {value}\n", "")
    assert summary(examine(galera.GALERA, node_with(usage=usage))) == expected


def test_unreadable_options_are_not_taken_for_defaults() -> None:
    node = node_with(defaults=Result(1, "", "Fatal error in defaults handling. Program aborted\n"))
    assert summary(examine(galera.GALERA, node)) == [("options", Severity.UNKNOWN)]


def test_a_missing_server_is_left_to_the_check_of_packages() -> None:
    assert examine(galera.GALERA, FakeNode(GALERA)) == []


@pytest.mark.parametrize(
    ("options", "answer", "expected"),
    [
        ("", [("binlog_format", "ROW"), ("wsrep_on", "ON")], []),
        (
            "",
            [("wsrep_provider_options", "pc.ignore_quorum = false; pc.ignore_sb = true; ")],
            [("pc.ignore_sb", Severity.ERROR)],
        ),
        ("--binlog_format=MIXED", [("binlog_format", "MIXED")], [("binlog_format", Severity.ERROR)]),
        ("", [("innodb_snapshot_isolation", "ON")], [("innodb_snapshot_isolation", Severity.WARNING)]),
        ("", 1045, [("server", Severity.UNKNOWN)]),
        ("", None, [("server", Severity.UNKNOWN)]),
    ],
    ids=["correct", "set-global", "reported-once", "not-restarted-yet", "access-denied", "hung"],
)
def test_the_running_server(options: str, answer: Answer, expected: list[tuple[str, str]]) -> None:
    node = node_with(options)
    node.host.files.put(SOCKET)
    FakeSqlServer(node.host, lambda user, statement: answer if statement or answer == 1045 else [])
    assert summary(examine(galera.GALERA, node)) == expected


def test_the_socket_of_a_crashed_server_is_no_finding() -> None:
    node = node_with()
    node.host.files.put(SOCKET)
    assert examine(galera.GALERA, node) == []
    assert node.host.connections == [SOCKET]


@pytest.mark.parametrize(
    ("name", "expected"), [("my_wsrep_cluster", []), ("cloud", [("wsrep_cluster_name", Severity.ERROR)])]
)
def test_the_cluster_name_is_compared_with_the_default(name: str, expected: list[tuple[str, str]]) -> None:
    assert summary(examine(galera.GALERA, node_with(f"--wsrep_cluster_name={name}"), node_with(name="n2"))) == expected


def test_ignoring_failed_ddl_statements_is_a_warning() -> None:
    """An error would stop the run of ``deploy`` that corrects it."""
    findings = examine(galera.GALERA, node_with("--wsrep_ignore_apply_errors=7"))
    assert [(each.severity, each.subject) for each in findings] == [(Severity.WARNING, "wsrep_ignore_apply_errors")]
