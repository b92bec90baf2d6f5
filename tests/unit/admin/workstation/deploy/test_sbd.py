"""A deployment that relies on sbd is refused before any change, unless every node has a working one."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

import pytest

from quorate.admin.workstation.deploy.compare.sbd import require_working_sbd
from quorate.admin.workstation.deploy.nodes.survey import Facts
from quorate.cib.generate.xml import render_cib
from quorate.cib.scheduler.runner import parse
from quorate.cib.topology.build import build
from quorate.lib.errors import Problem
from quorate.lib.system.host import Result
from tests.support.deploy.sites import topology
from tests.support.deploy.workstation import Snapshot, Workstation, described

WATCHDOG = "[{name: watchdog, template: watchdog}]"
DISK = "[{name: disk, template: sbd, parameters: {devices: /dev/sdb}}]"
DEBIANS_SETTINGS = """\
#SBD_DEVICE=""
SBD_PACEMAKER=yes
SBD_STARTMODE=always
SBD_DELAY_START=no
SBD_WATCHDOG_DEV=/dev/watchdog
SBD_WATCHDOG_TIMEOUT=5
SBD_TIMEOUT_ACTION=flush,reboot
SBD_MOVE_TO_ROOT_CGROUP=auto
SBD_SYNC_RESOURCE_STARTUP=yes
SBD_OPTS=
"""
# As sbd 1.5.2 prints it.
HEADER = """\
==Dumping header on disk /dev/sdb
Header version     : 2.1
UUID               : 5f1c0c1e-6d0b-4d57-9a3e-0a8f0d1b7c42
Number of slots    : 255
Sector size        : 512
Timeout (watchdog) : 5
Timeout (allocate) : 2
Timeout (loop)     : 1
Timeout (msgwait)  : 10
==Header on disk /dev/sdb is dumped
"""
DISKLESS_PROCESSES = "71 sbd: inquisitor\n72 sbd: watcher: Pacemaker\n73 sbd: watcher: Cluster\n"


@dataclass(frozen=True)
class Node:
    """What each command prints on a node. None makes the command fail."""

    cat: str | None = DEBIANS_SETTINGS
    systemctl: str | None = "enabled\n"
    test: str | None = ""
    sbd: str | None = HEADER
    pgrep: str | None = DISKLESS_PROCESSES

    def setting(self, line: str) -> Node:
        return replace(self, cat=f"{self.cat}{line}\n")

    def answer(self, argv: Sequence[str]) -> Result:
        output = getattr(self, argv[0])
        return Result(1 if output is None else 0, output or "", "")


DISKLESS = Node()
WITH_DISK = Node(pgrep=f"{DISKLESS_PROCESSES}74 sbd: watcher: /dev/sdb - slot: 0\n").setting('SBD_DEVICE="/dev/sdb"')


@dataclass
class Nodes:
    by_name: dict[str, Node]
    nodes: tuple[str, ...] = field(default=("n1", "n2", "n3"))

    def run(self, node: str, argv: Sequence[str], **options: object) -> Result:
        return self.by_name[node].answer(argv)


def check(fencing: str, n3: Node, *, running: bool = True, **sections: str) -> None:
    """Check a cluster whose other two nodes have what *fencing* needs."""
    others = WITH_DISK if fencing == DISK else DISKLESS
    remote = Nodes({"n1": others, "n2": others, "n3": n3})
    facts = {node: Facts(hostname=node, runs_pacemaker=running) for node in remote.nodes}
    require_working_sbd(remote, facts, parse(render_cib(build(topology(fencing=fencing, **sections)))))


@pytest.mark.parametrize(("fencing", "node"), [(WATCHDOG, DISKLESS), (DISK, WITH_DISK)])
def test_the_daemon_must_run_only_where_pacemaker_does(fencing: str, node: Node) -> None:
    check(fencing, node)
    check(fencing, replace(node, pgrep=None), running=False)
    with pytest.raises(Problem, match="sbd is not running on n3"):
        check(fencing, replace(node, pgrep=None))


@pytest.mark.parametrize(
    ("fencing", "n3", "cause"),
    [
        (WATCHDOG, Node(cat=None), "sbd is not installed on n3"),
        (WATCHDOG, Node(systemctl=None), "sbd is not enabled on n3"),
        (WATCHDOG, Node(systemctl="enabled-runtime\n"), "not enabled for the next boot"),
        (WATCHDOG, Node(test=None), "/dev/watchdog does not exist on n3"),
        (WATCHDOG, DISKLESS.setting("SBD_WATCHDOG_DEV=/dev/null"), "is not a watchdog"),
        (WATCHDOG, DISKLESS.setting("SBD_WATCHDOG_TIMEOUT=6"), "which is 12s"),
        (WATCHDOG, DISKLESS.setting("SBD_WATCHDOG_TIMEOUT=0"), "may not reset n3"),
        (WATCHDOG, DISKLESS.setting("SBD_PACEMAKER=no"), "may not reset n3"),
        (WATCHDOG, DISKLESS.setting("SBD_OPTS='-W -W'"), "may not reset n3"),
        (WATCHDOG, DISKLESS.setting("export SBD_PACEMAKER=no"), "has the line"),
        (WATCHDOG, WITH_DISK, "does not reset n3 for a loss of quorum"),
        (DISK, DISKLESS, "sbd on n3 does not watch exactly these disks"),
        (DISK, replace(WITH_DISK, pgrep=DISKLESS_PROCESSES), "running with other settings"),
        (DISK, replace(WITH_DISK, sbd=None), "sbd cannot read /dev/sdb on n3"),
        (DISK, replace(WITH_DISK, sbd=HEADER.replace("5f1c", "0000")), "not the same disk on n1 and n3"),
    ],
)
def test_one_node_that_would_not_reset_itself_is_refused(fencing: str, n3: Node, cause: str) -> None:
    with pytest.raises(Problem, match=cause):
        check(fencing, n3)


@pytest.mark.parametrize(
    ("fencing", "sections", "cause"),
    [
        (DISK, {"cluster": "{options: {stonith-timeout: 11s}}"}, "stonith-timeout to 13s"),
        (WATCHDOG, {"cluster": "{options: {stonith-timeout: 10s}}"}, "fencing would time out"),
        (WATCHDOG, {"cluster": "{options: {no-quorum-policy: ignore}}"}, "relies on quorum"),
        (DISK, {"remotes": "[{name: r1}]"}, "the remote node r1"),
        ("[{name: disk, template: sbd}]", {}, "names no disk"),
    ],
)
def test_a_topology_that_defeats_sbd_is_refused(fencing: str, sections: dict[str, str], cause: str) -> None:
    with pytest.raises(Problem, match=cause):
        check(fencing, WITH_DISK if fencing == DISK else DISKLESS, **sections)


@pytest.mark.parametrize(
    "sections",
    [{"fencing": WATCHDOG}, {"fencing": DISK}, {"cluster": "{options: {stonith-watchdog-timeout: -1}}"}],
    ids=["watchdog", "sbd", "cluster option"],
)
def test_machines_without_sbd_stay_unchanged(
    sections: dict[str, str], unused: Snapshot, three: Snapshot, tmp_path: Path
) -> None:
    for name, snapshot in {"new": unused, "running": three}.items():
        (tmp_path / name).mkdir()
        workstation = Workstation(tmp_path / name, snapshot)
        workstation.machines.intercept = lambda node, words: Result(1, "", "") if words[0] == "cat" else None
        assert "sbd is not installed on n" in workstation.refusal("deploy", described(**sections))
