"""The sentinel on the running cluster: a failure is acted on at once, nothing else is, and nothing depends on it."""

from __future__ import annotations

import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from quorate.cib.canonical.exact import difference
from quorate.lab.bench import detection_time, false_positives
from quorate.lab.bench.detection_time import TARGETS, Target
from quorate.lab.cluster import sentinels
from quorate.lab.cluster.lab import Lab
from quorate.lab.faults.firewall import Drops, dropping
from quorate.lab.faults.partitions import bridge, isolate
from quorate.lab.logs import actions
from quorate.lab.logs.events import Event
from quorate.lab.services import SERVICES
from tests.support.lab.tables import database, prepare_database

NAMES = tuple(service.name for service in SERVICES if not service.name.startswith("ndb-"))
FOREIGN = "haproxy"
AT_ONCE, SOON = 2.0, 12.0
"""Seconds until the first action, from a death and from SIGSTOP. The claims are 0.5 and 4 s, on a machine that has
no other load (`make bench-detection`); polling takes 15 s on average. Nothing here asks who told Pacemaker: now and
then a monitor comes in just that moment, and is as good. A daemon that was not let run begins its count of looks anew.
"""


def instances(lab: Lab) -> dict[tuple[str, str], str]:
    """Which process each service's instance is."""
    return {
        (node, name): lab.exec(node, ["cat", f"/run/quorate/{name}.pid"]).out for node in lab.nodes for name in NAMES
    }


def target(name: str) -> Target:
    return next(each for each in TARGETS if each.name == name)


class Noted:
    """The cluster's logs from here on."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.ends = {node: actions.log_position(lab, node) for node in lab.nodes}
        self.wall = time.time()

    def told(self) -> list[Event]:
        """What Pacemaker was told of from outside, on any node."""
        seen = [
            event for node, end in self.ends.items() for event in actions.events_since(self.lab, node, end, self.wall)
        ]
        return actions.reported_failures(seen)


@pytest.fixture(scope="module")
def watched(shared_lab: Lab, polling: None) -> Iterator[Lab]:
    """The lab with the sentinel; afterwards it is as it was, and no service was restarted for either."""
    lab = shared_lab
    lab.wait_healthy(180)
    lab.cleanup()
    lab.wait_healthy(180)
    former, before = lab.cib(), instances(lab)
    with sentinels.loaded(lab):
        assert instances(lab) == before, "the sentinel's topology restarted a service"
        yield lab
        lab.wait_healthy(180)
        before = instances(lab)
    assert instances(lab) == before, "taking the sentinel away restarted a service"
    assert difference(former, lab.cib()) == ""
    assert false_positives.fail_counts(lab.cib()) == ()
    for node in lab.nodes:
        # Brackets: or it would find the command that looks for it.
        assert lab.exec(node, ["pgrep", "-f", "[q]uorate-sentinel daemon"], check=False).out == ""
        assert lab.exec(node, ["test", "-e", "/run/quorate/sentinel.pid"], check=False).rc == 1


@pytest.fixture
def ready(watched: Lab) -> Lab:
    """Whole, watched, and without failures of the test before."""
    detection_time.reset_failures(watched)
    sentinels.await_watching(watched, instances=(*NAMES, FOREIGN))
    return watched


@pytest.mark.core
def test_every_service_is_watched_on_every_node(ready: Lab) -> None:
    for node in ready.nodes:
        seen = sentinels.status(ready, node)
        assert seen.node == node
        assert {watch.instance: watch.agent for watch in seen.watched} == {**{n: n for n in NAMES}, FOREIGN: ""}
        for name in NAMES:
            watch = seen.of(name)
            assert watch is not None
            record = ready.exec(node, ["cat", f"/run/quorate/{name}.pid"]).out.split()
            assert watch.pid == int(record[0])
            assert watch.last_check is not None
            assert watch.last_check < 5
        assert ready.exec(node, ["stat", "-c", "%a %U", "/run/quorate/sentinel"]).out == "700 root\n"


@pytest.mark.parametrize(("name", "turn"), [(name, turn) for turn, name in enumerate(NAMES)])
@pytest.mark.core
def test_a_killed_service_is_recovered_at_once(ready: Lab, name: str, turn: int) -> None:
    node = ready.nodes[turn % len(ready.nodes)]
    seen = detection_time.measure_detection(ready, target(name), node)
    assert seen.detected_s <= AT_ONCE
    sentinels.await_watching(ready, [node], [name])


def test_a_stopped_service_is_recovered_within_seconds(ready: Lab) -> None:
    """SIGSTOP: the processes live and their sockets accept."""
    seen = detection_time.measure_detection(ready, target("keystone"), ready.nodes[1], stop=True)
    assert seen.detected_s <= SOON


def test_another_providers_resource_is_recovered_at_once_by_its_pid_file(ready: Lab) -> None:
    seen = detection_time.measure_detection(ready, target(FOREIGN), ready.nodes[2])
    assert seen.detected_s <= AT_ONCE


def test_what_is_stopped_and_started_by_plan_is_not_reported(ready: Lab) -> None:
    noted, before = Noted(ready), instances(ready)
    # The other provider's resource announces no stop: its permission alone tells a plan from a failure.
    false_positives.stop_and_start(ready, [("nova-api-clone", ready.nodes[0]), (f"{FOREIGN}-clone", ready.nodes[1])])
    time.sleep(false_positives.OBSERVATION_PERIOD)
    now = instances(ready)
    assert {key for key in now if now[key] != before[key]} == {(ready.nodes[0], "nova-api")}
    assert noted.told() == []
    sentinels.await_watching(ready, instances=(*NAMES, FOREIGN))


def test_a_killed_sentinel_comes_back_and_no_service_feels_it(ready: Lab) -> None:
    noted, before = Noted(ready), instances(ready)
    node = ready.nodes[0]
    killed = sentinels.kill(ready, node)
    sentinels.await_watching(ready, [node], (*NAMES, FOREIGN))
    assert sentinels.status(ready, node).pid != killed
    time.sleep(false_positives.OBSERVATION_PERIOD)
    assert instances(ready) == before
    assert noted.told() == []


def test_while_the_sentinel_is_held_polling_recovers_the_service(ready: Lab) -> None:
    """By a monitor, each 30 s; or by the sentinel that Pacemaker started in the place of the one that hangs."""
    node = ready.nodes[1]
    pid = sentinels.status(ready, node).pid
    ready.exec(node, ["kill", "-STOP", str(pid)])
    try:
        seen = detection_time.measure_detection(ready, target("dashboard"), node)
    finally:
        ready.exec(node, ["kill", "-CONT", str(pid)], check=False)
    assert seen.detected_s <= 90
    sentinels.await_watching(ready, [node])


def test_writers_hardly_wait_for_a_database_that_died(ready: Lab) -> None:
    password = prepare_database(ready)
    dies, asked, _ = ready.nodes
    waits: list[float] = []
    with ThreadPoolExecutor(1) as beside, database(ready, asked, password) as link, link.cursor() as cursor:
        recovery = beside.submit(detection_time.measure_detection, ready, target("galera"), dies)
        while not recovery.done():
            begun = time.monotonic()
            cursor.execute("INSERT INTO rows_written (node) VALUES (%s)", (asked,))
            waits.append(time.monotonic() - begun)
            time.sleep(0.01)
    print(f"healthy again after {recovery.result().recovered_s:.1f} s, longest wait {max(waits):.2f} s")
    # Galera's patience alone is 2.8 s.
    assert max(waits) < 2


TALK = """\
import socket, sys
with socket.create_connection((sys.argv[1], 7099), 5) as link:
    link.settimeout(60)
    print(link.recv(1), flush=True)
    open("/run/quorate-talks", "w").close()
    link.recv(1)
