"""The node attributes that move the floating addresses."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from quorate.agents.sentinel.act.node_attributes import REPEAT_INTERVAL, UNREACHABLE, NodeAttributes
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.lib.system.host import Result
from tests.support.calling import RecordingLog
from tests.support.inline_tasks import InlineTasks

SET = "attrd_updater --name quorate-unreachable --node n2 --update true"
DELETE = "attrd_updater --name quorate-unreachable --node n2 --delete"


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> Cluster:
    monkeypatch.setattr(Cluster, "run", Mock(return_value=Result(0, "", "")))
    return Cluster()


def commands(cluster: Cluster) -> list[str]:
    return [" ".join(call.args[0]) for call in cluster.run.call_args_list]


def update(cluster: Cluster, *steps: tuple[str, float]) -> None:
    attributes = NodeAttributes(cluster, InlineTasks(RecordingLog()))
    for value, now in steps:
        attributes.update(UNREACHABLE.pattern, "n2", value, now)


def test_attribute_is_set_again_because_a_reboot_deletes_it(cluster: Cluster) -> None:
    update(cluster, ("true", 0), ("true", REPEAT_INTERVAL / 2), ("true", REPEAT_INTERVAL))
    assert commands(cluster) == [SET, SET]


def test_attribute_is_deleted_once_at_the_start_and_after_each_return(cluster: Cluster) -> None:
    update(cluster, *[("", 0), ("", 60), ("true", 60)] * 2)
    assert commands(cluster) == [DELETE, SET, DELETE, SET]


@pytest.mark.parametrize("value", ["true", ""])
def test_failure_is_retried_and_logged_once(cluster: Cluster, value: str) -> None:
    log = RecordingLog()
    attributes = NodeAttributes(cluster, InlineTasks(log))
    for rc in (1, 1, 0, 0):
        cluster.run.return_value = Result(rc, "", "")
        attributes.update(UNREACHABLE.pattern, "n2", value, 0)
    assert cluster.run.call_count == 3
    assert len(log.lines) == 1
