"""Upgrades, removal and refusals of the installer, in a staging directory."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from quorate.admin.installer import contents, operations, snapshots
from quorate.admin.installer.tree import Files, read_tree, write_tree
from quorate.lib.errors import Failed


def code(text: str) -> Files:
    return {"__init__.py": (text.encode(), 0o644)}


def versions(root: Path) -> set[str]:
    return {path.read_text() for path in (root / snapshots.SNAPSHOTS).glob("*/quorate/__init__.py")}


@pytest.fixture(autouse=True)
def little_code(monkeypatch: pytest.MonkeyPatch) -> None:
    """Save the time of compiling the agents. tests/conformance runs the real ones."""
    monkeypatch.setattr(contents, "code", lambda: code("1"))


def test_old_code_is_kept_until_the_node_has_rebooted(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for version in "1233":
        snapshots.activate(tmp_path, code(version))
    assert len(list((tmp_path / snapshots.SNAPSHOTS).iterdir())) == 3
    (tmp_path / "boot_id").write_text("next boot")
    monkeypatch.setattr(snapshots, "_BOOT_ID", tmp_path / "boot_id")
    snapshots.activate(tmp_path, code("4"))
    assert versions(tmp_path) == {"3", "4"}


def test_code_that_does_not_compile_is_not_activated(tmp_path: Path) -> None:
    snapshots.activate(tmp_path, code("1"))
    with pytest.raises(Failed, match="SyntaxError"):
        snapshots.activate(tmp_path, code("("))
    assert read_tree(tmp_path / snapshots.LINK) == code("1")
    assert versions(tmp_path) == {"1"}


def test_install_replaces_a_plain_directory_and_repairs_damage(tmp_path: Path) -> None:
    for _ in range(2):
        write_tree(tmp_path / snapshots.LINK, code("other"))
        operations.install(tmp_path)
        assert read_tree(tmp_path / snapshots.LINK) == code("1")


def test_only_our_own_files_are_removed(tmp_path: Path) -> None:
    operations.install(tmp_path)
    obsolete = f"{contents.PROVIDER}/obsolete"
    kept = dict.fromkeys((f"{contents.PROVIDER}/local", contents.LOGROTATE, "usr/bin/ls"), (b"mine", 0o644))
    write_tree(tmp_path, {obsolete: (b"", 0o755), **kept})
    with (tmp_path / operations.MANIFEST).open("a") as manifest:
        manifest.write(f"{obsolete}\nusr/lib/quorate/../../bin/ls\n")
    operations.install(tmp_path)
    assert not (tmp_path / obsolete).exists()
    assert operations.uninstall(tmp_path)
    assert read_tree(tmp_path) == kept
    assert not operations.uninstall(tmp_path)


def test_the_files_of_the_package_are_left_alone(tmp_path: Path) -> None:
    operations.stage_package(tmp_path)
    before = read_tree(tmp_path)
    for operation in (operations.install, operations.uninstall):
        with pytest.raises(Failed, match=operations.PACKAGE):
            operation(tmp_path)
    assert read_tree(tmp_path) == before


def test_pacemaker_can_read_the_agents_whatever_the_umask(tmp_path: Path) -> None:
    previous = os.umask(0o077)
    try:
        operations.install(tmp_path)
    finally:
        os.umask(previous)
    assert {path.stat().st_mode & 0o777 for path in tmp_path.rglob("*")} == {0o644, 0o755}


def test_an_unwritable_path_is_named(tmp_path: Path) -> None:
    (tmp_path / "usr").touch()
    with pytest.raises(Failed, match=f"{tmp_path}/usr"):
        operations.install(tmp_path)
