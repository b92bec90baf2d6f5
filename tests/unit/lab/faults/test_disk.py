"""Creating, filling, freezing and removing a real loop-mounted disk. Mounting requires root."""

from __future__ import annotations

import dataclasses
import errno
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import cast

import docker
import pytest

from quorate.lab.docker import disks
from quorate.lab.faults.composed.disks import COUNT_WRITES
from quorate.lab.guard.cgroups import ExhaustMemory
from quorate.lab.guard.container import CGROUPS, Container, ProgramSelector
from quorate.lab.guard.disks import ThrottleDisk
from quorate.lab.guard.requester import guarded
from quorate.lab.healing import retry
from quorate.lab.services import service
from quorate.lib.errors import Failed


@pytest.fixture
def disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[disks.Disk]:
    if reason := disks.unavailable_reason():
        pytest.skip(reason)
    monkeypatch.setenv("QUORATE_STATE", str(tmp_path))
    small = disks.Disk("unit", "n1", dataclasses.replace(service("rabbitmq"), disk=16 << 20))
    try:
        small.make()
    except Failed as failure:
        pytest.skip(str(failure))
    yield small
    small.thaw()
    # A writer that was blocked may not have exited yet.
    retry(small.unmount)


@pytest.mark.root
def test_filled_disk_rejects_writes_until_it_is_freed(disk: disks.Disk) -> None:
    kept = disk.data / "kept"
    kept.write_bytes(b"1")
    before = disk.free()
    disk.fill()
    assert disk.free() < 4096
    with pytest.raises(OSError, match="No space") as caught:
        kept.write_bytes(bytes(64 << 10))
    assert caught.value.errno == errno.ENOSPC
    assert [path.name for path in disk.data.iterdir()] == ["kept"], "the filler file must be hidden from the service"
    disk.unfill()
    disk.unfill()
    assert abs(disk.free() - before) <= 8192  # what `kept` grew by
    assert disk.image.stat().st_blocks * 512 < 16 << 20, "the image must stay sparse"


def test_disks_are_removed_for_node_names_with_dots(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("QUORATE_STATE", str(tmp_path))
    created = disks.disks_of("unit", ("n1.example.org", "n1"))
    assert len({disk.mount_point for disk in created}) == len(created)
    for disk in created:
        disk.mount_point.mkdir(parents=True)
        disk.image.touch()
    engine = SimpleNamespace(volumes=SimpleNamespace(list=lambda filters: []))
    assert disks.remove(cast(docker.DockerClient, engine), "unit") == len(created)
    assert not created[0].image.parent.exists()


@pytest.mark.root
def test_data_survives_a_remount(disk: disks.Disk) -> None:
    (disk.data / "kept").write_text("here")
    disk.unmount()
    assert not disk.mounted
    disk.mount()
    disk.mount()
    assert (disk.data / "kept").read_text() == "here"


@pytest.mark.root
def test_power_loss_keeps_only_synced_writes(disk: disks.Disk) -> None:
    with (disk.data / "synced").open("wb", buffering=0) as file:
        file.write(b"kept")
        os.fsync(file.fileno())
        file.write(b" and lost")
    disk.drop_unsynced_writes()
    # A test that runs beside this one may have copied the mount with `unshare`, and holds the disk until it ends.
    deadline = time.monotonic() + 120
    while True:
        try:
            disk.remount()
            break
        except Failed:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.5)
    assert (disk.data / "synced").read_bytes() == b"kept"


@pytest.mark.root
def test_guard_refuses_every_other_file_system(disk: disks.Disk) -> None:
    """Only the guard is called: if it were broken, the ioctl would stop this machine's file system."""

    def guard(subject: disks.Disk, path: Path) -> None:
        descriptor = os.open(path, os.O_RDONLY)
        try:
            subject.require_own_file_system(descriptor)
        finally:
            os.close(descriptor)

    guard(disk, disk.mount_point)
    with pytest.raises(Failed):
        guard(dataclasses.replace(disk, node="n2"), disk.mount_point)
    disk.unmount()
    for path in (disk.mount_point, Path("/"), Path("/proc")):
        with pytest.raises(Failed):
            guard(disk, path)


@pytest.fixture
def init() -> Iterator[subprocess.Popen[bytes]]:
    """Stands in for a node's first process."""
    with subprocess.Popen(["sleep", "120"]) as process:
        yield process
        process.kill()


