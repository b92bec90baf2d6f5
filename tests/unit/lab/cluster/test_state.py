"""What a lab's folder keeps, and what a collection must not."""

from __future__ import annotations

from pathlib import Path
from typing import cast

import docker
import pytest

from quorate.lab.cluster import bringup, secrets, state
from quorate.lab.layout import state_dir
from quorate.lab.logs import collect
from quorate.lib.errors import Failed, Problem


@pytest.fixture(autouse=True)
def _own_state(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("QUORATE_STATE", str(tmp_path))


def test_secrets_are_made_once_and_kept_closed() -> None:
    home = state_dir("alpha")
    first = secrets.load_or_generate(home)
    assert secrets.load_or_generate(home).values() == first.values()
    assert home.stat().st_mode & 0o777 == 0o700
    assert (home / secrets.FILE).stat().st_mode & 0o777 == 0o600


def test_broken_secrets_are_one_sentence() -> None:
    home = state_dir("alpha")
    secrets.load_or_generate(home)
    (home / secrets.FILE).write_text("{}")
    with pytest.raises(Failed, match="does not hold a lab's secrets"):
        secrets.load_or_generate(home)


def test_a_record_is_read_back() -> None:
    kept = state.Record(12, ("a", "b"), True)
    state.write("alpha", kept)
    assert state.read("alpha") == kept


@pytest.mark.parametrize("text", ["", "{", "[]", '{"release": 12}', '{"containers": [], "what": 1}'])
def test_a_record_that_cannot_be_read_is_none(text: str) -> None:
    home = state_dir("alpha")
    home.mkdir(parents=True)
    (home / "record.json").write_text(text)
    assert state.read("alpha") is None


@pytest.mark.parametrize("name", ["", ".", "..", "a/b", "Alpha"])
def test_no_other_folder_passes_for_that_of_a_lab(name: str, tmp_path: Path) -> None:
    state.save_topology("alpha", "nodes: []")
    for touch in (state.forget, state.read, lambda name: bringup.down(name, cast(docker.DockerClient, None))):
        with pytest.raises(Problem, match="a lab's name is lower-case letters"):
            touch(name)
    assert state.topology_file("alpha").exists()


def test_forgetting_leaves_nothing(tmp_path: Path) -> None:
    state.save_topology("alpha", "nodes: []")
    state.forget("alpha")
    state.forget("alpha")
    assert list(tmp_path.iterdir()) == []


def test_one_command_at_a_time() -> None:
    with (
        state.locked("alpha"),
        pytest.raises(Failed, match="being changed by another command"),
        state.locked("alpha"),
    ):
        pass


def test_a_collection_is_cleaned_of_secrets(tmp_path: Path) -> None:
    root = tmp_path / "collection" / "n1"
    root.mkdir(parents=True)
    (root / "a.log").write_bytes(b"login with hunter2hunter2 ok\n\xff")
    (root / "b.log").write_bytes(b"nothing here")
    assert collect.clean(root.parent, [b"hunter2hunter2", b"short"]) == 1
    assert (root / "a.log").read_bytes() == b"login with (secret removed) ok\n\xff"
