"""From a suspicion to the ban, the return or the eviction, on simulated sentinels. n3 is the sick node."""

from __future__ import annotations

import itertools
import math

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, rule, run_state_machine_as_test

from quorate.agents.common.engine import Confirmation, Request
from quorate.agents.sentinel.decide import majority
from quorate.agents.sentinel.decide.majority import EVICT_AFTER
from quorate.agents.sentinel.decide.reports import RING, WHOLE_NODE, EscalationStep, Target
from quorate.agents.sentinel.decide.rule import WINDOW
from tests.support.simulated_sentinels import (
    CLUSTERS,
    TICK,
    Site,
    hang,
    heal,
    holds_up,
    loses_corosync_packets,
    unanswered,
)

BEHIND = Confirmation(is_current=False)


def block_applier(site: Site, node: str = "n3") -> None:
    site.faults += [unanswered(site, node, "galera", request=Request.CAUSAL_READ), holds_up(site, node, "galera")]


@pytest.fixture
def banned() -> Site:
    """Galera on n3 has just been cut off, and the cause has ended."""
    site = Site()
    block_applier(site)
    site.run(4)
    assert site.banned("galera") == {"n3"}
    heal(site)
    return site


@pytest.mark.parametrize("answer", [BEHIND, None], ids=["behind", "unknown"])
def test_member_is_only_reported_unless_all_others_confirm_their_data(answer: Confirmation | None) -> None:
    site = Site()
    site.confirmations["n2", "rabbitmq"] = answer
    hang(site, "n3")
    site.run(10)
    assert site.steps(EscalationStep.CUT_OFF) == {(EscalationStep.CUT_OFF, "n3", "galera")}
    assert site.obstacles() == "rabbitmq on n2 is not known to have all data"


def test_members_are_asked_only_while_a_cut_off_may_be_due() -> None:
    site = Site()
    site.faults = [unanswered(site, "n3", "rabbitmq")]
    site.run(10)
    assert not site.sentinels["n1"].judgement.to_confirm


@pytest.mark.parametrize("hangs", [False, True])
def test_task_protects_a_member_only_while_it_answers(hangs: bool) -> None:
    site = Site()
    site.confirmations["n3", "galera"] = Confirmation(is_current=True, task="runs a schema change")
    block_applier(site)
    if hangs:
        site.faults.append(unanswered(site, "n3", "galera"))
    site.run(10)
    assert site.banned("galera") == ({"n3"} if hangs else set())


def test_restriction_turns_a_cut_off_into_a_report_and_ends_a_ban(banned: Site) -> None:
    banned.restrictions["n2"] = "maintenance"
    hang(banned, "n3")
    banned.run(15)
    assert not banned.banned("galera") | banned.banned("rabbitmq")
    assert "maintenance" in banned.obstacles()


def test_banned_member_stops_and_returns_by_itself_without_clients(banned: Site) -> None:
    banned.run(55)
    assert ("n3", "galera") not in banned.started
    banned.run(5)
    assert ("n3", "galera") in banned.started
    assert not banned.sentinels["n1"].judgement.bans["galera"].has_returned
    banned.run(WINDOW + 1)
    assert all(each.judgement.bans["galera"].has_returned for each in banned.sentinels.values())


@pytest.mark.parametrize("nodes", [["n3"], ["n1", "n2", "n3"]], ids=["stays", "follows the clients"])
def test_each_relapse_doubles_the_ban(nodes: list[str]) -> None:
    site = Site()
    lengths = []
    for node in itertools.islice(itertools.cycle(nodes), 3):
        block_applier(site, node)
        site.run(4)
        heal(site)
        lengths.append(site.sentinels["n1" if node != "n1" else "n2"].judgement.bans["galera"].length)
        site.run(lengths[-1] + 2 * WINDOW)
    assert lengths == [60, 120, 240]


def test_ban_outlasts_its_time_while_the_node_hangs() -> None:
    site = Site()
    site.eviction_obstacle = "fencing is disabled"
    hang(site, "n3")
    site.run(120)
    assert site.banned("galera") == {"n3"}
    assert site.obstacles() == "fencing is disabled"
    heal(site)
    site.run(WINDOW + 2)
    assert not site.banned("galera")


