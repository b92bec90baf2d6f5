"""The stages of the release gate and of the nightly jobs. A lab test names its stage with ``pytest.mark.stage``."""

from __future__ import annotations

import sys
from collections.abc import Mapping
from dataclasses import dataclass, field

Command = tuple[str, ...]
"""A program and its arguments. The runner replaces ``{results}`` with the stage's directory for reports."""

BUDGET_MINUTES = 150
"""For the whole gate, on two cores of an AMD EPYC and with the images already built."""


@dataclass(frozen=True)
class Cluster:
    """A lab that consecutive stages share. Without *topology*, it has the release's default topology."""

    release: int
    topology: str = ""


@dataclass(frozen=True, kw_only=True)
class Stage:
    """Commands that pass or fail together. An interrupted stage is repeated from its start.

    The stage installs its *packages*, runs its *commands*, and then runs the lab tests that are marked *marker*.
    """

    name: str
    commands: tuple[Command, ...] = ()
    marker: str = ""
    packages: tuple[str, ...] = ()
    environment: Mapping[str, str] = field(default_factory=dict)
    cluster: Cluster | None = None
    """None if the tests need no lab or create their own. The shared lab is then removed, to leave them the CPUs."""
    creates_cluster: bool = False
    """Whether the *commands* create the *cluster*, instead of the runner."""
    may_skip: bool = True
    minutes: int = 0
    """The share of the gate's budget."""


def pytest_command(report: str, *arguments: str) -> Command:
    return (sys.executable, "-m", "pytest", f"--junit-xml={{results}}/{report}.xml", *arguments)


def _offline(report: str, markers: str, *paths: str) -> Command:
    return pytest_command(report, "--numprocesses=4", "--dist=loadfile", "-m", markers, *paths)


def _gate_stage(name: str, minutes: int, cluster: Cluster | None = None) -> Stage:
    return Stage(name=name, marker=name, cluster=cluster, minutes=minutes, may_skip=False)


def _nightly_stage(name: str, cluster: Cluster | None = None, packages: tuple[str, ...] = ()) -> Stage:
    return Stage(name=name, marker=name, cluster=cluster, packages=packages)


DEBIAN_12 = Cluster(12)
DEBIAN_13 = Cluster(13)
VIRTUAL_IPS = Cluster(12, "lab/topologies/vip.yaml")
POWER_DEVICES = Cluster(12, "lab/topologies/ipmi.yaml")
MYSQL_CLUSTER = Cluster(12, "lab/topologies/ndb.yaml")

GATE = (
    Stage(
        name="offline",
        minutes=7,
        packages=("debhelper", "lintian", "prometheus"),
        commands=(
            ("make", "check"),
            _offline("offline", "not slow", "tests/unit", "tests/conformance"),
            _offline("packages", "slow", "tests/conformance"),
        ),
    ),
    Stage(
        name="lab",
        minutes=7,
        cluster=DEBIAN_12,
        creates_cluster=True,
        commands=(("make", "lab", "RELEASE=12", "DB=galera", "PROFILE=default", "REPORT={results}/report"),),
    ),
    _gate_stage("core", 4, DEBIAN_12),
    # The regression tests for lost data. Those of mirrored queues need Debian 12, and so does MySQL Cluster.
    _gate_stage("mirrors", 8, DEBIAN_12),
    _gate_stage("data", 16, DEBIAN_13),
    _gate_stage("faults", 23, DEBIAN_13),
    _gate_stage("ndb-data", 11),
    _gate_stage("reference-recommended", 15),
    _gate_stage("reference-default", 11),
    _gate_stage("reference-original", 22),
    _gate_stage("migration", 6),
    _gate_stage("upgrade", 20),
)

_CORPUS_TESTS = ("crmsh/test_round_trip.py", "prove/test_corpus.py", "test_corpus_output.py")

# A hosted job may take six hours. A stage that leaves its cluster changed is the last one on that cluster.
NIGHTLY = {
    "agents": (
        _nightly_stage("agents", DEBIAN_12, ("strace",)),
        _nightly_stage("tools", DEBIAN_12, ("libfaketime",)),
        _nightly_stage("harness", DEBIAN_12),
        _nightly_stage("declared", DEBIAN_12),
    ),
    "incidents": (
        _nightly_stage("incidents", DEBIAN_12),
        _nightly_stage("matrices", DEBIAN_12),
    ),
    "failover": (
        _nightly_stage("address", VIRTUAL_IPS),
        _nightly_stage("power", POWER_DEVICES),
        _nightly_stage("random", DEBIAN_13),
        _nightly_stage("heartbeat"),
    ),
    "databases": (
        _nightly_stage("ndb"),
        Stage(name="backup-ndb", marker="backup", cluster=MYSQL_CLUSTER),
        Stage(name="backup-galera", marker="backup", cluster=DEBIAN_13),
        _nightly_stage("khepri"),
        Stage(name="slow", commands=(_offline("slow", "slow", "tests/unit"),)),
        Stage(
            name="corpus",
            environment={"QUORATE_CORPUS": "all"},
            commands=(
                pytest_command(
                    "corpus",
                    *("--numprocesses=auto", "--dist=worksteal", "--timeout=7200", "-m", "not lab"),
                    *(f"tests/unit/cib/{name}" for name in _CORPUS_TESTS),
                ),
            ),
        ),
    ),
    "deployment": (
        _nightly_stage("deploy"),
        _nightly_stage("drill"),
        _nightly_stage("first-server"),
    ),
    "cloud": (
        _nightly_stage("compute"),
        Stage(name="cloud-12", marker="cloud"),
        Stage(name="cloud-13", marker="cloud", environment={"QUORATE_RELEASE": "13", "QUORATE_PROFILE": "cloud"}),
        _nightly_stage("current-openstack"),
        _nightly_stage("host", packages=("qemu-system-x86",)),
    ),
}

STAGES = {stage.name: stage for stages in (GATE, *NIGHTLY.values()) for stage in stages}
MARKERS = sorted({stage.marker for stage in STAGES.values() if stage.marker})
