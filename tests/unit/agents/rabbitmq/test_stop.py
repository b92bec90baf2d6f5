"""A planned stop waits for queue replicas, but only for a limited time and without ever failing."""

from __future__ import annotations

import pytest

from quorate.agents.rabbitmq.state import FAILED, RUN
from quorate.agents.rabbitmq.stop import MIRROR_CHECK, QUORUM_CHECK, applicable_checks, critical_queues
from quorate.lib.rc import ERR_GENERIC, SUCCESS
from quorate.lib.system.host import Result
from tests.support.fake_host import AMQP_START, SIGCONT, SIGKILL, SIGSTOP, FakeCluster
from tests.support.rabbit_node import RabbitNode, publish_states, started


@pytest.fixture
def cluster() -> FakeCluster:
    return FakeCluster(("n1", "n2", "n3"))


def running_with(cluster: FakeCluster, *others: str, **params: str) -> RabbitNode:
    """Return a running n1 whose peers *others* are also running."""
    node = started(cluster, **params)
    for name in others:
        publish_states(cluster, **{name: "run"})
        node.host.serve((f"10.0.0.{name[1]}", 5672), AMQP_START)
    for name in {"n2", "n3"} - set(others):
        cluster.write(name, "quorate-rabbitmq", None)
    node.host.ran.clear()
    return node


def stop(node: RabbitNode, **params: str) -> float:
    """Stop the broker and return the duration in seconds."""
    clock = node.host.clock
    before = clock.now
    assert node.act("stop", timeout=120, **params) == (SUCCESS, "")
    assert all(process.gone for process in node.host.processes.values())
    return clock.now - before


@pytest.mark.parametrize(
    ("running", "mirrored", "expected"),
    [
        (2, True, (QUORUM_CHECK, MIRROR_CHECK)),
        (2, False, (QUORUM_CHECK,)),
        (1, True, (MIRROR_CHECK,)),
        (1, False, ()),
        (0, True, ()),
    ],
)
def test_applicable_checks(running: int, mirrored: bool, expected: tuple[str, ...]) -> None:
    assert applicable_checks(running, 2, mirrored=mirrored) == expected


@pytest.mark.parametrize(
    ("result", "expected"),
    [
        (Result(0, '{"result":"ok"}', ""), ""),
        (Result(64, "", "Command not found"), ""),
        (
            Result(69, "", '{"queues":[{"readable_name":"queue a"},{"name":"b"}],"result":"error"}'),
            "queue a and 1 more",
        ),
        (Result(69, '{"queues":["a"],"result":"error"}', ""), "a"),
        (Result(69, "", "Error: unable to connect to node"), ""),
        (Result(124, "", "did not end"), ""),
    ],
)
def test_critical_queues_are_parsed(result: Result, expected: str) -> None:
    assert critical_queues(result) == expected


def test_a_healthy_broker_is_stopped_after_two_checks(cluster: FakeCluster) -> None:
    node = running_with(cluster, "n2", "n3")
    assert stop(node) < 1
    assert [argv[0].rpartition("/")[2] for argv in node.host.ran] == ["rabbitmq-queues"] * 2
    assert not [line for line in node.log.lines if "waiting" in line]


def test_a_stop_waits_until_a_mirror_is_synchronised(cluster: FakeCluster) -> None:
    node = running_with(cluster, "n2")
    node.critical_queues = {"mirrors": ["q", "r"], "quorum": ["not checked"]}
    cluster.clock.at(7, node.critical_queues.clear)
    assert 7 <= stop(node) < 9
    lines = [line for line in node.log.lines if "stop: wait" in line]
    assert "queue 'q' in virtual host '/' and 1 more would have no synchronised mirror" in lines[0]
    assert lines[1].endswith("no queue depends on this broker now")


@pytest.mark.parametrize(
    ("params", "limit"), [({}, 20), ({"stop_sync_timeout": "5s"}, 5), ({"stop_sync_timeout": "10m"}, 36)]
)
def test_wait_times_out_with_a_warning(cluster: FakeCluster, params: dict[str, str], limit: int) -> None:
    node = running_with(cluster, "n2", "n3")
    node.critical_queues = {"quorum": ["q"]}
    assert limit - 3 <= stop(node, **params) < limit + 1
    assert any(line.startswith("WARNING: stop: waited") and "stopping anyway" in line for line in node.log.lines)


