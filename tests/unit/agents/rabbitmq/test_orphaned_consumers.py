"""Orphaned consumers on a fake node: which clients are disconnected, and when."""

from __future__ import annotations

import pytest

from quorate.lib.rc import DEGRADED, SUCCESS
from quorate.lib.system.host import Result
from tests.support.fake_host import FakeCluster
from tests.support.rabbit_node import RabbitNode, started
from tests.unit.agents.rabbitmq.test_monitor import BROKERS, FROM_N3, TO_N2, connections, disk_full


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
    """A broker with two peers. Channels 3 and 5 have orphaned consumers."""

    def __init__(self) -> None:
        self.fake: RabbitNode = started(FakeCluster(("n1", "n2", "n3")))
        self.fake.running = BROKERS
        self.connect("A1")
        self.fake.channels = [channel(1, 0), channel(2, 1), channel(3, 2), channel(4, 1, "nova"), channel(5, 1, "nova")]
        self.fake.consumers = [consumer(2), consumer(3), consumer(4, "nova")]
        self.fake.vhosts["nova"] = "undefined"

    def connect(self, port: str) -> None:
        link = (TO_N2[0].replace(TO_N2[0][-2:], port), TO_N2[1])
        self.fake.host.files.put("/proc/net/tcp", connections(link, FROM_N3))

    def monitor(self, *, recurring: bool = True) -> list[str]:
        """Run a depth-10 monitor, and return the numbers of the remaining channels."""
        self.fake.host.ran.clear()
        assert self.fake.act("monitor", depth=10, recurring=recurring) == (SUCCESS, "")
        return [str(row["pid"]).split(".")[2] for row in self.fake.channels]

    def has_scanned(self) -> bool:
        return any(argv[4] == "list_channels" for argv in self.fake.host.ran)


@pytest.fixture
def node() -> Node:
    return Node()


def test_orphaned_consumers_are_disconnected_after_a_link_changes(node: Node) -> None:
    all_channels = ["1", "2", "3", "4", "5"]
    assert node.monitor() == node.monitor() == all_channels, "no link has changed"
    assert not node.has_scanned()
    node.connect("A2")
    assert node.monitor() == ["1", "2", "4"]
    assert "monitor: disconnected 2 client" in "".join(node.fake.log.lines)


def test_scans_continue_for_five_minutes(node: Node) -> None:
    node.monitor()
    node.connect("A2")
    node.fake.consumers.append(consumer(3))
    node.fake.consumers.append(consumer(5, "nova"))
    assert len(node.monitor()) == 5
    node.fake.host.clock.sleep(240)
    # A redeclared queue is deleted late.
    del node.fake.consumers[0]
    assert node.monitor() == ["1", "3", "4", "5"]
    assert node.has_scanned()
    node.fake.host.clock.sleep(100)
    assert len(node.monitor()) == 4
    assert node.has_scanned()
    node.monitor()
    assert not node.has_scanned()


@pytest.mark.parametrize(
    "queue", [{"name": "q", "type": "stream", "state": "running"}, {"name": "q", "type": "quorum", "state": "minority"}]
)
def test_virtual_host_with_an_incomplete_consumer_list_is_skipped(node: Node, queue: dict[str, object]) -> None:
    node.monitor()
    node.connect("A2")
    node.fake.queues = [{**queue, "vhost": "nova"}]
    assert node.monitor() == ["1", "2", "4", "5"]


def test_closing_channel_is_not_disconnected(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    node.monitor()
    node.connect("A2")
    listed, calls = node.fake.ctl_list_channels, 0

    def closing(args: list[str], vhost: str) -> Result:
        nonlocal calls
        calls += 1
        if calls == 2:
            node.fake.channels[2]["consumer_count"] = 1
        return listed(args, vhost)

    monkeypatch.setattr(node.fake, "ctl_list_channels", closing)
    assert node.monitor() == ["1", "2", "3", "4"]


@pytest.mark.parametrize(
    "result", [Result(75, "", "Error: operation list_channels timed out"), Result(0, "what is this\n", "")]
)
def test_failed_scan_is_retried(node: Node, monkeypatch: pytest.MonkeyPatch, result: Result) -> None:
    node.monitor()
    node.connect("A2")
    with monkeypatch.context() as patch:
        patch.setattr(node.fake, "ctl_list_channels", lambda args, vhost: result)
        assert len(node.monitor()) == 5
    assert len(node.monitor()) == 3


def test_a_scan_stays_pending_until_it_has_run_and_ignores_other_findings(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    node.monitor()
    node.connect("A2")
    with monkeypatch.context() as patch:
        patch.setattr(node.fake, "ctl_list_channels", lambda args, vhost: Result(75, "", "timed out"))
        node.monitor()
        node.fake.host.clock.sleep(600)
        assert len(node.monitor()) == 5
    node.fake.status = {"alarms": [{"type": "resource_limit", "resource": "memory", "node": "rabbit@n1"}]}
    assert node.fake.act("monitor", depth=10, recurring=True)[0] == DEGRADED
    assert len(node.fake.channels) == 3


def test_corrupt_marker_is_removed(node: Node) -> None:
    node.monitor()
    node.fake.host.files.put("/run/quorate/rabbitmq.links-changed", "x")
    assert len(node.monitor()) == 5
    assert not node.fake.host.files.exists("/run/quorate/rabbitmq.links-changed")


def test_full_disk_does_not_fail_the_monitor(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    node.monitor()
    node.connect("A2")
    monkeypatch.setattr(node.fake.host.files, "write", disk_full)
    assert len(node.monitor()) == 5
