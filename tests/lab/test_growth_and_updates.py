"""The limits on what grows, and the settings for updates. These tests use whichever lab is running."""

from __future__ import annotations

import json
import re
import uuid
from collections.abc import Iterator
from dataclasses import replace

import pytest

from quorate.admin.node import updates
from quorate.admin.workstation.deploy.nodes import machines
from quorate.admin.workstation.nodeconfig import logs, nova_purge
from quorate.admin.workstation.nodeconfig.installer import install_script
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.agents.capacity import PURGE_UNIT, Kind
from quorate.lab.cluster.database import CLIENT
from quorate.lab.docker import engine
from quorate.lab.docker.lab import Lab, open_lab
from quorate.lab.images import apt
from tests.support.lab.environment import NAME
from tests.support.lab.shortages import announced

pytestmark = pytest.mark.stage("tools")

NODE = "n1"
QUEUE = "notifications.test"
APT = "NEEDRESTART_SUSPEND=1 DEBIAN_FRONTEND=noninteractive apt-get --yes"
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


def test_a_notification_queue_is_replicated_on_disk_without_a_limit(running: Lab) -> None:
    running.exec(NODE, ["python3", "-c", DECLARE])
    try:
        found = running.exec(NODE, ["rabbitmqctl", "eval", EFFECTIVE_POLICY]).out
    finally:
        sh(running, f"rabbitmqctl delete_queue {QUEUE}")
    assert "max-length" not in found
    assert "rabbit_quorum_queue" in found or ("ha-mode" in found and "lazy" in found)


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


@pytest.fixture(scope="module")
def updaters(running: Lab) -> Iterator[None]:
    """Install unattended-upgrades and needrestart on NODE, and remove them afterwards."""
    # The lab's name server knows only its own zone.
    repositories = "".join(f"{line}\n" for line in apt.hosts_lines(apt.machine_sources()))
    hosts = sh(running, "cat /etc/hosts") + "\n"
    running.exec(NODE, ["tee", "/etc/hosts"], stdin=hosts + repositories)
    try:
        sh(running, f"apt-get update; {APT} install unattended-upgrades needrestart")
        yield
    finally:
        sh(running, f"{APT} purge --autoremove unattended-upgrades needrestart")
        running.exec(NODE, ["tee", "/etc/hosts"], stdin=hosts)


def service_pids(lab: Lab) -> str:
    return sh(lab, "pgrep --parent 1 --exact 'corosync|pacemakerd|haproxy|memcached|beam.smp|mariadbd|mysqld|ndbmtd'")


@pytest.mark.usefixtures("updaters")
def test_the_doctor_accepts_only_the_deployed_settings_for_updates(running: Lab) -> None:
    def subjects(preparation: str) -> set[str]:
        script = f"{preparation}; quorate-doctor --check updates --json || true"
        output = running.exec(NODE, ["unshare", "--mount", "sh", "-ec", script]).out
        return {finding["subject"] for finding in json.loads(output)["findings"]}

    hide = f"mount --bind /dev/null {updates.APT_FILE}; mount --bind /dev/null {updates.NEEDRESTART_FILE}"
    assert subjects(hide) == {"unattended-upgrades", "needrestart"}
    assert subjects("true") == set()


@pytest.mark.usefixtures("updaters")
def test_an_unattended_upgrade_skips_the_services(running: Lab) -> None:
    """A version with ``~old`` at its end looks outdated to apt. The upgrade of logrotate shows that this works."""
    protected = {"corosync", "haproxy", "keystone", "memcached", "pacemaker", "rabbitmq-server"}
    packages = "|".join([*protected, "logrotate"])
    before = service_pids(running)
    sh(running, f"sed -Ei '/^Package: ({packages})$/,/^$/ s/^Version: .*/&~old/' /var/lib/dpkg/status")
    try:
        # This also installs the image's real updates, such as of libc6. One step for each would take many minutes.
        running.exec(NODE, ["unattended-upgrade", "--no-minimal-upgrade-steps"], timeout=600)
        outdated = sh(running, "dpkg-query --show | awk '/~old$/ { print $1 }'")
    finally:
        sh(running, "sed -Ei 's/^(Version: .*)~old$/\\1/' /var/lib/dpkg/status")
    assert set(outdated.split()) == protected
    assert service_pids(running) == before


@pytest.mark.usefixtures("updaters")
def test_needrestart_leaves_the_services_running_after_an_upgrade_of_their_library(running: Lab) -> None:
    before = service_pids(running)
    sh(running, f"{APT} install --reinstall '?installed ?name(^libssl3)'")
    output = sh(running, "needrestart -l -r a 2>&1")
    deferred = output.partition("Service restarts being deferred")[2]
    for unit in ("corosync", "haproxy", "keystone", "rabbitmq-server"):
        assert f"restart {unit}.service" in deferred, output
    assert service_pids(running) == before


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
