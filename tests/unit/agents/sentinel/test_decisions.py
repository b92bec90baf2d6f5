"""The record of the decisions, and the budget for evictions."""

from __future__ import annotations

import json
from unittest.mock import Mock

from quorate.agents.sentinel.act.decisions import DECISIONS, EVICTION_INTERVAL, Decisions
from quorate.agents.sentinel.decide.majority import Judgement
from quorate.agents.sentinel.decide.reports import (
    EscalationStep,
    InstanceReport,
    MajorityFinding,
    Member,
    NodeReport,
    Situation,
)
from quorate.lib.ocf.declare import RUN_DIR
from quorate.lib.system.host import Result
from tests.support.calling import RecordingLog
from tests.support.fake_host import FakeHost
from tests.support.inline_tasks import InlineTasks

NODES = ("n1", "n2", "n3")
EVICTION = MajorityFinding(
    node="n3", service="", step=EscalationStep.EVICT, cause="plain", evidence="It hangs", witnesses=("n1", "n2")
)
SERVING = NodeReport(instances={"db": InstanceReport("galera", member=Member(nodes=NODES, since=0.0))})


class Node:
    def __init__(self) -> None:
        self.host = FakeHost()
        self.host.files.directories.update({RUN_DIR, "/var/lib"})
        self.cluster = Mock(run=Mock(return_value=Result(0, "", "")))
        self.start()

    def start(self) -> None:
        log = RecordingLog()
        self.decisions = Decisions(self.host, self.cluster, log, InlineTasks(log), RUN_DIR)

    def follow(self, *serving: str) -> None:
        situation = Situation(now=0.0, node="n1", nodes=NODES, reports=dict.fromkeys(serving, SERVING))
        self.decisions.follow(situation, Judgement(started_at=0.0))


def test_one_eviction_an_hour_even_after_a_reboot() -> None:
    node = Node()
    assert not node.decisions.eviction_obstacle()
    node.decisions.evict(EVICTION, "3")
    assert node.cluster.run.call_args.args[0] == ["corosync-cfgtool", "-k", "3"]
    node.follow("n1", "n2")
    node.host.files.remove(DECISIONS.path())
    node.start()
    node.host.clock.sleep(EVICTION_INTERVAL - 1)
    assert node.decisions.eviction_obstacle()
    node.host.clock.sleep(2)
    assert not node.decisions.eviction_obstacle()


def test_eviction_that_cannot_start_does_not_count(monkeypatch) -> None:
    node = Node()
    monkeypatch.setattr(InlineTasks, "start", Mock(return_value=False))
    node.decisions.evict(EVICTION, "3")
    assert (node.decisions.eviction_obstacle(), node.decisions.entries) == ("", [])


def test_cleared_history_keeps_only_the_open_decisions() -> None:
    node = Node()
    node.decisions.evict(EVICTION, "3")
    node.follow("n1", "n2")
    node.decisions.clear_history()
    node.follow("n1", "n2")
    node.start()
    assert not node.decisions.eviction_obstacle()
    assert [entry["is_open"] for entry in node.decisions.entries] == [True]
    node.follow(*NODES)
    node.decisions.clear_history()
    assert node.decisions.entries == []


def test_record_of_version_0_4_opens_whole_and_is_closed_when_its_member_runs() -> None:
    entry = {"node": "n3", "service": "galera", "step": "stop", "cause": "blocked applier", "evidence": "A lock"}
    entry |= {"witnesses": ["n1", "n2"], "obstacle": "", "at": 1.8e9, "undo": "Wait", "is_open": True}
    node = Node()
    node.host.files.put(DECISIONS.path(), json.dumps([entry]))
    node.start()
    node.follow("n1", "n2")
    assert node.decisions.entries == [entry]
    node.follow(*NODES)
    assert node.decisions.entries == [entry | {"is_open": False}]
