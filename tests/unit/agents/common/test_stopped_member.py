"""When a member that the majority has stopped may start again. Galera stands for all clustered agents."""

from __future__ import annotations

import json

import pytest

from quorate.agents.common import stopped_member
from quorate.agents.galera.agent import Galera
from quorate.lib.ocf.declare import RUN_DIR, STOPPED_MEMBER
from quorate.lib.ocf.symptoms import Cause
from quorate.lib.rc import ERR_GENERIC, NOT_RUNNING, SUCCESS
from quorate.lib.system.disk import DiskProblem
from tests.support.fake_host import FakeCluster
from tests.support.galera_node import GaleraNode, U


@pytest.fixture
def node() -> GaleraNode:
    """A stopped member whose two peers serve."""
    cluster = FakeCluster(("n1", "n2", "n3"))
    node = GaleraNode(cluster)
    node.grastate(10, 0)
    node.host.files.directories.add(RUN_DIR)
    for name, address in (("n2", "10.0.0.2"), ("n3", "10.0.0.3")):
        cluster.write(name, "quorate-galera", f"run:{U}")
        node.host.serve((address, 4567))
    return node


def stop_as_sick(node: GaleraNode, cause: Cause) -> None:
    stopped_member.record(node.host, "galera", cause, "It is slow")
    assert node.act("stop") == (SUCCESS, "")


def sit_out_ban(node: GaleraNode) -> float:
    """Let the ban pass, during which no start succeeds. Return its length."""
    ban = stopped_member.last_stop(node.host, "galera").ban
    node.host.clock.sleep(ban - 10)
    assert node.act("start")[0] == ERR_GENERIC
    node.host.clock.sleep(10)
    return ban


def stop_and_return(node: GaleraNode, cause: Cause) -> float:
    stop_as_sick(node, cause)
    ban = sit_out_ban(node)
    assert node.act("start") == (SUCCESS, "")
    return ban


def test_the_probe_of_a_cleanup_ends_the_ban(node: GaleraNode) -> None:
    stop_as_sick(node, Cause.CPU)
    assert node.act("monitor")[0] == NOT_RUNNING
    rc, reason = node.act("start")
    assert rc == ERR_GENERIC
    assert "(cpu)" in reason
    assert "quorate-recover galera --cleanup" in reason
    assert not node.host.spawned
    assert node.act("monitor", probe=True)[0] == NOT_RUNNING
    assert node.act("start") == (SUCCESS, "")


def test_each_relapse_doubles_the_ban_up_to_an_hour_whatever_its_cause(node: GaleraNode) -> None:
    bans = [stop_and_return(node, cause) for cause in (Cause.CPU, Cause.FLOW_CONTROL) * 4]
    assert bans == [60, 120, 240, 480, 960, 1920, 3600, 3600]


def test_old_stop_does_not_count(node: GaleraNode) -> None:
    stop_and_return(node, Cause.CPU)
    node.host.clock.sleep(stopped_member.RELAPSE_TIME)
    assert stop_and_return(node, Cause.CPU) == stopped_member.FIRST_BAN


def test_two_attempts_at_one_stop_count_once(node: GaleraNode) -> None:
    stop_as_sick(node, Cause.CPU)
    assert stop_and_return(node, Cause.CPU) == stopped_member.FIRST_BAN


@pytest.mark.parametrize(("is_repeated", "ban"), [(False, 60), (True, 3600)])
def test_record_of_version_0_4_opens(node: GaleraNode, is_repeated: bool, ban: float) -> None:
    fields = {"cause": "cpu", "evidence": "It is slow", "times": {"cpu": 7.0}, "has_returned": False}
    node.host.files.put(STOPPED_MEMBER.path("galera"), json.dumps(fields | {"is_repeated": is_repeated}))
    assert stopped_member.last_stop(node.host, "galera") == stopped_member.Stop(**fields, ban=ban)


def test_member_stays_out_while_its_disk_is_slow(node: GaleraNode, disk_problems: list[DiskProblem]) -> None:
    stop_as_sick(node, Cause.DISK)
    sit_out_ban(node)
    disk_problems.append(DiskProblem("late"))
    rc, reason = node.act("start")
    assert rc == ERR_GENERIC
    assert reason.startswith("The disk of /var/lib/mysql does not finish")
    disk_problems.clear()
    assert node.act("start") == (SUCCESS, "")


def test_remaining_cause_matters_only_until_the_return(node: GaleraNode, monkeypatch: pytest.MonkeyPatch) -> None:
    stop_and_return(node, Cause.CPU)
    monkeypatch.setattr(Galera, "remaining_cause", lambda agent: "The disk is full")
    assert node.act("stop") == (SUCCESS, "")
    assert node.act("start") == (SUCCESS, "")
    stop_as_sick(node, Cause.DISK_ALARM)
    sit_out_ban(node)
    assert node.act("start") == (ERR_GENERIC, "The disk is full")


def test_sick_member_starts_if_the_others_are_no_majority(node: GaleraNode) -> None:
    stop_and_return(node, Cause.CPU)
    stop_as_sick(node, Cause.CPU)
    node.host.cluster.write("n3", "quorate-galera", None)
    assert node.act("start") == (SUCCESS, "")


@pytest.mark.parametrize("text", ["", "[]", '{"is_repeated": true}'])
def test_unreadable_record_prevents_no_start(node: GaleraNode, text: str) -> None:
    node.host.files.put(STOPPED_MEMBER.path("galera"), text)
    assert node.act("start") == (SUCCESS, "")
