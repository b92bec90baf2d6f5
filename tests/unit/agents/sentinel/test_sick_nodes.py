"""One node's part in the stops and evictions on which a majority has agreed."""

from __future__ import annotations

import math
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock
from xml.etree import ElementTree

import pytest

from quorate.agents.common import stopped_member
from quorate.agents.sentinel.act import sick_nodes
from quorate.agents.sentinel.act.lost_nodes import LostNodeHandler
from quorate.agents.sentinel.act.sick_nodes import DECISIONS, REPEAT_AFTER, SickNodes
from quorate.agents.sentinel.decide.reports import WHOLE_NODE, Finding, Member, NodeReport, Report, Situation, Step
from quorate.agents.sentinel.observe.configuration import Configuration, Settings
from quorate.agents.sentinel.pacemaker import Cluster
from quorate.lib.ocf.symptoms import Cause
from quorate.lib.system.host import RealHost, Result
from tests.support.calling import RecordingLog
from tests.support.inline_tasks import InlineTasks
from tests.support.sentinel_node import cib

NODES = ("n1", "n2", "n3")
STOP = Finding(node="n1", service="galera", step=Step.STOP, cause=Cause.DISK, evidence="Slow", witnesses=("n2", "n3"))
EVICTION = replace(STOP, node="n2", service=WHOLE_NODE, step=Step.EVICT, witnesses=("n1", "n3"))
CUT_OFF = replace(EVICTION, step=Step.CUT_OFF)
KILL = "corosync-cfgtool -k 2"
STANDBY = "crm_attribute --type nodes --node n2 --name standby --update on"


class Node:
    """The sentinel on n1, with a Galera member."""

    def __init__(self, directory: Path, *, properties: str = "") -> None:
        self.cluster = Mock(Cluster, run=Mock(return_value=Result(0, "", "")))
        self.lost_nodes = Mock(LostNodeHandler)
        self.on_stopped = Mock()
        self.agent = Mock(context=Mock(instance="db"), cluster_ports=lambda: (4567,))
        self.agent.name = "galera"
        self.agent.params.number.return_value = 3306
        settings = Settings(ElementTree.fromstring(cib(("db", ""), properties=properties)))
        self.sick = SickNodes(
            RealHost(),
            RecordingLog(),
            cluster=self.cluster,
            configuration=Mock(Configuration, settings=settings, current=lambda: settings),
            lost_nodes=self.lost_nodes,
            run_dir=str(directory),
            on_stopped=self.on_stopped,
        )

    def carry_out(self, *findings: Finding, now: float = 0, peer_member: Member | None = None) -> None:
        reports = {"n2": NodeReport(instances={"db": Report("galera", member=peer_member)})}
        self.sick.carry_out(findings, Situation(now=now, node="n1", nodes=NODES, reports=reports), [self.agent])

    def commands(self) -> list[str]:
        return [" ".join(call.args[0]) for call in self.cluster.run.call_args_list]


