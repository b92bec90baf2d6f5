"""`quorate chaos run --host` over real ssh, without the package ``docker``. QUORATE_RELEASE selects the release.

The tests of the class share the lab of lab/topologies/vip.yaml, and use it as it is if it exists. Each leaves it
healthy, so they can be selected with -k.
"""

from __future__ import annotations

import json
import os
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from datetime import datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from lxml import etree

from quorate.admin.node.status.command import collect
from quorate.admin.workstation.cluster import File
from quorate.lab import layout, paths
from quorate.lab.audits.pacemaker import changes
from quorate.lab.cluster import cloud
from quorate.lab.cluster.iptables import CHAIN
from quorate.lab.docker import bringup, engine, state
from quorate.lab.docker.lab import Lab, open_lab
from quorate.lab.docker.restore import forget_penalties
from quorate.lab.drill import undo
from quorate.lab.history import HEALING
from quorate.lab.report.conclusion import likely_cause
from quorate.lab.report.model import read_report
from quorate.lab.workloads.rpc import PROCESS_NAME
from quorate.lib.rc import SUCCESS
from tests.support.lab.agent_actions import maintenance_mode, pid_of, run_action
from tests.support.lab.environment import NAME, SUBNET
from tests.support.lab.openstack import KEYSTONE_SITE
from tests.support.lab.release import RELEASE
from tests.support.lab.ssh import OPERATOR, WITHOUT_DOCKER, ssh_workstation

pytestmark = [pytest.mark.stage("drill"), pytest.mark.timeout(3600)]

# The agent's readiness check has a new queue after each restart. An RPC client that dies with its node cannot delete
# its reply queue, which then has no consumer and expires.
_OBJECTS = """
mariadb -NBe 'SHOW DATABASES; SELECT user, host FROM mysql.user ORDER BY 1, 2; SELECT name FROM nova_api.key_pairs'
rabbitmqctl -q list_users | sort
rabbitmqctl -q list_queues name consumers | awk '!/^quorate-probe-/ && !(/^reply_/ && $2 == 0) {print $1}' | sort
"""
_HOSTS = ("--host=n1", "--host=n2", "--host=n3")
_TOPOLOGY = paths.LAB / "topologies" / "vip.yaml"
_ADDRESS = "vip-public"
_PASSWORD = "a-planted-password"
_FENCE_AGENT = "/usr/sbin/fence_quorate_lab"


def start(directory: Path, ssh: str, *arguments: str) -> subprocess.Popen[str]:
    print(f"$ quorate chaos {' '.join(arguments)}", flush=True)
    argv = [sys.executable, "-c", WITHOUT_DOCKER, "chaos", *arguments, "--ssh", ssh]
    environment = {name: value for name, value in os.environ.items() if not name.startswith("OS_")}
    environment |= {"QUORATE_STATE": str(directory / "state"), "PYTHONUNBUFFERED": "1"}
    pipe = subprocess.PIPE
    null = subprocess.DEVNULL
    return subprocess.Popen(
        argv, cwd=directory, env=environment, text=True, stdin=null, stdout=pipe, stderr=subprocess.STDOUT
    )


def finish(process: subprocess.Popen[str], rc: int) -> str:
    with process:
        assert process.stdout
        output = "".join(line for line in process.stdout if print(line, end="", flush=True) is None)
    assert process.returncode == rc, output
    return output


@dataclass(frozen=True)
class Workstation:
    """Reaches *lab* over ssh from *directory*, which has the lab's ``clouds.yaml``."""

    lab: Lab
    directory: Path

    def start(self, *arguments: str, clouds: str = "clouds.yaml") -> subprocess.Popen[str]:
        return start(self.directory, "ssh -F ssh", *arguments, *_HOSTS, f"--clouds={clouds}", "--cloud=demo")

    def chaos(self, *arguments: str, rc: int = 0, clouds: str = "clouds.yaml") -> str:
        return finish(self.start(*arguments, clouds=clouds), rc)

    def leaked_passwords(self, output: str, report: str) -> int:
        files = (file for file in (self.directory / report).rglob("*") if file.is_file())
        text = output + "".join(file.read_text(errors="replace") for file in files)
        secrets = self.lab.secrets
        passwords = (secrets.demo_password, secrets.amqp_password, secrets.service_password("nova"), _PASSWORD)
        return sum(password in text for password in passwords)


def holder(lab: Lab, address: str = _ADDRESS) -> str:
    return next(instance.node for instance in lab.health().instances if instance.resource == address)


