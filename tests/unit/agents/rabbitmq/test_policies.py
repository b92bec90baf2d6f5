"""The mirroring policy, the default queue type and the partition handling mode."""

from __future__ import annotations

import json
import re

import pytest

from quorate.agents.rabbitmq.queues.policies import (
    NAME,
    PRIORITY,
    Policy,
    mirror_definition,
    overriding_without_mirrors,
    required_change,
)
from quorate.agents.rabbitmq.server.cluster_status import version_of
from quorate.lib.rc import ERR_CONFIGURED, SUCCESS
from tests.support.fake_host import FakeCluster
from tests.support.rabbit_node import PATTERN, RabbitNode, publish_states, started


@pytest.fixture
def cluster() -> FakeCluster:
    return FakeCluster(("n1", "n2", "n3"))


ALL = {"ha-mode": "all", "ha-sync-mode": "automatic", "ha-promote-on-failure": "when-synced"}


@pytest.mark.parametrize(
    ("mirror", "sync", "expected"),
    [
        ("all", "automatic", ALL),
        ("all", "manual", ALL | {"ha-sync-mode": "manual"}),
        ("exactly", "automatic", {**ALL, "ha-mode": "exactly", "ha-params": 2}),
        ("none", "automatic", None),
    ],
)
def test_mirror_definition(mirror: str, sync: str, expected: dict[str, object] | None) -> None:
    assert mirror_definition(mirror, 2, sync) == expected


OURS: dict[str, object] = {"name": NAME, "pattern": ".*", "definition": ALL, "apply-to": "queues", "priority": PRIORITY}


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({}, "keep"),
        ({"definition": json.dumps(ALL)}, "keep"),
        ({"pattern": "^x"}, "set"),
        ({"definition": {"ha-mode": "all"}}, "set"),
        ({"apply-to": "exchanges"}, "set"),
        ({"priority": 0}, "set"),
        ({"name": "another"}, "set"),
    ],
)
def test_required_change(change: dict[str, object], expected: str) -> None:
    rows = [{**OURS, **change}, {"name": "x", "pattern": ".*"}]
    assert required_change(rows, Policy(NAME, ".*", dict(ALL))) == expected
    assert required_change(rows, Policy(NAME, ".*", None)) == ("keep" if "name" in change else "clear")


def test_overriding_policies_are_detected() -> None:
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
    ("status", "expected"),
    [
        ({"versions": {"rabbit@n1": {"rabbitmq_version": "4.0.5"}}}, (4, 0)),
        ({"versions": {"rabbit@n1": {"rabbitmq_version": "3.13.0-rc.1"}}}, (3, 13)),
        ({"versions": {"rabbit@n2": {"rabbitmq_version": "4.0.5"}}}, (0, 0)),
        ({"versions": {"rabbit@n1": {"rabbitmq_version": "next"}}}, (0, 0)),
        ({}, (0, 0)),
    ],
)
def test_version_is_parsed(status: dict[str, object], expected: tuple[int, int]) -> None:
    assert version_of(status, "rabbit@n1") == expected


def test_reload_applies_only_changed_parameters(cluster: FakeCluster) -> None:
    node = started(cluster)
    assert [(row["pattern"], json.loads(str(row["definition"]))) for row in node.policies[:1]] == [(PATTERN, ALL)]
    assert node.act("reload-agent") == (SUCCESS, "")
    assert len(node.calls_to("set_policy")) == 2
    assert node.act("reload-agent", mirror="exactly", mirror_count="3", mirror_sync="manual") == (SUCCESS, "")
    assert json.loads(str(node.policies[0]["definition"])) == {
        **ALL,
        "ha-mode": "exactly",
        "ha-params": 3,
        "ha-sync-mode": "manual",
    }
    assert node.act("reload-agent", mirror="none") == (SUCCESS, "")
    assert node.policies == []


def test_monitor_extends_an_older_policy_to_the_fanout_queues(cluster: FakeCluster) -> None:
    node = started(cluster, mirror_pattern=r"^(?!amq\.)(?!.*_fanout_).*")
    assert node.act("monitor", depth=20) == (SUCCESS, "")
    assert re.match(str(node.policies[0]["pattern"]), "compute_fanout_0f")
    assert not node.calls_to("clear_policy")


def test_policy_is_set_in_listed_virtual_hosts_and_missing_ones_are_logged(cluster: FakeCluster) -> None:
    node = RabbitNode(cluster)
    node.vhosts = {"/": "undefined", "/nova": "undefined", "other": "undefined"}
    publish_states(cluster, n2="fresh", n3="fresh")
    assert node.act("start", vhosts="/ /nova cell1") == (SUCCESS, "")
    assert [row["vhost"] for row in node.policies] == ["/", "/", "/nova", "/nova"]
    assert any("Virtual host 'cell1' does not exist" in line for line in node.log.lines)


