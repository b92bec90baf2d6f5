"""Each kind of change is cut off after every command that changes a node, and is then resumed."""

from __future__ import annotations

from pathlib import Path

import pytest
from lxml import etree

from tests.support.deploy.interruptions import (
    Kind,
    interruptions,
    require_finished,
    require_no_lost_secret,
    require_service,
)
from tests.support.deploy.machines import OLDER_VERSION, Machine, Machines
from tests.support.deploy.workstation import SERVICES, Workstation, described, with_parameter


def older_agents(machines: Machines) -> None:
    for node in machines.members:
        machines[node].agents = "0" * 64
        machines[node].version = OLDER_VERSION


def stop_all_nodes(machines: Machines) -> None:
    for node in machines.members:
        machines[node].pacemaker = False
        machines[node].corosync = b""
    machines.schedule()


def reinstall_n2(machines: Machines) -> None:
    machines.state.machines["n2"] = Machine()


KINDS = {
    "first deployment": Kind(start="unused"),
    "setting": Kind(topology=described(config="{galera: {table_open_cache: 1234}}")),
    "reloads": Kind(topology=described(config="{haproxy: {maxconn: 9000}, corosync: {token: 3000}}")),
    "parameter": Kind(topology=with_parameter("keystone", "probe_path: /v3/")),
    "parameter with a restart": Kind(topology=with_parameter("galera", "options: --new")),
    "agents": Kind(prepare=older_agents),
    "new service": Kind(topology=described(services=SERVICES.replace("keystone: {}", "keystone: {}, placement: {}"))),
    "growth": Kind(topology=described(range(1, 6))),
    "removal": Kind("deploy --remove-node n4 --remove-node n5", start="five"),
    "replacement": Kind(prepare=reinstall_n2),
    "restart of Corosync": Kind("deploy --allow-outage", described(config="{corosync: {crypto_cipher: aes128}}")),
    "outage": Kind(
        "deploy --allow-outage",
        with_parameter("galera", "port: 3310"),
    ),
    "TLS of Galera": Kind("deploy --allow-outage", described(tls="none")),
    "TLS everywhere": Kind("deploy --allow-outage", described(tls="all")),
    "cold start": Kind("deploy --allow-outage", prepare=stop_all_nodes),
    "fernet keys": Kind("rotate fernet-keys"),
    "passwords": Kind("rotate passwords", resume="deploy"),
    "certificates": Kind("rotate certificates", resume="deploy"),
    "restart": Kind("restart galera keystone"),
    "reboot": Kind("restart --machines", resume="deploy"),
}


@pytest.mark.timeout(900)
@pytest.mark.parametrize("every_step", [False, pytest.param(True, marks=pytest.mark.slow)])
@pytest.mark.parametrize("name", KINDS)
def test_change_is_resumed(name: str, every_step: bool, request: pytest.FixtureRequest, tmp_path: Path) -> None:
    kind = KINDS[name]
    workstation = Workstation(tmp_path, request.getfixturevalue(kind.start))
    workstation.lints = every_step
    kind.prepare(workstation.machines)
    snapshots = interruptions(workstation, kind)
    assert len(snapshots) >= 6
    middle = len(snapshots) // 2
    for number in range(len(snapshots)) if every_step else [middle]:
        print(f"resuming after step {number} of {len(snapshots)}")
        resumed = Workstation(tmp_path, snapshots[number])
        resumed.lints = every_step
        if kind.keeps_serving:
            resumed.machines.after_command = lambda machines=resumed.machines: require_service(machines)
        resumed.run(f"{kind.resume or kind.command} --yes", kind.topology)
        require_finished(resumed, kind)
        require_no_lost_secret(resumed.snapshot(), snapshots[number])


def test_a_role_passes_to_a_new_node_although_the_run_is_killed(workstation: Workstation, tmp_path: Path) -> None:
    def with_role(holder: str, numbers: range) -> str:
        return described(numbers).replace(f"name: {holder},", f"name: {holder}, roles: [api],")

    workstation.run("deploy --yes", with_role("n3", range(1, 4)))
    growth = Kind(topology=with_role("n4", range(1, 6)))
    before_the_join = [step for step in interruptions(workstation, growth) if 'uname="n4"' not in step.state.cib]
    resumed = Workstation(tmp_path, before_the_join[-1])
    resumed.run("deploy --yes", growth.topology)
    assert etree.fromstring(resumed.machines.state.cib).xpath("//node[.//nvpair/@name='api-role']/@uname") == ["n4"]
