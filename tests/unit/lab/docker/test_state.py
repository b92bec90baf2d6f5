"""A lab's state directory: secrets, record and locks."""

from __future__ import annotations

from pathlib import Path
from typing import cast

import docker
import pytest

from quorate.lab.cluster import secrets
from quorate.lab.docker import bringup, state
from quorate.lab.layout import state_dir
from quorate.lib.errors import Failed, Problem


@pytest.fixture(autouse=True)
def _own_state(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("QUORATE_STATE", str(tmp_path))


def test_secrets_are_generated_once_with_private_permissions() -> None:
    directory = state_dir("alpha")
    first = secrets.load_or_generate(directory)
    assert secrets.load_or_generate(directory).values() == first.values()
    assert directory.stat().st_mode & 0o777 == 0o700
    assert (directory / "site/secrets/admin-password").stat().st_mode & 0o777 == 0o600


def test_unusable_site_directory_raises() -> None:
    directory = state_dir("alpha")
    directory.mkdir(parents=True)
    (directory / secrets.SITE).touch()
    with pytest.raises(Failed, match="cannot use the lab's secrets"):
        secrets.load_or_generate(directory)


def test_record_round_trip() -> None:
    record = state.CreationRecord(12, ("a", "b"), provisioned=True)
    state.write("alpha", record)
    assert state.read("alpha") == record


@pytest.mark.parametrize("text", ["", "{", "[]", '{"release": 12}', '{"containers": [], "what": 1}'])
def test_unreadable_record_is_none(text: str) -> None:
    directory = state_dir("alpha")
    directory.mkdir(parents=True)
    (directory / "record.json").write_text(text)
    assert state.read("alpha") is None


@pytest.mark.parametrize("name", ["", ".", "..", "a/b", "Alpha"])
def test_invalid_lab_name_cannot_select_another_directory(name: str, tmp_path: Path) -> None:
    state.save_topology("alpha", "nodes: []")
    for operation in (state.delete, state.read, lambda name: bringup.down(name, cast(docker.DockerClient, None))):
        with pytest.raises(Problem, match="invalid lab name"):
            operation(name)
    assert state.topology_file("alpha").exists()


def test_deleting_state_is_complete_and_idempotent(tmp_path: Path) -> None:
    state.save_topology("alpha", "nodes: []")
    state.delete("alpha")
    state.delete("alpha")
    assert list(tmp_path.iterdir()) == []


def test_lock_excludes_a_second_command() -> None:
    with (
        state.locked("alpha"),
        pytest.raises(Failed, match="being changed by another command"),
        state.locked("alpha"),
    ):
        pass
