"""Upgrade the simulated clusters that 0.4.0 has deployed, and restore the backups that it has made of them."""

from __future__ import annotations

import hashlib
import json
import tarfile
from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path

import pytest

from quorate.admin.workstation.deploy.backup.archive import Archive
from quorate.admin.workstation.deploy.backup.engine import INCOMING
from quorate.cib.topology.tls import CA_FILE
from quorate.lib.errors import Problem
from quorate.lib.system.host import Result
from tests.support.deploy.archives import set_member
from tests.support.deploy.machines import Machines
from tests.support.stored import contents, lasting_secrets, old_cluster, unpack


class Databases:
    """Lets each command of a restore succeed, and keeps the *uploads* by path."""

    def __init__(self, machines: Machines) -> None:
        self.uploads: dict[str, bytes] = defaultdict(bytes)
        self._machines = machines
        machines.intercept = self._answer

    def _answer(self, node: str, words: Sequence[str]) -> Result | None:
        _, stdin = self._machines.commands[-1]
        if words[0] == "transfer":
            return Result(0, self._transfer(words[1], words[2], stdin), "")
        if words[0] in ("galera_restore", "ndb_restore"):
            return Result(0, "true", "")
        if "wsrep_local_state" in stdin and not self._machines.problem(node, "galera"):
            return Result(0, "wsrep_local_state_comment\tSynced\nwsrep_cluster_size\t3\nclients\t0\n", "")
        return None

    def _transfer(self, action: str, path: str, stdin: str) -> str:
        if action == "append":
            self.uploads[path] += stdin.encode()
        if action == "digest":
            return hashlib.sha256(self.uploads[path]).hexdigest()
        if action == "file-system":
            return json.dumps({"device": 1, "block_size": 4096, "blocks": 10**7, "free_blocks": 10**7})
        return "0"


@pytest.mark.parametrize(("database", "server", "parts"), [("galera", "galera", 1), ("ndb", "ndb-sql", 3)])
def test_upgrade_and_restore(database: str, server: str, parts: int, tmp_path: Path) -> None:
    workstation, topology = old_cluster(database, tmp_path)
    machines = workstation.machines
    secrets = lasting_secrets(workstation.site)
    site_id = json.loads((workstation.site / "revision.json").read_text())["site"]

    before = workstation.snapshot()
    assert "set up without TLS" in workstation.run("deploy --dry-run", topology)
    assert workstation.snapshot() == before

    # Without --allow-outage, a switch to TLS would be refused.
    workstation.run("deploy --yes", topology)
    assert machines.serving(server) == ["n1", "n2", "n3"]
    assert CA_FILE not in machines["n1"].files
    assert contents(workstation.site / "secrets").items() >= (secrets | {".format": b"1\n"}).items()
    assert json.loads(machines["n1"].record)["site"] == site_id

    databases = Databases(machines)
    workstation.run("restore backup.tar --yes --allow-outage", topology)
    with tarfile.open(tmp_path / "backup.tar") as tar:
        members = [member for member in tar if member.name.startswith("database/")]
        saved = {f"{INCOMING}/{Path(member.name).name}": tar.extractfile(member).read() for member in members}
    assert databases.uploads == saved
    assert len(saved) == parts
    assert all(b"stored by 0.4.0" in part for part in saved.values())
    assert machines.serving(server) == ["n1", "n2", "n3"]


@pytest.mark.parametrize("database", ["galera", "ndb"])
def test_a_backup_has_all_secrets_of_its_site(database: str, tmp_path: Path) -> None:
    unpack(f"{database}-with-throw-away-secrets", tmp_path)
    assert Archive(tmp_path / "backup.tar").secrets == contents(tmp_path / "site/secrets")


def test_a_newer_backup_is_refused(tmp_path: Path) -> None:
    path = unpack("galera-with-throw-away-secrets", tmp_path) / "backup.tar"
    set_member(path, "manifest.json", b'{"format": 2, "cluster": {}}')
    with pytest.raises(Problem, match="it has format 2, but this Quorate reads only up to 1"):
        Archive(path)
