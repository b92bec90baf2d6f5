"""Glance must not write images below the mount point of a store that is not mounted."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from quorate.agents.common.mounts import FSTAB, MOUNTED
from quorate.agents.openstack.glance_api import GlanceApi
from quorate.lib.rc import ERR_ARGS, SUCCESS
from tests.support.calling import run_action
from tests.support.fake_host import HTTP_OK, FakeHost

STORE = "/var/lib/glance/images"
CONFIG = "/etc/glance/glance-api.conf"
CDROM = "/dev/sr0 /media/cdrom0 iso9660 noauto 0 0\n"


def nfs(point: str | Path) -> str:
    return f"storage:/images {point} nfs _netdev 0 0\n"


@pytest.fixture
def host() -> FakeHost:
    host = FakeHost()
    host.files.put(GlanceApi.default_binary, mode=0o755)
    host.files.put(CONFIG, "", 0o640)
    host.files.put(FSTAB, CDROM + nfs(STORE))
    host.on_spawn = lambda process: host.serve(("127.0.0.1", GlanceApi.port), HTTP_OK)
    return host


def act(host: FakeHost, action: str, depth: int = 0) -> tuple[int, str]:
    return run_action(GlanceApi, host, action, {"user": "nova"}, depth=depth, timeout=30)


def test_glance_starts_only_once_its_store_is_mounted(host: FakeHost) -> None:
    rc, reason = act(host, "start")
    assert rc == ERR_ARGS
    assert reason.startswith(f"{STORE} is not mounted")
    assert host.spawned == []
    host.files.put(MOUNTED, nfs(STORE))
    assert act(host, "start") == (SUCCESS, "")


@pytest.mark.parametrize(
    ("stores", "rc"), [("ceph:rbd", SUCCESS), ("local:file", SUCCESS), ("local:file, shared:file", ERR_ARGS)]
)
def test_only_the_file_stores_in_use_count(host: FakeHost, stores: str, rc: int) -> None:
    options = f"[DEFAULT]\nenabled_backends = {stores}\n[local]\nfilesystem_store_datadir = /srv/images\n"
    host.files.put(CONFIG, options, 0o640)
    assert act(host, "start")[0] == rc


def test_a_start_follows_a_link_to_the_store(host: FakeHost, tmp_path: Path) -> None:
    (tmp_path / "link").symlink_to(tmp_path / "nfs/images")
    host.files.put(CONFIG, f"[glance_store]\nfilesystem_store_datadir = {tmp_path}/link\n", 0o640)
    host.files.put(FSTAB, nfs(tmp_path / "nfs"))
    assert act(host, "start")[0] == ERR_ARGS


def test_the_deep_monitor_finds_a_later_unmount(host: FakeHost) -> None:
    host.files.put(MOUNTED, nfs(STORE))
    act(host, "start")
    host.files.put(MOUNTED, "")
    assert act(host, "monitor") == (SUCCESS, "")
    assert act(host, "monitor", depth=10)[0] == ERR_ARGS
    assert act(host, "stop") == (SUCCESS, "")


def test_the_deep_monitor_does_not_touch_a_mounted_store(host: FakeHost, monkeypatch: pytest.MonkeyPatch) -> None:
    """A hung NFS server would make the monitors of all nodes time out."""
    host.files.put(MOUNTED, nfs(STORE))
    act(host, "start")
    resolved: list[str] = []
    with monkeypatch.context() as patch:
        patch.setattr(os.path, "realpath", lambda path, **_: resolved.append(str(path)) or path)
        assert act(host, "monitor", depth=10) == (SUCCESS, "")
    assert STORE not in resolved
