"""The checks ``configuration`` and ``disks``, with the real programs. tests/lab/test_doctor.py has the others."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from quorate.admin.node.doctor import configuration, disks
from quorate.admin.node.doctor.model import Severity
from quorate.admin.node.doctor.node import Node, Request
from quorate.admin.node.doctor.resources import Resource
from quorate.agents import registry
from quorate.lib.system.host import RealHost
from tests.support.doctor_node import examine, summary

COROSYNC = """totem {
    version: 2
    cluster_name: c
}
logging {
    to_logfile: yes
    logfile: LOG
}
nodelist {
    node {
        name: n1
        nodeid: 1
        ring0_addr: 127.0.0.1
    }
}
"""


@pytest.fixture(autouse=True)
def corosync_conf(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setattr(configuration, "COROSYNC_CONF", str(tmp_path / "corosync.conf"))
    return tmp_path / "corosync.conf"


def node_with(agent: str, **parameters: str) -> Node:
    resources = [Resource(agent, f"ocf:quorate:{agent}", parameters)]
    return Node(RealHost(), Request("n1", resources), registry.BY_NAME)


@pytest.mark.root
def test_corosync_parses_its_file_without_logging(corosync_conf: Path, tmp_path: Path) -> None:
    node = node_with("sentinel")
    if not node.which("corosync"):
        pytest.skip("needs corosync")
    corosync_conf.write_text(COROSYNC.replace("LOG", str(tmp_path / "log")))
    assert examine(configuration.CONFIGURATION, node) == []
    assert not (tmp_path / "log").exists()
    corosync_conf.write_text(corosync_conf.read_text().replace("nodeid: 1", "nodeid"))
    (finding,) = examine(configuration.CONFIGURATION, node)
    assert "line 12" in finding.message


def test_haproxy_parses_its_file(tmp_path: Path) -> None:
    path = tmp_path / "haproxy.cfg"
    node = node_with("haproxy", config=str(path))
    if not node.which("haproxy"):
        pytest.skip("needs haproxy")
    path.write_text("listen api\n bind 127.0.0.1:1\n")
    assert examine(configuration.CONFIGURATION, node) == []
    path.write_text("listen api\n bind 127.0.0.1:1\n blance first\n")
    (finding,) = examine(configuration.CONFIGURATION, node)
    assert (finding.subject, finding.severity) == (str(path), Severity.ERROR)
    assert "blance" in finding.message


def test_oslo_config_parses_every_file_and_no_line_is_quoted(tmp_path: Path) -> None:
    if subprocess.run(["/usr/bin/python3", "-c", "import oslo_config"], capture_output=True, check=False).returncode:
        pytest.skip("needs python3-oslo.config")
    path = tmp_path / "nova.conf"
    node = node_with("nova-conductor", config=str(path), user="root")
    path.write_text("[DEFAULT]\ndebug = true\n")
    assert examine(configuration.CONFIGURATION, node) == []
    (tmp_path / "nova.conf.d").mkdir()
    (tmp_path / "nova.conf.d/70-own.conf").write_text("[database]\nsesame\n")
    (finding,) = examine(configuration.CONFIGURATION, node)
    assert (finding.subject, finding.severity) == (f"{path}.d/70-own.conf", Severity.ERROR)
    assert "line 2" in finding.message
    assert "sesame" not in repr(finding)


def test_horizons_settings_must_be_python(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(configuration, "HORIZON", str(tmp_path))
    (tmp_path / "local_settings.py").write_text("DEBUG = False\nSECRET_KEY = 'sesame\n")
    (finding,) = examine(configuration.CONFIGURATION, node_with("dashboard", user="root", config=str(tmp_path / "no")))
    assert "line 2" in finding.message
    assert "sesame" not in repr(finding)


@pytest.mark.root
@pytest.mark.parametrize(("used_mib", "expected"), [(1, []), (9, [Severity.WARNING]), (10, [Severity.ERROR])])
def test_the_disk_of_a_data_directory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, used_mib: int, expected: list[Severity]
) -> None:
    monkeypatch.setattr(disks, "SYSTEM_DIRECTORIES", ())
    if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=10m", "test", tmp_path], check=False).returncode:
        pytest.skip("cannot mount a file system")
    try:
        (tmp_path / "rows").write_bytes(bytes(used_mib << 20))
        findings = examine(disks.DISKS, node_with("galera", datadir=f"{tmp_path}/new", user="root"))
    finally:
        subprocess.run(["umount", tmp_path], check=True)
    assert summary(findings) == [(str(tmp_path), severity) for severity in expected]
