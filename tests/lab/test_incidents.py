"""Incidents that operators report: configuration mistakes, damaged files, overload and power loss.

Run with ``-s`` to see what ``quorate status`` shows.
"""

from __future__ import annotations

import random
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import pika
import pika.exceptions
import pytest

from quorate.admin.node.status.command import collect as collect_status
from quorate.admin.node.status.model import Report, Row, Verdict
from quorate.admin.node.status.observation import Evidence
from quorate.lab.chaos import runner, scenarios
from quorate.lab.checkers.base import INVALID
from quorate.lab.cluster import health
from quorate.lab.docker.lab import Lab
from quorate.lab.faults import incidents
from quorate.lab.faults.incidents import ScriptedIncident
from quorate.lab.faults.process import Processes, SignalName
from quorate.lab.faults.selection import NodesAt
from quorate.lab.healing import healed_by
from quorate.lab.services import service
from tests.support.lab import queues, sentinels
from tests.support.lab.outcomes import assert_valid
from tests.support.lab.recovery import wait_until

pytestmark = pytest.mark.stage("incidents")

# Longer than the start timeout.
SST_SECONDS = 310


@contextmanager
def incident(lab: Lab, fault: ScriptedIncident) -> Iterator[None]:
    """Inject *fault*. The lab must recover once its cause has been corrected."""
    with healed_by(lambda: health.wait_serving(lab, 240), lab.cleanup), fault.inject(lab, random.Random(0)):
        yield


def crash(lab: Lab, name: str, *nodes: str) -> None:
    with ThreadPoolExecutor(len(nodes)) as pool:
        list(
            pool.map(
                lambda node: Processes.of(service(name)).send_signal(lab, node, SignalName.KILL, respawn_window=0),
                nodes,
            )
        )


def rows(report: Report, resource: str) -> dict[str, Row]:
    return {row.node: row for row in report.rows if row.resource == resource}


def usable(report: Report, resource: str) -> set[str]:
    return {node for node, row in rows(report, resource).items() if row.verdict is Verdict.OK}


def await_status(
    lab: Lab, condition: Callable[[Report], object], timeout: float = 120, evidence: Evidence = Evidence.RECENT
) -> Report:
    began = time.monotonic()
    while not condition(report := collect_status(lab.remote, evidence=evidence)):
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
    with incident(lab, incidents.MISSPELLED_OPTION):
        await_reason(lab, "n1", "innodb_bufer_pool_size")
        await_status(lab, lambda report: usable(report, "galera") == {"n2", "n3"})


def test_mistyped_probe_path_stops_no_keystone(lab: Lab) -> None:
    def is_reported(report: Report) -> bool:
        named = [row for row in rows(report, "keystone").values() if row.verdict and "probe_path" in row.cause]
        return [(row.pacemaker, row.withdrawn) for row in named] == [("Started", False)] * len(lab.nodes)

    def processes() -> list[list[list[int]]]:
        return [Processes.of(service("keystone")).find(lab, node) for node in lab.nodes]

    def correct() -> None:
        lab.exec("n1", ["crm_resource", "-r", "keystone", "-d", "probe_path"])

    # After this, Pacemaker applies a changed parameter with a reload instead of a restart.
    lab.cleanup()
    before = processes()
    with healed_by(lambda: health.wait_serving(lab, 240), lab.cleanup), healed_by(correct):
        lab.exec("n1", ["crm_resource", "-r", "keystone", "-p", "probe_path", "-v", "/helthcheck"])
        for node in lab.nodes:
            await_reason(lab, node, "probe_path")
        lab.settle(120)
        # Nova's check logs in to Keystone through HAProxy.
        await_status(lab, lambda report: is_reported(report) and usable(report, "nova-api") == set(lab.nodes))
        assert processes() == before
        crash(lab, "keystone", "n2")
        await_status(lab, is_reported)


