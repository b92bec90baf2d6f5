"""Clients whose queues were deleted with a broker, on a fake node: who is disconnected, and when."""

from __future__ import annotations

import pytest

from quorate.lib.rc import SUCCESS
from quorate.lib.system.host import Result
from tests.support.fake_host import FakeCluster
from tests.support.rabbit_node import RabbitNode, started
from tests.unit.agents.rabbitmq.test_inspect import FROM_N3, THREE, TO_N2, connections, full


def channel(number: int, consumers: int, vhost: str = "/") -> dict[str, object]:
    return {
        "pid": f"<rabbit@n1.1.{number}.0>",
        "connection": f"<rabbit@n1.1.{100 + number}.0>",
        "vhost": vhost,
        "consumer_count": consumers,
    }


def consumer(number: int, vhost: str = "/") -> dict[str, object]:
    return {"channel_pid": f"<rabbit@n1.1.{number}.0>", "vhost": vhost}


class Node:
    """A broker with two others, which its monitor has found whole; one of them then comes back."""

    def __init__(self) -> None:
        self.fake: RabbitNode = started(FakeCluster(("n1", "n2", "n3")))
        self.fake.running = THREE
        self.connect("A1")
        self.fake.channels = [channel(1, 0), channel(2, 1), channel(3, 2), channel(4, 1, "nova"), channel(5, 1, "nova")]
        self.fake.consumers = [consumer(2), consumer(3), consumer(4, "nova")]
        self.fake.vhosts["nova"] = "undefined"

    def connect(self, port: str) -> None:
        there = (TO_N2[0].replace(TO_N2[0][-2:], port), TO_N2[1])
        self.fake.host.files.put("/proc/net/tcp", connections(there, FROM_N3))

    def look(self, *, recurring: bool = True) -> list[str]:
        """The channels that are left."""
        self.fake.host.ran.clear()
        assert self.fake.act("monitor", depth=10, recurring=recurring) == (SUCCESS, "")
        return [str(row["pid"]).split(".")[2] for row in self.fake.channels]

    def asked(self) -> bool:
        return any(argv[4] == "list_channels" for argv in self.fake.host.ran)


@pytest.fixture
def node() -> Node:
    return Node()


def test_who_consumes_from_a_deleted_queue_is_disconnected_once_a_broker_has_come_back(node: Node) -> None:
    everybody = ["1", "2", "3", "4", "5"]
    assert node.look() == node.look() == everybody, "no broker has gone"
    assert not node.asked()
    node.connect("A2")
    assert node.look() == ["1", "2", "4"]
    assert "monitor: 2 clients waited at queues" in "".join(node.fake.log.lines)


def test_they_are_looked_for_for_some_minutes(node: Node) -> None:
    node.look()
    node.connect("A2")
    node.fake.consumers.append(consumer(3))
    node.fake.consumers.append(consumer(5, "nova"))
    assert len(node.look()) == 5
    node.fake.host.clock.sleep(240)
    # The queue of a client that was quick goes late.
    del node.fake.consumers[0]
    assert node.look() == ["1", "3", "4", "5"]
    assert node.asked()
    node.fake.host.clock.sleep(100)
    node.fake.consumers.clear()
    assert len(node.look()) == 4
    node.look()
    assert not node.asked()


@pytest.mark.parametrize(
    "queue", [{"name": "q", "type": "stream", "state": "running"}, {"name": "q", "type": "quorum", "state": "minority"}]
)
def test_nobody_is_disconnected_where_a_queue_does_not_tell_its_consumers(node: Node, queue: dict[str, object]) -> None:
    node.look()
    node.connect("A2")
    node.fake.queues = [{**queue, "vhost": "nova"}]
    assert node.look() == ["1", "2", "4", "5"]


def test_one_that_is_just_ending_is_left_alone(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    node.look()
    node.connect("A2")
    listed, answers = node.fake.ctl_list_channels, 0

    def ending(words: list[str], vhost: str) -> Result:
        nonlocal answers
        answers += 1
        if answers == 2:
            node.fake.channels[2]["consumer_count"] = 1
        return listed(words, vhost)

    monkeypatch.setattr(node.fake, "ctl_list_channels", ending)
    assert node.look() == ["1", "2", "3", "4"]


@pytest.mark.parametrize(
    "said", [Result(75, "", "Error: operation list_channels timed out"), Result(0, "what is this\n", "")]
)
def test_a_broker_that_does_not_tell_is_asked_again(node: Node, monkeypatch: pytest.MonkeyPatch, said: Result) -> None:
    node.look()
    node.connect("A2")
    with monkeypatch.context() as patch:
        patch.setattr(node.fake, "ctl_list_channels", lambda words, vhost: said)
        assert len(node.look()) == 5
    assert len(node.look()) == 3


def test_what_is_written_down_may_be_spoilt(node: Node) -> None:
    node.look()
    node.fake.host.files.put("/run/quorate/rabbitmq.unsettled", "x")
    assert len(node.look()) == 5
    assert not node.fake.host.files.exists("/run/quorate/rabbitmq.unsettled")


def test_a_full_disk_is_no_failure_of_the_broker(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    node.look()
    node.connect("A2")
    monkeypatch.setattr(node.fake.host.files, "write", full)
    assert len(node.look()) == 5
