"""The guide "Migrate an existing cluster", run on three nodes with the ocf:heartbeat agents under client load."""

from __future__ import annotations

import random
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import pairwise
from pathlib import Path
from threading import Event

import pytest

from quorate.cib.query.cluster import read_cib
from quorate.cib.scheduler.runner import parse
from quorate.lab.chaos import runner
from quorate.lab.chaos.scenario import Scenario
from quorate.lab.cluster import health
from quorate.lab.cluster.under_test import ClusterUnderTest
from quorate.lab.docker.lab import Lab
from quorate.lab.faults.base import Injected
from quorate.lab.history import OK, Op
from quorate.lab.services import service
from quorate.lab.workloads.base import LoadProfile
from tests.support.lab import migration_guide as guide
from tests.support.lab.outcomes import assert_valid
from tests.support.lab.pacemaker_shell import PacemakerShell

pytestmark = pytest.mark.stage("migration")

SERVICES = ("galera", "rabbitmq", "keystone", "nova-api", "dashboard")
WORKLOADS = ("sql-set", "queue-mirrored", "queue-quorum", "ping-keystone", "ping-nova-api", "ping-dashboard")
PROFILES = dict.fromkeys(WORKLOADS, LoadProfile(rate=10))
RESTART = "restart n1"


class Migration:
    """The guide as a fault for the chaos runner. *steps* gets the start and end of each step in Unix time."""

    name = "migration"
    description = "switch to the ocf:quorate agents, restart one node, and switch back"
    needs_machines = False

    def __init__(self, shell: PacemakerShell) -> None:
        self.shell = shell
        self.steps: dict[str, tuple[float, float]] = {}

    def unavailable_reason(self, lab: ClusterUnderTest) -> str:
        return ""

    @contextmanager
    def inject(self, lab: ClusterUnderTest, rng: random.Random) -> Iterator[Injected]:
        # This host cannot resolve the nodes' names.
        self.shell(guide.IMPORT.strip() + "".join(f" --address {node}={lab.address(node)}" for node in lab.nodes))
        self._step(lab, "switch", guide.SWITCH + guide.LOAD, "quorate", set())
        self._step(lab, RESTART, guide.RESTART_N1, "quorate", {"n1"})
        lab.exec("n1", ["sh", "-ec", guide.UPDATE_PID_FILES])
        self._step(lab, "switch back", guide.SWITCH_BACK, "heartbeat", set())
        yield Injected(lab.nodes, self.description)

    def _step(self, lab: ClusterUnderTest, name: str, script: str, provider: str, restarted: set[str]) -> None:
        before = server_pids(lab)
        began = time.time()
        finished = Event()
        with ThreadPoolExecutor(1) as pool:
            unreachable = pool.submit(nodes_not_serving, lab, finished)
            try:
                print(self.shell(script), flush=True)
                health.wait_serving(lab)
            finally:
                finished.set()
        self.steps[name] = began, time.time()
        assert unreachable.result() == restarted, name
        for node, pids in server_pids(lab).items():
            replaced = set(pids.split()) - set(before[node].split())
            assert len(replaced) == (len(SERVICES) if node in restarted else 0), (name, node)
        resources = read_cib(parse(lab.cib())).by_id
        assert {resources[each].provider for each in SERVICES} == {provider}, name


def server_pids(lab: ClusterUnderTest) -> dict[str, str]:
    return {node: lab.exec(node, ["sh", "-ec", f"{guide.SERVER_PIDS}; pgrep -ou nova uwsgi"]).out for node in lab.nodes}


def nodes_not_serving(lab: ClusterUnderTest, finished: Event) -> set[str]:
    """Contact every instance once a second until *finished*, and return the nodes on which one did not respond."""
    found: set[str] = set()
    while not finished.wait(1):
        found |= {
            node
            for node in set(lab.nodes) - found
            if any(service(name).connection_problem(lab.address(node), 10, lab.ca_file) for name in SERVICES)
        }
    return found


def longest_gap(ops: list[Op]) -> float:
    return max(later - earlier for earlier, later in pairwise(sorted(op.ended for op in ops if op.outcome == OK)))


@pytest.mark.timeout(1800)
def test_migration_and_back_under_load(heartbeat_lab: Lab, tmp_path: Path) -> None:
    """Run with ``-s`` to see the longest gap of each client."""
    migration = Migration(PacemakerShell(heartbeat_lab.layout.container("n1"), tmp_path))
    # The audits would report the intended changes to the CIB.
    scenario = Scenario(
        migration.name, migration.description, migration, WORKLOADS, profiles=PROFILES, audit=False, steady_load=10
    )
    outcome = runner.run(scenario, heartbeat_lab, tmp_path / "run", seed=1)
    assert outcome.error == ""
    started = migration.steps["switch"][0]
    failures = []
    for step, (began, ended) in {"before": (started - 10, started), **migration.steps}.items():
        for workload in WORKLOADS:
            ops = [op for op in outcome.history.of(workload) if began <= op.wall <= ended]
            failed = [op for op in ops if op.outcome != OK]
            failures += failed if step != RESTART else []
            print(
                f"{step} ({ended - began:.0f} s), {workload}: {len(failed)} of {len(ops)} failed, "
                f"longest gap {longest_gap(ops):.2f} s"
            )
    assert failures == []
    assert_valid(outcome)
