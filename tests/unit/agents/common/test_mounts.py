"""A data disk that is not mounted prevents the start of Galera, NDB and RabbitMQ."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import pytest

from quorate.agents.common.mounts import DATA_MOUNT, FSTAB, MOUNTED, UNIT_DIRECTORY, missing_mounts, require_outside
from quorate.agents.ndb.data import NdbData
from quorate.lib.rc import ERR_ARGS, SUCCESS, OcfError, Rc
from tests.support.fake_host import FakeCluster, FakeHost
from tests.support.galera_node import GaleraNode, others_wait_at
from tests.support.ndb_site import NAMES, Site
from tests.support.rabbit_starts import with_running_peers

ROOT = "/dev/sda1 / ext4 rw 0 0\n"


@dataclass
class Member:
    """A node whose start would succeed, and the mount *point* of its data."""

    host: FakeHost
    act: Callable[..., tuple[Rc, str]]
    point: str

    def mount(self, *, mounted: bool = True) -> None:
        self.host.files.put(MOUNTED, ROOT + (f"/dev/sdb1 {self.point} ext4 rw 0 0\n" if mounted else ""))

    def records(self) -> list[str]:
        return [path for path in self.host.files.content if path.endswith(".mount")]


def galera() -> Member:
    cluster = FakeCluster(NAMES)
    node = GaleraNode(cluster)
    node.grastate(12, 0)
    others_wait_at(cluster, 11)
    return Member(node.host, node.act, "/var/lib/mysql")


def ndb() -> Member:
    site = Site()
    site.states[12] = "STARTED"
    return Member(site.hosts["n1"], partial(site.act, NdbData), "/var/lib/mysql-cluster")


def rabbitmq() -> Member:
    node = with_running_peers(FakeCluster(NAMES))
    node.peer_members = node.members
    node.put_database()
    return Member(node.host, node.act, "/var/lib/rabbitmq")


@pytest.fixture(params=[galera, ndb, rabbitmq])
def member(request: pytest.FixtureRequest) -> Member:
    create: Callable[[], Member] = request.param
    return create()


def test_a_start_needs_the_mount_point_of_the_previous_one(member: Member) -> None:
    member.mount()
    assert member.act("start") == (SUCCESS, "")
    (record,) = member.records()
    member.host.processes.clear()
    member.host.spawned.clear()
    member.mount(mounted=False)
    rc, reason = member.act("start")
    assert rc == ERR_ARGS
    assert reason.startswith(f"{member.point} is not mounted")
    assert reason.endswith(record)
    assert len(reason) <= 127
    assert member.host.spawned == []
    member.host.files.remove(record)
    assert member.act("validate-all") == (SUCCESS, "")


def test_a_node_without_a_record_starts_once_the_disk_in_fstab_is_mounted(member: Member) -> None:
    member.host.files.put(FSTAB, f"{ROOT}LABEL=data {member.point}/ ext4 nofail\n")
    member.mount(mounted=False)
    assert member.act("start")[0] == ERR_ARGS
    assert member.host.spawned == []
    member.mount()
    assert member.act("start") == (SUCCESS, "")


def test_a_probe_records_the_mount_point_of_a_running_server() -> None:
    member = galera()
    member.act("start")
    member.mount()
    assert member.act("monitor", probe=True) == (SUCCESS, "")
    assert member.host.files.read(DATA_MOUNT.path("galera")) == b"/var/lib/mysql\n"


@pytest.mark.parametrize(
    ("file", "text", "is_missing"),
    [
        (FSTAB, "LABEL=data /srv/my\\040disk ext4", True),
        (FSTAB, "LABEL=data /srv ext4", True),
        (FSTAB, "#LABEL=data /srv ext4", False),
        (FSTAB, "LABEL=data /srv/my ext4\n/swapfile none swap\n/dev/sr0 /media/cdrom iso9660 noauto", False),
        (f"{UNIT_DIRECTORY}/srv.mount", "[Mount]\nWhat=LABEL=data\nWhere = /srv\n", True),
    ],
)
def test_only_a_mount_point_above_the_data_counts(file: str, text: str, is_missing: bool) -> None:
    files = FakeHost().files
    files.put(MOUNTED, ROOT)
    files.put(file, text)
    check = partial(require_outside, "/srv/my disk/db", missing_mounts(files))
    if is_missing:
        with pytest.raises(OcfError, match=f"correct {file}$"):
            check()
    else:
        check()


WITH_REAL_MOUNTS = """
import os, subprocess, sys
from quorate.agents.common import mounts
from quorate.lib.rc import OcfError
from quorate.lib.system.files import RealFiles

def check():
    try:
        mounts.require_recorded_mount(RealFiles(), "db")
        mounts.require_outside(data, mounts.missing_mounts(RealFiles()))
        print("accepted")
    except OcfError:
        print("refused")

disk, link = f"{sys.argv[1]}/data disk", f"{sys.argv[1]}/link"
data = f"{link}/db"
mounts.DATA_MOUNT.pattern = sys.argv[1] + "/{id}.mount"
os.mkdir(disk)
os.symlink(disk, link)
subprocess.check_call(["mount", "-t", "tmpfs", "old", disk])
mounts.record_mount(RealFiles(), "db", data)
check()
subprocess.check_call(["umount", disk])
check()
subprocess.check_call(["mount", "-t", "tmpfs", "new", disk])
check()
"""


@pytest.mark.root
def test_a_replaced_disk_is_accepted_and_an_unmounted_one_is_not(tmp_path: Path) -> None:
    argv = ["unshare", "--mount", sys.executable, "-c", WITH_REAL_MOUNTS, str(tmp_path)]
    assert subprocess.check_output(argv, text=True).split() == ["accepted", "refused", "accepted"]
