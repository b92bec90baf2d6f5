"""The sentinel reports real failures quickly, reports nothing else, and can itself fail without harm."""

from __future__ import annotations

import re
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest

from quorate.agents.sentinel.act.bans import LIST_BLOCKS, lost_addresses
from quorate.agents.sentinel.act.client_resets import TABLE
from quorate.agents.sentinel.decide.failures import PROCESS_EXITED, REPORTED
from quorate.cib.canonical.exact import difference
from quorate.lab.docker.lab import Lab
from quorate.lab.faults.firewall import Drops, dropping
from quorate.lab.faults.partitions import bridge, isolate
from quorate.lab.logs.events import Event
from quorate.lab.services import BASE_SERVICES
from tests.bench import false_positives
from tests.support.lab import actions, detection_time, sentinels
from tests.support.lab.detection_time import TARGETS, Target
from tests.support.lab.tables import database, prepare_database

pytestmark = pytest.mark.stage("agents")

NAMES = tuple(service.name for service in BASE_SERVICES if not service.name.startswith("ndb-"))
HAPROXY = "haproxy"
MAX_HANG_DETECTION = 12.0
"""Seconds allowed until the first recovery action after SIGSTOP.

An idle machine needs 4 s (`make bench`). Polling takes 15 s on average. A monitor that happens to detect the failure
first also counts. A stalled sentinel resets its count of failed checks.
"""


def instances(lab: Lab) -> dict[tuple[str, str], str]:
    """Map each (node, service) to the content of its pid file."""
    return {
        (node, name): lab.exec(node, ["cat", f"/run/quorate/{name}.pid"]).out for node in lab.nodes for name in NAMES
    }


def target(name: str) -> Target:
    return next(each for each in TARGETS if each.name == name)


def unchecked(lab: Lab, node: str, name: str) -> list[str]:
    watch = sentinels.status(lab, node).of(name)
    is_recent = watch is not None and watch.last_check is not None and watch.last_check < 5
    return [] if is_recent else [f"{name} on {node} has no recent check"]


def assert_crash_is_reported(lab: Lab, victim: Target, node: str) -> None:
    """Kill *victim*. The sentinel must notice the exit itself, without any failed check, and tell Pacemaker.

    The time until the recovery begins does not show that: Pacemaker first stops what is ordered after the service,
    such as its DNS alias, which takes seconds on a busy host. The chaos report shows the times.
    """
    # A monitor that happens to run just after the crash makes the report unnecessary. That is unlikely twice in a row.
    for _ in range(2):
        since = time.time()
        observed = detection_time.measure_detection(lab, victim, node)
        reports = [
            each for each in sentinels.status(lab, node).reports if each.instance == victim.name and each.at > since
        ]
        print(observed, reports)
        sentinels.await_watching(lab, [node], [victim.name])
        if [(each.reason, each.outcome) for each in reports] == [(PROCESS_EXITED, REPORTED)]:
            return
    pytest.fail(f"the sentinel did not report either crash: {reports}")


