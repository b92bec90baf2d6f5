"""``quorate status`` and ``quorate-status`` with real ssh, as on a cluster that is not a lab."""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from quorate.admin.status.report import Verdict
from quorate.lab.cluster.lab import Lab

_SET_UP = """
install -d -m 700 ~/.ssh; install -m 600 /dev/stdin ~/.ssh/id_ed25519
ssh-keygen -yf ~/.ssh/id_ed25519 >~/.ssh/authorized_keys; echo "* $(cat ~/.ssh/authorized_keys)" >~/.ssh/known_hosts
cp -p ~/.ssh/id_ed25519 /etc/ssh/ssh_host_ed25519_key; systemctl start systemd-user-sessions ssh
"""
_CLEAN_UP = "systemctl stop ssh; rm -r ~/.ssh /etc/ssh/ssh_host_ed25519_key"


@pytest.fixture
def workstation(lab: Lab, tmp_path: Path) -> Iterator[Path]:
    """A directory with the ssh configuration ``ssh``. The nodes can also log in to each other."""
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", tmp_path / "key"], check=True)
    (tmp_path / "known_hosts").write_text(f"* {(tmp_path / 'key.pub').read_text()}")
    hosts = "".join(f"Host {node}\nHostName {lab.address(node)}\n" for node in lab.nodes)
    (tmp_path / "ssh").write_text(f"IdentityFile key\nUserKnownHostsFile known_hosts\n{hosts}")
    try:
        for node in lab.nodes:
            lab.exec(node, ["sh", "-ec", _SET_UP], stdin=(tmp_path / "key").read_text())
        yield tmp_path
    finally:
        for node in lab.nodes:
            lab.exec(node, ["sh", "-c", _CLEAN_UP], check=False)


def test_every_node_is_checked_or_reported_as_unknown(lab: Lab, workstation: Path) -> None:
    def from_workstation() -> tuple[int, list[str]]:
        argv = [str(Path(sys.executable).with_name("quorate")), "status", "n2", "--json", "--ssh", "ssh -F ssh"]
        done = subprocess.run(argv, cwd=workstation, capture_output=True, text=True, check=False)
        return done.returncode, sorted(json.loads(done.stdout)["checked"])

    def from_node(*options: str) -> tuple[int, list[str]]:
        done = lab.exec("n1", ["quorate-status", "--json", *options], check=False)
        return done.rc, sorted(json.loads(done.out)["checked"])

    assert from_workstation() == from_node() == (Verdict.OK, ["n1", "n2", "n3"])
    lab.exec("n3", ["systemctl", "stop", "ssh"])
    assert from_workstation() == from_node() == (Verdict.UNKNOWN, ["n1", "n2"])
    assert from_node("--local") == (Verdict.OK, ["n1"])
