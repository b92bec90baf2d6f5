"""`quorate chaos run --host` over real ssh, without the package ``docker``. QUORATE_RELEASE selects the release.

The tests of the class share one deployed cluster. Each leaves it healthy, so they can be selected with -k.
"""

from __future__ import annotations

import os
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from lxml import etree

from quorate.admin.workstation.cluster import File
from quorate.lab.audits.pacemaker import changes
from quorate.lab.cluster import cloud
from quorate.lab.cluster.iptables import CHAIN
from quorate.lab.docker.lab import Lab
from quorate.lab.drill import undo
from quorate.lab.report.conclusion import likely_cause
from quorate.lab.report.model import read_report
from tests.lab.test_deploy import THREE, guide_topology
from tests.support.clients import ApiClient
from tests.support.lab.release import RELEASE
from tests.support.lab.ssh import OPERATOR, WITHOUT_DOCKER, ssh_workstation
from tests.support.machines import NETWORK, Machines, stock_machines

pytestmark = pytest.mark.timeout(2400)

# The agent's readiness check has a new queue after each restart.
_OBJECTS = """
mariadb -NBe 'SHOW DATABASES; SELECT user, host FROM mysql.user ORDER BY 1, 2; SELECT name FROM nova_api.key_pairs'
rabbitmqctl -q list_users | sort; rabbitmqctl -q list_queues name | grep -v ^quorate-probe- | sort
"""
_HOSTS = ("--host=n1", "--host=n2", "--host=n3")
_FENCE_AGENT = "/usr/sbin/fence_quorate_lab"


def start(directory: Path, ssh: str, *arguments: str) -> subprocess.Popen[str]:
    print(f"$ quorate chaos {' '.join(arguments)}", flush=True)
    argv = [sys.executable, "-c", WITHOUT_DOCKER, "chaos", *arguments, "--ssh", ssh]
    environment = {name: value for name, value in os.environ.items() if not name.startswith("OS_")}
    environment |= {"QUORATE_STATE": str(directory / "state"), "PYTHONUNBUFFERED": "1"}
    pipe, null = subprocess.PIPE, subprocess.DEVNULL
    return subprocess.Popen(
        argv, cwd=directory, env=environment, text=True, stdin=null, stdout=pipe, stderr=subprocess.STDOUT
    )


def finish(process: subprocess.Popen[str], rc: int) -> str:
    with process:
        assert process.stdout
        output = "".join(line for line in process.stdout if print(line, end="", flush=True) is None)
    assert process.returncode == rc, output
    return output


def chaos(machines: Machines, *arguments: str, rc: int = 0) -> str:
    return finish(start(machines.directory, machines.ssh, *arguments, *_HOSTS), rc)


def objects(lab: Lab) -> list[str]:
    """Return the databases, accounts, key pairs, queues and firewall rules."""
    rules = [lab.exec(node, ["iptables", "-S"]).out for node in lab.nodes]
    return [*lab.exec("n1", ["sh", "-ec", _OBJECTS]).out.splitlines(), *rules]


def nodes_where(lab: Lab, script: str) -> list[str]:
    return [node for node in lab.running() if not lab.exec(node, ["sh", "-c", script], check=False).rc]


