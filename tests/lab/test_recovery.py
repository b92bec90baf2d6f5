"""What the clustered services survive, on the running cluster: the data is there, and there is one cluster."""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from click.testing import CliRunner

from quorate.cib.canonical.normalize import normalize
from quorate.cli.main import quorate_command
from quorate.lab.bench import recovery_time
from quorate.lab.cluster.lab import Lab
from quorate.lab.services import service
from tests.support.lab.queues import add, await_leader, fill, left, members, mirrors, one_broker_cluster
from tests.support.lab.release import COPIED, HAS_MIRRORS, RELEASE, TOPOLOGY, needs_mirrors
from tests.support.lab.tables import database, kill_service, one_primary_component, prepare_database, rows, write

QUEUE = "kept"
MESSAGES = 200
SERVICES = ("galera", "rabbitmq", "keystone", "nova-api", "dashboard")


def instances(lab: Lab, nodes: tuple[str, ...]) -> dict[tuple[str, str], str]:
    """Which process each service's instance is, on *nodes*."""
    return {
        (node, service): lab.exec(node, ["cat", f"/run/quorate/{service}.pid"], check=False).out
        for node in nodes
        for service in SERVICES
    }


@pytest.fixture
def messages(lab: Lab) -> int:
    """Confirmed persistent messages in a queue that every broker has a copy of."""
    fill(lab, "n1", QUEUE, MESSAGES)
    return MESSAGES


def await_new_instances(lab: Lab, before: dict[tuple[str, str], str], services: tuple[str, ...]) -> None:
    """Until all is healthy with another process for every instance of *services* than *before*."""
    until = time.monotonic() + 300
    while True:
        now = instances(lab, lab.nodes)
        old = [key for key in before if key[1] in services and now[key] in ("", before[key])]
        missing = lab.health_problems()
        if not old and not missing:
            return
        assert time.monotonic() < until, f"not back: {old}; {missing}"
        time.sleep(1)


@needs_mirrors
@pytest.mark.core
def test_the_policy_mirrors_queues_on_all_nodes(lab: Lab, messages: int) -> None:
    there, _ = mirrors(lab, "n2", QUEUE)
    assert there == 2
    assert left(lab, "n3", QUEUE) == messages


@pytest.mark.timeout(900)
def test_the_smoke_scenarios_pass(lab: Lab, tmp_path: Path) -> None:
    """This is the command that ``make lab`` runs. Its checkers assert what the clients may notice."""
    report = tmp_path / "report"
    arguments = ["chaos", "run", "smoke", "--name", lab.name, "--release", str(RELEASE), "--report", str(report)]
    result = CliRunner().invoke(quorate_command, arguments)
    assert result.exit_code == 0, result.output
    assert str(report / "index.html") in result.output.splitlines()[-1]
    one_broker_cluster(lab)
    one_primary_component(lab)


@pytest.mark.timeout(360)
def test_writers_wait_less_for_a_killed_member_than_galera_s_own_patience(lab: Lab) -> None:
    """Galera as it comes gives up a silent member after 5 s, and commits nothing before that."""
    password = prepare_database(lab)
    before = instances(lab, ("n1",))
    with database(lab, "n2", password) as link, link.cursor() as cursor:
        kill_service(lab, "galera", "n1")
        killed = time.monotonic()
        cursor.execute("INSERT INTO rows_written (node) VALUES ('n2')")
        waited = time.monotonic() - killed
    await_new_instances(lab, before, ("galera",))
    one_primary_component(lab)
    assert waited < 5


