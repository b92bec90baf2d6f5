"""``restart --machines --upgrade``. The real apt and dpkg work in a temporary root, with a local repository."""

from __future__ import annotations

import hashlib
import os
import re
import socket
import subprocess
from collections.abc import Sequence
from pathlib import Path

import pytest

from quorate.admin.workstation.cluster import Cluster
from quorate.admin.workstation.deploy.nodes import upgrades
from quorate.lib.errors import Failed
from quorate.lib.system.host import Result
from tests.support.deploy.sites import topology
from tests.support.deploy.workstation import Workstation


class Debian:
    """The Remote of one machine below *root*, which has version 1 of the packages ``server`` and ``held``."""

    nodes = ("n1",)

    def __init__(self, root: Path) -> None:
        self.root = root
        for name in ("etc/apt/apt.conf.d", "var/lib/dpkg", "var/cache/apt", "var/log/apt", "run", "usr/sbin", "pool"):
            (root / name).mkdir(parents=True)
        (root / "var/lib/dpkg/status").touch()
        dpkg = (f"--root={root}", f"--log={root}/dpkg.log", "--force-script-chrootless", "--force-not-root")
        options = "".join(f'DPkg::Options:: "{option}";\n' for option in dpkg)
        (root / "apt.conf").write_text(f'Dir "{root}/";\nAPT::Sandbox::User "root";\nAcquire::Retries "0";\n{options}')
        self.use_repository(f"copy:{root}/pool")
        first = [self.publish(name, "1") for name in ("server", "held")]
        subprocess.run(["dpkg", *dpkg, "--install", *first], check=True, capture_output=True)

    def use_repository(self, uri: str) -> None:
        (self.root / "etc/apt/sources.list").write_text(f"deb [trusted=yes] {uri} ./\n" if uri else "")

    def publish(self, name: str, version: str, fields: str = "", postinst: str = "") -> Path:
        control = f"Package: {name}\nVersion: {version}\nArchitecture: all\nMaintainer: m\n{fields}Description: d\n"
        source = self.root / f"source/{name}-{version}/DEBIAN"
        source.mkdir(parents=True, mode=0o755)
        (source / "control").write_text(control)
        (source / "postinst").write_text(f"#!/bin/sh\n{postinst}\n")
        (source / "postinst").chmod(0o755)
        file = self.root / f"pool/{name}_{version}.deb"
        subprocess.run(["dpkg-deb", "-Znone", "--build", source.parent, file], check=True, capture_output=True)
        digest = hashlib.sha256(file.read_bytes()).hexdigest()
        with (self.root / "pool/Packages").open("a") as index:
            index.write(f"{control}Filename: ./{file.name}\nSize: {file.stat().st_size}\nSHA256: {digest}\n\n")
        return file

    def run(
        self, node: str, argv: Sequence[str], *, timeout: float, stdin: bytes | None = None, user: str = "root"
    ) -> Result:
        moved = [re.sub(r"(?<=[ =])(?=/var/|/run/|/usr/sbin/policy)", str(self.root), word) for word in argv]
        environment = {
            "PATH": f"{os.defpath}:/usr/sbin:/sbin",
            "APT_CONFIG": str(self.root / "apt.conf"),
            "DPKG_ROOT": str(self.root),
            "DPKG_ADMINDIR": str(self.root / "var/lib/dpkg"),
            "DPKG_FORCE": "script-chrootless,not-root",
        }
        done = subprocess.run(moved, input="", env=environment, capture_output=True, text=True, check=False)
        return Result(done.returncode, done.stdout, done.stderr)

    def upgrade(self) -> upgrades.Upgrade:
        cluster = Cluster(topology(), self)
        upgrades.download(cluster, "n1")
        return upgrades.install(cluster, "n1", [])


@pytest.fixture
def debian(tmp_path: Path) -> Debian:
    return Debian(tmp_path)


@pytest.mark.root
def test_an_upgrade_lists_what_it_has_changed_and_what_it_has_not(debian: Debian) -> None:
    debian.publish("library", "7")
    debian.publish("server", "2", "Depends: library\n")
    debian.publish("held", "2")
    assert not debian.run("n1", ["apt-mark", "hold", "held"], timeout=60).rc
    assert debian.upgrade() == upgrades.Upgrade({"library": ("", "7"), "server": ("1", "2")}, ["held"])


@pytest.mark.root
def test_a_repository_that_cannot_be_reached_is_a_failure(debian: Debian) -> None:
    with socket.socket() as not_listening:
        not_listening.bind(("127.0.0.1", 0))
        debian.use_repository(f"http://127.0.0.1:{not_listening.getsockname()[1]}/")
        assert debian.run("n1", ["apt-get", "update"], timeout=60).rc == 0, "apt itself only warns"
        with pytest.raises(Failed, match=r"(?s)downloading the upgrades failed.*Failed to fetch"):
            debian.upgrade()


@pytest.mark.root
def test_a_machine_without_a_repository_is_not_up_to_date(debian: Debian) -> None:
    debian.use_repository("")
    with pytest.raises(Failed, match="apt has no repository"):
        debian.upgrade()


@pytest.mark.root
def test_a_package_that_the_repository_lacks_fails_the_download(debian: Debian) -> None:
    debian.publish("server", "2").unlink()
    with pytest.raises(Failed, match="downloading the upgrades failed"):
        debian.upgrade()


@pytest.mark.root
def test_a_package_that_cannot_be_configured_is_a_failure(debian: Debian) -> None:
    debian.publish("server", "2", postinst="exit 1")
    with pytest.raises(Failed, match="upgrading the packages failed"):
        debian.upgrade()


def test_no_node_stops_unless_all_have_their_downloads(workstation: Workstation) -> None:
    def answer(node: str, words: Sequence[str]) -> Result | None:
        return Result(int(node == "n1"), "E: Failed to fetch", "") if words[0] == "upgrades" else None

    workstation.machines.intercept = answer
    assert "n1: downloading the upgrades failed" in workstation.run("restart --machines --upgrade --yes", code=1)
    assert not workstation.machines.events