def test_joiner_with_a_misspelled_option_requests_one_sst(lab: Lab) -> None:
    def transfers() -> int:
        return lab.exec("n3", ["cat", "/var/log/mysql/error.log"]).out.count("SST started on joiner")

    before = transfers()
    fault = incidents.MISSPELLED_OPTION
    with incident(
        lab, replace(fault, position=3, cause=f"{fault.cause}; rm /var/lib/mysql/grastate.dat", crash=NodesAt(3))
    ):
        await_reason(lab, "n3", "rejects option innodb_bufer_pool_size")
        time.sleep(20)
        assert transfers() - before <= 1


def test_monitors_run_while_the_start_of_a_peer_keeps_failing(lab: Lab) -> None:
    """With notify=true, each failed start aborts the transition before the first monitors of the other instances."""
    with incident(lab, incidents.MISSPELLED_OPTION_ON_JOINER):
        await_status(lab, lambda report: usable(report, "galera") == {"n1", "n3"})
        with replace(incidents.BLOCKED_GALERA_PORT, crash=None).inject(lab, random.Random(0)):
            await_reason(lab, "n1", "outside the primary component", 60)


def test_failing_start_does_not_keep_later_services_from_recovering(lab: Lab) -> None:
    """Keystone is ordered after the Galera clone, whose start on n3 fails up to 60 times."""
    with incident(lab, incidents.BLOCKED_GALERA_PORT):
        await_reason(lab, "n3", "Galera port")
        print(f"keystone: {recovery_time(lab, 'keystone', 'n2'):.1f} s during the failing starts")


@pytest.mark.stage("data")
def test_zeroed_redo_log_counts_as_an_absent_node(lab: Lab) -> None:
    with incident(lab, incidents.ZEROED_REDO_LOG):
        await_reason(lab, "n3", "InnoDB")
        await_reason(lab, "n1", "quorate-recover galera")


def test_misspelled_broker_option(lab: Lab) -> None:
    with incident(lab, incidents.MISSPELLED_BROKER_OPTION):
        await_reason(lab, "n2", "heartbeet")


@pytest.mark.stage("mirrors")
def test_isolated_broker_confirms_nothing_on_a_new_channel(lab: Lab) -> None:
    def is_confirmed() -> bool:
        try:
            amqp = queues.channel(lab, "n1", heartbeat=0)
            amqp.confirm_delivery()
            amqp.basic_publish("", "isolated", b"", pika.BasicProperties(delivery_mode=2))
        # pika passes on the OSError of a TLS handshake that the broker's exit interrupts.
        except (pika.exceptions.AMQPError, OSError):
            return False
        return True

    queues.fill(lab, "n1", "isolated", 1)
    # The sentinels would kill the broker before its peers time out, so this would pass without its minority guard.
    with sentinels.polling(lab), ThreadPoolExecutor(1) as pool, incident(lab, incidents.SLOW_PAUSE):
        # The first client waits until the peers time out. The others connect after that.
        assert not any(pool.submit(is_confirmed).result(timeout=40) for _ in range(5))
    queues.channel(lab, "n2").queue_delete("isolated")


def test_wrong_erlang_cookie(lab: Lab) -> None:
    with incident(lab, incidents.WRONG_COOKIE):
        await_reason(lab, "n2", "Erlang cookie")


def is_withdrawn(lab: Lab, name: str) -> bool:
    """Return whether clients avoid the service on n2, according to the HAProxy on n1 or else to the DNS server."""
    if name == "dashboard":
        # Without a floating address, HAProxy has no backend for the dashboard.
        return collect_status(lab.remote).aliases.get("dashboard.cloud.test") == ["n1", "n3"]
    command = f"echo get weight {name}/n2 | socat - /run/haproxy/admin.sock"
    return lab.exec("n1", ["sh", "-c", command]).out.startswith("0 ")


def test_deleted_fernet_keys(lab: Lab) -> None:
    """A restart would not restore the keys, so the instance only loses its traffic."""
    with incident(lab, incidents.DELETED_KEYS):
        assert usable(collect_status(lab.remote, evidence=Evidence.FULL), "keystone") == {"n1", "n3"}
        await_reason(lab, "n2", "keys", 150)
        wait_until("it loses its traffic", lambda: is_withdrawn(lab, "keystone"), 90)
        assert usable(collect_status(lab.remote), "keystone") == {"n1", "n3"}
    wait_until("it regains its traffic", lambda: not is_withdrawn(lab, "keystone"), 60)


