"""From a cut-off to the readmission or the eviction, on three and five simulated sentinels. n3 is the sick node."""

from __future__ import annotations

import math
from collections.abc import Collection
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, rule, run_state_machine_as_test

from quorate.agents.common.stopped_member import FIRST_BAN
from quorate.agents.sentinel import ban_keeper
from quorate.agents.sentinel.act import cut_off as blocking
from quorate.agents.sentinel.act import sick_nodes
from quorate.agents.sentinel.act.sick_nodes import SickNodes
from quorate.agents.sentinel.ban_keeper import BanKeeper
from quorate.agents.sentinel.decide.cut_off import AGREEMENT_TIME, USELESS_AFTER
from quorate.agents.sentinel.decide.evidence import CONTRAST
from quorate.agents.sentinel.decide.majority import Judgement, agreed
from quorate.agents.sentinel.decide.reports import Step
from quorate.lib.system.host import Result
from tests.support.calling import RecordingLog
from tests.support.fake_host import FakeHost
from tests.support.inline_tasks import InlineTasks
from tests.support.sentinel_reports import LONG_AGO, SERVICE, Reports, vote

ADDRESSES = {"n3": "192.0.2.3"}
CUT_OFF = vote("n3", Step.CUT_OFF)


@pytest.fixture(autouse=True)
def inline_tasks(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    for module in (ban_keeper, blocking, sick_nodes):
        monkeypatch.setattr(module, "Tasks", InlineTasks)
    monkeypatch.setattr(ban_keeper, "own_starvation", lambda: 0.0)


class Survivor:
    """A sentinel whose firewall and whose database server only record what they are told."""

    def __init__(self) -> None:
        self.host = FakeHost()
        self.host.files.directories.update({"/run/quorate", "/var/lib"})
        self.is_blocking = False
        self.closed = 0
        self.examiner = Mock()
        self.examiner.agent.name = SERVICE
        self.start()

    def start(self) -> None:
        self.sick_nodes = SickNodes(
            self.host,
            RecordingLog(),
            cluster=Mock(run=Mock(return_value=Result(0, "", ""))),
            configuration=Mock(settings=Mock(node_ids={"n3": "3"})),
            lost_nodes=Mock(),
            run_dir="/run/quorate",
            on_stopped=Mock(),
        )
        self.keeper = BanKeeper(self, RecordingLog(), self.sick_nodes, on_block=lambda: None)

    def renew(self, node: str, address: str, ports: Collection[int]) -> bool:
        self.is_blocking = True
        return True

    def blocked_addresses(self) -> set[str]:
        return set(ADDRESSES.values())

    def unblock(self, addresses: Collection[str]) -> None:
        self.is_blocking = False

    def close_connections(self, address: str, ports: Collection[int]) -> None:
        self.closed += 1


class Site:
    """n3 is in one of the states hung, starved and healthy. It kills its members as soon as it runs."""

    def __init__(self, size: int = 3) -> None:
        self.size = size
        self.now = 0.0
        self.state = "hung"
        self.has_members = True
        self.restriction = ""
        self.evictions: list[float] = []
        self.survivors = {name: Survivor() for name in Reports(size).nodes if name != "n3"}
        self.judgement = Judgement(started_at=LONG_AGO)
        self.votes = dict.fromkeys(self.survivors, ())

    def cut_off(self) -> None:
        self.state = "hung"
        self.has_members = True
        self.judgement = replace(self.judgement, votes=(CUT_OFF,))
        self.wait(2)
        self.judgement = replace(self.judgement, votes=())

    def blocking(self) -> set[str]:
        return {name for name, survivor in self.survivors.items() if survivor.is_blocking}

    def reports(self) -> Reports:
        reports = Reports(self.size)
        reports.change_member("n3", identity="uuid of n3")
        for name, survivor in self.survivors.items():
            blocks = survivor.keeper.blocked_node
            reports.change(name, votes=self.votes[name], blocks=blocks, restriction=self.restriction)
        if not self.has_members:
            reports.change_instance("n3", member=None)
        if self.state in ("hung", "without sentinel"):
            reports.silence("n3")
        elif self.state == "starved":
            reports.change("n3", starvation=CONTRAST)
        return reports

    def wait(self, seconds: float) -> None:
        for _ in range(math.ceil(seconds)):
            self.now += 1
            for name, survivor in self.survivors.items():
                survivor.host.clock.sleep(1)
                self.tick(name, survivor)
            self.has_members &= self.state == "hung"

    def tick(self, name: str, survivor: Survivor) -> None:
        survivor.keeper.vote(self.reports().situation(self.now, name), self.judgement)
        self.votes[name] = () if self.restriction else survivor.keeper.votes(self.judgement)
        situation = self.reports().situation(self.now, name)
        closed_before = survivor.closed
        survivor.sick_nodes.carry_out(agreed(situation), situation, [])
        survivor.keeper.follow_majority(situation)
        survivor.keeper.enforce(situation, ADDRESSES, [survivor.examiner], ports=[4567], api_ports=[])
        if survivor.closed > closed_before:
            assert self.blocking() == set(self.survivors), "A broker would see a partial partition"
        if any(finding.step == Step.EVICT for finding in agreed(situation)):
            self.evictions.append(self.now)


@pytest.mark.parametrize("size", [3, 5])
def test_a_node_that_recovers_is_readmitted_when_its_ban_ends_and_is_not_fenced(size: int) -> None:
    site = Site(size)
    site.cut_off()
    site.wait(FIRST_BAN / 2)
    for survivor in site.survivors.values():
        assert survivor.closed == 1
        survivor.examiner.evict_peer.assert_called_once_with("n3", "uuid of n3")
    site.state = "healthy"
    site.wait(FIRST_BAN / 2 - 3)
    assert site.blocking() == set(site.survivors)
    site.wait(5)
    assert not site.blocking()
    site.wait(FIRST_BAN)
    assert not site.blocking()
    assert not site.evictions


@pytest.mark.parametrize("state", ["hung", "starved"])
def test_a_node_that_stays_useless_is_evicted_after_its_ban(state: str) -> None:
    site = Site()
    site.cut_off()
    site.state = state
    site.wait(FIRST_BAN + 2)
    assert site.evictions
    assert site.evictions[0] >= FIRST_BAN


def test_a_node_that_resumes_just_before_its_ban_ends_gets_time_to_catch_up() -> None:
    site = Site()
    site.cut_off()
    site.wait(FIRST_BAN - 5)
    site.state = "starved"
    site.wait(USELESS_AFTER - 5)
    site.state = "healthy"
    site.wait(3)
    assert not site.evictions
    assert not site.blocking()


def test_a_second_useless_node_within_an_hour_only_stays_cut_off() -> None:
    site = Site()
    site.survivors["n1"].host.files.put(sick_nodes.LAST_EVICTION.path(), str(site.survivors["n1"].host.clock.time()))
    site.survivors["n1"].start()
    site.cut_off()
    site.wait(3 * FIRST_BAN)
    assert not site.evictions
    assert site.blocking() == {"n1", "n2"}
    (finding,) = site.survivors["n1"].keeper.findings(site.judgement)
    assert "within the last hour" in finding.obstacle


def test_a_recovered_node_is_not_fenced_because_its_sentinel_has_stopped() -> None:
    site = Site()
    site.cut_off()
    site.state = "healthy"
    site.wait(3)
    site.state = "without sentinel"
    site.wait(FIRST_BAN)
    assert not site.blocking()
    assert not site.evictions


def test_a_relapse_doubles_the_ban() -> None:
    site = Site()
    for ban in (FIRST_BAN, 2 * FIRST_BAN, 4 * FIRST_BAN):
        site.cut_off()
        site.state = "healthy"
        site.wait(ban - 3)
        assert site.blocking()
        site.wait(15)
        assert not site.blocking()


def test_an_operator_can_end_the_ban_but_that_hastens_no_eviction() -> None:
    site = Site()
    site.cut_off()
    site.wait(1)
    for survivor in site.survivors.values():
        survivor.keeper.end_ban()
    site.wait(USELESS_AFTER + 5)
    assert site.blocking()
    assert not site.evictions
    site.state = "healthy"
    site.wait(3)
    assert not site.blocking()


def test_a_restart_of_one_sentinel_does_not_end_the_cut_off() -> None:
    site = Site()
    site.cut_off()
    site.wait(3)
    site.survivors["n1"].start()
    site.wait(2 * AGREEMENT_TIME)
    assert [survivor.keeper.blocked_node for survivor in site.survivors.values()] == ["n3", "n3"]


def test_a_lone_vote_lapses() -> None:
    site = Site()
    site.cut_off()
    site.wait(3)
    del site.survivors["n2"]
    site.wait(AGREEMENT_TIME + 1)
    assert not site.blocking()


def test_maintenance_ends_the_cut_off() -> None:
    site = Site()
    site.cut_off()
    site.wait(3)
    site.restriction = "maintenance"
    site.wait(1)
    assert not site.blocking()


class Relapses(RuleBasedStateMachine):
    def __init__(self, size: int) -> None:
        super().__init__()
        self.site = Site(size)
        self.site.cut_off()
        self.site.wait(1)
        self.cut_off_at = 0.0

    @rule(state=st.sampled_from(["hung", "starved", "healthy"]), seconds=st.sampled_from([1, 9, 30, 61]))
    def change(self, state: str, seconds: int) -> None:
        site = self.site
        site.state = state
        site.evictions.clear()
        site.wait(seconds)
        assert all(at - self.cut_off_at >= FIRST_BAN for at in site.evictions), "A node is fenced too early"
        if state == "healthy":
            assert all(at <= site.now - seconds + 2 for at in site.evictions), "A healthy node is fenced"

    @rule(name=st.sampled_from(["n1", "n2"]))
    def restart(self, name: str) -> None:
        self.site.survivors[name].start()
        self.site.wait(3)

    @invariant()
    def outdated_members_stay_out(self) -> None:
        if self.site.has_members:
            assert self.site.blocking() == set(self.site.survivors)

    def teardown(self) -> None:
        self.site.state = "healthy"
        self.site.wait(2 * FIRST_BAN + AGREEMENT_TIME + 5)
        assert not self.site.blocking(), "A healthy node is never readmitted"


@pytest.mark.parametrize(("size", "examples"), [(3, 15), (5, 4)])
def test_invariants_hold(size: int, examples: int) -> None:
    run_state_machine_as_test(lambda: Relapses(size), settings=settings(max_examples=examples, stateful_step_count=5))
