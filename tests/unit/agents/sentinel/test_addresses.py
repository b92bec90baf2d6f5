"""The node attribute that moves the floating addresses."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from quorate.agents.sentinel.act import addresses
from quorate.agents.sentinel.act.addresses import REPEAT_INTERVAL, UnreachableNodes
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.lib.system.host import Result
from tests.support.calling import RecordingLog
from tests.support.inline_tasks import InlineTasks

SET = "attrd_updater --name quorate-unreachable --node n2 --update true"
DELETE = "attrd_updater --name quorate-unreachable --node n2 --delete"


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> Cluster:
    monkeypatch.setattr(addresses, "Tasks", InlineTasks)
    monkeypatch.setattr(Cluster, "run", Mock(return_value=Result(0, "", "")))
    return Cluster()


def commands(cluster: Cluster) -> list[str]:
    return [" ".join(call.args[0]) for call in cluster.run.call_args_list]


def test_attribute_is_set_again_because_a_reboot_deletes_it(cluster: Cluster) -> None:
    nodes = UnreachableNodes(cluster, RecordingLog())
    for now in (0, REPEAT_INTERVAL / 2, REPEAT_INTERVAL):
        nodes.update(now, unreachable=["n2"], reachable=[])
    assert commands(cluster) == [SET, SET]


def test_attribute_is_deleted_once_at_the_start_and_after_each_return(cluster: Cluster) -> None:
    nodes = UnreachableNodes(cluster, RecordingLog())
    for _ in range(2):
        nodes.update(0, unreachable=[], reachable=["n2"])
        nodes.update(0, unreachable=[], reachable=["n2"])
        nodes.update(0, unreachable=["n2"], reachable=[])
    assert commands(cluster) == [DELETE, SET, DELETE, SET]


@pytest.mark.parametrize(("unreachable", "reachable"), [(["n2"], []), ([], ["n2"])])
def test_failure_is_retried_and_logged_once(cluster: Cluster, unreachable: list[str], reachable: list[str]) -> None:
    log = RecordingLog()
    nodes = UnreachableNodes(cluster, log)
    for rc in (1, 1, 0, 0):
        cluster.run.return_value = Result(rc, "", "")
        nodes.update(0, unreachable=unreachable, reachable=reachable)
    assert cluster.run.call_count == 3
    assert len(log.lines) == 1
