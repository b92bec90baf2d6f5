"""The commands that change a cluster, with ``--lab``. They work on a lab with Galera or with NDB."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from quorate.lab.docker import state
from quorate.lab.docker.lab import Lab
from tests.support.lab.procedures import under_load

APIS = ("ping-keystone", "ping-nova-api")


def quorate(lab: Lab, *arguments: str | Path, rc: int = 0) -> str:
    argv = [Path(sys.executable).with_name("quorate"), *arguments, "--lab", lab.name]
    done = subprocess.run(argv, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    print(done.stdout)
    assert done.returncode == rc
    return done.stdout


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
        try:
            quorate(lab, "standby", lab.nodes[0], "--yes")
        finally:
            quorate(lab, "online", lab.nodes[0], "--yes")

    under_load(lab, tmp_path, take_out_and_bring_back, APIS, uninterrupted=APIS)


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
