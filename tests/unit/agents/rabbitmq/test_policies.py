"""How RabbitMQ's queues are replicated: the policy, the default queue type, what a broker does in a partition."""

from __future__ import annotations

import json

import pytest

from quorate.agents.rabbitmq.policies import (
    CLEAR,
    KEEP,
    NAME,
    PRIORITY,
    SET,
    overriding_without_mirrors,
    release,
    step,
    wanted,
)
from quorate.lib.rc import ERR_CONFIGURED, SUCCESS
from tests.support.fake_host import FakeCluster
from tests.support.rabbit_node import PATTERN, RabbitNode, publish_states, started


@pytest.fixture
def cluster() -> FakeCluster:
    return FakeCluster(("n1", "n2", "n3"))


ALL = {"ha-mode": "all", "ha-sync-mode": "automatic"}


@pytest.mark.parametrize(
    ("mirror", "sync", "expected"),
    [
        ("all", "automatic", ALL),
        ("all", "manual", {"ha-mode": "all", "ha-sync-mode": "manual"}),
        ("exactly", "automatic", {"ha-mode": "exactly", "ha-params": 2, "ha-sync-mode": "automatic"}),
        ("none", "automatic", None),
    ],
)
def test_the_definition_of_the_policy(mirror: str, sync: str, expected: dict[str, object] | None) -> None:
    assert wanted(mirror, 2, sync) == expected


OURS: dict[str, object] = {"name": NAME, "pattern": ".*", "definition": ALL, "apply-to": "queues", "priority": PRIORITY}


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({}, KEEP),
        ({"definition": json.dumps(ALL)}, KEEP),
        ({"pattern": "^x"}, SET),
        ({"definition": {"ha-mode": "all"}}, SET),
        ({"apply-to": "exchanges"}, SET),
        ({"priority": 0}, SET),
        ({"name": "another"}, SET),
    ],
)
def test_what_is_done_for_the_policy(change: dict[str, object], expected: str) -> None:
    has = [{**OURS, **change}, {"name": "x", "pattern": ".*"}]
    assert step(has, ".*", ALL) == expected
    assert step(has, ".*", None) == (KEEP if "name" in change else CLEAR)


def test_an_operator_s_policy_that_outranks_ours_is_known() -> None:
    rows: list[dict[str, object]] = [
        OURS,
        {"name": "ttl", "apply-to": "queues", "priority": 0},
        {"name": "everything", "apply-to": "all", "priority": 7},
        {"name": "below", "apply-to": "queues", "priority": PRIORITY - 1},
        {"name": "mirrors", "priority": 0, "definition": ALL},
        {"name": "shovels", "apply-to": "exchanges", "priority": 9},
        {"name": "streams", "apply-to": "streams", "priority": 9},
    ]
    assert overriding_without_mirrors(rows) == ["ttl", "everything"]


@pytest.mark.parametrize(
    ("said", "expected"),
    [
        ({"versions": {"rabbit@n1": {"rabbitmq_version": "4.0.5"}}}, (4, 0)),
        ({"versions": {"rabbit@n1": {"rabbitmq_version": "3.13.0-rc.1"}}}, (3, 13)),
        ({"versions": {"rabbit@n2": {"rabbitmq_version": "4.0.5"}}}, (0, 0)),
        ({"versions": {"rabbit@n1": {"rabbitmq_version": "next"}}}, (0, 0)),
        ({}, (0, 0)),
    ],
)
def test_the_release_of_a_broker(said: dict[str, object], expected: tuple[int, int]) -> None:
    assert release(said, "rabbit@n1") == expected


