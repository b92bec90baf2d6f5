"""Galera and RabbitMQ recover from failures as one cluster and without data loss."""

from __future__ import annotations

import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from click.testing import CliRunner

from quorate.cli.main import quorate_command
from quorate.lab.cluster import health
from quorate.lab.docker.lab import Lab
from quorate.lab.report.model import read_report
from quorate.lib.rc import SUCCESS
from tests.support.lab.agent_actions import run_action
from tests.support.lab.queues import (
    assert_one_broker_cluster,
    await_leader,
    fill,
    members,
    message_count,
    mirrors,
    publish,
)
from tests.support.lab.release import HAS_MIRRORS, RELEASE, REPLICATED_TYPE, needs_mirrors
from tests.support.lab.tables import assert_one_primary_component, database, kill_service, prepare_database, rows, write

pytestmark = pytest.mark.stage("incidents")

QUEUE = "kept"
MESSAGES = 200
SERVICES = ("galera", "rabbitmq", "keystone", "nova-api", "dashboard")


def instances(lab: Lab, nodes: tuple[str, ...]) -> dict[tuple[str, str], str]:
    """Map each (node, service) to the content of its pid file."""
    return {
        (node, service): lab.exec(node, ["cat", f"/run/quorate/{service}.pid"], check=False).out
        for node in nodes
        for service in SERVICES
    }


@pytest.fixture
def messages(lab: Lab) -> int:
    """The number of confirmed persistent messages that were published to a replicated queue."""
    fill(lab, "n1", QUEUE, MESSAGES)
    return MESSAGES


def await_new_instances(lab: Lab, before: dict[tuple[str, str], str], services: tuple[str, ...]) -> None:
    """Wait until the instances of *services* in *before* have restarted and the lab is healthy."""
    deadline = time.monotonic() + 300
    while True:
        now = instances(lab, lab.nodes)
        old = [
            (node, service)
            for (node, service), instance in before.items()
            if service in services and now[node, service] in ("", instance)
        ]
        problems = health.health_problems(lab)
        if not old and not problems:
            return
        assert time.monotonic() < deadline, f"not restarted: {old}; {problems}"
        time.sleep(1)


@needs_mirrors
def test_the_policy_mirrors_queues_on_all_nodes(lab: Lab, messages: int) -> None:
    mirror_count, _ = mirrors(lab, "n2", QUEUE)
    assert mirror_count == 2
    assert message_count(lab, "n3", QUEUE) == messages


@pytest.mark.timeout(900)
def test_the_smoke_scenarios_pass(lab: Lab, tmp_path: Path) -> None:
    """This is the command that ``make lab`` runs. Its checkers assert what the clients may notice."""
    before = instances(lab, lab.nodes)
    report = tmp_path / "report"
    arguments = ["chaos", "run", "smoke", "--name", lab.name, "--release", str(RELEASE), "--report", str(report)]
    result = CliRunner().invoke(quorate_command, arguments)
    assert result.exit_code == 0, result.output
    assert str(report / "index.html") in result.output.splitlines()[-1]
    # The faults follow the active database server, which moves when it is killed.
    hit = {
        (node, service)
        for entry in read_report(report).entries
        for node in entry.nodes
        for service in SERVICES
        if entry.name in (f"smoke-kill-{service}", "smoke-power-off")
    }
    assert {key for key, pid in instances(lab, lab.nodes).items() if pid != before[key]} <= hit
    assert_one_broker_cluster(lab)
    assert_one_primary_component(lab)


@pytest.mark.stage("core")
@pytest.mark.timeout(600)
def test_a_total_outage_of_database_and_broker_loses_nothing(lab: Lab, messages: int) -> None:
    """Kill all database servers and brokers at once. They must recover without manual intervention."""
    password = prepare_database(lab)
    for node in lab.nodes:
        write(lab, node, password, 50)
    written = rows(lab, "n1", password)
    before = instances(lab, lab.nodes)
    with ThreadPoolExecutor(6) as pool:
        futures = [
            pool.submit(kill_service, lab, service, node) for service in ("galera", "rabbitmq") for node in lab.nodes
        ]
        for future in futures:
            future.result()
    await_new_instances(lab, before, ("galera", "rabbitmq"))
    assert_one_primary_component(lab)
    assert_one_broker_cluster(lab)
    for node in lab.nodes:
        assert rows(lab, node, password) == written
        assert message_count(lab, node, QUEUE) == messages
    after = instances(lab, lab.nodes)
    restarted = [
        (node, service)
        for (node, service), instance in before.items()
        if service in ("keystone", "nova-api", "dashboard") and after[node, service] != instance
    ]
    assert restarted == [], "the APIs were restarted although only their database and broker were gone"