"""
LISTEN = """\
import socket
with socket.create_server(("", 7099)) as door:
    open("/run/quorate-listens", "w").close()
    link, _ = door.accept()
    link.sendall(b"!")
    link.recv(1)
"""


def await_file(lab: Lab, node: str, path: str) -> None:
    until = time.monotonic() + 30
    while lab.exec(node, ["test", "-e", path], check=False).rc:
        assert time.monotonic() < until, f"{node} has no {path}"
        time.sleep(0.2)


def test_nobody_waits_for_the_answers_of_a_lost_node(ready: Lab) -> None:
    """Its network is cut first, so that its end reaches nobody: what is connected to it would wait for minutes."""
    lost, other = ready.nodes[2], ready.nodes[0]
    ready.exec(other, ["rm", "-f", "/run/quorate-talks"])
    ready.exec(lost, ["rm", "-f", "/run/quorate-listens"])
    ready.exec(lost, ["sh", "-c", 'setsid python3 -c "$0" </dev/null >/dev/null 2>&1 &', LISTEN])
    await_file(ready, lost, "/run/quorate-listens")
    with ThreadPoolExecutor(1) as beside:
        talk = beside.submit(ready.exec, other, ["python3", "-c", TALK, ready.address(lost)], timeout=90, check=False)
        await_file(ready, other, "/run/quorate-talks")
        with dropping(ready, Drops(isolate([lost, *(node for node in ready.nodes if node != lost)]))):
            begun = time.monotonic()
            said = talk.result()
            waited = time.monotonic() - begun
    assert said.out == "b'!'\n"
    assert "ConnectionAbortedError" in said.err
    # Corosync alone takes 3.6 s.
    assert waited < 10


def test_no_broker_pauses_for_a_lost_node_that_another_one_still_reaches(ready: Lab) -> None:
    """The first node reaches both of the others, who do not reach each other: the cluster goes on with one of them."""
    first, *others = ready.nodes
    logs = {node: f"/var/log/rabbitmq/rabbit@{node}.log" for node in ready.nodes}
    before = {node: ready.exec(node, ["wc", "-l", path]).out.split()[0] for node, path in logs.items()}
    with dropping(ready, Drops(bridge([*others, first]))):
        until = time.monotonic() + 30
        while len(left := [state.name for state in ready.health().nodes if state.online]) == len(logs):
            assert time.monotonic() < until, "the cluster has lost nobody"
            time.sleep(0.5)
        # As long as a broker takes to find it gone and to ask the others.
        time.sleep(3)
    for node in left:
        said = ready.exec(node, ["tail", "--lines", f"+{int(before[node]) + 1}", logs[node]]).out
        assert "down" in said
        assert "Partial partition detected" not in said
    ready.wait_healthy(180)
    for node in ready.nodes:
        assert "quorate:lost" not in ready.exec(node, ["iptables", "-S"]).out