def test_different_fernet_keys(lab: Lab) -> None:
    with incident(lab, incidents.DIFFERENT_KEYS):
        # Only the node's own check compares the keys, and the default status does not wait for a busy node.
        assert usable(collect_status(lab.remote, evidence=Evidence.FULL), "keystone") == {"n1", "n3"}
        await_reason(lab, "n2", "keys", 150)
        report = await_status(lab, lambda report: rows(report, "keystone")["n2"].pacemaker != "Started", 150)
        assert usable(report, "keystone") == {"n1", "n3"}


def test_too_many_connections(lab: Lab) -> None:
    with incident(lab, incidents.TOO_MANY_CONNECTIONS):
        await_status(lab, lambda report: "1040" in rows(report, "galera")["n3"].cause, 30)
        # The default status does not wait for a live check.
        assert rows(collect_status(lab.remote, evidence=Evidence.FULL), "galera")["n3"].answers


def recovery_time(lab: Lab, name: str, node: str) -> float:
    """Kill the service, and return the seconds until it answers again."""
    crash(lab, name, node)
    began = time.monotonic()
    address = lab.address(node)
    wait_until(f"{name} answers", lambda: not service(name).connection_problem(address, ca_file=lab.ca_file), 90)
    return time.monotonic() - began


@pytest.mark.parametrize(
    ("fault", "cause"),
    [
        (incidents.UNREADABLE_CONFIG, "/etc/nova/nova.conf"),
        (incidents.WRONG_DATABASE_PASSWORD, "Access denied"),
        (incidents.INVALID_DASHBOARD_SETTINGS, "sesions"),
        (incidents.HUNG_API_START, "Hung"),
    ],
    ids=["unreadable", "database-password", "dashboard", "hung"],
)
def test_application_that_cannot_load(lab: Lab, fault: ScriptedIncident, cause: str) -> None:
    with incident(lab, fault):
        # Shorter than the start timeout.
        await_reason(lab, "n2", cause, 60)
        print(f"keystone: {recovery_time(lab, 'keystone', 'n1'):.1f} s during the failing starts")
        await_status(lab, lambda report: usable(report, fault.service) == {"n1", "n3"})


@pytest.mark.parametrize(
    "fault",
    [incidents.INVALID_DATABASE_URL, incidents.WRONG_SERVICE_PASSWORD, incidents.WRONG_KEYSTONE_URL],
    ids=lambda fault: fault.name,
)
def test_instance_that_alone_fails_its_clients_loses_its_traffic(lab: Lab, fault: ScriptedIncident) -> None:
    """Its version document or login page works, so only a client's request shows the mistake."""

    def is_restarted_and_withdrawn(report: Report) -> bool:
        row = rows(report, fault.service)["n2"]
        return bool(row.answers) and row.withdrawn

    def pid() -> str:
        return lab.exec("n2", ["cat", f"/run/quorate/{fault.service}.pid"]).out

    with incident(lab, fault):
        # The kill also removes the DNS record, so first wait for the verdict on the restarted instance.
        # Only the full status sends a request to an API.
        await_status(lab, is_restarted_and_withdrawn, 90, Evidence.FULL)
        wait_until("it loses its traffic", lambda: is_withdrawn(lab, fault.service), 30)
        before = pid()
        await_status(lab, lambda report: usable(report, fault.service) == {"n1", "n3"}, 60)
        time.sleep(20)
        assert pid() == before
    wait_until("it regains its traffic", lambda: not is_withdrawn(lab, fault.service), 60)


def test_api_that_starts_while_the_database_is_full_is_degraded(lab: Lab) -> None:
    """Its starts must not fail, or it would still be banned when the database has recovered."""
    limit = "ALTER USER nova WITH MAX_USER_CONNECTIONS {}"
    fault = replace(
        incidents.UNREADABLE_CONFIG,
        cause=f"mariadb -e '{limit.format(-1)}'",
        correction=f"mariadb -e '{limit.format(0)}'",
    )
    with incident(lab, fault):
        await_reason(lab, "n2", "Not restarted, because the database")
        time.sleep(20)
        assert "nova-api_start_0" not in lab.exec("n1", ["crm_mon", "--output-as=xml"]).out


