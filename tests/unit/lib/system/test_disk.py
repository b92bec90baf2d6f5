"""The disk probe, on a real directory whose fsync the tests hold up or fail."""

from __future__ import annotations

import errno
import os
import threading
from pathlib import Path

import pytest

from quorate.lib.ocf.readiness import require_working_disk
from quorate.lib.rc import DEGRADED, OcfError
from quorate.lib.system.disk import DiskProbe, DiskProblem


def test_write_is_synced_and_leaves_no_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    seen = []
    monkeypatch.setattr(os, "fsync", lambda fd: seen.append((os.fstat(fd).st_size, list(tmp_path.iterdir()))))
    DiskProbe(str(tmp_path)).check(60)
    assert seen == [(1, [])]


def test_late_write_is_timed_and_no_second_one_begins(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    entered = threading.Event()
    thawed = threading.Event()
    writes = []

    def fsync(fd: int) -> None:
        writes.append(fd)
        entered.set()
        thawed.wait(60)

    monkeypatch.setattr(os, "fsync", fsync)
    probe = DiskProbe(str(tmp_path))
    with pytest.raises(OcfError, match="has not finished a write") as slow:
        require_working_disk(probe, 0)
    assert entered.wait(60)
    with pytest.raises(OcfError, match="has not finished a write"):
        require_working_disk(probe, 0.01)
    assert slow.value.rc == DEGRADED
    assert len(writes) == 1
    assert probe.seconds() >= 0.01
    thawed.set()
    probe.check(60)


def test_refused_write_is_forgotten_after_a_success(tmp_path: Path) -> None:
    probe = DiskProbe(str(tmp_path / "data"))
    with pytest.raises(DiskProblem, match="refuses writes: No such file"):
        probe.check(60)
    (tmp_path / "data").mkdir()
    probe.check(60)


def test_shortage_in_this_process_is_not_blamed_on_the_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    errors = [errno.EIO, errno.ENOMEM]

    def fsync(fd: int) -> None:
        raise OSError(errors.pop(), "failed")

    monkeypatch.setattr(os, "fsync", fsync)
    DiskProbe(str(tmp_path)).check(60)
    with pytest.raises(DiskProblem):
        DiskProbe(str(tmp_path)).check(60)
