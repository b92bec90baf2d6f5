"""The commands that change a cluster, with ``--lab``. They work on a lab with Galera or with NDB."""

from __future__ import annotations

import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import suppress
from pathlib import Path

import pytest

from quorate.admin.node.status.command import collect
from quorate.admin.workstation.cluster import File
from quorate.admin.workstation.deploy.services.accounts import sql
from quorate.lab.cluster import health
from quorate.lab.docker import engine, state
from quorate.lab.docker.lab import Lab, open_lab
from quorate.lib.cluster.remote import Unreachable
from quorate.lib.errors import Failed
from quorate.lib.ocf.declare import PID_FILE
from tests.support.lab.environment import NAME
from tests.support.lab.procedures import keep_alive_clients, under_load

pytestmark = pytest.mark.stage("tools")

APIS = ("ping-keystone", "ping-nova-api")


@pytest.fixture(scope="module")
def shared_lab() -> Lab:
    """The running lab, whatever its topology."""
    return open_lab(NAME, engine.connect())


def quorate(lab: Lab, *arguments: str | Path, rc: int = 0) -> str:
    argv = [Path(sys.executable).with_name("quorate"), *arguments, "--lab", lab.name]
    done = subprocess.run(argv, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    print(done.stdout)
    assert done.returncode == rc
    return done.stdout


def start_time(lab: Lab, node: str) -> str:
    """Return when the init process of *node* started. A container shares the boot id of its host."""
    return lab.exec(node, ["cut", "-d", " ", "-f", "22", "/proc/1/stat"]).out


def test_an_unchanged_topology_plans_nothing(lab: Lab) -> None:
    assert "The cluster matches the topology." in quorate(lab, "deploy", "--dry-run")
    assert "The cluster matches the topology." in quorate(lab, "deploy", state.topology_file(lab.name), "--dry-run")


def test_a_change_is_previewed_made_and_taken_back(lab: Lab, tmp_path: Path) -> None:
    original = tmp_path / "original.yaml"
    original.write_text(state.topology_file(lab.name).read_text())
    change = tmp_path / "change.yaml"
    change.write_text("config: {haproxy: {maxconn: 9000}}\n")
    assert "+    maxconn 9000" in quorate(lab, "deploy", "--overlay", change, "--dry-run", "--diff")
    try:
        quorate(lab, "deploy", "--overlay", change, "--yes")
        assert "The cluster matches the topology." in quorate(lab, "deploy", "--dry-run")
    finally:
        quorate(lab, "deploy", original, "--yes")


def test_a_standby_fails_no_request(lab: Lab, tmp_path: Path) -> None:
    def take_out_and_bring_back() -> None:
        with keep_alive_clients(lab):
            try:
                quorate(lab, "standby", lab.nodes[0], "--yes")
            finally:
                quorate(lab, "online", lab.nodes[0], "--yes")

    under_load(lab, tmp_path, take_out_and_bring_back, APIS, uninterrupted=APIS)


@pytest.mark.stage("address")
@pytest.mark.parametrize("command", [("restart", "haproxy"), ("restart", "--machines")], ids=" ".join)
def test_the_move_of_a_floating_address_fails_no_request(lab: Lab, tmp_path: Path, command: tuple[str, ...]) -> None:
    holders = [each.node for each in lab.health().instances if each.resource.startswith(("vip-", "alias-n"))]
    if not holders:
        pytest.skip("needs a lab with floating addresses")
    holder = holders[-1]

    def restart() -> None:
        with keep_alive_clients(lab):
            quorate(lab, *command, "--node", holder, "--yes")

    under_load(lab, tmp_path, restart, APIS, uninterrupted=APIS)
    for node in lab.nodes:
        assert "quorate_move" not in lab.exec(node, ["nft", "list", "tables"]).out
        assert "2013" not in lab.exec(node, ["ip", "rule"]).out


def test_a_backup_avoids_a_node_without_space(lab: Lab, tmp_path: Path) -> None:
    if lab.on_ndb:
        pytest.skip("every running data node takes part in NDB's backup")
    node = lab.nodes[-1]
    lab.exec(node, ["mount", "-t", "tmpfs", "-o", "size=64k", "full", "/var/backups"])
    try:
        assert f"{node} cannot make the backup" in quorate(lab, "backup", tmp_path / "backup.tar")
    finally:
        lab.exec(node, ["umount", "/var/backups"])
    assert "Expect an outage of about" in quorate(lab, "restore", tmp_path / "backup.tar", "--dry-run")


def test_an_upgrade_that_cannot_reach_a_repository_fails_and_reboots_nothing(lab: Lab) -> None:
    node = lab.nodes[-1]
    before = start_time(lab, node)
    source = File("/etc/apt/sources.list.d/closed.list", b"deb http://127.0.0.1:9/debian stable main\n")
    lab.put(node, [source])
    try:
        output = quorate(lab, "restart", "--machines", "--upgrade", "--node", node, "--yes", rc=1)
    finally:
        lab.exec(node, ["rm", source.path])
    assert "127.0.0.1:9" in output
    assert start_time(lab, node) == before


def test_a_restart_replaces_the_process_and_fails_no_request(lab: Lab, tmp_path: Path) -> None:
    def pid_files() -> set[str]:
        return {lab.exec(node, ["cat", PID_FILE.path("keystone")]).out for node in lab.nodes}

    def restart() -> None:
        quorate(lab, "restart", "keystone", "--yes")

    before = pid_files()
    under_load(lab, tmp_path, restart, APIS, uninterrupted=APIS)
    assert pid_files().isdisjoint(before)


def test_a_rotation_gives_all_nodes_the_same_new_fernet_keys(lab: Lab) -> None:
    def digests() -> set[str]:
        return {lab.exec(node, ["sh", "-c", "sha256sum /etc/keystone/fernet-keys/*"]).out for node in lab.nodes}

    before = digests()
    quorate(lab, "rotate", "fernet-keys", "--yes")
    (after,) = digests()
    assert after not in before
    health.wait_serving(lab)
    assert "The cluster matches the topology." in quorate(lab, "deploy", "--dry-run")


@pytest.mark.timeout(900)
def test_a_node_that_reboots_returns_by_itself(lab: Lab) -> None:
    node = lab.nodes[-1]
    before = start_time(lab, node)
    # The reboot may end the command before it has an exit code.
    with suppress(Unreachable):
        lab.exec(node, ["systemctl", "reboot"], check=False)

    def problems() -> list[str]:
        try:
            return [f"{node} has not rebooted"] if start_time(lab, node) == before else []
        except Failed as failure:
            return [str(failure)]

    lab.wait_for(problems, 300)
    health.wait_serving(lab)


@pytest.mark.timeout(1500)
def test_a_restore_brings_back_the_data_and_is_named_first_in_the_status(lab: Lab, tmp_path: Path) -> None:
    node = lab.nodes[0]
    archive = tmp_path / "backup.tar"
    quorate(lab, "backup", archive)
    sql(lab, node, "INSERT INTO keystone.region (id, description) VALUES ('after-the-backup', '')")
    outages = []
    with ThreadPoolExecutor(1) as pool:
        restore = pool.submit(quorate, lab, "restore", archive, "--allow-outage", "--yes")
        while not wait([restore], timeout=3).done:
            report = collect(lab.remote)
            if report.unavailable:
                outages.append(report)
        restore.result()
    assert outages
    assert {report.headline.partition(": ")[2].partition(".")[0] for report in outages} == {"A restore is running"}
    assert "after-the-backup" not in sql(lab, node, "SELECT id FROM keystone.region")
    health.wait_serving(lab)