def count_writes(disk: disks.Disk, prefix: str = "") -> int:
    argv = ["sh", "-c", f'{prefix} exec "$@"', "sh", sys.executable, "-IS", "-c", COUNT_WRITES, str(disk.data)]
    return int(subprocess.check_output(argv, timeout=60))


def await_write(disk: disks.Disk) -> None:
    assert subprocess.Popen(["touch", disk.data / "written"]).wait(30) == 0


@pytest.mark.root
def test_frozen_disk_blocks_writers_until_the_block_ends(disk: disks.Disk, init: subprocess.Popen[bytes]) -> None:
    with disk.frozen(Container(init.pid, ""), 60):
        with pytest.raises(Failed, match="busy"), disk.frozen(Container(init.pid, ""), 60):
            pass
        assert count_writes(disk) == 0, "the failed second freeze must not thaw the disk"
    await_write(disk)


@pytest.mark.root
@pytest.mark.parametrize("ending", ["time limit", "fencing", "lab down"])
def test_frozen_disk_thaws_without_being_healed(disk: disks.Disk, init: subprocess.Popen[bytes], ending: str) -> None:
    with disk.frozen(Container(init.pid, ""), 0.2 if ending == "time limit" else 60):
        if ending == "fencing":
            # It stays a zombie, like an init process that waits for its children.
            init.kill()
        elif ending == "lab down":
            disks.thaw_all(disk.lab, (disk.node,))
        await_write(disk)


@pytest.mark.root
def test_unmounted_disk_is_never_frozen(disk: disks.Disk, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(disks, "guarded", lambda *_, **__: pytest.fail("this would freeze the host's disk"))
    disk.unmount()
    with pytest.raises(Failed, match="is not the mounted disk"), disk.frozen(Container(os.getpid(), ""), 1):
        pass


@pytest.mark.root
def test_lab_can_be_removed_after_its_images_were_deleted(disk: disks.Disk) -> None:
    disk.image.unlink()
    disks.thaw_all(disk.lab, (disk.node,))
    disk.unmount()
    assert not disk.mount_point.is_mount()


@contextmanager
def cgroup_of(init: subprocess.Popen[bytes], controller: str) -> Iterator[Path]:
    """Stands in for a container's cgroup of a version 1 *controller*. *init* is in it."""
    folder = CGROUPS / controller / f"quorate-unit-{os.getpid()}"
    try:
        folder.mkdir()
    except OSError as error:
        pytest.skip(f"cannot create a cgroup: {error}")
    (folder / "cgroup.procs").write_text(str(init.pid))
    try:
        yield folder
    finally:
        init.kill()
        init.wait()
        subprocess.run(["sh", "-c", f"until rmdir {folder}; do sleep 0.1; done"], timeout=30, check=True)


@pytest.fixture
def cgroup(init: subprocess.Popen[bytes]) -> Iterator[Path]:
    with cgroup_of(init, "blkio") as folder:
        yield folder


@pytest.mark.root
def test_throttle_limits_writes_during_the_block(disk: disks.Disk, init: subprocess.Popen[bytes], cgroup: Path) -> None:
    throttle = ThrottleDisk(disk.device(), 10)
    assert throttle.unavailable_reason(Container(init.pid, "another-container"))
    file = cgroup / "blkio.throttle.write_iops_device"
    with guarded(Container(init.pid, cgroup.name), throttle, 60):
        assert file.read_text().split()[1] == "10"
        assert count_writes(disk, f"echo $$ >{cgroup}/cgroup.procs;") <= 20
    assert file.read_text() == ""


@pytest.mark.root
def test_oom_killer_ends_only_the_chosen_process(init: subprocess.Popen[bytes]) -> None:
    # The victim keeps its blocks. A freed block would be reused without the kernel, so the limit would not see it.
    allocate = "import time\nkept = []\nfor _ in range(1200): kept.append(b'x' * (1 << 18)); time.sleep(0.05)"
    with (
        cgroup_of(init, "pids") as processes,
        cgroup_of(init, "memory") as memory,
        subprocess.Popen([sys.executable, "-IS", "-c", allocate]) as victim,
    ):
        for group in (processes, memory):
            (group / "cgroup.procs").write_text(str(victim.pid))
        program = ProgramSelector((Path(f"/proc/{victim.pid}/comm").read_text().strip(),))
        with guarded(Container(init.pid, memory.name), ExhaustMemory((program,)), 60):
            assert victim.wait(30) == -9
        assert init.poll() is None
        assert [each for each in memory.iterdir() if each.is_dir()] == []
