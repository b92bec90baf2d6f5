"""A real server whose data disk is not mounted after a boot. The directory below must not become a new member.

Galera's directory has the database that the package has created. The disks of RabbitMQ and NDB also hold the files in
which the agent records that the node has been a member. So in each case, only the mount tells the node from a new one.
"""

from __future__ import annotations

import pytest

from quorate.lab.docker import engine
from quorate.lib.rc import ERR_ARGS, SUCCESS
from tests.support.lab.pair import COOKIE, SMALL_VM
from tests.support.lab.sandbox import Sandbox, open_sandbox

pytestmark = [pytest.mark.stage("incidents"), pytest.mark.timeout(600)]

SMALL_NDB = {"replicas": 1, "data_memory": "64M"}


def mount_disk(node: Sandbox, directory: str) -> None:
    """Copy the files in *directory* to a disk that no fstab lists, and mount that disk there."""
    node.sh(f"cp -a {directory} /srv/disk; mount --bind /srv/disk {directory}")


def assert_starts_only_with_its_disk(node: Sandbox, agent: str, directory: str, **parameters: object) -> None:
    def succeed(action: str) -> None:
        outcome = node.agent(agent, action, timeout=300, supervisor="direct", **parameters)
        assert outcome.rc == SUCCESS, outcome.output

    succeed("start")
    succeed("stop")
    node.sh(f"umount --lazy {directory}")
    list_files = f"find {directory} | sort"
    files = node.sh(list_files)
    refusal = node.agent(agent, "start", supervisor="direct", **parameters)
    assert refusal.rc != SUCCESS, f"{agent} has started without its data"
    assert refusal.rc == ERR_ARGS, refusal.output
    assert f"{directory} is not mounted" in refusal.output
    assert node.sh(list_files) == files
    node.sh(f"mount --bind /srv/disk {directory}")
    succeed("start")


@pytest.mark.parametrize(("agent", "directory"), [("galera", "/var/lib/mysql"), ("rabbitmq", "/var/lib/rabbitmq")])
def test_galera_and_rabbitmq(systemd_sandbox: Sandbox, agent: str, directory: str) -> None:
    systemd_sandbox.sh(f"{COOKIE}; echo '{SMALL_VM}' >> /etc/rabbitmq/rabbitmq-env.conf")
    mount_disk(systemd_sandbox, directory)
    assert_starts_only_with_its_disk(systemd_sandbox, agent, directory)


@pytest.mark.stage("ndb")
def test_ndb(ndb_image: str) -> None:
    directory = "/var/lib/mysql-cluster"
    with open_sandbox(engine.connect(), ndb_image, systemd=True) as node:
        mount_disk(node, directory)
        started = node.agent("ndb-mgmd", "start", supervisor="direct", **SMALL_NDB)
        assert started.rc == SUCCESS, started.output
        assert_starts_only_with_its_disk(node, "ndb-data", directory)
