"""Creating, filling and removing a real loop-mounted disk. Mounting requires root."""

from __future__ import annotations

import dataclasses
import errno
import os
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import cast

import docker
import pytest

from quorate.lab.docker import disks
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
    small.unmount()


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


def test_power_loss_keeps_only_synced_writes(disk: disks.Disk) -> None:
    with (disk.data / "synced").open("wb", buffering=0) as file:
        file.write(b"kept")
        os.fsync(file.fileno())
        file.write(b" and lost")
    disk.drop_unsynced_writes()
    disk.remount()
    assert (disk.data / "synced").read_bytes() == b"kept"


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
