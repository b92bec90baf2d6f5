"""An upgrade of the node package, and a rolling reboot, on the default lab under client load."""

from __future__ import annotations

import json
import time
from pathlib import Path

import pytest

from quorate.admin.installer import deb
from quorate.admin.workstation.cluster import File
from quorate.admin.workstation.deploy.changes.restart import plan_restart
from quorate.admin.workstation.deploy.executor import execute
from quorate.admin.workstation.deploy.session import Intent, Session
from quorate.admin.workstation.deploy.verification import status_after_restart
from quorate.lab.cluster.secrets import SITE
from quorate.lab.docker import archive
from quorate.lab.docker.lab import Lab
from quorate.lab.images.layers import PACKAGE_FILE
from tests.support.lab import sentinels
from tests.support.lab.procedures import under_load
from tests.support.releases import NEXT_VERSION, next_release

pytestmark = pytest.mark.stage("agents")

WORKLOADS = ("sql-set", "queue-mirrored", "queue-quorum", "ping-keystone", "ping-nova-api", "ping-dashboard")
SERVICES = ("mariadb", "rabbitmq-server", "keystone", "nova-api", "apache2", "haproxy", "pacemaker", "corosync")


@pytest.fixture(autouse=True)
def _needs_systemd(lab: Lab) -> None:
    if not lab.has_systemd:
        pytest.skip("these are for hosts with systemd")


def restart(lab: Lab, *services: str) -> None:
    session = Session(lab, lab.folder / SITE, timeout=420, intent=Intent(downgrades=True))
    with session.locked():
        execute(session, plan_restart(session, services).steps)
        assert not status_after_restart(session).verdict


def install(lab: Lab, package: bytes) -> None:
    for node in lab.nodes:
        lab.put(node, [File(PACKAGE_FILE, package)])
        lab.exec(node, ["apt-get", "install", "--yes", "--allow-downgrades", PACKAGE_FILE])


def main_pids(lab: Lab, *units: str) -> dict[str, list[str]]:
    pids = {node: lab.exec(node, ["systemctl", "show", "-P", "MainPID", *units]).out.split() for node in lab.nodes}
    assert not any("0" in each for each in pids.values()), pids
    return pids


def test_a_package_upgrade_restarts_no_service(lab: Lab, tmp_path: Path) -> None:
    _, package = deb.build(next_release())
    original = archive.get_file(lab.container("n1"), PACKAGE_FILE)
    services = main_pids(lab, *SERVICES)
    sentinel = main_pids(lab, "quorate-sentinel")

    def upgrade() -> None:
        install(lab, package)
        assert main_pids(lab, "quorate-sentinel") == sentinel
        assert not sentinels.watch_problems(lab)
        restart(lab, "sentinel")
        assert main_pids(lab, "quorate-sentinel") != sentinel

    try:
        under_load(lab, tmp_path, upgrade, WORKLOADS, uninterrupted=WORKLOADS)
        for node in lab.nodes:
            assert NEXT_VERSION in lab.exec(node, ["crm_resource", "--show-metadata", "ocf:quorate:galera"]).out
    finally:
        install(lab, original)
        restart(lab, "sentinel")
    assert main_pids(lab, *SERVICES) == services


def stop_times(lab: Lab, node: str, unit: str, since: float) -> list[int]:
    """Return when systemd began and finished stopping *unit*, in microseconds."""
    argv = ["journalctl", "--merge", "-ojson", f"--since=@{since:.0f}", "JOB_TYPE=stop", f"UNIT={unit}.service"]
    return [int(json.loads(line)["__REALTIME_TIMESTAMP"]) for line in lab.exec(node, argv).out.splitlines()]


def test_a_rolling_reboot_needs_no_manual_step(lab: Lab, tmp_path: Path) -> None:
    began = time.time()
    boots = {node: lab.power.state(node).boot for node in lab.nodes}
    under_load(lab, tmp_path, lambda: restart(lab), WORKLOADS)
    shutdowns = sorted(lab.nodes, key=lambda node: lab.power.state(node).boot)
    assert tuple(shutdowns) == lab.nodes[::-1]
    assert not [node for node in lab.nodes if lab.power.state(node).boot == boots[node]]
    for node in shutdowns:
        times = {unit: stop_times(lab, node, unit, began) for unit in SERVICES}
        for client, server in (("nova-api", "keystone"), ("nova-api", "rabbitmq-server"), ("keystone", "mariadb")):
            assert max(times[client]) < min(times[server]), f"{node}: {server} stopped before {client}"
            assert max(times[server]) < max(times["pacemaker"]), f"{node}: Pacemaker stopped before {server}"