@pytest.fixture(autouse=True)
def inline_tasks(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(sick_nodes.LAST_EVICTION, "pattern", str(tmp_path / "last-eviction"))
    monkeypatch.setattr(sick_nodes, "Tasks", InlineTasks)


def test_own_member_is_killed_once_and_the_cause_is_recorded(tmp_path: Path) -> None:
    node = Node(tmp_path)
    node.carry_out(STOP)
    node.carry_out(STOP, now=REPEAT_AFTER - 1)
    node.agent.processes.cut_off.assert_called_once_with()
    node.on_stopped.assert_called_once_with("db", "Stopped by n2 and n3: Slow")
    stop = stopped_member.last_stop(RealHost(), "db", run_dir=str(tmp_path))
    assert stop
    assert stop.cause == Cause.DISK


def test_member_is_killed_even_if_nothing_can_be_recorded(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    node = Node(tmp_path / "file")
    node.carry_out(STOP)
    node.agent.processes.cut_off.assert_called_once_with()


def test_member_is_not_killed_if_maintenance_has_begun(tmp_path: Path) -> None:
    node = Node(tmp_path, properties="maintenance-mode=true")
    node.carry_out(STOP)
    node.agent.processes.cut_off.assert_not_called()


def test_unreachable_peer_is_disconnected_only_after_its_stop(tmp_path: Path) -> None:
    node = Node(tmp_path)
    node.carry_out(replace(STOP, node="n2", cause=Cause.UNREACHABLE), peer_member=Member(nodes=NODES, since=0))
    node.lost_nodes.disconnect_member.assert_not_called()
    node.carry_out()
    node.carry_out()
    node.lost_nodes.disconnect_member.assert_called_once_with("n2", (4567,))
    node.agent.processes.cut_off.assert_not_called()


def test_peer_is_evicted_once_and_its_block_is_prepared(tmp_path: Path) -> None:
    node = Node(tmp_path)
    node.carry_out(EVICTION)
    node.carry_out(EVICTION, now=REPEAT_AFTER - 1)
    assert node.commands() == [KILL]
    node.lost_nodes.expect_eviction.assert_called_once_with("n2", {3306, 4567})


def test_node_does_not_evict_itself(tmp_path: Path) -> None:
    node = Node(tmp_path)
    node.carry_out(replace(EVICTION, node="n1"))
    assert node.commands() == []


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize(("was_back", "expected"), [(False, [KILL, STANDBY]), (True, [KILL])])
def test_second_eviction_gives_standby_unless_the_node_was_back(
    tmp_path: Path, restarts: bool, was_back: bool, expected: list[str]
) -> None:
    node = Node(tmp_path)
    node.carry_out(EVICTION)
    node.sick.note_absence(["n2"])
    node.cluster.run.reset_mock()
    if was_back:
        node.sick.close_decisions("n2")
    if restarts:
        node = Node(tmp_path)
    node.carry_out(EVICTION, now=300)
    assert node.commands() == expected


def test_eviction_that_had_no_effect_is_repeated_without_standby(tmp_path: Path) -> None:
    node = Node(tmp_path)
    node.carry_out(EVICTION)
    node.carry_out(EVICTION, now=REPEAT_AFTER)
    assert node.commands() == [KILL, KILL]


@pytest.mark.parametrize("clears_history", [False, True])
def test_node_that_keeps_falling_sick_ends_in_standby(tmp_path: Path, clears_history: bool) -> None:
    node = Node(tmp_path)
    for number in range(sick_nodes.MAX_EVICTIONS):
        assert STANDBY not in node.commands()
        node.carry_out(EVICTION, now=300 * number)
        node.sick.note_absence(["n2"])
        node.sick.close_decisions("n2")
        if clears_history:
            node.sick.clear_history()
    assert node.commands()[-1] == (KILL if clears_history else STANDBY)


def test_the_last_eviction_survives_a_reboot_until_the_history_is_cleared(tmp_path: Path) -> None:
    node = Node(tmp_path)
    assert node.sick.evicted_ago() == math.inf
    node.carry_out(EVICTION)
    assert node.sick.evicted_ago() == math.inf, "an eviction without effect must be repeated"
    node.sick.note_absence(["n2"])
    Path(DECISIONS.path(run=str(tmp_path))).unlink()
    rebooted = Node(tmp_path)
    assert rebooted.sick.evicted_ago() < 60
    rebooted.sick.clear_history()
    assert Node(tmp_path).sick.evicted_ago() == math.inf


def test_a_cut_off_is_one_decision_for_as_long_as_its_votes_last(tmp_path: Path) -> None:
    node = Node(tmp_path)
    for second in range(60):
        node.carry_out(CUT_OFF, now=second)
    assert node.sick.removed() == [CUT_OFF]
    assert node.sick.relapses("n2") == 0
    node.carry_out(CUT_OFF, now=100)
    assert node.sick.relapses("n2") == 1
    assert node.commands() == []
    node.agent.processes.cut_off.assert_not_called()


def test_a_node_that_is_cut_off_kills_its_members_while_they_run_and_its_cache_once(tmp_path: Path) -> None:
    node = Node(tmp_path)
    cache = Mock(context=Mock(instance="db"))
    for second, member in enumerate([Member(nodes=NODES, since=0), None, Member(nodes=NODES, since=2)]):
        reports = {"n1": NodeReport(instances={"db": Report("galera", member=member)})}
        situation = Situation(now=second, node="n1", nodes=NODES, reports=reports)
        node.sick.carry_out([replace(CUT_OFF, node="n1")], situation, [node.agent], [cache])
    assert node.agent.processes.cut_off.call_count == 2
    cache.processes.cut_off.assert_called_once_with()


def test_only_a_restarted_sentinel_takes_up_the_vote_of_one_peer(tmp_path: Path) -> None:
    situation = Situation(now=0, node="n1", nodes=NODES, reports={"n3": NodeReport(instances={}, votes=(CUT_OFF,))})
    node = Node(tmp_path)
    assert node.sick.interrupted_cut_offs(situation) == []
    node.carry_out(CUT_OFF)
    assert node.sick.interrupted_cut_offs(situation) == []
    assert Node(tmp_path).sick.interrupted_cut_offs(situation) == [CUT_OFF]


def test_decisions_survive_a_restart(tmp_path: Path) -> None:
    node = Node(tmp_path)
    node.carry_out(STOP, EVICTION)
    node.sick.close_decisions("n1")
    restarted = Node(tmp_path)
    assert restarted.sick.document() == node.sick.document()
    assert restarted.sick.removed() == [EVICTION]


@pytest.mark.parametrize("text", ["", "7", "[{}]", "[[]]"])
def test_damaged_record_is_ignored(tmp_path: Path, text: str) -> None:
    Path(DECISIONS.path(run=str(tmp_path))).write_text(text)
    assert Node(tmp_path).sick.document() == []
