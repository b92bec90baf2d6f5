"""A broker that is divided from the others and did not pause: which side yields, and which never does."""

from __future__ import annotations

import pytest

from quorate.agents.rabbitmq.cluster_status import divided, outvoting
from quorate.lib.rc import DEGRADED, ERR_GENERIC, SUCCESS
from tests.support.fake_host import FakeCluster
from tests.support.rabbit_node import RabbitNode, started

THREE = ["rabbit@n1", "rabbit@n2", "rabbit@n3"]
ME, OTHERS = THREE[0], THREE[1:]


@pytest.fixture
def cluster() -> FakeCluster:
    return FakeCluster(("n1", "n2", "n3"))


@pytest.fixture
def node(cluster: FakeCluster) -> RabbitNode:
    """n1, whose broker stood still for a while: it says that it is alone, and the others that they go on together."""
    node = started(cluster)
    node.running = [ME]
    node.status = {"partitions": {ME: OTHERS}}
    node.views = {other: {"running_nodes": OTHERS, "disk_nodes": THREE} for other in OTHERS}
    return node


@pytest.mark.parametrize("depth", [10, 20])
def test_the_one_that_the_majority_goes_on_without_yields(node: RabbitNode, depth: int) -> None:
    said = "this broker yields to the majority (rabbit@n2, rabbit@n3), which was divided from it and goes on"
    assert node.act("monitor", depth=depth) == (ERR_GENERIC, said)


def test_any_of_the_others_can_tell(node: RabbitNode) -> None:
    node.views["rabbit@n2"] = None
    assert node.act("monitor", depth=10)[0] == ERR_GENERIC


def test_nobody_yields_to_brokers_that_cannot_be_asked(node: RabbitNode) -> None:
    node.views = dict.fromkeys(OTHERS)
    rc, reason = node.act("monitor", depth=10)
    assert rc == DEGRADED
    assert reason.startswith("partitions: ")
    assert any("not known which side" in line for line in node.log.lines)


def test_nobody_yields_while_no_side_has_the_majority(node: RabbitNode) -> None:
    """All three are alone: what each of them holds may be the only copy."""
    node.views = {other: {"running_nodes": [other], "disk_nodes": THREE} for other in OTHERS}
    assert node.act("monitor", depth=10)[0] == DEGRADED


def test_the_majority_never_yields(node: RabbitNode) -> None:
    """Nor does it when the partition is also in its own eyes."""
    node.running = THREE[:2]
    node.status = {"partitions": {ME: ["rabbit@n3"]}}
    node.views = {"rabbit@n3": {"running_nodes": ["rabbit@n3"], "disk_nodes": THREE}}
    assert node.act("monitor", depth=10)[0] == DEGRADED


def test_a_partition_of_others_is_not_this_broker_s(node: RabbitNode) -> None:
    node.running = THREE
    node.status = {"partitions": {"rabbit@n3": ["rabbit@n2"]}}
    assert node.act("monitor", depth=10)[0] == DEGRADED


@pytest.mark.parametrize("chosen", ["ignore", "autoheal"])
def test_who_yields_is_rabbitmq_s_or_the_operator_s_to_say_if_they_chose_so(node: RabbitNode, chosen: str) -> None:
    node.partition_handling = chosen
    assert node.act("monitor", depth=10)[0] == DEGRADED


def test_a_broker_that_has_joined_the_others_meanwhile_stays(node: RabbitNode, monkeypatch: pytest.MonkeyPatch) -> None:
    """It paused after all: to restart it would lose what it confirms from now on."""
    environment = node.ctl_environment

    def joined(words: list[str], vhost: str) -> object:
        node.status = {}
        return environment(words, vhost)

    monkeypatch.setattr(node, "ctl_environment", joined)
    assert node.act("monitor", depth=10)[0] == DEGRADED
    assert node.act("monitor", depth=10) == (SUCCESS, "")


def test_an_operator_who_was_faster_is_not_overtaken(node: RabbitNode) -> None:
    """Its next stop is one like any other."""
    assert node.act("monitor", depth=10)[0] == ERR_GENERIC
    assert node.host.files.exists("/run/quorate/rabbitmq.yields")
    node.running, node.status = THREE, {}
    assert node.act("monitor", depth=10) == (SUCCESS, "")
    assert not node.host.files.exists("/run/quorate/rabbitmq.yields")


def test_what_the_brokers_say() -> None:
    assert divided({"partitions": {ME: OTHERS}}, ME) == OTHERS
    assert divided({"partitions": {}}, ME) == divided({}, ME) == []


@pytest.mark.parametrize(
    ("running", "apart", "theirs", "expected"),
    [
        ("1", "345", "345", "345"),
        ("1", "2345", "2345", "2345"),
        # Another one is outside, with this one or alone.
        ("12", "345", "345", ""),
        ("1", "2345", "345", ""),
        # The minority, and one that is in the cluster after all.
        ("1", "23", "23", ""),
        ("1", "234", "1234", ""),
    ],
)
def test_who_outvotes_the_first_of_five(running: str, apart: str, theirs: str, expected: str) -> None:
    def brokers(numbers: str) -> list[str]:
        return [f"rabbit@n{number}" for number in numbers]

    said = {"running_nodes": brokers(running), "disk_nodes": brokers("12345"), "partitions": {ME: brokers(apart)}}
    assert outvoting(ME, said, {"running_nodes": brokers(theirs)}) == brokers(expected)


def test_two_never_outvote_each_other() -> None:
    said = {"running_nodes": [ME], "disk_nodes": THREE[:2], "partitions": {ME: ["rabbit@n2"]}}
    assert outvoting(ME, said, {"running_nodes": ["rabbit@n2"]}) == []
