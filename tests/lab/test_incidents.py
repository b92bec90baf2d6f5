"""Incidents that operators report: configuration mistakes, damaged files, overload and power loss.

docs/results/incidents.md has the outcomes. Run with ``-s`` to see what ``quorate status`` shows.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from quorate.agents.status.report import Report, Row, Verdict
from quorate.lab.chaos import runner, scenarios
from quorate.lab.checkers.base import INVALID, VALID
from quorate.lab.cluster import health
from quorate.lab.cluster.lab import Lab
from quorate.lab.cluster.status import status
from quorate.lab.faults.process import Processes
from quorate.lab.services import service

BAD_OPTION = "/etc/mysql/mariadb.conf.d/99-incident.cnf"
LOGINS = """
import json, sys, threading, time, urllib.request
user = {"name": "admin", "domain": {"id": "default"}, "password": sys.stdin.read()}
body = json.dumps({"auth": {"identity": {"methods": ["password"], "password": {"user": user}}}}).encode()
url, end = "http://127.0.0.1:5000/v3/auth/tokens", time.monotonic() + 75
def log_in():
    while time.monotonic() < end:
        request = urllib.request.Request(url, body, {"Content-Type": "application/json"})
        try:
            urllib.request.urlopen(request, timeout=max(1, end - time.monotonic())).read()
        except OSError:
            time.sleep(0.1)
for _ in range(50):
    threading.Thread(target=log_in).start()
