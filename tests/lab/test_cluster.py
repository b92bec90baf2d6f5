"""The lab itself: bring-up, command execution, fencing, status and input validation."""

from __future__ import annotations

import json
import multiprocessing
import os
import tarfile
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import docker.types
import pytest
from click.testing import CliRunner, Result

from quorate.admin.workstation import bundle
from quorate.admin.workstation.cluster import File
from quorate.admin.workstation.nodeconfig.render import render
from quorate.admin.workstation.nodeconfig.secrets import Secrets
from quorate.cli.main import quorate_command
from quorate.lab import layout
from quorate.lab.cluster import config
from quorate.lab.docker import bringup, containers, engine, state
from quorate.lab.docker.lab import Lab, open_lab
from quorate.lab.images import layers
from quorate.lab.layout import state_dir
from quorate.lib.cluster.remote import TimedOut
from quorate.lib.errors import Failed, Problem, Unavailable
from tests.support.lab.release import RELEASE, TOPOLOGY

pytestmark = pytest.mark.stage("harness")

NAMES = ("n1", "n2", "n3")


def cli(*arguments: str) -> Result:
    return CliRunner().invoke(quorate_command, ["lab", *arguments])


def test_three_nodes_are_online_with_quorum(lab: Lab) -> None:
    health = lab.health()
    assert health.quorate
    assert [(node.name, node.online) for node in health.nodes] == [(name, True) for name in NAMES]
    assert lab.health_problems() == ()


def test_up_is_idempotent(lab: Lab) -> None:
    before = {c.id: c.attrs["State"]["StartedAt"] for c in containers.of_lab(lab.client, lab.name)}
    text = state.topology_file(lab.name).read_text()
    assert bringup.up(lab, RELEASE, text) is False
    assert {c.id: c.attrs["State"]["StartedAt"] for c in containers.of_lab(lab.client, lab.name)} == before


def test_a_fresh_image_holds_no_secret(lab: Lab) -> None:
    image = layers.ensure(lab.client, release=RELEASE)
    secret_files = lab.client.containers.run(
        image,
        [
            "find",
            *("/var/lib/rabbitmq/.erlang.cookie", "/etc/corosync/authkey"),
            *("/etc/pacemaker/authkey", "/etc/keystone/fernet-keys", "/etc/keystone/credential-keys"),
            *("/var/lib/openstack-dashboard/secret-key", "/etc/quorate"),
            *("-type", "f"),
        ],
        remove=True,
        network_mode="none",
        entrypoint=["sh", "-c", '"$@" 2>/dev/null || true', "sh"],
    )
    assert secret_files == b""
    options = lab.client.containers.run(
        image, "/etc/mysql/debian.cnf", entrypoint="cat", remove=True, network_mode="none"
    )
    assert b"password" not in options


def test_secrets_have_strict_permissions_and_are_not_in_container_metadata(lab: Lab) -> None:
    for file in render(config.with_lab_settings(lab.topology), Secrets(lab.secrets.files)).files["n1"]:
        if file.mode & 0o004 == 0:
            actual = lab.exec("n1", ["stat", "-c", "%a %U %G", file.path]).out.split()
            assert actual == [f"{file.mode:o}", file.owner, file.group], file.path
    for container in containers.of_lab(lab.client, lab.name):
        attributes = str(container.attrs)
        assert not [secret for secret in lab.secrets.values() if secret in attributes]


def test_nodes_have_no_docker_socket(lab: Lab) -> None:
    for node in lab.nodes:
        assert lab.exec(node, ["test", "-e", "/var/run/docker.sock"], check=False).rc == 1


def test_each_database_is_synced_behind_the_proxy(lab: Lab) -> None:
    """The active HAProxy backend and both backups pass their health checks."""
    for node in lab.nodes:
        command = "echo 'show stat' | socat - UNIX-CONNECT:/run/haproxy/admin.sock | cut -d, -f1,2,18"
        rows = dict(line.rsplit(",", 1) for line in lab.exec(node, ["sh", "-c", command]).out.splitlines() if line)
        assert [rows[f"galera,{name}"] for name in NAMES] == ["UP"] * 3
        assert [rows[f"galera-majority,{name}"] for name in NAMES] == ["UP"] * 3
        assert [rows[f"keystone,{name}"] for name in NAMES] == ["UP"] * 3


