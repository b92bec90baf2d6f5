"""Image tags are content hashes: a change rebuilds only its own layer and those above it."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from quorate.admin.installer import contents
from quorate.lab import paths
from quorate.lab.images import layers
from quorate.lab.images.apt import Sources

SOURCES = Sources("bookworm", "http://a.example/debian", "http://s.example/debian-security")


def tags(sources: Sources = SOURCES, release: int = 12) -> dict[str, str]:
    return {layer.name: layer.tag for layer in layers.plan(release, sources)}


def test_the_same_inputs_give_the_same_tags() -> None:
    assert tags() == tags()


def test_each_layer_is_based_on_the_previous_one() -> None:
    chain = layers.plan(12, SOURCES)
    assert [layer.parent for layer in chain] == [
        layers.root_tag(12, SOURCES),
        *(layer.tag for layer in chain[:-1]),
    ]


def test_another_mirror_or_release_changes_every_layer() -> None:
    other = Sources("bookworm", "http://b.example/debian", "http://s.example/debian-security")
    assert not set(tags().values()) & set(tags(other).values())
    assert not set(tags().values()) & set(tags(release=13).values())


@pytest.fixture
def copied(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return a temporary copy of the project that a test may modify."""

    for name in ("lib", "agents", "admin", "debian"):
        shutil.copytree(paths.PROJECT / name, tmp_path / name, ignore=shutil.ignore_patterns("__pycache__"))
    shutil.copytree(paths.IMAGE, tmp_path / "image")
    shutil.copy(contents.SOURCE / "__init__.py", tmp_path)
    monkeypatch.setattr(contents, "SOURCE", tmp_path)
    monkeypatch.setattr(paths, "IMAGE", tmp_path / "image")
    return tmp_path


def changed(before: dict[str, str]) -> list[str]:
    return [name for name, tag in tags().items() if before[name] != tag]


def test_agent_change_rebuilds_only_the_last_layer(copied: Path) -> None:
    before = tags()
    (copied / "agents" / "keystone.py").write_text("# changed")
    assert changed(before) == ["node"]


def test_packaging_change_rebuilds_only_the_last_layer(copied: Path) -> None:
    before = tags()
    (copied / "debian/postinst").write_text("# changed")
    assert changed(before) == ["node"]


def test_bytecode_does_not_affect_the_tag(copied: Path) -> None:
    before = tags()
    (copied / "lib" / "__pycache__").mkdir(exist_ok=True)
    (copied / "lib" / "__pycache__" / "x.pyc").write_bytes(b"x")
    assert changed(before) == []


def test_configuration_change_keeps_the_package_layers(copied: Path) -> None:
    before = tags()
    (copied / "image/config/files/usr/lib/quorate-lab/boot").write_text("#!/bin/sh\n")
    assert changed(before) == ["config", "node"]


def test_no_file_of_the_image_names_a_mirror() -> None:
    for path in paths.IMAGE.rglob("*"):
        if path.is_file():
            assert b"http://deb." not in path.read_bytes(), path


def test_subpackages_and_scripts_affect_the_tag(copied: Path) -> None:
    before = tags()
    (copied / "agents" / "sentinel" / "daemon.py").write_text("# changed")
    assert changed(before) == ["node"]
    before = tags()
    (copied / "agents" / "node-command").write_text("# changed")
    assert changed(before) == ["node"]


def test_profiles_share_their_package_layers() -> None:
    default, cloud, full = (
        {layer.name: layer for layer in layers.plan(12, SOURCES, profile=name)} for name in ("default", "cloud", "full")
    )
    assert "cloud" not in default
    assert cloud["cloud"].parent == default["system"].tag
    assert full["overlay"].parent == cloud["cloud"].tag


def test_pruning_keeps_the_layers_of_other_profiles_but_not_outdated_ones(copied: Path) -> None:
    built = {layer.name: layer.tag for layer in layers.plan(12, SOURCES, profile="full")}
    (copied / "agents" / "keystone.py").write_text("# changed")
    kept = layers.current_tags(12, SOURCES)
    assert [name for name, tag in built.items() if tag not in kept] == ["node"]
    assert all(any(tag.startswith(f"quorate/{name}-") for tag in kept) for name in ("clients", "compute"))


def test_the_script_of_deploy_is_an_input_of_the_package_layers(copied: Path) -> None:
    before = tags()
    (copied / "admin/workstation/deploy/scripts/packages.sh").write_text("# changed")
    assert changed(before) == ["services", "system", "config", "node"]