@pytest.mark.timeout(600)
@pytest.mark.core
def test_a_total_outage_of_database_and_broker_loses_nothing(lab: Lab, messages: int) -> None:
    """Every database and every broker is killed at once; all come back alone, as one cluster each, with the data."""
    password = prepare_database(lab)
    for node in lab.nodes:
        write(lab, node, password, 50)
    written = rows(lab, "n1", password)
    before = instances(lab, lab.nodes)
    with ThreadPoolExecutor(6) as pool:
        strikes = [
            pool.submit(kill_service, lab, service, node) for service in ("galera", "rabbitmq") for node in lab.nodes
        ]
        for strike in strikes:
            strike.result()
    await_new_instances(lab, before, ("galera", "rabbitmq"))
    one_primary_component(lab)
    one_broker_cluster(lab)
    for node in lab.nodes:
        assert rows(lab, node, password) == written
        assert left(lab, node, QUEUE) == messages
    after = instances(lab, lab.nodes)
    same = [key for key in before if key[1] in ("keystone", "nova-api", "dashboard") and after[key] != before[key]]
    assert same == [], "the APIs were restarted although only their database and broker were gone"


@pytest.mark.timeout(900)
def test_ten_single_failures_in_a_row_cost_a_queue_no_copy(lab: Lab) -> None:
    """A broker that came back without its data would leave a quorum queue a member less each time."""
    queues = {"copied": COPIED, "agreed-on": "quorum"}
    for queue, kind in queues.items():
        fill(lab, "n1", queue, MESSAGES, kind)

    def copies(node: str) -> tuple[list[str], tuple[int, int]]:
        return members(lab, node, "agreed-on"), mirrors(lab, node, "copied") if HAS_MIRRORS else (2, 2)

    full = list(lab.nodes), (2, 2)
    for number in range(10):
        node = lab.nodes[number % len(lab.nodes)]
        before = instances(lab, (node,))
        kill_service(lab, "rabbitmq", node)
        await_new_instances(lab, before, ("rabbitmq",))
        until = time.monotonic() + 30
        while (found := copies(node)) != full:
            assert time.monotonic() < until, f"after failure {number + 1}, on {node}: {found}"
            time.sleep(1)
    assert {queue: left(lab, node, queue) for queue in queues for node in lab.nodes} == dict.fromkeys(queues, MESSAGES)
    one_broker_cluster(lab)


@pytest.mark.timeout(1800)
def test_ten_total_outages_in_a_row_lose_no_message(lab: Lab) -> None:
    """The power of all nodes is cut in the same instant, each time with a few more messages in the queues."""
    queues = {"copied": COPIED, "agreed-on": "quorum"}
    for queue, kind in queues.items():
        fill(lab, "n1", queue, MESSAGES, kind)
    for number in range(1, 11):
        for queue in queues:
            add(lab, lab.nodes[number % len(lab.nodes)], queue, 20)
        before = instances(lab, lab.nodes)
        with ThreadPoolExecutor(len(lab.nodes)) as pool:
            list(pool.map(lab.power_off, lab.nodes))
            list(pool.map(lab.power_on, lab.nodes))
        lab.wait_online(120)
        await_new_instances(lab, before, ("rabbitmq",))
        await_leader(lab, "agreed-on", lab.nodes, 30)
        found = {(queue, node): left(lab, node, queue) for queue in queues for node in lab.nodes}
        assert found == dict.fromkeys(found, MESSAGES + 20 * number), f"after outage {number}"
    one_broker_cluster(lab)


@pytest.mark.timeout(900)
def test_a_measured_recovery_leaves_the_lab_as_it_was(lab: Lab) -> None:
    """Each case once. The brokers begin without any data, so the services' user has to be made again."""
    before = normalize(lab.cib())
    broker = service("rabbitmq")
    seen = recovery_time.measure(
        lab, broker, [recovery_time.build_variant(lab, TOPOLOGY, broker)], recovery_time.Settings(1)
    )
    assert [one.case for one in seen] == list(recovery_time.CASES)
    assert all(1 < one.seconds < recovery_time.RECOVERY_TIMEOUT for one in seen), seen
    assert normalize(lab.cib()) == before
    fill(lab, "n2", QUEUE, 1)
    one_broker_cluster(lab)