# -- commands ------------------------------------------------------------------------------------------------


def test_a_row_can_be_updated_after_another_session_has_changed_it(lab: Lab) -> None:
    """Regression: MariaDB 11.8 answered with error 1020 by default, and Nova failed to delete a server."""
    script = """
    CREATE OR REPLACE DATABASE concurrent; USE concurrent;
    CREATE TABLE counter (id INT PRIMARY KEY, n INT); INSERT INTO counter VALUES (1, 0);
    BEGIN; SELECT n FROM counter;
    system mariadb -e 'UPDATE concurrent.counter SET n = n + 1'
    UPDATE counter SET n = n + 1; COMMIT; SELECT n FROM counter;
    """
    try:
        assert lab.exec("n1", ["mariadb", "-NB"], stdin=script).out.split() == ["0", "2"]
    finally:
        lab.exec("n1", ["mariadb", "-e", "DROP DATABASE IF EXISTS concurrent"])


def test_exec_returns_stdout_stderr_and_exit_code(lab: Lab) -> None:
    script = "cat; printf err >&2; exit 7"
    result = lab.exec("n2", ["sh", "-c", script], stdin="some input", env={"X": "1"}, check=False)
    assert result.rc == 7
    assert result.out == "some input"
    assert result.err == "err"
    with pytest.raises(Failed, match=r"node n2: `sh -c .* exited with code 7: err"):
        lab.exec("n2", ["sh", "-c", script], stdin="")


def test_fast_commands_lose_no_output(lab: Lab) -> None:
    assert [lab.exec("n1", ["echo", str(i)]).out for i in range(15)] == [f"{i}\n" for i in range(15)]


def test_large_output_is_not_truncated(lab: Lab) -> None:
    assert len(lab.exec("n1", ["head", "-c", "3000000", "/dev/zero"]).out) == 3_000_000


def test_exec_timeout_kills_the_remote_command(lab: Lab) -> None:
    started_at = time.monotonic()
    with pytest.raises(TimedOut, match="timed out after 1 s"):
        lab.exec("n1", ["sleep", "4321"], timeout=1.0)
    assert time.monotonic() - started_at < 10
    assert lab.exec("n1", ["pgrep", "-f", "^sleep 4321"], check=False).out == ""


def test_exec_rejects_an_unknown_node(lab: Lab) -> None:
    with pytest.raises(Problem, match="no node 'n9'"):
        lab.exec("n9", ["true"])


# -- power ---------------------------------------------------------------------------------------------------


def test_gateway_fences_only_nodes_of_its_own_lab(lab: Lab) -> None:
    """It must refuse to power off itself or any other container."""
    image = layers.ensure(lab.client, release=RELEASE)
    labels = {engine.LAB_LABEL: "another", engine.ROLE_LABEL: "node", engine.NODE_LABEL: "foreign"}
    foreign = lab.client.containers.run(image, ["sleep", "300"], detach=True, labels=labels, network_mode="none")
    try:
        for plug in ("foreign", str(foreign.name), str(foreign.id), "gateway", lab.layout.gateway_container):
            rc, output = fence(lab, "off", plug)
            assert rc == 1
            assert "is not a node of the lab" in output
        foreign.reload()
        assert foreign.status == "running"
        gateway = lab.client.containers.get(lab.layout.gateway_container)
        assert gateway.status == "running"
    finally:
        foreign.remove(force=True)


def test_gateway_rejects_a_wrong_secret(lab: Lab) -> None:
    lab.put("n1", [File("/tmp/wrong.secret", b"wrong", mode=0o400)])
    assert fence(lab, "off", "n2", secret_file="/tmp/wrong.secret") == (1, "wrong secret")
    assert "n2" in lab.running()


def fence(lab: Lab, action: str, plug: str, **options: str) -> tuple[int, str]:
    arguments = {"action": action, "plug": plug, **options}
    text = "".join(f"{name}={value}\n" for name, value in arguments.items())
    result = lab.exec("n1", ["/usr/sbin/fence_quorate_lab"], stdin=text, check=False)
    return result.rc, result.err.strip().rsplit(": ", 1)[-1] if "secret" in result.err else result.err


