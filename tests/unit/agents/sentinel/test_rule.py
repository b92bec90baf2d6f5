"""What the rule names and what it spares, on simulated sentinels. n3 is the sick node."""

from __future__ import annotations

import math

import pytest

from quorate.agents.common.engine import Confirmation, Request
from quorate.agents.sentinel.decide.reports import (
    NOT_READY,
    WHOLE_NODE,
    EscalationStep,
    Lateness,
    ReadinessVerdict,
    Target,
)
from quorate.agents.sentinel.decide.rule import WINDOW, Window
from tests.support.simulated_sentinels import CLUSTERS, QUICK, TICK, Site, hang, heal, holds_up, unanswered

ADDRESS = "192.0.2.10"


@pytest.fixture(params=[3, 5])
def site(request: pytest.FixtureRequest) -> Site:
    return Site(request.param)


def test_window_adds_up_the_late_samples_and_forgets_them() -> None:
    late, quick = Target("n2", "galera"), Target("n3", "galera")
    window = Window()
    window.add(1.0, TICK, {late: 0.3, quick: 0.1})
    assert window.add(1.25, TICK, {late: 0.5, quick: 0.1}) == {late: Lateness(0.5, True, TICK), quick: Lateness()}
    assert window.add(5.0, TICK, {late: QUICK}) == {late: Lateness(0.5, False, TICK)}
    assert window.add(1.25 + WINDOW, TICK, {late: QUICK}) == {late: Lateness()}


def test_hung_node_is_withdrawn_within_two_seconds_and_cut_off_within_four(site: Site) -> None:
    hang(site, "n3")
    site.run(12)
    assert site.first(EscalationStep.WITHDRAW, "n3", WHOLE_NODE) <= 2
    assert all(2.5 < site.first(EscalationStep.CUT_OFF, "n3", service) <= 3.5 for service in CLUSTERS)
    assert {node for _, node, _ in site.steps()} == {"n3"}
    assert not site.steps(EscalationStep.EVICT)


def with_broker_clients(*counts: int) -> Site:
    site = Site()
    site.clients = {(node, "rabbitmq"): count for node, count in zip(site.nodes, counts, strict=True)}
    site.run(2 * TICK)
    return site


@pytest.mark.parametrize("counts", [(1300, 1300, 1300), (1950, 1950, 0), (0, 1950, 1950)])
def test_busy_broker_keeps_the_clients_of_a_thousand_hypervisors(counts: tuple[int, ...]) -> None:
    site = with_broker_clients(*counts)
    site.faults = [lambda _, target: 2.0 if target[:2] == ("n3", "rabbitmq") else None]
    site.run(3 * WINDOW)
    assert not site.steps()


def test_equally_busy_broker_of_a_small_cloud_is_withdrawn() -> None:
    site = with_broker_clients(50, 50, 50)
    site.faults = [lambda _, target: 2.0 if target[:2] == ("n3", "rabbitmq") else None]
    site.run(WINDOW)
    assert site.first(EscalationStep.WITHDRAW, "n3", "rabbitmq") <= 2


def test_hung_broker_of_a_thousand_hypervisors_is_still_cut_off() -> None:
    site = with_broker_clients(1300, 1300, 1300)
    site.faults = [unanswered(site, "n3", "rabbitmq"), holds_up(site, "n3", "rabbitmq")]
    site.run(WINDOW)
    assert site.first(EscalationStep.CUT_OFF, "n3", "rabbitmq") <= 6.5
    assert {node for _, node, _ in site.steps()} == {"n3"}


def test_one_parameter_scales_the_times() -> None:
    site = Site(scale=3)
    hang(site, "n3")
    site.run(15)
    assert 3.75 <= site.first(EscalationStep.WITHDRAW, "n3", WHOLE_NODE) <= 3 * 1.75
    assert 8.25 <= site.first(EscalationStep.CUT_OFF, "n3", "galera") <= 3 * 3.25


@pytest.mark.parametrize(("seconds", "steps"), [(1, set()), (2.5, {EscalationStep.WITHDRAW})])
def test_short_pause_removes_no_member(site: Site, seconds: float, steps: set[EscalationStep]) -> None:
    hang(site, "n3")
    site.run(seconds)
    heal(site)
    site.run(WINDOW + 2)
    assert {step for step, _, _ in site.steps()} == steps
    assert not site.sentinels["n1"].judgement.findings()


def test_pulses_add_up(site: Site) -> None:
    for _ in range(3):
        site.faults = [unanswered(site, "n3", "galera"), holds_up(site, "n3", "galera")]
        site.run(1.25)
        heal(site)
        site.run(1.5)
    assert site.steps(EscalationStep.CUT_OFF) == {(EscalationStep.CUT_OFF, "n3", "galera")}