@pytest.mark.timeout(900)
def test_queues_keep_all_replicas_through_ten_single_failures(lab: Lab) -> None:
    """If a broker rejoined without its data, a quorum queue would lose one member each time."""
    queues = {"replicated": REPLICATED_TYPE, "quorum-queue": "quorum"}
    for queue, kind in queues.items():
        fill(lab, "n1", queue, count=MESSAGES, kind=kind)

    def replicas(node: str) -> tuple[list[str], tuple[int, int]]:
        return members(lab, node, "quorum-queue"), mirrors(lab, node, "replicated") if HAS_MIRRORS else (2, 2)

    full = list(lab.nodes), (2, 2)
    for number in range(10):
        node = lab.nodes[number % len(lab.nodes)]
        before = instances(lab, (node,))
        kill_service(lab, "rabbitmq", node)
        await_new_instances(lab, before, ("rabbitmq",))
        deadline = time.monotonic() + 30
        while (found := replicas(node)) != full:
            assert time.monotonic() < deadline, f"after failure {number + 1}, on {node}: {found}"
            time.sleep(1)
    assert {queue: message_count(lab, node, queue) for queue in queues for node in lab.nodes} == dict.fromkeys(
        queues, MESSAGES
    )
    assert_one_broker_cluster(lab)


@pytest.mark.timeout(1800)
def test_ten_total_outages_in_a_row_lose_no_message(lab: Lab) -> None:
    """Power off all nodes simultaneously, with more messages in the queues each time."""
    queues = {"replicated": REPLICATED_TYPE, "quorum-queue": "quorum"}
    for queue, kind in queues.items():
        fill(lab, "n1", queue, count=MESSAGES, kind=kind)
    for number in range(1, 11):
        for queue in queues:
            publish(lab, lab.nodes[number % len(lab.nodes)], queue, 20)
        before = instances(lab, lab.nodes)
        with ThreadPoolExecutor(len(lab.nodes)) as pool:
            list(pool.map(lab.power.off, lab.nodes))
            list(pool.map(lab.power.on, lab.nodes))
        lab.wait_online(120)
        await_new_instances(lab, before, ("rabbitmq",))
        await_leader(lab, "quorum-queue", lab.nodes, 30)
        found = {(queue, node): message_count(lab, node, queue) for queue in queues for node in lab.nodes}
        assert found == dict.fromkeys(found, MESSAGES + 20 * number), f"after outage {number}"
    assert_one_broker_cluster(lab)


@pytest.fixture
def short_suspect_timeout(lab: Lab) -> Iterator[None]:
    """Give the running servers a suspect timeout of 2 s, and afterwards Galera's default."""

    def apply(timeout: str) -> None:
        for node in lab.nodes:
            result = run_action(lab, "galera", "reload-agent", params={"suspect_timeout": timeout}, node=node)
            assert result.rc == SUCCESS, result.err

    apply("2s")
    yield
    apply("5s")


# Keep this test last: the polling fixture stays in effect until the end of the module.
@pytest.mark.usefixtures("polling", "short_suspect_timeout")
@pytest.mark.timeout(360)
def test_suspect_timeout_shortens_the_commit_stall_after_a_crash(lab: Lab) -> None:
    """By default Galera blocks commits for 5 s. Run without the sentinel, which would evict the member sooner."""
    password = prepare_database(lab)
    before = instances(lab, ("n1",))
    with database(lab, "n2", password) as connection, connection.cursor() as cursor:
        kill_service(lab, "galera", "n1")
        killed = time.monotonic()
        cursor.execute("INSERT INTO rows_written (node) VALUES ('n2')")
        waited = time.monotonic() - killed
    await_new_instances(lab, before, ("galera",))
    assert_one_primary_component(lab)
    assert waited < 5