def test_a_stop_waits_for_a_mirror_on_a_broker_that_boots(cluster: FakeCluster) -> None:
    """The stopping broker may have the only copy of the latest messages."""
    node = running_with(cluster)
    publish_states(cluster, n2="data:12.000:n3")
    node.host.serve(("10.0.0.2", 25672))
    node.critical_queues = {"mirrors": ["q"], "quorum": ["not checked"]}
    cluster.clock.at(7, node.critical_queues.clear)
    assert 7 <= stop(node) < 9


def test_brokers_that_stop_together_do_not_wait_for_each_other(cluster: FakeCluster) -> None:
    node = running_with(cluster, "n2", "n3")
    node.critical_queues = {"quorum": ["q"], "mirrors": ["m"]}
    for name in ("n2", "n3"):
        cluster.clock.at(2, lambda name=name: cluster.write(name, "quorate-rabbitmq", None))
    assert stop(node) < 4


@pytest.mark.parametrize("case", ["alone", "killed", "suspended", "unresponsive", "no wait", "no cluster", "minority"])
def test_wait_is_skipped(cluster: FakeCluster, case: str) -> None:
    node = running_with(cluster, *(() if case == "alone" else ("n2", "n3")))
    node.critical_queues = {"quorum": ["q"], "mirrors": ["m"]}
    (process,) = node.host.processes.values()
    if case == "killed":
        process.end(-9)
    if case == "suspended":
        process.signalled(SIGSTOP)
    if case == "unresponsive":
        node.host.serve(("127.0.0.1", 5672))
    if case == "no cluster":
        node.host.attributes.unavailable = True
    if case == "minority":
        # Messages confirmed during the wait would be lost.
        node.running = ["rabbit@n1"]
        node.status = {"partitions": {"rabbit@n1": ["rabbit@n2", "rabbit@n3"]}}
        node.views = {"rabbit@n2": {"running_nodes": ["rabbit@n2", "rabbit@n3"]}}
        assert node.act("monitor", depth=10)[0] == ERR_GENERIC
        node.host.ran.clear()
    # An unresponsive broker delays the stop only by LIVENESS_TIMEOUT.
    assert stop(node, **({"stop_sync_timeout": "0"} if case == "no wait" else {})) < 3
    assert not [argv for argv in node.host.ran if "rabbitmq-queues" in argv[0]]


def test_no_wait_without_automatic_synchronisation(cluster: FakeCluster) -> None:
    node = running_with(cluster, "n2")
    node.critical_queues = {"mirrors": ["m"]}
    assert stop(node, mirror_sync="manual") < 1
    assert stop(running_with(FakeCluster(("n1", "n2", "n3")), "n2"), mirror="none") < 1


def test_unexpected_output_does_not_fail_the_stop(cluster: FakeCluster) -> None:
    node = running_with(cluster, "n2", "n3")
    node.host.commands["/usr/sbin/rabbitmq-queues"] = Result(69, "", '["what"]')
    assert stop(node) < 1


def test_suspended_broker_is_killed_without_resuming(cluster: FakeCluster) -> None:
    """While shutting down, it could give its outdated tables to a booting peer."""
    node = started(cluster)
    (broker,) = node.host.processes.values()
    broker.signalled(SIGSTOP)
    assert node.act("stop") == (SUCCESS, "")
    assert broker.signals[1] == SIGKILL


def test_failed_state_is_published_until_the_broker_recovers(cluster: FakeCluster) -> None:
    node = started(cluster)
    (broker,) = node.host.processes.values()
    broker.signalled(SIGSTOP)
    assert node.act("monitor", recurring=True)[0] == ERR_GENERIC
    assert node.act("monitor")[0] == ERR_GENERIC
    assert cluster.history[-1] == ("n1", "quorate-rabbitmq", FAILED), "a manual monitor keeps the failed state"
    node.host.attributes.unavailable = True
    broker.signalled(SIGCONT)
    assert node.act("monitor") == (SUCCESS, "")
    node.host.attributes.unavailable = False
    assert node.act("monitor") == (SUCCESS, "")
    assert cluster.history[-1] == ("n1", "quorate-rabbitmq", RUN)


def test_foreign_listener_is_logged_after_a_stop(cluster: FakeCluster) -> None:
    node = running_with(cluster)
    node.host.sockets.clear()
    node.host.serve(("127.0.0.1", 25672))
    assert stop(node) < 1
    assert any("another process is listening on port 25672 (distribution_port)" in line for line in node.log.lines)
