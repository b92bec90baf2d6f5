"""What will run out is announced, and harms nothing. These tests use the running lab QUORATE_LAB, of any topology."""

from __future__ import annotations

import time
from contextlib import ExitStack

import pytest

from quorate.admin.node.status.model import Verdict
from quorate.agents.capacity import DAY, LAST_BACKUP, RULES, Kind
from quorate.lab.docker import engine
from quorate.lab.docker.lab import Lab, open_lab
from tests.support.expiring_certificates import certificate
from tests.support.lab import queues
from tests.support.lab.agent_actions import run_action
from tests.support.lab.environment import NAME
from tests.support.lab.shortages import announced, healthy_report

pytestmark = pytest.mark.stage("tools")

NODE = "n2"


@pytest.fixture(scope="module")
def running() -> Lab:
    return open_lab(NAME, engine.connect())


def test_a_healthy_lab_has_no_warning(running: Lab) -> None:
    assert healthy_report(running).verdict is Verdict.OK


def test_an_old_backup(running: Lab) -> None:
    attribute = ["crm_attribute", "--name", LAST_BACKUP]
    running.exec(NODE, [*attribute, "--set-name", "quorate-backup", "--update", f"{time.time() - 3 * DAY:.0f}"])
    try:
        assert announced(running) == {Kind.BACKUP}
        assert running.exec(NODE, ["quorate-status", "--local"], check=False).rc == Verdict.WARNING
    finally:
        running.exec(NODE, [*attribute, "--delete"])
    assert announced(running) == set()


def test_an_expiring_certificate_for_sst_or_sql(running: Lab) -> None:
    path = "/var/lib/mysql-cluster/sql/server-cert.pem" if running.on_ndb else "/etc/mysql/quorate-tls/galera.crt"
    original = running.exec(NODE, ["cat", path], check=False)
    if original.rc:
        pytest.skip("this lab's database has no certificate")
    try:
        running.exec(NODE, ["tee", path], stdin=certificate(10))
        (warning,) = healthy_report(running).shortages
    finally:
        running.exec(NODE, ["tee", path], stdin=original.out)
    assert warning.subject == path
    assert warning.nodes == [NODE]


def test_a_brokers_disk_before_its_alarm(running: Lab) -> None:
    ballast = "/var/lib/rabbitmq/ballast"
    source, available = running.exec(NODE, ["df", "-B1", "--output=source,avail", "/var/lib/rabbitmq"]).out.split()[2:]
    if not source.startswith("/dev/loop"):
        pytest.skip("this lab has no disks of its own")
    try:
        # The lab's disk_free_limit is 200 MB. With 320 MB left, df shows only about 80%.
        running.exec(NODE, ["fallocate", "--length", str(int(available) - 320 * 10**6), ballast])
        (warning,) = healthy_report(running).shortages
    finally:
        running.exec(NODE, ["rm", "-f", ballast])
    assert warning.kind is Kind.DISK
    assert warning.nodes == [NODE]


def test_a_queue_without_a_consumer(running: Lab) -> None:
    def unannounced() -> list[str]:
        run_action(running, "rabbitmq", "monitor", depth=20, node=NODE)
        subjects = [warning.subject for warning in healthy_report(running).shortages]
        return [] if subjects == ["unread"] else [f"the status warns of {subjects}"]

    with ExitStack() as cleanup:
        # Pacemaker's own monitors may have seen the queue too.
        for node in running.nodes:
            cleanup.callback(run_action, running, "rabbitmq", "monitor", depth=20, node=node)
        channel = queues.channel(running, NODE, heartbeat=0)
        cleanup.callback(channel.connection.close)
        channel.queue_declare("unread", durable=True)
        cleanup.callback(channel.queue_delete, "unread")
        for _ in range(int(RULES[Kind.QUEUE].threshold)):
            channel.basic_publish("", "unread", b"")
        running.wait_for(unannounced, 90)
    assert announced(running) == set()
