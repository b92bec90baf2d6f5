"""Atomic writes on the real file system."""

from __future__ import annotations

import errno
import os
from pathlib import Path

import pytest

from quorate.lib.system.files import RealFiles


def test_a_file_is_replaced_with_its_mode(tmp_path: Path) -> None:
    path = tmp_path / "record"
    RealFiles().write(str(path), b"one")
    RealFiles().write(str(path), b"two", 0o640)
    assert path.read_bytes() == b"two"
    assert path.stat().st_mode & 0o777 == 0o640
    assert os.listdir(tmp_path) == ["record"]


@pytest.mark.parametrize("call", ["write", "fsync", "rename"])
def test_full_disk_keeps_the_old_file_and_leaves_no_temporary(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, call: str
) -> None:
    path = tmp_path / "record"
    path.write_bytes(b"old")

    def full(*_: object, **__: object) -> int:
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(os, call, full)
    with pytest.raises(OSError, match="No space left"):
        RealFiles().write(str(path), b"new")
    assert path.read_bytes() == b"old"
    assert os.listdir(tmp_path) == ["record"]


def test_short_writes_are_continued(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    # A nearly full disk accepts part of a write and fails only on the next.
    real = os.write
    monkeypatch.setattr(os, "write", lambda fd, data: real(fd, data[:3]))
    RealFiles().write(str(tmp_path / "record"), b"a record of some length")
    assert (tmp_path / "record").read_bytes() == b"a record of some length"


@pytest.mark.parametrize(
    ("blocks", "inodes", "flags", "expected"),
    [
        ((1000, 900), (10, 5), 0, ""),
        ((0, 0), (0, 0), 0, ""),
        ((1000, 2), (10, 5), 0, "is full"),
        ((1000, 900), (10, 1), 0, "has no free inodes"),
        ((1000, 900), (10, 5), os.ST_RDONLY, "is read-only"),
    ],
)
def test_write_obstacle(
    monkeypatch: pytest.MonkeyPatch, blocks: tuple[int, int], inodes: tuple[int, int], flags: int, expected: str
) -> None:
    usage = os.statvfs_result((4096, 4096, *blocks, blocks[1], *inodes, inodes[1], flags, 255))
    monkeypatch.setattr(os, "statvfs", lambda _: usage)
    assert RealFiles().write_obstacle("/usr") == expected
