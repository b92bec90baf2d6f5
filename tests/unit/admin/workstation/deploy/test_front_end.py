"""A move of the front end is cut off after each step, and is then finished or taken back."""

from __future__ import annotations

import json
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from quorate.admin.workstation.deploy.identity_program import MOVE
from quorate.lib.system.host import Result
from tests.unit.admin.workstation.deploy.machines import Machines
from tests.unit.admin.workstation.deploy.test_interruptions import Kind, interruptions, require_finished
from tests.unit.admin.workstation.deploy.workstation import SERVICES, Snapshot, Workstation, described

WITH_CLIENT = SERVICES.replace("keystone: {}", "keystone: {}, placement: {}")
OLD = described(services=WITH_CLIENT)
NEW = described(
    services=WITH_CLIENT, frontend="{kind: virtual-ip, addresses: {public: 192.0.2.20/24}, ports: {keystone: 5050}}"
)


class Cloud(Machines):
    """Keystone has a catalog. Like keystonemiddleware, Placement keeps the URL that it first finds there."""

    def schedule(self) -> None:
        super().schedule()
        for machine in self.state.machines.values():
            if (client := machine.processes.get("placement")) and not client.settings:
                client.settings = self.state.catalog["identity internal"].encode()

    def problem(self, node: str, service: str) -> str:
        if (problem := super().problem(node, service)) or service != "placement":
            return problem
        return "" if self._reaches_keystone(node, self[node].processes[service].settings.decode()) else "No Keystone"

    def _reaches_keystone(self, node: str, url: str) -> bool:
        location, proxy = urlsplit(url), self[node].processes.get("haproxy")
        if location.netloc == f"192.0.2.{node[1:]}:5000":
            return not self.problem(node, "keystone")
        has_address = location.hostname == "127.0.0.1" or f'"{location.hostname}"' in self.state.cib
        listens = proxy is not None and f"bind {location.netloc} ".encode() in proxy.settings
        return has_address and listens and bool(self.serving("keystone"))

    def _python3(self, node: str, arguments: list[str], stdin: str) -> str | Result:  # type: ignore[override]
        if '"region"' not in stdin:
            return "[]"
        request, changes = json.loads(stdin), []
        if not self._reaches_keystone(node, request["url"]):
            return Result(1, "", "Connection refused")
        for service in request.get("services", ()):
            for interface, url in service["urls"].items():
                key = f"{service['kind']} {interface}"
                if self.state.catalog.get(key, url) != url:
                    changes.append(MOVE.format(interface, self.state.catalog[key], url))
                if request["applies"]:
                    self.state.catalog[key] = url
        return json.dumps(changes)


def cloud(directory: Path, snapshot: Snapshot) -> Workstation:
    workstation = Workstation(directory, snapshot)
    workstation.machines = Cloud(workstation.machines.state)
    return workstation


@pytest.fixture(scope="module")
def steps(three: Snapshot, tmp_path_factory: pytest.TempPathFactory) -> list[Snapshot]:
    workstation = cloud(tmp_path_factory.mktemp("move"), three)
    workstation.run("deploy --yes", OLD)
    return interruptions(workstation, Kind("deploy --allow-outage", NEW))


def test_the_catalog_names_the_new_front_end_only_once_that_serves(steps: list[Snapshot]) -> None:
    moved = next(step.state for step in steps if step.state.catalog != steps[0].state.catalog)
    assert b"bind 192.0.2.20:5050 " in moved.machines["n1"].processes["haproxy"].settings


@pytest.mark.timeout(900)
@pytest.mark.parametrize("every_step", [False, pytest.param(True, marks=pytest.mark.slow)])
@pytest.mark.parametrize("topology", [OLD, NEW], ids=["back", "forward"])
def test_either_topology_ends_the_move(topology: str, every_step: bool, steps: list[Snapshot], tmp_path: Path) -> None:
    in_outage = [step for step in steps if "placement" not in step.state.machines["n1"].processes]
    for step in steps if every_step else in_outage[-2:]:
        print(f"resuming after step {steps.index(step)} of {len(steps)}")
        resumed = cloud(tmp_path, step)
        resumed.run("deploy --yes --allow-outage", topology)
        require_finished(resumed, Kind(topology=topology))
        assert resumed.machines.serving("placement") == resumed.machines.members
