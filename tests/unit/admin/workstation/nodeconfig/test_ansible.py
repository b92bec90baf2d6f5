"""The play for the hypervisors, run by ansible-core on this machine, in private namespaces, with a real HAProxy."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from quorate.admin.workstation.nodeconfig.output import PLAY, render_to
from quorate.cib.topology.reader import parse_topology

ANSIBLE = shutil.which("ansible-playbook", path=f"{Path(sys.executable).parent}:{os.environ['PATH']}")
TOPOLOGY = """
nodes: [{name: a, address: 192.0.2.1}]
fencing: none
services: {galera: {}, rabbitmq: {}, keystone: {}, placement: {}, nova-conductor: {}, nova-metadata: {},
  neutron-rpc-server: {}, nova-novncproxy: {}}
compute: {hosts: [compute1], metadata-redirect: {bridges: [br100]}}
"""
# Whatever the play writes to /etc ends up in ./etc, and its programs in ./sbin.
SANDBOX = """
mount -t overlay overlay -o "lowerdir=/etc,upperdir=$PWD/etc,workdir=$PWD/work" /etc
mount --bind sbin /usr/local/sbin
mount -t tmpfs tmpfs /run
mount -t tmpfs tmpfs /var/backups
ip link set lo up
ip address add 192.0.2.1/32 dev lo
[ -e no-broker ] || haproxy -D -f broker.cfg > /dev/null 2>&1
PATH=/usr/local/sbin:$PATH "$@"
"""
SYSTEMCTL = """#!/bin/sh
echo "$*" >> {calls}
case "$*" in *start\\ quorate-amqp-proxy.service) haproxy -D -f /etc/quorate/amqp-proxy.cfg > /dev/null 2>&1 ;; esac
"""


@pytest.fixture
def overlay_directories(tmp_path: Path) -> Iterator[None]:
    """Keep ./etc and ./work in memory. In a container, /tmp is on an overlay, which cannot be an upper directory."""
    with tempfile.TemporaryDirectory(dir="/dev/shm") as memory:
        for name in ("etc", "work"):
            Path(memory, name).mkdir()
            (tmp_path / name).symlink_to(Path(memory, name))
        yield


@pytest.mark.slow
@pytest.mark.root
@pytest.mark.usefixtures("overlay_directories")
@pytest.mark.skipif(
    not all((ANSIBLE, shutil.which("haproxy"), shutil.which("nft"))), reason="needs ansible-core, haproxy and nftables"
)
def test_play_installs_the_files_once_and_prints_no_secret(tmp_path: Path) -> None:
    site, calls = tmp_path / "site", tmp_path / "calls"
    output = []
    render_to(parse_topology(TOPOLOGY), site)
    (tmp_path / "sbin").mkdir()
    (tmp_path / "etc/group").write_text("root:x:0:\nnova:x:64060:\nneutron:x:64061:\n")
    (tmp_path / "sbin/systemctl").write_text(SYSTEMCTL.format(calls=calls))
    (tmp_path / "sbin/systemctl").chmod(0o755)
    # Its error page stands in for a broker's greeting.
    (tmp_path / "broker.cfg").write_text("global\n maxconn 9\nfrontend broker\n mode http\n bind :5671\n")
    (tmp_path / "inventory").write_text(
        f"[hypervisors]\ncompute1 ansible_connection=local ansible_python_interpreter={sys.executable}\n"
    )

    def play(*options: str) -> tuple[int, int]:
        """Return the numbers of changed and of failed tasks."""
        argv = [str(ANSIBLE), "-vvv", "--diff", "-i", "inventory", f"site/nodes/{PLAY}", *options]
        done = subprocess.run(
            ["unshare", "--mount", "--net", "--pid", "--fork", "--mount-proc", "sh", "-ec", SANDBOX, "sh", *argv],
            cwd=tmp_path,
            env={
                **os.environ,
                "LC_ALL": "C.UTF-8",
                "ANSIBLE_HOME": str(tmp_path),
                "ANSIBLE_REMOTE_TMP": "/run/ansible",
            },
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            check=False,
        )
        output.append(done.stdout + done.stderr)
        recap = re.search(r"compute1 +: ok=\d+ +changed=(\d+) .* failed=(\d+)", done.stdout)
        assert recap, output[-1][-3000:]
        return int(recap[1]), int(recap[2])

    nova = tmp_path / "etc/nova/nova.conf.d/60-quorate.conf"
    password = site / "secrets/hypervisor-amqp-password"
    assert play("--check") == (3, 0)
    assert not nova.exists()
    assert not calls.exists()
    (tmp_path / "no-broker").touch()
    assert play() == (1, 1)
    assert not nova.exists()
    assert "try-restart" not in calls.read_text()
    (tmp_path / "no-broker").unlink()
    assert play() == (3, 0)
    assert calls.read_text().index("restart quorate-console-filter") < calls.read_text().index("try-restart")
    old = password.read_text().strip()
    assert f"{old}@127.0.0.1:573/" in nova.read_text()
    assert nova.stat().st_gid == 64060
    assert nova.stat().st_mode & 0o777 == 0o640
    assert (tmp_path / "etc/systemd/system/quorate-compute.timer").exists()
    assert "enable --now" in calls.read_text()
    assert play() == (0, 0)
    assert calls.read_text().count("try-restart") == 1
    assert calls.read_text().count("restart quorate-amqp-proxy") == 1

    password.write_text("another-amqp-password")
    render_to(parse_topology(TOPOLOGY), site)
    assert play() == (0, 1)
    assert "has another password" in output[-1]
    assert play("-e", "options=--replace-passwords") == (2, 0)
    assert play("-e", "nodes=/nowhere") == (0, 1)

    stored = (site / "secrets").iterdir()
    secrets = [old, *(path.read_text().strip() for path in stored if path.name.endswith(("-password", "-secret")))]
    script = (site / "nodes/all-hypervisors/install.sh").read_text()
    encoded = re.findall(r"^[A-Za-z0-9+/]{76}$", script, re.MULTILINE)
    assert len(secrets) > 3
    assert encoded
    assert [each for each in (*secrets, *encoded) if each in "".join(output)] == []