def test_blocked_applier_is_cut_off_although_its_sentinel_is_silent(site: Site) -> None:
    site.silent.add("n3")
    site.faults = [unanswered(site, "n3", "galera", request=Request.CAUSAL_READ), holds_up(site, "n3", "galera")]
    site.run(5)
    assert site.steps() == {(EscalationStep.WITHDRAW, "n3", "galera"), (EscalationStep.CUT_OFF, "n3", "galera")}


def test_member_that_is_late_but_delays_no_other_is_only_withdrawn(site: Site) -> None:
    site.faults = [unanswered(site, "n3", "galera", request=Request.CAUSAL_READ)]
    site.run(15)
    assert site.steps() == {(EscalationStep.WITHDRAW, "n3", "galera")}


def test_slow_check_of_one_other_member_is_no_harm(site: Site) -> None:
    """Regression: lost pings and one slow test write elsewhere got a healthy node fenced."""
    site.faults = [unanswered(site, "n3", "galera")]
    site.run(5)
    site.faults.append(lambda _, target: 1.0 if target == Target("n1", "galera", Request.OWN_CHECK) else None)
    site.run(2)
    assert site.steps() == {(EscalationStep.WITHDRAW, "n3", "galera")}


def test_silent_sentinel_is_no_evidence(site: Site) -> None:
    site.silent.add("n3")
    site.run(15)
    assert not site.events


def test_shared_delay_names_no_node_and_nor_does_its_ragged_end(site: Site) -> None:
    site.faults = [lambda *_: 3.0]
    site.run(10)
    site.faults = [unanswered(site, "n3", "galera", request=Request.CAUSAL_READ), holds_up(site, "n3", "galera")]
    site.run(5)
    assert not site.events


def test_node_that_is_only_a_little_slower_than_busy_peers_is_spared(site: Site) -> None:
    site.faults = [lambda _, target: 0.3 if target.node == "n3" and target.request is Request.PLAIN else 0.15]
    site.run(12)
    assert not site.events


def test_one_bad_link_names_neither_end(site: Site) -> None:
    site.faults = [lambda observer, target: math.inf if {observer, target.node} == {"n1", "n3"} else None]
    site.run(12)
    assert not site.events


@pytest.mark.parametrize("direction", ["in", "out"])
def test_retransmissions_name_the_member_whose_links_delay_all_commits(site: Site, direction: str) -> None:
    def lossy(observer: str, target: Target) -> float | None:
        end = target.node if direction == "in" else observer
        return math.inf if target[1:3] == ("galera", Request.REPLICATION) and end == "n3" else None

    site.faults = [lossy, holds_up(site, "n3", "galera")]
    site.run(4)
    assert site.steps(EscalationStep.CUT_OFF) == {(EscalationStep.CUT_OFF, "n3", "galera")}


def test_node_that_cannot_use_its_peers_is_withdrawn_but_never_removed(site: Site) -> None:
    site.faults = [
        lambda observer, target: 5.0 if observer == "n3" and target[1:3] == ("galera", Request.PLAIN) else None
    ]
    site.run(15)
    assert site.steps() == {(EscalationStep.WITHDRAW, "n3", WHOLE_NODE)}
    assert not site.sentinels["n1"].judgement.useless[0]


def test_node_whose_proxy_hangs_is_withdrawn_with_all_its_services(site: Site) -> None:
    site.faults = [unanswered(site, "n3", "haproxy", request=Request.OWN_CHECK)]
    site.run(15)
    assert site.steps() == {(EscalationStep.WITHDRAW, "n3", WHOLE_NODE)}
    assert site.first(EscalationStep.WITHDRAW, "n3", WHOLE_NODE) <= 3


def test_node_stays_withdrawn_while_any_of_its_services_is_late(site: Site) -> None:
    def is_withdrawn() -> bool:
        return site.sentinels["n1"].judgement.withdrawals[WHOLE_NODE].ended_at is None

    site.faults = [unanswered(site, "n3", "memcached"), unanswered(site, "n3", "galera")]
    site.run(2)
    site.faults.pop()
    site.run(20)
    assert is_withdrawn()
    site.faults.clear()
    site.run(2)
    assert not is_withdrawn()


def test_isolated_node_withdraws_itself_and_no_other(site: Site) -> None:
    site.deaf = {pair for node in site.nodes for pair in ((node, "n3"), ("n3", node))}
    site.faults = [lambda observer, target: math.inf if (observer == "n3") != (target.node == "n3") else None]
    site.run(3)
    for sentinel in site.sentinels.values():
        findings = sentinel.judgement.findings()
        assert {each.node for each in findings} == {"n3"}
        assert WHOLE_NODE in {each.service for each in findings}


