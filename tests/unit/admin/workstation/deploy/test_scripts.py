"""The scripts for the nodes run in a real shell, with the directories that they use moved below a temporary one."""

from __future__ import annotations

import os
import re
import subprocess
import time
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import pytest

from quorate.admin.workstation.cluster import Cluster
from quorate.admin.workstation.deploy import shell
from quorate.admin.workstation.deploy.compare import queues
from quorate.admin.workstation.deploy.nodes import machines, markers
from quorate.admin.workstation.deploy.nodes.survey import Questions, fingerprint, survey
from quorate.admin.workstation.deploy.revision import NodeRecord
from quorate.admin.workstation.nodeconfig.database import GALERA_OPTIONS
from quorate.admin.workstation.nodeconfig.model import ConfigFile
from quorate.lib.errors import Failed
from quorate.lib.system.host import Result
from tests.support.deploy.sites import build, topology


class Shell:
    nodes = ("n1",)

    def __init__(self, root: Path) -> None:
        self._root = root
        for directory in ("var/lib", "var/log", "run"):
            (root / directory).mkdir(parents=True)

    def run(
        self, node: str, argv: Sequence[str], *, timeout: float, stdin: bytes | None = None, user: str = "root"
    ) -> Result:
        moved = [
            re.sub(r"(?<=[ =<])(?=/var/|/run/|/etc/corosync/|/etc/mysql/|/sys/fs/)", str(self._root), word)
            for word in argv
        ]
        command = ["timeout", "--signal=KILL", str(timeout), *moved]
        done = subprocess.run(command, input=stdin or b"", capture_output=True, check=False)
        return Result(done.returncode, done.stdout.decode(), done.stderr.decode())


@pytest.fixture
def node(tmp_path: Path) -> Shell:
    return Shell(tmp_path)


@pytest.mark.parametrize("name", ["x\npending victim\n", '", "markers": "cnVu', "\x1b]52;c;aWQK\x07", "$(id)\udcff"])
def test_name_of_a_brokers_directory_forges_no_fact(name: str, node: Shell, tmp_path: Path) -> None:
    honest = survey(node, "n1", Questions())
    (tmp_path / "var/lib/rabbitmq/mnesia" / name / "queues/q").mkdir(parents=True)
    facts = survey(node, "n1", Questions())
    assert "mnesia" in facts.data
    assert facts.data.isprintable()
    assert facts.pending == honest.pending
    assert facts.record == honest.record
    assert facts.installed == honest.installed


def test_markers_and_the_record_are_read_back(node: Shell, tmp_path: Path) -> None:
    cluster = Cluster(topology(), node)
    victim = tmp_path / "victim"
    victim.touch()
    markers.add(cluster, ["n1"], [markers.RUN, markers.PREPARE])
    markers.remove(cluster, ["n1"], [markers.PREPARE, str(victim)])
    shell.run(node, "n1", "record", '{"site": "0123456789ab", "revision": 7, "revision_id": "ba9876543210"}')
    facts = survey(node, "n1", Questions())
    assert facts.pending == {markers.RUN}
    assert facts.record == NodeRecord("0123456789ab", 7, "ba9876543210")
    assert victim.exists()


def test_only_regular_files_are_read(node: Shell, tmp_path: Path) -> None:
    plain, link, pipe = (tmp_path / name for name in ("a file", "link", "pipe"))
    plain.write_bytes(b"text")
    plain.chmod(0o644)
    link.symlink_to(plain)
    os.mkfifo(pipe)
    files = [ConfigFile(str(path), b"text", plain.owner(), plain.group()) for path in (plain, link, pipe)]
    facts = survey(node, "n1", Questions(files, ["dpkg", "no-such"], ["sh", "no_such"], [str(pipe)]))
    assert facts.files[str(plain)] == fingerprint(files[0])
    assert fingerprint(files[0])[:64] not in facts.files[str(link)]
    assert str(pipe) not in facts.files
    assert facts.installed == {"dpkg", "sh"}


@pytest.mark.root
def test_keys_and_the_type_of_the_queues_are_found(node: Shell, tmp_path: Path) -> None:
    path = tmp_path / "nova.conf"
    directory = tmp_path / "fernet-keys"
    key = b"%043d=" % 1
    mirrored, quorum = (
        replace(build(config=config).files["n1"]["/etc/nova/nova.conf.d/60-quorate.conf"], path=str(path))
        for config in ("{}", "{queues: quorum}")
    )
    directory.mkdir()
    for name, content in (("1", key), ("2.tmp", key), ("3", b"\0" + b"9\0" + key)):
        (directory / name).write_bytes(content)
    questions = Questions([ConfigFile(f"{directory}/1", key, key_store=str(directory))], options=[str(path)])
    for old, new in ((mirrored, quorum), (quorum, mirrored)):
        path.write_bytes(old.content)
        facts = survey(node, "n1", questions)
        assert queues.changed_files(facts, [old, new]) == [new]
    assert facts.keys == {"fernet-keys": {"1": key}}


@pytest.mark.root
@pytest.mark.parametrize("mode", ["none", "sst", "all"])
def test_galeras_use_of_tls_is_found(mode: str, node: Shell, tmp_path: Path) -> None:
    path = tmp_path / GALERA_OPTIONS.lstrip("/")
    path.parent.mkdir(parents=True)
    path.write_text(build(tls=mode, services="{galera: {}}").text(GALERA_OPTIONS))
    assert survey(node, "n1", Questions()).galera_tls == mode


def test_long_step_survives_its_timeout(node: Shell, tmp_path: Path) -> None:
    wait = 'until [ -e "$0" ]; do sleep 0.1; done; echo finished'
    try:
        assert node.run("n1", shell.command("to_completion", "sh", "-c", wait, str(tmp_path / "go")), timeout=2).rc
        assert survey(node, "n1", Questions()).is_busy
    finally:
        (tmp_path / "go").touch()
    deadline = time.monotonic() + 30
    while (tmp_path / "var/log/quorate-deploy.log").read_text() != "finished\nexit code 0\n":
        assert time.monotonic() < deadline
        time.sleep(0.1)
    assert not survey(node, "n1", Questions()).is_busy


def test_machine_with_a_galera_state_is_never_prepared(node: Shell, tmp_path: Path) -> None:
    (tmp_path / "var/lib/mysql").mkdir()
    (tmp_path / "var/lib/mysql/grastate.dat").touch()
    with pytest.raises(Failed, match="has been part of a cluster"):
        machines.prepare(Cluster(topology(), node), "n1", [], "")


@pytest.mark.parametrize(
    "limits",
    [
        {"cpu.max": "50000 100000", "memory.max": "max", "system.slice/memory.max": "104857600"},
        {
            "cpu/cpu.cfs_quota_us": "50000",
            "cpu/cpu.cfs_period_us": "100000",
            "memory/memory.limit_in_bytes": "104857600",
        },
    ],
)
def test_size_of_a_machine_respects_its_cgroup(limits: dict[str, str], node: Shell, tmp_path: Path) -> None:
    for name, value in limits.items():
        path = tmp_path / "sys/fs/cgroup" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"{value}\n")
    assert survey(node, "n1", Questions()).size == (1, 100)
