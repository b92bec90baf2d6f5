"""The lab leaves the host's files and services alone."""

from __future__ import annotations

import io
import subprocess
import tarfile
from pathlib import Path
from unittest.mock import MagicMock

import pytest

from quorate.cib.topology.model import Node
from quorate.lab import paths
from quorate.lab.docker.machines import DockerMachines
from quorate.lab.layout import make_layout
from quorate.lab.logs import files, run_logs
from tests.support.lab.fake_cluster import fake_cluster
from tests.support.remote import FakeRemote


def test_only_regular_files_are_downloaded(tmp_path: Path) -> None:
    victim = tmp_path / "victim"
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as archive:
        for name, kind in (
            ("symlink", tarfile.SYMTYPE),
            ("hardlink", tarfile.LNKTYPE),
            ("fifo", tarfile.FIFOTYPE),
            ("device", tarfile.CHRTYPE),
            (str(victim), tarfile.REGTYPE),
            ("../" * 20 + str(victim)[1:], tarfile.REGTYPE),
            ("good.log", tarfile.REGTYPE),
        ):
            entry = tarfile.TarInfo(name)
            entry.type = kind
            entry.linkname = str(victim)
            entry.mode = 0o4755
            archive.addfile(entry)
    client = MagicMock()
    client.containers.get().get_archive.return_value = [packed.getvalue()], {}
    machines = DockerMachines(client, make_layout("test", [Node("n1", "172.30.77.11")]))
    assert [Path(name).name for name, _ in machines.files("n1", "/var/log/mysql")] == ["good.log"]


def test_run_logs_stay_in_their_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    names = (f"{tmp_path}/absolute", "/var/log/../relative", "/var/log/good.log")
    monkeypatch.setattr(files, "read", lambda *_: dict.fromkeys(names, "text"))
    lab = fake_cluster(FakeRemote(("n1",), default="=== quorate: ../state\ntext"))
    assert run_logs.collect_run(lab, tmp_path, {}, 0) == []
    written = {path for path in tmp_path.rglob("*") if path.is_file()}
    assert written == {tmp_path / "logs/n1/good.log", tmp_path / "logs/n1/journal.log"}


def test_setup_disables_only_services_that_it_installed(tmp_path: Path) -> None:
    script = (paths.LAB / "setup.sh").read_text()
    script = script.replace("/usr/sbin/policy-rc.d", "policy").replace("/run/quorate-setup.lock", "lock")
    script = script.replace("/var/log/quorate-setup.log", "log")
    stubs = """
        id() { echo 0; }
        apt-get() { [[ $* != *" install "* ]] || touch done; echo Unpacking; }
        dpkg-query() { if [ "$4" = corosync ] || [ -e done ]; then echo installed; fi; }
        systemctl() { [ "$1" = disable ] && echo "${@:3}" >>disabled; }
    """
    output = subprocess.check_output(["bash", "-c", stubs + script, "setup", "packages"], cwd=tmp_path, text=True)
    disabled = (tmp_path / "disabled").read_text().split()
    assert {"pacemaker.service", "ssh.service", "ssh.socket", "epmd.socket", "logrotate.timer"} <= set(disabled)
    assert "corosync.service" not in disabled
    assert "pacemaker.service" in output
    assert "Unpacking" not in output
    assert "Unpacking" in (tmp_path / "log").read_text()


@pytest.mark.parametrize(
    ("missing", "calls"), [("debootstrap", []), ("debhelper", []), ("haproxy", ["sudo bash setup packages haproxy"])]
)
def test_setup_uses_sudo_only_for_missing_packages_that_the_tests_use(missing: str, calls: list[str]) -> None:
    stubs = f"""
        id() {{ echo 1000; }}
        apt-get() {{ :; }}
        dpkg-query() {{ [ "$4" = {missing} ] || echo installed; }}
        sudo() {{ echo sudo "$@"; }}
    """
    script = stubs + (paths.LAB / "setup.sh").read_text()
    output = subprocess.check_output(["bash", "-c", script, "setup", "packages", "haproxy"], text=True)
    assert [line for line in output.splitlines() if line.startswith("sudo")] == calls


def test_setup_lists_the_missing_programs_on_a_host_without_apt(tmp_path: Path) -> None:
    for program in ("id", "python3"):
        (tmp_path / program).symlink_to(f"/usr/bin/{program}")
    argv = ["/bin/bash", str(paths.LAB / "setup.sh"), "engine"]
    result = subprocess.run(argv, env={"PATH": str(tmp_path)}, capture_output=True, text=True, check=False)
    assert result.returncode == 3
    message, _ = result.stderr.splitlines()
    assert "dpkg-deb dh curl" in message
    assert "python3" not in message