class FailureLog:
    """Reads what Pacemaker logs on all nodes after this object is created."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.offsets = {node: actions.log_position(lab, node) for node in lab.nodes}
        self.wall = time.time()

    def reported(self) -> list[Event]:
        """Return the failures that were reported to Pacemaker from outside, on any node."""
        observed = [
            event
            for node, offset in self.offsets.items()
            for event in actions.events_since(self.lab, node, offset, self.wall)
        ]
        return actions.reported_failures(observed)


@pytest.fixture(scope="module")
def watched(shared_lab: Lab, polling: None) -> Iterator[Lab]:
    """Add the sentinel to a polling lab and remove it afterwards. Neither change may restart a service."""
    lab = shared_lab
    lab.wait_healthy(180)
    lab.cleanup()
    lab.wait_healthy(180)
    original = lab.cib()
    before = instances(lab)
    with sentinels.loaded(lab):
        assert instances(lab) == before, "adding the sentinel restarted a service"
        yield lab
        lab.wait_healthy(180)
        before = instances(lab)
    assert instances(lab) == before, "removing the sentinel restarted a service"
    assert difference(original, lab.cib()) == ""
    assert false_positives.fail_counts(lab.cib()) == ()
    for node in lab.nodes:
        # The brackets keep the pattern from matching this command itself.
        assert lab.exec(node, ["pgrep", "-f", "[q]uorate-sentinel daemon"], check=False).out == ""
        assert lab.exec(node, ["test", "-e", "/run/quorate/sentinel.pid"], check=False).rc == 1


@pytest.fixture
def ready(watched: Lab) -> Lab:
    """The healthy lab, with every service watched and earlier failures cleared."""
    detection_time.reset_failures(watched)
    sentinels.await_watching(watched, instances=(*NAMES, HAPROXY, "memcached"))
    return watched


def test_every_service_is_watched_on_every_node(ready: Lab) -> None:
    for node in ready.nodes:
        observed = sentinels.status(ready, node)
        assert observed.node == node
        assert {watch.instance: watch.agent for watch in observed.watched} == {
            name: name for name in (*NAMES, HAPROXY, "memcached")
        }
        for name in NAMES:
            watch = observed.of(name)
            assert watch is not None
            record = ready.exec(node, ["cat", f"/run/quorate/{name}.pid"]).out.split()
            assert watch.pid == int(record[0])
            ready.wait_for(partial(unchecked, ready, node, name), 60)
        assert ready.exec(node, ["stat", "-c", "%a %U", "/run/quorate/sentinel"]).out == "700 root\n"


@pytest.mark.stage("core")
@pytest.mark.parametrize(("name", "index"), [(name, index) for index, name in enumerate(NAMES)])
def test_killed_service_is_reported_by_the_sentinel(lab: Lab, name: str, index: int) -> None:
    """The default lab has the sentinel, so `make test-lab` can do without the four changes of the CIB in ``ready``."""
    sentinels.await_watching(lab, instances=NAMES)
    assert_crash_is_reported(lab, target(name), lab.nodes[index % len(lab.nodes)])
    detection_time.reset_failures(lab)


def test_hung_service_is_detected_within_seconds(ready: Lab) -> None:
    """After SIGSTOP the processes still exist and their sockets accept connections."""
    observed = detection_time.measure_detection(ready, target("keystone"), ready.nodes[1], stop=True)
    assert observed.detected_s <= MAX_HANG_DETECTION


@pytest.mark.parametrize("hang", [False, True])
@pytest.mark.parametrize("name", [HAPROXY, "memcached"])
def test_failure_of_the_proxy_or_the_cache_is_detected(ready: Lab, name: str, hang: bool) -> None:
    victim = Target(name, "", (name,))
    node = ready.nodes[2]
    if hang:
        assert detection_time.measure_detection(ready, victim, node, stop=True).detected_s <= MAX_HANG_DETECTION
    else:
        assert_crash_is_reported(ready, victim, node)


def test_planned_restart_is_not_reported(ready: Lab) -> None:
    failures = FailureLog(ready)
    before = instances(ready)
    false_positives.stop_and_start(ready, [("nova-api-clone", ready.nodes[0]), (f"{HAPROXY}-clone", ready.nodes[1])])
    time.sleep(false_positives.OBSERVATION_PERIOD)
    now = instances(ready)
    assert {key for key in now if now[key] != before[key]} == {(ready.nodes[0], "nova-api")}
    assert failures.reported() == []
    sentinels.await_watching(ready, instances=(*NAMES, HAPROXY))


def test_killed_sentinel_restarts_without_affecting_services(ready: Lab) -> None:
    failures = FailureLog(ready)
    before = instances(ready)
    node = ready.nodes[0]
    killed = sentinels.kill(ready, node)
    sentinels.await_watching(ready, [node], (*NAMES, HAPROXY))
    assert sentinels.status(ready, node).pid != killed
    time.sleep(false_positives.OBSERVATION_PERIOD)
    assert instances(ready) == before
    assert failures.reported() == []


def test_service_is_recovered_while_the_sentinel_is_hung(ready: Lab) -> None:
    """Either the 30 s monitor detects the failure, or the sentinel does after Pacemaker has restarted it."""
    node = ready.nodes[1]
    pid = sentinels.status(ready, node).pid
    ready.exec(node, ["kill", "-STOP", str(pid)])
    try:
        observed = detection_time.measure_detection(ready, target("dashboard"), node)
    finally:
        ready.exec(node, ["kill", "-CONT", str(pid)], check=False)
    assert observed.detected_s <= 90
    sentinels.await_watching(ready, [node])


def test_commits_stall_only_briefly_after_a_galera_crash(ready: Lab) -> None:
    password = prepare_database(ready)
    victim, survivor, _ = ready.nodes
    waits: list[float] = []
    with (
        ThreadPoolExecutor(1) as pool,
        database(ready, survivor, password) as connection,
        connection.cursor() as cursor,
    ):
        recovery = pool.submit(detection_time.measure_detection, ready, target("galera"), victim)
        while not recovery.done():
            started_at = time.monotonic()
            cursor.execute("INSERT INTO rows_written (node) VALUES (%s)", (survivor,))
            waits.append(time.monotonic() - started_at)
            time.sleep(0.01)
    print(f"healthy again after {recovery.result().recovered_s:.1f} s, longest wait {max(waits):.2f} s")
    # Without the sentinel, Galera takes more than 5 s to evict the member.
    assert max(waits) < 2


CLIENT_SCRIPT = """\
import socket, sys
with socket.create_connection((sys.argv[1], 7099), 5) as link:
    link.settimeout(60)
    print(link.recv(1), flush=True)
    open("/run/quorate-talks", "w").close()
    link.recv(1)
