"""Every workload succeeds on a healthy cluster, and respects its deadline when the services hang."""

from __future__ import annotations

import re
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from quorate.lab import services, workloads
from quorate.lab.chaos.recorder import Recorder
from quorate.lab.chaos.runner import WARM_UP
from quorate.lab.chaos.scenario import MIRRORED, SERVER_WORKLOADS
from quorate.lab.checkers.base import INVALID, run_checker
from quorate.lab.cluster.clients import Endpoint
from quorate.lab.docker import state
from quorate.lab.docker.lab import Lab
from quorate.lab.history import FAULT, HARNESS_ERROR, OK, HistoryLog, read_history
from quorate.lab.workloads.base import Hosted, LoadProfile, Workload
from tests.support.lab.release import HAS_MIRRORS

pytestmark = [pytest.mark.stage("harness"), pytest.mark.usefixtures("exclusive"), pytest.mark.usefixtures("polling")]
# This lab has no NDB. That workload uses the same tables as the one for Galera.
# The workloads that boot servers need the profile `cloud`.
ABSENT = {"ping-ndb-sql", *SERVER_WORKLOADS, *(() if HAS_MIRRORS else (MIRRORED,))}
NAMES = [name for kind in workloads.WORKLOADS if (name := kind().name) not in ABSENT]


@pytest.fixture
def exclusive(lab: Lab) -> Iterator[None]:
    """Lock the lab, because preparing a workload would drop the tables of a concurrent chaos run."""
    with state.exclusive_lock(lab.name):
        yield


def endpoints(lab: Lab, load: Workload, hosts: ExitStack) -> Sequence[Endpoint]:
    if isinstance(load, Hosted):
        return hosts.enter_context(load.hosts(lab))
    return [Endpoint.of(lab, node) for node in lab.nodes]


def profile(load: Workload) -> LoadProfile:
    """Reduce the request rate to a quarter, because this test runs more workloads at once than any scenario."""
    return replace(
        load.profile, rate=1 if load.name.startswith("ping-") else min(load.profile.rate, max(1, load.profile.rate / 4))
    )


@pytest.mark.parametrize("service", sorted({workloads.make(name).service for name in NAMES}))
def test_every_workload_succeeds_on_a_healthy_cluster(lab: Lab, tmp_path: Path, service: str) -> None:
    """Every operation type succeeds, the final reads finish, and the checkers find no violation.

    The workloads of all services together would saturate two slow cores.
    """
    loads = [load for name in NAMES if (load := workloads.make(name)).service == service]
    for load in loads:
        load.prepare(lab)
    path = tmp_path / "history.jsonl"
    header = {"workloads": [load.name for load in loads], "nodes": list(lab.nodes)}
    with HistoryLog(path, header) as log, ExitStack() as hosts:
        recorders = [Recorder(log, load, endpoints(lab, load, hosts), profile(load)) for load in loads]
        for recorder in recorders:
            recorder.start()
        time.sleep(15)
        log.mark(FAULT, fault="none")
        # The first login loads most of the dashboard's code, which is slow on a busy machine.
        until = time.monotonic() + WARM_UP
        while any(not recorder.ok_count for recorder in recorders) and time.monotonic() < until:
            time.sleep(0.2)
        for recorder in recorders:
            recorder.halt()
        for recorder in recorders:
            recorder.stop()
        unsettled = [recorder.workload.name for recorder in recorders if not recorder.run_final_reads(30)]
    history = read_history(path)
    assert history.all(HARNESS_ERROR) == ()
    assert unsettled == []
    for load in loads:
        ops = history.of(load.name)
        assert {op.f for op in ops if op.outcome == OK} >= {op.f for op in ops} - {"revoke"}, load.name
        # Deadlocks and timeouts are expected under load. Any other error is a bug in the workload.
        bad = [op for op in ops if op.outcome != OK and not re.search("Deadlock|timed out|no answer within", op.error)]
        assert bad == [], load.name
        verdicts = [run_checker(checker, history) for checker in load.checkers()]
        assert [verdict for verdict in verdicts if verdict.value == INVALID or "crash" in verdict.message] == []
    secrets = lab.secrets.values()
    assert not [secret for secret in secrets if secret in path.read_text()]


@contextmanager
def frozen(lab: Lab, node: str) -> Iterator[None]:
    """Suspend every service on *node*. Requires maintenance mode, or Pacemaker would restart them."""
    # A running HAProxy would send the workload sql-proxy to the database of another node.
    names = "|".join(["haproxy", *(command for service in services.BASE_SERVICES for command in service.commands)])
    try:
        lab.exec(node, ["pkill", "-STOP", "-x", names])
        yield
    finally:
        lab.exec(node, ["pkill", "-CONT", "-x", names])


def test_operations_on_hung_services_end_at_their_timeout(maintenance: Lab, tmp_path: Path) -> None:
    """Covers established connections, and new ones that are accepted but get no response."""
    lab = maintenance
    # The clients on other machines cannot be directed to one node.
    loads = [load for name in NAMES if not isinstance(load := workloads.make(name), Hosted)]
    for load in loads:
        load.prepare(lab)
    node = lab.nodes[1]
    with HistoryLog(tmp_path / "history.jsonl", {}) as log:
        short = LoadProfile(rate=4, workers=2, timeout=1.0)
        recorders = [Recorder(log, load, [Endpoint.of(lab, node)], short) for load in loads]
        for recorder in recorders:
            recorder.start()
        time.sleep(1.5)
        with frozen(lab, node):
            began = log.now()
            time.sleep(2.5)
            ended = log.now()
        for recorder in recorders:
            recorder.halt()
        for recorder in recorders:
            recorder.stop()
    history = read_history(tmp_path / "history.jsonl")
    for load in loads:
        ops = history.of(load.name)
        stuck = [op for op in ops if op.began < ended - 1.0 and op.ended > began + 0.5]
        assert stuck, load.name
        # Allow 0.5 s for requests that were answered just before the SIGSTOP and recorded after it.
        assert not [op for op in stuck if op.outcome == OK and began + 0.5 < op.began and op.ended < ended], load.name
        assert max(op.seconds for op in ops) < short.timeout + 2.0, load.name