def test_ban_outlasts_its_time_while_the_link_loses_packets_now_and_then(banned: Site) -> None:
    link = Target("n3", "galera", Request.REPLICATION)
    other_links = {Target(node, "galera", Request.REPLICATION): 0.0 for node in ("n1", "n2")}

    def run(seconds: float, pattern: tuple[float, ...]) -> None:
        for delay in itertools.islice(itertools.cycle(pattern), round(seconds / TICK)):
            probed = {node: banned.delays(node) | other_links | {link: delay} for node in ("n1", "n2")}
            banned.step(probed | {"n3": banned.delays("n3")})

    run(90, (math.inf,) * 3 + (0.0,) * 4)
    assert ("n3", "galera") not in banned.started
    run(WINDOW + 1, (0.0,))
    assert ("n3", "galera") in banned.started


@pytest.mark.parametrize("command", ["cleanup", "clear-history"])
def test_operator_ends_a_ban_although_the_link_is_lossy(banned: Site, command: str) -> None:
    links = {Target(node, "galera", Request.REPLICATION): math.inf if node == "n3" else 0.0 for node in banned.nodes}

    def run(seconds: float) -> None:
        for _ in range(round(seconds / TICK)):
            banned.step({node: banned.delays(node) | (links if node != "n3" else {}) for node in banned.nodes})

    run(70)
    assert banned.banned("galera") == {"n3"}
    if command == "cleanup":
        banned.pardons["n3"] = frozenset({"galera"})
    else:
        for sentinel in banned.sentinels.values():
            sentinel.judgement = majority.pardoned(sentinel.judgement, banned.now)
    run(1)
    assert ("n3", "galera") in banned.started


def test_cleanup_ends_a_ban(banned: Site) -> None:
    banned.pardons["n3"] = frozenset({"galera"})
    banned.run(1)
    assert ("n3", "galera") in banned.started


def test_cleared_history_ends_a_ban_and_is_no_relapse(banned: Site) -> None:
    for sentinel in banned.sentinels.values():
        sentinel.judgement = majority.pardoned(sentinel.judgement, banned.now)
    banned.run(2 * WINDOW)
    block_applier(banned)
    banned.run(4)
    assert banned.sentinels["n1"].judgement.bans_in_force()["galera"].length == 60


def test_ban_lasts_while_the_node_is_away_and_ends_with_its_return(banned: Site) -> None:
    banned.absent = banned.silent = {"n3"}
    banned.run(20)
    assert banned.banned("galera") == {"n3"}
    banned.absent, banned.silent = set(), set()
    banned.restart("n3")
    banned.run(1)
    assert not banned.banned("galera")


def test_member_of_a_lost_node_is_cut_off_once_it_holds_up_the_others() -> None:
    """A node whose Corosync has died keeps working until fencing cuts its power."""
    site = Site()
    site.absent = site.lost = site.silent = {"n3"}
    site.run(10)
    assert not site.steps()
    assert not site.sentinels["n1"].judgement.to_confirm
    site.faults = [holds_up(site, "n3", "galera")]
    site.run(2)
    assert site.steps() == {(EscalationStep.CUT_OFF, "n3", "galera")}
    site.absent, site.lost, site.silent = set(), set(), set()
    site.restart("n3")
    site.run(1)
    assert not site.banned("galera")


@pytest.mark.parametrize("node", ["n1", "n3"])
def test_restarted_sentinel_takes_up_the_ban(banned: Site, node: str) -> None:
    banned.restart(node)
    banned.run(30)
    assert all("galera" in each.judgement.bans_in_force() for each in banned.sentinels.values())
    banned.run(35)
    assert not banned.banned("galera")


def test_ban_ends_if_the_member_is_needed(banned: Site) -> None:
    del banned.started["n2", "galera"]
    banned.run(WINDOW + 1)
    assert not banned.banned("galera")


def test_second_member_is_not_cut_off() -> None:
    site = Site(5)
    block_applier(site)
    site.run(4)
    block_applier(site, "n4")
    site.run(30)
    assert site.steps(EscalationStep.CUT_OFF) == {(EscalationStep.CUT_OFF, "n3", "galera")}


def test_node_is_evicted_after_a_useless_minute() -> None:
    site = Site()
    hang(site, "n3")
    site.run(70)
    assert EVICT_AFTER < site.first(EscalationStep.EVICT, "n3", WHOLE_NODE) < EVICT_AFTER + 3


