"""The check of Glance's store, with its real script. Each node is a working directory, and the store is relative."""

from __future__ import annotations

import subprocess
from collections.abc import Sequence
from pathlib import Path

import pytest

from quorate.admin.workstation.cluster import Cluster
from quorate.admin.workstation.deploy.services import image_store
from quorate.admin.workstation.nodeconfig.site import Site
from quorate.cib.topology.reader import parse_topology
from quorate.cib.topology.starter import cloud_starter
from quorate.lib.system.host import Result


class Directories:
    nodes: tuple[str, ...] = ("n1", "n2", "n3")

    def __init__(self, root: Path) -> None:
        self._root = root

    def run(
        self, node: str, argv: Sequence[str], *, timeout: float, stdin: bytes | None = None, user: str = "root"
    ) -> Result:
        assert user == "glance"
        done = subprocess.run(argv, cwd=self._root / node, capture_output=True, text=True, check=False)
        return Result(done.returncode, done.stdout, done.stderr)


@pytest.mark.parametrize(
    ("sharing", "settings", "expected"),
    [
        ("n1 n2 n3", "", ""),
        ("n1 n2", "", "n1 and n3 do not share Glance's image store images"),
        ("", "glance_store: {default_store: rbd}", ""),
        (
            "",
            "glance_store: {filesystem_store_datadir: $staging/a}",
            "n1 and n2 do not share Glance's image store images/staging/a",
        ),
        (
            "",
            "glance_store: {filesystem_store_datadir: $absent/a}",
            "Glance's image store $absent/a refers to absent, which is not set on n1",
        ),
        ("", "glance_store: {filesystem_store_datadir: /proc}", "Glance cannot write to its image store /proc on n1"),
        (
            "n1 n2 n3",
            "DEFAULT: {enabled_backends: 'ceph:rbd, fast:file'}, fast: {filesystem_store_datadir: ssd}",
            "n1 and n2 do not share Glance's image store ssd",
        ),
    ],
)
def test_a_file_store_must_be_shared(tmp_path: Path, sharing: str, settings: str, expected: str) -> None:
    config = tmp_path / "glance-api.conf"
    config.write_text(
        "[DEFAULT]\nbase = images\nstaging = $base/staging\n"
        "[glance_store]\n#default_store = swift\nfilesystem_store_datadir = images\n"
    )
    for node in Directories.nodes:
        (tmp_path / node).mkdir()
        (tmp_path / node / "images").symlink_to(tmp_path if node in sharing else tmp_path / node)
    text = cloud_starter("galera", "address")
    text = text.replace("glance-api: {}", f"glance-api: {{parameters: {{config: {config}}}}}")
    topology = parse_topology(f"{text}config: {{openstack: {{glance: {{{settings}}}}}}}\n")
    problem = image_store.problem(Cluster(topology, Directories(tmp_path)), Site(topology))
    assert problem.partition(" (")[0] == expected
    assert not list(tmp_path.rglob(".quorate-*"))
