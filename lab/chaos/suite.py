"""Run several scenarios in sequence, restoring the cluster's health between them."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Protocol

from quorate.admin.workstation.progress import Progress
from quorate.lab.chaos import runner
from quorate.lab.chaos.runner import Outcome
from quorate.lab.chaos.scenario import ALL_WORKLOADS, Scenario
from quorate.lab.checkers.audits import Audits
from quorate.lab.checkers.base import VALID
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.faults.composed.fault import ComposedFault
from quorate.lab.faults.composed.vocabulary import WHOLE_NODE
from quorate.lab.faults.daemons import KillDaemon
from quorate.lab.faults.harmless import HangDuringStandby
from quorate.lab.faults.network import Partition
from quorate.lab.faults.operations import RollingRestart, Standby
from quorate.lab.faults.power import PowerFault
from quorate.lab.faults.unfenced import UnfencedHang
from quorate.lib.errors import Problem

OVERHEAD = 35.0
"""Seconds per scenario on two cores: health checks, preparation, warm-up, final reads, logs, checkers and report."""
AUDIT = 15.0
"""Seconds for the audits, on two cores."""
SERVICE_RECOVERY = 20.0
"""Typical seconds to recover from the failure of a service, on two cores."""
NODE_RECOVERY = 120.0
"""Typical seconds to recover from the failure of a node, on two cores."""
CLOUD_SLOWDOWN = 2.2
"""How many times longer a scenario takes in a lab that can boot servers, whose services saturate two cores."""


class Restorer(Protocol):
    """Decides what may be done to a cluster between scenarios. The Docker lab is recreated if it does not recover."""

    def restore(self, cib_before: str = "", *, audited: bool = False) -> str:
        """Make the cluster serve, and pass the audits against the CIB *cib_before*.

        Return why the cluster had to be recreated, or an empty string. Raises Failed if it stays unhealthy.

        Args:
            audited: Skip the audits.
        """

    def settle(self) -> None:
        """Make the cluster serve, but leave audit findings in place for inspection. Raises like :meth:`restore`."""


class TargetSelector:
    """Chooses the node that a scenario hits. This default selector lets the fault choose the node.

    Attributes:
        covered: The names of the scenarios that need not run, because an earlier scenario has hit their target.
    """

    def __init__(self) -> None:
        self.covered: set[str] = set()

    def with_target(self, scenario: Scenario) -> Scenario:
        """Return *scenario* as it is to run now, on the healthy cluster. Raises Failed."""
        return scenario


def estimate(scenarios: Sequence[Scenario], nodes: int = 3) -> float:
    """Return the approximate duration of *scenarios* in seconds, given the number of *nodes*."""
    total = 0.0
    for scenario in scenarios:
        seconds = OVERHEAD + (AUDIT if scenario.audit else 0) + 2 * scenario.steady_load + scenario.hold
        if isinstance(scenario.fault, RollingRestart):
            seconds += nodes * NODE_RECOVERY
        else:
            seconds += NODE_RECOVERY if _affects_whole_node(scenario) else SERVICE_RECOVERY
        boots_servers = any(name.startswith("servers") for name in scenario.workloads)
        total += seconds * CLOUD_SLOWDOWN if boots_servers else seconds
    return total


def _affects_whole_node(scenario: Scenario) -> bool:
    """Return whether the fault affects a whole node.

    The workloads do not show that, because the smoke group and the drill choose their own workloads.
    """
    if isinstance(scenario.fault, Partition):
        return not scenario.fault.spares_corosync
    if isinstance(scenario.fault, ComposedFault):
        return any(part.effect in WHOLE_NODE or part.effect.disturbs_corosync for part in scenario.fault.parts)
    whole_node = PowerFault | KillDaemon | Standby | UnfencedHang | HangDuringStandby
    return isinstance(scenario.fault, whole_node) or scenario.workloads == ALL_WORKLOADS


def run_all(
    scenarios: Sequence[Scenario],
    cluster: ClusterUnderTest,
    folder: Path,
    restorer: Restorer,
    *,
    seed: int | None = None,
    progress: Progress | None = None,
    selector: TargetSelector | None = None,
) -> Iterator[Outcome]:
    """Run *scenarios*, each in its own subdirectory of *folder*, and yield the outcomes. Stop after an interrupt.

    *restorer* prepares the cluster for each scenario, and the outcome records if that needed a rebuild. After the last
    scenario the cluster only has to be healthy: audit findings are left in place for inspection.

    Scenarios that the cluster does not support are skipped. If the only scenario is unsupported, raises
    :class:`Problem`.
    """
    progress = progress or Progress()
    selector = selector or TargetSelector()
    unsupported = skipped(scenarios, cluster)
    if len(scenarios) == 1 and unsupported:
        raise Problem("; ".join(f"scenario {name}: {reason}" for name, reason in unsupported.items()))
    cib_before = ""
    skip_audit = False
    reason_prefix = ""
    for scenario in scenarios:
        if scenario.name in unsupported or scenario.name in selector.covered:
            continue
        with cluster.exclusive_lock():
            reason = restorer.restore(cib_before, audited=skip_audit or not scenario.audit)
        outcome = runner.run(
            selector.with_target(scenario), cluster, folder / scenario.name, seed=seed, progress=progress
        )
        yield replace(outcome, lab_rebuilt_reason=f"{reason_prefix}{reason}" if reason else "")
        if outcome.interrupted:
            return
        cib_before = (outcome.folder / runner.CIB_BEFORE).read_text(encoding="utf-8")
        audit_passed = any(verdict.checker == Audits().name and verdict.value == VALID for verdict in outcome.verdicts)
        skip_audit = audit_passed or not scenario.audit
        reason_prefix = f"after {scenario.name}: "
    if reason_prefix:
        with cluster.exclusive_lock():
            restorer.settle()


def without_other_database(
    scenarios: Sequence[Scenario], cluster: ClusterUnderTest, named: Collection[str]
) -> list[Scenario]:
    """Drop NDB's scenarios for a cluster without NDB, and Galera's scenarios for a cluster with NDB.

    Keep each scenario whose name is in *named*.
    """
    other = "galera" if cluster.on_ndb else "ndb-"
    kept = [
        scenario
        for scenario in scenarios
        if scenario.name in named or not getattr(scenario.fault, "service", "").startswith(other)
    ]
    return kept or list(scenarios)


def skipped(scenarios: Sequence[Scenario], cluster: ClusterUnderTest) -> dict[str, str]:
    """Return the reason, by scenario name, for each scenario that *cluster* does not support."""
    return {scenario.name: reason for scenario in scenarios if (reason := scenario.unavailable_reason(cluster))}


def check_folder(folder: Path, *, private: bool = False) -> None:
    """Create the report directory. Raises :class:`Problem` if that fails or it is not empty."""
    if folder.exists() and (not folder.is_dir() or any(folder.iterdir())):
        raise Problem(f"{folder}: already exists and is not an empty directory; choose another with --report")
    try:
        # Keep the directory private, because redaction can miss private data in the logs of a real cluster.
        folder.mkdir(mode=0o700 if private else 0o777, parents=True, exist_ok=True)
    except OSError as error:
        raise Problem(f"{folder}: cannot create the report directory: {error.strerror or error}") from error