class TestDeployed:
    @pytest.fixture(scope="class")
    @classmethod
    def machines(cls, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Machines]:
        # Horizon would only make each boot slower.
        topology = guide_topology().replace("  dashboard: {}\n", "").replace(", dashboard: 80", "")
        with stock_machines(THREE, RELEASE, tmp_path_factory.mktemp("workstation")) as started:
            started.deploy(topology)
            yield started

    def test_nothing_happens_without_the_name(self, machines: Machines) -> None:
        assert "Weak point" not in chaos(machines, "run", "--dry-run")
        assert "nothing was changed" in chaos(machines, "run", "kill-galera", "--confirm", "another", rc=2)
        assert not list(machines.directory.glob("chaos-*"))

    def test_the_drill_passes_and_leaves_nothing(self, machines: Machines) -> None:
        lab, folder = machines.lab, machines.directory / "out"
        before, cib = objects(lab), lab.cib()
        output = chaos(machines, "run", "--allow-power", "--confirm", "quorate", "--report", "out", "--seed", "1")
        assert "The cluster passed." in output
        assert not read_report(folder).skipped
        assert not etree.parse(folder / "junit.xml").xpath("//failure | //error")
        assert (objects(lab), changes(cib, lab.cib())) == (before, [])
        texts = [output, *(file.read_text(errors="replace") for file in folder.rglob("*") if file.is_file())]
        passwords = {file.name: file.read_text().strip() for file in machines.site.glob("secrets/*password")}
        assert not [name for name, password in passwords.items() if any(password in text for text in texts)]

    def test_planted_faults_are_named(self, machines: Machines) -> None:
        lab, identity = machines.lab, ApiClient(machines.site / "clouds.yaml").connect().identity
        endpoint = next(each for each in identity.endpoints(interface="public") if ":8774" in each.url)
        fragment = f"[DEFAULT]\ntransport_url = rabbit://openstack:x@{NETWORK}11:5672/\n"
        fragment += "[oslo_messaging_rabbit]\nrabbit_quorum_queue = false\n"
        path = "/etc/nova/nova.conf.d/99-planted.conf"
        with ExitStack() as repairs:
            repairs.callback(identity.update_endpoint, endpoint.id, url=endpoint.url)
            identity.update_endpoint(endpoint.id, url=f"http://{NETWORK}11:8774/v2.1")
            repairs.callback(lab.exec, "n1", ["rabbitmqctl", "clear_policy", "planted"])
            lab.exec("n1", ["rabbitmqctl", "set_policy", "planted", "^conductor", '{"max-length":100000}'])
            repairs.callback(lab.exec, "n2", ["rm", path])
            lab.put("n2", [File(path, fragment.encode())])
            for node in THREE:
                # The device still passes its monitor, but cannot switch a node.
                repairs.callback(lab.exec, node, ["mv", "/root/fence", _FENCE_AGENT])
                lab.exec(node, ["cp", "-p", _FENCE_AGENT, "/root/fence"])
                lab.exec(node, ["sed", "-i", 's/ else action)$/ else "broken")/', _FENCE_AGENT])
            options = ("--allow-power", "--max-gap", "3", "--confirm", "quorate", "--report", "planted")
            output = chaos(machines, "run", "kill-rabbitmq-on-1", "power-off-on-3", *options, rc=1)
        report = read_report(machines.directory / "planted")
        assert {each.code for each in report.weaknesses} == {
            "endpoint-on-one-node",
            "one-broker",
            "unreplicated-queues",
        }
        causes = [likely_cause(entry, report.weaknesses) for entry in report.entries if not entry.expected]
        assert len(causes) == 2
        assert "Only one broker is in the transport_url of nova on n2" in causes[0]
        assert "fence device" in causes[1]
        assert "The cluster did not pass." in output

    @pytest.mark.parametrize(
        ("scenario", "is_injected"),
        [
            ("hang-keystone", "ps -u keystone -o stat= | grep -q T"),
            ("partition-isolate-tcp-4567", f"iptables -S | grep -q {CHAIN}"),
        ],
        ids=["hang", "partition"],
    )
    def test_the_cluster_recovers_from_a_killed_run(self, machines: Machines, scenario: str, is_injected: str) -> None:
        lab = machines.lab
        before, began = objects(lab), int(time.time())
        with start(machines.directory, machines.ssh, "run", scenario, "--confirm", "quorate", *_HOSTS) as process:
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
        chaos(machines, "clean")
        assert objects(lab) == before

    def test_an_unhealthy_cluster_is_refused(self, machines: Machines) -> None:
        managed = ["crm_resource", "--resource", "keystone-clone", "--meta"]
        machines.lab.exec("n1", [*managed, "--set-parameter", "is-managed", "--parameter-value", "false"])
        try:
            assert "keystone is not managed" in chaos(machines, "run", "--confirm", "quorate", rc=1)
        finally:
            machines.lab.exec("n1", [*managed, "--delete-parameter", "is-managed"])


def test_a_cluster_with_the_heartbeat_agents_is_measured(heartbeat_lab: Lab, tmp_path: Path) -> None:
    """The login uses sudo. The lab's ``clouds.yaml`` names the address of one node, which the run must find."""
    lab, names = heartbeat_lab, ["kill-rabbitmq", "kill-galera"]
    options = ["--clouds", str(cloud.write_clouds_yaml(lab)), "--cloud", "demo", "--report", "out", "--seed", "1"]
    before = objects(lab)
    with ssh_workstation(lab, tmp_path):
        options += [*(f"--host={OPERATOR}@{node}" for node in lab.nodes), "--confirm", "quorate"]
        finish(start(tmp_path, "ssh -F ssh", "run", *names, *options), 1)
    report = read_report(tmp_path / "out")
    assert [(each.name, each.error) for each in report.entries] == [(name, "") for name in names]
    assert None not in [each.all_recovered_s for each in report.entries]
    assert {each.code for each in report.weaknesses} == {"endpoint-on-one-node"}
    assert report.header.agents["galera"] == "ocf:heartbeat:galera"
    assert objects(lab) == before