def objects(lab: Lab) -> list[str]:
    """Return the databases, accounts, key pairs, queues and firewall rules."""
    rules = [lab.exec(node, ["iptables", "-S"]).out for node in lab.nodes]
    return [*lab.exec("n1", ["sh", "-ec", _OBJECTS]).out.splitlines(), *rules]


def nodes_where(lab: Lab, script: str) -> list[str]:
    return [node for node in lab.running() if not lab.exec(node, ["sh", "-c", script], check=False).rc]


@contextmanager
def keystone_in_apache(lab: Lab) -> Iterator[None]:
    """Serve Keystone from Horizon's Apache during the block, as Ubuntu does."""

    def move(script: str, *unit_options: str) -> None:
        with maintenance_mode(lab):
            for node in lab.nodes:
                for name in ("keystone", "dashboard"):
                    assert run_action(lab, name, "stop", node=node).rc == SUCCESS
                lab.exec(node, ["sh", "-ec", script.replace("Listen ", f"Listen {lab.address(node)}:")])
            lab.exec("n1", ["crm_resource", "--resource", "keystone", *unit_options])

    move(KEYSTONE_SITE, "--set-parameter", "unit", "--parameter-value", "apache2")
    try:
        yield
    finally:
        move("systemctl stop apache2; rm /etc/apache2/sites-enabled/keystone.conf", "--delete-parameter", "unit")


