"""Booting systemd in a container, and the fallback for hosts that cannot."""

from __future__ import annotations

from pathlib import Path

import pytest

from quorate.admin.workstation.progress import Progress
from quorate.lab import layout
from quorate.lab.chaos import runner, scenarios
from quorate.lab.docker import bringup, engine, systemd
from quorate.lab.docker.lab import Lab, open_lab
from tests.support.lab.outcomes import assert_valid
from tests.support.lab.release import RELEASE, TOPOLOGY

pytestmark = pytest.mark.stage("harness")

UNITS = {"mariadb": "mariadbd", "rabbitmq-server": "beam.smp", "apache2": "apache2", "haproxy": "haproxy"}


@pytest.fixture
def without_sys_admin(monkeypatch: pytest.MonkeyPatch) -> None:
    """Create containers as a Docker engine does that does not grant SYS_ADMIN."""
    options = systemd.container_options() | {"cap_add": list(systemd.CAPABILITIES)}
    monkeypatch.setattr(systemd, "container_options", lambda: options)


def test_services_run_in_the_distributions_units(lab: Lab) -> None:
    if not lab.has_systemd:
        pytest.skip("this lab uses direct supervision")
    for unit, command in UNITS.items():
        assert f"{unit}.service" in lab.exec("n1", ["ps", "-o", "unit:64=", "-C", command]).out.split()


def test_boots_from_the_read_only_mount_of_a_cgroup_v2_host(node_image: str, monkeypatch: pytest.MonkeyPatch) -> None:
    remount = "umount -R /sys/fs/cgroup; mount -t cgroup2 none /sys/fs/cgroup; mount -o remount,bind,ro /sys/fs/cgroup"
    monkeypatch.setattr(systemd, "BASIC_BOOT", ("sh", "-ec", f'{remount}; exec "$@"', "sh", *systemd.BASIC_BOOT))
    assert systemd.unavailable_reason(engine.connect(), node_image, {}) == ""


@pytest.mark.usefixtures("without_sys_admin")
def test_failed_boot_quotes_the_console(node_image: str) -> None:
    assert "permission denied" in systemd.unavailable_reason(engine.connect(), node_image, {})


@pytest.mark.stage("heartbeat")
@pytest.mark.timeout(1200)
@pytest.mark.usefixtures("without_sys_admin")
def test_lab_falls_back_to_direct_supervision(tmp_path: Path) -> None:
    notes: list[str] = []

    class Notes(Progress):
        def note(self, text: str) -> None:
            notes.append(text)

    subnet = "172.30.83.0/24"
    lab = open_lab("direct", engine.connect(), TOPOLOGY, subnet)
    try:
        bringup.up(lab, RELEASE, layout.topology_text(TOPOLOGY, subnet), Notes())
        assert any("permission denied" in note for note in notes)
        assert lab.exec("n1", ["cat", "/proc/1/comm"]).out.strip() != "systemd"
        outcome = runner.run(scenarios.find("kill-galera"), lab, tmp_path / "run", seed=1)
        assert_valid(outcome)
    finally:
        bringup.down(lab.name, lab.client)
