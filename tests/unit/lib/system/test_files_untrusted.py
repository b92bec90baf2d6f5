"""Root's file access in a directory that a service user controls."""

from __future__ import annotations

import os
import pwd
import socket
import ssl
import stat
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from quorate.agents.sentinel.watch.pidfiles import read_pid
from quorate.lib.ocf import Log
from quorate.lib.probes.tls import load_identity
from quorate.lib.system.files import RealFiles
from quorate.lib.system.host import RealHost
from quorate.lib.system.paths import UnsafePathError

pytestmark = [pytest.mark.root, pytest.mark.timeout(60)]

USER = pwd.getpwnam("nobody")
SECRET = b"31337\n"
files = RealFiles()


def owned(path: str) -> str:
    os.lchown(path, USER.pw_uid, USER.pw_gid)
    return path


def plant_link(target: str, path: str) -> None:
    os.symlink(os.path.abspath(target), path)
    owned(path)


@pytest.fixture(autouse=True)
def tree(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Work in a directory with root's etc/secret and the user's service/ and volume/. Check for descriptor leaks."""
    # The user cannot enter tmp_path, which would be a reason to refuse every link.
    with tempfile.TemporaryDirectory(dir="/tmp") as top:
        os.chmod(top, 0o755)
        monkeypatch.chdir(top)
        files.make_dir("etc", 0o755)
        files.write("etc/secret", SECRET)
        for name in ("service", "volume"):
            files.make_dir(name, 0o750, USER.pw_name)
        before = len(os.listdir("/proc/self/fd"))
        yield
        assert len(os.listdir("/proc/self/fd")) <= before


ATTACKS: dict[str, Callable[[str], object]] = {
    "symlink": lambda path: plant_link("etc/secret", path),
    "renamed symlink": lambda path: os.symlink("../etc/secret", path),
    "hard link": lambda path: os.link("etc/secret", path),
    "renamed file": lambda path: os.rename("etc/secret", path),
    "fifo": lambda path: (os.mkfifo(path), owned(path)),
    "device": lambda path: plant_link("/dev/zero", path),
    "proc": lambda path: plant_link("/proc/self/maps", path),
    "loop": lambda path: plant_link(path, path),
}


@pytest.mark.parametrize(("uid", "mode"), [(USER.pw_uid, 0o750), (USER.pw_uid, 0o1777), (0, 0o770), (0, 0o777)])
@pytest.mark.parametrize("attack", ATTACKS)
def test_planted_entry_is_refused_and_can_be_replaced(attack: str, uid: int, mode: int) -> None:
    os.chown("service", uid, -1)
    os.chmod("service", mode)
    path = "service/file"
    with open("etc/secret", "rb") as secret:
        ATTACKS[attack](path)
        with pytest.raises(UnsafePathError):
            files.read(path)
        with pytest.raises(UnsafePathError):
            files.chown(path, USER.pw_name)
        with pytest.raises(UnsafePathError):
            RealHost().spawn(["/bin/echo"], user="", env={}, log=path, cwd="/")
        Log("test", {"HA_logfile": path}).info("message")
        assert files.exists(path)
        assert files.tail(path, 5) == []
        assert read_pid(path) == 0
        files.write(path, b"new")
        assert files.read(path) == b"new"
        assert secret.read() == SECRET
        assert os.fstat(secret.fileno()).st_uid == 0


@pytest.mark.parametrize("attack", ["symlink", "hard link", "fifo", "device"])
def test_planted_tls_key_is_refused(attack: str) -> None:
    ATTACKS[attack]("service/key")
    with pytest.raises(UnsafePathError):
        load_identity(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), "service/key", "service/key")


@pytest.mark.parametrize("mode", [0o755, 0o1777])
@pytest.mark.parametrize(
    "operation",
    [
        files.read,
        files.remove,
        lambda path: files.write(path, b""),
        lambda path: files.rename(path, "service/stolen"),
        lambda path: files.make_dir(f"{path}.d/sub", 0o755, USER.pw_name),
    ],
)
def test_symlinked_parent_is_refused(operation: Callable[[str], object], mode: int) -> None:
    os.chmod("etc", mode)
    plant_link("etc", "service/sub")
    with pytest.raises(UnsafePathError):
        operation("service/sub/secret")
    assert os.listdir("etc") == ["secret"]


@pytest.mark.parametrize("plant", [plant_link, os.rename])
def test_readable_file_in_private_directory_is_refused(plant: Callable[[str, str], None]) -> None:
    os.chmod("etc", 0o700)
    os.chmod("etc/secret", 0o644)
    plant("etc", "service/sub")
    with pytest.raises(UnsafePathError):
        files.read("service/sub/secret")
    with pytest.raises(UnsafePathError):
        RealHost().spawn(["/bin/true"], user=USER.pw_name, env={}, log="out", cwd="service/sub")


def test_parent_replaced_during_write_has_no_effect(monkeypatch: pytest.MonkeyPatch) -> None:
    files.make_dir("service/sub", 0o750, USER.pw_name)

    def replace_parent(*_: object) -> None:
        os.rename("service/sub", "service/moved")
        plant_link("etc", "service/sub")

    monkeypatch.setattr(os, "fchmod", replace_parent)
    files.write("service/sub/secret", b"new")
    assert Path("etc/secret").read_bytes() == SECRET
    assert Path("service/moved/secret").read_bytes() == b"new"


def test_directory_replaced_during_creation_keeps_its_owner(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "mkdir", lambda *_, **__: os.rename("etc", "service/sub"))
    with pytest.raises(UnsafePathError):
        files.make_dir("service/sub", 0o750, USER.pw_name)
    assert os.stat("service/sub").st_uid == 0


def test_link_to_another_users_socket_is_refused() -> None:
    with socket.socket(socket.AF_UNIX) as server:
        server.bind("etc/socket")
        server.listen()
        plant_link("etc/socket", "service/socket")
        with pytest.raises(UnsafePathError):
            RealHost().connect("service/socket", 1)
        owned("etc/socket")
        RealHost().connect("service/socket", 1).close()


def test_link_to_another_users_lock_file_has_no_file_id() -> None:
    plant_link("etc/secret", "service/lock")
    assert not RealHost().file_id("service/lock")
    owned("etc/secret")
    assert RealHost().file_id("service/lock")


def test_reads_and_scans_are_bounded() -> None:
    files.write("service/sparse", b"head")
    os.truncate("service/sparse", 1 << 30)
    with pytest.raises(UnsafePathError):
        files.read("service/sparse")
    assert files.head("service/sparse", 4) == b"head"
    os.makedirs("service" + "/deep" * 20)
    with pytest.raises(UnsafePathError):
        files.newest("service")


@pytest.mark.parametrize("directory", ["etc/link", "service/link", "service/by-root", "shared/link"])
def test_legitimate_symlinks_work(directory: str) -> None:
    files.make_dir("shared", 0o775)
    os.chown("shared", 0, 4242)
    for path in ("etc/link", "service/by-root", "shared/link"):
        os.symlink("../volume", path)
    plant_link("volume", "service/link")
    files.make_dir(f"{directory}/sub", 0o700, USER.pw_name)
    files.write(f"{directory}/old", b"data")
    files.rename(f"{directory}/old", f"{directory}/sub/new")
    assert files.read(f"{directory}/sub/new") == b"data"
    assert files.listdir(directory) == ["sub"]
    assert files.free(directory) > 0
    assert files.newest(directory) == os.stat("volume/sub/new").st_mtime
    files.remove(f"{directory}/sub/new")
    assert not files.exists(f"{directory}/sub/new")


def test_operators_credentials_in_service_directory_are_readable() -> None:
    os.rename("etc/secret", "service/config")
    assert files.read_secret("service/config") == SECRET
    os.chown("service/config", 0, USER.pw_gid)
    os.chmod("service/config", 0o640)
    assert files.read("service/config") == SECRET


def test_owner_is_set_before_rename_and_directories_are_synced(monkeypatch: pytest.MonkeyPatch) -> None:
    synced: list[object] = []

    def record(fd: int) -> None:
        status = os.fstat(fd)
        synced.append(os.listdir(fd) if stat.S_ISDIR(status.st_mode) else (status.st_uid, files.exists("etc/d/a")))

    os.remove("etc/secret")
    monkeypatch.setattr(os, "fsync", record)
    files.make_dir("etc/d", 0o755)
    files.write("etc/d/a", b"", user=USER.pw_name)
    files.rename("etc/d/a", "volume/b")
    files.remove("volume/b")
    assert synced == [[], ["d"], (USER.pw_uid, False), ["a"], ["b"], [], []]