"""
SERVER_SCRIPT = """\
import socket
with socket.create_server(("", 7099)) as server:
    open("/run/quorate-listens", "w").close()
    link, _ = server.accept()
    link.sendall(b"!")
    link.recv(1)
"""


def await_file(lab: Lab, node: str, path: str) -> None:
    deadline = time.monotonic() + 30
    while lab.exec(node, ["test", "-e", path], check=False).rc:
        assert time.monotonic() < deadline, f"{node} has no {path}"
        time.sleep(0.2)


def test_connections_to_a_lost_node_are_aborted(ready: Lab) -> None:
    """The node is isolated, so no TCP reset arrives. Without the sentinel, its clients would block for minutes."""
    lost = ready.nodes[2]
    other = ready.nodes[0]
    ready.exec(other, ["rm", "-f", "/run/quorate-talks"])
    ready.exec(lost, ["rm", "-f", "/run/quorate-listens"])
    ready.exec(lost, ["sh", "-c", 'setsid python3 -c "$0" </dev/null >/dev/null 2>&1 &', SERVER_SCRIPT])
    await_file(ready, lost, "/run/quorate-listens")
    with ThreadPoolExecutor(1) as pool:
        client = pool.submit(
            ready.exec, other, ["python3", "-c", CLIENT_SCRIPT, ready.address(lost)], timeout=90, check=False
        )
        await_file(ready, other, "/run/quorate-talks")
        with dropping(ready, Drops(isolate([lost, *(node for node in ready.nodes if node != lost)]))):
            started_at = time.monotonic()
            output = client.result()
            waited = time.monotonic() - started_at
    assert output.out == "b'!'\n"
    assert "ConnectionAbortedError" in output.err
    timeouts = ready.exec(other, ["corosync-cmapctl", "runtime.config.totem"]).out
    # Corosync drops the node after these two timeouts.
    token, consensus = (int(re.search(rf"\.{name} .*= (\d+)", timeouts)[1]) for name in ("token", "consensus"))
    assert waited < (token + consensus) / 1000 + 3


def test_bridge_partition_does_not_pause_surviving_brokers(ready: Lab) -> None:
    """The first node reaches both others, which cannot reach each other. Corosync drops one of those two."""
    first, *others = ready.nodes
    logs = {node: f"/var/log/rabbitmq/rabbit@{node}.log" for node in ready.nodes}
    before = {node: ready.exec(node, ["wc", "-l", path]).out.split()[0] for node, path in logs.items()}
    with dropping(ready, Drops(bridge([*others, first]))):
        deadline = time.monotonic() + 30
        while len(online := [state.name for state in ready.health().nodes if state.online]) == len(logs):
            assert time.monotonic() < deadline, "no node left the cluster"
            time.sleep(0.5)
        # Give the brokers time to notice the loss and check for a partial partition.
        time.sleep(3)
    for node in online:
        output = ready.exec(node, ["tail", "--lines", f"+{int(before[node]) + 1}", logs[node]]).out
        assert "down" in output
        assert "Partial partition detected" not in output
    ready.wait_healthy(180)
    for node in ready.nodes:
        assert not lost_addresses(ready.exec(node, LIST_BLOCKS).out)


@pytest.mark.stage("core")
def test_each_node_is_prepared_to_reset_its_clients(lab: Lab) -> None:
    """The offline tests know only the host's nft, and a node's version can refuse the same rules."""

    def unprepared() -> list[str]:
        listings = {node: lab.exec(node, ["nft", "list", "table", "inet", TABLE], check=False) for node in lab.nodes}
        return [node for node, listing in listings.items() if "reject with tcp reset" not in listing.out]

    lab.wait_for(unprepared, 30)