def test_fencing_reboots_the_node(lab: Lab) -> None:
    victim = lab.container("n3")
    before = victim.attrs["State"]["StartedAt"]
    lab.exec("n3", ["touch", "/run/volatile", "/root/persistent"])
    lab.exec("n1", ["stonith_admin", "--reboot", "n3"], timeout=60)
    victim.reload()
    assert victim.attrs["State"]["StartedAt"] != before
    lab.wait_healthy(240)
    remaining = lab.exec("n3", ["ls", "/run/volatile", "/root/persistent"], check=False).out
    assert remaining == "/root/persistent\n"


@pytest.mark.stage("core")
def test_a_frozen_node_is_fenced(lab: Lab) -> None:
    victim = lab.container("n2")
    before = victim.attrs["State"]["StartedAt"]
    victim.pause()
    try:
        started_at = time.monotonic()
        with pytest.raises(Failed):
            lab.exec("n2", ["true"], timeout=2)
        assert time.monotonic() - started_at < 30
        deadline = time.monotonic() + 180
        while victim.attrs["State"]["StartedAt"] == before:
            assert time.monotonic() < deadline, "a frozen node was not fenced within 180 s"
            time.sleep(0.5)
            victim.reload()
    finally:
        victim.reload()
        if victim.status == "paused":
            victim.unpause()
    lab.wait_healthy(240)


# -- status and logs -------------------------------------------------------------------------------------------


def status(lab: Lab) -> Result:
    arguments = ["status", "--lab", lab.name, "--json", "--timeout", "60"]
    return CliRunner().invoke(quorate_command, arguments, catch_exceptions=False)


def test_status_as_json(lab: Lab) -> None:
    result = status(lab)
    assert result.exit_code == 0, result.output
    output = json.loads(result.output)
    assert output["verdict"] == "OK"
    galera = {
        row["node"]: (row["answers"], row["replication"]) for row in output["rows"] if row["resource"] == "galera"
    }
    assert galera == dict.fromkeys(NAMES, (True, "Synced, Primary of 3"))


def test_status_is_unhealthy_if_only_clients_see_the_failure(lab: Lab) -> None:
    # Monitors connect through the loopback interface, so they keep succeeding.
    rule = ["INPUT", "!", "-i", "lo", "-p", "tcp", "--dport", "8774", "-j", "REJECT"]
    lab.exec("n2", ["iptables", "-I", *rule])
    try:
        # The status reads the results of the sentinels, which have five seconds for any fault.
        time.sleep(5)
        result = status(lab)
        assert lab.health_problems() == ()
    finally:
        lab.exec("n2", ["iptables", "-D", *rule])
    assert result.exit_code == 1, result.output
    rows = json.loads(result.output)["rows"]
    problems = sorted((row["resource"], row["node"], row["affected_by"]) for row in rows if row["verdict"] != "OK")
    assert problems == [("dns-compute", "n2", "nova-api on n2"), ("nova-api", "n2", "")]


def test_the_command_line_runs_commands(lab: Lab) -> None:
    assert cli("exec", "n1", "--", "hostname").output == "n1\n"
    assert cli("exec", "n1", "--", "sh", "-c", "exit 5").exit_code == 5
    echoed = CliRunner().invoke(quorate_command, ["lab", "exec", "-i", "n1", "--", "cat"], input="to and fro")
    assert echoed.output == "to and fro"


def test_collected_archive_has_all_logs_and_no_secrets(lab: Lab, tmp_path: Path) -> None:
    target = tmp_path / "report.tar.gz"
    assert bundle.collect(lab.remote, target) == []
    with tarfile.open(target) as archive:
        names = set(archive.getnames())
        root = "quorate-bundle"
        expected = ("cib.xml", "crm_mon.txt", "log/pacemaker/pacemaker.log", "log/corosync/corosync.log")
        assert {f"{root}/{node}/{name}" for node in lab.nodes for name in expected} <= names
        secrets = [secret.encode() for secret in lab.secrets.values()]
        for member in archive.getmembers():
            content = archive.extractfile(member)
            if content is not None:
                data = content.read()
                assert not [secret for secret in secrets if secret in data], member.name
    with pytest.raises(Problem, match="exists already"):
        bundle.collect(lab.remote, target)


# -- bad input -------------------------------------------------------------------------------------------------


@pytest.fixture
def second_name() -> Iterator[str]:
    """A name for a second lab. The test must leave no containers or state under it."""
    name = "clash"
    bringup.down(name, engine.connect())
    yield name
    client = engine.connect()
    try:
        assert not containers.of_lab(client, name)
        assert not state_dir(name).exists()
    finally:
        bringup.down(name, client)