class TestFloatingAddress:
    @pytest.fixture(scope="class")
    @classmethod
    def workstation(cls, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Workstation]:
        directory = tmp_path_factory.mktemp("workstation")
        with ExitStack() as stack:
            if state.topology_file(NAME).exists():
                lab = open_lab(NAME, engine.connect())
                assert lab.topology.frontend.addresses, "this lab has no floating address: run `make lab-down`"
            else:
                lab = open_lab(NAME, engine.connect(), _TOPOLOGY, SUBNET)
                stack.callback(bringup.down, NAME, lab.client)
                bringup.up(lab, RELEASE, layout.topology_text(_TOPOLOGY, SUBNET))
            lab.wait_healthy(180)
            (directory / "clouds.yaml").write_bytes(cloud.clouds_yaml(lab))
            stack.enter_context(ssh_workstation(lab, directory))
            yield Workstation(lab, directory)

    @pytest.fixture(autouse=True)
    def without_earlier_bans(self, workstation: Workstation) -> None:
        """Each cut-off doubles the next ban, and a drill does not clear the sentinels' history."""
        forget_penalties(workstation.lab)

    def test_verdict_names_planted_mistakes(self, workstation: Workstation) -> None:
        """No service is restarted, so none reads the planted file."""
        lab = workstation.lab
        path = "/etc/nova/nova.conf.d/99-planted.conf"
        brokers = ",".join(f"openstack:{_PASSWORD}@{lab.address(node)}:5672" for node in lab.nodes)
        fragment = (
            f"[DEFAULT]\ntransport_url = rabbit://{brokers}/\n"
            "[keystone_authtoken]\nauth_url = http://n1:5000/v3\n"
            f"[api_database]\nconnection = mysql+pymysql://nova:{_PASSWORD}@{lab.address('n3')}/nova_api\n"
        )
        with ExitStack() as repairs:
            repairs.callback(lab.exec, "n1", ["crm_resource", "--clear", "--resource", _ADDRESS])
            for node in set(lab.nodes) - {holder(lab)}:
                lab.exec("n1", ["crm_resource", "--ban", "--resource", _ADDRESS, "--node", node])
            status = collect(lab.remote, timeout=30)
            repairs.callback(lab.exec, "n2", ["rm", path])
            lab.put("n2", [File(path, fragment.encode())])
            output = workstation.chaos("run", "power-off", "--allow-power", "--confirm=quorate", "--report=bad", rc=1)
        assert "The cluster did not pass." in output
        codes = sorted(weakness.code for weakness in read_report(workstation.directory / "bad").weaknesses)
        assert codes == ["nowhere-else-to-run", "rpc-without-proxy", "setting-on-one-node", "setting-on-one-node"]
        for cause in (
            f"the constraint cli-ban-{_ADDRESS}-on-",
            f"[keystone_authtoken] auth_url in {path} on n2 leads only to n1",
            f"[api_database] connection in {path} on n2 leads only to n3",
            "transport_url of nova on n2 leads straight to the brokers",
        ):
            assert cause in output
            assert cause in (workstation.directory / "bad/index.html").read_text()
            assert cause in (workstation.directory / "bad/junit.xml").read_text()
        assert not workstation.leaked_passwords(output, "bad")
        assert "stranded" in [row.pacemaker for row in status.problems]

    def test_verdict_names_a_foreign_cloud(self, workstation: Workstation) -> None:
        methods = []

        class OtherCloud(BaseHTTPRequestHandler):
            def log_request(self, *_: object) -> None:
                methods.append(self.command)

        # The workstation's own address in the lab's network, because loopback would be forwarded to a node.
        with socket.create_connection((workstation.lab.address("n1"), 22)) as connection:
            address = connection.getsockname()[0]
        with ThreadingHTTPServer((address, 0), OtherCloud) as server:
            threading.Thread(target=server.serve_forever, daemon=True).start()
            entry = cloud.cloud_settings(workstation.lab)
            entry["auth"]["auth_url"] = f"http://{address}:{server.server_port}/v3"
            (workstation.directory / "other.yaml").write_text(json.dumps({"clouds": {"demo": entry}}))
            try:
                workstation.chaos("run", "--confirm=quorate", "--report=other", rc=1, clouds="other.yaml")
            finally:
                server.shutdown()
        report = read_report(workstation.directory / "other")
        assert [weakness.code for weakness in report.weaknesses] == ["foreign-cloud"]
        assert report.entries == ()
        assert methods == ["GET"]

    def test_verdict_is_passed_after_a_power_off(self, workstation: Workstation) -> None:
        lab = workstation.lab
        folder = workstation.directory / "off"
        # Each role on a node of its own would cost another power-off.
        dc = lab.health().dc
        for address in ("vip-internal", _ADDRESS):
            if holder(lab, address) != dc:
                lab.exec("n1", ["crm_resource", "--move", "--resource", address, "--node", dc])
                try:
                    lab.settle()
                finally:
                    lab.exec("n1", ["crm_resource", "--clear", "--resource", address])
        target = holder(lab)
        cib = lab.cib()
        output = workstation.chaos("run", "power-off", "--allow-power", "--confirm=quorate", "--report=off")
        assert "The cluster passed." in output
        entries = read_report(folder).entries
        assert entries[0].nodes == (target,)
        assert len(entries) < 3
        for role in ("the holder of", "the active database server", "the DC"):
            assert any(role in entry.description for entry in entries)
        last = entries[-1]
        booted = datetime.fromisoformat(lab.power.state(last.nodes[0]).boot)
        assert (booted - datetime.fromisoformat(last.began)).total_seconds() > last.marks[HEALING]
        assert changes(cib, lab.cib()) == []
        assert not workstation.leaked_passwords(output, "off")

    def test_nothing_happens_without_the_name(self, workstation: Workstation) -> None:
        assert "Weak point" not in workstation.chaos("run", "--dry-run")
        assert "nothing was changed" in workstation.chaos("run", "kill-galera", "--confirm", "another", rc=2)
        assert not list(workstation.directory.glob("chaos-*"))

    def test_the_whole_drill_passes_and_leaves_nothing(self, workstation: Workstation) -> None:
        lab = workstation.lab
        folder = workstation.directory / "out"
        before = objects(lab)
        cib = lab.cib()
        output = workstation.chaos("run", "--allow-power", "--confirm=quorate", "--report=out", "--seed=1")
        assert not read_report(folder).skipped
        assert not etree.parse(folder / "junit.xml").xpath("//failure | //error")
        assert objects(lab) == before
        assert changes(cib, lab.cib()) == []
        assert not workstation.leaked_passwords(output, "out")

    def test_an_alarm_and_a_lock_are_undone(self, workstation: Workstation) -> None:
        lab = workstation.lab
        names = ("memory-alarm-on-other", "locked-table-on-other")
        alarms = "rabbitmqctl eval '{vm_memory_monitor:get_vm_memory_high_watermark(), rabbit_alarm:get_alarms()}.'"
        before = [lab.exec(node, ["sh", "-c", alarms]).out for node in lab.nodes]
        # Both hold up the clients of all nodes, until the majority stops that member.
        workstation.chaos("run", *names, "--allow-outage", "--confirm=quorate", "--report=sick")
        entries = read_report(workstation.directory / "sick").entries
        assert [entry.name for entry in entries if entry.injected and not entry.error] == list(names)
        assert [entry.lost for entry in entries] == [0, 0]
        assert [lab.exec(node, ["sh", "-c", alarms]).out for node in lab.nodes] == before
        assert nodes_where(lab, "ls /run/chaos.lock || ls /run/quorate-drill/*") == []

    def test_a_fence_device_that_cannot_switch_is_named(self, workstation: Workstation) -> None:
        lab = workstation.lab
        cib = lab.cib()
        with ExitStack() as repairs:
            for node in lab.nodes:
                # The device still passes its monitor.
                repairs.callback(lab.exec, node, ["mv", "/root/fence", _FENCE_AGENT])
                lab.exec(node, ["cp", "-p", _FENCE_AGENT, "/root/fence"])
                lab.exec(node, ["sed", "-i", 's/ else action)$/ else "broken")/', _FENCE_AGENT])
            workstation.chaos("run", "power-off-on-3", "--allow-power", "--confirm=quorate", "--report=fence", rc=1)
        assert "fence device" in likely_cause(read_report(workstation.directory / "fence").entries[0])
        assert changes(cib, lab.cib()) == []

    @pytest.mark.parametrize(
        ("scenario", "is_injected"),
        [
            ("hang-keystone", "ps -u keystone -o stat= | grep -q T"),
            ("partition-isolate-tcp-4567", f"iptables -S | grep -q {CHAIN}"),
        ],
        ids=["hang", "partition"],
    )
    def test_the_cluster_recovers_from_a_killed_run(
        self, workstation: Workstation, scenario: str, is_injected: str
    ) -> None:
        lab = workstation.lab
        before = objects(lab)
        began = int(time.time())
        with workstation.start("run", scenario, "--confirm", "quorate") as process:
            try:
                lab.wait_for(lambda: [] if nodes_where(lab, is_injected) or process.poll() else ["no fault yet"], 300)
            finally:
                process.kill()
        assert process.returncode == -9
        # The agents would end a hang too, so look for the timer's own message.
        acted = f"journalctl --since=@{began} -u 'quorate-undo-*' | grep -q 'undoing a fault'"
        lab.wait_for(lambda: [] if nodes_where(lab, acted) else ["no timer has acted"], 3 * undo.LEASE)
        lab.wait_for(lambda: nodes_where(lab, is_injected), undo.LEASE)
        lab.wait_healthy(240)
        assert objects(lab) != before
        assert nodes_where(lab, f"pgrep -x {PROCESS_NAME}")
        workstation.chaos("clean")
        assert nodes_where(lab, f"pgrep -x {PROCESS_NAME}") == []
        assert objects(lab) == before

    def test_an_api_inside_apache_is_tested_without_its_neighbour(self, workstation: Workstation) -> None:
        lab = workstation.lab

        def keystones() -> dict[str, str]:
            return {node: lab.exec(node, ["pgrep", "--uid", "keystone", "apache2"]).out for node in lab.nodes}

        with keystone_in_apache(lab):
            apaches = [pid_of(lab, "dashboard", node) for node in lab.nodes]
            before = keystones()
            workstation.chaos("run", "hang-keystone", "--confirm=quorate", "--report=apache")
            (entry,) = read_report(workstation.directory / "apache").entries
            assert tuple(node for node, pids in keystones().items() if pids != before[node]) == entry.nodes
            assert [pid_of(lab, "dashboard", node) for node in lab.nodes] == apaches

    def test_an_unhealthy_cluster_is_refused(self, workstation: Workstation) -> None:
        managed = ["crm_resource", "--resource", "keystone-clone", "--meta"]
        workstation.lab.exec("n1", [*managed, "--set-parameter", "is-managed", "--parameter-value", "false"])
        try:
            assert "keystone is not managed" in workstation.chaos("run", "--confirm", "quorate", rc=1)
        finally:
            workstation.lab.exec("n1", [*managed, "--delete-parameter", "is-managed"])


@pytest.mark.stage("heartbeat")
def test_a_cluster_with_the_heartbeat_agents_is_measured(heartbeat_lab: Lab, tmp_path: Path) -> None:
    """The login uses sudo. The lab's ``clouds.yaml`` names the address of one node, which the run must find."""
    lab = heartbeat_lab
    names = ["kill-rabbitmq", "kill-galera"]
    options = ["--clouds", str(cloud.write_clouds_yaml(lab)), "--cloud", "demo", "--report", "out", "--seed", "1"]
    before = objects(lab)
    with ssh_workstation(lab, tmp_path):
        options += [*(f"--host={OPERATOR}@{node}" for node in lab.nodes), "--confirm", "quorate"]
        finish(start(tmp_path, "ssh -F ssh", "run", *names, *options), 1)
    report = read_report(tmp_path / "out")
    assert [(each.name, each.error) for each in report.entries] == [(name, "") for name in names]
    assert None not in [each.all_recovered_s for each in report.entries]
    assert {each.code for each in report.weaknesses} == {"endpoint-on-one-node", "rpc-without-proxy"}
    assert report.header.agents["galera"] == "ocf:heartbeat:galera"
    assert objects(lab) == before