def test_node_is_evicted_a_minute_after_a_stop_has_failed_and_is_not_withdrawn_for_that() -> None:
    site = Site()
    site.failed_stops["n3"] = "keystone"
    site.run(70)
    assert EVICT_AFTER <= site.first(EscalationStep.EVICT, "n3", WHOLE_NODE) < EVICT_AFTER + 3
    assert not site.steps(EscalationStep.WITHDRAW, EscalationStep.CUT_OFF)


def test_stops_that_succeed_within_a_minute_evict_no_node() -> None:
    site = Site()
    for _ in range(3):
        site.failed_stops["n3"] = "keystone"
        site.run(50)
        site.failed_stops.clear()
        site.run(5)
    assert not site.steps(EscalationStep.EVICT)


def test_failed_stop_evicts_no_node_that_a_cluster_needs() -> None:
    site = Site()
    del site.started["n2", "rabbitmq"]
    site.failed_stops["n3"] = "keystone"
    site.run(70)
    assert not site.steps(EscalationStep.EVICT)
    assert "rabbitmq on n2 is not known to have all data" in site.obstacles()


def test_missing_member_elsewhere_prevents_the_eviction_but_not_the_other_cut_off() -> None:
    site = Site()
    del site.started["n2", "rabbitmq"]
    hang(site, "n3")
    site.run(70)
    assert site.steps(EscalationStep.CUT_OFF, EscalationStep.EVICT) == {(EscalationStep.CUT_OFF, "n3", "galera")}


class Troubles(RuleBasedStateMachine):
    """Any faults, lost datagrams and restarts, in any order."""

    size = 3
    nodes = st.integers(0, 4)

    def __init__(self) -> None:
        super().__init__()
        self.site = Site(self.size)
        self.ever_sick: set[str] = set()

    def node(self, number: int) -> str:
        return self.site.nodes[number % self.size]

    @rule(
        number=nodes, service=st.sampled_from(CLUSTERS), request=st.sampled_from([Request.PLAIN, Request.REPLICATION])
    )
    def member_falls_sick(self, number: int, service: str, request: Request) -> None:
        node = self.node(number)
        self.ever_sick.add(node)
        self.site.faults += [unanswered(self.site, node, service, request=request), holds_up(self.site, node, service)]

    @rule(number=nodes)
    def node_hangs(self, number: int) -> None:
        self.ever_sick.add(self.node(number))
        hang(self.site, self.node(number))

    @rule(number=nodes, is_broken=st.booleans())
    def corosync_link_is_lossy(self, number: int, is_broken: bool) -> None:
        self.ever_sick.add(self.node(number))
        self.site.faults.append(loses_corosync_packets(self.node(number)))
        self.site.is_ring_broken = is_broken

    @rule(sender=nodes, receiver=nodes)
    def datagrams_are_lost(self, sender: int, receiver: int) -> None:
        self.site.deaf.add((self.node(sender), self.node(receiver)))

    @rule(number=nodes)
    def sentinel_restarts(self, number: int) -> None:
        self.site.restart(self.node(number))

    @rule()
    def all_heals(self) -> None:
        heal(self.site)
        self.site.deaf.clear()

    @rule(ticks=st.sampled_from([1, 6, 14, 40]))
    def time_passes(self, ticks: int) -> None:
        for _ in range(ticks):
            self.site.run(TICK)
            self.at_most_one_member_is_banned()

    @invariant()
    def at_most_one_member_is_banned(self) -> None:
        assert all(len(self.site.banned(service)) <= 1 for service in (*CLUSTERS, RING))

    @invariant()
    def only_a_sick_node_is_named(self) -> None:
        assert {node for _, node, _ in self.site.steps()} <= self.ever_sick

    def teardown(self) -> None:
        self.all_heals()
        self.site.run(WINDOW)
        for sentinel in self.site.sentinels.values():
            sentinel.judgement = majority.pardoned(sentinel.judgement, self.site.now)
        self.site.run(WINDOW + 1)
        assert not any(each.judgement.findings() for each in self.site.sentinels.values())


@pytest.mark.parametrize(("size", "examples"), [(3, 40), (5, 12)])
def test_invariants_hold_in_any_order_of_troubles(size: int, examples: int) -> None:
    machine = type("Sized", (Troubles,), {"size": size})
    run_state_machine_as_test(machine, settings=settings(max_examples=examples, stateful_step_count=25))
