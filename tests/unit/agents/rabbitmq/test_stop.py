"""What a planned stop of RabbitMQ waits for, and that nothing of it can fail or hold up a stop for long."""

from __future__ import annotations

import pytest

from quorate.agents.rabbitmq.election import FAILED, RUN
from quorate.agents.rabbitmq.stop import MIRRORS, QUORUM, critical, questions
from quorate.lib.rc import ERR_GENERIC, SUCCESS
from quorate.lib.system.host import Result
from tests.support.fake_host import AMQP_START, SIGCONT, SIGKILL, SIGSTOP, FakeCluster
from tests.support.rabbit_node import RabbitNode, publish_states, started


@pytest.fixture
def cluster() -> FakeCluster:
    return FakeCluster(("n1", "n2", "n3"))


def among(cluster: FakeCluster, *others: str, **given: str) -> RabbitNode:
    """A broker that runs beside those of *others*."""
    node = started(cluster, **given)
    for name in others:
        publish_states(cluster, **{name: "run"})
        node.host.serve((f"10.0.0.{name[1]}", 5672), AMQP_START)
    for name in {"n2", "n3"} - set(others):
        cluster.write(name, "quorate-rabbitmq", None)
    node.host.ran.clear()
    return node


def stop(node: RabbitNode, **given: str) -> float:
    """Seconds that a stop took."""
    clock = node.host.clock
    before = clock.now
    assert node.act("stop", timeout=120, **given) == (SUCCESS, "")
    assert all(process.gone for process in node.host.processes.values())
    return clock.now - before


@pytest.mark.parametrize(
    ("running", "mirrored", "expected"),
    [
        (2, True, (QUORUM, MIRRORS)),
        (2, False, (QUORUM,)),
        (1, True, (MIRRORS,)),
        (1, False, ()),
        (0, True, ()),
    ],
)
def test_what_is_worth_waiting_for(running: int, mirrored: bool, expected: tuple[str, ...]) -> None:
    assert questions(running, 2, mirrored=mirrored) == expected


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
def test_the_queues_that_a_check_names(result: Result, expected: str) -> None:
    assert critical(result) == expected


def test_a_healthy_broker_is_stopped_after_two_questions(cluster: FakeCluster) -> None:
    node = among(cluster, "n2", "n3")
    assert stop(node) < 1
    assert [argv[0].rpartition("/")[2] for argv in node.host.ran] == ["rabbitmq-queues"] * 2
    assert not [line for line in node.log.lines if "waiting" in line]


def test_a_stop_waits_until_a_mirror_is_filled(cluster: FakeCluster) -> None:
    node = among(cluster, "n2")
    node.needed = {"mirrors": ["q", "r"], "quorum": ["never asked for"]}
    cluster.clock.at(7, node.needed.clear)
    assert 7 <= stop(node) < 9
    said = [line for line in node.log.lines if "stop: wait" in line]
    assert "queue 'q' in virtual host '/' and 1 more has no other synchronised copy" in said[0]
    assert said[1].endswith("no queue needs this broker now")


@pytest.mark.parametrize(
    ("given", "longest"), [({}, 20), ({"stop_sync_timeout": "5s"}, 5), ({"stop_sync_timeout": "10m"}, 36)]
)
def test_a_stop_that_waits_in_vain_ends_in_time_and_says_so(
    cluster: FakeCluster, given: dict[str, str], longest: int
) -> None:
    node = among(cluster, "n2", "n3")
    node.needed = {"quorum": ["q"]}
    assert longest - 3 <= stop(node, **given) < longest + 1
    assert any(line.startswith("WARNING: stop: waited") and "in vain" in line for line in node.log.lines)


def test_a_stop_waits_for_a_mirror_on_a_broker_that_boots(cluster: FakeCluster) -> None:
    """It gets its copy from this one, which may be the only one that has the last messages."""
    node = among(cluster)
    publish_states(cluster, n2="data:12.000:n3")
    node.host.serve(("10.0.0.2", 25672))
    node.needed = {"mirrors": ["q"], "quorum": ["never asked for"]}
    cluster.clock.at(7, node.needed.clear)
    assert 7 <= stop(node) < 9


