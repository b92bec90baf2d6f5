"""``quorate backup`` and ``quorate restore`` on simulated machines. tests/lab/test_backup.py has the real databases."""

from __future__ import annotations

import base64
import hashlib
import json
import os
import re
import shutil
import subprocess
import tarfile
import tracemalloc
from collections.abc import Sequence
from pathlib import Path
from types import SimpleNamespace
from typing import cast

import pytest

from quorate.admin.workstation.cluster import Cluster
from quorate.admin.workstation.deploy.backup import archive, transfer
from quorate.admin.workstation.deploy.backup.engine import INCOMING, OUTGOING, Space
from quorate.lib.cluster.remote import LocalRemote
from quorate.lib.errors import Failed, Problem
from quorate.lib.system.host import Result
from tests.support.deploy.archives import DAMAGES
from tests.support.deploy.workstation import Workstation, with_parameter

RESTORE = "restore backup.tar --yes --allow-outage"
STREAM = b"rows" * 10_000
STAGED = "/var/lib/mysql.restore"


class Servers:
    """Answers the commands that handle Galera's data. The next command with the words *failing* fails on n1."""

    def __init__(self, workstation: Workstation) -> None:
        self.machines = workstation.machines
        self.machines.intercept = self.answer
        self.cib_file = workstation.directory / "cib.xml"
        self.failing = ""
        self.free_blocks = 10**6
        self.leftovers: dict[tuple[str, str], int] = {}
        self.active = "n1"
        self.source = ""
        self.saved_accounts: dict[str, str] = {}
        self.actions: list[str] = []

    def answer(self, node: str, words: Sequence[str]) -> Result | None:
        state = self.machines.state
        if self.failing and set(self.failing.split()) <= set(words) and node == "n1":
            self.failing = ""
            return Result(1, "", "Input/output error")
        output = ""
        if words[0] == "transfer":
            if words[1] in ("make-empty", "remove"):
                self.leftovers.pop((node, words[2]), None)
            if words[1] == "append":
                assert not self.leftovers
            used = sum(size for (owner, _), size in self.leftovers.items() if owner == node)
            disk = {"device": 1, "block_size": 4096, "blocks": 10**6, "free_blocks": self.free_blocks - used // 4096}
            output = {
                "reclaimable": str(self.leftovers.get((node, words[2]), 0)),
                "size": str(len(STREAM)),
                "read": base64.b64encode(STREAM).decode(),
                "digest": hashlib.sha256(STREAM).hexdigest(),
                "file-system": json.dumps(disk),
            }.get(words[1], "")
        elif words[0] == "galera_backup":
            self.source = node
            self.saved_accounts = dict(state.accounts)
        elif words[0] == "galera_restore":
            self.restore(node, words[1])
            output = "true"
        elif words[0] == "crm_attribute":
            self.cib_file.write_text(state.cib)
            subprocess.run(words, env={"PATH": "/usr/sbin", "CIB_file": str(self.cib_file)}, check=True)
            state.cib = self.cib_file.read_text()
        elif "wsrep_local_state" in self.machines.commands[-1][1] and not self.machines.problem(node, "galera"):
            output = f"wsrep_local_state_comment\tSynced\nwsrep_cluster_size\t3\nclients\t{node == self.active:d}\n"
        else:
            return None
        return Result(0, output, "")

    def restore(self, node: str, action: str) -> None:
        if action in ("keep", "install_backup", "await_sst"):
            for machine in self.machines.state.machines.values():
                assert not {"galera", "keystone"} & machine.processes.keys()
        if action == "discard":
            self.leftovers.pop((node, STAGED), None)
        if action == "install_backup":
            self.machines.state.accounts = dict(self.saved_accounts)
        if node == "n1" and action != "examine":
            self.actions.append(action)


@pytest.fixture
def servers(workstation: Workstation) -> Servers:
    simulated = Servers(workstation)
    workstation.run("backup backup.tar")
    return simulated


def test_archive_is_private_and_needs_only_standard_tools(workstation: Workstation, servers: Servers) -> None:
    assert (workstation.directory / "backup.tar").stat().st_mode & 0o777 == 0o600
    script = "tar -xf backup.tar; sha256sum --check SHA256SUMS; diff -r secrets site/secrets"
    subprocess.run(["sh", "-ec", script], cwd=workstation.directory, check=True)
    assert "replaces no file" in workstation.run("backup backup.tar", code=2)


def test_a_file_that_appears_during_the_backup_is_not_replaced(tmp_path: Path) -> None:
    path = tmp_path / "backup.tar"
    with pytest.raises(Problem, match="replaces no file"), archive.create(path):
        path.write_text("from another cluster")
    assert path.read_text() == "from another cluster"
    assert list(tmp_path.iterdir()) == [path]


def test_directories_count_towards_the_limit_on_members(tmp_path: Path) -> None:
    directory = tarfile.TarInfo("secrets")
    directory.type = tarfile.DIRTYPE
    with tarfile.open(tmp_path / "backup.tar", "w") as tar:
        for _ in range(10_001):
            tar.addfile(directory)
    with pytest.raises(Problem, match="more than 10000 members"):
        archive.Archive(tmp_path / "backup.tar")


def test_archive_can_be_packed_again_but_not_piped(workstation: Workstation, servers: Servers) -> None:
    script = "tar -xf backup.tar; tar -cf again.tar manifest.json secrets database SHA256SUMS; mkfifo pipe"
    subprocess.run(["sh", "-ec", script], cwd=workstation.directory, check=True)
    workstation.run("restore again.tar --dry-run")
    assert "save the output of a pipe first" in workstation.refusal("restore pipe")


@pytest.mark.parametrize("name", ["site", "site/secrets"])
def test_backup_refuses_secrets_that_anyone_can_replace(workstation: Workstation, name: str) -> None:
    (workstation.directory / name).chmod(0o777)
    assert f"every account can change {name}," in workstation.run("backup backup.tar", code=2)


@pytest.mark.root
def test_backup_refuses_the_site_of_another_account(workstation: Workstation) -> None:
    shutil.chown(workstation.directory / "site", "nobody")
    assert "belongs to another account" in workstation.run("backup backup.tar", code=2)


@pytest.mark.parametrize(
    ("name", "cause"),
    [("-", "standard output"), ("unmounted/", "not a directory"), ("unmounted/backup.tar", "not a directory")],
)
def test_backup_takes_no_pipe_or_missing_directory_for_a_file(workstation: Workstation, name: str, cause: str) -> None:
    assert cause in workstation.run(f"backup {name}", code=2)


def test_backup_avoids_the_active_server_and_a_dead_node(workstation: Workstation, servers: Servers) -> None:
    assert servers.source == "n3"
    del workstation.machines.state.machines["n1"]
    servers.active = "n3"
    workstation.run("backup .")
    assert servers.source == "n2"


@pytest.mark.parametrize("failing", ["lock", "survey", "make-empty", "file-system", "galera_backup"])
def test_backup_uses_the_next_member_if_one_fails(workstation: Workstation, failing: str) -> None:
    servers = Servers(workstation)

    def answer(node: str, words: Sequence[str]) -> Result | None:
        if node == "n3" and failing in words[:2]:
            return Result(1, "", "No space left on device")
        return servers.answer(node, words)

    workstation.machines.intercept = answer
    workstation.run("backup backup.tar")
    assert servers.source == ("n3" if failing == "lock" else "n2")


def test_backup_avoids_a_synced_member_that_is_not_ready(workstation: Workstation) -> None:
    servers = Servers(workstation)
    galera = workstation.machines["n3"].processes["galera"]

    def answer(node: str, words: Sequence[str]) -> Result | None:
        galera.ready_at = float("inf") if words[0].endswith("quorate-status") else 0
        return servers.answer(node, words)

    workstation.machines.intercept = answer
    workstation.run("backup backup.tar")
    assert servers.source == "n2"


@pytest.mark.parametrize("failing", ["galera_backup", "digest"])
def test_failed_backup_leaves_nothing(workstation: Workstation, failing: str) -> None:
    servers = Servers(workstation)
    del workstation.machines.state.machines["n3"]
    servers.active = "n2"
    fail(workstation, "galera", "n2")
    servers.failing = failing
    workstation.run("backup backup.tar", code=1)
    assert not servers.failing
    assert not list(workstation.directory.glob("*backup*"))
    assert "quorate-last-backup" not in workstation.machines.state.cib


def test_deploy_keeps_the_time_of_the_backup(workstation: Workstation, servers: Servers) -> None:
    workstation.lints = True
    assert "matches the topology" in workstation.run("deploy --dry-run")
    assert "last-backup" not in workstation.run("deploy --yes", with_parameter("galera", "suspect_timeout: 7s"))
    assert 'name="quorate-last-backup" value="4000000000"' in workstation.machines.state.cib


@pytest.mark.parametrize("cause", DAMAGES)
def test_unusable_archive_is_refused(workstation: Workstation, servers: Servers, cause: str) -> None:
    DAMAGES[cause](workstation.directory / "backup.tar")
    assert cause in workstation.refusal("restore backup.tar")


def test_nothing_stops_without_consent_space_and_a_prepared_backup(workstation: Workstation, servers: Servers) -> None:
    assert "--allow-outage" in workstation.run("restore backup.tar --yes", code=2)
    assert "--yes" in workstation.run("restore backup.tar --allow-outage", code=2)
    servers.failing = "unpack"
    assert "preparing the backup failed" in workstation.refusal("restore backup.tar", code=1)
    servers.free_blocks = 10**5 + 15
    assert "MiB are needed" in workstation.refusal("restore backup.tar", code=1)
    assert not workstation.machines.events


@pytest.mark.parametrize("failing", ["keep", "install_backup", "discard", f"remove {INCOMING}"])
def test_resumed_restore_repeats_no_finished_step(workstation: Workstation, servers: Servers, failing: str) -> None:
    servers.failing = failing
    workstation.run(RESTORE, code=1)
    assert "a restore has not finished" in workstation.refusal("restart galera")
    workstation.run(RESTORE)
    assert servers.actions == ["unpack", "keep", "install_backup", "discard"]
    assert workstation.machines.serving("keystone") == ["n1", "n2", "n3"]
    assert not workstation.machines["n1"].markers
    assert "Copy the backup" in workstation.run("restore backup.tar --dry-run")


@pytest.mark.parametrize("path", [INCOMING, OUTGOING, STAGED])
def test_restore_counts_leftovers_as_free(workstation: Workstation, servers: Servers, path: str) -> None:
    servers.leftovers["n1", path] = 1 << 20
    servers.free_blocks = 10**5 + 15
    assert "MiB are needed" in workstation.refusal("restore backup.tar", code=1)
    servers.free_blocks = 10**5 + 20
    workstation.run("restore backup.tar --dry-run")
    assert servers.leftovers
    workstation.run(RESTORE)
    assert not servers.leftovers


def test_backup_removes_its_leftovers_before_it_checks_the_space(workstation: Workstation, servers: Servers) -> None:
    servers.leftovers["n3", OUTGOING] = 1 << 20
    servers.free_blocks = 10**5 + 10
    workstation.run("backup second.tar")


def test_links_to_the_data_are_not_reclaimable(tmp_path: Path) -> None:
    cluster = cast(Cluster, SimpleNamespace(remote=LocalRemote()))
    (node,) = cluster.remote.nodes
    staged = tmp_path / "staged"
    assert transfer.reclaimable(cluster, node, str(staged)) == 0
    staged.mkdir()
    for file in (staged / "own", tmp_path / "installed", tmp_path / "other"):
        file.write_bytes(STREAM)
    (staged / "hard").hardlink_to(tmp_path / "installed")
    (staged / "symbolic").symlink_to(tmp_path / "other")
    assert transfer.reclaimable(cluster, node, str(staged)) == 512 * (staged / "own").stat().st_blocks


def fail(workstation: Workstation, service: str, *nodes: str) -> None:
    for node in nodes:
        workstation.machines[node].failed.add(service)
    workstation.machines.schedule()


@pytest.mark.parametrize("is_resumed", [False, True])
def test_restore_needs_one_broker(workstation: Workstation, servers: Servers, is_resumed: bool) -> None:
    if is_resumed:
        servers.failing = "install_backup"
        workstation.run(RESTORE, code=1)
    fail(workstation, "rabbitmq", "n1", "n2")
    workstation.run("restore backup.tar --dry-run")
    fail(workstation, "rabbitmq", "n3")
    assert "rabbitmq is not running on any node" in workstation.refusal("restore backup.tar")


def test_restore_needs_every_proxy(workstation: Workstation, servers: Servers) -> None:
    fail(workstation, "haproxy", "n2")
    assert "haproxy is not running on n2" in workstation.refusal("restore backup.tar")


def test_restore_needs_neither_the_database_nor_its_clients(workstation: Workstation, servers: Servers) -> None:
    for service in ("galera", "keystone"):
        fail(workstation, service, "n1", "n2", "n3")
    workstation.run(RESTORE)
    assert workstation.machines.serving("keystone") == ["n1", "n2", "n3"]


def test_restore_does_not_trust_its_copy_once_the_services_have_run(workstation: Workstation, servers: Servers) -> None:
    servers.failing = "install_backup"
    assert "stays stopped" in workstation.run(RESTORE, code=1)
    state = workstation.machines.state
    state.cib = re.sub(r'(?s)<rsc_location id="quorate-restore-.*?</rsc_location>', "", state.cib)
    workstation.machines.schedule()
    assert "is gone" in workstation.refusal("restore backup.tar")
    for machine in state.machines.values():
        machine.markers &= {"restore"}
    assert "Keep its copy too" in workstation.run(RESTORE)
    assert servers.actions.count("keep") == 2


def test_restore_keeps_the_passwords_of_a_later_rotation(workstation: Workstation, servers: Servers) -> None:
    workstation.run("rotate passwords fernet-keys --yes")
    rotated = dict(workstation.machines.state.accounts)
    workstation.run(RESTORE)
    assert workstation.machines.state.accounts == rotated


def test_real_transfer_holds_only_a_few_chunks(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for module in (archive, transfer):
        monkeypatch.setattr(module, "CHUNK", 1 << 18)
    cluster = cast(Cluster, SimpleNamespace(remote=LocalRemote()))
    (node,) = cluster.remote.nodes
    content = os.urandom((5 << 20) + 1)
    source = tmp_path / "source"
    source.write_bytes(content)
    chunks = transfer.download(cluster, node, str(source), transfer.size_of(cluster, node, str(source)))
    tracemalloc.start()
    try:
        transfer.upload(cluster, node, str(tmp_path / "copy"), chunks, hashlib.sha256(content).hexdigest())
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert (tmp_path / "copy").read_bytes() == content
    assert peak < len(content) / 2
    with pytest.raises(Failed, match="MiB are needed"):
        transfer.require_space(cluster, [Space(node, str(tmp_path / "not/yet"), 1 << 60)])
