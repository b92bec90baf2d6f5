"""The output directory of ``quorate config render``: lasting secrets, and no change after a failure."""

from __future__ import annotations

import errno
from dataclasses import replace
from pathlib import Path

import pytest
from click.testing import CliRunner

from quorate.admin.workstation.nodeconfig.output import render_to
from quorate.cib.topology.reader import parse_topology
from quorate.cib.topology.starter import starter
from quorate.cli.main import quorate_command
from quorate.lib.errors import Problem

TOPOLOGY = parse_topology(starter())


def snapshot(root: Path) -> dict[Path, bytes | None]:
    return {path: path.read_bytes() if path.is_file() else None for path in root.rglob("*")}


def supply(root: Path, name: str, value: str) -> Path:
    path = root / "secrets" / name
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(value)
    return path


def test_command_writes_private_files_and_repeats_them_exactly(tmp_path: Path) -> None:
    topology = tmp_path / "topology.yaml"
    site = tmp_path / "site"
    topology.write_text(starter())
    result = CliRunner().invoke(quorate_command, ["config", "render", str(topology), "-o", str(site)])
    assert result.exit_code == 0
    assert (site / "secrets/amqp-password").read_text() not in result.output
    first = snapshot(site)
    assert {path.stat().st_mode & 0o777 for path in first if path.is_file()} == {0o600}
    assert render_to(TOPOLOGY, site)[1] == []
    assert snapshot(site) == first


def test_removed_nodes_and_services_lose_their_files_but_not_their_secrets(tmp_path: Path) -> None:
    render_to(TOPOLOGY, tmp_path)
    secrets = snapshot(tmp_path / "secrets")
    render_to(replace(TOPOLOGY.only(["galera"]), nodes=TOPOLOGY.nodes[:2]), tmp_path)
    assert not (tmp_path / "nodes/n3").exists()
    assert not (tmp_path / "nodes/n1/files/etc/nova").exists()
    assert snapshot(tmp_path / "secrets") == secrets


def test_supplied_secrets_are_used_and_made_private(tmp_path: Path) -> None:
    cookie = supply(tmp_path, "erlang-cookie", "EXISTING\n")
    for index in (0, 7, 8):
        supply(tmp_path, f"fernet-keys/{index}", str(index) * 43 + "=")
    render_to(TOPOLOGY, tmp_path)
    files = tmp_path / "nodes/n2/files"
    assert (files / "var/lib/rabbitmq/.erlang.cookie").read_text() == "EXISTING"
    assert {path.name for path in (files / "etc/keystone/fernet-keys").iterdir()} == {"0", "7", "8"}
    assert cookie.read_text() == "EXISTING\n"
    assert cookie.stat().st_mode & 0o777 == 0o600


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("horizon-secret-key", ""),
        ("nova-db-password", "sesame\nx"),
        ("amqp-password", "sesame#"),
        ("amqp-password", "sesame/"),
        ("corosync-authkey", "sesame"),
        ("fernet-keys/0", "sesame"),
        ("fernet-keys", "sesame"),
    ],
)
def test_unusable_secret_changes_nothing(tmp_path: Path, name: str, value: str) -> None:
    supply(tmp_path, name, value)
    before = snapshot(tmp_path)
    with pytest.raises(Problem, match=name) as refused:
        render_to(TOPOLOGY, tmp_path)
    assert "sesame" not in str(refused.value)
    assert "***" not in str(refused.value)
    assert snapshot(tmp_path) == before


@pytest.mark.parametrize("rendered_before", [False, True])
def test_failure_in_the_last_step_changes_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, rendered_before: bool
) -> None:
    site = tmp_path / "a/site"
    rename = Path.rename
    if rendered_before:
        render_to(TOPOLOGY.only(["galera"]), site)
    before = snapshot(tmp_path)

    def fail(path: Path, target: Path) -> Path:
        if path.name == "new":
            raise OSError(errno.ENOSPC, "No space left on device")
        return rename(path, target)

    monkeypatch.setattr(Path, "rename", fail)
    with pytest.raises(Problem, match="No space"):
        render_to(TOPOLOGY, site)
    assert snapshot(tmp_path) == before


def test_foreign_nodes_directory_is_not_replaced(tmp_path: Path) -> None:
    (tmp_path / "nodes/mine").mkdir(parents=True)
    with pytest.raises(Problem, match="nodes"):
        render_to(TOPOLOGY, tmp_path)
    assert set(snapshot(tmp_path)) == {tmp_path / "nodes", tmp_path / "nodes/mine"}