def test_slow_sst_blocks_no_other_recovery(lab: Lab) -> None:
    usual = {name: recovery_time(lab, name, "n1") for name in ("keystone", "rabbitmq")}
    health.wait_serving(lab)
    with incident(lab, incidents.SLOW_SST):
        await_reason(lab, "n3", "State transfer")
        began = time.monotonic()
        joiner = lab.exec("n3", ["cat", "/run/quorate/galera.pid"]).out
        for name, seconds in usual.items():
            print(f"{name}: {recovery_time(lab, name, 'n1'):.1f} s during the SST, {seconds:.1f} s without")
        # The donor keeps serving.
        for node in ("n1", "n2"):
            lab.exec(node, ["mariadb", "-e", "SET wsrep_sync_wait=1; SELECT COUNT(*) FROM keystone.user"], timeout=10)
        time.sleep(max(0.0, began + SST_SECONDS - time.monotonic()))
        report = await_status(lab, lambda report: usable(report, "galera") == {"n1", "n2"}, 30)
        assert rows(report, "galera")["n3"].next_step.startswith("wait")
    assert lab.exec("n3", ["cat", "/run/quorate/galera.pid"]).out == joiner


def test_cluster_restarts_after_a_crash_during_an_sst(lab: Lab) -> None:
    with incident(lab, incidents.SLOW_SST):
        await_reason(lab, "n3", "State transfer")
        crash(lab, "galera", "n1", "n2")
        await_status(lab, lambda report: usable(report, "galera") == {"n1", "n2"}, 200)


@pytest.mark.parametrize(
    ("fault", "reason"),
    [(incidents.LOGIN_OVERLOAD, "did not answer"), (incidents.ROOT_PASSWORD, "login refused")],
    ids=["overload", "root-password"],
)
def test_working_instances_are_not_restarted(lab: Lab, fault: ScriptedIncident, reason: str) -> None:
    def pids() -> list[str]:
        return [lab.exec(node, ["cat", f"/run/quorate/{fault.service}.pid"]).out for node in lab.nodes]

    before = pids()
    with incident(lab, fault):
        await_reason(lab, "n1", reason)
        report = await_status(lab, lambda report: reason in rows(report, fault.service)["n1"].cause)
        if fault is incidents.ROOT_PASSWORD:
            assert report.verdict is Verdict.UNKNOWN
        time.sleep(30)
    assert pids() == before


def run_scenario(lab: Lab, folder: Path, name: str, *workloads: str) -> runner.Outcome:
    scenario = scenarios.find(name)
    outcome = runner.run(replace(scenario, workloads=workloads or scenario.workloads), lab, folder)
    print(*(f"{each.checker}: {each.message}" for each in outcome.verdicts), sep="\n")
    assert outcome.error == ""
    return outcome


@pytest.mark.stage("mirrors", cases=["isolated-queue-leader", "partition-between-mirrors"])
@pytest.mark.parametrize("name", [each.name for each in scenarios.REGRESSIONS])
def test_bugs_found_by_random_faults(lab: Lab, tmp_path: Path, name: str) -> None:
    assert_valid(run_scenario(lab, tmp_path, name))


@pytest.mark.stage("data")
def test_power_loss_loses_nothing(lab: Lab, tmp_path: Path) -> None:
    assert_valid(run_scenario(lab, tmp_path, "power-loss-on-all"))


def test_power_loss_catches_unsynced_commits(lab: Lab, tmp_path: Path) -> None:
    """The control: unsynced commits must be lost, or the scenario proves nothing. A restart resets the settings."""
    # Without buffering, the redo log is written with O_DIRECT, past the page cache.
    settings = "innodb_flush_log_at_trx_commit=2, innodb_log_file_buffering=ON, innodb_flush_log_at_timeout=60"
    for node in lab.nodes:
        lab.exec(node, ["mariadb", "-e", f"SET GLOBAL {settings}"])
    assert run_scenario(lab, tmp_path, "power-loss-on-all", "sql-set").value == INVALID
