"""Each kind of change is cut off after every command that changes a node, and is then resumed."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.unit.admin.workstation.deploy.machines import COROSYNC, READS, Machine, Machines
from tests.unit.admin.workstation.deploy.workstation import SERVICES, Snapshot, Workstation, described


def older_agents(machines: Machines) -> None:
    for node in machines.members:
        machines[node].agents, machines[node].version = "0" * 64, "0.1.0"


def reinstall_n2(machines: Machines) -> None:
    machines.state.machines["n2"] = Machine()


@dataclass(frozen=True)
class Kind:
    """*command* changes the cluster *start* to *topology*. Unless *resume* is given, it is simply repeated."""

    command: str = "deploy"
    topology: str = described()
    start: str = "three"
    resume: str = ""
    prepare: Callable[[Machines], None] = lambda machines: None

    @property
    def keeps_serving(self) -> bool:
        return self.start != "unused" and "--allow-outage" not in self.command


KINDS = {
    "first deployment": Kind(start="unused"),
    "setting": Kind(topology=described(config="{galera: {table_open_cache: 1234}}")),
    "reloads": Kind(topology=described(config="{haproxy: {maxconn: 9000}, corosync: {token: 3000}}")),
    "parameter": Kind(
        topology=described(services=SERVICES.replace("keystone: {}", "keystone: {parameters: {probe_path: /v3/}}"))
    ),
    "parameter with a restart": Kind(
        topology=described(services=SERVICES.replace("galera: {}", "galera: {parameters: {options: --new}}"))
    ),
    "agents": Kind(prepare=older_agents),
    "new service": Kind(topology=described(services=SERVICES.replace("keystone: {}", "keystone: {}, placement: {}"))),
    "growth": Kind(topology=described(range(1, 6))),
    "removal": Kind("deploy --remove-node n4 --remove-node n5", start="five"),
    "replacement": Kind(prepare=reinstall_n2),
    "restart of Corosync": Kind("deploy --allow-outage", described(config="{corosync: {crypto_cipher: aes128}}")),
    "outage": Kind(
        "deploy --allow-outage",
        described(services=SERVICES.replace("galera: {}", "galera: {parameters: {port: 3310}}")),
    ),
    "fernet keys": Kind("rotate fernet-keys"),
    "passwords": Kind("rotate passwords", resume="deploy"),
    "certificates": Kind("rotate certificates", resume="deploy"),
    "restart": Kind("restart galera keystone"),
    "reboot": Kind("restart --machines", resume="deploy"),
}


def require_service(machines: Machines) -> None:
    for service in READS:
        assert 2 * len(machines.serving(service)) > len(machines.members), (service, machines.events)
    repositories = [machines[node].keys("fernet-keys") for node in machines.serving("keystone")]
    primaries = {keys[max(keys, key=int)] for keys in repositories}
    assert all(primaries <= set(keys.values()) for keys in repositories), "a node rejects the tokens of another"


def require_no_lost_secret(snapshot: Snapshot, earlier: Snapshot) -> None:
    """The site must have what it had before, and whatever has reached a node or the database."""
    needed = {content for name, content in earlier.site.items() if name.startswith("secrets/")}
    needed |= {password.encode() for password in snapshot.state.accounts.values()}
    for machine in snapshot.state.machines.values():
        needed |= {file[0] for path, file in machine.files.items() if path.endswith("key") or "-keys/" in path}
    assert needed <= {content for name, content in snapshot.site.items() if not name.startswith("nodes/")}


def require_finished(workstation: Workstation, kind: Kind) -> None:
    machines = workstation.machines
    assert "The cluster matches the topology." in workstation.run("deploy --dry-run", kind.topology)
    for node in machines.members:
        assert machines[node].corosync == machines[node].read(COROSYNC)
        assert not machines[node].markers
        for service, directory in READS.items():
            assert node in machines.serving(service)
            assert machines[node].processes[service].settings == machines[node].read(directory), (node, service)
    assert sum(name.startswith("keystone") for name in machines.state.accounts) == 1


def interruptions(workstation: Workstation, kind: Kind) -> list[Snapshot]:
    """Run the change, and return every different state that it goes through."""
    snapshots = [workstation.snapshot()]

    def observe() -> None:
        if kind.keeps_serving:
            require_service(workstation.machines)
        if workstation.machines.state != snapshots[-1].state:
            snapshots.append(workstation.snapshot())
            require_no_lost_secret(snapshots[-1], snapshots[0])

    workstation.machines.after_command = observe
    workstation.run(f"{kind.command} --yes", kind.topology)
    require_finished(workstation, kind)
    return snapshots[1:]


@pytest.mark.parametrize("every_step", [False, pytest.param(True, marks=pytest.mark.slow)])
@pytest.mark.parametrize("name", KINDS)
def test_change_is_resumed(name: str, every_step: bool, request: pytest.FixtureRequest, tmp_path: Path) -> None:
    kind = KINDS[name]
    workstation = Workstation(tmp_path, request.getfixturevalue(kind.start))
    kind.prepare(workstation.machines)
    snapshots = interruptions(workstation, kind)
    assert len(snapshots) >= 6
    middle = len(snapshots) // 2
    for number in range(len(snapshots)) if every_step else (middle - 1, middle):
        print(f"resuming after step {number} of {len(snapshots)}")
        resumed = Workstation(tmp_path, snapshots[number])
        if kind.keeps_serving:
            resumed.machines.after_command = lambda machines=resumed.machines: require_service(machines)
        resumed.run(f"{kind.resume or kind.command} --yes", kind.topology)
        require_finished(resumed, kind)
        require_no_lost_secret(resumed.snapshot(), snapshots[number])
