"""The limits on what grows, and the settings for updates. These tests use whichever lab is running."""

from __future__ import annotations

import json
import re
import uuid
from dataclasses import replace

import pytest

from quorate.admin.workstation.deploy.nodes import machines
from quorate.admin.workstation.nodeconfig import logs, nova_purge
from quorate.admin.workstation.nodeconfig.installer import install_script
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.agents.capacity import PURGE_UNIT, Kind
from quorate.lab.cluster.database import CLIENT
from quorate.lab.docker import engine
from quorate.lab.docker.lab import Lab, open_lab
from tests.support.lab.environment import NAME
from tests.support.lab.shortages import announced

NODE = "n1"
QUEUE = "notifications.test"
# The list_queues of RabbitMQ 3.10 cannot show this.
EFFECTIVE_POLICY = f"""
{{ok, Queue}} = rabbit_amqqueue:lookup(rabbit_misc:r(<<"/">>, queue, <<"{QUEUE}">>)),
{{amqqueue:get_type(Queue), rabbit_policy:effective_definition(Queue)}}.
"""
DECLARE = f"""
import pika
login = dict(line.strip().split(" = ") for line in open("/etc/quorate/rabbitmq.login") if " = " in line)
credentials = pika.PlainCredentials(login["username"], login["password"])
with pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", credentials=credentials)) as connection:
    arguments = {{"x-queue-type": login.get("queue_type", "classic")}}
    connection.channel().queue_declare("{QUEUE}", durable=True, arguments=arguments)
"""


@pytest.fixture(scope="module")
def running() -> Lab:
    """The lab with the topology that it was created with."""
    lab = open_lab(NAME, engine.connect())
    lab.wait_healthy(180)
    return lab


def sh(lab: Lab, script: str) -> str:
    return lab.exec(NODE, ["sh", "-ec", script], timeout=300).out.strip()


def test_a_notification_queue_is_limited_and_still_replicated(running: Lab) -> None:
    running.exec(NODE, ["python3", "-c", DECLARE])
    try:
        found = running.exec(NODE, ["rabbitmqctl", "eval", EFFECTIVE_POLICY]).out
    finally:
        sh(running, f"rabbitmqctl delete_queue {QUEUE}")
    assert '{<<"max-length">>,100000}' in found
    assert "rabbit_quorum_queue" in found or "ha-mode" in found


def test_streams_get_small_segments(running: Lab) -> None:
    if not sh(running, "sed -n /^queue_type/p /etc/quorate/rabbitmq.login"):
        pytest.skip("this lab has no streams")
    assert sh(running, "rabbitmqctl eval 'application:get_env(osiris, max_segment_size_chunks).'") == "{ok,2000}"


def test_logrotate_knows_every_log_of_the_services(running: Lab) -> None:
    rotated = set(re.findall(r"considering log (\S+)", sh(running, "logrotate --debug /etc/logrotate.conf 2>&1")))
    written = set(sh(running, r"find /var/log -type f \( -name '*.log' -o -name '*.out' \)").split())
    services = "apache2|corosync|glance|keystone|mysql|neutron|nova|openstack|pacemaker|placement|quorate|rabbitmq"
    ours = {path for path in written if re.match(f"/var/log/({services})", path)}
    assert ours
    assert ours - rotated == set()
    if running.on_ndb:
        # The lab also has MariaDB's rule, which a real node lacks.
        assert "considering log /var/log/mysql/ndb-sql.log" in sh(running, f"logrotate --debug {logs.NDB_RULE} 2>&1")


def test_the_doctor_accepts_the_deployed_settings_for_updates(running: Lab) -> None:
    # The lab has neither program. In its own mount namespace, the doctor finds both, with their default settings.
    script = """
        mount -t tmpfs tmpfs /usr/local/bin
        ln -s /bin/true /usr/local/bin/unattended-upgrade
        ln -s /bin/true /usr/local/bin/needrestart
        cp -r /etc/apt/apt.conf.d /etc/needrestart/conf.d /usr/local/bin
        mount -t tmpfs tmpfs /etc/apt/apt.conf.d
        mount -t tmpfs tmpfs /etc/needrestart
        echo 'APT::Periodic::Unattended-Upgrade "1";' >/etc/apt/apt.conf.d/20auto-upgrades
        touch /etc/needrestart/needrestart.conf
        if [ "$0" = deployed ]; then
            cp /usr/local/bin/apt.conf.d/60quorate /etc/apt/apt.conf.d
            cp /usr/local/bin/conf.d/60-quorate.conf /etc/needrestart/needrestart.conf
        fi
        quorate-doctor --check updates --json || true
    """

    def subjects(settings: str) -> set[str]:
        output = running.exec(NODE, ["unshare", "--mount", "sh", "-ec", script, settings]).out
        return {finding["subject"] for finding in json.loads(output)["findings"]}

    assert subjects("stock") == {"unattended-upgrades", "needrestart"}
    assert subjects("deployed") == set()


def install_purge(lab: Lab, days: int) -> None:
    site = Site(replace(lab.topology, config=replace(lab.topology.config, nova_purge_days=days)))
    lab.exec(NODE, ["sh", "-s"], stdin=install_script(NODE, list(nova_purge.files(site, site.hosts[0]))))
    sh(lab, "systemctl daemon-reload")


def test_nova_purges_only_old_deleted_rows_and_only_with_the_key(running: Lab) -> None:
    project = uuid.uuid4().hex

    def sql(statement: str) -> list[str]:
        return running.exec(NODE, [*CLIENT, "nova", "-e", statement]).out.split()

    def names_after_a_run() -> set[str]:
        sh(running, f"systemctl start {PURGE_UNIT} || {{ journalctl -u {PURGE_UNIT} >&2; exit 1; }}")
        query = f"SELECT hostname FROM {{}} WHERE project_id = '{project}';"
        return set(sql(query.format("instances") + query.format("shadow_instances")))

    for name, days in {"old": 31, "recent": 29}.items():
        sql(
            "INSERT INTO instances (uuid, hostname, project_id, deleted, deleted_at) "
            f"VALUES ('{uuid.uuid4()}', '{name}', '{project}', 1, UTC_TIMESTAMP() - INTERVAL {days} DAY)"
        )
    try:
        install_purge(running, 30)
        machines.start_timers(running, NODE, [nova_purge.TIMER])
        assert sh(running, f"systemctl is-active {nova_purge.TIMER}") == "active"
        sh(running, f"systemctl disable --now {nova_purge.TIMER}")
        install_purge(running, 0)
        assert names_after_a_run() == {"old", "recent"}
        install_purge(running, 30)
        assert names_after_a_run() == {"recent"}
        assert Kind.PURGE not in announced(running)
        sh(running, f"echo DAYS=invalid >{nova_purge.SETTINGS}; ! systemctl start {PURGE_UNIT}")
        assert Kind.PURGE in announced(running)
    finally:
        sh(running, f"systemctl reset-failed {PURGE_UNIT} || true")
        sh(running, f"rm -f {nova_purge.SCRIPT} /etc/systemd/system/quorate-nova-purge.*")
        install_purge(running, running.topology.config.nova_purge_days)
        sql(f"DELETE FROM instances WHERE project_id = '{project}'")