def test_a_changed_parameter_is_applied_by_a_reload_and_what_is_so_already_is_left(cluster: FakeCluster) -> None:
    node = started(cluster)
    assert [(row["pattern"], json.loads(str(row["definition"]))) for row in node.policies] == [(PATTERN, ALL)]
    assert node.act("reload-agent") == (SUCCESS, "")
    assert len(node.calls_to("set_policy")) == 1
    assert node.act("reload-agent", mirror="exactly", mirror_count="3", mirror_sync="manual") == (SUCCESS, "")
    assert json.loads(str(node.policies[0]["definition"])) == {
        "ha-mode": "exactly",
        "ha-params": 3,
        "ha-sync-mode": "manual",
    }
    assert node.act("reload-agent", mirror="none") == (SUCCESS, "")
    assert node.policies == []


def test_the_policy_is_set_in_every_virtual_host_that_is_named_and_a_missing_one_is_told(cluster: FakeCluster) -> None:
    node = RabbitNode(cluster)
    node.vhosts = {"/": "undefined", "/nova": "undefined", "other": "undefined"}
    publish_states(cluster, n2="fresh", n3="fresh")
    assert node.act("start", vhosts="/ /nova cell1") == (SUCCESS, "")
    assert [row["vhost"] for row in node.policies] == ["/", "/nova"]
    assert any("there is no virtual host 'cell1'" in line for line in node.log.lines)


def test_an_operator_s_policy_is_told_and_left(cluster: FakeCluster) -> None:
    node = RabbitNode(cluster)
    theirs: dict[str, object] = {"name": "theirs", "pattern": "^x", "apply-to": "all", "priority": 5}
    node.policies = [theirs]
    publish_states(cluster, n2="fresh", n3="fresh")
    assert node.act("start") == (SUCCESS, "")
    assert node.policies[0] == theirs
    assert any(line.startswith("WARNING") and "theirs" in line for line in node.log.lines)


def test_a_release_without_mirrored_queues_is_told_once_and_starts(cluster: FakeCluster) -> None:
    node = started(cluster, release="4.0.5")
    assert node.policies == []
    assert [line for line in node.log.lines if "RabbitMQ 4.0 has no mirrored queues" in line]
    quiet = started(FakeCluster(("n1", "n2", "n3")), release="4.0.5", mirror="none")
    assert not [line for line in quiet.log.lines if "WARNING" in line]


def test_a_pattern_that_the_broker_refuses_is_told_and_restarts_nothing(cluster: FakeCluster) -> None:
    node = started(cluster)
    assert node.act("reload-agent", mirror_pattern="(") == (SUCCESS, "")
    assert any("WARNING" in line and "rabbitmqctl set_policy: " in line for line in node.log.lines)


def test_the_default_queue_type_where_the_release_has_it(cluster: FakeCluster) -> None:
    node = started(cluster, release="3.13.7", default_queue_type="quorum")
    assert node.vhosts == {"/": "quorum"}
    assert node.act("reload-agent", default_queue_type="quorum") == (SUCCESS, "")
    assert len(node.calls_to("update_vhost_metadata")) == 1


def test_the_default_queue_type_where_the_release_cannot_change_it(cluster: FakeCluster) -> None:
    node = started(cluster, default_queue_type="quorum")
    assert node.vhosts == {"/": "undefined"}
    assert any("cannot be changed to quorum" in line for line in node.log.lines)


def test_classic_is_what_a_virtual_host_has_that_was_never_told(cluster: FakeCluster) -> None:
    node = started(cluster, default_queue_type="classic")
    assert not node.calls_to("update_vhost_metadata")
    assert not [line for line in node.log.lines if "WARNING" in line]


def test_without_the_parameters_nobody_is_asked_for_types(cluster: FakeCluster) -> None:
    assert not started(cluster).calls_to("list_vhosts")


def test_partition_handling_is_given_to_the_broker_and_words_are_checked(cluster: FakeCluster) -> None:
    node = started(cluster, partition_handling="autoheal")
    waits = ["-mnesia", "max_wait_for_decision", "60000"]
    assert node.host.spawned[0][1:] == ["-rabbit", "cluster_partition_handling", "autoheal", *waits]
    rc, reason = node.act("start", partition_handling="pause_if_all_down")
    assert rc == ERR_CONFIGURED
    assert "partition_handling must be one of pause_minority, autoheal, ignore" in reason