"""


@contextmanager
def incident(lab: Lab, node: str, cause: str, repair: str) -> Iterator[None]:
    """Run the script *cause* on *node*. Afterwards run *repair*, from which the lab must recover."""
    try:
        lab.exec(node, ["sh", "-ec", cause])
        yield
    finally:
        lab.exec(node, ["sh", "-ec", repair])
    health.wait_serving(lab)
    lab.cleanup()


def crash(lab: Lab, name: str, *nodes: str) -> None:
    with ThreadPoolExecutor(len(nodes)) as pool:
        list(pool.map(lambda node: Processes.of(service(name)).send_signal(lab, node, "KILL", respawn_window=0), nodes))


def rows(report: Report, resource: str) -> dict[str, Row]:
    return {row.node: row for row in report.rows if row.resource == resource}


def usable(report: Report, resource: str) -> set[str]:
    return {node for node, row in rows(report, resource).items() if row.verdict is Verdict.OK}


def await_status(lab: Lab, condition: Callable[[Report], object], timeout: float = 120) -> Report:
    began = time.monotonic()
    while not condition(report := status(lab)):
        assert time.monotonic() - began < timeout, report.as_text() + lab.diagnostics()
        time.sleep(2)
    print(f"after {time.monotonic() - began:.0f} s: {report.as_text()}")
    return report


def await_reason(lab: Lab, node: str, text: str, timeout: float = 120) -> None:
    began = time.monotonic()
    while not (found := [each for each in lab.health().failures if each.node == node and text in each.reason]):
        assert time.monotonic() - began < timeout, lab.diagnostics()
        time.sleep(0.5)
    print(f"after {time.monotonic() - began:.0f} s: {found[0]}")


def test_misspelled_option_on_the_elected_node(lab: Lab) -> None:
    with incident(lab, "n1", f"printf '[mysqld]\\ninnodb_bufer_pool_size=1G\\n' >{BAD_OPTION}", f"rm {BAD_OPTION}"):
        crash(lab, "galera", *lab.nodes)
        await_reason(lab, "n1", "innodb_bufer_pool_size")
        await_status(lab, lambda report: usable(report, "galera") == {"n2", "n3"})


def test_zeroed_redo_log_counts_as_an_absent_node(lab: Lab) -> None:
    damage = "pkill -STOP mariadbd; dd if=/dev/zero of=/var/lib/mysql/ib_logfile0 bs=4096 count=3 conv=notrunc"
    with incident(lab, "n3", damage, "true"):
        crash(lab, "galera", *lab.nodes)
        await_reason(lab, "n3", "InnoDB")
        await_reason(lab, "n1", "quorate-recover galera")
        lab.exec("n1", ["quorate-recover", "galera", "--yes"], timeout=200)
        await_status(lab, lambda report: usable(report, "galera") >= {"n1", "n2"})
        lab.exec("n3", ["quorate-recover", "galera", "--discard", "n3", "--yes"], timeout=200)


def test_wrong_erlang_cookie(lab: Lab) -> None:
    cookie = "/var/lib/rabbitmq/.erlang.cookie"
    with incident(lab, "n2", f"cp -p {cookie} /root/cookie; printf WRONG >{cookie}", f"cat /root/cookie >{cookie}"):
        crash(lab, "rabbitmq", "n2")
        await_reason(lab, "n2", "Erlang cookie")


def test_deleted_fernet_keys(lab: Lab) -> None:
    keys = "/etc/keystone/fernet-keys"
    with incident(lab, "n2", f"mkdir /root/keys; mv {keys}/* /root/keys", f"mv /root/keys/* {keys}; rmdir /root/keys"):
        assert usable(status(lab), "keystone") == {"n1", "n3"}
        await_reason(lab, "n2", "keys", 150)
        report = await_status(lab, lambda report: not rows(report, "keystone")["n2"].answers)
        assert usable(report, "keystone") == {"n1", "n3"}


def test_too_many_connections(lab: Lab) -> None:
    fill = """
        mariadb -e 'SET GLOBAL max_connections=10'
        for _ in $(seq 10); do mariadb -e 'SELECT SLEEP(600)' >/dev/null 2>&1 & sleep 0.2; done
        # Root may also take the reserved connection.
        while ! mariadb -e 'SELECT 1'; do kill "$(pgrep -nxf 'mariadb -e SELECT SLEEP.600.')"; sleep 6; done
    """
    with incident(
        lab, "n3", fill, "mariadb -e 'SET GLOBAL max_connections=4096'; pkill -xf 'mariadb -e SELECT SLEEP.600.'"
    ):
        await_status(lab, lambda report: "1040" in rows(report, "galera")["n3"].cause, 30)


def test_overloaded_keystones_are_not_restarted(lab: Lab) -> None:
    def pids() -> list[str]:
        return [lab.exec(node, ["cat", "/run/quorate/keystone.pid"]).out for node in lab.nodes]

    def load(node: str) -> None:
        lab.exec(node, ["python3", "-c", LOGINS], stdin=lab.secrets.admin_password, timeout=150)

    before = pids()
    with ThreadPoolExecutor(len(lab.nodes)) as pool:
        list(pool.map(load, lab.nodes))
    await_reason(lab, "n1", "Overloaded", 30)
    health.wait_serving(lab)
    assert pids() == before
    lab.cleanup()


def power_loss(lab: Lab, folder: Path, *workloads: str) -> dict[str, str]:
    scenario = scenarios.find("power-loss-on-all")
    outcome = runner.run(replace(scenario, workloads=workloads or scenario.workloads), lab, folder)
    print(*(f"{each.checker}: {each.message}" for each in outcome.verdicts), sep="\n")
    assert outcome.error == ""
    return {each.checker: each.value for each in outcome.verdicts if each.value != VALID}


def test_power_loss_loses_nothing(lab: Lab, tmp_path: Path) -> None:
    assert power_loss(lab, tmp_path) == {}


@pytest.mark.xfail(strict=True, reason="no row is lost, and the cause is unknown: see docs/results/incidents.md")
def test_power_loss_catches_unsynced_commits(lab: Lab, tmp_path: Path) -> None:
    """The control: unsynced commits must be lost, or the scenario proves nothing. A restart resets the settings."""
    # Without buffering, the redo log is written with O_DIRECT, past the page cache.
    settings = "innodb_flush_log_at_trx_commit=2, innodb_log_file_buffering=ON, innodb_flush_log_at_timeout=60"
    for node in lab.nodes:
        lab.exec(node, ["mariadb", "-e", f"SET GLOBAL {settings}"])
    assert INVALID in power_loss(lab, tmp_path, "sql-set").values()
