"""A site whose services list the brokers is switched to the local proxies."""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path

import pytest

from quorate.lib.system.host import Result
from tests.unit.admin.workstation.deploy.machines import ALL_READS
from tests.unit.admin.workstation.deploy.workstation import Snapshot, Workstation, described

SERVICES = "{galera: {}, rabbitmq: {}, keystone: {}, nova-api: {}, sentinel: {}}"
NODES = ("n1", "n2", "n3")
PROXY = b"@127.0.0.1:572/"


@pytest.fixture(scope="module")
def direct(unused: Snapshot, tmp_path_factory: pytest.TempPathFactory) -> Snapshot:
    workstation = Workstation(tmp_path_factory.mktemp("direct"), unused)
    workstation.run("deploy --yes", described(services=SERVICES))
    for node in NODES:
        machine = workstation.machines[node]
        for path, (content, access) in machine.files.items():
            listed = content.replace(PROXY, b"@192.0.2.1:5672,openstack:x@192.0.2.2:5672/")
            machine.files[path] = re.sub(rb"(?s)listen rabbitmq.*(?=listen keystone)", b"", listed), access
        for name in ("haproxy", "nova-api"):
            machine.processes[name].settings = machine.read(ALL_READS[name])
    return workstation.snapshot()


def switched(workstation: Workstation) -> list[str]:
    """Return the nodes whose Nova is configured for the proxy, after checking that the proxy listens there."""
    machines = workstation.machines
    nodes = [node for node in NODES if PROXY in machines[node].read(ALL_READS["nova-api"])]
    assert all(b"listen rabbitmq" in machines[node].processes["haproxy"].settings for node in nodes)
    return nodes


def test_the_cell_and_the_proxy_precede_a_rolling_restart(direct: Snapshot, tmp_path: Path) -> None:
    workstation = Workstation(tmp_path, direct)
    machines, urls = workstation.machines, []

    def nova_manage(node: str, words: Sequence[str]) -> Result | None:
        urls.extend(re.findall(r"update_cell .* --transport-url '(.*)'", words[-1]))
        return Result(0, f"| cell1 | {'0' * 36} |", "") if "list_cells" in words[-1] else None

    def keeps_serving() -> None:
        assert not switched(workstation) or urls == ["{scheme}://{username}:{password}@{hostname}:{port}/{path}"]
        assert len(machines.serving("nova-api")) >= 2

    machines.intercept, machines.after_command = nova_manage, keeps_serving
    assert "TCP port 574" in workstation.run("deploy --yes", described(services=SERVICES))
    assert all(PROXY in machines[node].processes["nova-api"].settings for node in NODES)
    assert {event.split()[1] for event in machines.events if event.startswith("stop")} == {"nova-api"}
    assert not any(machines[node].markers for node in NODES)


def test_undoing_a_bad_proxy_leaves_the_services_their_brokers(direct: Snapshot, tmp_path: Path) -> None:
    workstation = Workstation(tmp_path, direct)
    topology = described(services=SERVICES, config="{haproxy: {maxconnrate: 1}}")
    assert "has been undone" in workstation.run("deploy --yes", topology, code=1)
    assert switched(workstation) == []


def test_a_cluster_that_is_down_is_not_switched(direct: Snapshot, tmp_path: Path) -> None:
    workstation = Workstation(tmp_path, direct)
    for node in NODES:
        workstation.machines[node].pacemaker = False
    workstation.machines.schedule()
    assert "Nova's cells" in workstation.refusal("deploy", described(services=SERVICES))