def test_overriding_policy_is_logged_and_kept(cluster: FakeCluster) -> None:
    node = RabbitNode(cluster)
    operator_policy: dict[str, object] = {"name": "theirs", "pattern": "^x", "apply-to": "all", "priority": 5}
    node.policies = [operator_policy]
    publish_states(cluster, n2="fresh", n3="fresh")
    assert node.act("start") == (SUCCESS, "")
    assert node.policies[0] == operator_policy
    assert any(line.startswith("WARNING") and "theirs" in line for line in node.log.lines)


def test_rabbitmq_4_starts_with_a_warning_about_mirroring(cluster: FakeCluster) -> None:
    node = started(cluster, release="4.0.5")
    assert node.policies == []
    assert [line for line in node.log.lines if "RabbitMQ 4.0 has no mirrored queues" in line]
    quiet = started(FakeCluster(("n1", "n2", "n3")), release="4.0.5", mirror="none")
    assert not [line for line in quiet.log.lines if "WARNING" in line]


def test_invalid_pattern_is_logged_and_does_not_fail_the_reload(cluster: FakeCluster) -> None:
    node = started(cluster)
    assert node.act("reload-agent", mirror_pattern="(") == (SUCCESS, "")
    assert any("WARNING" in line and "rabbitmqctl set_policy: " in line for line in node.log.lines)


def test_default_queue_type_is_set(cluster: FakeCluster) -> None:
    node = started(cluster, release="3.13.7", default_queue_type="quorum")
    assert node.vhosts == {"/": "quorum"}
    assert node.act("reload-agent", default_queue_type="quorum") == (SUCCESS, "")
    assert len(node.calls_to("update_vhost_metadata")) == 1


def test_unsupported_default_queue_type_is_logged(cluster: FakeCluster) -> None:
    node = started(cluster, default_queue_type="quorum")
    assert node.vhosts == {"/": "undefined"}
    assert any("cannot be changed to quorum" in line for line in node.log.lines)


def test_undefined_default_queue_type_counts_as_classic(cluster: FakeCluster) -> None:
    node = started(cluster, default_queue_type="classic")
    assert not node.calls_to("update_vhost_metadata")
    assert not [line for line in node.log.lines if "WARNING" in line]


def test_default_queue_type_is_not_queried_without_the_parameter(cluster: FakeCluster) -> None:
    assert not started(cluster).calls_to("list_vhosts")


def test_partition_handling_is_validated_and_passed_to_the_broker(cluster: FakeCluster) -> None:
    node = started(cluster, partition_handling="autoheal")
    mnesia_flags = ["-mnesia", "max_wait_for_decision", "60000"]
    assert node.host.spawned[0][1:] == ["-rabbit", "cluster_partition_handling", "autoheal", *mnesia_flags]
    rc, reason = node.act("start", partition_handling="pause_if_all_down")
    assert rc == ERR_CONFIGURED
    assert "partition_handling must be one of pause_minority, autoheal, ignore" in reason


def test_notifications_are_kept_on_disk_without_a_limit(cluster: FakeCluster) -> None:
    node = started(cluster, mirror_pattern="info$")
    mirrors, backlog = node.policies
    assert json.loads(str(backlog["definition"])) == ALL | {"queue-mode": "lazy"}
    assert (mirrors["priority"], backlog["priority"]) == (PRIORITY, PRIORITY + 1)
    names = ("notifications.info", "notifications.error", "versioned_notifications.info", "my.notifications.info")
    assert [bool(re.search(str(backlog["pattern"]), name)) for name in names] == [True, False, True, False]
    assert node.operator_policies == {}


def test_a_running_broker_gets_the_notification_limit_unless_that_deletes_a_backlog(cluster: FakeCluster) -> None:
    node = started(cluster)
    node.queues = [{"name": "notifications.info", "messages": 100_001}]
    assert node.act("reload-agent", notification_limit="100000") == (SUCCESS, "")
    assert node.operator_policies == {}
    assert any(line.startswith("WARNING") and "notifications.info" in line for line in node.log.lines)

    node.queues = []
    assert node.act("monitor", depth=20, notification_limit="100000") == (SUCCESS, "")
    assert [row["definition"] for row in node.operator_policies["/"]] == ['{"max-length": 100000}']
    assert node.act("reload-agent", notification_limit="100000") == (SUCCESS, "")
    assert len(node.calls_to("set_operator_policy")) == 1

    assert node.act("reload-agent") == (SUCCESS, "")
    assert node.operator_policies == {}