@pytest.mark.parametrize("clients_wait", [False, True])
def test_stalled_disk_costs_a_broker_only_if_clients_wait(site: Site, clients_wait: bool) -> None:
    site.confirmations["n1", "rabbitmq"] = Confirmation(is_current=True, clients_wait=clients_wait)
    site.faults = [unanswered(site, "n3", "rabbitmq", request=Request.OWN_CHECK)]
    site.run(10)
    assert site.first(EscalationStep.WITHDRAW, "n3", "rabbitmq") <= 3
    assert bool(site.steps(EscalationStep.CUT_OFF)) == clients_wait


@pytest.mark.parametrize(("delay", "is_withdrawn"), [(0.5, False), (1.0, True)])
def test_own_check_names_a_member_only_if_it_is_far_too_slow(site: Site, delay: float, is_withdrawn: bool) -> None:
    own_check = ("n3", "galera", Request.OWN_CHECK)
    site.faults = [lambda observer, target: delay if observer == "n3" and target[:3] == own_check else None]
    site.run(10)
    assert bool(site.steps(EscalationStep.WITHDRAW)) == is_withdrawn


@pytest.mark.parametrize("database_waits", [False, True])
def test_late_api_is_not_withdrawn_while_the_database_waits(site: Site, database_waits: bool) -> None:
    site.faults = [unanswered(site, "n3", "keystone")]
    if database_waits:
        site.faults += [unanswered(site, node, "galera", request=Request.OWN_CHECK) for node in site.nodes]
    site.run(4)
    assert bool(site.steps(EscalationStep.WITHDRAW)) != database_waits


def test_slow_node_is_withdrawn_although_its_servers_still_answer_plain_requests(site: Site) -> None:
    """Regression: its own database member delayed all commits, which then hid its late API for a whole window."""
    site.faults = [unanswered(site, "n3", "galera", request=Request.CAUSAL_READ), holds_up(site, "n3", "galera")]
    site.faults.append(unanswered(site, "n3", "keystone"))
    site.run(4)
    assert site.first(EscalationStep.WITHDRAW, "n3", WHOLE_NODE) <= 2


def test_hung_broker_does_not_make_its_node_useless_through_a_late_api(site: Site) -> None:
    site.faults = [unanswered(site, "n3", "rabbitmq", "keystone"), holds_up(site, "n3", "rabbitmq")]
    site.run(4)
    assert {service for _, _, service in site.steps()} == {"rabbitmq"}
    assert not site.sentinels["n1"].judgement.useless[0]


def test_desynced_member_beside_a_late_api_gets_no_node_evicted(site: Site) -> None:
    site.faults = [unanswered(site, "n3", "galera", request=Request.CAUSAL_READ), unanswered(site, "n3", "keystone")]
    site.faults.append(holds_up(site, "n3", "rabbitmq"))
    site.run(70)
    assert site.first(EscalationStep.WITHDRAW, "n3", WHOLE_NODE) <= 2
    assert not site.steps(EscalationStep.CUT_OFF, EscalationStep.EVICT)


@pytest.mark.parametrize(("delay", "alone"), [(0.5, 0.0), (1.0, 0.25)])
def test_short_wait_for_a_cpu_is_no_outlier(delay: float, alone: float) -> None:
    target = Target("n1", "ndb-data", Request.CPU_TIME)
    assert Window().add(0.0, 0.25, {target: delay})[target] == Lateness(0.25, True, alone)


def test_slow_leader_of_quorum_queues_does_harm_although_no_check_waits(site: Site) -> None:
    site.faults = [unanswered(site, "n3", "rabbitmq", request=Request.LED_QUEUE)]
    site.run(10)
    assert not site.events, "any mirror can delay a queue"
    site.faults.append(unanswered(site, "n3", "rabbitmq"))
    site.run(4)
    assert site.steps(EscalationStep.CUT_OFF) == {(EscalationStep.CUT_OFF, "n3", "rabbitmq")}


def test_broken_member_is_cut_off_at_once_unless_most_are_broken() -> None:
    for broken, expected in ((["n3"], {(EscalationStep.CUT_OFF, "n3", "rabbitmq")}), (["n2", "n3"], set())):
        site = Site()
        site.verdicts = {
            (node, "rabbitmq"): ReadinessVerdict(NOT_READY, "Lost bindings", is_broken=True) for node in broken
        }
        site.run(1)
        assert site.steps(EscalationStep.CUT_OFF) == expected


@pytest.mark.parametrize(("backend_delay", "expected"), [(QUICK, f"address {ADDRESS}"), (5.0, None)])
def test_address_is_blamed_only_if_the_instances_behind_it_answer(backend_delay: float, expected: str | None) -> None:
    site = Site()
    site.faults = [lambda _, target: backend_delay if target.service == "keystone" else None]
    for _ in range(8):
        delays = {node: site.delays(node) for node in site.nodes}
        for witness in ("n1", "n2"):
            delays[witness][Target("n3", "keystone", address=ADDRESS)] = math.inf
        site.step(delays)
    assert site.steps() == ({(EscalationStep.WITHDRAW, "n3", expected)} if expected else set())