def test_brokers_that_stop_together_do_not_wait_for_each_other(cluster: FakeCluster) -> None:
    node = among(cluster, "n2", "n3")
    node.needed = {"quorum": ["q"], "mirrors": ["m"]}
    for name in ("n2", "n3"):
        cluster.clock.at(2, lambda name=name: cluster.write(name, "quorate-rabbitmq", None))
    assert stop(node) < 4


@pytest.mark.parametrize("why", ["alone", "killed", "held", "mute", "no wait", "no cluster", "yields"])
def test_what_waits_for_nothing(cluster: FakeCluster, why: str) -> None:
    node = among(cluster, *(() if why == "alone" else ("n2", "n3")))
    node.needed = {"quorum": ["q"], "mirrors": ["m"]}
    (process,) = node.host.processes.values()
    if why == "killed":
        process.end(-9)
    if why == "held":
        process.signalled(SIGSTOP)
    if why == "mute":
        node.host.serve(("127.0.0.1", 5672))
    if why == "no cluster":
        node.host.attributes.unavailable = True
    if why == "yields":
        # What it confirms while it waits would be lost.
        node.running, node.status = ["rabbit@n1"], {"partitions": {"rabbit@n1": ["rabbit@n2", "rabbit@n3"]}}
        node.views = {"rabbit@n2": {"running_nodes": ["rabbit@n2", "rabbit@n3"]}}
        assert node.act("monitor", depth=10)[0] == ERR_GENERIC
        node.host.ran.clear()
    # A broker that accepts and does not answer costs the half second that it is given for a sign of life.
    assert stop(node, **({"stop_sync_timeout": "0"} if why == "no wait" else {})) < 3
    assert not [argv for argv in node.host.ran if "rabbitmq-queues" in argv[0]]


def test_mirrors_that_nobody_fills_are_not_waited_for(cluster: FakeCluster) -> None:
    node = among(cluster, "n2")
    node.needed = {"mirrors": ["m"]}
    assert stop(node, mirror_sync="manual") < 1
    assert stop(among(FakeCluster(("n1", "n2", "n3")), "n2"), mirror="none") < 1


def test_an_answer_that_makes_no_sense_fails_no_stop(cluster: FakeCluster) -> None:
    node = among(cluster, "n2", "n3")
    node.host.commands["/usr/sbin/rabbitmq-queues"] = Result(69, "", '["what"]')
    assert stop(node) < 1


def test_a_broker_that_is_held_stopped_never_goes_on(cluster: FakeCluster) -> None:
    """For the moment until it ended it would give a broker that boots the tables from before."""
    node = started(cluster)
    (broker,) = node.host.processes.values()
    broker.signalled(SIGSTOP)
    assert node.act("stop") == (SUCCESS, "")
    assert broker.signals[1] == SIGKILL


def test_the_others_are_told_of_a_broker_that_has_failed_and_lives(cluster: FakeCluster) -> None:
    node = started(cluster)
    (broker,) = node.host.processes.values()
    broker.signalled(SIGSTOP)
    assert node.act("monitor", recurring=True)[0] == ERR_GENERIC
    assert node.act("monitor")[0] == ERR_GENERIC
    assert cluster.history[-1] == ("n1", "quorate-rabbitmq", FAILED), "whoever asks by hand takes nothing back"
    node.host.attributes.unavailable = True
    broker.signalled(SIGCONT)
    assert node.act("monitor") == (SUCCESS, "")
    node.host.attributes.unavailable = False
    assert node.act("monitor") == (SUCCESS, "")
    assert cluster.history[-1] == ("n1", "quorate-rabbitmq", RUN)


def test_a_stranger_on_its_port_is_named_after_a_stop(cluster: FakeCluster) -> None:
    node = among(cluster)
    node.host.sockets.clear()
    node.host.serve(("127.0.0.1", 25672))
    assert stop(node) < 1
    assert any("a stranger serves port 25672 (distribution_port)" in line for line in node.log.lines)
