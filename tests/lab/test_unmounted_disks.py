"""A real server whose data disk is not mounted after a boot. The empty directory below must not become a new member."""

from __future__ import annotations

import pytest

from quorate.lab.docker import engine
from quorate.lib.rc import ERR_ARGS, SUCCESS
from tests.support.lab.pair import COOKIE
from tests.support.lab.sandbox import Sandbox, open_sandbox

pytestmark = [pytest.mark.stage("incidents"), pytest.mark.timeout(600)]

SMALL_NDB = {"replicas": 1, "data_memory": "64M"}


def mount_disk(node: Sandbox, directory: str) -> None:
    """Move the files in *directory* to a disk that no fstab lists, and mount that disk there."""
    node.sh(f"cp -a {directory} /srv/disk; find {directory} -mindepth 1 -delete; mount --bind /srv/disk {directory}")


def assert_starts_only_with_its_disk(node: Sandbox, agent: str, directory: str, **parameters: object) -> None:
    def succeed(action: str) -> None:
        outcome = node.agent(agent, action, timeout=300, supervisor="direct", **parameters)
        assert outcome.rc == SUCCESS, outcome.output

    succeed("start")
    succeed("stop")
    node.sh(f"umount --lazy {directory}")
    refusal = node.agent(agent, "start", supervisor="direct", **parameters)
    assert refusal.rc == ERR_ARGS
    assert f"{directory} is not mounted" in refusal.output
    assert node.sh(f"ls -A {directory}") == ""
    node.sh(f"mount --bind /srv/disk {directory}")
    succeed("start")


@pytest.mark.parametrize(
    ("agent", "directory"), [("galera", "/var/lib/mysql"), ("rabbitmq", "/var/lib/rabbitmq/mnesia")]
)
def test_galera_and_rabbitmq(systemd_sandbox: Sandbox, agent: str, directory: str) -> None:
    systemd_sandbox.sh(f"{COOKIE}; install -d -o rabbitmq -g rabbitmq /var/lib/rabbitmq/mnesia")
    mount_disk(systemd_sandbox, directory)
    assert_starts_only_with_its_disk(systemd_sandbox, agent, directory)


@pytest.mark.stage("ndb")
def test_ndb(ndb_image: str) -> None:
    directory = "/var/lib/mysql-cluster/data"
    with open_sandbox(engine.connect(), ndb_image, systemd=True) as node:
        node.sh(f"install -d -o mysql -g mysql {directory}")
        mount_disk(node, directory)
        assert node.agent("ndb-mgmd", "start", supervisor="direct", **SMALL_NDB).rc == SUCCESS
        assert_starts_only_with_its_disk(node, "ndb-data", directory)