def bring_up_second(name: str, subnet: str | None) -> None:
    opened = open_lab(name, engine.connect(), TOPOLOGY, subnet)
    text = layout.topology_text(TOPOLOGY, subnet)
    bringup.up(opened, RELEASE, text, bare=True)


def test_up_reports_a_subnet_used_by_another_lab(lab: Lab, second_name: str) -> None:
    taken = f"is taken by the network '{lab.layout.network}' of the lab '{lab.name}'"
    with pytest.raises(Problem, match=taken):
        bring_up_second(second_name, lab.layout.subnet)
    assert not containers.networks_of(lab.client, second_name)


def test_rejected_up_leaves_the_running_lab_intact(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    """Covers a subnet that is in use, and a lab of the same name in another checkout."""
    pool = docker.types.IPAMPool(subnet="172.30.92.0/24")
    foreign = lab.client.networks.create("unrelated", ipam=docker.types.IPAMConfig(pool_configs=[pool]))
    try:
        with pytest.raises(Problem, match=r"172\.30\.92\.0/24.*the network 'unrelated'"):
            bring_up_second(lab.name, "172.30.92.0/24")
    finally:
        foreign.remove()
    with tempfile.TemporaryDirectory() as elsewhere, monkeypatch.context() as patch:
        patch.setenv("QUORATE_STATE", elsewhere)
        with pytest.raises(Problem, match=f"the lab '{lab.name}' is running and belongs to another checkout"):
            bring_up_second(lab.name, None)
        assert not state_dir(lab.name).exists()
    assert lab.running() == lab.nodes
    assert lab.health_problems() == ()


def test_up_reports_a_subnet_used_by_another_network(lab: Lab, second_name: str) -> None:
    pool = docker.types.IPAMPool(subnet="172.30.91.0/25")
    foreign = lab.client.networks.create("unrelated", ipam=docker.types.IPAMConfig(pool_configs=[pool]))
    try:
        with pytest.raises(Problem, match=r"172\.30\.91\.0/24.*the network 'unrelated' \(172\.30\.91\.0/25\)"):
            bring_up_second(second_name, "172.30.91.0/24")
    finally:
        foreign.remove()


def test_up_reports_a_container_name_conflict(lab: Lab, second_name: str) -> None:
    image = layers.ensure(lab.client, release=RELEASE)
    foreign = lab.client.containers.create(image, ["true"], name=f"{second_name}-n2", network_mode="none")
    try:
        with pytest.raises(Problem, match="container 'clash-n2' already exists and is not part of the lab 'clash'"):
            bring_up_second(second_name, "172.30.92.0/24")
        assert not containers.networks_of(lab.client, second_name)
    finally:
        foreign.remove(force=True)


def _connect_as_nobody(answers: multiprocessing.Queue[str]) -> None:
    os.setgroups([])
    os.setgid(65534)
    os.setuid(65534)
    try:
        engine.connect()
        answers.put("connected")
    except Unavailable as refusal:
        answers.put(str(refusal))


@pytest.mark.skipif(os.geteuid() != 0, reason="switching to an unprivileged user requires root")
def test_docker_permission_error_is_one_line(lab: Lab) -> None:
    context = multiprocessing.get_context("fork")
    answers: multiprocessing.Queue[str] = context.Queue()
    child = context.Process(target=_connect_as_nobody, args=(answers,))
    child.start()
    output = answers.get(timeout=30)
    child.join(10)
    assert output.startswith("no permission to use the Docker engine at ")
    assert "\n" not in output


def test_opening_an_unknown_lab_fails() -> None:
    with pytest.raises(Problem, match=r"there is no lab 'nowhere' here"):
        open_lab("nowhere", engine.connect())


def test_opening_a_lab_of_another_checkout_fails(lab: Lab, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("QUORATE_STATE", str(tmp_path))
    with pytest.raises(Problem, match=rf"belongs to another checkout, .* in {lab.folder.parents[1]}: run this there"):
        open_lab(lab.name, engine.connect())


def test_down_succeeds_if_the_lab_does_not_exist(second_name: str) -> None:
    assert cli("down", "--name", second_name).output.strip().endswith(f"there was no lab '{second_name}'")
