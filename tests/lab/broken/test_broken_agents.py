"""The checkers detect data loss that deliberately broken agents cause and that Pacemaker does not notice.

Each test restores the real agents and consistent data afterwards.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from quorate.admin.workstation.cluster import File
from quorate.lab.audits import runner
from quorate.lab.chaos import runner as run
from quorate.lab.chaos.runner import Outcome
from quorate.lab.chaos.scenario import Scenario
from quorate.lab.checkers.base import INVALID, VALID
from quorate.lab.docker import archive
from quorate.lab.docker.lab import Lab
from quorate.lab.faults.process import Signal, SignalName
from quorate.lab.faults.selection import ALL_NODES
from quorate.lab.healing import healed_by
from quorate.lab.workloads.queue import delete_old_queues
from tests.support.lab.release import needs_mirrors
from tests.support.lab.tables import reset_datadir

pytestmark = [pytest.mark.stage("harness"), pytest.mark.usefixtures("polling")]

HERE = Path(__file__).parent
AGENTS = "/usr/lib/ocf/resource.d/quorate"


@contextmanager
def replaced_agent(lab: Lab, agent: str, replacement: str) -> Iterator[None]:
    """Install the script *replacement* as *agent* on every node. Running services are not restarted."""
    path = f"{AGENTS}/{agent}"
    originals = {node: archive.get_file(lab.container(node), path) for node in lab.nodes}
    try:
        for node in lab.nodes:
            lab.put(node, [File(path, (HERE / replacement).read_bytes(), mode=0o755)])
        yield
    finally:
        for node, content in originals.items():
            lab.put(node, [File(path, content, mode=0o755)])


def verdict_values(outcome: Outcome) -> dict[str, str]:
    return {verdict.checker: verdict.value for verdict in outcome.verdicts}


def assert_clean(lab: Lab) -> None:
    """Assert that the lab becomes healthy and passes every audit."""
    lab.cleanup()
    lab.wait_healthy(180)
    assert [finding for finding in runner.audit(lab) if finding.value != VALID] == []


@needs_mirrors
@pytest.mark.timeout(600)
def test_checkers_detect_deleted_messages(lab: Lab, tmp_path: Path) -> None:
    """Kill all brokers at once, because a surviving mirror would restore the messages.

    Only the mirrored queue is used. A quorum queue without any Raft log stops responding, which gives the verdict
    "unknown" after a minute.
    """
    scenario = Scenario(
        "lossy-rabbitmq",
        "kill -9 of rabbitmq on all nodes, with an agent that deletes its messages",
        Signal(SignalName.KILL, "rabbitmq", ALL_NODES),
        workloads=("queue-mirrored",),
        expect=INVALID,
    )
    try:
        with replaced_agent(lab, "rabbitmq", "lossy_rabbitmq.py"):
            outcome = run.run(scenario, lab, tmp_path / "out", seed=1)
    finally:
        delete_old_queues(lab)
    verdicts = {verdict.checker: verdict for verdict in outcome.verdicts}
    assert outcome.expected, outcome.verdicts
    assert verdict_values(outcome)["recovery"] == VALID, verdicts["recovery"]
    assert verdict_values(outcome)["queue-mirrored"] == INVALID, verdicts["queue-mirrored"]
    assert verdicts["queue-mirrored"].offending
    assert_clean(lab)


@pytest.mark.timeout(600)
def test_checkers_detect_galera_split_brain(lab: Lab, tmp_path: Path) -> None:
    scenario = Scenario(
        "split-brain-galera",
        "kill -9 of galera on all nodes, with an agent that bootstraps a cluster at every start",
        Signal(SignalName.KILL, "galera", ALL_NODES),
        workloads=("sql-set",),
        expect=INVALID,
    )
    try:
        # The real agent would mark all three nodes as diverged, so end the split brain before it is restored.
        with replaced_agent(lab, "galera", "split_brain_galera.py"), healed_by(lambda: stop_other_servers(lab)):
            outcome = run.run(scenario, lab, tmp_path / "out", seed=1)
    finally:
        rebuild_galera_cluster(lab)
    verdicts = {verdict.checker: verdict for verdict in outcome.verdicts}
    assert outcome.expected, outcome.verdicts
    assert verdict_values(outcome)["recovery"] == VALID, verdicts["recovery"]
    assert verdict_values(outcome)["sql-set"] == INVALID, verdicts["sql-set"]
    assert verdicts["sql-set"].offending
    assert verdict_values(outcome)["audits"] == INVALID, verdicts["audits"]
    assert_clean(lab)


def stop_other_servers(lab: Lab) -> None:
    """Ban Galera from every node but the first, and wait until those servers have exited."""
    first, *others = lab.nodes
    for node in others:
        lab.exec(first, ["crm_resource", "--ban", "--resource", "galera-clone", "--node", node])
    for node in others:
        wait(lambda node=node: not is_server_running(lab, node), 120)


def is_server_running(lab: Lab, node: str) -> bool:
    return lab.exec(node, ["pgrep", "-x", "mariadbd"], check=False).rc == 0


def rebuild_galera_cluster(lab: Lab) -> None:
    """Keep the first node's data. Wipe the banned nodes, then let them rejoin one at a time.

    Their galera.cache must be deleted too, because it holds diverged write sets that they could donate.
    """
    first, *others = lab.nodes
    for node in others:
        assert not is_server_running(lab, node), f"the server on {node} was not stopped"
        reset_datadir(lab, node)
    for size, node in enumerate(others, 2):
        lab.exec(first, ["crm_resource", "--clear", "--resource", "galera-clone", "--node", node])
        wait(lambda node=node, size=size: wsrep_status(lab, node) == ["Primary", str(size), "Synced"], 180)


def wsrep_status(lab: Lab, node: str) -> list[str]:
    """Return [cluster status, cluster size, local state] of *node*, or [] if its server is down."""
    names = ("wsrep_cluster_status", "wsrep_cluster_size", "wsrep_local_state_comment")
    sql = "".join(f"SHOW STATUS LIKE '{name}';" for name in names)
    rows = lab.exec(node, ["mariadb", "--skip-column-names", "--batch"], stdin=sql, timeout=20, check=False).out
    return [line.split("\t")[1] for line in rows.splitlines()]


def wait(done: Callable[[], bool], seconds: float) -> None:
    deadline = time.monotonic() + seconds
    while not done():
        assert time.monotonic() < deadline, f"timed out after {seconds:.0f} s"
        time.sleep(1.0)
