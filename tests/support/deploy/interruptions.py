"""The states that a change goes through, and what must hold in each of them and at the end."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from tests.support.deploy.machines import COROSYNC, READS, Machines
from tests.support.deploy.workstation import Snapshot, Workstation, described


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
